//! Metamorphic tests: transformations of list-append histories with a known effect on the verdict.

use history::{Event, History, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::Verdict;

use crate::events;
use crate::made::{build, cases, may_come_later};
use crate::oracles::appends::{at_level, history_of, made};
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

fn level() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&LEVELS[..])
}

fn verdict(history: &History, level: &str) -> Verdict {
    check("append", &at_level(history, level)).verdict
}

fn with(history: &History, events: Vec<Event>) -> History {
    build(history.header.clone(), events)
}

/// A transaction with every micro-operation changed; nothing of one whose answer has no value.
fn changed(value: &Value, change: impl Fn(&Value) -> Option<Value>) -> Value {
    match value {
        Value::Array(mops) => mops.iter().filter_map(change).collect(),
        other => other.clone(),
    }
}

proptest! {
    #![proptest_config(cases())]

    /// Names of processes, keys and elements mean nothing.
    #[test]
    fn names_mean_nothing(input in made(), level in level()) {
        fn renamed(element: &Value) -> Value {
            match element {
                Value::Number(number) => json!(format!("v{}", 200 - number.as_i64().unwrap_or(0))),
                Value::Array(list) => list.iter().map(renamed).collect(),
                other => other.clone(),
            }
        }
        let history = history_of(&input);
        let mop = |mop: &Value| {
            let key = 7 - mop[1].as_i64().unwrap_or(0);
            Some(json!([mop[0], format!("k{key}"), renamed(&mop[2])]))
        };
        let mut others = events(&history);
        for event in &mut others {
            if let Process::Number(number) = event.process {
                event.process = Process::Name(format!("p{}", 31 - number));
            }
            event.value = changed(&event.value, mop);
        }
        let others = with(&history, others);
        prop_assert_eq!(verdict(&history, level), verdict(&others, level));
    }

    /// Without a transaction that was not answered less can be explained; one that failed explains
    /// nothing where nobody read of it.
    #[test]
    fn what_was_not_answered_can_only_explain(
        input in made(),
        level in level(),
        pick in any::<prop::sample::Index>(),
    ) {
        let history = history_of(&input);
        let unsure = history.ops().filter(|op| op.outcome() == history::Outcome::Info);
        let unsure: Vec<usize> = unsure.map(|op| op.invoke.index()).collect();
        if unsure.is_empty() || history.ops().count() == 1 {
            return Ok(());
        }
        let gone = history.event(unsure[pick.index(unsure.len())]);
        let partner = gone.partner().map(|partner| partner.index());
        let is_left = |at: usize| at != gone.index() && Some(at) != partner;
        // Its process goes on as another, as it did after no answer.
        let (process, place) = (gone.process().to_string(), gone.index());
        let mut left = events(&history);
        for event in &mut left[place + 1..] {
            if event.process.to_string() == process {
                event.process = Process::Name("another".to_owned());
            }
        }
        let mut at = 0;
        left.retain(|_| {
            at += 1;
            is_left(at - 1)
        });
        if verdict(&with(&history, left), level) == Verdict::Valid {
            prop_assert_eq!(verdict(&history, level), Verdict::Valid);
        }
    }

    /// What is strictly serializable when a transaction is over early is so when it is over later.
    #[test]
    fn a_transaction_may_take_longer(input in made(), pick in any::<prop::sample::Index>()) {
        let history = history_of(&input);
        let mut all = events(&history);
        let places = may_come_later(&all);
        if places.is_empty() || verdict(&history, "strict-serializable") != Verdict::Valid {
            return Ok(());
        }
        let at = places[pick.index(places.len())];
        all.swap(at, at + 1);
        let early = all[at + 1].time;
        all[at + 1].time = all[at].time;
        all[at].time = early;
        prop_assert_eq!(verdict(&with(&history, all), "strict-serializable"), Verdict::Valid);
    }

    /// What is of a level is so on each of its keys. Where every transaction is on one key, nothing
    /// ties them, not even real time (Herlihy and Wing 1990): then it is of the level if each key
    /// is.
    #[test]
    fn keys_can_be_told_apart(input in made(), level in level(), is_apart in any::<bool>()) {
        let mut history = history_of(&input);
        let on_key = |value: &Value, key: &Value| {
            changed(value, |mop| (mop[1] == *key).then(|| mop.clone()))
        };
        if is_apart {
            let mut all = events(&history);
            for event in &mut all {
                event.value = on_key(&event.value, &event.value[0][1]);
            }
            history = with(&history, all);
        }
        let is_kept = |key: u64| {
            let mut all = events(&history);
            for event in &mut all {
                event.value = on_key(&event.value, &json!(key));
            }
            verdict(&with(&history, all), level) == Verdict::Valid
        };
        let all_kept = (0..2).all(is_kept);
        if verdict(&history, level) == Verdict::Valid {
            prop_assert!(all_kept);
        } else if is_apart {
            prop_assert!(!all_kept);
        }
    }
}
