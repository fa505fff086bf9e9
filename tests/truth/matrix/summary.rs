//! Grades each run, and decides whether the matrix passes.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::pairs::{Exclusion, write_exclusions};

/// The share of defect runs that must violate a matching property.
const DETECTED_PERCENT_MIN: usize = 95;

/// The outcome of one run.
#[derive(Debug, Default)]
pub struct Report {
    pub id: String,
    pub system: &'static str,
    pub dir: PathBuf,
    /// The properties that the defect should violate; `None` for a control run.
    pub expected: Option<Vec<&'static str>>,
    /// The exit code of schism; `None` if the run could not be completed.
    pub exit: Option<i32>,
    /// The first effect of the defect.
    pub effect: Option<String>,
    pub violated: Vec<String>,
    pub sentence: String,
    pub took: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grade {
    TwinPassed,
    Detected,
    OtherProperty,
    Inconclusive,
    NeverFired,
    NoVerdict,
    FalsePass,
    TwinFailed,
}

impl Grade {
    /// Whether a single run with this grade fails the matrix.
    fn is_failure(self) -> bool {
        use Grade::{FalsePass, NeverFired, NoVerdict, TwinFailed};
        matches!(self, NeverFired | NoVerdict | FalsePass | TwinFailed)
    }

    fn label(self) -> &'static str {
        match self {
            Grade::TwinPassed => "twin passed",
            Grade::Detected => "detected",
            Grade::OtherProperty => "other property",
            Grade::Inconclusive => "inconclusive",
            Grade::NeverFired => "never fired",
            Grade::NoVerdict => "no verdict",
            Grade::FalsePass => "false pass",
            Grade::TwinFailed => "twin failed",
        }
    }
}

impl Report {
    fn grade(&self) -> Grade {
        let is_violated = |name: &&str| self.violated.iter().any(|violated| violated == name);
        match (&self.expected, self.exit) {
            (None, Some(0)) => Grade::TwinPassed,
            (None, _) => Grade::TwinFailed,
            (_, Some(0 | 1 | 3)) if self.effect.is_none() => Grade::NeverFired,
            (_, Some(0)) => Grade::FalsePass,
            (Some(expected), Some(1)) if expected.iter().any(is_violated) => Grade::Detected,
            (Some(expected), Some(3)) if expected.is_empty() => Grade::Detected,
            // Such a defect can also starve one key for longer than the bound.
            (Some(expected), Some(1))
                if expected.is_empty() && self.violated == ["availability"] =>
            {
                Grade::Detected
            }
            (_, Some(1)) => Grade::OtherProperty,
            (_, Some(3)) => Grade::Inconclusive,
            _ => Grade::NoVerdict,
        }
    }

    pub fn has_expected_grade(&self) -> bool {
        matches!(self.grade(), Grade::TwinPassed | Grade::Detected)
    }

    fn write_details(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {self}\n      {}", self.sentence)?;
        if let (Some(effect), Some(expected)) = (&self.effect, &self.expected) {
            let expected = expected.join(" or ");
            writeln!(f, "      the saboteur {effect}; expected {expected}")?;
        }
        writeln!(f, "      {}", self.dir.display())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { id, system, .. } = self;
        write!(f, "{}: {id} on {system}", self.grade().label())?;
        if let Some(exit) = self.exit {
            write!(f, ", exit {exit}")?;
        }
        if self.violated.is_empty() {
            Ok(())
        } else {
            write!(f, " ({})", self.violated.join(", "))
        }
    }
}

pub struct Summary {
    pub reports: Vec<Report>,
    pub exclusions: Vec<Exclusion>,
    /// Whether only the sample or a shard ran, which is too small for a detection rate.
    pub is_part: bool,
}

impl Summary {
    fn count_with_grade(&self, grade: Grade) -> usize {
        let reports = self.reports.iter();
        reports.filter(|report| report.grade() == grade).count()
    }

    /// The number of defect runs, excluding those whose defect never fired.
    fn defect_run_count(&self) -> usize {
        let defects = self.reports.iter().filter(|one| one.expected.is_some());
        defects.count() - self.count_with_grade(Grade::NeverFired)
    }

    /// The events and the tries of each rate, as `tests/checks.toml` describes them.
    pub fn counts(&self) -> serde_json::Value {
        let runs = self.defect_run_count();
        serde_json::json!({"undetected": [runs - self.count_with_grade(Grade::Detected), runs]})
    }

