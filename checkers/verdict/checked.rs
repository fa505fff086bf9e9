//! A checker's result: the verdict, the supporting counts and a counterexample.

use serde::{Deserialize, Serialize};

use crate::{Count, Exhausted};

/// The prefix of a note about a tolerated failure or something that was not checked.
const BLIND_SPOT: &str = "blind spot: ";

/// The prefix of a row that helps a reader, and is not part of the proof.
const CONTEXT: &str = "context: ";

/// Whether a history satisfies a property.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "verdict", content = "reason")]
pub enum Verdict {
    /// The history contains no violation that this checker can detect.
    Valid,
    /// The history violates the property, as the counterexample shows.
    Invalid,
    /// The check was inconclusive.
    Unknown(Reason),
}

impl Verdict {
    /// Formats the verdict as `valid`, `invalid` or `unknown(reason)`.
    pub fn describe(&self) -> String {
        match self {
            Verdict::Valid => "valid".to_owned(),
            Verdict::Invalid => "invalid".to_owned(),
            Verdict::Unknown(reason) => format!("unknown({reason})"),
        }
    }
}

/// Why a property could not be decided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case", tag = "why", content = "detail")]
pub enum Reason {
    /// The time or step limit was reached; the text says how far the check got.
    #[error("budget: {0}")]
    Budget(String),
    /// The memory limit was reached; the text says how far the check got.
    #[error("memory: {0}")]
    Memory(String),
    /// The history has too few relevant operations, or none, to decide the property.
    #[error("{0}")]
    Coverage(String),
    /// The history has none of the functions that this checker reads.
    #[error("not applicable: {0}")]
    NotApplicable(String),
    /// A problem on the test host, such as a stall, may explain the apparent violation.
    #[error("{0}")]
    Host(String),
    /// The header has an invalid value for a parameter of the checker.
    #[error("parameter {0}")]
    Parameter(String),
    /// The checker itself failed. Please report it.
    #[error("bug in the checker: {0}")]
    Bug(String),
}

impl Reason {
    /// The reason for an exhausted limit; `text` says how far the checker got.
    pub fn exhausted(limit: Exhausted, text: String) -> Reason {
        let text = format!("{limit}; {text}");
        match limit {
            Exhausted::Memory(_) => Reason::Memory(text),
            Exhausted::Steps | Exhausted::Time => Reason::Budget(text),
        }
    }
}

/// The result of one checker, as it is stored and reported.
pub type Checked = CheckResult<Counterexample>;

/// The result of one checker: [`Checked`] or `Findings`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CheckResult<W> {
    /// The verdict.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// The checker's counts, in a fixed order.
    pub counts: Vec<Count>,
    /// The evidence of the violation; only with [`Verdict::Invalid`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counterexample: Option<W>,
    /// Caveats for the reader, such as assumptions and omissions.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub notes: Vec<String>,
    /// The parameters that the verdict depends on.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub checked_with: Vec<Setting>,
}

/// The effective value of a parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The parameter's name.
    pub name: String,
    /// The formatted value; a long one is truncated or replaced by its size.
    pub value: String,
    /// Whether the header set the value; otherwise it is the default.
    pub given: bool,
}

/// The events that show a violation, in at most ten rows besides [context](Row::context).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counterexample {
    /// One sentence that describes the violation.
    pub summary: String,
    /// The events, in history order.
    pub rows: Vec<Row>,
}

/// One event of a counterexample.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Index of the event in the history.
    pub event: usize,
    /// The event's role in the violation.
    pub note: String,
}

impl Row {
    /// A row that shows an event which the other rows refer to. It is never marked as the
    /// violation. Published reports omit it, so adding one keeps earlier reports verifiable.
    pub fn context(event: usize, note: impl std::fmt::Display) -> Row {
        let note = format!("{CONTEXT}{note}");
        Row { event, note }
    }

    /// The note of a [context](Row::context) row; `None` for any other row.
    pub fn context_note(&self) -> Option<&str> {
        self.note.strip_prefix(CONTEXT)
    }
}

impl<W> CheckResult<W> {
    /// A result without a violation.
    pub fn valid() -> Self {
        Self::new(Verdict::Valid)
    }

    /// An inconclusive result.
    pub fn unknown(reason: Reason) -> Self {
        Self::new(Verdict::Unknown(reason))
    }

    /// A violation.
    pub fn invalid(counterexample: W) -> Self {
        Self {
            counterexample: Some(counterexample),
            ..Self::new(Verdict::Invalid)
        }
    }

    fn new(verdict: Verdict) -> Self {
        Self {
            verdict,
            counts: Vec::new(),
            counterexample: None,
            notes: Vec::new(),
            checked_with: Vec::new(),
        }
    }

    /// Converts between [`Checked`] and `Findings`.
    pub fn convert<T>(self) -> CheckResult<T>
    where
        W: Into<T>,
    {
        CheckResult {
            verdict: self.verdict,
            counts: self.counts,
            counterexample: self.counterexample.map(Into::into),
            notes: self.notes,
            checked_with: self.checked_with,
        }
    }

    /// Adds a unitless count for the whole history.
    #[must_use]
    pub fn count(self, name: &str, number: u64) -> Self {
        self.with(Count::number(name, number))
    }

    /// Adds a count.
    #[must_use]
    pub fn with(mut self, count: Count) -> Self {
        self.counts.push(count);
        self
    }

    /// Adds a note.
    #[must_use]
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.notes.push(note.into());
        self
    }

    /// Adds a blind spot: a note about a tolerated failure or something that was not checked.
    /// Unlike other notes, blind spots are always shown with the verdict.
    #[must_use]
    pub fn blind_spot(self, what: impl std::fmt::Display) -> Self {
        self.note(format!("{BLIND_SPOT}{what}"))
    }

    /// The notes about tolerated failures and things that were not checked.
    pub fn blind_spots(&self) -> impl Iterator<Item = &str> {
        let notes = self.notes.iter();
        notes.filter_map(|note| note.strip_prefix(BLIND_SPOT))
    }

    /// The notes that are not blind spots.
    pub fn other_notes(&self) -> impl Iterator<Item = &String> {
        self.notes
            .iter()
            .filter(|note| !note.starts_with(BLIND_SPOT))
    }

    /// The named count for the whole history.
    pub fn counted(&self, name: &str) -> Option<u64> {
        self.find_count(None, name)
    }

    /// The named count for one subject, such as a node or a function.
    pub fn counted_of(&self, subject: &str, name: &str) -> Option<u64> {
        self.find_count(Some(subject), name)
    }

    fn find_count(&self, subject: Option<&str>, name: &str) -> Option<u64> {
        let mut counts = self.counts.iter();
        let found = counts.find(|count| count.name == name && count.of.as_deref() == subject);
        found.map(|count| count.number)
    }
}
