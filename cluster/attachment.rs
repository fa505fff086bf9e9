//! Attaching to services that already run on SSH hosts. `agent/attached.rs` is the host's side.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::evidence::ProcessState;
use crate::protocol::{Exit, ShellCommand};

/// A host takes part in attached runs only if this file exists.
pub const MARKER: &str = "/etc/schism/allow-attach";

/// The exit of an attached service that no fault caused. Only its parent learns the status.
pub const UNKNOWN_EXIT: Exit = Exit::Code(-1);

/// The shell scripts that control a running service. They run as root in the host's namespaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceControl {
    /// The service's name in requests.
    pub name: String,
    /// Prints the id of its main process.
    pub pid: String,
    /// Starts it in the background.
    pub start: String,
    /// Stops it, and keeps its supervisor from restarting it.
    pub stop: String,
}

/// A running service as its host sees it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Inspection {
    /// Its main process.
    pub main: ProcessState,
    /// Whether it is in the host's network namespace.
    pub uses_host_network: bool,
    /// The remote addresses of its TCP connections.
    pub peers: BTreeSet<IpAddr>,
    /// All addresses of the host.
    pub host_addresses: BTreeSet<IpAddr>,
    /// The TCP addresses that it listens on, in its own network namespace.
    #[serde(default)]
    pub listening: BTreeSet<std::net::SocketAddr>,
}

/// The services that a node attaches to, and the cleanup after the run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Attachment {
    /// The services.
    pub services: Vec<ServiceControl>,
    /// Removes the run's data and prints a client's response, whose value counts what it removed.
    /// It is repeated until it finds nothing, for at most its timeout.
    pub cleanup: ShellCommand,
}