    /// Counts the exit codes of all runs, including those whose defect never fired.
    fn write_exit_codes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (label, is_twin) in [("defect runs", false), ("twins", true)] {
            let runs = || {
                self.reports
                    .iter()
                    .filter(|it| it.expected.is_none() == is_twin)
            };
            let [zero, one, three] =
                [0, 1, 3].map(|exit| runs().filter(|it| it.exit == Some(exit)).count());
            let other = runs().count() - zero - one - three;
            writeln!(
                f,
                "all {label}: exit 0: {zero}; exit 1: {one}; exit 3: {three}; other: {other}"
            )?;
        }
        Ok(())
    }

    /// Why the matrix fails; empty if it passes.
    pub fn failure_reasons(&self) -> Vec<String> {
        let failed = self.reports.iter().filter(|one| one.grade().is_failure());
        let mut failures: Vec<String> = failed.map(Report::to_string).collect();
        let (detected, defect_run_count) = (
            self.count_with_grade(Grade::Detected),
            self.defect_run_count(),
        );
        if self.is_part && detected == 0 {
            failures.push("no defect was detected".to_owned());
        } else if !self.is_part && 100 * detected < DETECTED_PERCENT_MIN * defect_run_count {
            failures.push(format!(
                "{detected} of {defect_run_count} defects were detected, less than {DETECTED_PERCENT_MIN}%"
            ));
        }
        failures
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_exclusions(f, &self.exclusions)?;
        let mut wrong: Vec<&Report> = self
            .reports
            .iter()
            .filter(|one| !one.has_expected_grade())
            .collect();
        wrong.sort_by_key(|report| report.grade().is_failure());
        if !wrong.is_empty() {
            writeln!(f, "\nwrong results:")?;
        }
        for report in wrong {
            report.write_details(f)?;
        }
        let (detected, defect_run_count) = (
            self.count_with_grade(Grade::Detected),
            self.defect_run_count(),
        );
        let percent = 100 * detected / defect_run_count.max(1);
        writeln!(f, "\ndefect runs: {defect_run_count}")?;
        writeln!(f, "  exit 1, matching property: {detected} ({percent}%)")?;
        for (label, grade) in [
            ("  exit 1, other property", Grade::OtherProperty),
            ("  exit 3", Grade::Inconclusive),
            ("  exit 0", Grade::FalsePass),
            ("  exit 4 or no verdict", Grade::NoVerdict),
            ("not counted, the defect never fired", Grade::NeverFired),
        ] {
            writeln!(f, "{label}: {}", self.count_with_grade(grade))?;
        }
        let passed = self.count_with_grade(Grade::TwinPassed);
        let twins = passed + self.count_with_grade(Grade::TwinFailed);
        writeln!(f, "twins that passed: {passed} of {twins}")?;
        self.write_exit_codes(f)?;
        for failure in self.failure_reasons() {
            writeln!(f, "FAILED: {failure}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defect_run_report(exit: i32, violated: &[&str]) -> Report {
        Report {
            expected: Some(vec!["crash"]),
            exit: Some(exit),
            effect: Some("sent SIGABRT".to_owned()),
            violated: violated.iter().map(|&name| name.to_owned()).collect(),
            ..Report::default()
        }
    }

    /// Whether a matrix passes with this many detected defects and one more run.
    fn matrix_passes(detected: usize, other: Report) -> bool {
        let detected = (0..detected).map(|_| defect_run_report(1, &["log-pattern", "crash"]));
        let summary = Summary {
            reports: detected.chain([other]).collect(),
            exclusions: Vec::new(),
            is_part: false,
        };
        summary.failure_reasons().is_empty()
    }

    #[test]
    fn one_run_in_twenty_may_be_inconclusive_or_violate_another_property() {
        for (exit, violated) in [(3, &[][..]), (1, &["availability"])] {
            assert!(matrix_passes(19, defect_run_report(exit, violated)));
            assert!(!matrix_passes(18, defect_run_report(exit, violated)));
        }
    }

    #[test]
    fn a_false_pass_a_harness_failure_or_a_failed_control_run_fails_the_matrix() {
        for exit in [0, 2, 4] {
            assert!(
                !matrix_passes(99, defect_run_report(exit, &[])),
                "exit {exit}"
            );
        }
        for exit in [0, 1, 3, 4] {
            let twin = Report {
                exit: Some(exit),
                ..Report::default()
            };
            assert_eq!(matrix_passes(99, twin), exit == 0);
        }
    }

    #[test]
    fn a_violation_without_an_effect_of_the_defect_is_not_a_detection() {
        let run = Report {
            effect: None,
            ..defect_run_report(1, &["crash"])
        };
        assert_eq!(run.grade(), Grade::NeverFired);
        assert!(!matrix_passes(99, run));
    }
}
