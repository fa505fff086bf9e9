//! One event of a history: its process, time, function, value and outcome.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::header::END;

/// The type of an event: an invocation or one of three completions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(u8)]
pub enum Kind {
    /// The operation is about to be sent.
    Invoke,
    /// The operation succeeded.
    Ok,
    /// The operation did not take effect and never will.
    Fail,
    /// The outcome is unknown: the operation may have taken effect, or may later. Also the type of
    /// unsolicited events, such as faults, observations and lost locks.
    Info,
}

impl Kind {
    #[inline]
    pub(crate) fn parse(name: &str) -> Option<Kind> {
        match name {
            "invoke" => Some(Kind::Invoke),
            "ok" => Some(Kind::Ok),
            "fail" => Some(Kind::Fail),
            "info" => Some(Kind::Info),
            _ => None,
        }
    }

    /// The name in the history file.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Invoke => "invoke",
            Kind::Ok => "ok",
            Kind::Fail => "fail",
            Kind::Info => "info",
        }
    }
}

/// The source of an event: a logically single-threaded client, the nemesis, or the observer.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Process {
    /// A client process of a generated workload.
    Number(u64),
    /// A client process with a name, or [`Process::NEMESIS`] or [`Process::OBSERVER`].
    Name(String),
}

impl Process {
    /// The name under which faults are recorded.
    pub const NEMESIS: &'static str = "nemesis";
    /// The name under which observations of the cluster are recorded.
    pub const OBSERVER: &'static str = "observer";

    /// The process under which faults are recorded.
    pub fn nemesis() -> Process {
        Process::Name(Process::NEMESIS.to_owned())
    }

    /// The process under which observations of the cluster are recorded.
    pub fn observer() -> Process {
        Process::Name(Process::OBSERVER.to_owned())
    }
}

impl std::fmt::Display for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Process::Number(n) => write!(f, "{n}"),
            Process::Name(name) => f.write_str(name),
        }
    }
}

/// An owned event: one line of the history file. [`crate::History`] stores events in columns.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The process that the event belongs to.
    pub process: Process,
    /// The node that the event concerns or that responded, if any.
    pub node: Option<String>,
    /// Whether the event is an invocation, a completion, or unsolicited.
    pub kind: Kind,
    /// The function: `read`, `acquire`, `pause`, ...
    pub f: String,
    /// The key that the operation accesses: a string or an integer.
    pub key: Option<Value>,
    /// Argument of an invocation, result of a completion; `null` where there is none.
    pub value: Value,
    /// Why an operation failed or is indeterminate.
    pub error: Option<String>,
}

impl Event {
    /// An event with no node, key or error.
    pub fn new(time: u64, process: Process, kind: Kind, f: &str, value: Value) -> Event {
        Event {
            time,
            process,
            node: None,
            kind,
            f: f.to_owned(),
            key: None,
            value,
            error: None,
        }
    }

    /// The end marker of a history whose header [declares](crate::Header::with_end) one.
    pub fn end(time: u64) -> Event {
        Event::new(time, Process::observer(), Kind::Info, END, Value::Null)
    }

    /// Sets the key.
    pub fn with_key(mut self, key: impl Into<Value>) -> Event {
        self.key = Some(key.into());
        self
    }

    /// Sets the node.
    pub fn with_node(mut self, node: impl Into<String>) -> Event {
        self.node = Some(node.into());
        self
    }

    /// Sets the error message.
    pub fn with_error(mut self, error: impl Into<String>) -> Event {
        self.error = Some(error.into());
        self
    }
}
