//! Compares `linearizable` with a brute-force oracle on up to twenty operations.

use linearizable::Linearizable;

use history::{Event, History, Kind, Outcome, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::{Budget, Checker, Verdict};

use super::orders::{OracleOp, has_linearization};
use super::{check, completion_index, is_invalid};
use crate::made::{Answer, build, cases, events, header, history, register_steps};

/// Maps the register's value to the next one; `None` if the operation is impossible.
type Effect = Box<dyn Fn(&Value) -> Option<Value>>;

pub(super) fn register_oracle_ops(history: &History) -> Vec<OracleOp<'static>> {
    let is = |param: &str, word: &str| history.header.param_str(param) == Some(word);
    let failed_cas_observes = is("cas_fail", "observation");
    let mut found = Vec::new();
    for op in history.ops() {
        let input = op.input().to_json();
        let outcome = match op.outcome() {
            Outcome::Fail if op.f() == "cas" && failed_cas_observes => Outcome::Fail,
            Outcome::Fail if is("fails", "uncertain") => Outcome::Info,
            outcome => outcome,
        };
        let effect: Effect = match (op.f(), outcome) {
            ("read", Outcome::Ok) => {
                let output = op.output().map(|value| value.to_json());
                if output == Some(Value::Null) && is("nil_reads", "unknown") {
                    continue;
                }
                Box::new(move |value| (Some(value) == output.as_ref()).then(|| value.clone()))
            }
            ("write", Outcome::Ok | Outcome::Info) => Box::new(move |_| Some(input.clone())),
            ("cas", Outcome::Ok | Outcome::Info) => {
                Box::new(move |value| (*value == input[0]).then(|| input[1].clone()))
            }
            ("cas", Outcome::Fail) if failed_cas_observes => {
                Box::new(move |value| (*value != input[0]).then(|| value.clone()))
            }
            _ => continue,
        };
        found.push(OracleOp {
            invoked: op.invoke.index(),
            completed: match outcome {
                Outcome::Info => usize::MAX,
                _ => completion_index(op),
            },
            after: Box::new(move |value| effect(value).into_iter().collect()),
        });
    }
    found
}

pub fn oracle_is_linearizable(history: &History) -> bool {
    let initial = history.header.params.get("initial").unwrap_or(&Value::Null);
    has_linearization(history, &register_oracle_ops(history), initial)
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn short_register_histories_match_the_oracle(steps in register_steps(9)) {
        let sample = history(header("register", Value::Null), &steps);
        prop_assert_eq!(is_invalid(&sample), !oracle_is_linearizable(&sample));
    }

    #[test]
    fn long_register_histories_match_the_oracle(steps in register_steps(20)) {
        let sample = history(header("register", Value::Null), &steps);
        prop_assert_eq!(is_invalid(&sample), !oracle_is_linearizable(&sample));
    }

    #[test]
    fn failed_cas_observations_match_the_oracle(steps in register_steps(14)) {
        let sample = history(header("register", json!({"cas_fail": "observation"})), &steps);
        prop_assert_eq!(is_invalid(&sample), !oracle_is_linearizable(&sample));
    }

    /// Most writes and cas operations are indeterminate.
    #[test]
    fn mostly_indeterminate_writes_match_the_oracle(mut steps in register_steps(14)) {
        for step in steps.iter_mut().filter(|step| step.f != "read" && step.length != 1) {
            step.answer = Answer::Info;
        }
        let sample = history(header("register", Value::Null), &steps);
        prop_assert_eq!(is_invalid(&sample), !oracle_is_linearizable(&sample));
    }

    /// With `fails = uncertain`, a failed operation is treated as indeterminate.
    #[test]
    fn an_uncertain_failure_is_indeterminate(steps in register_steps(10)) {
        let sample = history(header("register", json!({"fails": "uncertain"})), &steps);
        prop_assert_eq!(is_invalid(&sample), !oracle_is_linearizable(&sample));
    }

    #[test]
    fn a_counterexample_is_a_violation_in_isolation(steps in register_steps(16)) {
        let sample = history(header("register", Value::Null), &steps);
        let found = check(&sample);
        let Some(counterexample) = found.counterexample else { return Ok(()) };
        let part = crate::counterexample_history(&sample, &counterexample);
        prop_assert!(is_invalid(&part), "{counterexample:?}");
        prop_assert!(!oracle_is_linearizable(&part));
    }

    /// A step limit gives either the unlimited verdict or `unknown`.
    #[test]
    fn a_small_budget_never_gives_a_wrong_verdict(steps in register_steps(14), limit in 0u64..40) {
        let sample = history(header("register", Value::Null), &steps);
        let limited = Linearizable.check(&sample, &Budget::new(limit, Budget::DEFAULT_BYTES)).verdict;
        let full = check(&sample).verdict;
        prop_assert!(limited == full || matches!(limited, Verdict::Unknown(_)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().cases / 10, ..cases() })]

    /// A long sequential prefix does not change the verdict, and the counterexample is still short
    /// and a violation in isolation.
    #[test]
    fn a_long_valid_prefix_does_not_change_the_verdict(steps in register_steps(16)) {
        let late = events(&steps);
        let quiet = (0..600u64).flat_map(|at| {
            let value = [json!(1), json!(2), Value::Null][at as usize / 2 % 3].clone();
            let (f, input) = if at % 2 == 0 { ("write", value.clone()) } else { ("read", Value::Null) };
            [(Kind::Invoke, input), (Kind::Ok, value)].map(|(kind, value)| {
                Event::new(0, Process::Number(9), kind, f, value).with_key("x")
            })
        });
        let sample = build(header("register", Value::Null), quiet.chain(late.clone()).collect());
        let only_late = build(header("register", Value::Null), late);
        let found = check(&sample);
        prop_assert_eq!(found.verdict == Verdict::Invalid, !oracle_is_linearizable(&only_late));
        let Some(counterexample) = found.counterexample else { return Ok(()) };
        prop_assert!(counterexample.rows.len() <= 10);
        prop_assert!(!oracle_is_linearizable(&crate::counterexample_history(&sample, &counterexample)), "{counterexample:?}");
    }
}

