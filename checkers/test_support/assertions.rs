//! Assertions on the result of a checker, for unit tests.

use crate::{CheckResult, Reason, Verdict};

#[track_caller]
pub(crate) fn assert_valid(checked: &CheckResult) {
    assert_eq!(checked.verdict, Verdict::Valid);
}

#[track_caller]
pub(crate) fn assert_invalid(checked: &CheckResult) {
    assert_eq!(checked.verdict, Verdict::Invalid);
}

#[track_caller]
pub(crate) fn assert_unknown(checked: &CheckResult) {
    assert!(
        matches!(checked.verdict, Verdict::Unknown(_)),
        "{checked:?}"
    );
}

/// Asserts that the verdict is `unknown` for insufficient coverage.
#[track_caller]
pub(crate) fn assert_inconclusive(checked: &CheckResult) {
    let is_inconclusive = matches!(checked.verdict, Verdict::Unknown(Reason::Coverage(_)));
    assert!(is_inconclusive, "{checked:?}");
}

#[track_caller]
pub(crate) fn assert_not_applicable(checked: &CheckResult) {
    let is_not_applicable = matches!(checked.verdict, Verdict::Unknown(Reason::NotApplicable(_)));
    assert!(is_not_applicable, "{checked:?}");
}

/// Asserts that the verdict is `invalid`, and returns the summary of its counterexample.
#[track_caller]
pub(crate) fn violation_summary(checked: &CheckResult) -> String {
    assert_invalid(checked);
    checked
        .counterexample
        .as_ref()
        .expect("a violation")
        .summary
        .to_owned()
}
