//! The backend interface: create nodes, open a channel to each agent, apply a matrix of link
//! policies, and destroy the cluster. Each backend has a directory in `backends/`. All other node
//! operations go through the agent and are independent of the backend.

use std::fmt::Debug;
use std::path::{Path, PathBuf};

use async_trait::async_trait;

use crate::error::Error;
use crate::links::{Applied, LinkCounters, LinkMatrix};
use crate::node::Node;
use crate::traffic::Traffic;

/// How long a backend waits for its nodes to end.
pub(crate) const DESTROY_LIMIT: std::time::Duration = std::time::Duration::from_secs(30);

/// A backend's resources for the nodes of one cluster.
#[async_trait]
pub(crate) trait Nodes: Debug + Send + Sync {
    fn fabric(&self, nodes: &[Node]) -> std::sync::Arc<dyn Fabric>;

    /// Called once, when all agents are ready.
    fn on_agents_ready(&self, _nodes: &[Node]) {}

    /// Maps the controller's path of a shared file or of the executable to its path on the nodes.
    fn seen(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    fn image(&self) -> Option<&crate::Image> {
        None
    }

    /// See [`Cluster::container`](crate::Cluster::container).
    fn container(&self, _node: &str) -> Option<(&crate::Image, Vec<&'static str>)> {
        None
    }

    fn interruptions(&self) -> crate::Interruptions {
        crate::Interruptions::default()
    }

    /// Destroys the nodes and the network, and waits until they are gone.
    async fn destroy(&mut self) -> Result<(), Error>;
}

/// A backend's network, which enforces a link matrix.
#[async_trait]
pub(crate) trait Fabric: Debug + Send + Sync {
    /// The channel to the switch, if the network is emulated.
    fn switch(&self) -> Option<&std::sync::Arc<crate::channel::Peer>> {
        None
    }

    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error>;

    async fn counters(&self) -> Result<LinkCounters, Error>;

    /// Reads the frame counts of the system under test; `None` if the backend has none.
    async fn traffic(&self) -> Result<Option<Traffic>, Error> {
        Ok(None)
    }
}
