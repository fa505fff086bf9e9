//! Tests that simulated register databases with seeded bugs show the expected anomalies, and that
//! correct ones pass: a transaction order is found at each level they provide.

use history::History;
use proptest::prelude::*;
use verdict::{Budget, Checked, Reason, Verdict};

use crate::find;
use crate::made::cases;
use crate::oracles::appends::at_level;
use crate::script;
use crate::simulator::{self, Database, Load};

fn check(history: &History, level: &str) -> Checked {
    let checker = find("wr").expect("the checker");
    verdict::run(checker, &at_level(history, level), &Budget::unlimited())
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

/// Checks some thousand transactions of a database: levels that it keeps, and levels that it
/// breaks.
fn is_checked(database: Database, kept: &[&str], broken: &[&str]) {
    for (seed, clients) in [(1, 2), (2, 10), (3, 30)] {
        let load = Load {
            seed,
            clients,
            ..Load::of(database, 20_000)
        };
        let made = simulator::registers(load);
        for level in kept {
            let found = check(&made, level);
            assert_eq!(found.verdict, Verdict::Valid, "{load:?} {level} {found:?}");
        }
        for level in broken {
            let found = check(&made, level);
            assert_eq!(
                found.verdict,
                Verdict::Invalid,
                "{load:?} {level} {found:?}"
            );
            let told = found.counterexample.expect("a counterexample");
            assert!((1..=10).contains(&told.rows.len()), "{told:?}");
        }
    }
}

#[test]
fn a_perfect_database_is_valid() {
    is_checked(Database::StrictSerializable, &SERIALIZABLE, &[]);
    is_checked(Database::StrictSerializable, &SNAPSHOTS, &[]);
}

#[test]
fn snapshot_isolation_is_not_serializable() {
    is_checked(Database::SnapshotIsolation, &SNAPSHOTS, &SERIALIZABLE);
}

/// What only reads may do so as of an earlier moment, if that is all that is asked.
#[test]
fn stale_reads_are_not_strict() {
    let broken = ["strict-serializable", "strong-snapshot-isolation"];
    is_checked(Database::StaleReads, &["read-uncommitted"], &broken);
}

/// A write that nobody ever reads may have been before the others, but for real time.
#[test]
fn lost_writes_are_not_strict() {
    let broken = ["strict-serializable", "strong-snapshot-isolation"];
    is_checked(Database::LostAppends, &[], &broken);
}

#[test]
fn uncommitted_reads_are_not_committed() {
    is_checked(
        Database::ReadUncommitted,
        &["read-uncommitted"],
        &["read-committed"],
    );
}

/// Two that see two writes in different orders, where only reads say which versions were first.
#[test]
fn what_has_no_order_is_told_in_steps() {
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
        let found = check(&script::history("wr", text), level);
        let told = found.counterexample.expect("a counterexample");
        let circle = "each would have to be before the next: T1 < T2 < T3 < T4 < T1";
        assert_eq!(told.summary, format!("{anomaly}: {circle}"), "{level}");
        let notes: Vec<&str> = told.rows.iter().map(|row| row.note.as_str()).collect();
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
    let causal = check(&script::history("wr", text), "causal-cerone");
    assert_eq!(causal.verdict, Verdict::Valid);
}

/// What is not decided within the budget is unknown, and how far an order got is said.
#[test]
fn a_budget_ends_the_search_for_an_order() {
    let load = Load {
        clients: 50,
        ..Load::of(Database::StrictSerializable, 20_000)
    };
    let made = simulator::registers(load);
    let checker = find("wr").expect("the checker");
    let checked = |steps| {
        let budget = Budget::new(steps, Budget::DEFAULT_BYTES);
        verdict::run(checker, &made, &budget).verdict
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

    /// Of small runs too each level is decided, and stronger ones report more.
    #[test]
    fn stronger_levels_report_more(
        database in 0usize..5,
        txns in 5u64..200,
        clients in 1u64..20,
        appends_per_key in 2u64..40,
        seed in any::<u64>(),
    ) {
        let database = [
            Database::StrictSerializable,
            Database::SnapshotIsolation,
            Database::ReadUncommitted,
            Database::StaleReads,
            Database::LostAppends,
        ][database];
        let made = simulator::registers(Load { database, txns, clients, appends_per_key, seed });
        for levels in [&SERIALIZABLE[1..], &SNAPSHOTS[1..], &["snapshot-isolation", "serializable"][..]] {
            let verdicts = levels.iter().map(|level| check(&made, level).verdict);
            let verdicts: Vec<Verdict> = verdicts.collect();
            let is_decided = |verdict: &Verdict| !matches!(verdict, Verdict::Unknown(_));
            prop_assert!(verdicts.iter().all(is_decided), "{:?}", verdicts);
            prop_assert!(verdicts.is_sorted_by_key(|verdict| *verdict == Verdict::Invalid));
        }
    }
}
