//! Compares `linearizable` with a brute-force oracle when timestamps leave the order ambiguous.
//!
//! One operation precedes another if it is earlier in the same process, or if it completed more
//! than the clock error before the other was invoked.

use std::collections::HashSet;

use history::{Event, EventRef, History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::{Reason, Verdict};

use super::models::{objects, simulated};
use super::registers::register_ops;
use super::{answered, check, reports};
use crate::made::{build, cases, events, header, register_steps};

/// What may be after an operation.
type After<'o> = Box<dyn Fn(&Value) -> Vec<Value> + 'o>;

/// An operation: where it was asked for and answered, and what it leads to.
struct Act<'o> {
    asked: usize,
    answered: usize,
    after: After<'o>,
}

/// Whether the answer came before the question for certain.
fn is_before(history: &History, answer: usize, asked: usize) -> bool {
    let event = |at: usize| -> EventRef<'_> { history.event(at) };
    if event(answer).process_id() == event(asked).process_id() {
        return answer < asked;
    }
    let error = history.header.param_ms("clock_error_ms").unwrap_or(0);
    let (end, begin) = (event(answer).time() + error, event(asked).time());
    match history.header.param_str("ties") {
        Some("concurrent") => end < begin,
        _ if error > 0 => end <= begin,
        _ => answer < asked,
    }
}

struct Orders<'o> {
    acts: &'o [Act<'o>],
    /// For each operation, those that come before it.
    before: Vec<Vec<usize>>,
    tried: HashSet<(Vec<bool>, String)>,
}

impl Orders<'_> {
    fn exist(&mut self, done: &mut Vec<bool>, state: &Value) -> bool {
        let left: Vec<usize> = (0..self.acts.len()).filter(|&at| !done[at]).collect();
        if left.iter().all(|&at| self.acts[at].answered == usize::MAX) {
            return true;
        }
        if !self.tried.insert((done.clone(), state.to_string())) {
            return false;
        }
        left.into_iter().any(|at| {
            if !self.before[at].iter().all(|&before| done[before]) {
                return false;
            }
            let next = (self.acts[at].after)(state);
            done[at] = true;
            let found = next.iter().any(|state| self.exist(done, state));
            done[at] = false;
            found
        })
    }
}

fn has_order(history: &History, acts: &[Act<'_>], initial: &Value) -> bool {
    let before = |act: &Act<'_>| {
        let others = acts.iter().enumerate();
        let before = others.filter(|(_, other)| {
            other.answered != usize::MAX && is_before(history, other.answered, act.asked)
        });
        before.map(|(at, _)| at).collect()
    };
    let mut orders = Orders {
        acts,
        before: acts.iter().map(before).collect(),
        tried: HashSet::new(),
    };
    orders.exist(&mut vec![false; acts.len()], initial)
}

/// What is said is so. Unknown is only what reports in the order of the history, and by which order
/// of which process that is decided.
fn agrees(history: &History, acts: &[Act<'_>], initial: &Value) -> Result<(), TestCaseError> {
    let expected = has_order(history, acts, initial);
    let found = check(history);
    match &found.verdict {
        Verdict::Valid => prop_assert!(expected, "accepted"),
        Verdict::Invalid => prop_assert!(!expected, "reported: {:?}", found.counterexample),
        Verdict::Unknown(Reason::Coverage(_))
            if acts.iter().any(|act| act.answered < usize::MAX) =>
        {
            let mut as_recorded = history.header.clone();
            as_recorded.params.remove("ties");
            as_recorded.params.remove("clock_error_ms");
            let all = history.events().map(|event| event.to_event());
            prop_assert!(reports(&build(as_recorded, all.collect())));
            let mut asked: Vec<u32> = history.ops().map(|op| op.process_id()).collect();
            asked.sort_unstable();
            prop_assert!(asked.windows(2).any(|pair| pair[0] == pair[1]));
        }
        Verdict::Unknown(reason) => {
            let unanswered = |act: &Act<'_>| act.answered == usize::MAX;
            prop_assert!(acts.iter().all(unanswered), "{reason}");
        }
    }
    let rows = found
        .counterexample
        .map(|told| told.rows)
        .unwrap_or_default();
    prop_assert!(rows.is_sorted_by_key(|row| row.event));
    Ok(())
}

fn params() -> impl Strategy<Value = Value> {
    let ties = prop_oneof![Just("ordered"), Just("concurrent")];
    (ties, 0u64..4).prop_map(|(ties, error)| json!({"ties": ties, "clock_error_ms": error}))
}

/// The events of registers, or of one operation for each process.
fn register(steps: &[crate::made::Step], is_alone: bool) -> Vec<Event> {
    let made = build(header("", Value::Null), events(steps));
    let mut events: Vec<Event> = made.events().map(|event| event.to_event()).collect();
    if is_alone {
        for (number, op) in (100..).zip(made.ops()) {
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
    fn registers(steps in register_steps(10), params in params(), is_alone in any::<bool>()) {
        let made = build(header("register", params), register(&steps, is_alone));
        let acts: Vec<Act<'_>> = register_ops(&made)
            .into_iter()
            .map(|op| Act {
                asked: op.call,
                answered: op.ret,
                after: Box::new(move |value| (op.effect)(value).into_iter().collect()),
            })
            .collect();
        agrees(&made, &acts, &Value::Null)?;
    }

    #[test]
    fn objects(
        (object, play) in prop_oneof![
            simulated::plays("lock").prop_map(|play| ("owner-aware-mutex", play)),
            simulated::plays("lock").prop_map(|play| ("mutex", play)),
            simulated::plays("queue-distinct").prop_map(|play| ("fifo-queue", play)),
            simulated::plays("set").prop_map(|play| ("set", play)),
            simulated::plays("log-distinct").prop_map(|play| ("append-log", play)),
        ],
        params in params(),
        at_once in 1u64..4,
    ) {
        let mut params = params;
        params["model"] = json!(object);
        let mut all = simulated::events(object, &params, &play);
        for event in &mut all {
            event.time = event.time / at_once * 1_000_000;
        }
        let made = build(header("", params.clone()), all);
        let happened = made.ops().filter(|op| op.outcome() != Outcome::Fail);
        let acts: Vec<Act<'_>> = happened
            .map(|op| {
                let call = objects::Call {
                    f: op.f().to_owned(),
                    input: op.input().to_json(),
                    output: op.output().map(|value| value.to_json()),
                    owner: op.invoke.process().to_string(),
                };
                let params = &params;
                Act {
                    asked: op.invoke.index(),
                    answered: if op.is_ok() { answered(op) } else { usize::MAX },
                    after: Box::new(move |state| objects::after(object, params, state, &call)),
                }
            })
            .collect();
        agrees(&made, &acts, &objects::initial(object))?;
    }
}
