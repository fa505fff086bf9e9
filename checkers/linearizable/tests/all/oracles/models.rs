//! Compares every model with a brute-force oracle on small histories.
//!
//! In [`objects`], a state is plain JSON, and an operation maps it to all possible successors.
//! Histories come from [`simulated`] clients, with some responses lost or altered.

pub(super) mod objects;
pub(super) mod simulated;

use std::collections::HashSet;

use history::{Event, History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::Verdict;

use super::{check, completion_index, is_invalid};
use crate::made::{build, cases, header};
use objects::Call;
use simulated::{Scenario, scenarios};

struct TimedCall {
    call: Call,
    from: usize,
    to: usize,
}

fn timed_calls(history: &History) -> Vec<TimedCall> {
    let happened = history.ops().filter(|op| op.outcome() != Outcome::Fail);
    let timed = happened.map(|op| TimedCall {
        call: Call {
            f: op.f().to_owned(),
            input: op.input().to_json(),
            output: op.output().map(|value| value.to_json()),
            owner: op.invoke.process().to_string(),
        },
        from: op.invoke.index(),
        to: if op.outcome() == Outcome::Ok {
            completion_index(op)
        } else {
            usize::MAX
        },
    });
    timed.collect()
}

/// A search node: the linearized operations and the resulting state.
type SearchNode = (Vec<bool>, String);

struct OrderSearch<'o> {
    object: &'o str,
    params: &'o Value,
    ops: &'o [TimedCall],
    /// The nodes already explored.
    tried: HashSet<SearchNode>,
}

impl OrderSearch<'_> {
    /// Tries every order that real time allows, with every possible successor state.
    fn can_linearize_rest(&mut self, done: &mut Vec<bool>, state: &Value) -> bool {
        let left = || (0..self.ops.len()).filter(|&at| !done[at]);
        if left().all(|at| self.ops[at].to == usize::MAX) {
            return true;
        }
        if !self.tried.insert((done.clone(), state.to_string())) {
            return false;
        }
        let first = left().map(|at| self.ops[at].to).min().unwrap_or(usize::MAX);
        let next: Vec<usize> = left().filter(|&at| self.ops[at].from < first).collect();
        next.into_iter().any(|at| {
            done[at] = true;
            let found = objects::next_states(self.object, self.params, state, &self.ops[at].call)
                .iter()
                .any(|state| self.can_linearize_rest(done, state));
            done[at] = false;
            found
        })
    }
}

fn oracle_is_linearizable(object: &str, params: &Value, history: &History) -> bool {
    let ops = timed_calls(history);
    let mut orders = OrderSearch {
        object,
        params,
        ops: &ops,
        tried: HashSet::new(),
    };
    orders.can_linearize_rest(&mut vec![false; ops.len()], &objects::initial_state(object))
}

fn build_history(object: &str, params: &Value, events: Vec<Event>) -> History {
    let mut all = params.clone();
    all["model"] = json!(object);
    build(header("", all), events)
}

/// Asserts that the checker agrees with the oracle, and that its counterexample is a violation in
/// isolation.
fn assert_matches_oracle(
    object: &str,
    params: Value,
    scenario: &Scenario,
) -> Result<(), TestCaseError> {
    let history = build_history(
        object,
        &params,
        simulated::events(object, &params, scenario),
    );
    let expected = oracle_is_linearizable(object, &params, &history);
    let found = check(&history);
    match &found.verdict {
        Verdict::Valid => prop_assert!(expected, "accepted"),
        Verdict::Invalid => prop_assert!(!expected, "reported: {:?}", found.counterexample),
        Verdict::Unknown(reason) => {
            let reason = reason.to_string();
            let is_open = reason.contains("no operation") || reason.contains("was not new");
            prop_assert!(is_open, "{reason}");
        }
    }
    let Some(counterexample) = found.counterexample else {
        return Ok(());
    };
    prop_assert!(counterexample.rows.len() <= 10);
    let part = crate::counterexample_history(&history, &counterexample);
    prop_assert!(
        !oracle_is_linearizable(object, &params, &part),
        "{counterexample:?}"
    );
    // In isolation, etcd operations may report unreachable revisions.
    let is_older = match check(&part).verdict {
        Verdict::Unknown(reason) => reason.to_string().contains("was not new"),
        _ => false,
    };
    prop_assert!(is_older || is_invalid(&part), "{counterexample:?}");
    Ok(())
}

macro_rules! oracle {
    ($($test:ident: $object:literal, $params:tt, $vocabulary:literal;)*) => {
        proptest! {
            // Halve the cases per test; all models together still run over ten times `cases`.
            #![proptest_config(ProptestConfig { cases: cases().cases.div_ceil(2), ..cases() })]
            $(
                #[test]
                fn $test(scenario in scenarios($vocabulary)) {
                    assert_matches_oracle($object, json!($params), &scenario)?;
                }
            )*
        }
    };
}

oracle! {
    mutex: "mutex", {}, "lock";
    semaphore: "semaphore", {"permits": 2}, "lock";
    semaphore_of_several: "semaphore", {"permits": 3}, "permits";
    owner_aware_mutex: "owner-aware-mutex", {}, "lock";
    reentrant_mutex: "reentrant-mutex", {"depth_max": 2}, "lock";
    fenced_mutex: "fenced-mutex", {}, "lock";
    fifo_queue: "fifo-queue", {}, "queue-distinct";
    fifo_queue_of_few_values: "fifo-queue", {}, "queue";
    unordered_queue: "unordered-queue", {}, "queue-distinct";
    unordered_queue_of_few_values: "unordered-queue", {}, "queue";
    growing_set: "set", {}, "set-growing";
    set_without_reads: "set", {}, "set-asked";
    set: "set", {}, "set";
    counter_of_ones: "counter", {"initial": 1}, "ones";
    counter: "counter", {}, "counter";
    append_log: "append-log", {}, "log-distinct";
    append_log_of_few_values: "append-log", {}, "log";
    versioned_register: "versioned-register", {}, "versioned";
    versioned_register_with_cas: "versioned-register", {}, "versioned-cas";
    kv: "kv", {}, "kv-distinct";
    kv_with_equal_appends: "kv", {}, "kv-equal";
    kv_without_appends: "kv", {}, "kv-put-distinct";
    kv_with_everything: "kv", {}, "kv";
    multi_register: "multi-register", {}, "txn";
    etcd: "etcd", {}, "etcd";
}
