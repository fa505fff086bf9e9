//! Checks published bugs in locks, queues, counters and revisions against their models.

use history::{Event, Header, HistoryBuilder, Kind, Process};
use linearizable::Linearizable;
use serde_json::{Value, json};
use verdict::{Budget, Verdict};

use crate::models::check_script;

/// Knossos' mutex has no owners: the model decides whether a non-holder may release.
#[test]
fn release_by_a_non_holder_is_valid_only_without_owners() {
    let text = r#"
        0-1 P1 acquire L null -> null
        2-3 P2 release L null -> null
        4-5 P3 acquire L null -> null"#;
    assert_eq!(check_script("mutex", text).verdict, Verdict::Valid);
    for model in ["owner-aware-mutex", "reentrant-mutex"] {
        let found = check_script(model, text);
        assert_eq!(found.verdict, Verdict::Invalid, "{model}");
        let counterexample = found.counterexample.expect("a counterexample");
        assert_eq!(
            counterexample.summary,
            "key L: P2's release succeeded although its owner never acquired the lock"
        );
    }
}

/// maelstrom#36: the checker ignored indeterminate operations, and assumed that operations take
/// effect in completion order.
#[test]
fn an_indeterminate_or_concurrent_acquire_is_valid() {
    let unanswered = r#"
        0-1 P1 acquire L null -> info timeout
        2-3 P2 acquire L null -> null"#;
    let answered_late = r#"
        0-9 P1 acquire L null -> null
        1-2 P2 acquire L null -> null
        3-4 P2 release L null -> null"#;
    for model in ["mutex", "owner-aware-mutex", "reentrant-mutex", "semaphore"] {
        for text in [unanswered, answered_late] {
            assert_eq!(check_script(model, text).verdict, Verdict::Valid, "{model}");
        }
    }
}

/// jepsen#303: a failed add has no effect, and the set of possible sums is exact.
#[test]
fn a_counter_read_must_be_a_possible_sum() {
    let text = r#"
        0-9 A read - null -> 1
        1-2 B add - 1 -> fail refused"#;
    assert_eq!(check_script("counter", text).verdict, Verdict::Invalid);
    let open = text.replace("fail refused", "info timeout");
    assert_eq!(check_script("counter", &open).verdict, Verdict::Valid);
    let different = r#"
        0-9 A read - null -> 1
        1-9 B add - 2 -> 2
        2-9 C add - -1 -> -1"#;
    assert_eq!(check_script("counter", different).verdict, Verdict::Valid);
    let impossible = different.replace("-1 -> -1", "-2 -> -2");
    assert_eq!(
        check_script("counter", &impossible).verdict,
        Verdict::Invalid
    );
}

/// yugabyte/jepsen#135: a value enqueued once must not be delivered twice.
#[test]
fn a_duplicate_delivery_is_a_violation() {
    let text = r#"
        0-1 A enqueue q 1 -> null
        2-3 B dequeue q null -> 1
        4-5 B dequeue q null -> 1"#;
    for model in ["fifo-queue", "unordered-queue"] {
        let found = check_script(model, text);
        assert_eq!(found.verdict, Verdict::Invalid, "{model}");
        let summary = found.counterexample.expect("a counterexample").summary;
        assert!(summary.contains("delivered the same value"), "{summary}");
    }
}

/// jepsen#282: an indeterminate dequeue may have removed a value, but an empty one did not.
#[test]
fn an_indeterminate_dequeue_may_remove_a_value() {
    let text = r#"
        0-1 A enqueue q 1 -> null
        2-3 A enqueue q 2 -> null
        4-5 B dequeue q null -> info crashed
        6-7 C dequeue q null -> 2
        8-9 C dequeue q null -> null"#;
    for model in ["fifo-queue", "unordered-queue"] {
        assert_eq!(check_script(model, text).verdict, Verdict::Valid, "{model}");
        let answered = text.replace("null -> info crashed", "null -> null");
        assert_eq!(
            check_script(model, &answered).verdict,
            Verdict::Invalid,
            "{model}"
        );
    }
}

/// porcupine#35: revisions determine the order of three concurrent writes.
#[test]
fn revisions_determine_the_order_of_writes() {
    let text = r#"
        0-9 A write k 1 -> {"revision":4}
        0-9 B write k 2 -> {"revision":2}
        0-9 C write k 3 -> {"revision":3}
        10-11 D read k null -> {"value":1,"revision":4}"#;
    let found = check_script("versioned-register", text);
    assert_eq!(found.verdict, Verdict::Valid);
    assert_eq!(found.counted("keys_by_shortcut"), Some(1));
    let other = text.replace(r#"{"value":1,"#, r#"{"value":2,"#);
    assert_eq!(
        check_script("versioned-register", &other).verdict,
        Verdict::Invalid
    );
}

/// porcupine#35 at full size: revisions make a search unnecessary, although hundreds of updates are
/// indeterminate and half of them took effect.
#[test]
fn revisions_decide_a_large_history_without_search() {
    let good = check_with_indeterminate_writes(None);
    assert_eq!(good.verdict, Verdict::Valid);
    assert_eq!(good.counted("keys_by_shortcut"), Some(1));
    assert_eq!(good.counted("unanswered"), Some(667));
    let bad = check_with_indeterminate_writes(Some(1_500));
    assert_eq!(bad.verdict, Verdict::Invalid);
    let counterexample = bad.counterexample.expect("a counterexample");
    assert!(counterexample.rows.len() <= 10, "{counterexample:?}");
}

/// Checks a versioned register on which every third update is indeterminate, and half of those take
/// effect. The read after update number `bad_read_after` returns an unwritten value.
fn check_with_indeterminate_writes(bad_read_after: Option<u64>) -> verdict::CheckResult {
    let mut builder = HistoryBuilder::new(Header::new("versioned-register", &[]));
    let (mut value, mut revision, mut time) = (Value::Null, 0u64, 0);
    let mut push = |process: u64, kind, f: &str, value: Value| {
        time += 1;
        let event = Event::new(time, Process::Number(process), kind, f, value);
        builder.push(&event).expect("a consistent history");
    };
    for change in 0..2_000u64 {
        let process = 10 + change;
        let new = json!(change % 5);
        let (f, input) = match change % 2 {
            0 => ("write", new.clone()),
            _ => ("cas", json!([value, new])),
        };
        let (is_answered, happens) = (change % 3 != 1, change % 6 != 1);
        push(process, Kind::Invoke, f, input);
        if happens {
            (value, revision) = (new, revision + 1);
        }
        let answer = json!({"revision": revision});
        if is_answered {
            push(process, Kind::Ok, f, answer)
        } else {
            push(process, Kind::Info, f, Value::Null)
        }
        let seen = match bad_read_after {
            Some(bad_read_after) if bad_read_after == change => json!(7),
            _ => value.clone(),
        };
        push(0, Kind::Invoke, "read", Value::Null);
        let seen = json!({"value": seen, "revision": revision});
        push(0, Kind::Ok, "read", seen);
    }
    verdict::run(&Linearizable, &builder.finish(), &Budget::unlimited())
}
