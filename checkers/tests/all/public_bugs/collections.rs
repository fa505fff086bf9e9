//! Bugs reported in other set, queue, counter and stats checkers.

use checkers::Verdict;

use super::{check, linearizability_verdict};

/// jepsen#303: a failed add cannot explain a read, even a concurrent one.
#[test]
fn a_failed_addition_is_not_counted() {
    let text = r#"
        0-9 A read - null -> 1
        1-2 B add - 1 -> fail refused"#;
    assert_eq!(check("counter", text).verdict, Verdict::Invalid);
    let open = text.replace("fail refused", "info timeout");
    assert_eq!(check("counter", &open).verdict, Verdict::Valid);
    let uncertain = format!("param fails \"uncertain\"\n{text}");
    assert_eq!(check("counter", &uncertain).verdict, Verdict::Valid);
}

/// jepsen#303: with unequal increments, checking a read against lower and upper bounds is not
/// enough. Here 1 is within the bounds, but no subset of the increments sums to it.
#[test]
fn a_counter_read_within_bounds_may_still_be_impossible() {
    let text = r#"
        0-9 A read - null -> 1
        1-9 B add - 2 -> 2
        2-9 C add - -2 -> -2"#;
    let found = check("counter", text);
    assert_eq!(found.verdict, Verdict::Invalid);
    let exact = format!("param model \"counter\"\n{text}");
    assert_eq!(linearizability_verdict(&exact), Verdict::Invalid);
}

/// yugabyte/jepsen#135: a duplicate delivery is a violation, unless delivery is at-least-once.
#[test]
fn a_duplicate_delivery_is_valid_only_with_at_least_once() {
    let text = r#"
        0-1 A enqueue - 1 -> 1
        2-3 B dequeue - null -> 1
        4-5 B dequeue - null -> 1"#;
    for name in ["queue", "total-queue"] {
        assert_eq!(check(name, text).verdict, Verdict::Invalid, "{name}");
        let most = format!("param delivery \"at-most-once\"\n{text}");
        assert_eq!(check(name, &most).verdict, Verdict::Invalid, "{name}");
        let least = format!("param delivery \"at-least-once\"\n{text}");
        assert_eq!(check(name, &least).verdict, Verdict::Valid, "{name}");
    }
}

/// jepsen#282: an indeterminate drain may explain missing elements, but not unexpected ones.
#[test]
fn an_indeterminate_drain_makes_missing_elements_unknown() {
    let text = r#"
        0-1 A enqueue - 1 -> 1
        2-3 A enqueue - 2 -> 2
        4-5 B drain - null -> info crashed
        6-7 B drain - null -> [2]"#;
    let found = check("total-queue", text);
    assert_eq!(
        found.verdict.describe(),
        "unknown(1 element is missing, which a crashed dequeue or drain may have taken)"
    );
    assert_eq!(found.counted("lost"), Some(0));
    let all = check("total-queue", &text.replace("[2]", "[1,2]"));
    assert_eq!(all.verdict, Verdict::Valid);
    let strange = check("total-queue", &text.replace("[2]", "[7]"));
    assert_eq!(strange.verdict, Verdict::Invalid);
}

/// scalar-jepsen#222: a run in which almost every operation failed does not pass.
#[test]
fn a_low_success_rate_is_unknown() {
    let mut text = "param min_ok_percent 10\n0-1 A write x 0 -> 0\n".to_owned();
    for time in 1..40 {
        text += &format!("{}-{} A write x 1 -> fail x\n", time * 2, time * 2 + 1);
    }
    assert_eq!(
        check("stats", &text).verdict.describe(),
        "unknown(1 of 40 `write` succeeded, expected at least 10%)"
    );
}
