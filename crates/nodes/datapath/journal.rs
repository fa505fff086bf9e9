//! The fault journal: what the agents and the switch did, written by those processes themselves.
//!
//! It is the ground truth against which the `truth` crate tests the controller, so the controller
//! never reads it. It is off unless [`VARIABLE`] is set, and complete only on the local backend,
//! whose agents inherit the controller's environment and monotonic clock. Entries do not name
//! their cluster: use one file per run.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::clock::{monotonic_ns, wall_clock_offset_ns};
use crate::links::LinkPolicy;

/// The environment variable with the absolute path of the file that entries are appended to.
pub const VARIABLE: &str = "SCHISM_FAULT_JOURNAL";

/// One JSON line of the journal, written after the change and before the reply to the controller.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// `CLOCK_MONOTONIC`, in nanoseconds.
    pub at_ns: u64,
    /// The offset from `at_ns` to nanoseconds since 1970.
    pub wall_offset_ns: i64,
    /// The change.
    pub change: Change,
}

/// A change to a service or to the network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// A service entered or left a faulty state.
    Service {
        /// The service's node.
        node: String,
        /// The service's name.
        service: String,
        /// The state.
        state: ServiceState,
        /// Whether the service is in that state from now on.
        active: bool,
    },
    /// The source, destination and policy of every link that is impaired from now on.
    Links(Vec<(String, String, LinkPolicy)>),
}

/// A faulty state of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceState {
    /// The service's processes are stopped.
    Paused,
    /// The service was signalled to exit and has not been started again.
    Killed,
    /// The service's wall clock is skewed.
    Skewed,
    /// An action, such as a disk fault, is in effect on the service's node.
    Faulted,
}

/// Appends an entry if the journal is on. A write error is logged and does not fail the fault.
pub fn record(change: impl FnOnce() -> Change) {
    let Some(path) = std::env::var_os(VARIABLE) else {
        return;
    };
    let entry = Entry {
        at_ns: monotonic_ns(),
        wall_offset_ns: wall_clock_offset_ns(),
        change: change(),
    };
    if let Err(error) = append(path.as_ref(), &entry) {
        eprintln!("{VARIABLE}: cannot write {}: {error}", path.display());
    }
}

fn append(path: &Path, entry: &Entry) -> io::Result<()> {
    let mut line = serde_json::to_vec(entry)?;
    line.push(b'\n');
    // One write in append mode, so that the lines of several processes do not interleave.
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    file.write_all(&line)
}
