//! Tests that simulated register databases with seeded bugs show the expected anomalies, and that
//! correct ones pass: a transaction order is found at each level they provide.

use history::History;
use proptest::prelude::*;
use verdict::{Budget, CheckResult, Reason, Verdict};

use crate::checker_named;
use crate::databases::DATABASES;
use crate::made::cases;
use crate::oracles::appends::with_level;
use crate::script;
use crate::simulator::{self, Database, Load};

fn check_at_level(history: &History, level: &str) -> CheckResult {
    let checker = checker_named("wr").expect("the checker");
    verdict::run(checker, &with_level(history, level), &Budget::unlimited())
}

const SERIALIZABLE: [&str; 4] = [
    "repeatable-read",
    "serializable",
    "strong-session-serializable",
    "strict-serializable",
];

const SNAPSHOTS: [&str; 5] = [
    "cursor-stability",
    "prefix",
    "snapshot-isolation",
    "strong-session-snapshot-isolation",
    "strong-snapshot-isolation",
];

/// Checks that a simulated database satisfies the levels in `satisfied` but none in `violated`.
fn assert_isolation_levels(database: Database, satisfied: &[&str], violated: &[&str]) {
    for (seed, clients) in [(1, 2), (2, 10), (3, 30)] {
        let load = Load {
            seed,
            clients,
            ..Load::of(database, 20_000)
        };
        let simulated = simulator::registers(load);
        for level in satisfied {
            let found = check_at_level(&simulated, level);
            assert_eq!(found.verdict, Verdict::Valid, "{load:?} {level} {found:?}");
        }
        for level in violated {
            let found = check_at_level(&simulated, level);
            assert_eq!(
                found.verdict,
                Verdict::Invalid,
                "{load:?} {level} {found:?}"
            );
            let example = found.counterexample.expect("a counterexample");
            assert!((1..=10).contains(&example.rows.len()), "{example:?}");
        }
    }
}

#[test]
fn a_correct_database_is_valid() {
    assert_isolation_levels(Database::StrictSerializable, &SERIALIZABLE, &[]);
    assert_isolation_levels(Database::StrictSerializable, &SNAPSHOTS, &[]);
}

#[test]
fn snapshot_isolation_is_not_serializable() {
    assert_isolation_levels(Database::SnapshotIsolation, &SNAPSHOTS, &SERIALIZABLE);
}

/// Read-only transactions may read an old snapshot unless real-time order applies.
#[test]
fn stale_reads_violate_strict_serializability() {
    let violated = ["strict-serializable", "strong-snapshot-isolation"];
    assert_isolation_levels(Database::StaleReads, &["read-uncommitted"], &violated);
}

/// An unobserved write can be ordered before the others unless real-time order applies.
#[test]
fn lost_writes_violate_strict_serializability() {
    let violated = ["strict-serializable", "strong-snapshot-isolation"];
    assert_isolation_levels(Database::LostAppends, &[], &violated);
}

#[test]
fn dirty_reads_violate_read_committed() {
    assert_isolation_levels(
        Database::ReadUncommitted,
        &["read-uncommitted"],
        &["read-committed"],
    );
}

/// Two readers see the writes in different orders, and only the reads reveal the version order.
#[test]
fn counterexample_proves_that_no_order_exists() {
    let text = r#"
        0-9 A txn - [["w","x",1],["w","y",1]] -> [["w","x",1],["w","y",1]]
        0-9 B txn - [["w","x",2]] -> [["w","x",2]]
        0-9 C txn - [["w","y",2]] -> [["w","y",2]]
        0-9 D txn - [["r","x",null],["r","y",null]] -> [["r","x",2],["r","y",1]]
        0-9 E txn - [["r","x",null],["r","y",null]] -> [["r","x",1],["r","y",2]]"#;
    for (level, anomaly) in [
        ("prefix", "prefix-violation"),
        ("snapshot-isolation", "no-snapshot-order"),
        ("serializable", "no-serial-order"),
        ("strict-serializable", "no-serial-order"),
    ] {
        let found = check_at_level(&script::history("wr", text), level);
        let example = found.counterexample.expect("a counterexample");
        let cycle = "each would have to be before the next: T1 -rw-> T2 -wr-> T3 -rw-> T4 -wr-> T1";
        assert_eq!(example.summary, format!("{anomaly}: {cycle}"), "{level}");
        let notes: Vec<&str> = example.rows.iter().map(|row| row.note.as_str()).collect();
        let steps = [
            "T5 (A) wrote y = 1, which T1 read, so T5 < T1; it wrote x = 1, which T3 read, so T5 < T3",
            "T4 (B) wrote x = 2, which T1 read, so T4 < T1",
            "T2 (C) wrote y = 2, which T3 read, so T2 < T3",
            "T1 (D) read x = 2 of T4, not x = 1 of T5, which is earlier, so T5 < T4; \
             it read y = 1 of T5, not y = 2 of T2, which is later, so T1 < T2",
            "T3 (E) read y = 2 of T2, not y = 1 of T5, which is earlier, so T5 < T2; \
             it read x = 1 of T5, not x = 2 of T4, which is later, so T3 < T4",
        ];
        assert_eq!(notes, steps, "{level}");
    }
    let causal = check_at_level(&script::history("wr", text), "causal-cerone");
    assert_eq!(causal.verdict, Verdict::Valid);
}

/// An exhausted budget gives `unknown`, and the reason states the progress of the search.
#[test]
fn exhausted_budget_stops_the_order_search() {
    let load = Load {
        clients: 50,
        ..Load::of(Database::StrictSerializable, 20_000)
    };
    let simulated = simulator::registers(load);
    let checker = checker_named("wr").expect("the checker");
    let checked = |steps| {
        let budget = Budget::new(steps, Budget::DEFAULT_BYTES);
        verdict::run(checker, &simulated, &budget).verdict
    };
    let needed = (1..)
        .map(|times| times * 20_000)
        .find(|&steps| checked(steps) == Verdict::Valid);
    let needed = needed.expect("enough steps");
    match checked(needed - 20_000) {
        Verdict::Unknown(Reason::Budget(text)) => {
            assert!(text.contains("step limit reached"), "{text}");
            assert!(text.contains("of 20000"), "{text}");
        }
        other => panic!("expected unknown, got {other:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().cases / 20, ..cases() })]

    /// Every level is decided on small histories too, and stronger levels reject more of them.
    #[test]
    fn stronger_levels_reject_more_histories(
        database in 0usize..5,
        txns in 5u64..200,
        clients in 1u64..20,
        appends_per_key in 2u64..40,
        seed in any::<u64>(),
    ) {
        let database = DATABASES[database];
        let simulated = simulator::registers(Load { database, txns, clients, appends_per_key, seed });
        for levels in [&SERIALIZABLE[1..], &SNAPSHOTS[1..], &["snapshot-isolation", "serializable"][..]] {
            let verdicts = levels.iter().map(|level| check_at_level(&simulated, level).verdict);
            let verdicts: Vec<Verdict> = verdicts.collect();
            let is_decided = |verdict: &Verdict| !matches!(verdict, Verdict::Unknown(_));
            prop_assert!(verdicts.iter().all(is_decided), "{:?}", verdicts);
            prop_assert!(verdicts.is_sorted_by_key(|verdict| *verdict == Verdict::Invalid));
        }
    }
}
