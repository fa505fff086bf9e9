//! Bugs reported in other checkers, each as a small history with its correct verdict.

mod collections;

use checkers::{Budget, CHECKERS, CheckResult, Reason, Verdict, find};

use crate::{run_checker, script};

fn check(name: &str, text: &str) -> CheckResult {
    run_checker(name, &script::history("register", text))
}

fn summary_of(checked: CheckResult) -> String {
    checked.counterexample.expect("a counterexample").summary
}

fn assert_lacks_coverage(checked: CheckResult, expected: &str) {
    let Verdict::Unknown(Reason::Coverage(text)) = checked.verdict else {
        panic!("expected unknown, got {:?}", checked.verdict);
    };
    assert!(text.contains(expected), "{text}");
}

fn linearizability_verdict(text: &str) -> Verdict {
    check("linearizable", text).verdict
}

/// knossos#5: the `cas_fail` parameter decides whether a failed cas observed another value.
#[test]
fn a_failed_cas_is_a_no_op_or_an_observation_as_declared() {
    let text = r#"
        0-1 A write x 0 -> 0
        2-3 A cas x [0,1] -> fail
        4-5 A read x null -> 0"#;
    assert_eq!(linearizability_verdict(text), Verdict::Valid);
    let observing = format!("param cas_fail \"observation\"\n{text}");
    assert_eq!(linearizability_verdict(&observing), Verdict::Invalid);
    assert_eq!(
        linearizability_verdict(&observing.replace("2-3 A", "0-3 B")),
        Verdict::Valid
    );
}

/// knossos#10: an indeterminate write cannot be undone, but a second one may restore the value.
#[test]
fn an_indeterminate_write_takes_effect_at_most_once() {
    let text = r#"
        0-1 A write x 4 -> 4
        2-3 B write x 0 -> info timeout
        4-5 A read x null -> 0
        6-7 A read x null -> 4"#;
    assert_eq!(linearizability_verdict(text), Verdict::Invalid);
    let second = format!("{text}\n2-3 C write x 4 -> info timeout");
    assert_eq!(linearizability_verdict(&second), Verdict::Valid);
}

/// knossos#31: a process that continues after an indeterminate operation is logically a new one.
#[test]
fn a_process_may_continue_after_an_indeterminate_operation() {
    let text = r#"
        param initial 0
        0-1 P1 cas x [2,0] -> info timeout
        2-3 P1 read x null -> 0"#;
    assert_eq!(linearizability_verdict(text), Verdict::Valid);
}

/// knossos#36, maelstrom#92: a violation in the very first response has a counterexample.
#[test]
fn a_violation_in_the_first_response_is_explained() {
    let text = r#"
        param initial 0
        0-5 P1 read x null -> 3
        1-2 P2 write x 3 -> fail refused"#;
    let found = check("linearizable", text);
    assert_eq!(found.verdict, Verdict::Invalid);
    let counterexample = found.counterexample.expect("a counterexample");
    assert_eq!(
        counterexample.summary,
        "key x: read by P1 returned 3; P2 submitted that value in an operation recorded as failed \
         (refused), but a client may report a failure only if the operation had no effect"
    );
    assert_eq!(counterexample.rows.len(), 2);
}

/// braft#57: a read of null observes null, unless such reads are declared uninformative.
#[test]
fn a_read_of_null_is_not_a_wildcard() {
    let text = r#"
        param initial 0
        0-1 A write x 1 -> 1
        2-3 A read x null -> null
        4-5 A read x null -> 1"#;
    assert_eq!(linearizability_verdict(text), Verdict::Invalid);
    let declared = format!("param nil_reads \"unknown\"\n{text}");
    assert_eq!(linearizability_verdict(&declared), Verdict::Valid);
}

/// A release by a non-holder does not free the lock, unlike in Knossos' mutex. An indeterminate
/// acquire need not take effect (maelstrom#36).
#[test]
fn only_the_holder_can_release_a_mutex() {
    let verdict = |text: &str| check("mutual-exclusion", text).verdict;
    let released_by_another = r#"
        0-1 P1 acquire L null -> null
        2-3 P2 release L null -> null
        4-5 P3 acquire L null -> null"#;
    assert_eq!(verdict(released_by_another), Verdict::Invalid);
    let released = released_by_another.replace("P2", "P1");
    assert_eq!(verdict(&released), Verdict::Valid);
    let unanswered = r#"
        0-1 P1 acquire L null -> info timeout
        2-3 P2 acquire L null -> null"#;
    assert_eq!(verdict(unanswered), Verdict::Valid);
}

