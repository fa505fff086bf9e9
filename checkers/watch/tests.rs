//! A valid and an invalid stream for each watch guarantee.

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, Verdict, script};

fn check_script(text: &str) -> CheckResult {
    WATCH.check(&script::history("watch", text), &Budget::unlimited())
}

const STREAM: &str = r#"
    param committed_revisions [10,11,12,13]
    1 w event - {"revision":10}
    2 w event - {"revision":11,"key":"a"}
    3 w event - {"revision":11,"key":"b"}
    4 w event - {"revision":12}"#;

#[test]
fn gaps_reordering_and_duplicates_are_reported() {
    let good = check_script(STREAM);
    assert_valid(&good);
    assert_eq!(good.counted("missing_at_end"), Some(1));
    for (from, to, count) in [
        ("11,", "9,", "out_of_order"),
        ("\"b\"", "\"a\"", "repeated"),
        ("12}", "13}", "gaps"),
    ] {
        let bad = check_script(&STREAM.replace(from, to));
        assert_eq!(bad.verdict, Verdict::Invalid, "{count}");
        assert!(bad.counted(count) > Some(0), "{count}");
    }
}

/// For each guarantee: a valid stream, and an edit that violates only that guarantee.
#[test]
fn each_guarantee_is_violated_independently() {
    let commits = "param committed_revisions [10,11,12,13]";
    for (guarantee, count, valid, from, to) in [
        (
            "ordered",
            "out_of_order",
            "1 w event - {\"revision\":12}\n2 w event - {\"revision\":13}",
            "13",
            "11",
        ),
        (
            "unique",
            "repeated",
            "1 w event - {\"revision\":10,\"key\":\"a\"}\n2 w event - {\"revision\":10,\"key\":\"b\"}",
            "b",
            "a",
        ),
        (
            "reliable",
            "gaps",
            "1 w event - {\"revision\":10}\n2 w event - {\"revision\":11}",
            "11",
            "12",
        ),
        (
            "atomic",
            "split",
            "1 w event - {\"events\":[{\"revision\":10,\"key\":\"a\"},{\"revision\":11,\"key\":\"b\"}]}\n2 w event - {\"events\":[{\"revision\":12,\"key\":\"a\"}]}",
            "12",
            "11",
        ),
        (
            "resumable",
            "not_resumed",
            "1 w event - {\"revision\":10}\n2-3 w watch - {\"from\":11} -> null\n4 w event - {\"revision\":11}",
            "{\"revision\":11",
            "{\"revision\":12",
        ),
        (
            "bookmarkable",
            "progress_wrong",
            "1 w event - {\"revision\":10}\n2 w progress - {\"revision\":10}\n3 w event - {\"revision\":11}",
            "progress - {\"revision\":10",
            "progress - {\"revision\":11",
        ),
        (
            "filtered",
            "not_asked_for",
            "1-2 w watch - {\"from\":10,\"prefix\":\"a/\",\"filter\":\"noput\"} -> null\n3 w event - {\"revision\":10,\"key\":\"a/b\",\"type\":\"delete\"}",
            "key\":\"a/b",
            "key\":\"b/b",
        ),
        (
            "prev-kv",
            "prev_wrong",
            "1 w event - {\"revision\":10,\"key\":\"a\",\"value\":1}\n2 w event - {\"revision\":11,\"key\":\"a\",\"value\":2,\"prev\":1}",
            "prev\":1",
            "prev\":7",
        ),
        (
            "is-create",
            "create_wrong",
            "1 w event - {\"revision\":10,\"key\":\"a\",\"value\":1}\n2 w event - {\"revision\":11,\"key\":\"a\",\"value\":2,\"create\":false}",
            "create\":false",
            "create\":true",
        ),
    ] {
        let good = check_script(&format!("{commits}\n{valid}"));
        assert_eq!(good.verdict, Verdict::Valid, "{guarantee}: {good:?}");
        let bad = check_script(&format!("{commits}\n{}", valid.replacen(from, to, 1)));
        assert_eq!(bad.verdict, Verdict::Invalid, "{guarantee}");
        let summary = violation_summary(&bad);
        let expected = format!("which violates {guarantee}: \"");
        assert!(summary.contains(&expected), "{summary}");
        for broken in &GUARANTEES {
            let counted = bad.counted(broken.counted) > Some(0);
            assert_eq!(counted, broken.counted == count, "{guarantee}: {bad:?}");
        }
    }
}