/// More than 64 concurrent operations need a slot mask of several words.
#[test]
fn hundreds_of_concurrent_operations_are_checked() {
    for width in [63, 64, 65, 130, 600] {
        let write = |at: u64| format!("0-1000 {at} write x 7 -> 7\n");
        let reads = |value: u64| format!("1001-1002 0 read x null -> {value}\n");
        let writes: String = (0..width).map(write).collect();
        for (value, reported) in [(7, false), (8, true)] {
            let sample = crate::script::history("register", &(writes.clone() + &reads(value)));
            assert_eq!(is_invalid(&sample), reported, "{width} {value}");
        }
    }
}

/// Of two concurrent equal writes, the one that completes later may take effect later.
#[test]
fn equal_writes_are_linearized_in_completion_order() {
    let text = r#"
        0-10 A write x 1 -> 1
        1-100 B write x 1 -> 1
        11-20 C write x 2 -> 2
        21-30 C read x null -> 2
        31-40 C read x null -> 1"#;
    let sample = crate::script::history("register", text);
    assert!(!is_invalid(&sample));
    let early = crate::script::history("register", &text.replace("1-100 B", "1-10 B"));
    assert!(is_invalid(&early));
}

/// Two orders reach the same value, each using a different indeterminate cas. The search must keep
/// both.
#[test]
fn the_search_tracks_which_indeterminate_cas_was_used() {
    let text = r#"
        0-1 A cas x [0,5] -> info timeout
        0-1 B cas x [1,5] -> info timeout
        10-20 C write x 0 -> 0
        10-20 D write x 1 -> 1
        30-31 C read x null -> 5
        40-41 C write x 0 -> 0
        50-51 C read x null -> 5"#;
    for (value, reads, reported) in [(0, 1, false), (1, 1, false), (0, 2, true), (1, 2, true)] {
        let mut text = text.replace(
            "write x 0 -> 0\n        50",
            &format!("write x {value} -> {value}\n        50"),
        );
        for round in 1..reads {
            let at = 60 + round * 20;
            text += &format!("\n{at}-{} C write x {value} -> {value}", at + 1);
            text += &format!("\n{}-{} C read x null -> 5", at + 10, at + 11);
        }
        let sample = crate::script::history("register", &text);
        assert_eq!(is_invalid(&sample), reported, "{value} {reads}");
    }
}
