//! The requests of `schism fault`, `heal` and `status`, and their replies.

use std::collections::BTreeMap;
use std::path::PathBuf;

use records::result::FaultOutcome;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// A fault, written as for `schism run --fault`.
    Fault(String),
    /// The ids of the faults to heal; all if it is empty.
    Heal(Vec<u64>),
    Status,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The faults that the request injected or healed.
    Faults {
        faults: Vec<FaultOutcome>,
        violations: Vec<String>,
    },
    Status(Box<Status>),
    /// The request is invalid, for this reason.
    Refused(String),
    /// The cluster could not be checked, for this reason.
    Failed(String),
}

/// The output of `schism status --json`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Status {
    pub system: String,
    pub version: String,
    /// The leader according to most servers.
    pub leader: Option<String>,
    pub nodes: Vec<NodeStatus>,
    /// Every fault so far.
    pub faults: Vec<FaultOutcome>,
    /// The crashes, fatal log lines and failed recoveries so far.
    pub violations: Vec<String>,
    pub ledger: PathBuf,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeStatus {
    pub name: String,
    pub role: String,
    /// The address inside the cluster, with a server's client port.
    pub address: String,
    /// The loopback address that leads to the client port, with `--publish`.
    pub endpoint: Option<String>,
    /// The loopback address of each published port.
    pub published: BTreeMap<u16, String>,
}
