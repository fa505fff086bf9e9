//! Compares both checkers with brute-force oracles on small histories.
//!
//! An oracle states the definition naively; it shares no code with the checkers.

pub mod appends;
mod list_levels;
mod snapshots;
mod wr;

use history::{EventRef, History, Op};
use verdict::{Budget, Checked};

use crate::find;

/// Runs the named checker without a budget.
pub fn check(name: &str, history: &History) -> Checked {
    let checker = find(name).expect("a checker of this name");
    checker.check(history, &Budget::unlimited())
}

/// The index of an operation's completion; `usize::MAX` if it has none.
fn completion_index(op: Op<'_>) -> usize {
    op.completion.map_or(usize::MAX, EventRef::index)
}
