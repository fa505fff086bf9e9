//! The fault ledger, `faults.jsonl`: one line for each step of each fault, with its evidence,
//! flushed immediately.
//!
//! A crash can tear only the last line, which the reader skips. A write error is reported at the
//! end of the run and never prevents healing.

use std::io::{self, Write};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::evidence::{Evidence, Proof};

/// A step in the lifecycle of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// The fault is due.
    Asked,
    /// The fault is waiting for another fault to end.
    Postponed,
    /// The fault was never injected, for the reason given.
    NotLanded,
    /// The fault was installed.
    Installed,
    /// The fault was verified after its installation.
    Verified,
    /// A flapping link was restored.
    FlapUp,
    /// A flapping link was cut again.
    FlapDown,
    /// The fault was verified again, just before healing.
    Held,
    /// The fault was undone.
    Healed,
    /// Healing was verified.
    VerifiedHealed,
    /// The final cleanup undid all remaining changes, regardless of each fault's outcome.
    HealedAll,
}

/// One line of the ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// When the entry was written, in nanoseconds since the run began.
    pub t: u64,
    /// The fault's number in the plan; absent for the final cleanup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// The fault's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// The target as written in the plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The nodes or links that the target resolved to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolved: Option<String>,
    /// The lifecycle step.
    pub step: Step,
    /// Whether the step succeeded.
    pub ok: bool,
    /// A readable summary of the evidence.
    pub says: String,
    /// The supporting data.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub facts: Value,
}

/// The outcome of one fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultOutcome {
    /// The fault's number in the plan.
    pub id: u64,
    /// The fault's name.
    pub fault: String,
    /// The target as written in the plan.
    pub target: String,
    /// The nodes or links that the target resolved to; empty if the fault was not injected.
    pub resolved: String,
    /// When the fault was installed, in nanoseconds since the run began.
    pub begin_ns: Option<u64>,
    /// When healing began, in nanoseconds since the run began.
    pub end_ns: Option<u64>,
    /// Whether the fault was verified after injection and again before healing.
    pub landed: bool,
    /// Whether healing was verified, or there was nothing to heal.
    pub healed: bool,
    /// A summary of the evidence, or the reason why there is none.
    pub evidence: String,
}

/// Writes the ledger.
pub struct Ledger {
    out: Box<dyn Write + Send>,
    error: Option<io::Error>,
}

impl Ledger {
    /// Creates a ledger that writes to `out` and flushes each line.
    pub fn new(out: impl Write + Send + 'static) -> Ledger {
        Ledger {
            out: Box::new(out),
            error: None,
        }
    }

    pub(crate) fn append_entry(&mut self, entry: &Entry) {
        let line = serde_json::to_vec(entry)
            .map_err(io::Error::from)
            .and_then(|mut line| {
                line.push(b'\n');
                self.out.write_all(&line)?;
                self.out.flush()
            });
        if let Err(error) = line {
            self.error.get_or_insert(error);
        }
    }

    pub(crate) fn take_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}

/// Parses a ledger. An unterminated last line was torn by a crash and is skipped.
///
/// # Errors
/// The 1-based number of the first invalid line, and the parse error.
pub fn read_ledger(text: &str) -> Result<Vec<Entry>, (usize, serde_json::Error)> {
    let complete = text.rfind('\n').map_or("", |end| &text[..end]);
    let lines = complete.lines().enumerate();
    lines
        .map(|(at, line)| serde_json::from_str(line).map_err(|error| (at + 1, error)))
        .collect()
}

/// Splits a step's result into a success flag and its evidence.
pub(crate) fn success_and_evidence(proof: &Proof) -> (bool, &Evidence) {
    match proof {
        Ok(evidence) => (true, evidence),
        Err(evidence) => (false, evidence),
    }
}
