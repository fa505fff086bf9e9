//! The minimum evidence that a `valid` verdict requires.
//!
//! A run in which no operation succeeded violates no property but proves nothing, and neither does
//! a partly unreadable history. Every checker's result passes through this module, which downgrades
//! unsupported verdicts to `unknown`.

use history::{Damage, History};

use crate::{CheckResult, Checker, Law, Reason, Verdict};

/// A minimum count that a `valid` verdict requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Evidence {
    /// Names from [`Checker::counts`], whose values are summed.
    pub counts: &'static [&'static str],
    /// The minimum sum.
    pub least: u64,
}

impl Evidence {
    /// Requires these counts to sum to at least `least`.
    pub const fn of(counts: &'static [&'static str], least: u64) -> Evidence {
        Evidence { counts, least }
    }

    /// Describes the required counts in words, such as `ids returned`.
    pub fn about(&self, checker: &dyn Checker) -> String {
        let metrics = checker.counts().iter();
        let wanted =
            metrics.filter(|metric| metric.each.is_none() && self.counts.contains(&metric.name));
        let about: Vec<&str> = wanted.map(|metric| metric.about).collect();
        about.join(", or ")
    }

    fn observed_count(&self, checked: &CheckResult) -> u64 {
        let counts = self.counts.iter();
        counts.filter_map(|name| checked.counted(name)).sum()
    }
}

/// Downgrades a result to `unknown` if it has too little evidence or may be due to a truncated or
/// corrupt history.
pub fn weigh(checker: &dyn Checker, history: &History, checked: CheckResult) -> CheckResult {
    match checked.verdict {
        Verdict::Valid => downgrade_pass_without_evidence(checker, history, checked),
        Verdict::Invalid => downgrade_violation_if_history_damaged(checker, history, checked),
        Verdict::Unknown(_) => checked,
    }
}

fn downgrade_pass_without_evidence(
    checker: &dyn Checker,
    history: &History,
    checked: CheckResult,
) -> CheckResult {
    if let Some(damage) = history.damage() {
        let why = format!("{damage}; the readable part contains no violation");
        return checked.open(why);
    }
    if let Some(why) = checker.vacuity(&|name| checked.counted(name)) {
        return checked.open(why.to_owned());
    }
    let mut evidence = checker.evidence().iter();
    let Some(missing) =
        evidence.find(|evidence| evidence.observed_count(&checked) < evidence.least)
    else {
        return checked;
    };
    let why = format!(
        "too little activity to detect a violation: {} {}, at least {} required",
        missing.observed_count(&checked),
        missing.about(checker),
        missing.least
    );
    checked.open(why)
}

fn downgrade_violation_if_history_damaged(
    checker: &dyn Checker,
    history: &History,
    checked: CheckResult,
) -> CheckResult {
    let why = match history.damage() {
        Some(Damage::Garbled(_)) => "the corruption may explain the violation",
        Some(Damage::Cut(_)) if !checker.laws().contains(&Law::Lasting) => {
            "the missing events may explain the violation"
        }
        Some(Damage::Cut(_)) | None => return checked,
    };
    let damage = history.damage().map(ToString::to_string);
    checked.open(format!("{}; {why}", damage.unwrap_or_default()))
}

impl CheckResult {
    /// Makes the verdict `unknown` for this reason. The summary of any counterexample becomes a
    /// note.
    #[must_use]
    pub fn open(mut self, why: String) -> Self {
        let counterexample = self.counterexample.take();
        self.notes
            .extend(counterexample.map(|counterexample| counterexample.summary));
        self.verdict = Verdict::Unknown(Reason::Coverage(why));
        self
    }

    /// Adjusts the counterexample for a history without its first `events` events: drops their rows
    /// and renumbers the others.
    #[must_use]
    pub fn without_first(mut self, events: usize) -> Self {
        if let Some(counterexample) = &mut self.counterexample {
            counterexample.rows.retain(|row| row.event >= events);
            for row in &mut counterexample.rows {
                row.event -= events;
            }
        }
        self
    }
}
