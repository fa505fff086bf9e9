//! Compares the checker with brute-force oracles on small histories.
//!
//! An oracle states the definition naively; it shares no code with the checker.

mod clocks;
mod distinct;
mod models;
mod registers;

use history::{EventRef, History, Op};
use linearizable::Linearizable;
use verdict::{Budget, Checked, Checker, Verdict};

fn check(history: &History) -> Checked {
    Linearizable.check(history, &Budget::unlimited())
}

/// Whether it reports a violation; the oracles decide everything that applies.
fn reports(history: &History) -> bool {
    check(history).verdict == Verdict::Invalid
}

/// Where an operation was answered, in the order of the history; `usize::MAX` if never.
fn answered(op: Op<'_>) -> usize {
    op.completion.map_or(usize::MAX, EventRef::index)
}