/// porcupine#8: an indeterminate write may take effect late, and cannot be undone afterwards.
#[test]
fn an_indeterminate_write_may_take_effect_late() {
    let text = r#"
        0-1 A write x 1 -> info timeout
        2-3 B read x null -> null
        4-5 B read x null -> 1"#;
    assert_eq!(linearizability_verdict(text), Verdict::Valid);
    let back = text
        .replace("-> null", "-> 2")
        .replace("-> 1", "-> null")
        .replace("-> 2", "-> 1");
    assert_eq!(linearizability_verdict(&back), Verdict::Invalid);
}

/// Found by Knossos on an etcd log: an operation's argument comes from its invocation, whatever
/// value its `info` completion has.
#[test]
fn the_value_of_an_info_completion_is_ignored() {
    for repeated in ["", ":value nil", ":value [1 2]", ":value 7"] {
        for (read, expected) in [
            (1, Verdict::Valid),
            (2, Verdict::Valid),
            (7, Verdict::Invalid),
        ] {
            let text = format!(
                "{{:process 0 :type :invoke :f :write :value 1}}\n\
                 {{:process 0 :type :ok :f :write :value 1}}\n\
                 {{:process 1 :type :invoke :f :cas :value [1 2]}}\n\
                 {{:process 1 :type :info :f :cas {repeated}}}\n\
                 {{:process 2 :type :invoke :f :read :value nil}}\n\
                 {{:process 2 :type :ok :f :read :value {read}}}\n"
            );
            let read_back = history::read_bytes(text.as_bytes()).expect("a history");
            let found = crate::oracles::check("linearizable", &read_back.history);
            assert_eq!(found.verdict, expected, "{repeated} {read}");
        }
    }
}

/// elasticsearch#101357, scalar-jepsen#222: neither an exhausted budget nor an empty history is a
/// pass.
#[test]
fn an_exhausted_budget_or_empty_history_is_unknown() {
    let mut text = String::new();
    for client in 0..12 {
        let (value, other) = (client % 4, client + 20);
        text += &format!("0-100 {client} write x {value} -> {value}\n");
        text += &format!("0-100 {other} cas x [{value},9] -> [0,9]\n");
    }
    let history = script::history("register", &text);
    let checker = find("linearizable").expect("the checker");
    let found = checkers::run(checker, &history, &Budget::new(100, Budget::DEFAULT_BYTES));
    match found.verdict {
        Verdict::Unknown(Reason::Budget(text)) => {
            assert!(
                text.contains("0 of 1 keys decided, and key x checked up to"),
                "{text}"
            );
        }
        other => panic!("expected unknown(budget), got {other:?}"),
    }
    let nothing = script::history("register", "");
    for checker in CHECKERS {
        let verdict = checkers::run(*checker, &nothing, &Budget::unlimited()).verdict;
        assert!(matches!(verdict, Verdict::Unknown(_)), "{}", checker.name());
    }
}

/// A stale read of a value written by a chain of cas operations is reported as a stale read, not as
/// a chain that starts from an unwritten value.
#[test]
fn a_stale_read_of_a_cas_value_is_reported_as_stale() {
    let text = r#"
        0-1 P1 write x 215 -> 215
        2-3 P1 cas x [215,216] -> [215,216]
        4-5 P2 cas x [216,220] -> [216,220]
        6-7 P3 write x 249 -> 249
        8-9 P4 read x null -> 220"#;
    let found = check("linearizable", text);
    assert_eq!(found.verdict, Verdict::Invalid);
    let summary = summary_of(found);
    let stale = "read by P4 began after write 249 was acknowledged to P3, and returned 220";
    assert!(summary.ends_with(stale), "{summary}");
}

fn check_rw_register(level: &str, text: &str) -> CheckResult {
    check("wr", &format!("param level \"{level}\"\n{text}"))
}

/// elle#8: reading an unwritten value violates read committed and all stronger levels.
#[test]
fn a_read_of_an_unwritten_value_is_reported() {
    let text = r#"
        0-1 A txn - [["w","x",1]] -> [["w","x",1]]
        2-3 A txn - [["r","x",null]] -> [["r","x",2]]"#;
    assert_eq!(
        check_rw_register("read-uncommitted", text).verdict,
        Verdict::Valid
    );
    for level in [
        "read-committed",
        "causal",
        "snapshot-isolation",
        "serializable",
        "strict-serializable",
    ] {
        let found = check_rw_register(level, text);
        assert_eq!(found.verdict, Verdict::Invalid, "{level}");
        let summary = summary_of(found);
        assert!(
            summary.contains("x = 2, which no transaction wrote"),
            "{summary}"
        );
    }
}

