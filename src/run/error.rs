//! Why a stage of a run failed.

use std::io;
use std::path::Path;

use params::SpecError;
use systems::FolderError;

use super::clients::ClientError;

/// Why a stage of a run failed: what a user is told.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// A node could not do what it was asked to.
    #[error("{node}: {what}{error}")]
    Node {
        /// The node.
        node: String,
        /// The service that it is about, with a colon; empty for none.
        what: String,
        /// What its agent said.
        error: cluster::Error,
    },
    /// A client program cannot be used.
    #[error("{node}: {error}{log}")]
    Client {
        /// Its node.
        node: String,
        /// What is wrong.
        error: ClientError,
        /// The end of its standard error.
        log: String,
    },
    /// A program ended that had to run.
    #[error("{node}: {service} exited ({how}){log}")]
    Ended {
        /// Its node.
        node: String,
        /// Its name.
        service: String,
        /// Its exit status or signal.
        how: String,
        /// The end of its log.
        log: String,
    },
    /// Nothing is heard of a node any more.
    #[error("{node} was lost: {why}")]
    Lost {
        /// Its name.
        node: String,
        /// What was last said of it.
        why: String,
    },
    /// Nodes are not ready.
    #[error("not ready within {within}: {why}")]
    NotReady {
        /// The time that they had.
        within: String,
        /// Which, and why.
        why: String,
    },
    /// The source of observed events failed.
    #[error("{0}")]
    Events(String),
    /// A log could not be read in time.
    #[error("{node}: reading {file} timed out after {within:?}")]
    LogTimeout {
        /// The node.
        node: String,
        /// The log.
        file: String,
        /// The timeout.
        within: std::time::Duration,
    },
    /// The description of the system does not fit these nodes.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// A secret of it cannot be had.
    #[error(transparent)]
    Secret(#[from] systems::secrets::SecretError),
    /// Its folder cannot be copied.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The cluster was made without a node.
    #[error("the node {0} is missing")]
    NoNode(String),
    /// The running program cannot be found.
    #[error("cannot locate the schism executable: {0}")]
    Executable(io::Error),
    /// A pattern for logs is no regular expression.
    #[error(transparent)]
    Pattern(#[from] regex::Error),
    /// A file of the run cannot be written.
    #[error("{path}: {error}")]
    File {
        /// The file.
        path: String,
        /// What the system said.
        error: io::Error,
    },
    /// An attached cluster is unhealthy, or something else controls its services.
    #[error("{0}")]
    Attached(String),
    /// The nemesis cannot begin.
    #[error(transparent)]
    Nemesis(#[from] nemeses::Error),
}

impl StageError {
    /// Converts an I/O error on this path.
    pub fn file(path: &Path) -> impl Fn(io::Error) -> StageError {
        move |error| StageError::File {
            path: path.display().to_string(),
            error,
        }
    }

    /// What a node's agent said.
    pub fn node(node: &cluster::Node) -> impl Fn(cluster::Error) -> StageError {
        StageError::peer(node.name())
    }

    /// Converts an error of the node or cluster component with this name.
    pub fn peer(name: &str) -> impl Fn(cluster::Error) -> StageError {
        move |error| StageError::Node {
            node: name.to_owned(),
            what: String::new(),
            error,
        }
    }

    /// What it said about a service.
    pub fn service(node: &cluster::Node, service: &str) -> impl Fn(cluster::Error) -> StageError {
        let (node, what) = (node.name().to_owned(), format!("{service}: "));
        move |error| StageError::Node {
            node: node.clone(),
            what: what.clone(),
            error,
        }
    }
}
