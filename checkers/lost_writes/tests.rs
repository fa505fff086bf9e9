//! Lost and unexpected values in small histories.

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, Verdict, script};

fn check_script(text: &str) -> CheckResult {
    LOST_WRITES.check(&script::history("set", text), &Budget::unlimited())
}

const SET: &str = r#"
    0-1 A add - 1 -> 1
    2-3 B add - 2 -> 2
    4-5 B add - 3 -> fail refused
    6-7 B add - 4 -> info timeout
    10-11 R final-read - null -> [1,2,4] @n1
    12-13 R final-read - null -> [1,2] @n2"#;

#[test]
fn an_acknowledged_element_that_is_missing_is_reported() {
    let good = check_script(SET);
    assert_valid(&good);
    assert_eq!(good.counted("recovered"), Some(1));
    let bad = check_script(&SET.replace("[1,2] @n2", "[1] @n2"));
    assert_eq!(bad.counted("lost_on_a_node"), Some(1));
    assert_eq!(
        violation_summary(&bad),
        "Lost write: the write of 2 was acknowledged to B and is missing from the final read on n2"
    );
    let gone = check_script(&SET.replace("1,2", "1"));
    assert_eq!(gone.counted("lost"), Some(1));
    let phantom = check_script(&SET.replace("[1,2] @n2", "[1,2,9] @n2"));
    assert_invalid(&phantom);
    assert_eq!(phantom.counted("unexpected"), Some(1));
}

#[test]
fn an_element_whose_add_failed_is_a_violation_in_a_run() {
    let text = SET.replace("[1,2] @n2", "[1,2,3] @n2");
    let check_run = |text: &str| {
        let mut history = script::history("set", text);
        history.header = history.header.clone().with_end();
        LOST_WRITES.check(&history, &Budget::unlimited())
    };
    assert_eq!(
        violation_summary(&check_run(&text)),
        "Final read on n2 returned 3, although its add failed"
    );
    assert_valid(&check_run(SET));
    assert_valid(&check_run(&format!("param fails \"uncertain\"\n{text}")));
    // An imported history keeps the verdict of its own tool.
    let imported = check_script(&text);
    assert_valid(&imported);
    assert_eq!(imported.counted("failed_but_present"), Some(1));
}

/// A node that was recently stalled may not have received every write yet.
#[test]
fn a_lagging_node_may_catch_up_before_its_last_final_read() {
    let late = SET.replace("[1,2] @n2", "[1] @n2");
    assert_invalid(&check_script(&late));
    let stopped = r#"13 observer host - {"why":"stopped","from_ns":8000000,"until_ns":13000000}"#;
    assert!(matches!(
        check_script(&format!("{late}\n{stopped}")).verdict,
        Verdict::Unknown(Reason::Host(_))
    ));
    let then = |value: &str| format!("{late}\n14-15 R final-read - null -> {value} @n2");
    assert_valid(&check_script(&then("[1,2]")));
    assert_invalid(&check_script(&then("[2]")));
}

#[test]
fn the_verdict_is_unknown_without_a_final_read() {
    let text = SET.split("10-11").next().unwrap();
    assert_inconclusive(&check_script(text));
}

#[test]
fn a_possibly_removed_element_may_be_missing() {
    let text = "0-1 A add - 7 -> 7\n2-3 B remove - 7 -> info timeout\n8-9 A read - null -> []";
    assert_valid(&check_script(text));
    let failed = text.replace("info timeout", "fail refused");
    assert_invalid(&check_script(&failed));
    let removed = text.replace("info timeout", "7");
    assert_valid(&check_script(&removed));
    let again = removed + "\n4-5 A add - 7 -> 7";
    assert_invalid(&check_script(&again));
    // A removal that names no element may have removed this one.
    let any = text.replace("remove - 7", "remove - null");
    assert_valid(&check_script(&any));
}

#[test]
fn an_overwritten_register_value_in_a_final_read_is_reported() {
    let text = r#"
        0-1 A write x 1 -> 1
        2-3 B write x 2 -> 2
        10-11 R final-read x null -> 2 @n1
        12-13 R final-read x null -> 2 @n2"#;
    assert_valid(&check_script(text));
    let bad = check_script(&text.replace("2 @n2", "1 @n2"));
    assert_invalid(&bad);
    assert_eq!(bad.counted("lost"), Some(1));
    assert_invalid(&check_script(&text.replace("2 @n2", "null @n2")));
    assert_eq!(
        check_script(&text.replace("2 @n2", "7 @n2")).counted("unexpected"),
        Some(1)
    );
    // A write invoked after the read does not explain it.
    let later = text.replace("2 @n2", "1 @n2") + "\n20-21 C write x 1 -> info timeout";
    assert_invalid(&check_script(&later));
    // Concurrent writes may take effect in either order.
    assert_valid(&check_script(
        &text.replace("2-3", "0-3").replace("2 @n2", "1 @n2"),
    ));
    let maps = text.replace("x null -> 2 @n", "- null -> {\"x\":2} @n");
    assert_valid(&check_script(&maps));
    assert_invalid(&check_script(
        &maps.replace("{\"x\":2} @n2", "{\"x\":1} @n2"),
    ));
}

#[test]
fn lost_and_unexpected_values_are_both_listed() {
    let history = script::history("set", &SET.replace("[1,2] @n2", "[1,9] @n2"));
    let all = LOST_WRITES.violations(&history, &Budget::unlimited());
    assert_eq!(all.len(), 2);
    assert!(all[0].summary.starts_with("Lost write: the write of 2"));
    assert!(all[1].summary.starts_with("Final read on n2 returned 9"));
}

#[test]
fn a_lost_write_names_the_servers_that_lack_it() {
    let register = "0-1 A write x 1 -> 1
        2-3 A write x 2 -> 2
        4-5 R final-read x null -> 1 @n1
        6-7 R final-read x null -> 1 @n2";
    for (text, summary, note) in [
        (
            SET.replace("1,2", "1"),
            "on n1 and n2",
            "server that was read",
        ),
        (SET.replace("[1,2]", "[1]"), "on n2", "unlike on n1"),
        (
            register.to_owned(),
            "n1 and n2 returned the older 1",
            "was read",
        ),
    ] {
        let history = script::history("set", &text);
        let shown = LOST_WRITES
            .check(&history, &Budget::unlimited())
            .counterexample
            .unwrap();
        assert!(shown.summary.ends_with(summary), "{shown:?}");
        assert!(shown.rows.last().unwrap().note.ends_with(note), "{shown:?}");
    }
}
