//! Oracles for checkers of final states and individual values: ids, jobs, sets and registers.

use history::{History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{assert_keys_are_independent, completion_index, is_invalid, ops_with_function};
use crate::made::{Answer, Step, cases, header, history};

fn choose_outcome(roll: u32, output: Value) -> Answer {
    match roll {
        0 => Answer::Fail(Some("refused")),
        1 => Answer::Info,
        _ => Answer::Ok(output),
    }
}

/// Generates steps for ids and jobs, and for sets and registers with final reads.
pub fn final_state_steps() -> impl Strategy<Value = Vec<Step>> {
    let node = prop_oneof![Just(Some("n1")), Just(Some("n2")), Just(None)];
    let read = prop::collection::vec(0i64..6, 0..6);
    let step = (
        0u64..3,
        0u64..4,
        1u64..4,
        0u32..8,
        0i64..6,
        node,
        0u32..10,
        read,
    );
    let step = step.prop_map(|(process, gap, length, pick, value, node, roll, read)| {
        let (f, key, input, output) = match pick {
            0 | 1 => ("generate", None, Value::Null, json!(value)),
            2 => ("run", Some("j"), json!(value), json!(value)),
            3 | 4 => ("add", None, json!(value), json!(value)),
            5 => ("write", Some("x"), json!(value), json!(value)),
            6 => ("final-read", None, Value::Null, json!(read)),
            _ => ("final-read", Some("x"), Value::Null, json!(value)),
        };
        Step {
            process,
            gap,
            length,
            f,
            key,
            node,
            input,
            answer: choose_outcome(roll, output),
        }
    });
    prop::collection::vec(step, 1..14)
}

/// Whether a final read of a set or register lacks a write, or returns an unwritten value.
fn has_lost_or_unwritten_value(history: &History) -> bool {
    let reads: Vec<_> = ops_with_function(history, &["final-read"])
        .into_iter()
        .filter(|op| op.is_ok())
        .collect();
    let is_last = |read: &&history::Op<'_>| {
        reads.iter().all(|other| {
            read.node().is_none()
                || (other.node(), other.key_id()) != (read.node(), read.key_id())
                || other.invoke.index() <= read.invoke.index()
        })
    };
    reads.iter().filter(is_last).any(|&read| {
        let value = read.output().expect("a completed operation").to_json();
        if read.key_id().is_none() {
            is_set_read_invalid(history, read.invoke.index(), &value)
        } else {
            is_register_read_invalid(history, read.invoke.index(), completion_index(read), &value)
        }
    })
}

fn is_set_read_invalid(history: &History, invoked: usize, value: &Value) -> bool {
    let adds = ops_with_function(history, &["add"]);
    if adds.is_empty() {
        return false;
    }
    let items = value.as_array().expect("a list");
    let lacks = adds.iter().any(|add| {
        add.is_ok() && completion_index(*add) < invoked && !items.contains(&add.input().to_json())
    });
    let may_apply =
        |add: &&history::Op<'_>| add.outcome() != Outcome::Fail || !history.header.is_of_run();
    let invents = items.iter().any(|item| {
        adds.iter()
            .filter(may_apply)
            .all(|add| add.input().to_json() != *item)
    });
    lacks || invents
}

fn is_register_read_invalid(history: &History, invoked: usize, done: usize, value: &Value) -> bool {
    let writes = ops_with_function(history, &["write"]);
    if writes.is_empty() {
        return false;
    }
    let writes: Vec<_> = writes
        .iter()
        .filter(|op| op.outcome() != Outcome::Fail)
        .collect();
    let of_value =
        |op: &&&history::Op<'_>| op.input().to_json() == *value && op.invoke.index() < done;
    let writers: Vec<_> = writes.iter().filter(of_value).collect();
    let overwritten = |since: usize| {
        writes
            .iter()
            .any(|op| op.is_ok() && op.invoke.index() > since && completion_index(**op) < invoked)
    };
    // An indeterminate write may take effect last.
    let survives = writers
        .iter()
        .any(|op| !op.is_ok() || !overwritten(completion_index(***op)));
    !survives
}

fn final_reads_diverge(history: &History) -> bool {
    let reads: Vec<_> = ops_with_function(history, &["final-read"])
        .into_iter()
        .filter(|op| op.is_ok() && op.node().is_some())
        .collect();
    let last = |op: &history::Op<'_>| {
        reads.iter().all(|other| {
            other.node() != op.node()
                || other.key_id() != op.key_id()
                || other.invoke.index() <= op.invoke.index()
        })
    };
    let content = |op: &history::Op<'_>| {
        let mut value = op.output().expect("a completed operation").to_json();
        if let Some(items) = value.as_array_mut() {
            items.sort_by_key(Value::to_string);
        }
        value
    };
    reads.iter().filter(|op| last(op)).any(|a| {
        reads
            .iter()
            .filter(|op| last(op))
            .any(|b| a.key_id() == b.key_id() && content(a) != content(b))
    })
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn lost_writes_matches_the_oracle(steps in final_state_steps(), is_of_run: bool) {
        let mut header = header("set", Value::Null);
        if is_of_run {
            header = header.with_end();
        }
        let sample = history(header, &steps);
        prop_assert_eq!(is_invalid("lost-writes", &sample), has_lost_or_unwritten_value(&sample));
    }

    /// The counts for several registers are the sums of their separate counts.
    #[test]
    fn registers_are_checked_independently(
        mut steps in final_state_steps(),
        keys in prop::collection::vec(any::<bool>(), 14),
    ) {
        steps.retain(|step| step.key == Some("x"));
        for (step, is_first) in steps.iter_mut().zip(keys) {
            step.key = Some(if is_first { "x" } else { "y" });
        }
        let sample = history(header("register", Value::Null), &steps);
        assert_keys_are_independent("lost-writes", &sample, &["lost", "unexpected"])?;
    }

    #[test]
    fn convergence_matches_the_oracle(steps in final_state_steps()) {
        let sample = history(header("set", Value::Null), &steps);
        prop_assert_eq!(is_invalid("convergence", &sample), final_reads_diverge(&sample));
    }
}
