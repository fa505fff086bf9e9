//! Cluster errors. An agent's errors arrive as [`Refusal`] and are tagged with the node's name.

use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// An error from a cluster, a node or the network.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The `ClusterSpec` is invalid.
    #[error("cannot create the cluster: {0}")]
    Spec(String),
    /// The link matrix has the nodes of another cluster.
    #[error("the link matrix belongs to another cluster")]
    ForeignMatrix,
    /// A link policy has a probability or delay that is out of range.
    #[error("{from} > {to}: packet loss must be between 0 and 1, and latency at most 1h")]
    Policy {
        /// The link's source node.
        from: String,
        /// The link's destination node.
        to: String,
    },
    /// The sandbox or one of its nodes failed to start or stop.
    #[error("the sandbox failed while {stage}: {cause}")]
    Sandbox {
        /// The stage that failed.
        stage: String,
        /// The error message, with the end of the sandbox's log if there is one.
        cause: String,
    },
    /// A container engine command failed.
    #[error("`{command}`: {why}")]
    Engine {
        /// The start of the command line.
        command: String,
        /// The error message.
        why: String,
    },
    /// A container image is missing and cannot be pulled.
    #[error(
        "cannot find or pull image `{image}`: {why}\n  `schism image build SYSTEM` builds one \
         without a registry"
    )]
    Image {
        /// The image's name.
        image: String,
        /// The error message.
        why: String,
    },
    /// A container failed to start.
    #[error("container {name}: {why}")]
    Container {
        /// The node.
        name: String,
        /// The cause, with the end of the container's log if there is one.
        why: String,
    },
    /// This directory has no virtual machine image.
    #[error(
        "no virtual machine image in {}\n  `schism image build SYSTEM --backend vm` builds one", .0.display()
    )]
    GuestImage(PathBuf),
    /// A program that virtual machines need is missing.
    #[error("virtual machines need `{program}`, which is not installed: apt install {packages}")]
    Emulator {
        /// The missing program.
        program: String,
        /// The Debian packages to install.
        packages: String,
    },
    /// A virtual machine failed to start.
    #[error("virtual machine {name}: {why}")]
    Guest {
        /// The node.
        name: String,
        /// The cause, with the end of the console output.
        why: String,
    },
    /// An SSH host is unusable.
    #[error("{at}: {why}")]
    Machine {
        /// The host, and the node that was assigned to it.
        at: String,
        /// The cause and its remedy.
        why: String,
    },
    /// A fault cannot target one link, because its node shares a host's address with another node.
    #[error(
        "cannot inject a fault on link {from} > {to} alone: one end shares its host with another node; \
         list more hosts"
    )]
    SharedMachine {
        /// The link's source node.
        from: String,
        /// The link's destination node.
        to: String,
    },
    /// No node or link of the cluster has this name.
    #[error("unknown node `{0}`")]
    UnknownNode(String),
    /// An agent or the sandbox refused or failed a request.
    #[error("{peer}: {refusal}")]
    Refused {
        /// The node, or `sandbox`.
        peer: String,
        /// The peer's error.
        refusal: Refusal,
    },
    /// The channel to this peer is closed.
    #[error("the channel to {0} is closed")]
    Closed(String),
    /// The peer sent an invalid message.
    #[error("protocol error from {peer}: {what}")]
    Protocol {
        /// The node, or `sandbox`.
        peer: String,
        /// The decoding error.
        what: String,
    },
    /// An I/O error on the controller.
    #[error("cannot {what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: io::Error,
    },
}

impl Error {
    pub fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    /// The peer's error, if this is [`Error::Refused`].
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused { refusal, .. } => Some(refusal),
            _ => None,
        }
    }
}

/// The category of a [`Refusal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RefusalKind {
    /// No service of that name was ever started on this node.
    NoSuchService,
    /// A service of that name is still running.
    AlreadyRunning,
    /// The program could not be executed.
    CannotStart,
    /// The service has no running process.
    NotRunning,
    /// The operation was attempted, but its effect was not observed in time.
    NotVerified,
    /// The operation timed out.
    Timeout,
    /// A connection failed, or a datagram could not be sent.
    Unreachable,
    /// A path that leaves the node's directory, or a malformed request.
    BadRequest,
    /// This process or host does not support the operation.
    Unsupported,
    /// An I/O error on the node.
    Io,
}

/// An agent's error: a machine-readable kind and a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The category.
    pub kind: RefusalKind,
    /// The human-readable message.
    pub message: String,
}

impl Refusal {
    pub fn new(kind: RefusalKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }

    pub fn unsupported(message: impl Into<String>) -> Self {
        Self::new(RefusalKind::Unsupported, message)
    }

    /// For a variant of a non-exhaustive request that the crate `cluster` has no code for.
    pub fn unknown_request() -> Self {
        Refusal::unsupported("the agent does not know this request")
    }

    pub fn not_verified(message: impl Into<String>) -> Self {
        Self::new(RefusalKind::NotVerified, message)
    }

    pub fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |error| Self::new(RefusalKind::Io, format!("cannot {what}: {error}"))
    }
}
