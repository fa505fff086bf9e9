//! Compares every model with a brute-force oracle on small histories.
//!
//! In [`objects`], a state is plain JSON, and an operation maps it to all possible successors.
//! Histories come from [`simulated`] clients, with some responses lost or altered.

pub(super) mod objects;
pub(super) mod simulated;

use history::{Event, History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::Verdict;

use super::orders::{OracleOp, has_linearization};
use super::{check, completion_index, is_invalid};
use crate::made::{build, cases, header};
use objects::Call;
use simulated::{Scenario, scenarios};

/// The operations that may have taken effect, with the transitions of the reference `object`.
pub(super) fn model_oracle_ops<'o>(
    object: &'o str,
    params: &'o Value,
    history: &History,
) -> Vec<OracleOp<'o>> {
    let possible = history.ops().filter(|op| op.outcome() != Outcome::Fail);
    let ops = possible.map(|op| {
        let call = Call {
            f: op.f().to_owned(),
            input: op.input().to_json(),
            output: op.output().map(|value| value.to_json()),
            owner: op.invoke.process().to_string(),
        };
        OracleOp {
            invoked: op.invoke.index(),
            completed: if op.is_ok() {
                completion_index(op)
            } else {
                usize::MAX
            },
            after: Box::new(move |state| objects::next_states(object, params, state, &call)),
        }
    });
    ops.collect()
}

fn oracle_is_linearizable(object: &str, params: &Value, history: &History) -> bool {
    let ops = model_oracle_ops(object, params, history);
    has_linearization(history, &ops, &objects::initial_state(object))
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
    let events = simulated::simulate_scenario(object, &params, scenario);
    let history = build_history(object, &params, events);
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
