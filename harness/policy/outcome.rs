//! The outcome of a run, the exit code, and their order of precedence.

use checkers::{CheckResult, Verdict};
use serde::{Deserialize, Serialize};

use crate::{Property, Stage};

/// The outcome of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// No asserted property was violated, and coverage was sufficient.
    Passed,
    /// An asserted property was violated.
    Violation,
    /// Asserted properties were violated, but every violation is known.
    KnownViolation,
    /// An asserted property could not be decided, or coverage was insufficient.
    Inconclusive,
    /// A stage of the harness failed.
    HarnessFailed,
    /// A signal or the suite's deadline ended the run.
    Interrupted,
}

impl Outcome {
    /// Every outcome.
    pub const ALL: &'static [Outcome] = &[
        Outcome::Passed,
        Outcome::Violation,
        Outcome::KnownViolation,
        Outcome::Inconclusive,
        Outcome::HarnessFailed,
        Outcome::Interrupted,
    ];

    /// The name in machine-readable files: `harness-failed`.
    pub fn id(self) -> &'static str {
        match self {
            Outcome::Passed => "passed",
            Outcome::Violation => "violation",
            Outcome::KnownViolation => "known-violation",
            Outcome::Inconclusive => "inconclusive",
            Outcome::HarnessFailed => "harness-failed",
            Outcome::Interrupted => "interrupted",
        }
    }

    /// The name in reports: `harness failed`.
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Passed => "passed",
            Outcome::Violation => "violation",
            Outcome::KnownViolation => "known violation",
            Outcome::Inconclusive => "inconclusive",
            Outcome::HarnessFailed => "harness failed",
            Outcome::Interrupted => "interrupted",
        }
    }

    /// The severity for sorting, from 0 for a pass to 4 for a violation.
    pub fn urgency(self) -> u8 {
        match self {
            Outcome::Violation => 4,
            Outcome::HarnessFailed | Outcome::Interrupted => 3,
            Outcome::Inconclusive => 2,
            Outcome::KnownViolation => 1,
            Outcome::Passed => 0,
        }
    }

    /// The effective outcome for the suite, given whether the cell's `expect` was met.
    #[must_use]
    pub fn against(self, as_expected: Option<bool>) -> Outcome {
        match (self, as_expected) {
            (Outcome::HarnessFailed | Outcome::Interrupted, _) | (_, None) => self,
            (Outcome::KnownViolation, Some(true)) => self,
            (_, Some(true)) => Outcome::Passed,
            (_, Some(false)) => Outcome::Violation,
        }
    }

    /// Combines properties, coverage and harness stages. A violation outranks a harness failure,
    /// which outranks an undecided property or the lack of any assertion, which outranks a pass. A
    /// known violation is the outcome only if everything else passed.
    pub fn of(properties: &[Property], coverage: &CheckResult, harness: &[Stage]) -> Outcome {
        let mut asserted = properties.iter().filter(|property| property.asserted);
        if asserted.any(Property::is_red) {
            return Outcome::Violation;
        }
        Outcome::without_violation(properties, coverage, harness)
    }

    /// Like [`Outcome::of`], but never returns [`Outcome::Violation`].
    pub fn without_violation(
        properties: &[Property],
        coverage: &CheckResult,
        harness: &[Stage],
    ) -> Outcome {
        let asserted = || properties.iter().filter(|property| property.asserted);
        if harness.iter().any(|stage| stage.error.is_some()) {
            Outcome::HarnessFailed
        } else if coverage.verdict != Verdict::Valid
            || asserted().next().is_none()
            || asserted().any(|property| matches!(property.checked.verdict, Verdict::Unknown(_)))
        {
            Outcome::Inconclusive
        } else if asserted().any(Property::is_violated) {
            Outcome::KnownViolation
        } else {
            Outcome::Passed
        }
    }
}

/// The exit code of schism's commands. Part of the public interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Exit {
    /// No asserted property was violated, and coverage was sufficient.
    Passed = 0,
    /// At least one violation was found.
    Violation = 1,
    /// The command line or an input file is invalid.
    Usage = 2,
    /// A checker could not decide within its budget, or coverage was insufficient.
    Inconclusive = 3,
    /// The harness or its environment failed.
    Harness = 4,
    /// No test case was selected.
    Nothing = 5,
    /// Interrupted by SIGINT; faults healed, partial results kept.
    Interrupted = 130,
    /// Interrupted by SIGTERM; faults healed, partial results kept.
    Terminated = 143,
}

