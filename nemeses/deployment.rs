//! The operations on the system under test that some faults need. The controller implements them
//! from the system's definition. An error message is recorded as evidence that the step failed.

use async_trait::async_trait;
use cluster::actions::Action;

use crate::evidence::Evidence;

/// Why an operation on the deployed system failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum DeploymentError {
    #[error("the nemesis was given no system definition")]
    Missing,
    /// A method of [`Deployment`] returned this message.
    #[error("{0}")]
    Failed(String),
}

impl From<DeploymentError> for Evidence {
    fn from(error: DeploymentError) -> Evidence {
        Evidence::says(error.to_string())
    }
}

/// The operations on a deployed system under test that faults need, such as membership changes.
#[async_trait]
pub trait Deployment: Send + Sync {
    /// The data directory of a node, relative to the node's directory.
    fn data_dir(&self, node: &str) -> Option<String>;

    /// The commands of the user-defined fault with this number, rendered for a node.
    ///
    /// # Errors
    /// If a template cannot be rendered.
    fn script(&self, fault: u64, node: &str) -> Result<Action, String>;

    /// Runs a shell command in a node's directory. Fails unless it exits with status 0.
    async fn run_command(&self, node: &str, _command: &str) -> Result<(), String> {
        Err(format!("{node} does not support commands"))
    }

    /// Starts or ends a period in which fatal errors in a node's logs are attributed to this fault.
    async fn expect_errors(&self, fault: u64, node: &str, expected: bool) -> Result<(), String>;

    /// The nodes of each non-server role, and that role's quorum size.
    fn roles(&self) -> Vec<(Vec<String>, usize)> {
        Vec::new()
    }

    /// Whether a service is expected to exit, and is then restarted.
    fn may_exit(&self, _node: &str, _service: &str) -> bool {
        false
    }

    /// Whether a node's services run in a Kubernetes pod, which restarts them by itself.
    fn is_pod(&self, _node: &str) -> bool {
        false
    }

    /// Asks Kubernetes to remove the pod of a node, and returns its name.
    async fn remove_pod(&self, node: &str, _removal: PodRemoval) -> Result<String, String> {
        Err(format!("{node} is not a Kubernetes pod"))
    }

    /// Checks that restarted and replaced pods are still being followed.
    ///
    /// # Errors
    /// Why the run has to stop.
    fn check_pods_followed(&self) -> Result<(), String> {
        Ok(())
    }

    /// Why a node may have been outside its link faults since this time of the run, if it may.
    fn link_interruption(&self, _node: &str, _since_ns: u64) -> Option<String> {
        None
    }

    /// Why Kubernetes stopped a service of a node since this time of the run, if it did.
    fn process_interruption(&self, _node: &str, _since_ns: u64) -> Option<String> {
        None
    }

    /// Gives a node's name a new address, and the old one to the heir. Returns a description.
    async fn move_address(&self, node: &str, _heir: Option<&str>) -> Result<String, String> {
        Err(format!("{node} has no host name"))
    }

    /// The nodes that may be added to the cluster.
    fn spares(&self) -> Vec<String>;

    /// Adds a node to the cluster, starts it without data, and waits until it is ready.
    async fn add_member(&self, node: &str) -> Result<(), String>;

    /// Waits for a member that is about to be removed to catch up, then reads its data.
    /// `is_disturbed` returns whether another fault may prevent the catch-up.
    async fn read_member(&self, _node: &str, _is_disturbed: &(dyn Fn() -> bool + Sync)) {}

    /// Removes a node from the cluster, and stops it.
    async fn remove_member(&self, node: &str) -> Result<(), String>;

    /// The members, as the system reports them.
    async fn reported_members(&self) -> Result<Vec<String>, String>;

    /// Applies a fault's `system-params` to a stopped node, for all its later starts.
    async fn reconfigure(&self, fault: u64, node: &str) -> Result<(), String>;

    /// Waits until a node serves clients, and returns its version.
    async fn wait_ready(&self, node: &str) -> Result<String, String>;
}

/// A prerequisite that a fault needs from the system's definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requirement {
    /// The system must declare a data directory.
    DataDir,
    /// The system must define hooks for membership changes.
    Membership,
    /// The cluster must have a spare node.
    Spare,
    /// The fault's targets must be servers.
    Servers,
    /// The servers must be Kubernetes pods.
    Pods,
    /// A step trigger must hold a message for the fault.
    Step,
    /// A function trigger must hold a goroutine for the fault.
    Function,
    /// The system must be configured with the names of its nodes.
    Names,
    /// The cluster must have the emulated network.
    Switch,
}

/// A way to remove a Kubernetes pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodRemoval {
    /// A deletion, with the pod's own grace period.
    Delete,
    /// An eviction, which a disruption budget may refuse.
    Evict,
}
