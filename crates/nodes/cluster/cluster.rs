//! A cluster: nodes, the network between them, and the events they report. It is independent of the
//! backend, which creates the parts and passes them to [`Cluster::assemble`].

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, oneshot};

use crate::backend::Nodes;
use crate::backends::vm::suspension::Guest;
use crate::channel::PeerEvent;
use crate::clock::RemoteClock;
use crate::error::Error;
use crate::lock::lock;
use crate::network::Network;
use crate::node::{CreatedNode, Node, NodeEvent};
use crate::protocol::{AgentEvent, NodeEventKind};

/// The receivers of a cluster's events.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subscribers(Arc<Mutex<Vec<mpsc::UnboundedSender<NodeEvent>>>>);

impl Subscribers {
    /// Connects to an agent, whose events are passed on until `is_muted`. The node can be used once
    /// the future has completed.
    pub(crate) fn connect(
        &self,
        made: CreatedNode,
        index: usize,
        is_muted: Arc<AtomicBool>,
    ) -> (Node, impl Future<Output = Result<(), Error>> + use<>) {
        let (name, (sender, ready)) = (made.name.clone(), oneshot::channel());
        let clock = made.copies.is_some().then(Arc::<RemoteClock>::default);
        let listen = event_forwarder(name.clone(), clock.clone(), sender, self.clone(), is_muted);
        let node = Node::connect_agent(made, index, clock, listen);
        (node.clone(), async move {
            ready.await.map_err(|_| Error::Closed(name))?;
            node.estimate_clock_offset().await?;
            tokio::spawn(node.send_heartbeats());
            Ok(())
        })
    }
}

/// A running cluster. Dropping it also destroys it, without waiting.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    network: Network,
    pub(crate) subscribers: Subscribers,
    /// `None` in a [part](Cluster::part), which owns nothing.
    made: Option<Box<dyn Nodes>>,
    /// In a part, the name of each node in the whole cluster and its name here.
    renamed: Option<Arc<[(String, String)]>>,
    pub(crate) guests: Vec<Guest>,
}

impl Cluster {
    /// Connects to the agents of newly created nodes, and waits until all are ready.
    pub(crate) async fn assemble(
        backend: Box<dyn Nodes>,
        made: Vec<CreatedNode>,
    ) -> Result<Self, Error> {
        let names: Arc<[String]> = made.iter().map(|node| node.name.clone()).collect();
        let subscribers = Subscribers::default();
        let (mut nodes, mut ready) = (Vec::new(), Vec::new());
        for (index, made) in made.into_iter().enumerate() {
            let (node, is_ready) = subscribers.connect(made, index, Arc::default());
            nodes.push(node);
            ready.push(is_ready);
        }
        let cluster = Self {
            network: Network::new(backend.fabric(&nodes), names),
            nodes,
            subscribers,
            made: Some(backend),
            renamed: None,
            guests: Vec::new(),
        };
        futures_util::future::try_join_all(ready).await?;
        if let Some(made) = &cluster.made {
            made.on_agents_ready(&cluster.nodes);
        }
        Ok(cluster)
    }

    /// Some nodes of a local cluster, each with its name here and its new name, for one of several runs
    /// that share servers. The link matrix remains that of the whole cluster.
    pub fn part(&self, names: Vec<(String, String)>) -> Cluster {
        let nodes = names
            .iter()
            .filter_map(|(old, new)| Some(self.node(old)?.renamed(new)));
        Cluster {
            nodes: nodes.collect(),
            network: self.network.clone(),
            subscribers: self.subscribers.clone(),
            made: None,
            renamed: Some(names.into()),
            guests: Vec::new(),
        }
    }

    /// All nodes, in the order of the spec.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The node of this name.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// The virtual machine of each node on the `vm` backend; empty on other backends.
    #[must_use]
    pub fn guests(&self) -> &[Guest] {
        &self.guests
    }

    /// The image of the nodes, if they are containers.
    #[must_use]
    pub fn image(&self) -> Option<&crate::Image> {
        self.made.as_ref()?.image()
    }

