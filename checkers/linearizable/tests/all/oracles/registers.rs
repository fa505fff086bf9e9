//! Compares `linearizable` with a brute-force oracle on up to twenty operations.

use linearizable::Linearizable;
use std::collections::HashSet;

use history::{Event, History, Kind, Outcome, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::{Budget, Checker, Verdict};

use super::{answered, check, reports};
use crate::made::{Answer, build, cases, events, header, history, register_steps};

/// What an operation does to the value; `None` if it cannot happen there.
pub(super) type Effect = Box<dyn Fn(&Value) -> Option<Value>>;

pub(super) struct Register {
    pub(super) call: usize,
    pub(super) ret: usize,
    pub(super) effect: Effect,
}

pub(super) fn register_ops(history: &History) -> Vec<Register> {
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
        let ret = if outcome == Outcome::Info {
            usize::MAX
        } else {
            answered(op)
        };
        found.push(Register {
            call: op.invoke.index(),
            ret,
            effect,
        });
    }
    found
}

/// Tries every order that real time allows; `dead` remembers what led nowhere.
fn has_order(
    ops: &[Register],
    done: &mut Vec<bool>,
    value: &Value,
    dead: &mut HashSet<(Vec<bool>, String)>,
) -> bool {
    let place = (done.clone(), value.to_string());
    if dead.contains(&place) {
        return false;
    }
    let left = || (0..ops.len()).filter(|&at| !done[at]);
    if left().all(|at| ops[at].ret == usize::MAX) {
        return true;
    }
    let first_return = left().map(|at| ops[at].ret).min().unwrap_or(usize::MAX);
    let next: Vec<usize> = left().filter(|&at| ops[at].call < first_return).collect();
    let found = next.into_iter().any(|at| {
        (ops[at].effect)(value).is_some_and(|value| {
            done[at] = true;
            let found = has_order(ops, done, &value, dead);
            done[at] = false;
            found
        })
    });
    if !found {
        dead.insert(place);
    }
    found
}

pub fn linearizable(history: &History) -> bool {
    let ops = register_ops(history);
    let done = &mut vec![false; ops.len()];
    let initial = history.header.params.get("initial");
    has_order(
        &ops,
        done,
        initial.unwrap_or(&Value::Null),
        &mut HashSet::new(),
    )
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn registers_with_few_values(steps in register_steps(9)) {
        let made = history(header("register", Value::Null), &steps);
        prop_assert_eq!(reports(&made), !linearizable(&made));
    }

    /// The same with more of them at once.
    #[test]
    fn registers_with_many_operations(steps in register_steps(20)) {
        let made = history(header("register", Value::Null), &steps);
        prop_assert_eq!(reports(&made), !linearizable(&made));
    }

    #[test]
    fn a_failed_cas_that_observes(steps in register_steps(14)) {
        let made = history(header("register", json!({"cas_fail": "observation"})), &steps);
        prop_assert_eq!(reports(&made), !linearizable(&made));
    }

    /// The same with most writes and cas unanswered.
    #[test]
    fn registers_with_few_answers(mut steps in register_steps(14)) {
        for step in steps.iter_mut().filter(|step| step.f != "read" && step.length != 1) {
            step.answer = Answer::Info;
        }
        let made = history(header("register", Value::Null), &steps);
        prop_assert_eq!(reports(&made), !linearizable(&made));
    }

    /// What failed may have happened, if that is declared: it is as if nobody had answered.
    #[test]
    fn an_uncertain_failure_is_no_answer(steps in register_steps(10)) {
        let made = history(header("register", json!({"fails": "uncertain"})), &steps);
        prop_assert_eq!(reports(&made), !linearizable(&made));
    }

    /// The events that a counterexample names are enough to report by themselves.
    #[test]
    fn a_counterexample_reports(steps in register_steps(16)) {
        let made = history(header("register", Value::Null), &steps);
        let found = check(&made);
        let Some(told) = found.counterexample else { return Ok(()) };
        let part = crate::counterexample_history(&made, &told);
        prop_assert!(reports(&part), "{told:?}");
        prop_assert!(!linearizable(&part));
    }

    /// Out of steps is never valid, and never a wrong report.
    #[test]
    fn a_small_budget_is_honoured(steps in register_steps(14), limit in 0u64..40) {
        let made = history(header("register", Value::Null), &steps);
        let limited = Linearizable.check(&made, &Budget::new(limit, Budget::DEFAULT_BYTES)).verdict;
        let full = check(&made).verdict;
        prop_assert!(limited == full || matches!(limited, Verdict::Unknown(_)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().cases / 10, ..cases() })]

    /// What comes after a long time of quiet is checked as if it were all, and told in a few lines
    /// that report by themselves.
    #[test]
    fn the_end_of_a_long_history(steps in register_steps(16)) {
        let late = events(&steps);
        let quiet = (0..600u64).flat_map(|at| {
            let value = [json!(1), json!(2), Value::Null][at as usize / 2 % 3].clone();
            let (f, input) = if at % 2 == 0 { ("write", value.clone()) } else { ("read", Value::Null) };
            [(Kind::Invoke, input), (Kind::Ok, value)].map(|(kind, value)| {
                Event::new(0, Process::Number(9), kind, f, value).with_key("x")
            })
        });
        let made = build(header("register", Value::Null), quiet.chain(late.clone()).collect());
        let only_late = build(header("register", Value::Null), late);
        let found = check(&made);
        prop_assert_eq!(found.verdict == Verdict::Invalid, !linearizable(&only_late));
        let Some(told) = found.counterexample else { return Ok(()) };
        prop_assert!(told.rows.len() <= 10);
        prop_assert!(!linearizable(&crate::counterexample_history(&made, &told)), "{told:?}");
    }
}

/// Hundreds of operations at once, which need more than one word of slots.
#[test]
fn many_operations_at_once() {
    for width in [63, 64, 65, 130, 600] {
        let write = |at: u64| format!("0-1000 {at} write x 7 -> 7\n");
        let reads = |value: u64| format!("1001-1002 0 read x null -> {value}\n");
        let writes: String = (0..width).map(write).collect();
        for (value, reported) in [(7, false), (8, true)] {
            let made = crate::script::history("register", &(writes.clone() + &reads(value)));
            assert_eq!(reports(&made), reported, "{width} {value}");
        }
    }
}

/// Of two equal writes at once, the one that need not return yet may still come late.
#[test]
fn the_one_that_must_return_first_goes_first() {
    let text = r#"
        0-10 A write x 1 -> 1
        1-100 B write x 1 -> 1
        11-20 C write x 2 -> 2
        21-30 C read x null -> 2
        31-40 C read x null -> 1"#;
    let made = crate::script::history("register", text);
    assert!(!reports(&made));
    let early = crate::script::history("register", &text.replace("1-100 B", "1-10 B"));
    assert!(reports(&early));
}

/// Two ways lead to one value, and each uses up another unanswered cas: both must be remembered.
#[test]
fn what_was_used_on_the_way_is_remembered() {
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
        let made = crate::script::history("register", &text);
        assert_eq!(reports(&made), reported, "{value} {reads}");
    }
}
