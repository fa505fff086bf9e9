//! Compares a checker with a naive implementation of its property on random histories.

use history::History;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use testing::made::{cases, history, like};
use testing::script;

use crate::{Budget, Checker, Verdict};

/// Asserts that a checker reports a violation exactly when the oracle `is_broken` does, on random
/// histories built from the operations of its example.
///
/// The oracle should enumerate all pairs, instants or orders, and share no code with the checker.
///
/// # Panics
/// If checker and oracle disagree; the message shows the smallest such history.
pub(crate) fn assert_agrees(checker: &dyn Checker, is_broken: impl Fn(&History) -> bool) {
    assert_agrees_on(checker, &[], is_broken);
}

/// Like [`assert_agrees`], but also draws operations from these scripts.
///
/// # Panics
/// As [`assert_agrees`].
pub(crate) fn assert_agrees_on(
    checker: &dyn Checker,
    scripts: &[&str],
    is_broken: impl Fn(&History) -> bool,
) {
    let example = checker.example();
    let header = script::history("", example.history).header;
    let broken = example.broken();
    let steps = like(&[&[example.history, &broken], scripts].concat());
    let tried = TestRunner::new(cases()).run(&steps, |steps| {
        let history = history(header.clone(), &steps);
        let found = checker.check(&history, &Budget::unlimited());
        prop_assert_eq!(found.verdict == Verdict::Invalid, is_broken(&history));
        Ok(())
    });
    if let Err(failure) = tried {
        panic!("{}: {failure}", checker.name());
    }
}
