//! Tests of reads at old revisions, and of the uniqueness of revisions.

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, script};

const WRITES: &str = r#"1-2 p write a 1 -> {"revision":10}
    3-4 p write b 2 -> {"revision":11}
    5-6 p write a null -> {"revision":13}
    7-8 p write-read-at a {"value":4,"revision":11} -> {"revision":14,"value":1}
    9 w event - {"revision":10,"key":"a","value":1}"#;

fn check_run(more: &str) -> CheckResult {
    let mut history = script::history("watch", &format!("{WRITES}\n{more}"));
    history.header = history.header.clone().with_end();
    WATCH.check(&history, &Budget::unlimited())
}

fn check_read(revision: u64, value: &str, more: &str) -> CheckResult {
    let read = format!(r#"20-21 r read-at a {{"revision":{revision}}} -> {{"value":{value}}}"#);
    check_run(&format!("{read}\n{more}"))
}

#[test]
fn an_old_read_must_return_the_value_at_its_revision() {
    for (revision, expected) in [(9, "null"), (10, "1"), (12, "1"), (13, "null"), (14, "4")] {
        for value in ["null", "1", "2", "4"] {
            if value == expected {
                assert_valid(&check_read(revision, value, ""))
            } else {
                assert_invalid(&check_read(revision, value, ""))
            }
        }
    }
    assert_eq!(
        violation_summary(&check_read(13, "1", "")),
        "Wrong value at an old revision: r read 1 for key a at revision 13, but revision 13 had deleted it"
    );
}

#[test]
fn an_indeterminate_write_explains_a_read_only_where_it_fits() {
    let unknown = "3-4 q write a 3 -> info timeout";
    assert_valid(&check_read(12, "3", unknown));
    assert_valid(&check_read(12, "1", unknown));
    assert_invalid(&check_read(11, "3", unknown));
    assert_invalid(&check_read(12, "3", "30-31 q write a 3 -> info timeout"));
}

#[test]
fn the_read_of_a_transaction_is_checked() {
    let txn = r#"20-21 q write-read-at a {"value":5,"revision":10} -> {"revision":15,"value":1}"#;
    assert_valid(&check_run(txn));
    assert_invalid(&check_run(&txn.replace(":1}", ":5}")));
}

#[test]
fn a_refused_transaction_must_have_no_effect() {
    let txn = |outcome| format!(r#"3-4 q write-read-at a {{"value":3,"revision":2}} -> {outcome}"#);
    let event = r#"10 v event - {"revision":12,"key":"a","value":3}"#;
    let with_event = |outcome| check_run(&format!("{}\n{event}", txn(outcome)));
    assert_valid(&with_event("info timeout"));
    assert!(violation_summary(&with_event("fail compacted")).starts_with("Unwritten event"));
    assert_invalid(&check_read(12, "3", &txn("fail compacted")));
}

#[test]
fn concurrent_writes_must_not_share_a_revision() {
    let concurrent = r#"3-4 q write c 9 -> {"revision":11}"#;
    assert_eq!(
        violation_summary(&check_run(concurrent)),
        "Reused revision: two writes got revision 11"
    );
}

#[test]
fn a_reused_revision_is_reported_before_what_a_watcher_saw() {
    let more = r#"20-21 p write a 5 -> {"revision":14}
        22 w event - {"revision":14,"key":"a","value":5}"#;
    assert!(violation_summary(&check_run(more)).contains("a write got revision 14"));
}