    /// A node's container image and the engine options for its privileges, if it is a container.
    #[must_use]
    pub fn container(&self, node: &str) -> Option<(&crate::Image, Vec<&'static str>)> {
        self.made.as_ref()?.container(node)
    }

    /// The record of the periods in which an agent could not be reached.
    #[must_use]
    pub fn interruptions(&self) -> crate::Interruptions {
        self.made
            .as_ref()
            .map(|made| made.interruptions())
            .unwrap_or_default()
    }

    /// The network between the nodes.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Translates the controller's path of the schism executable, or of a file in a
    /// [shared](crate::ClusterSpec::shared) directory, to its path on the nodes.
    #[must_use]
    pub fn seen(&self, path: &Path) -> PathBuf {
        self.made
            .as_ref()
            .map_or_else(|| path.to_owned(), |made| made.seen(path))
    }

    /// Copies the files with the suffix `ending` from each remote node to `dir/NODE/` on the
    /// controller. Call it before the cluster is destroyed.
    ///
    /// # Errors
    /// The first failure. The other files are still copied.
    pub async fn fetch(&self, ending: &str) -> Result<(), Error> {
        let fetched = self
            .nodes
            .iter()
            .map(|node| node.download_files_by_suffix(ending));
        let fetched: Vec<_> = futures_util::future::join_all(fetched).await;
        fetched.into_iter().collect()
    }

    /// Subscribes to all future node events, in order of arrival. Each subscriber gets every event.
    /// Destroying the cluster appears as the loss of every agent.
    #[must_use]
    pub fn events(&self) -> Events {
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&self.subscribers.0).push(sender);
        Events {
            receiver,
            renamed: self.renamed.clone(),
        }
    }

    /// Destroys the cluster and waits until its processes have exited. Local files are kept.
    ///
    /// # Errors
    /// [`Error::Sandbox`], or the backend's own error, if the shutdown cannot be confirmed.
    pub async fn destroy(mut self) -> Result<(), Error> {
        match &mut self.made {
            Some(made) => made.destroy().await,
            None => Ok(()),
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.iter().filter(|_| self.made.is_some()) {
            node.close();
        }
    }
}

/// A stream of [`NodeEvent`]s.
#[derive(Debug)]
pub struct Events {
    receiver: mpsc::UnboundedReceiver<NodeEvent>,
    renamed: Option<Arc<[(String, String)]>>,
}

impl Events {
    /// The next event; `None` when the cluster is gone.
    pub async fn next(&mut self) -> Option<NodeEvent> {
        loop {
            let event = self.receiver.recv().await?;
            let Some(names) = &self.renamed else {
                return Some(event);
            };
            if let Some((_, new)) = names.iter().find(|(old, _)| *old == event.node) {
                return Some(NodeEvent {
                    node: new.clone(),
                    ..event
                });
            }
        }
    }
}

/// Returns a handler that forwards an agent's events to the subscribers.
fn event_forwarder(
    name: String,
    clock: Option<Arc<RemoteClock>>,
    ready: oneshot::Sender<()>,
    subscribers: Subscribers,
    is_muted: Arc<AtomicBool>,
) -> impl FnMut(PeerEvent) + Send + 'static {
    let mut ready = Some(ready);
    move |peer_event| {
        let mut kind = match peer_event {
            PeerEvent::Event(event) => match serde_json::from_str::<AgentEvent>(event.get()) {
                Ok(AgentEvent::Ready) => {
                    if let Some(ready) = ready.take() {
                        let _ = ready.send(());
                    }
                    return;
                }
                Ok(AgentEvent::Node(kind)) => kind,
                Err(error) => NodeEventKind::AgentLost {
                    reason: error.to_string(),
                },
            },
            PeerEvent::Closed(ended) => {
                ready = None;
                NodeEventKind::AgentLost {
                    reason: ended.to_string(),
                }
            }
        };
        if is_muted.load(Ordering::Relaxed) {
            return;
        }
        if let Some(clock) = &clock {
            clock.to_local(&mut kind);
        }
        lock(&subscribers.0).retain(|subscriber| {
            subscriber
                .send(NodeEvent {
                    node: name.clone(),
                    kind: kind.clone(),
                })
                .is_ok()
        });
    }
}
