//! Metamorphic tests: transformations of list-append histories with a known effect on the verdict.

use history::{Event, History, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::Verdict;

use crate::events;
use crate::made::{build, cases, may_come_later};
use crate::oracles::appends::{build_history, txn_specs, with_level};
use crate::oracles::check;

const LEVELS: [&str; 8] = [
    "read-committed",
    "monotonic-view",
    "cursor-stability",
    "read-atomic",
    "causal-cerone",
    "snapshot-isolation",
    "serializable",
    "strict-serializable",
];

fn any_level() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&LEVELS[..])
}

fn verdict_at_level(history: &History, level: &str) -> Verdict {
    check("append", &with_level(history, level)).verdict
}

fn with_events(history: &History, events: Vec<Event>) -> History {
    build(history.header.clone(), events)
}

/// Applies `change` to each micro-operation of a transaction; other values are unchanged.
fn map_mops(value: &Value, change: impl Fn(&Value) -> Option<Value>) -> Value {
    match value {
        Value::Array(mops) => mops.iter().filter_map(change).collect(),
        other => other.clone(),
    }
}

proptest! {
    #![proptest_config(cases())]

    /// Renaming processes, keys and elements does not change the verdict.
    #[test]
    fn renaming_does_not_change_the_verdict(input in txn_specs(), level in any_level()) {
        fn rename_element(element: &Value) -> Value {
            match element {
                Value::Number(number) => json!(format!("v{}", 200 - number.as_i64().unwrap_or(0))),
                Value::Array(list) => list.iter().map(rename_element).collect(),
                other => other.clone(),
            }
        }
        let history = build_history(&input);
        let mop = |mop: &Value| {
            let key = 7 - mop[1].as_i64().unwrap_or(0);
            Some(json!([mop[0], format!("k{key}"), rename_element(&mop[2])]))
        };
        let mut others = events(&history);
        for event in &mut others {
            if let Process::Number(number) = event.process {
                event.process = Process::Name(format!("p{}", 31 - number));
            }
            event.value = map_mops(&event.value, mop);
        }
        let others = with_events(&history, others);
        prop_assert_eq!(verdict_at_level(&history, level), verdict_at_level(&others, level));
    }

    /// A history that is valid without an indeterminate transaction is also valid with it.
    #[test]
    fn indeterminate_transaction_adds_no_violation(
        input in txn_specs(),
        level in any_level(),
        pick in any::<prop::sample::Index>(),
    ) {
        let history = build_history(&input);
        let indeterminate = history.ops().filter(|op| op.outcome() == history::Outcome::Info);
        let indeterminate: Vec<usize> = indeterminate.map(|op| op.invoke.index()).collect();
        if indeterminate.is_empty() || history.ops().count() == 1 {
            return Ok(());
        }
        let removed = history.event(indeterminate[pick.index(indeterminate.len())]);
        let partner = removed.partner().map(|partner| partner.index());
        let is_left = |at: usize| at != removed.index() && Some(at) != partner;
        // The process continues as a new session, as it did after the `info`.
        let (process, index) = (removed.process().to_string(), removed.index());
        let mut left = events(&history);
        for event in &mut left[index + 1..] {
            if event.process.to_string() == process {
                event.process = Process::Name("another".to_owned());
            }
        }
        let mut at = 0;
        left.retain(|_| {
            at += 1;
            is_left(at - 1)
        });
        if verdict_at_level(&with_events(&history, left), level) == Verdict::Valid {
            prop_assert_eq!(verdict_at_level(&history, level), Verdict::Valid);
        }
    }

    /// Delaying a completion preserves strict serializability.
    #[test]
    fn delayed_completion_preserves_strict_serializability(input in txn_specs(), pick in any::<prop::sample::Index>()) {
        let history = build_history(&input);
        let mut all = events(&history);
        let indices = may_come_later(&all);
        if indices.is_empty() || verdict_at_level(&history, "strict-serializable") != Verdict::Valid {
            return Ok(());
        }
        let at = indices[pick.index(indices.len())];
        all.swap(at, at + 1);
        let early = all[at + 1].time;
        all[at + 1].time = all[at].time;
        all[at].time = early;
        prop_assert_eq!(verdict_at_level(&with_events(&history, all), "strict-serializable"), Verdict::Valid);
    }

    /// A valid history is valid on each key. If every transaction accesses one key, the converse
    /// holds too, even with real-time order (locality; Herlihy and Wing 1990).
    #[test]
    fn verdict_is_local_to_keys(input in txn_specs(), level in any_level(), is_single_key in any::<bool>()) {
        let mut history = build_history(&input);
        let on_key = |value: &Value, key: &Value| {
            map_mops(value, |mop| (mop[1] == *key).then(|| mop.clone()))
        };
        if is_single_key {
            let mut all = events(&history);
            for event in &mut all {
                event.value = on_key(&event.value, &event.value[0][1]);
            }
            history = with_events(&history, all);
        }
        let is_valid_on = |key: u64| {
            let mut all = events(&history);
            for event in &mut all {
                event.value = on_key(&event.value, &json!(key));
            }
            verdict_at_level(&with_events(&history, all), level) == Verdict::Valid
        };
        let all_valid = (0..2).all(is_valid_on);
        if verdict_at_level(&history, level) == Verdict::Valid {
            prop_assert!(all_valid);
        } else if is_single_key {
            prop_assert!(!all_valid);
        }
    }
}
