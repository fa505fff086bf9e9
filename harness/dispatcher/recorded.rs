//! Typed views of the events that the controller records and reads again. The fields are specified in
//! `docs/reference/formats.md`.

use history::{Event, Process};
use serde::Deserialize;

/// The beginning or end of a fault.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct FaultRecord {
    pub id: u64,
    pub phase: Option<FaultPhase>,
    /// What the fault does to the programs that it targets.
    pub programs: Programs,
    target: String,
    pub services: Vec<String>,
    /// The earliest time at which the fault may have had an effect.
    pub since_ns: Option<u64>,
    pub verified: bool,
    /// Whether a client was paused while it waited at a barrier.
    pub barrier: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FaultPhase {
    Begin,
    End,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Programs {
    Frozen,
    Ended,
    #[default]
    #[serde(other)]
    Other,
}

impl FaultRecord {
    /// `None` unless the event is one of the nemesis.
    pub fn of(event: &Event) -> Option<FaultRecord> {
        (event.process == Process::nemesis())
            .then(|| FaultRecord::deserialize(&event.value).ok())?
    }

    /// The nodes of a fault that targets programs.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.target.split(',')
    }
}

/// A fault's contact with the system, in the field `touched` of its end.
#[derive(Debug, Default, Deserialize)]
pub struct Contact {
    /// `None` if the contact could not be counted.
    pub count: Option<u64>,
    /// Why the fault may have missed the system.
    pub gap: Option<String>,
    /// What to change in the suite to close the gap.
    pub remedy: Option<String>,
}

/// The value of the observer's event `host`.
#[derive(Debug, Deserialize)]
pub struct HostProblem {
    pub why: HostCause,
    pub from_ns: u64,
    pub until_ns: u64,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HostCause {
    Starved,
    Stopped,
    #[serde(other)]
    Other,
}
