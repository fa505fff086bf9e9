//! One kind of violation does not hide another.

use checkers::{Budget, Verdict, find, run};
use testing::script;

fn assert_violation_kinds(name: &str, text: &str, kinds: &[&str]) {
    let (checker, budget) = (find(name).unwrap(), Budget::unlimited());
    let history = script::history("", text);
    let found = run(checker, &history, &budget);
    assert_eq!(found.verdict, Verdict::Invalid, "{name}");
    let all = found
        .counterexample
        .into_iter()
        .chain(checker.violations(&history, &budget));
    let mut summaries: Vec<String> = all.map(|one| one.summary).collect();
    summaries.sort();
    summaries.dedup();
    assert_eq!(summaries.len(), kinds.len(), "{name}: {summaries:?}");
    for kind in kinds {
        assert!(
            summaries.iter().any(|summary| summary.contains(kind)),
            "{name}: {summaries:?}"
        );
    }
}

const STALE: &str = "0-1 A write x 1 -> 1\n2-3 A write x 2 -> 2\n4-5 A read x null -> 1";

#[test]
fn a_stale_read_does_not_hide_a_broken_cas() {
    assert_violation_kinds("linearizable", STALE, &["read by A"]);
    let both = format!("{STALE}\n6-9 B cas x [2,3] -> [2,3]\n7-8 C cas x [2,4] -> [2,4]");
    assert_violation_kinds("linearizable", &both, &["read by A", "cas of"]);
}

#[test]
fn an_unwritten_value_does_not_hide_a_stale_read() {
    let both = format!("{STALE}\n6-7 B read y null -> 9");
    for name in ["linearizable", "read-your-writes", "causal", "sequential"] {
        assert_violation_kinds(name, &both, &["nobody wrote", "read"]);
    }
}

#[test]
fn a_lost_element_does_not_hide_other_violations() {
    let text = "0-1 A add - 1 -> 1\n2-3 A add - 2 -> 2\n4-5 B read - null -> [2,2,9]";
    assert_violation_kinds("set-full", text, &["Lost", "Duplicate", "Unexpected"]);
}

#[test]
fn a_duplicate_delivery_does_not_hide_other_violations() {
    let text = "0-1 A enqueue - 1 -> 1\n2-3 A enqueue - 2 -> 2\n4-5 B drain - null -> [2,2,9]";
    assert_violation_kinds("queue", text, &["Duplicate", "Unexpected"]);
    assert_violation_kinds("total-queue", text, &["Lost", "Duplicate", "Unexpected"]);
}

#[test]
fn a_lost_message_does_not_hide_a_duplicate() {
    let text = r#"0-1 A send - [["send","x","a"]] -> [["send","x",[0,"a"]]]
        2-3 A send - [["send","x","b"]] -> [["send","x",[1,"b"]]]
        4-5 C poll - [["poll"]] -> [["poll",{"x":[[1,"b"],[2,"b"]]}]]"#;
    assert_violation_kinds("message-log", text, &["Lost message", "Duplicate message"]);
}

#[test]
fn a_missing_event_does_not_hide_a_duplicate() {
    let text = r#"param committed_revisions [10,11,12]
        1 w event - {"revision":10}
        2 w event - {"revision":12}
        3 w event - {"revision":12}"#;
    assert_violation_kinds("watch", text, &["Missing event", "Duplicate event"]);
}

#[test]
fn an_aborted_read_does_not_hide_a_cycle() {
    for (name, write, seen) in [("append", "append", "[1]"), ("wr", "w", "1")] {
        let text = r#"0-1 A txn - [["W",9,1]] -> fail refused
            2-3 A txn - [["r",9,null]] -> [["r",9,SEEN]]
            4-7 B txn - [["W",1,1],["r",2,null]] -> [["W",1,1],["r",2,SEEN]]
            5-8 C txn - [["W",2,1],["r",1,null]] -> [["W",2,1],["r",1,SEEN]]"#;
        let text = text.replace('W', write).replace("SEEN", seen);
        assert_violation_kinds(name, &text, &["G1a", "G1c"]);
    }
}
