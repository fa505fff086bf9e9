//! The files in a run's directory through which the runner and its saboteurs communicate.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Holds the [`Setup`], from before the run.
pub const SETUP: &str = "saboteur.json";
/// Holds the [`Order`], and exists only while the defect is active.
pub const ORDER: &str = "order.json";
/// Has one line from each saboteur whose defect had an effect.
const FIRED: &str = "fired.txt";

/// What a saboteur knows from its start. It is the same in a twin.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Setup {
    /// The shell command of the wrapped client.
    pub client: String,
    /// The name of the workload.
    pub workload: String,
    /// Whether it presents the system as two consensus groups.
    pub is_sharded: bool,
}

/// A defect with its victim.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Fail the operations of one unit.
    Refuse(Victim),
    /// Acknowledge writes without sending them.
    Drop,
    /// Send each acknowledged write again.
    Duplicate,
    /// Answer the reads of `server` from its present state, of which `reads` take a snapshot.
    Freeze { server: String, reads: Vec<Request> },
    /// Withhold the notifications of the watches that are open now.
    Silence,
    /// Let every operation time out.
    Stall,
    /// Send SIGABRT to these services of `node`.
    Crash { node: String, services: Vec<String> },
}

/// A unit whose operations are refused.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Victim {
    Kind(String),
    Key(Value),
    Group(String),
    Server(String),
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

/// Writes a JSON file in one step.
pub fn write(path: &Path, content: &impl Serialize) -> io::Result<()> {
    let partial = path.with_extension("partial");
    fs::write(&partial, serde_json::to_vec(content)?)?;
    fs::rename(partial, path)
}

/// Reads a JSON file; `None` if it does not exist.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Records that the defect had an effect.
pub fn record_effect(dir: &Path, effect: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options.append(true).create(true).open(dir.join(FIRED))?;
    // One write, so that the lines of several saboteurs do not interleave.
    file.write_all(format!("{effect}\n").as_bytes())
}

/// The first effect of the defect, if it had any.
pub fn first_effect(dir: &Path) -> Option<String> {
    let effects = fs::read_to_string(dir.join(FIRED)).ok()?;
    effects.lines().next().map(str::to_owned)
}
