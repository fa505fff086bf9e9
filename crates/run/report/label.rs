//! The label that all report formats use for the outcome of a run: a symbol, text and a style.

use std::fmt;

use crate::result::{Outcome, RunResult};

/// An outcome as a symbol, text and style, so that colour is never the only cue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label {
    /// The symbol: `✓`, `✗`, `?`, `!`, or `~` for a known violation.
    pub sign: &'static str,
    /// The label's text, in capitals if it needs attention: `passed`, `expected violation`,
    /// `VIOLATION`.
    pub words: String,
    /// The class in the style sheet.
    pub(crate) style: &'static str,
}

impl Label {
    /// The label of a run. With `expect`, a violation may be a success and a pass may be a failure.
    pub fn of(run: &RunResult) -> Label {
        let loud = || run.outcome.word().to_uppercase();
        let (sign, words, style) = match (run.outcome, run.as_expected) {
            (Outcome::HarnessFailed | Outcome::Interrupted, _) => ("!", loud(), "dull"),
            (Outcome::Violation, Some(true)) => ("✓", "expected violation".to_owned(), "expected"),
            (Outcome::KnownViolation, None | Some(true)) => {
                ("~", run.outcome.word().to_owned(), "warn")
            }
            (outcome, Some(false)) => ("✗", format!("NOT AS EXPECTED: {}", outcome.word()), "bad"),
            (Outcome::Passed, _) => ("✓", "passed".to_owned(), "good"),
            (Outcome::Violation, None) => ("✗", loud(), "bad"),
            (Outcome::Inconclusive, _) => ("?", loud(), "warn"),
        };
        Label { sign, words, style }
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.sign, self.words)
    }
}
