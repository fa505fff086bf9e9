//! The cluster's DNS, the addresses that its names stand for, and limits on new connections.

use serde::{Deserialize, Serialize};

use crate::ports::Ports;

/// An action on one node's DNS server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Names {
    /// Starts the server, with the host name of each node in the order of the nodes.
    Serve(Vec<String>),
    Impair(Lookup),
    /// Gives a node's name a new address, and the old one to the heir. Every node must install it.
    Move {
        node: String,
        heir: Option<String>,
    },
}

/// What becomes of a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lookup {
    NotFound,
    Fail,
    Hang,
    Stale,
}

/// Keeps other nodes from opening connections. The switch performs it.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ConnectionLimit {
    pub ports: Ports,
    /// Whether an attempt is refused, instead of getting no answer.
    pub refuses: bool,
}
