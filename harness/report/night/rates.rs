//! Computes how often each violation reproduces in cells that ran more than once.

use std::fmt;

use crate::text;
use records::night::Night;
use records::result::{Outcome, RunResult};

/// How often a violation occurred in a number of runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rate {
    /// The number of runs with the violation.
    pub times: u64,
    /// The number of conclusive runs.
    pub runs: u64,
}

impl Rate {
    /// The 95 % confidence interval in percent: Wilson's score interval (1927).
    pub fn interval(self) -> (f64, f64) {
        const Z: f64 = 1.959_964;
        if self.runs == 0 {
            return (0.0, 100.0);
        }
        let (n, p) = (self.runs as f64, self.times as f64 / self.runs as f64);
        let centre = p + Z * Z / (2.0 * n);
        let spread = Z * (p * (1.0 - p) / n + Z * Z / (4.0 * n * n)).sqrt();
        let bound = |sum: f64| (100.0 * sum / (1.0 + Z * Z / n)).clamp(0.0, 100.0);
        (bound(centre - spread), bound(centre + spread))
    }
}

/// Formats the rate with its confidence interval: `3 of 10 runs (11 to 60 %)`.
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (low, high) = self.interval();
        let runs = text::plural(self.runs, "run");
        write!(f, "{} of {runs} ({low:.0} to {high:.0} %)", self.times)
    }
}

/// How often a violation, expected or not, occurred in the runs of a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViolationRate<'a> {
    /// The id of the cell.
    pub cell: &'a str,
    /// The violation's fingerprint; `None` if no run had a violation.
    pub fingerprint: Option<&'a str>,
    /// How often the violation occurred.
    pub rate: Rate,
    /// The total duration of the runs up to and including the first occurrence.
    pub first_after_ms: Option<u64>,
}

/// Formats as `split-brain:two-leaders-at-once in 3 of 10 runs (11 to 60 %), first after 42 s`.
impl fmt::Display for ViolationRate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fingerprint = self.fingerprint.unwrap_or("a violation");
        write!(f, "{fingerprint} in {}", self.rate)?;
        match self.first_after_ms {
            Some(after) => write!(f, ", first after {}", text::format_duration_ms(after)),
            None => Ok(()),
        }
    }
}

/// The violation rates of all cells that ran more than once.
pub fn shown(night: &Night) -> Vec<ViolationRate<'_>> {
    let cells = night.runs.iter().map(|run| run.result.cell.as_str());
    cells.flat_map(|cell| shown_by(night, cell)).collect()
}

/// The violation rates of one cell; empty if it ran only once.
pub fn shown_by<'a>(night: &'a Night, cell: &'a str) -> Vec<ViolationRate<'a>> {
    if night.attempts_of(cell).next().is_none() {
        return Vec::new();
    }
    let runs = night.runs.iter().chain(&night.attempts);
    let runs = runs.map(|run| &run.result);
    let mut decided: Vec<&RunResult> = runs
        .filter(|run| run.cell == cell && is_decided(run))
        .collect();
    decided.sort_by_key(|run| run.started);
    let mut all: Vec<ViolationRate<'a>> = Vec::new();
    let mut took_ms = 0u64;
    for run in &decided {
        took_ms = took_ms.saturating_add(run.duration_ms);
        for fingerprint in run.violated() {
            let seen = all
                .iter_mut()
                .find(|seen| seen.fingerprint == Some(fingerprint));
            match seen {
                Some(seen) => seen.rate.times += 1,
                None => all.push(ViolationRate {
                    cell,
                    fingerprint: Some(fingerprint),
                    rate: Rate { times: 1, runs: 0 },
                    first_after_ms: Some(took_ms),
                }),
            }
        }
    }
    if all.is_empty() {
        all.push(ViolationRate {
            cell,
            fingerprint: None,
            rate: Rate::default(),
            first_after_ms: None,
        });
    }
    for shown in &mut all {
        shown.rate.runs = decided.len() as u64;
    }
    all
}

/// Whether a run was conclusive: it passed or found a violation.
pub fn is_decided(run: &RunResult) -> bool {
    matches!(
        run.outcome,
        Outcome::Passed | Outcome::Violation | Outcome::KnownViolation
    )
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;
    use crate::fixtures;

    #[test]
    fn confidence_intervals_match_known_values() {
        for (times, runs, low, high) in [
            (0, 10, 0.0, 27.8),
            (10, 10, 72.2, 100.0),
            (5, 10, 23.7, 76.3),
        ] {
            let found = Rate { times, runs }.interval();
            assert!(
                (found.0 - low).abs() < 0.1 && (found.1 - high).abs() < 0.1,
                "{found:?}"
            );
        }
        assert_eq!(Rate::default().interval(), (0.0, 100.0));
    }

    #[test]
    fn a_repeated_cell_reports_its_rate_and_time_to_first_violation() {
        // Consecutive runs of 10 s each.
        let runs = |outcomes: &[Outcome]| {
            let run = |(number, outcome): (usize, &Outcome)| {
                let (mut run, _) = match outcome {
                    Outcome::Violation => fixtures::stale_write_run(),
                    _ => fixtures::passing_register_run(),
                };
                run.cell = "a".to_owned();
                run.id = number.to_string();
                run.outcome = *outcome;
                run.duration_ms = 10_000;
                run.started += TimeDelta::seconds(10 * number as i64);
                run
            };
            fixtures::suite_run_of(outcomes.iter().enumerate().map(run).collect())
        };
        use Outcome::{HarnessFailed, Passed, Violation};
        let describe_rates = |outcomes: &[Outcome]| {
            let night = runs(outcomes);
            Vec::from_iter(shown(&night).iter().map(ViolationRate::to_string))
        };
        assert!(describe_rates(&[Violation]).is_empty());
        assert_eq!(
            describe_rates(&[Passed, HarnessFailed, Violation, Passed, Violation]),
            ["stale-writes in 2 of 4 runs (15 to 85 %), first after 20.00 s"]
        );
        assert_eq!(
            describe_rates(&[Passed; 10]),
            ["a violation in 0 of 10 runs (0 to 28 %)"]
        );
    }
}
