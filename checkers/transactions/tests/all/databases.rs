//! Tests that simulated list databases with seeded bugs show the expected anomalies, that a correct
//! one passes, and that removing evidence never creates a violation.

use history::{Event, History, Kind, Process};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::{Budget, CheckResult, Verdict};

use crate::made::{build, cases, header};
use crate::oracles::appends::with_level;
use crate::simulator::Database::{
    LostAppends, ReadUncommitted, SnapshotIsolation, StaleReads, StrictSerializable,
};
use crate::simulator::{self, Database, Load};
use crate::{checker_named, events};

fn check_at_level(history: &History, level: &str) -> CheckResult {
    let checker = checker_named("append").expect("the checker");
    verdict::run(checker, &with_level(history, level), &Budget::unlimited())
}

/// Checks that a simulated database satisfies the level `satisfied` and violates `violated` with
/// `anomalies`.
fn assert_isolation_levels(
    database: Database,
    satisfied: Option<&str>,
    violated: &str,
    anomalies: &[&str],
) {
    let history = simulator::history(Load::of(database, 5_000));
    if let Some(satisfied) = satisfied {
        let found = check_at_level(&history, satisfied);
        assert_eq!(found.verdict, Verdict::Valid, "{database:?} {found:?}");
    }
    let found = check_at_level(&history, violated);
    assert_eq!(found.verdict, Verdict::Invalid, "{database:?} {violated}");
    for anomaly in anomalies {
        let count = found.counted_of(anomaly, "anomalies");
        assert!(count.is_some(), "{database:?} {anomaly} {found:?}");
    }
    let example = found.counterexample.expect("a counterexample");
    assert!((1..=10).contains(&example.rows.len()), "{example:?}");
}

#[test]
fn a_correct_database_is_valid() {
    for (seed, clients) in [(1, 1), (2, 3), (3, 10), (4, 50)] {
        let load = Load::of(StrictSerializable, 3_000);
        let found = check_at_level(
            &simulator::history(Load {
                seed,
                clients,
                ..load
            }),
            "strict-serializable",
        );
        assert_eq!(found.verdict, Verdict::Valid, "{found:?}");
        assert_eq!(found.counted("transactions"), Some(3_000));
    }
}

#[test]
fn snapshot_isolation_is_not_serializable() {
    let satisfied = Some("strong-snapshot-isolation");
    assert_isolation_levels(SnapshotIsolation, satisfied, "serializable", &["G2-item"]);
}

#[test]
fn stale_reads_violate_strict_serializability() {
    assert_isolation_levels(StaleReads, None, "strict-serializable", &["G-single"]);
}

#[test]
fn lost_appends_are_not_serializable() {
    assert_isolation_levels(LostAppends, None, "serializable", &["G-single"]);
}

#[test]
fn dirty_reads_violate_read_committed() {
    let anomalies = [
        "G0",
        "G1a",
        "G1b",
        "G1c",
        "G-single",
        "dirty-update",
        "lost-update",
    ];
    assert_isolation_levels(ReadUncommitted, None, "read-committed", &anomalies);
}

pub(crate) const DATABASES: [Database; 5] = [
    StrictSerializable,
    SnapshotIsolation,
    ReadUncommitted,
    StaleReads,
    LostAppends,
];

const LEVELS: [&str; 6] = [
    "read-committed",
    "read-atomic",
    "snapshot-isolation",
    "serializable",
    "strong-session-serializable",
    "strict-serializable",
];

fn any_simulated_load() -> impl Strategy<Value = Load> {
    (0usize..5, 5u64..80, 1u64..8, 2u64..9, any::<u64>()).prop_map(
        |(database, txns, clients, appends_per_key, seed)| Load {
            database: DATABASES[database],
            txns,
            clients,
            appends_per_key,
            seed,
        },
    )
}

fn list_append_history(events: Vec<Event>) -> History {
    build(header("append", Value::Null), events)
}

fn is_invalid(history: &History, level: &str) -> bool {
    check_at_level(history, level).verdict == Verdict::Invalid
}

/// Renames a key or element by adding a prefix.
fn prefix_numbers(value: &Value, name: &str) -> Value {
    match value {
        Value::Number(number) => json!(format!("{name}{number}")),
        Value::Array(items) => items
            .iter()
            .map(|item| prefix_numbers(item, name))
            .collect(),
        other => other.clone(),
    }
}