impl Exit {
    /// Every code with its meaning and the recommended CI action, for the docs.
    pub const ALL: &'static [(Exit, &'static str, &'static str)] = &[
        (
            Exit::Passed,
            "no asserted property was violated, and coverage was sufficient",
            "continue",
        ),
        (
            Exit::Violation,
            "at least one violation was found",
            "fail; do not retry",
        ),
        (
            Exit::Usage,
            "invalid command or input file",
            "fail; fix the input",
        ),
        (
            Exit::Inconclusive,
            "inconclusive: a checker could not decide, or coverage was insufficient",
            "not treat it as a pass",
        ),
        (
            Exit::Harness,
            "the harness or its environment failed",
            "retry",
        ),
        (Exit::Nothing, "nothing was selected", "fail"),
        (
            Exit::Interrupted,
            "interrupted; faults were healed and partial results kept",
            "retry",
        ),
        (
            Exit::Terminated,
            "terminated; faults were healed and partial results kept",
            "retry",
        ),
    ];

    /// The name in machine-readable files: `harness-failed`.
    pub fn word(self) -> &'static str {
        match self {
            Exit::Passed => "passed",
            Exit::Violation => "violation",
            Exit::Usage => "usage",
            Exit::Inconclusive => "inconclusive",
            Exit::Harness => "harness-failed",
            Exit::Nothing => "nothing-ran",
            Exit::Interrupted | Exit::Terminated => "interrupted",
        }
    }

    /// The exit code for the worst of these outcomes, in the order 1 > 4 > 3 > 0.
    pub fn of(outcomes: impl IntoIterator<Item = Outcome>) -> Exit {
        Exit::worst(outcomes.into_iter().map(|outcome| match outcome {
            Outcome::Passed | Outcome::KnownViolation => Exit::Passed,
            Outcome::Violation => Exit::Violation,
            Outcome::Inconclusive => Exit::Inconclusive,
            Outcome::HarnessFailed => Exit::Harness,
            Outcome::Interrupted => Exit::Interrupted,
        }))
    }

    /// The worst of several exit codes, ranked as in [`Exit::of`].
    pub fn worst(exits: impl IntoIterator<Item = Exit>) -> Exit {
        let rank = |exit: Exit| match exit {
            Exit::Violation => 5,
            Exit::Interrupted | Exit::Terminated => 4,
            Exit::Harness => 3,
            Exit::Inconclusive | Exit::Usage => 2,
            Exit::Passed => 1,
            Exit::Nothing => 0,
        };
        let exits = exits.into_iter();
        exits
            .max_by_key(|&exit| rank(exit))
            .unwrap_or(Exit::Nothing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Known;
    use checkers::Reason;

    fn property(asserted: bool, checked: CheckResult) -> Property {
        Property {
            asserted,
            ..crate::tests::property("p", checked)
        }
    }

    fn invalid_result() -> CheckResult {
        crate::tests::violated_property("p").checked
    }

    fn unknown_result() -> CheckResult {
        CheckResult::unknown(Reason::Budget("b".to_owned()))
    }

    #[test]
    fn a_violation_outranks_everything_and_unknown_is_never_a_pass() {
        let failed = [Stage {
            name: "x".to_owned(),
            took_ms: 0,
            error: Some("e".to_owned()),
        }];
        let valid = CheckResult::valid();
        let asserting = |checked, harness| Outcome::of(&[property(true, checked)], &valid, harness);
        assert_eq!(asserting(invalid_result(), &failed), Outcome::Violation);
        assert_eq!(asserting(unknown_result(), &failed), Outcome::HarnessFailed);
        assert_eq!(asserting(unknown_result(), &[]), Outcome::Inconclusive);
        let passed = [
            property(true, CheckResult::valid()),
            property(false, invalid_result()),
        ];
        assert_eq!(Outcome::of(&passed, &valid, &[]), Outcome::Passed);
        assert_eq!(
            Outcome::of(&passed[1..], &valid, &[]),
            Outcome::Inconclusive
        );
        assert_eq!(
            Outcome::of(&[], &unknown_result(), &[]),
            Outcome::Inconclusive
        );
    }

    #[test]
    fn a_known_violation_is_tolerated_until_it_expires() {
        let known = Known {
            fingerprint: "p:x".to_owned(),
            issue: "https://example.org/1".to_owned(),
            owner: "o".to_owned(),
            expires: "2026-12-31".parse().unwrap(),
        };
        let mut properties = [
            property(true, invalid_result()),
            property(true, CheckResult::valid()),
        ];
        properties[0].fingerprint = Some("p:x".to_owned());
        let mut on = |day: &str, known: &Known| {
            let day = day.parse().unwrap();
            Known::mark(&mut properties, std::slice::from_ref(known), day);
            Outcome::of(&properties, &CheckResult::valid(), &[])
        };
        assert_eq!(on("2026-12-31", &known), Outcome::KnownViolation);
        assert_eq!(on("2027-01-01", &known), Outcome::Violation);
        let other = Known {
            fingerprint: "p:y".to_owned(),
            ..known
        };
        assert_eq!(on("2026-12-31", &other), Outcome::Violation);
        assert_eq!(Exit::of([Outcome::KnownViolation]), Exit::Passed);
    }

    #[test]
    fn the_worst_outcome_decides_the_exit_code() {
        use Outcome::{HarnessFailed, Inconclusive, Passed, Violation};
        let outcomes = [Passed, Inconclusive, HarnessFailed, Violation];
        let worst_of_first = |count| Exit::of(outcomes.into_iter().take(count));
        assert_eq!(worst_of_first(4), Exit::Violation);
        assert_eq!(worst_of_first(3), Exit::Harness);
        assert_eq!(worst_of_first(2), Exit::Inconclusive);
        assert_eq!(worst_of_first(1), Exit::Passed);
        assert_eq!(worst_of_first(0), Exit::Nothing);
    }

    #[test]
    fn a_missed_expected_violation_counts_as_a_violation() {
        assert_eq!(Outcome::Violation.against(Some(true)), Outcome::Passed);
        assert_eq!(Outcome::Passed.against(Some(false)), Outcome::Violation);
        assert_eq!(
            Outcome::HarnessFailed.against(Some(false)),
            Outcome::HarnessFailed
        );
    }
}
