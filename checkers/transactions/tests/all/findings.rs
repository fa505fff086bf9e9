//! The anomaly, transactions and cycle that reports read from a counterexample.

use transactions::Finding;
use verdict::{Budget, Violation};

use super::{checker_named, script};

/// Checks concurrent transactions, given as their micro-operations with results.
fn counterexample(checker: &str, level: &str, txns: &[&str]) -> Violation {
    let lines = txns.iter().enumerate();
    let lines = lines.map(|(process, mops)| format!("0-9 {process} txn - {mops} -> {mops}\n"));
    let text = format!("param level \"{level}\"\n{}", lines.collect::<String>());
    let history = script::history(checker, &text);
    let checker = checker_named(checker).expect("a checker");
    let checked = verdict::run(checker, &history, &Budget::unlimited());
    checked.counterexample.expect("a violation")
}

#[test]
fn every_transaction_of_a_cycle_has_a_row_and_every_edge_a_kind() {
    let cases: [(&str, &str, &[&str], &str, &str); 6] = [
        (
            "append",
            "serializable",
            &[
                r#"[["append",1,1],["append",2,2]]"#,
                r#"[["append",1,2],["append",2,1]]"#,
                r#"[["r",1,[1,2]],["r",2,[1,2]]]"#,
            ],
            "G0",
            "ww ww",
        ),
        (
            "append",
            "cursor-stability",
            &[
                r#"[["r",1,[]],["append",1,1]]"#,
                r#"[["r",1,[]],["append",1,2]]"#,
                r#"[["r",1,[1,2]]]"#,
            ],
            "lost-update",
            "rw rw",
        ),
        (
            "append",
            "cursor-stability",
            &[
                r#"[["append",1,1]]"#,
                r#"[["r",1,[]],["append",1,2]]"#,
                r#"[["r",1,[1,2]]]"#,
            ],
            "lost-update",
            "rw ww",
        ),
        (
            "wr",
            "read-atomic",
            &[r#"[["w",1,1],["w",2,1]]"#, r#"[["r",1,null],["r",2,1]]"#],
            "fractured-read",
            "rw visible",
        ),
        (
            "wr",
            "read-atomic",
            &[
                r#"[["w",1,1],["w",2,1]]"#,
                r#"[["w",1,2],["w",2,2]]"#,
                r#"[["r",1,1],["r",2,2]]"#,
            ],
            "fractured-read",
            "ww ww",
        ),
        (
            "wr",
            "serializable",
            &[r#"[["r",1,null],["w",2,1]]"#, r#"[["r",2,null],["w",1,1]]"#],
            "G2-item",
            "rw rw",
        ),
    ];
    for (checker, level, txns, anomaly, kinds) in cases {
        let found = counterexample(checker, level, txns);
        let finding = Finding::of(&found).expect("an anomaly");
        let mut labels: Vec<&str> = finding.cycle.iter().map(|edge| edge.label()).collect();
        labels.sort_unstable();
        assert_eq!((&*finding.anomaly, &*labels.join(" ")), (anomaly, kinds));
        let names = Vec::from_iter(
            found
                .rows
                .iter()
                .filter_map(|row| row.transaction.as_deref()),
        );
        for edge in &finding.cycle {
            assert!(names.contains(&edge.source().0), "{found:?}");
        }
    }
}

#[test]
fn numeric_keys_and_elements_are_named() {
    let found = counterexample("append", "serializable", &[r#"[["r",1,[3]]]"#]);
    assert_eq!(
        found.summary,
        "garbage-read: T1 read element 3 in key 1, which no transaction appended"
    );
    let finding = Finding::of(&found).expect("an anomaly");
    assert!(finding.cycle.is_empty());
    assert_eq!(finding.weakest_levels, ["read-committed"]);
}
