//! Compares `linearizable` with a brute-force oracle when timestamps leave the order ambiguous.
//!
//! One operation precedes another if it is earlier in the same process, or if it completed more
//! than the clock error before the other was invoked.

use history::{Event, History};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::{Reason, Verdict};

use super::models::{model_oracle_ops, objects, simulated};
use super::orders::{OracleOp, has_linearization};
use super::registers::register_oracle_ops;
use super::{check, is_invalid};
use crate::made::{build, cases, events, header, register_steps};

/// Asserts that the verdict matches the oracle. `unknown` is allowed only if no operation
/// completed, or if the recorded order is a violation and some process has several operations.
fn assert_matches_oracle(
    history: &History,
    ops: &[OracleOp<'_>],
    initial: &Value,
) -> Result<(), TestCaseError> {
    let expected = has_linearization(history, ops, initial);
    let found = check(history);
    match &found.verdict {
        Verdict::Valid => prop_assert!(expected, "accepted"),
        Verdict::Invalid => prop_assert!(!expected, "reported: {:?}", found.counterexample),
        Verdict::Unknown(Reason::Coverage(_))
            if ops.iter().any(|act| act.completed < usize::MAX) =>
        {
            let mut as_recorded = history.header.clone();
            as_recorded.params.remove("ties");
            as_recorded.params.remove("clock_error_ms");
            let all = history.events().map(|event| event.to_event());
            prop_assert!(is_invalid(&build(as_recorded, all.collect())));
            let mut invoked: Vec<u32> = history.ops().map(|op| op.process_id()).collect();
            invoked.sort_unstable();
            prop_assert!(invoked.windows(2).any(|pair| pair[0] == pair[1]));
        }
        Verdict::Unknown(reason) => {
            let unanswered = |act: &OracleOp<'_>| act.completed == usize::MAX;
            prop_assert!(ops.iter().all(unanswered), "{reason}");
        }
    }
    let rows = found
        .counterexample
        .map(|counterexample| counterexample.rows)
        .unwrap_or_default();
    prop_assert!(rows.is_sorted_by_key(|row| row.event));
    Ok(())
}

fn clock_params() -> impl Strategy<Value = Value> {
    let ties = prop_oneof![Just("ordered"), Just("concurrent")];
    (ties, 0u64..4).prop_map(|(ties, error)| json!({"ties": ties, "clock_error_ms": error}))
}

/// The events of register steps, optionally with a separate process for each operation.
fn register_events(steps: &[crate::made::Step], process_per_op: bool) -> Vec<Event> {
    let sample = build(header("", Value::Null), events(steps));
    let mut events: Vec<Event> = sample.events().map(|event| event.to_event()).collect();
    if process_per_op {
        for (number, op) in (100..).zip(sample.ops()) {
            for event in [Some(op.invoke), op.completion].into_iter().flatten() {
                events[event.index()].process = history::Process::Number(number);
            }
        }
    }
    events
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn registers_match_the_oracle_with_clock_error(steps in register_steps(10), params in clock_params(), process_per_op in any::<bool>()) {
        let sample = build(header("register", params), register_events(&steps, process_per_op));
        assert_matches_oracle(&sample, &register_oracle_ops(&sample), &Value::Null)?;
    }

    #[test]
    fn other_models_match_the_oracle_with_clock_error(
        (object, scenario) in prop_oneof![
            simulated::scenarios("lock").prop_map(|scenario| ("owner-aware-mutex", scenario)),
            simulated::scenarios("lock").prop_map(|scenario| ("mutex", scenario)),
            simulated::scenarios("queue-distinct").prop_map(|scenario| ("fifo-queue", scenario)),
            simulated::scenarios("set").prop_map(|scenario| ("set", scenario)),
            simulated::scenarios("log-distinct").prop_map(|scenario| ("append-log", scenario)),
        ],
        params in clock_params(),
        at_once in 1u64..4,
    ) {
        let mut params = params;
        params["model"] = json!(object);
        let mut all = simulated::simulate_scenario(object, &params, &scenario);
        for event in &mut all {
            event.time = event.time / at_once * 1_000_000;
        }
        let sample = build(header("", params.clone()), all);
        let ops = model_oracle_ops(object, &params, &sample);
        assert_matches_oracle(&sample, &ops, &objects::initial_state(object))?;
    }
}
