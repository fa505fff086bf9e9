//! A checker's result: the verdict, the supporting counts and a counterexample.

use serde::{Deserialize, Serialize};

use crate::{BlindSpot, Count, Exhausted, Violation};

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
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CheckResult {
    /// The verdict.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// The checker's counts, in a fixed order.
    pub counts: Vec<Count>,
    /// The evidence of the violation; only with [`Verdict::Invalid`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counterexample: Option<Violation>,
    /// Caveats for the reader, such as assumptions and omissions.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub notes: Vec<String>,
    /// How the time of the longest gaps in service was counted, unless they are a violation.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub accounts: Vec<String>,
    /// Tolerated failures, and what was not checked. Unlike notes, they are always shown with the verdict.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub blind_spots: Vec<BlindSpot>,
    /// Recommended changes to the suite.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub warnings: Vec<String>,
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

impl CheckResult {
    /// A result without a violation.
    pub fn valid() -> Self {
        Self::new(Verdict::Valid)
    }

    /// An inconclusive result.
    pub fn unknown(reason: Reason) -> Self {
        Self::new(Verdict::Unknown(reason))
    }

    /// A violation.
    pub fn invalid(counterexample: Violation) -> Self {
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
            accounts: Vec::new(),
            blind_spots: Vec::new(),
            warnings: Vec::new(),
            checked_with: Vec::new(),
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

    /// Adds a blind spot.
    #[must_use]
    pub fn blind_spot(mut self, spot: impl Into<BlindSpot>) -> Self {
        self.blind_spots.push(spot.into());
        self
    }

    /// The sentences of the blind spots.
    pub fn blind_spot_texts(&self) -> impl Iterator<Item = &str> {
        self.blind_spots.iter().map(|spot| spot.text.as_str())
    }

    /// Moves the notes, accounts, blind spots and warnings of another result here, except repeated ones.
    pub fn take_remarks(&mut self, other: &mut CheckResult) {
        fn take<T: PartialEq>(all: &mut Vec<T>, new: &mut Vec<T>) {
            new.retain(|item| !all.contains(item));
            all.append(new);
        }
        take(&mut self.notes, &mut other.notes);
        take(&mut self.accounts, &mut other.accounts);
        take(&mut self.blind_spots, &mut other.blind_spots);
        take(&mut self.warnings, &mut other.warnings);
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
