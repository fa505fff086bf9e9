//! The label that all report formats use for the outcome of a run: a symbol, text and a style.

use std::fmt;

use checkers::impact::Impact;

use crate::impact;
use records::result::{Outcome, RunResult};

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
    /// What a pass must admit. It is not in `words`, which programs read from `summary.json`.
    pub(crate) stoppage: Option<&'static str>,
}

impl Label {
    /// The label of a run. With `expect`, a violation may be a success and a pass may be a failure.
    pub fn of(run: &RunResult) -> Label {
        Label::new(run.outcome, run.as_expected, &run.impacts())
    }

    pub(crate) fn new(outcome: Outcome, as_expected: Option<bool>, impacts: &[Impact]) -> Label {
        let is_pass = outcome == Outcome::Passed && as_expected != Some(false);
        let stoppage = impact::stoppage(impacts).filter(|_| is_pass);
        let loud = || outcome.word().to_uppercase();
        let (sign, words, style) = match (outcome, as_expected) {
            (Outcome::HarnessFailed | Outcome::Interrupted, _) => ("!", loud(), "dull"),
            (Outcome::Violation, Some(true)) => ("✓", "expected violation".to_owned(), "expected"),
            (Outcome::KnownViolation, None | Some(true)) => {
                ("~", outcome.word().to_owned(), "warn")
            }
            (outcome, Some(false)) => ("✗", format!("NOT AS EXPECTED: {}", outcome.word()), "bad"),
            (Outcome::Passed, _) if stoppage.is_some() => ("✓", "passed".to_owned(), "warn"),
            (Outcome::Passed, _) => ("✓", "passed".to_owned(), "good"),
            (Outcome::Violation, None) => ("✗", loud(), "bad"),
            (Outcome::Inconclusive, _) => ("?", loud(), "warn"),
        };
        Label {
            sign,
            words,
            style,
            stoppage,
        }
    }

    /// What follows the words, if anything: `, but writes stopped until the repair`.
    pub fn caveat(&self) -> String {
        (self.stoppage).map_or_else(String::new, |stoppage| format!(", but {stoppage}"))
    }
}

/// What the headline of a suite run must admit: `writes stopped until the repair in 2 cells`.
pub(crate) fn describe_stoppages<'a>(runs: impl Iterator<Item = &'a RunResult>) -> Option<String> {
    let mut stoppages = Vec::from_iter(runs.filter_map(|run| Label::of(run).stoppage));
    stoppages.sort_unstable();
    let kinds = stoppages.chunk_by(|a, b| a == b);
    let parts = kinds.map(|same| {
        format!(
            "{} in {}",
            same[0],
            crate::plural(same.len() as u64, "cell")
        )
    });
    parts.reduce(|first, second| format!("{first}, and {second}"))
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.sign, self.words, self.caveat())
    }
}
