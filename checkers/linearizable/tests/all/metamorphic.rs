//! Metamorphic tests: transformations of register histories with a known effect on the verdict.

use history::{Event, History, Kind, Process};
use linearizable::Linearizable;
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::{Budget, CheckResult, Verdict};

use crate::made::{Step, build, cases, events, header, may_come_later, register_steps};

fn check_on_threads(history: &History, threads: usize) -> CheckResult {
    let budget = Budget::unlimited().on_threads(threads);
    verdict::run(&Linearizable, history, &budget)
}

fn register_history(events: &[Event]) -> History {
    build(header("register", Value::Null), events.to_vec())
}

fn register_verdict(events: &[Event]) -> Verdict {
    check_on_threads(&register_history(events), 1).verdict
}

/// Generates register steps on three keys.
fn keyed_steps() -> impl Strategy<Value = Vec<Step>> {
    let keys = prop::collection::vec(prop::sample::select(vec!["x", "y", "z"]), 24);
    (register_steps(24), keys).prop_map(|(mut steps, keys)| {
        for (step, key) in steps.iter_mut().zip(keys) {
            step.key = Some(key);
        }
        steps
    })
}

proptest! {
    #![proptest_config(cases())]

    /// A history is invalid if and only if one of its keys is.
    #[test]
    fn keys_are_independent(steps in keyed_steps()) {
        let all = events(&steps);
        let of_key = |key: &str| {
            let own: Vec<Event> = all
                .iter()
                .filter(|event| event.key == Some(Value::from(key)))
                .cloned()
                .collect();
            register_verdict(&own) == Verdict::Invalid
        };
        let any = ["x", "y", "z"].into_iter().any(of_key);
        prop_assert_eq!(register_verdict(&all) == Verdict::Invalid, any);
    }

    #[test]
    fn the_result_does_not_depend_on_the_thread_count(steps in keyed_steps()) {
        let history = register_history(&events(&steps));
        prop_assert_eq!(check_on_threads(&history, 1), check_on_threads(&history, 5));
    }

    /// Delaying a completion keeps a linearizable history linearizable.
    #[test]
    fn delaying_a_completion_keeps_a_history_valid(steps in register_steps(14), pick in any::<prop::sample::Index>()) {
        let all = events(&steps);
        let places = may_come_later(&all);
        if places.is_empty() || register_verdict(&all) != Verdict::Valid {
            return Ok(());
        }
        let at = places[pick.index(places.len())];
        let mut wider = all.clone();
        wider.swap(at, at + 1);
        let early = wider[at + 1].time;
        wider[at + 1].time = wider[at].time;
        wider[at].time = early;
        prop_assert_eq!(register_verdict(&wider), Verdict::Valid);
    }

    #[test]
    fn renaming_processes_and_values_keeps_the_verdict(steps in register_steps(14)) {
        fn rename_values(value: &Value) -> Value {
            match value {
                Value::Number(number) => json!(format!("v{}", 7 - number.as_i64().unwrap_or(0))),
                Value::Array(items) => items.iter().map(rename_values).collect(),
                other => other.clone(),
            }
        }
        let all = events(&steps);
        let others: Vec<Event> = all
            .iter()
            .cloned()
            .map(|mut event| {
                if let Process::Number(number) = event.process {
                    event.process = Process::Name(format!("p{}", 31 - number));
                }
                event.value = rename_values(&event.value);
                event
            })
            .collect();
        prop_assert_eq!(register_verdict(&all), register_verdict(&others));
    }

    /// Removing an indeterminate write can only create a violation. Removing an indeterminate read
    /// or a failed operation changes nothing.
    #[test]
    fn removing_an_indeterminate_operation_never_hides_a_violation(steps in register_steps(14), pick in any::<prop::sample::Index>()) {
        let history = register_history(&events(&steps));
        let unsure: Vec<usize> = history
            .ops()
            .filter(|op| !op.is_ok())
            .map(|op| op.invoke.index())
            .collect();
        if unsure.is_empty() {
            return Ok(());
        }
        let gone = history.event(unsure[pick.index(unsure.len())]);
        let partner = gone.partner().map(|partner| partner.index());
        let left: Vec<Event> = history
            .events()
            .filter(|event| event.index() != gone.index() && Some(event.index()) != partner)
            .map(|event| event.to_event())
            .collect();
        let (before, after) = (check_on_threads(&history, 1).verdict, register_verdict(&left));
        let explains = gone.f() != "read" && gone.op().outcome() == history::Outcome::Info;
        // The removed operation may have been the only relevant one.
        if matches!(after, Verdict::Unknown(_)) {
            return Ok(());
        }
        prop_assert!(before == after || (explains && before == Verdict::Valid));
    }
}

/// Exceeding the memory limit gives `unknown`, with any number of threads.
#[test]
fn exceeding_the_memory_limit_gives_unknown() {
    // Each key has fourteen concurrent transactions, which write one private and one shared
    // register.
    let event = |client: u64, kind| {
        let time = client + if kind == Kind::Ok { 100 } else { 0 };
        let value = json!([["w", client, 1], ["w", 100, client]]);
        let event = Event::new(time, Process::Number(client), kind, "txn", value);
        event.with_key(["x", "y", "z"][client as usize % 3])
    };
    let asked = (0..42).map(|client| event(client, Kind::Invoke));
    let all = asked.chain((0..42).map(|client| event(client, Kind::Ok)));
    let params = json!({"model": "multi-register"});
    let history = build(header("register", params), all.collect());
    // The first limit is too small for parsing, the second only for the search.
    for bytes in [64, 10_000] {
        let results = [1, 4].map(|threads| {
            let budget = Budget::new(u64::MAX, bytes).on_threads(threads);
            verdict::run(&Linearizable, &history, &budget)
        });
        assert_eq!(results[0], results[1]);
        let verdict = &results[0].verdict;
        assert!(
            matches!(verdict, Verdict::Unknown(verdict::Reason::Memory(_))),
            "{verdict:?}"
        );
    }
}
