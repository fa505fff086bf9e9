//! Assertions on the result of a checker, for unit tests.

use crate::{Checked, Reason, Verdict};

#[track_caller]
pub(crate) fn assert_valid(checked: &Checked) {
    assert_eq!(checked.verdict, Verdict::Valid);
}

#[track_caller]
pub(crate) fn assert_invalid(checked: &Checked) {
    assert_eq!(checked.verdict, Verdict::Invalid);
}

#[track_caller]
pub(crate) fn assert_unknown(checked: &Checked) {
    assert!(
        matches!(checked.verdict, Verdict::Unknown(_)),
        "{checked:?}"
    );
}

/// Asserts that the verdict is `unknown` for insufficient coverage.
#[track_caller]
pub(crate) fn assert_inconclusive(checked: &Checked) {
    let is_inconclusive = matches!(checked.verdict, Verdict::Unknown(Reason::Coverage(_)));
    assert!(is_inconclusive, "{checked:?}");
}

#[track_caller]
pub(crate) fn assert_not_applicable(checked: &Checked) {
    let is_not_applicable = matches!(checked.verdict, Verdict::Unknown(Reason::NotApplicable(_)));
    assert!(is_not_applicable, "{checked:?}");
}

/// Asserts that the verdict is `invalid`, and returns the summary of its counterexample.
#[track_caller]
pub(crate) fn violation_summary(checked: &Checked) -> String {
    assert_invalid(checked);
    checked.counterexample.clone().expect("a violation").summary
}
