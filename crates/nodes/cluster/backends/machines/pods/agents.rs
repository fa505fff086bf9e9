//! Moves a server's second agent to the replacement of its pod.
//!
//! A node keeps the address of its first pod. The pods of schism translate it to the current one,
//! so clients need not know that pods change.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::try_join_all;

use super::session::{Sessions, inner_name, pods_error};
use crate::agent::links::nft_family;
use crate::cluster::{Cluster, Subscribers};
use crate::error::Error;
use crate::lock::lock;
use crate::network::Network;
use crate::node::{CreatedNode, Node, NodePod};
use crate::protocol::ShellCommand;

/// How long a replaced agent remains, to answer the requests that it has received.
const RETIRE_AFTER: Duration = Duration::from_secs(5);
const NFT_WITHIN: Duration = Duration::from_secs(20);

/// The agents inside the tested pods of a cluster.
#[derive(Debug)]
pub struct PodAgents {
    sessions: Sessions,
    nodes: Vec<Node>,
    network: Network,
    subscribers: Subscribers,
    /// For each Kubernetes node, a pod of schism there that lasts for the whole run.
    pods_by_host: BTreeMap<String, String>,
    /// For each node, the switch that silences the events of its current agent.
    mutes: Mutex<BTreeMap<String, Arc<AtomicBool>>>,
    /// Held while the address translations are replaced.
    redirecting: tokio::sync::Mutex<()>,
}

impl PodAgents {
    pub(super) fn new(
        cluster: &Cluster,
        sessions: Sessions,
        pods_by_host: BTreeMap<String, String>,
    ) -> PodAgents {
        PodAgents {
            sessions,
            nodes: cluster.nodes().to_vec(),
            network: cluster.network().clone(),
            subscribers: cluster.subscribers.clone(),
            pods_by_host,
            mutes: Mutex::default(),
            redirecting: tokio::sync::Mutex::default(),
        }
    }

    /// Makes a new agent the one inside the pod of its node.
    pub(super) async fn adopt(
        &self,
        made: CreatedNode,
        containers: Vec<String>,
        service_addresses: Vec<SocketAddr>,
    ) -> Result<(), Error> {
        let node = self.nodes.iter().find(|node| node.name() == made.name);
        let node = node.ok_or_else(|| Error::UnknownNode(made.name.clone()))?;
        let is_muted = Arc::<AtomicBool>::default();
        let (agent, ready) = self
            .subscribers
            .connect(made, node.index(), is_muted.clone());
        let name = inner_name(node.name(), node.pod().map_or(0, |pod| pod.generation));
        ready.await.map_err(|error| match error {
            Error::Closed(_) => self.sessions.explain(Error::Closed(name)),
            error => error,
        })?;
        if let Some(earlier) = lock(&self.mutes).insert(node.name().to_owned(), is_muted) {
            earlier.store(true, Ordering::Relaxed);
        }
        node.set_pod(NodePod {
            agent,
            // Its links are not in place yet.
            is_gone: node.pod().is_some(),
            generation: node.pod().map_or(0, |pod| pod.generation),
            service_addresses,
            containers,
        });
        Ok(())
    }

    /// Records that a node's pod was deleted. Its address may be reused, so clients stop sending to it.
    ///
    /// # Errors
    /// If an agent is lost, or cannot change its own network.
    pub async fn leave(&self, node: &Node) -> Result<(), Error> {
        set_gone(node, true);
        self.redirect_clients().await
    }

    /// Waits until the pod with this uid has a network on the Kubernetes node `host`, and makes it
    /// the pod of `node`, with all link faults in place.
    ///
    /// # Errors
    /// If no agent can be started there, or the faults cannot be applied.
    pub async fn enter(&self, node: &Node, host: &str, uid: &str) -> Result<(), Error> {
        let old = node
            .pod()
            .ok_or_else(|| Error::UnknownNode(node.name().to_owned()))?;
        let (jobs, name) = (
            &self.sessions.jobs,
            format!("{}-{}", node.name(), old.generation),
        );
        let new_job = [(name.as_str(), Some(host))];
        let pod = match self.pods_by_host.get(host) {
            Some(pod) => pod.clone(),
            None => jobs.start(&new_job).await.map_err(pods_error)?.remove(0).0,
        };
        let id = (node.name(), old.generation);
        let made = self
            .sessions
            .open_inside(&pod, id, uid, node.addr())
            .await?;
        let addr = made.addr;
        self.adopt(made, old.containers, old.service_addresses)
            .await?;
        self.network.reapply().await?;
        tokio::spawn(async move {
            tokio::time::sleep(RETIRE_AFTER).await;
            old.agent.close();
        });
        if !self.pods_by_host.contains_key(host) {
            jobs.remove_startup_deadline(&new_job)
                .await
                .map_err(pods_error)?;
        }
        let mut others = self
            .nodes
            .iter()
            .filter(|other| other.name() != node.name());
        match others.find(|other| other.addr() == addr) {
            Some(other) => Err(pods_error(format!(
                "the new pod of {} has the address by which clients know {}; repeat the run",
                node.name(),
                other.name()
            ))),
            None => Ok(()),
        }
    }

    /// Records that a node has a pod again after [`PodAgents::enter`], and sends its clients there.
    ///
    /// # Errors
    /// As [`PodAgents::leave`].
    pub async fn mark_present(&self, node: &Node) -> Result<(), Error> {
        set_gone(node, false);
        self.redirect_clients().await
    }

    /// Makes each node's address lead to its current pod, or nowhere while it has none.
    async fn redirect_clients(&self) -> Result<(), Error> {
        let _redirecting = self.redirecting.lock().await;
        let (mut gone, mut moved) = (String::new(), String::new());
        for node in &self.nodes {
            let (first, current, ip) = (node.addr(), node.current_addr(), nft_family(node.addr()));
            if node.pod().is_some_and(|pod| pod.is_gone) {
                gone += &format!("{ip} daddr {first} drop\n");
            } else if current != first {
                moved += &format!("{ip} daddr {first} dnat {ip} to {current}\n");
            }
        }
        let command = ShellCommand {
            script: format!(
                "nft -f - <<END
                add table inet schism_pods; delete table inet schism_pods
                table inet schism_pods {{
                    chain gone {{ type filter hook output priority -150\n{gone} }}
                    chain moved {{ type nat hook output priority -100\n{moved} }}
                }}\nEND"
            ),
            env: Vec::new(),
            timeout: NFT_WITHIN,
        };
        let outputs = try_join_all(self.nodes.iter().map(|node| node.run(command.clone()))).await?;
        match outputs.iter().find(|output| !output.succeeded()) {
            Some(output) => Err(pods_error(format!("`nft` {output}"))),
            None => Ok(()),
        }
    }
}

fn set_gone(node: &Node, is_gone: bool) {
    if let Some(pod) = node.pod() {
        let generation = pod.generation + 1;
        node.set_pod(NodePod {
            is_gone,
            generation,
            ..pod
        });
    }
}