fn rename_process_and_values(mut event: Event) -> Event {
    if let Process::Number(number) = event.process {
        event.process = Process::Number(number * 7 + 3);
    }
    let mops = event.value.as_array().into_iter().flatten();
    let mops = mops.map(|mop| {
        json!([
            mop[0],
            prefix_numbers(&mop[1], "key "),
            prefix_numbers(&mop[2], "")
        ])
    });
    event.value = mops.collect();
    event
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().cases / 20, ..cases() })]

    #[test]
    fn renaming_does_not_change_the_result(load in any_simulated_load()) {
        let simulated = simulator::history(load);
        let other = list_append_history(events(&simulated).into_iter().map(rename_process_and_values).collect());
        for level in LEVELS {
            let (one, two) = (check_at_level(&simulated, level), check_at_level(&other, level));
            prop_assert_eq!(one.verdict, two.verdict);
            prop_assert_eq!(one.counts, two.counts);
        }
    }

    /// An indeterminate transaction whose appends were never read may have aborted.
    #[test]
    fn unobserved_indeterminate_transaction_does_not_change_the_verdict(load in any_simulated_load(), at in any::<prop::sample::Index>()) {
        let simulated = simulator::history(load);
        let mut more = events(&simulated);
        let at = at.index(more.len());
        let value = json!([["append", 0, 1_000_000], ["r", 1, null], ["append", 77, 1_000_001]]);
        let event = Event::new(more[at].time, Process::Number(999), Kind::Invoke, "txn", value);
        more.insert(at, event);
        for level in LEVELS {
            prop_assert_eq!(is_invalid(&simulated, level), is_invalid(&list_append_history(more.clone()), level), "{}", level);
        }
    }

    /// Delaying a completion only removes real-time constraints.
    #[test]
    fn delayed_completions_add_no_violation(load in any_simulated_load(), pick in any::<prop::sample::Index>()) {
        let simulated = simulator::history(load);
        let before = events(&simulated);
        let completions: Vec<usize> = (0..before.len()).filter(|&at| before[at].kind == Kind::Ok).collect();
        prop_assume!(!completions.is_empty());
        let from = completions[pick.index(completions.len())];
        let process = before[from].process.clone();
        let rest = before[from + 1..].iter().position(|event| event.process == process);
        let to = rest.map_or(before.len() - 1, |rest| from + rest);
        let mut after = before.clone();
        let mut moved = after.remove(from);
        moved.time = before[to].time;
        after.insert(to, moved);
        for level in LEVELS {
            let (was, is) = (is_invalid(&simulated, level), is_invalid(&list_append_history(after.clone()), level));
            prop_assert!(was || !is, "{}", level);
        }
    }

    /// Uncertain real-time order only removes constraints.
    #[test]
    fn ties_and_clock_errors_add_no_violation(load in any_simulated_load(), error in 0u64..20) {
        let simulated = simulator::history(load);
        let mut loose = simulated.clone();
        let params = &mut loose.header.params;
        params.insert("ties".to_owned(), json!("concurrent"));
        params.insert("clock_error_ms".to_owned(), json!(error as f64 / 1e3));
        for level in LEVELS {
            prop_assert!(is_invalid(&simulated, level) || !is_invalid(&loose, level), "{}", level);
        }
    }

    /// A history that satisfies a level satisfies every level that it implies.
    #[test]
    fn stronger_levels_reject_more_histories(load in any_simulated_load()) {
        let simulated = simulator::history(load);
        let verdicts: Vec<bool> = LEVELS[2..].iter().map(|level| is_invalid(&simulated, level)).collect();
        prop_assert!(verdicts.is_sorted(), "{:?}", verdicts);
    }

    /// Concurrent checks give a byte-identical result.
    #[test]
    fn concurrent_checks_give_identical_results(load in any_simulated_load()) {
        let simulated = simulator::history(load);
        let result_json = |history: &History| serde_json::to_string(&check_at_level(history, "strict-serializable")).expect("JSON");
        let alone = result_json(&simulated);
        let at_once: Vec<String> = std::thread::scope(|scope| {
            let running: Vec<_> = (0..4).map(|_| scope.spawn(|| result_json(&simulated))).collect();
            running.into_iter().map(|thread| thread.join().expect("no panic")).collect()
        });
        prop_assert!(at_once.iter().all(|other| *other == alone));
        prop_assert_eq!(result_json(&simulator::history(load)), alone);
    }
}

/// Many readers and many unobserved appends must not produce a quadratic number of edges.
#[test]
fn unobserved_appends_need_linearly_many_edges() {
    let count = 20_000u64;
    let mut events = Vec::new();
    let mut commit = |invoked: Value, completed: Value| {
        for (kind, value) in [(Kind::Invoke, invoked), (Kind::Ok, completed)] {
            let time = events.len() as u64;
            events.push(Event::new(time, Process::Number(1), kind, "txn", value));
        }
    };
    for element in 0..count {
        commit(json!([["r", "x", null]]), json!([["r", "x", []]]));
        let update = |read: Value| json!([["r", "y", read], ["append", "y", element]]);
        commit(update(Value::Null), update(json!([])));
    }
    for element in 0..count {
        let append = json!([["append", "x", element]]);
        commit(append.clone(), append);
    }
    let simulated = list_append_history(events);
    let found = check_at_level(&simulated, "strict-serializable");
    assert!(found.counted("dependencies").expect("a count") < 20 * count);
    assert_eq!(found.verdict, Verdict::Invalid);
    // All transactions on y updated the same version; those on x are in session order.
    assert_eq!(found.counted_of("lost-update", "anomalies"), Some(1));
    assert_eq!(found.counted_of("G2-item", "anomalies"), Some(1));
}
