//! What a run records about each execution of a user's command, besides its operation.

use history::{Event, History, Kind, Process};
use serde::{Deserialize, Serialize};

/// The function of the observer event that records an [`Execution`].
const EXECUTION: &str = "execution";

/// One execution of a cell's command.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Execution {
    /// The argument of its `execute` operation.
    pub number: u64,
    /// Whether it began after recovery.
    pub is_final: bool,
    /// The TCP and UDP packets that it sent to the system; `None` if the backend counts none.
    pub packets: Option<u64>,
    /// The class, name and message of each failed test.
    pub failed: Vec<[String; 3]>,
    /// The tests that passed without faults, and were skipped or absent now.
    pub missing: Vec<String>,
    /// The artifact patterns that no execution has matched so far.
    pub unmatched: Vec<String>,
}

impl Execution {
    /// The executions of a history, in order.
    pub fn all(history: &History) -> Vec<Execution> {
        let events = history
            .events()
            .filter(|it| it.is_observer() && it.f() == EXECUTION);
        events
            .filter_map(|event| serde_json::from_value(event.value().to_json()).ok())
            .collect()
    }

    /// Converts the execution to an observer event, whose time the recorder sets.
    pub fn to_event(&self) -> Event {
        Event::new(
            0,
            Process::observer(),
            Kind::Info,
            EXECUTION,
            serde_json::json!(self),
        )
    }
}