#[test]
fn a_stream_of_one_key_may_skip_revisions_of_other_keys() {
    let text = r#"
        1-2 p put a 1 -> {"revision":10}
        3-4 p put b 1 -> {"revision":11}
        5-6 p put a 2 -> {"revision":12}
        7-8 p put a 3 -> {"revision":13}
        9 w event a {"revision":10}
        10 w event a {"revision":12}
        11 w event a {"revision":13}"#;
    assert_valid(&check_script(text));
    assert_invalid(&check_script(
        &text.replace("10 w event a {\"revision\":12}\n", "\n"),
    ));
}

#[test]
fn polled_messages_form_a_stream() {
    let text = r#"
        param committed_revisions [10,11,12,13]
        1-2 w watch - {"from":10} -> null
        3-4 w poll - null -> [{"events":[{"revision":10},{"revision":11}]},{"progress":11}]
        5-6 w poll - null -> [{"events":[{"revision":12}]},{"oldest":14}]"#;
    assert_valid(&check_script(text));
    for (from, to, count) in [
        (r#"{"revision":10},"#, "", "not_resumed"),
        (r#""progress":11"#, r#""progress":12"#, "progress_wrong"),
        (":12", ":13", "gaps"),
        (":12", ":10", "out_of_order"),
    ] {
        let bad = check_script(&text.replace(from, to));
        assert_eq!(bad.verdict, Verdict::Invalid, "{count}");
        assert!(bad.counted(count) > Some(0), "{count}");
    }
}

#[test]
fn unexercised_guarantees_are_noted() {
    let notes = check_script(STREAM).notes;
    assert_eq!(
        notes,
        [
            "guarantees not exercised by this history: atomic, resumable, bookmarkable, \
             filtered, prev-kv, is-create, written"
        ]
    );
}

#[test]
fn a_resumed_stream_continues_at_the_requested_revision() {
    let resume = |from: u64, next: u64| {
        check_script(&format!(
            "{STREAM}\n5-6 w watch - {{\"from\":{from}}} -> null\n7 w event - {{\"revision\":{next}}}"
        ))
        .verdict
    };
    assert_eq!(resume(13, 13), Verdict::Valid);
    assert_eq!(resume(11, 11), Verdict::Valid);
    assert_eq!(resume(11, 12), Verdict::Invalid);
    assert_eq!(resume(12, 13), Verdict::Invalid);
}

#[test]
fn a_notification_before_the_start_of_a_watch_is_not_a_gap() {
    let text = r#"
        param committed_revisions [10,11,12,13]
        1-2 w watch - {"from":13} -> null
        3-4 w poll - null -> [{"progress":10},{"events":[{"revision":13}]}]"#;
    let found = check_script(text);
    assert_eq!(found.counted("gaps"), Some(0));
    let summary = violation_summary(&found);
    assert!(
        summary.starts_with(
            "Wrong progress notification: w watched from revision 13, and got a notification for \
             the earlier revision 10"
        ),
        "{summary}"
    );
    let old_event = check_script(&text.replace(r#""revision":13"#, r#""revision":11"#));
    assert_eq!(old_event.counted("not_resumed"), Some(1));
}

fn check_completed_run(text: &str) -> CheckResult {
    let mut history = script::history("watch", text);
    history.header = history.header.clone().with_end();
    WATCH.check(&history, &Budget::unlimited())
}

#[test]
fn a_watch_may_deliver_the_puts_of_probes() {
    for (change, is_valid) in [
        (r#""key":"2100000000","value":7"#, true),
        (r#""key":2100000015,"value":7"#, true),
        (r#""key":2100000016,"value":7"#, false),
        (r#""key":2100000000,"type":"delete""#, false),
    ] {
        let checked = check_completed_run(&format!(
            r#"1-2 p write a 1 -> {{"revision":10}}
            3 w event - {{"revision":10,"key":"a","value":1}}
            4 w event - {{"revision":11,{change}}}"#
        ));
        if is_valid {
            assert_valid(&checked)
        } else {
            assert_eq!(checked.counted("unwritten"), Some(1), "{change}")
        }
    }
}

#[test]
fn in_a_run_each_event_matches_a_write() {
    let text = r#"
        1-2 p write a 1 -> {"revision":10}
        3-4 q write a 2 -> info timeout
        5-6 p write a null -> {"revision":12}
        7-8 p write b 3 -> fail refused
        9 w event - {"revision":10,"key":"a","value":1}
        10 w event - {"revision":11,"key":"a","value":2}
        11 w event - {"revision":12,"key":"a","type":"delete"}"#;
    assert_valid(&check_completed_run(text));
    for (from, to) in [
        (r#""value":1"#, r#""value":7"#),
        (r#""a","value":1"#, r#""b","value":1"#),
        (r#""value":1"#, r#""type":"delete""#),
        (r#""value":2"#, r#""value":1"#),
        (r#""a","value":2"#, r#""b","value":3"#),
        (r#""type":"delete""#, r#""value":1"#),
    ] {
        let changed = text.replace(from, to);
        assert_eq!(
            check_completed_run(&changed).counted("unwritten"),
            Some(1),
            "{to}"
        );
        assert_eq!(check_script(&changed).verdict, Verdict::Valid, "{to}");
    }
    for field in [r#","key":"a""#, r#","value":1"#, r#","type":"delete""#] {
        let verdict = check_completed_run(&text.replace(field, ""))
            .verdict
            .describe();
        assert!(verdict.contains("is a put without a `value`"), "{verdict}");
    }
}

#[test]
fn in_a_run_successive_writes_get_higher_revisions() {
    let text = r#"
        1-4 p write a 1 -> {"revision":10}
        2-5 q write b 2 -> {"revision":9}
        6-7 q write a 3 -> {"revision":11}
        8 w event - {"revision":10,"key":"a","value":1}"#;
    assert_valid(&check_completed_run(text));
    assert_eq!(
        violation_summary(&check_completed_run(&text.replace(":11", ":10"))),
        "Reused revision: a write got revision 10 after revision 10 was acknowledged"
    );
}

#[test]
fn a_run_with_a_silent_watch_does_not_pass() {
    let marker = r#"[{"events":[{"revision":11,"key":"a","value":0}]}]"#;
    let run = |from: u64, first: &str, second: &str, rest: &str| {
        let text = format!(
            r#"1-2 p write a 1 -> {{"revision":10}}
            3-4 v watch - {{"from":10}} -> null @n1
            3-4 w watch - {{"from":{from}}} -> null @n2
            5-6 v poll - null -> [{{"events":[{{"revision":10,"key":"a","value":1}}]}}]
            7-8 p write a 0 -> {{"revision":11}}
            9-10 v poll - null -> {first}
            9-10 w poll - null -> {second}
            {rest}"#
        );
        check_completed_run(&text).verdict.describe()
    };
    let replaced = r#"11-12 w watch - {"from":11} -> null @n3"#;
    for rest in ["", replaced] {
        let verdict = run(11, marker, "fail empty", rest);
        assert!(
            verdict.contains("watch of w on n2 stayed open"),
            "{verdict}"
        );
    }
    for second in [marker, "fail no-watch", r#"[{"oldest":11}]"#] {
        assert_eq!(run(11, marker, second, ""), "valid", "{second}");
    }
    assert_eq!(run(12, marker, "fail empty", ""), "valid");
    let none = run(11, "fail no-watch", "fail no-watch", "");
    assert!(none.contains("no watch delivered revision 11"), "{none}");
}
