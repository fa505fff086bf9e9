//! Published transaction bugs, as list-append histories.

use verdict::{Budget, CheckResult, Reason, Verdict};

use crate::oracles::appends::with_level;
use crate::{Append, script};

fn check_at_level(level: &str, text: &str) -> CheckResult {
    let text = format!("param level \"{level}\"\n{text}");
    let history = script::history("append", &text);
    verdict::run(&Append, &history, &Budget::unlimited())
}

#[track_caller]
fn assert_verdict(level: &str, text: &str, expected: Verdict) {
    assert_eq!(check_at_level(level, text).verdict, expected, "{level}");
}

fn assert_malformed(text: &str, expected: &str) {
    match check_at_level("strict-serializable", text).verdict {
        Verdict::Unknown(Reason::Coverage(why)) => assert!(why.contains(expected), "{why}"),
        other => panic!("expected unknown, got {other:?}"),
    }
}

/// elle#21: a cycle with a session edge is a violation only at levels that enforce session order.
#[test]
fn session_order_applies_only_where_required() {
    let text = r#"
        0-1 A txn - [["r","x",null],["append","y",1]] -> [["r","x",[1]],["append","y",1]]
        0-1 B txn - [["r","y",null]] -> [["r","y",[1]]]
        2-3 B txn - [["append","x",1]] -> [["append","x",1]]"#;
    for (level, verdict) in [
        ("serializable", Verdict::Valid),
        ("causal-cerone", Verdict::Valid),
        ("strong-session-read-committed", Verdict::Invalid),
        ("strong-session-serializable", Verdict::Invalid),
        ("strict-serializable", Verdict::Invalid),
    ] {
        assert_verdict(level, text, verdict);
    }
    for level in ["read-committed", "read-atomic", "causal-cerone"] {
        let counting = format!("param session_order \"always\"\n{text}");
        assert_verdict(level, &counting, Verdict::Invalid);
    }
}

/// elle#20, elle-cli#7: a transaction without a process has its own session.
#[test]
fn transactions_without_a_process_have_separate_sessions() {
    let text = "{:type :invoke, :f :txn, :value [[:append :x 1]]}
        {:type :ok, :f :txn, :value [[:append :x 1]]}
        {:type :invoke, :f :txn, :value [[:r :x nil]]}
        {:type :ok, :f :txn, :value [[:r :x []]]}";
    let verdict = |level: &str| {
        let read = history::read_bytes(text.as_bytes()).expect("a history");
        let history = with_level(&read.history, level);
        verdict::run(&Append, &history, &Budget::unlimited()).verdict
    };
    assert_eq!(verdict("strong-session-serializable"), Verdict::Valid);
    assert_eq!(verdict("strict-serializable"), Verdict::Invalid);
}

/// elle-cli#47, adapted to lists: a history can be serializable but violate session order.
#[test]
fn serializable_history_may_violate_session_order() {
    let text = r#"
        0-1 P1 txn - [["append","x",1]] -> [["append","x",1]]
        2-3 P2 txn - [["append","x",2]] -> [["append","x",2]]
        4-5 P1 txn - [["r","x",null]] -> [["r","x",[2]]]
        6-7 P2 txn - [["r","x",null]] -> [["r","x",[2,1]]]"#;
    assert_verdict("serializable", text, Verdict::Valid);
    for level in ["strong-session-serializable", "strict-serializable"] {
        assert_verdict(level, text, Verdict::Invalid);
    }
}

/// elle#8, with lists: a read of an element that no transaction appended.
#[test]
fn garbage_read_is_reported() {
    let text = r#"
        0-1 A txn - [["append","x",1]] -> [["append","x",1]]
        2-3 A txn - [["r","x",null]] -> [["r","x",[1,2]]]"#;
    assert_verdict("read-committed", text, Verdict::Invalid);
    let found = check_at_level("strict-serializable", text);
    let summary = found.counterexample.expect("a counterexample").summary;
    assert!(
        summary.contains("which no transaction appended"),
        "{summary}"
    );
}

/// maelstrom#57: a completion that omits micro-operations is malformed.
#[test]
fn completion_with_missing_micro_operations_is_rejected() {
    let text = r#"0-1 A txn - [["r","a",null],["append","b",1]] -> [["r","a",null]]"#;
    assert_malformed(text, "event 0");
}

/// yugabyte/jepsen#53: a transaction reads its own appends in program order.
#[test]
fn own_appends_are_read_in_program_order() {
    let text = r#"0-1 A txn - [["r","x",null],["append","x",1],["append","x",2],["r","x",null]] -> [["r","x",null],["append","x",1],["append","x",2],["r","x",[1,2]]]"#;
    assert_verdict("strict-serializable", text, Verdict::Valid);
    let reversed = text.replace("[1,2]", "[2,1]");
    assert_verdict("read-atomic", &reversed, Verdict::Invalid);
}

/// dbcop: a transaction may append again after reading its own append.
#[test]
fn append_after_reading_own_append_is_valid() {
    let text = r#"
        0-1 A txn - [["append","a",1],["r","a",null],["append","a",2]] -> [["append","a",1],["r","a",[1]],["append","a",2]]
        2-3 B txn - [["r","a",null]] -> [["r","a",[1,2]]]"#;
    for level in [
        "read-committed",
        "monotonic-atomic-view",
        "cursor-stability",
        "read-atomic",
        "causal",
        "snapshot-isolation",
        "strict-serializable",
    ] {
        assert_verdict(level, text, Verdict::Valid);
    }
}

/// An element that is appended twice has no unique writer; the error names both appends.
#[test]
fn elements_must_be_distinct() {
    let text = r#"
        0-1 A txn - [["append","x",1]] -> [["append","x",1]]
        2-3 A txn - [["append","x",1]] -> [["append","x",1]]
        4-5 A txn - [["r","x",null]] -> [["r","x",[1,1]]]"#;
    assert_malformed(text, "events 0 and 2");
    // An element that is appended once and read twice is an anomaly.
    let once = text.replace(
        "[[\"append\",\"x\",1]] -> [[\"append\",\"x\",1]]\n        4",
        "[] -> []\n        4",
    );
    let found = check_at_level("read-uncommitted", &once);
    assert_eq!(found.verdict, Verdict::Invalid);
    assert_eq!(found.counted_of("duplicate-elements", "anomalies"), Some(1));
}
