//! The error of a run's stages.

use std::io;
use std::path::Path;

use params::SpecError;
use systems::FolderError;

use super::clients::ClientError;

/// Why a stage of a run failed. The message is shown to the user.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// A request to a node's agent failed.
    #[error("{node}: {what}{error}")]
    Node {
        node: String,
        /// The affected service followed by a colon, or empty.
        what: String,
        error: cluster::Error,
    },
    #[error("{node}: {error}{log}")]
    Client {
        node: String,
        error: ClientError,
        /// The tail of its standard error.
        log: String,
    },
    #[error("{node}: {service} exited ({how}){log}")]
    Ended {
        node: String,
        service: String,
        /// The exit status or signal.
        how: String,
        /// The tail of its log.
        log: String,
    },
    /// The connection to a node's agent was lost.
    #[error("{node} was lost: {why}")]
    Lost {
        node: String,
        /// The last line of the agent's log.
        why: String,
    },
    /// Nodes did not become ready in time.
    #[error("not ready within {within}: {why}")]
    NotReady { within: String, why: String },
    #[error("{0}")]
    Events(String),
    /// A generator program crashed, hung or printed nonsense.
    #[error("{0}")]
    Generator(String),
    /// A log could not be read in time.
    #[error("{node}: reading {file} timed out after {within:?}")]
    LogTimeout {
        node: String,
        file: String,
        within: std::time::Duration,
    },
    /// The system's templates cannot be rendered for these nodes.
    #[error(transparent)]
    Spec(#[from] SpecError),
    #[error(transparent)]
    Secret(#[from] systems::secrets::SecretError),
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error("the node {0} is missing")]
    NoNode(String),
    #[error("cannot locate the schism executable: {0}")]
    Executable(io::Error),
    /// A log pattern is not a valid regular expression.
    #[error(transparent)]
    Pattern(#[from] regex::Error),
    /// A file of the run cannot be written.
    #[error("{path}: {error}")]
    File { path: String, error: io::Error },
    /// An attached cluster is unhealthy, or something else controls its services.
    #[error("{0}")]
    Attached(String),
    #[error(transparent)]
    Nemesis(#[from] nemeses::Error),
}

impl StageError {
    /// Converts an I/O error on this path.
    pub fn for_file(path: &Path) -> impl Fn(io::Error) -> StageError {
        move |error| StageError::File {
            path: path.display().to_string(),
            error,
        }
    }

    /// Converts an error of a node's agent.
    pub fn for_node(node: &cluster::Node) -> impl Fn(cluster::Error) -> StageError {
        StageError::for_component(node.name())
    }

    /// Converts an error of the node or cluster component with this name.
    pub fn for_component(name: &str) -> impl Fn(cluster::Error) -> StageError {
        move |error| StageError::Node {
            node: name.to_owned(),
            what: String::new(),
            error,
        }
    }

    /// Converts an error of a node's agent that concerns a service.
    pub fn for_service(
        node: &cluster::Node,
        service: &str,
    ) -> impl Fn(cluster::Error) -> StageError {
        let node = node.name().to_owned();
        let what = format!("{service}: ");
        move |error| StageError::Node {
            node: node.clone(),
            what: what.clone(),
            error,
        }
    }
}
