//! A cluster: nodes, the network between them, and the events they report. It is independent of the
//! backend, which creates the parts and passes them to [`Cluster::assemble`].

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, oneshot};

use crate::backend::Nodes;
use crate::backends::vm::suspension::Guest;
use crate::channel::PeerEvent;
use crate::clock::RemoteClock;
use crate::error::Error;
use crate::lock::lock;
use crate::network::Network;
use crate::node::{MadeNode, Node, NodeEvent};
use crate::protocol::{AgentEvent, NodeEventKind};

type Subscribers = Arc<Mutex<Vec<mpsc::UnboundedSender<NodeEvent>>>>;

/// A running cluster. Dropping it takes it down too, without waiting.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    network: Network,
    subscribers: Subscribers,
    made: Box<dyn Nodes>,
    pub(crate) guests: Vec<Guest>,
}

impl Cluster {
    /// Connects to the agents of nodes that a backend has made, and waits until all are ready.
    pub(crate) async fn assemble(
        backend: Box<dyn Nodes>,
        made: Vec<MadeNode>,
    ) -> Result<Self, Error> {
        let names: Arc<[String]> = made.iter().map(|node| node.name.clone()).collect();
        let subscribers = Subscribers::default();
        let (mut nodes, mut ready) = (Vec::new(), Vec::new());
        for (index, made) in made.into_iter().enumerate() {
            let (sender, receiver) = oneshot::channel();
            ready.push((made.name.clone(), receiver));
            let clock = made.copies.is_some().then(Arc::<RemoteClock>::default);
            let listen = listener(
                made.name.clone(),
                clock.clone(),
                sender,
                Arc::clone(&subscribers),
            );
            nodes.push(Node::reach(made, index, clock, listen));
        }
        let cluster = Self {
            network: Network::new(backend.fabric(&nodes), names),
            nodes,
            subscribers,
            made: backend,
            guests: Vec::new(),
        };
        for (name, receiver) in ready {
            receiver.await.map_err(|_| Error::Closed(name))?;
        }
        futures_util::future::try_join_all(cluster.nodes.iter().map(Node::compare_clocks)).await?;
        for node in &cluster.nodes {
            tokio::spawn(node.clone().keep());
        }
        cluster.made.started(&cluster.nodes);
        Ok(cluster)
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
        self.made.image()
    }

    /// The image of a node that is a container, and the engine's options that relax its confinement.
    #[must_use]
    pub fn container(&self, node: &str) -> Option<(&crate::Image, Vec<&'static str>)> {
        self.made.container(node)
    }

    /// The network between the nodes.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Where the nodes see one of the [shared](ClusterSpec::shared) folders or what is in it, or
    /// the program that they execute, which is this one.
    #[must_use]
    pub fn seen(&self, path: &Path) -> PathBuf {
        self.made.seen(path)
    }

    /// Copies those files of nodes whose names end so to where they are if nodes are on this
    /// machine: `n1`'s to `dir/n1/`. To be called before such nodes go.
    ///
    /// # Errors
    /// What could not be copied first; all others were.
    pub async fn fetch(&self, ending: &str) -> Result<(), Error> {
        let fetched = self.nodes.iter().map(|node| node.fetch_all(ending));
        let fetched: Vec<_> = futures_util::future::join_all(fetched).await;
        fetched.into_iter().collect()
    }

    /// Everything that nodes report from now on, in the order in which it arrives. Each receiver
    /// gets every event. Taking the cluster down is seen as the loss of every agent.
    #[must_use]
    pub fn events(&self) -> Events {
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&self.subscribers).push(sender);
        Events { receiver }
    }

    /// Takes the cluster down and returns when no process of it is left. Files stay.
    ///
    /// # Errors
    /// [`Error::Sandbox`] when it could not be seen to end.
    pub async fn destroy(mut self) -> Result<(), Error> {
        self.made.destroy().await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            node.close();
        }
    }
}

/// A stream of [`NodeEvent`]s.
#[derive(Debug)]
pub struct Events {
    receiver: mpsc::UnboundedReceiver<NodeEvent>,
}

impl Events {
    /// The next event; `None` when the cluster is gone.
    pub async fn next(&mut self) -> Option<NodeEvent> {
        self.receiver.recv().await
    }
}

/// Turns what an agent says unasked into events for whoever subscribed.
fn listener(
    name: String,
    clock: Option<Arc<RemoteClock>>,
    ready: oneshot::Sender<()>,
    subscribers: Subscribers,
) -> impl FnMut(PeerEvent) + Send + 'static {
    let mut ready = Some(ready);
    move |unasked| {
        let mut kind = match unasked {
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
        if let Some(clock) = &clock {
            clock.correct(&mut kind);
        }
        lock(&subscribers).retain(|subscriber| {
            subscriber
                .send(NodeEvent {
                    node: name.clone(),
                    kind: kind.clone(),
                })
                .is_ok()
        });
    }
}
