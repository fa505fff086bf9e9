//! Systems under test: their definitions, start commands and clients.
//!
//! A [`System`] is a directory: `system.toml` defines how a node starts, and a client in any
//! language implements the operations, including leader discovery. [`SYSTEMS`] lists the built-in
//! systems; `guide.md` explains how to add one. This crate starts nothing on nodes: the controller
//! does that through their agents.
//!
//! [`protocol`] defines the messages between harness and clients. [`PROGRAMS`] are the Rust
//! clients, for high request rates: [`client`] is their shared interface, [`driver`] their main
//! loop and [`http`] their transport. [`holder`] is the lock holder for all systems, and [`look`]
//! queries a client's capabilities before a test. [`secrets`] are passed to processes and redacted
//! from output.

mod built_in;
pub mod child;
pub mod client;
mod conclave;
pub mod docs;
pub mod driver;
mod etcd;
mod folder;
pub mod holder;
pub mod http;
pub mod init;
mod leases;
pub mod lines;
pub mod look;
mod outbox;
pub mod protocol;
pub mod secrets;
mod system;
mod template;
pub mod transport;
mod vault;
mod watch;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

pub use crate::built_in::{PROGRAMS, SYSTEMS, VAULT, find, is_untested};
pub use crate::folder::{Folder, FolderError};
pub use crate::system::{System, hooks, roles, services};
pub use crate::template::quote;

/// A node that runs a system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The node's name: `n1`, `n2`, ...
    pub name: String,
    /// The node's address in the test network.
    pub addr: IpAddr,
    /// The directory on the node for its data and configuration.
    pub dir: PathBuf,
}

impl Server {
    /// A fictitious server, for validating templates.
    pub(crate) fn sample(number: usize) -> Server {
        let last = u8::try_from(number).unwrap_or(u8::MAX);
        Server {
            name: format!("n{number}"),
            addr: [10, 9, 0, last].into(),
            dir: format!("/nodes/n{number}").into(),
        }
    }

    /// The socket address of a port on this server.
    pub fn port(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.addr, port)
    }
}

/// A process that runs on a node throughout a test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// The service's name, unique on the node, such as `etcd`.
    pub name: String,
    /// The shell script that starts the service, run in the node's directory.
    pub script: String,
    /// Files to create before the first start: the path in the node's directory, and the content.
    pub files: Vec<(String, Vec<u8>)>,
}

/// A node's response to `status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Status {
    /// Whether the node can serve clients; true if absent.
    pub ready: Option<bool>,
    /// The leader's node name; null if the node knows none, and absent in leaderless systems.
    #[serde(default, deserialize_with = "deserialize_present")]
    pub leader: Option<Option<String>>,
    /// The leader's term, if the node reports a reliable one.
    pub term: Option<u64>,
    /// The term of the last applied entry, for nodes that report no other. It lags behind the
    /// leader's term, so two leaders with the same value are no violation.
    pub applied_term: Option<u64>,
}

/// Deserializes a present field, so that null differs from absent.
fn deserialize_present<'de, D: Deserializer<'de>>(
    field: D,
) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

impl Status {
    /// The value of the observer's `leader` event.
    pub fn to_value(&self) -> Value {
        let leader = self.leader.as_ref().and_then(Option::as_ref);
        let mut value = serde_json::json!({ "leader": leader, "term": self.term });
        if let Some(term) = self.applied_term {
            value["applied_term"] = Value::from(term);
        }
        value
    }
}

/// A system's failure detection times, if it declares them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// The maximum time without a leader before a follower starts an election, in ns.
    pub election_timeout: Option<u64>,
    /// The minimum time without a leader before a follower starts an election, in ns.
    pub election_timeout_min: Option<u64>,
}

/// How long an abandoned lock may stay unavailable: `ttl * expiry_factor + lock_delay_ns`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LeaseSlack {
    /// A lease that is not renewed expires after at most this many TTLs; at least 1.
    pub expiry_factor: f64,
    /// How long the lock is withheld after its lease expired, in ns.
    pub lock_delay_ns: u64,
}

impl Default for LeaseSlack {
    fn default() -> LeaseSlack {
        LeaseSlack {
            expiry_factor: 1.0,
            lock_delay_ns: 0,
        }
    }
}

/// A fatal error of a client program.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The hello has parameters that the program does not support.
    #[error("{0}")]
    Unsupported(String),
    /// A line violates the protocol.
    #[error(transparent)]
    Protocol(protocol::ProtocolError),
    /// Any other failure, such as an I/O error or an exit.
    #[error("{0}")]
    Client(String),
}
