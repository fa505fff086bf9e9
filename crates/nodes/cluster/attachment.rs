//! Attaching to services that already run on SSH hosts. `agent/attached.rs` is the host's side.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::evidence::ProcessState;
use crate::protocol::{Exit, ShellCommand};

/// The opt-in file: schism attaches to a host's services only if it exists.
pub const MARKER: &str = "/etc/schism/allow-attach";

/// The exit status reported when an attached service exits by itself. The real status is known only
/// to its parent.
pub const UNKNOWN_EXIT: Exit = Exit::Code(-1);

/// The shell scripts that control a running service. They run as root in the host's namespaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceControl {
    /// The service's name in requests.
    pub name: String,
    /// A script that prints the pid of the service's main process.
    pub pid: String,
    /// A script that starts the service in the background.
    pub start: String,
    /// A script that stops the service, and keeps its supervisor from restarting it. If it is empty,
    /// the supervisor restarts the service after any exit, and `start` only waits for that.
    pub stop: String,
}

/// The main process and network state of a running service.
#[derive(Debug, Clone, Serialize, Deserialize)]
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
    /// A command that deletes the run's data and prints a client response with the number of
    /// deleted keys. It is repeated until that number is 0 or its timeout expires. Its script is
    /// empty if there is nothing to delete.
    pub cleanup: ShellCommand,
}

impl Attachment {
    /// An attachment of these services that deletes nothing. Like any later attachment of a node, it
    /// replaces the cleanup of earlier ones and keeps their services.
    #[must_use]
    pub fn without_cleanup(services: Vec<ServiceControl>) -> Attachment {
        let cleanup = ShellCommand {
            script: String::new(),
            env: Vec::new(),
            timeout: std::time::Duration::ZERO,
        };
        Attachment { services, cleanup }
    }
}
