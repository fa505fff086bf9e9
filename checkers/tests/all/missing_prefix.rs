//! A history whose prefix is missing starts from a non-empty state, which is not a violation.

use checkers::{Budget, Verdict, find, run};
use history::{Event, Kind, Process};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::made::{build, cases, header};

/// Each kind of object, with the checkers or `linearizable` models that check it.
const OBJECTS: &[(&str, &[&str])] = &[
    ("set", &["set-full", "lost-writes", "set"]),
    (
        "queue",
        &["total-queue", "queue", "fifo-queue", "unordered-queue"],
    ),
    ("lists", &["append"]),
    ("text", &["kv"]),
    ("lock", &["mutex", "owner-aware-mutex"]),
];

/// Applies the operation that `choice` selects to a correct object. Returns the process, function,
/// argument and result.
fn apply_chosen_operation(
    object: &str,
    held: &mut Vec<Value>,
    choice: u8,
    number: usize,
) -> (u64, String, Value, Value) {
    let process = u64::from(choice % 3);
    let called = |f: &str, asked: Value, answer: Value| (process, f.to_owned(), asked, answer);
    let new = json!(number);
    match (object, choice % 2) {
        ("set", 0) => {
            held.push(new.clone());
            called("add", new.clone(), new)
        }
        ("set", _) => called("read", Value::Null, json!(held)),
        ("queue", 1) if !held.is_empty() => called("dequeue", Value::Null, held.remove(0)),
        ("queue", _) => {
            held.push(new.clone());
            called("enqueue", new.clone(), new)
        }
        ("lists", 0) => {
            held.push(new.clone());
            let txn = json!([["append", 1, new]]);
            called("txn", txn.clone(), txn)
        }
        ("lists", _) => called("txn", json!([["r", 1, null]]), json!([["r", 1, held]])),
        ("text", 0) => {
            let text = json!(format!("<{number}>"));
            let is_new = choice.is_multiple_of(4);
            if is_new {
                held.clear();
            }
            held.push(text.clone());
            called(if is_new { "put" } else { "append" }, text.clone(), text)
        }
        ("text", _) => {
            let text: String = held.iter().filter_map(Value::as_str).collect();
            called("get", Value::Null, json!(text))
        }
        _ => match held.pop() {
            Some(holder) => {
                let holder = holder.as_u64().unwrap_or_default();
                (holder, "release".to_owned(), Value::Null, Value::Null)
            }
            None => {
                held.push(process.into());
                called("acquire", Value::Null, Value::Null)
            }
        },
    }
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn a_missing_history_prefix_is_not_a_violation(
        (object, checkers) in prop::sample::select(OBJECTS),
        choices in prop::collection::vec(any::<u8>(), 1..14),
        missing in any::<prop::sample::Index>(),
    ) {
        let mut held = Vec::new();
        let mut events = Vec::new();
        for (number, &choice) in choices.iter().enumerate() {
            let (process, f, asked, answer) = apply_chosen_operation(object, &mut held, choice, number);
            for (after, kind, value) in [(0, Kind::Invoke, asked), (1, Kind::Ok, answer)] {
                let time = (2 * number + after) as u64 * 1_000_000;
                events.push(Event::new(time, Process::Number(process), kind, &f, value));
            }
        }
        let rest = events.split_off(2 * missing.index(choices.len()));
        for &name in checkers {
            let checker = find(name).unwrap_or_else(|| find("linearizable").unwrap());
            let params = json!({"model": name, "starts_empty": false});
            let history = build(header("", params), rest.clone());
            let found = run(checker, &history, &Budget::unlimited());
            prop_assert!(found.verdict != Verdict::Invalid, "{} {:?}", name, found);
        }
    }
}
