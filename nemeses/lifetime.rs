//! Conditions that end a fault, and periodic repetition. `engine/holding.rs` and
//! `engine/periodic.rs` carry them out.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A condition that ends a fault, as written in the `until` key of a suite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Until {
    /// A line in a server's log matches this regular expression.
    Log(String),
    /// Clients have had this many writes acknowledged since the fault began.
    Writes(u64),
    /// This shell command has succeeded on every target node, or on the first server if the fault
    /// targets links.
    Command(String),
    /// A step of the run's phases heals the fault with this name.
    #[serde(skip_deserializing)]
    Phase(String),
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Until::Log(pattern) => write!(f, "a log line that matches `{pattern}`"),
            Until::Writes(count) => write!(f, "{count} acknowledged writes"),
            Until::Command(command) => write!(f, "the success of `{command}`"),
            Until::Phase(name) => write!(f, "the step that heals `{name}`"),
        }
    }
}

/// The periodic repetition of a fault, as written in the `every` and `repeat` keys of a suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Every {
    /// The time between the starts of two occurrences.
    pub period_ns: u64,
    /// The number of occurrences; `None` to go on until the workload stops.
    pub count: Option<u64>,
}

impl Every {
    /// Creates a repetition.
    pub fn new(period_ns: u64, count: Option<u64>) -> Every {
        Every { period_ns, count }
    }
}
