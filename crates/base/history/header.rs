//! The first line of a history: a description of the run, and the parameters of its checkers.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The version of the file format that this code writes and reads.
pub const FORMAT_VERSION: u64 = 1;

/// The header field with the version of what a run records, and its value. Only `upgrade.rs` reads it.
pub(crate) const VERSION: &str = "rules";
pub(crate) const CURRENT: u64 = 9;

/// The function of the end marker event, and the header field that declares it.
pub(crate) const END: &str = "end";

/// The value of the header field [`END`].
pub(crate) const MARKED: &str = "marked";

/// The header field that lists the properties with an entry in the cell's `known`.
const KNOWN: &str = "known";

/// The header of a history file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// Version of the format, [`FORMAT_VERSION`].
    pub schism: u64,
    /// Always `history`.
    pub kind: String,
    /// The workload that defines the functions and values of the events.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// The system under test and its version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<String>,
    /// The server nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The checkers that check this history when none is named.
    #[serde(default)]
    pub checkers: Vec<String>,
    /// The checkers that determine the verdict; results of the others are only reported. `None`
    /// means all checkers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asserts: Option<Vec<String>>,
    /// Parameters of checkers and workload, with their units in their names (`ttl_ms`).
    #[serde(default)]
    pub params: Map<String, Value>,
    /// All other header fields, kept so that a copy is lossless.
    #[serde(flatten)]
    pub extra: Map<String, Value>,
}

impl Header {
    /// A header for a workload and the checkers that check it.
    pub fn new(workload: &str, checkers: &[&str]) -> Header {
        Header {
            schism: FORMAT_VERSION,
            kind: "history".to_owned(),
            workload: workload.to_owned(),
            system: None,
            nodes: Vec::new(),
            checkers: checkers.iter().map(|&name| name.to_owned()).collect(),
            asserts: None,
            params: Map::new(),
            extra: Map::new(),
        }
    }

    /// Declares that the history ends with [`Event::end`](crate::Event::end), so that truncation is
    /// detectable.
    #[must_use]
    pub fn with_end(mut self) -> Header {
        self.extra.insert(END.to_owned(), MARKED.into());
        self.extra.insert(VERSION.to_owned(), CURRENT.into());
        self
    }

    /// Records the properties that have a known violation.
    pub fn set_known_violations(&mut self, properties: &[&str]) {
        if !properties.is_empty() {
            self.extra.insert(KNOWN.to_owned(), properties.into());
        }
    }

    /// Whether the run tolerates some violation of this property. Its checker must then look beyond
    /// the first one, even at what may be its consequences.
    pub fn has_known_violation(&self, property: &str) -> bool {
        let names = self.extra.get(KNOWN).and_then(Value::as_array);
        names.is_some_and(|names| names.iter().any(|name| name == property))
    }

    /// Whether `schism run` recorded the history.
    pub fn is_of_run(&self) -> bool {
        self.extra.contains_key(END)
    }

    /// The duration parameter `name`, converted from milliseconds to nanoseconds.
    pub fn param_ms(&self, name: &str) -> Option<u64> {
        let value = self.params.get(name)?;
        let ms = value.as_f64().filter(|ms| *ms >= 0.0)?;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "checked non-negative; durations are far below 2^53 ns"
        )]
        Some((ms * 1e6).round() as u64)
    }

    /// An integer parameter.
    pub fn param_u64(&self, name: &str) -> Option<u64> {
        self.params.get(name)?.as_u64()
    }

    /// A string parameter.
    pub fn param_str(&self, name: &str) -> Option<&str> {
        self.params.get(name)?.as_str()
    }
}
