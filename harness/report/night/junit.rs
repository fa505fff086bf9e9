//! Renders a suite run as `junit.xml`. A violation is a failure. Inconclusive runs and harness
//! failures are errors of distinct types, so that they are not mistaken for violations.

use crate::RunLines as _;
use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

use crate::regressions::Record;
use crate::{Label, sentence};
use records::night::{Night, Run};
use records::result::Outcome;
use records::results::Error;

/// Renders the report. The name of a test is the id of its cell: no seed, no version.
/// `record` has its regressions.
///
/// # Errors
/// If serialization fails.
pub fn render(night: &Night, record: &Record) -> Result<String, Error> {
    let mut suite = TestSuite::new(night.planned.suite.as_str());
    suite.timestamp = night.planned.started.to_rfc3339().parse().ok();
    suite.set_time(Duration::from_millis(night.duration_ms()));
    suite.add_test_cases(night.runs.iter().map(|run| test_case_for_run(night, run)));
    for finding in record.failures() {
        let message = finding.to_string();
        let status = if finding.first.busy_host {
            failure_status(NonSuccessKind::Error, "inconclusive", &message)
        } else {
            failure_status(NonSuccessKind::Failure, "regression", &message)
        };
        let name = format!("{}: impact of {}", finding.first.cell, finding.first.fault);
        suite.add_test_case(new_test_case(night, &name, status));
    }
    for cell in night.absent() {
        let status = failure_status(NonSuccessKind::Error, "absent", &night.why_absent(cell));
        suite.add_test_case(new_test_case(night, cell, status));
    }
    if !night.skipped.is_empty() {
        let status = failure_status(NonSuccessKind::Error, "damaged", &night.skipped.join("\n"));
        suite.add_test_case(new_test_case(night, "unreadable results", status));
    }
    let mut report = Report::new("schism");
    report.timestamp = night.planned.started.to_rfc3339().parse().ok();
    report.set_time(Duration::from_millis(night.duration_ms()));
    report.add_test_suite(suite);
    Ok(report.to_string()?)
}

fn new_test_case(night: &Night, cell: &str, status: TestCaseStatus) -> TestCase {
    let mut case = TestCase::new(cell, status);
    case.set_classname(night.planned.suite.as_str());
    case
}

fn failure_status(kind: NonSuccessKind, type_name: &str, message: &str) -> TestCaseStatus {
    let mut status = TestCaseStatus::non_success(kind);
    status.set_type(type_name).set_message(message);
    status
}

fn test_case_for_run(night: &Night, run: &Run) -> TestCase {
    let result = &run.result;
    let failure = |kind, named| failure_status(kind, named, &result.sentence);
    let status = match result.counts_as() {
        Outcome::Passed => TestCaseStatus::success(),
        Outcome::KnownViolation => {
            let mut status = TestCaseStatus::skipped();
            status
                .set_type("known-violation")
                .set_message(&*result.sentence);
            status
        }
        Outcome::Violation if result.outcome == Outcome::Violation => {
            failure(NonSuccessKind::Failure, "violation")
        }
        // The cell missed its expected violation.
        Outcome::Violation => failure(NonSuccessKind::Failure, "not-as-expected"),
        Outcome::Inconclusive => failure(NonSuccessKind::Error, "inconclusive"),
        Outcome::HarnessFailed => failure(NonSuccessKind::Error, "harness"),
        Outcome::Interrupted => failure(NonSuccessKind::Error, "interrupted"),
    };
    let mut case = new_test_case(night, &result.cell, status);
    case.timestamp = result.started.to_rfc3339().parse().ok();
    case.set_time(Duration::from_millis(result.duration_ms));
    for known in result.not_seen() {
        case.add_property(("known-violation-not-seen", known.issue.as_str()));
    }
    for spot in result.blind_spots() {
        case.add_property(("blind-spot", spot.text.as_str()));
    }
    let evidence = if run.is_row() {
        result.sentence.clone()
    } else {
        format!(
            "{}\nseed {}",
            sentence::describe_evidence(result),
            result.seed
        )
    };
    let answer = [vec![Label::of(result).to_string()], result.impact_lines()]
        .concat()
        .join("\n");
    case.set_system_out(format!("{answer}\n{evidence}\nfiles in {}\n", run.dir));
    case
}
