//! Triggers: events of a run that start a fault, and the log of their occurrences.

use std::fmt;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// An event that can start a fault, as written in the `on` key of a suite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum TriggerEvent {
    /// Another server became the leader.
    LeaderChange,
    /// A client was granted a lock.
    Grant,
    /// A line in a server's log matches this regular expression.
    Log(String),
    /// The fault with this name was injected and verified.
    Start(String),
    /// The fault with this name was healed.
    End(String),
}

impl TriggerEvent {
    /// The name of the fault that the event refers to, if any.
    pub fn fault(&self) -> Option<&str> {
        match self {
            TriggerEvent::Start(name) | TriggerEvent::End(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for TriggerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TriggerEvent::LeaderChange => f.write_str("a leader change"),
            TriggerEvent::Grant => f.write_str("a grant"),
            TriggerEvent::Log(pattern) => write!(f, "a log line that matches `{pattern}`"),
            TriggerEvent::Start(name) => write!(f, "the start of `{name}`"),
            TriggerEvent::End(name) => write!(f, "the end of `{name}`"),
        }
    }
}

/// The event that starts a planned fault, once the fault's earliest start time has passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trigger {
    /// The event to wait for.
    pub on: TriggerEvent,
    /// The time from the event to the injection.
    pub delay_ns: u64,
    /// An id shared by the repetitions of one fault. Each repetition waits for an event that occurs
    /// after the previous one began.
    pub series: usize,
}

/// One occurrence of an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Occurrence {
    /// The event that occurred.
    pub event: TriggerEvent,
    /// When the event was recorded, in nanoseconds since the run began.
    pub at_ns: u64,
    /// The nodes on which the event occurred.
    pub nodes: Vec<String>,
}

/// The log of a run's trigger events. Clones share the same log.
#[derive(Debug, Clone, Default)]
pub struct Occurrences(watch::Sender<Vec<Occurrence>>);

impl Occurrences {
    /// Adds an occurrence, and wakes the faults that wait for it.
    pub fn record(&self, event: TriggerEvent, at_ns: u64, nodes: Vec<String>) {
        self.0.send_modify(|all| {
            all.push(Occurrence {
                event,
                at_ns,
                nodes,
            })
        });
    }

    /// Waits for the first occurrence of an event at or after a time.
    pub(crate) async fn wait_for_event(&self, event: &TriggerEvent, from_ns: u64) -> Occurrence {
        let (mut log, mut read) = (self.0.subscribe(), 0);
        loop {
            {
                let all = log.borrow_and_update();
                if let Some(found) = all[read..]
                    .iter()
                    .find(|one| one.at_ns >= from_ns && one.event == *event)
                {
                    return found.clone();
                }
                read = all.len();
            }
            // `self` keeps the channel open.
            let _ = log.changed().await;
        }
    }
}
