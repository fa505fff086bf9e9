//! Compares both checkers with brute-force oracles on small histories.
//!
//! An oracle states the definition naively; it shares no code with the checkers.

pub mod appends;
mod list_levels;
mod snapshots;
mod wr;

use history::{EventRef, History, Op};
use serde_json::Value;
use verdict::{Budget, CheckResult};

use crate::checker_named;
use crate::made::{Answer, Step};

/// Runs the named checker without a budget.
pub fn check(name: &str, history: &History) -> CheckResult {
    let checker = checker_named(name).expect("a checker of this name");
    checker.check(history, &Budget::unlimited())
}

/// The index of an operation's completion; `usize::MAX` if it has none.
fn completion_index(op: Op<'_>) -> usize {
    op.completion.map_or(usize::MAX, EventRef::index)
}

/// A transaction that fails if `outcome` is 0, is indeterminate if it is 1, and otherwise commits.
fn txn_step(
    (process, gap, length): (u64, u64, u64),
    outcome: u32,
    invoked: Vec<Value>,
    completed: Vec<Value>,
) -> Step {
    Step {
        process,
        gap,
        length,
        f: "txn",
        key: None,
        node: None,
        input: invoked.into(),
        answer: match outcome {
            0 => Answer::Fail(None),
            1 => Answer::Info,
            _ => Answer::Ok(completed.into()),
        },
    }
}
