//! The files through which the runner controls the saboteurs, the client proxies that inject
//! defects.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The file that holds the [`Setup`], written before the run.
pub const SETUP: &str = "saboteur.json";
/// The file that holds the [`Instruction`]; it exists only while the defect is active.
pub const ORDER: &str = "order.json";
/// The file to which each client proxy appends a line when its defect first has an effect.
const FIRED: &str = "fired.txt";

/// The configuration of the defect-injecting client proxy, which is the same in the control run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Setup {
    /// The shell command of the wrapped client.
    pub client: String,
    /// The name of the workload.
    pub workload: String,
    /// Its name in the cell. The clients of any other workload have no defect.
    pub restated_as: String,
    /// Whether the proxy presents the system as two consensus groups.
    pub is_sharded: bool,
}

/// An instruction to the client proxies: the defect to inject, and its target.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Instruction {
    /// Fail the operations that match the target.
    Refuse(RefusalTarget),
    /// Acknowledge writes without sending them.
    Drop,
    /// Send each acknowledged write again.
    Duplicate,
    /// Serve the reads of `server` from a snapshot, which is taken with `reads`.
    Freeze { server: String, reads: Vec<Request> },
    /// Withhold the notifications of the currently open watches.
    Silence,
    /// Let every operation time out.
    Stall,
    /// Send SIGABRT to these services of `node`.
    Crash { node: String, services: Vec<String> },
}

/// The operation kind, key, group, server or client node whose operations are refused.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RefusalTarget {
    Kind(String),
    Key(Value),
    Group(String),
    Server(String),
    Client(String),
    HalfOfWrites,
}

/// The part of an invocation that determines its result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Request {
    pub f: String,
    #[serde(default)]
    pub key: Value,
    #[serde(default)]
    pub value: Value,
}

/// Writes a JSON file atomically.
pub fn write_json_atomically(path: &Path, content: &impl Serialize) -> io::Result<()> {
    let partial = path.with_extension("partial");
    fs::write(&partial, serde_json::to_vec(content)?)?;
    fs::rename(partial, path)
}

/// Reads a JSON file; `None` if it does not exist.
pub fn read_json_if_exists<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Records that the defect had an effect.
pub fn record_defect_effect(dir: &Path, effect: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options.append(true).create(true).open(dir.join(FIRED))?;
    // One write, so that the lines of several saboteurs do not interleave.
    file.write_all(format!("{effect}\n").as_bytes())
}

/// The first effect of the defect, if it had any.
pub fn first_defect_effect(dir: &Path) -> Option<String> {
    let effects = fs::read_to_string(dir.join(FIRED)).ok()?;
    effects.lines().next().map(str::to_owned)
}
