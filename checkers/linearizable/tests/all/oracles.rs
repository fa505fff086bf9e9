//! Compares the checker with brute-force oracles on small histories.
//!
//! An oracle states the definition naively; it shares no code with the checker.

mod clocks;
mod distinct;
mod models;
mod orders;
mod registers;

use history::{EventRef, History, Op};
use linearizable::Linearizable;
use verdict::{Budget, CheckResult, Checker, Verdict};

fn check(history: &History) -> CheckResult {
    Linearizable.check(history, &Budget::unlimited())
}

fn is_invalid(history: &History) -> bool {
    check(history).verdict == Verdict::Invalid
}

/// The event index of an operation's completion; `usize::MAX` if it has none.
fn completion_index(op: Op<'_>) -> usize {
    op.completion.map_or(usize::MAX, EventRef::index)
}
