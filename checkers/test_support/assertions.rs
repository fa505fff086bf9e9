//! Assertions on the result of a checker, for unit tests.

use std::fmt::Debug;

use crate::{CheckResult, Reason, Verdict, Witness};

#[track_caller]
pub(crate) fn assert_valid(checked: &CheckResult<impl Witness + Debug>) {
    assert_eq!(checked.verdict, Verdict::Valid);
}

#[track_caller]
pub(crate) fn assert_invalid(checked: &CheckResult<impl Witness + Debug>) {
    assert_eq!(checked.verdict, Verdict::Invalid);
}

#[track_caller]
pub(crate) fn assert_unknown(checked: &CheckResult<impl Witness + Debug>) {
    assert!(
        matches!(checked.verdict, Verdict::Unknown(_)),
        "{checked:?}"
    );
}

/// Asserts that the verdict is `unknown` for insufficient coverage.
#[track_caller]
pub(crate) fn assert_inconclusive(checked: &CheckResult<impl Witness + Debug>) {
    let is_inconclusive = matches!(checked.verdict, Verdict::Unknown(Reason::Coverage(_)));
    assert!(is_inconclusive, "{checked:?}");
}

#[track_caller]
pub(crate) fn assert_not_applicable(checked: &CheckResult<impl Witness + Debug>) {
    let is_not_applicable = matches!(checked.verdict, Verdict::Unknown(Reason::NotApplicable(_)));
    assert!(is_not_applicable, "{checked:?}");
}

/// Asserts that the verdict is `invalid`, and returns the summary of its counterexample.
#[track_caller]
pub(crate) fn violation_summary(checked: &CheckResult<impl Witness + Debug>) -> String {
    assert_invalid(checked);
    checked
        .counterexample
        .as_ref()
        .expect("a violation")
        .summary()
        .to_owned()
}