/// elle-cli#47: the history is serializable, but no serial order respects session order.
#[test]
fn reading_each_others_writes_violates_only_session_levels() {
    let text = r#"
        0-1 P1 txn - [["w","x",1]] -> [["w","x",1]]
        2-3 P2 txn - [["w","x",2]] -> [["w","x",2]]
        4-5 P1 txn - [["r","x",null]] -> [["r","x",2]]
        6-7 P2 txn - [["r","x",null]] -> [["r","x",1]]"#;
    for level in ["causal-cerone", "snapshot-isolation", "serializable"] {
        assert_eq!(
            check_rw_register(level, text).verdict,
            Verdict::Valid,
            "{level}"
        );
    }
    for level in [
        "strong-session-snapshot-isolation",
        "strong-session-serializable",
        "strict-serializable",
    ] {
        assert_eq!(
            check_rw_register(level, text).verdict,
            Verdict::Invalid,
            "{level}"
        );
    }
    for keys in ["sequential_keys", "linearizable_keys"] {
        let found = check_rw_register("serializable", &format!("param {keys} true\n{text}"));
        let summary = summary_of(found);
        assert!(summary.starts_with("cyclic-versions"), "{summary}");
    }
}

/// The session-order cycle of elle#21, with registers instead of lists.
#[test]
fn session_order_applies_to_registers_only_at_session_levels() {
    let text = r#"
        0-1 A txn - [["r","x",null],["w","y",1]] -> [["r","x",1],["w","y",1]]
        0-1 B txn - [["r","y",null]] -> [["r","y",1]]
        2-3 B txn - [["w","x",1]] -> [["w","x",1]]"#;
    for (level, verdict) in [
        ("serializable", Verdict::Valid),
        ("causal-cerone", Verdict::Valid),
        ("strong-session-read-committed", Verdict::Invalid),
        ("strong-session-serializable", Verdict::Invalid),
        ("strict-serializable", Verdict::Invalid),
    ] {
        assert_eq!(check_rw_register(level, text).verdict, verdict, "{level}");
    }
    for level in ["read-committed", "read-atomic", "causal-cerone"] {
        let counting = format!("param session_order \"always\"\n{text}");
        assert_eq!(
            check_rw_register(level, &counting).verdict,
            Verdict::Invalid,
            "{level}"
        );
    }
}

/// elle#28: a lost update is not proven if the initial value is also written.
#[test]
fn writing_the_initial_value_makes_the_verdict_unknown() {
    let text = r#"
        0-9 A txn - [["r","x",null],["w","x",2]] -> [["r","x",2],["w","x",2]]
        0-9 B txn - [["r","x",null],["w","x",3]] -> [["r","x",2],["w","x",3]]"#;
    let found = check_rw_register("strict-serializable", &format!("param initial 2\n{text}"));
    assert_lacks_coverage(found, "x = 2 is the initial value");
    let other = text.replace(r#""x",2]]"#, r#""x",4]]"#);
    let found = check_rw_register("strict-serializable", &format!("param initial 2\n{other}"));
    let summary = summary_of(found);
    assert!(summary.starts_with("lost-update"), "{summary}");
}

/// The incomplete transaction response of maelstrom#57, with registers instead of lists.
#[test]
fn a_response_with_missing_micro_operations_is_unknown() {
    let text = r#"0-1 A txn - [["r","a",null],["w","b",1]] -> [["r","a",null]]"#;
    let found = check_rw_register("strict-serializable", text);
    assert_lacks_coverage(found, "event 0");
}

/// dbcop: a transaction may overwrite a key that it has written and read.
#[test]
fn a_transaction_may_overwrite_its_own_write() {
    let text = r#"0-1 A txn - [["w","a",1],["r","a",null],["w","a",2]] -> [["w","a",1],["r","a",1],["w","a",2]]"#;
    for level in [
        "read-uncommitted",
        "read-committed",
        "read-atomic",
        "causal",
        "parallel-snapshot-isolation",
        "prefix",
        "snapshot-isolation",
        "repeatable-read",
        "serializable",
        "strict-serializable",
    ] {
        assert_eq!(
            check_rw_register(level, text).verdict,
            Verdict::Valid,
            "{level}"
        );
    }
}

/// A read of a value with two writers is ambiguous, and the reason names both.
#[test]
fn reading_a_value_with_two_writers_is_unknown() {
    let text = r#"
        0-1 A txn - [["w","x",1]] -> [["w","x",1]]
        2-3 B txn - [["w","x",1]] -> [["w","x",1]]"#;
    assert_eq!(
        check_rw_register("strict-serializable", text).verdict,
        Verdict::Valid
    );
    let text = format!("{text}\n4-5 A txn - [[\"r\",\"x\",null]] -> [[\"r\",\"x\",1]]");
    let found = check_rw_register("causal", &text);
    assert_lacks_coverage(found, "event 1 and by the transaction of event 3");
}
