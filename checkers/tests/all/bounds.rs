//! Tests that each outage meets one bound, and that a bound is either checked or no pass.

use std::ops::Range;

use checkers::{Budget, CheckResult, Verdict, find, run_beside};
use serde_json::json;
use testing::script;

const RUN: &str = r#"nodes n1 n2 n3
    param bound_ms 4000
    param election_timeout_ms 2000
    param operations {"keys":"key","functions":{"write":{"access":"write","steady":true}}}
    37000 observer recovery-bounds - {"settle_ns":10000000000,"stuck_ns":30000000000,"start_ns":60000000000}
    40000 observer progress - {"until_ns":40000000000,"within_ns":10000000000}"#;
const LEADERLESS: &str = "param leaderless_bound_ms 2000";

fn run_of(parts: &[&str]) -> history::History {
    let plain = script::history("register", &format!("{RUN}\n{}", parts.join("\n")));
    let mut builder = history::HistoryBuilder::new(plain.header.clone());
    for mut event in plain.events().map(|it| it.to_event()) {
        // A script cannot give an observation an error.
        event.error = event
            .error
            .or(event.value["error"].as_str().map(str::to_owned));
        builder.push(&event).unwrap();
    }
    builder.finish()
}

fn check(name: &str, parts: &[&str]) -> CheckResult {
    run_beside(
        find(name).unwrap(),
        &[],
        &run_of(parts),
        &Budget::unlimited(),
    )
}

/// Writes to five keys in turn, of which the first `keys` are refused during the outage.
fn writes(outage: Range<u64>, keys: u64) -> String {
    let line = |at: u64| {
        let key = at / 100 % 5;
        let reply = if outage.contains(&at) && key < keys {
            "fail unavailable"
        } else {
            "1"
        };
        format!("{at}-{} 0 write k{key} 1 -> {reply} @n1\n", at + 1)
    };
    (0..40_000).step_by(100).map(line).collect()
}

/// The leader that each server names; `-` is none, and anything but a node is an error.
fn statuses(at: u64, answers: [&str; 3]) -> String {
    let line = |(node, answer): (u32, &str)| {
        let value = json!({"leader": answer.starts_with('n').then_some(answer), "error": (answer.len() > 2).then_some(answer)});
        format!("{at} observer leader - {value} @n{node}\n")
    };
    (1..).zip(answers).map(line).collect()
}

fn fault(period: Range<u64>, kind: &str, node: &str) -> String {
    let effect = match kind {
        "cut" => {
            json!({"kind": kind, "links": [[node, "n2"], ["n2", node], [node, "n3"], ["n3", node]]})
        }
        _ => json!({"kind": kind, "nodes": [node]}),
    };
    let line = |at, phase| {
        format!(
            "{at} nemesis f - {}\n",
            json!({"id": period.start, "phase": phase, "effects": [effect]})
        )
    };
    line(period.start, "begin") + &line(period.end, "end")
}

#[test]
fn an_outage_is_reported_once_unless_it_may_be_known() {
    let checker = find("availability").unwrap();
    for end in [30_000, 40_000] {
        let mut history = run_of(&[&statuses(0, ["n1"; 3]), &writes(10_000..end, 5)]);
        assert_eq!(checker.violations(&history, &Budget::unlimited()).len(), 1);
        history.header.set_known_violations(&["availability"]);
        assert_eq!(checker.violations(&history, &Budget::unlimited()).len(), 2);
    }
}

#[test]
fn only_a_fault_near_its_start_excuses_a_dead_key_and_the_account_says_so() {
    let after = |at| {
        check(
            "availability",
            &[
                &statuses(0, ["n1"; 3]),
                &writes(10_000..35_000, 1),
                &fault(at..at + 100, "degraded", "c1"),
            ],
        )
    };
    assert_eq!(after(2000).verdict, Verdict::Invalid);
    assert_eq!(after(30_000).verdict, Verdict::Invalid);
    let excused = after(9000);
    assert_eq!(excused.verdict, Verdict::Valid);
    assert_eq!(excused.counted_of("recovery", "excused"), Some(20_000));
}

#[test]
fn a_brief_fault_does_not_explain_a_request_that_was_overdue() {
    let hang =
        "0-1 0 write k 1 -> 1\n2000-9000 0 write k 1 -> info timeout\n9001-9002 1 write k 1 -> 1";
    let verdict = |at| {
        check(
            "availability",
            &[
                &statuses(0, ["n1"; 3]),
                hang,
                &fault(at..at + 100, "degraded", "n2"),
            ],
        )
        .verdict
    };
    assert_eq!(verdict(3000), Verdict::Invalid);
    assert_eq!(verdict(1990), Verdict::Valid);
}

#[test]
fn followers_need_not_name_their_leader() {
    let found = check(
        "availability",
        &[LEADERLESS, &statuses(0, ["n1", "-", "-"])],
    );
    assert_eq!(found.verdict, Verdict::Valid);
}

#[test]
fn a_leader_is_gone_although_its_followers_name_it_unless_it_serves() {
    for kind in ["killed", "paused", "cut"] {
        let election = [
            statuses(0, ["n1"; 3]),
            fault(1000..9000, kind, "n1"),
            statuses(6000, ["-", "n2", "n2"]),
        ]
        .concat();
        let found = check("availability", &[LEADERLESS, &election]);
        assert_eq!(found.verdict, Verdict::Invalid, "{kind}");
        assert_eq!(found.counted("longest_leaderless"), Some(5000));
        let serving = check("availability", &[LEADERLESS, &election, &writes(0..0, 0)]);
        assert_eq!(serving.verdict, Verdict::Valid);
    }
}

#[test]
fn a_silent_server_may_lead_but_an_unavailable_one_does_not() {
    let verdict = |error| {
        check(
            "availability",
            &[
                LEADERLESS,
                &statuses(0, ["n1"; 3]),
                &statuses(1000, [error; 3]),
                &statuses(6000, ["n2"; 3]),
            ],
        )
        .verdict
    };
    assert_eq!(verdict("unavailable"), Verdict::Invalid);
    assert!(matches!(verdict("timeout"), Verdict::Unknown(_)));
}

#[test]
fn a_bound_does_not_pass_on_other_evidence() {
    let leaders = statuses(0, ["n1"; 3]);
    let only_writes = statuses(0, ["-"; 3]) + &writes(0..0, 0);
    for (checker, bound, events) in [
        ("availability", "outage_bound_ms", &leaders),
        ("availability", "availability_bound_ms", &leaders),
        ("availability", "leaderless_bound_ms", &only_writes),
        ("election-churn", "max_terms", &leaders),
        ("election-churn", "max_leader_changes", &only_writes),
    ] {
        let found = check(
            checker,
            &[LEADERLESS, &format!("param {bound} 2000"), events],
        );
        assert!(
            found.verdict.describe().contains("was not checked"),
            "{bound}"
        );
    }
}

#[test]
fn writes_of_an_unnamed_group_must_not_fail_for_longer_than_a_given_bound() {
    let groups =
        ["a", "b"].map(|it| statuses(0, ["n1"; 3]).replace("leader -", &format!("leader {it}")));
    let verdict = |end| {
        check(
            "availability",
            &[
                "param availability_bound_ms 3000",
                &groups.concat(),
                &writes(10_000..end, 1),
            ],
        )
        .verdict
    };
    assert_eq!(verdict(12_000), Verdict::Valid);
    assert!(matches!(verdict(16_000), Verdict::Unknown(_)));
}
