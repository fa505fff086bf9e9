//! Compares each checker with a naive implementation of its definition.
//!
//! An oracle enumerates all pairs, instants or orders; it shares no code with the checker.

mod causal;
pub mod collections;
pub mod final_states;
mod locks;
mod outages;
mod resources;
mod sequential;
pub mod sessions;
mod stats_crashes_logs;
mod timing;
pub mod watches;

use checkers::{Budget, CheckResult, Verdict, find};
use history::{EventRef, History, Kind, Op};
use proptest::prelude::*;
use serde_json::Value;

use crate::made::build;

/// Runs the named checker without parameter validation or the evidence check.
pub(crate) fn check(name: &str, history: &History) -> CheckResult {
    find(name)
        .expect("a checker of this name")
        .check(history, &Budget::unlimited())
}

pub(crate) fn is_invalid(name: &str, history: &History) -> bool {
    check(name, history).verdict == Verdict::Invalid
}

/// All operations with one of these functions, whatever their outcome.
fn ops_with_function<'h>(history: &'h History, functions: &[&str]) -> Vec<Op<'h>> {
    history
        .ops()
        .filter(|op| functions.contains(&op.f()))
        .collect()
}

/// Asserts that the counts for the keys `x` and `y` together are the sums of their separate counts,
/// and that the history is invalid if and only if one of the keys is.
fn assert_keys_are_independent(
    name: &str,
    history: &History,
    counts: &[&str],
) -> Result<(), TestCaseError> {
    let parts = ["x", "y"].map(|key| {
        let own = history.events().map(|event| event.to_event());
        let own = own.filter(|event| event.key == Some(Value::from(key)));
        check(name, &build(history.header.clone(), own.collect()))
    });
    let both = check(name, history);
    let is_invalid = |found: &CheckResult| found.verdict == Verdict::Invalid;
    prop_assert_eq!(is_invalid(&both), parts.iter().any(is_invalid));
    for count in counts {
        let counted = |found: &CheckResult| found.counted(count).unwrap_or(0);
        let sum: u64 = parts.iter().map(counted).sum();
        prop_assert_eq!(counted(&both), sum, "{}", count);
    }
    Ok(())
}

/// The event index of an operation's completion; `usize::MAX` if it has none.
fn completion_index(op: Op<'_>) -> usize {
    op.completion.map_or(usize::MAX, EventRef::index)
}

fn int_field(value: history::ValueRef<'_>, name: &str) -> Option<i64> {
    value.get(name)?.as_i64()
}

fn is_completion(event: EventRef<'_>) -> bool {
    event.kind() != Kind::Invoke && event.partner().is_some()
}
