//! Proven, suspected and harmless cases of two leaders.

use history::{Event, Kind, Process};
use serde_json::Value;

use super::*;
use crate::test_support::assertions::*;
use crate::{CheckResult, Checker, Verdict, script};
use analysis::leaders::MALFORMED_STATUS;

fn check_script(workload: &str, text: &str) -> CheckResult {
    SPLIT_BRAIN.check(&script::history(workload, text), &Budget::unlimited())
}

#[test]
fn two_observed_leaders_of_one_term_are_reported() {
    let good = r#"
        0 observer leader - {"leader":"n1","term":5} @n1
        1 observer leader - {"leader":"n2","term":6} @n2
        2 observer leader - {"leader":null,"term":6} @n3
        3 observer leader - {"leader":"n1","term":5} @n1"#;
    assert_valid(&check_script("leader", good));
    let bad = good.replace("\"n2\",\"term\":6", "\"n2\",\"term\":5");
    assert_eq!(
        violation_summary(&check_script("leader", &bad)),
        "Two leaders in term 5: n1 and n2"
    );
}

#[test]
fn a_leader_of_an_older_term_after_a_restart_is_reported() {
    let text = r#"
        0 observer leader - {"leader":"n1","term":5} @n1
        100 observer leader - {"leader":"n3","term":8} @n3
        200 observer leader - {"leader":"n1","term":5} @n1
        300 nemesis kill - {"id":1,"phase":"begin","target":["n1","n2","n3"],"programs":"ended"}
        400 nemesis kill - {"id":1,"phase":"end","target":["n1","n2","n3"]}
        500 observer leader - {"leader":"n2","term":2} @n2"#;
    assert_eq!(
        violation_summary(&check_script("register", text)),
        "A term was forgotten: after a restart n2 led in term 2, though n3 had led in term 8 before"
    );
    // Valid variants: a newer term, no restart, and an earlier leader that resumes its own term.
    for (change, into) in [
        ("\"n2\",\"term\":2", "\"n2\",\"term\":9"),
        ("\"ended\"", "\"frozen\""),
        (
            "\"leader\":\"n2\",\"term\":2} @n2",
            "\"leader\":\"n1\",\"term\":5} @n1",
        ),
    ] {
        let good = text.replace("kill", "hurt").replace(change, into);
        assert_eq!(
            check_script("register", &good).verdict,
            Verdict::Valid,
            "{into}"
        );
    }
}

/// Redis Sentinel and Patroni have no terms: a partitioned primary and its successor both accept
/// writes.
#[test]
fn overlapping_leadership_claims_are_measured() {
    let mut text = String::new();
    for at in (0..60).map(|step| step * 100) {
        let first = if at < 4_000 { "n1" } else { "n2" };
        let second = if at < 1_000 { "n1" } else { "n2" };
        for (node, leader) in [("n1", first), ("n2", second)] {
            text += &format!("\n{at} observer leader - {{\"leader\":\"{leader}\"}} @{node}");
        }
    }
    let found = check_script("register", &text);
    assert_not_applicable(&found);
    assert_eq!(found.counted("overlapping_leaders"), Some(2_900));
    assert_eq!(found.counted("overlapping_leaders_episodes"), Some(1));
    assert_eq!(found.notes.len(), 1);
    let bound = |ms: u64| check_script("register", &format!("param {LEADERS_BOUND} {ms}{text}"));
    assert_valid(&bound(2_900));
    let found = bound(2_000);
    assert_eq!(
        violation_summary(&found),
        "Two leaders at once for 2.9 s (bound 2.0 s): n1 and n2"
    );
}

#[test]
fn a_claim_does_not_span_a_period_without_polls() {
    let text = r#"
        param overlapping_leaders_bound_ms 1500
        0 observer leader - {"leader":"n1"} @n1
        0 observer leader - {"leader":"n2"} @n2
        100 observer leader - {"leader":"n1"} @n1
        100 observer leader - {"leader":"n2"} @n2
        200 observer leader - {"leader":"n1"} @n1
        200 observer leader - {"leader":"n2"} @n2
        9000 observer leader - {"leader":"n1"} @n1
        9000 observer leader - {"leader":"n2"} @n2"#;
    // Both nodes claim to lead before and after a long period without polls.
    assert_eq!(
        check_script("register", text).counted("overlapping_leaders"),
        Some(200)
    );
}

#[test]
fn two_grants_of_one_token_are_two_leaders() {
    let text = r#"
        0-1 A acquire L {"ttl_ms":100} -> {"token":7}
        500-501 B acquire L {"ttl_ms":100} -> {"token":7}"#;
    assert_invalid(&check_script("leader", text));
    assert_valid(&check_script("leader", &text.replace("501 B", "501 A")));
    // In the `lock` workload a token is not a term, and no term is reported.
    assert_unknown(&check_script("lock", text));
}

#[test]
fn overlapping_holders_are_counted_but_not_a_violation() {
    let found = check_script(
        "lock",
        r#"
        0-100 A acquire L {"ttl_ms":1000} -> {"token":1}
        2000-2100 B acquire L {"ttl_ms":1000} -> {"token":2}
        13100-13200 A put r {"v":1,"token":1} -> fail stale-token
        14000-14100 B release L null -> null
        "#,
    );
    assert_unknown(&found);
    assert_eq!(found.counted("overlapping_holders"), Some(11_100));
    assert_eq!(found.counted("overlapping_holders_episodes"), Some(1));
}

#[test]
fn a_history_without_leaders_is_not_applicable() {
    assert_not_applicable(&check_script("register", "0-1 A read x null -> 1"));
}

/// Polls of one node every 100 ms: its name, the period in ms, and its status or an error.
type Polls<'a> = (&'a str, std::ops::Range<u64>, &'a str);

fn history_with_polls(script: &str, polls: &[Polls<'_>]) -> History {
    let base = script::history("register", &format!("nodes n1 n2 n3\n{script}"));
    let mut events: Vec<Event> = base.events().map(|event| event.to_event()).collect();
    for (node, period, response) in polls {
        for ms in period.clone().step_by(100) {
            let status: Value = serde_json::from_str(response).unwrap_or_default();
            let mut event = Event::new(
                ms * 1_000_000,
                Process::observer(),
                Kind::Info,
                "leader",
                status,
            );
            event.error = event.value.is_null().then(|| (*response).to_owned());
            events.push(event.with_node(*node));
        }
    }
    events.sort_by_key(|event| event.time);
    testing::made::build(base.header.clone(), events)
}

fn verdict(script: &str, polls: &[Polls<'_>]) -> &'static str {
    let history = history_with_polls(script, polls);
    match crate::run(&SPLIT_BRAIN, &history, &Budget::unlimited()).verdict {
        Verdict::Valid => "valid",
        Verdict::Invalid => "invalid",
        Verdict::Unknown(Reason::Coverage(_)) => "inconclusive",
        Verdict::Unknown(Reason::NotApplicable(_)) => "not applicable",
        other => panic!("{other:?}"),
    }
}

const N1: &str = r#"{"leader":"n1"}"#;
const N2: &str = r#"{"leader":"n2"}"#;
const N1_IN_1: &str = r#"{"leader":"n1","term":1}"#;
const N1_IN_2: &str = r#"{"leader":"n1","term":2}"#;
const N2_IN_1: &str = r#"{"leader":"n2","term":1}"#;
const N2_IN_2: &str = r#"{"leader":"n2","term":2}"#;

fn fault_events(name: &str, target: &str) -> String {
    format!(
        r#"1000 nemesis {name} - {{"id":1,"phase":"begin","target":"{target}"}}
        4000 nemesis {name} - {{"id":1,"phase":"end"}}"#
    )
}

#[test]
fn a_follower_may_pair_a_leader_with_the_wrong_term() {
    for follower_report in [N1_IN_2, N2_IN_1] {
        let polls = [
            ("n1", 0..1000, N1_IN_1),
            ("n3", 900..3000, follower_report),
            ("n2", 1000..3000, N2_IN_2),
        ];
        assert_eq!(verdict("", &polls), "valid");
        let history = history_with_polls("", &polls);
        assert!(!analysis::leaders::Leaders::of(&history).is_split(2, u64::MAX));
    }
    let unexplained = [("n1", 0..1000, N1_IN_1), ("n3", 0..1000, N2_IN_1)];
    assert_eq!(verdict("", &unexplained), "inconclusive");
}

#[test]
fn a_follower_report_does_not_prove_a_forgotten_term() {
    let polls = [
        ("n1", 0..500, N1_IN_1),
        ("n3", 500..900, r#"{"leader":"n1","term":9}"#),
        ("n2", 5000..6000, N2_IN_2),
    ];
    assert_eq!(verdict(&fault_events("kill", "n2"), &polls), "valid");
}

#[test]
fn leaders_without_terms_may_overlap_only_during_a_failover() {
    let until = |ms| [("n1", 0..ms, N1), ("n2", 2000..6000, N2)];
    let cut = fault_events("cut", "n1-n2,n1-n3");
    assert_eq!(verdict("", &until(2000)), "valid");
    assert_eq!(verdict("", &until(2500)), "not applicable");
    assert_eq!(verdict(&cut, &until(2500)), "valid");
    assert_eq!(verdict(&cut, &until(4000)), "not applicable");
    let ordered = [
        ("n1", 0..4000, r#"{"leader":"n1","applied_term":1}"#),
        ("n2", 2000..6000, r#"{"leader":"n2","applied_term":2}"#),
    ];
    assert_eq!(verdict(&cut, &ordered), "valid");
}

#[test]
fn leaders_without_terms_must_not_persist_after_healing() {
    let until = |ms, end| {
        [
            ("n1", 0..ms, N1),
            ("n1", ms..end, N2),
            ("n2", 2000..end, N2),
        ]
    };
    let cut = fault_events("cut", "n1-n2,n1-n3");
    assert_eq!(verdict(&cut, &until(33_500, 40_000)), "not applicable");
    assert_eq!(verdict(&cut, &until(33_500, 33_500)), "inconclusive");
    let persistent = until(34_500, 34_500);
    let found = SPLIT_BRAIN.check(&history_with_polls(&cut, &persistent), &Budget::unlimited());
    assert_eq!(
        violation_summary(&found),
        "Two leaders persist for 30.4 s with no fault active (bound 30.0 s): n1 and n2"
    );
    let stall = r#"7000 observer host - {"why":"stopped","from_ns":6300000000}"#;
    let stalled = format!("{cut}\n{stall}");
    assert_eq!(verdict(&stalled, &persistent), "inconclusive");
    let bounded = format!("param {LEADERS_BOUND} 60000\n{cut}");
    assert_eq!(verdict(&bounded, &until(34_500, 40_000)), "valid");
    assert_eq!(verdict(&bounded, &persistent), "inconclusive");
}

#[test]
fn a_majority_must_not_follow_an_earlier_leader_in_its_old_term() {
    let with = |script: &str, follower| {
        let polls = [
            ("n1", 0..300, N1_IN_1),
            ("n2", 500..900, N2_IN_2),
            ("n1", 5000..6000, N1_IN_1),
            follower,
        ];
        verdict(script, &polls)
    };
    let (all, later) = (fault_events("kill", "n1,n2,n3"), 5000..6000);
    let follows = ("n3", later.clone(), N1_IN_1);
    assert_eq!(with(&all, follows.clone()), "invalid");
    assert_eq!(
        with(&fault_events("kill", "n3"), follows.clone()),
        "invalid"
    );
    let wiped = all.replace(r#""begin""#, r#""begin","data":"damaged""#);
    assert_eq!(with(&wiped, follows.clone()), "valid");
    assert_eq!(with(&format!("nodes n1 n2 n3 n4\n{all}"), follows), "valid");
    assert_eq!(with(&all, ("n3", later.clone(), N1)), "valid");
    assert_eq!(with(&all, ("n3", later, N2_IN_2)), "valid");
    let learner = r#"{"leader":"n1","term":1,"voters":["n1","n2"]}"#;
    let polls = [
        ("n1", 0..300, learner),
        ("n2", 500..900, N2_IN_2),
        ("n1", 5000..6000, learner),
        ("n3", 5000..6000, learner),
    ];
    assert_eq!(verdict(&all, &polls), "valid");
    let late = r#"{"leader":"n1","term":1,"asked_ns":200000000}"#;
    assert_eq!(with(&all, ("n3", 5000..5100, late)), "valid");
}

#[test]
fn an_unreadable_status_needs_an_explanation() {
    let silent = |period: std::ops::Range<u64>, error| {
        [
            ("n1", 0..12_000, N1_IN_1),
            ("n2", 0..period.start, N1_IN_1),
            ("n2", period.end..12_000, N1_IN_1),
            ("n2", period, error),
        ]
    };
    let stall = r#"4000 observer host - {"why":"starved","from_ns":1000000000}"#;
    for (script, period, error, expected) in [
        (String::new(), 1000..2000, "timeout", "valid"),
        (String::new(), 1000..4000, "timeout", "inconclusive"),
        (stall.to_owned(), 1000..4000, "timeout", "valid"),
        (
            fault_events("kill", "n2"),
            1000..11_000,
            "unreachable",
            "valid",
        ),
        (
            fault_events("kill", "n2"),
            8000..11_000,
            "timeout",
            "inconclusive",
        ),
        (fault_events("kill", "n3"), 1000..4000, "electing", "valid"),
        (
            fault_events("kill", "n3"),
            1000..12_000,
            "timeout",
            "inconclusive",
        ),
        (
            fault_events("kill", "c1"),
            1000..4000,
            "timeout",
            "inconclusive",
        ),
        (
            fault_events("cut", "n1-n2"),
            1000..4000,
            MALFORMED_STATUS,
            "inconclusive",
        ),
    ] {
        let polls = silent(period, error);
        assert_eq!(verdict(&script, &polls), expected, "{script} {polls:?}");
    }
    assert_eq!(verdict("", &[("n1", 0..100, "timeout")]), "inconclusive");
    assert_eq!(verdict("", &[("n1", 0..100, "{}")]), "not applicable");
}

#[test]
fn every_kind_of_violation_is_listed() {
    let polls = [("n1", 0..1000, N1_IN_1), ("n2", 0..1000, N2_IN_1)];
    let history = history_with_polls(&format!("param {LEADERS_BOUND} 100"), &polls);
    let all = SPLIT_BRAIN.violations(&history, &Budget::unlimited());
    assert_eq!(all.len(), 2);
    assert!(all[0].summary.starts_with("Two leaders in term 1"));
    assert!(all[1].summary.starts_with("Two leaders at once"));
}

#[test]
fn without_operations_two_leaders_for_most_of_a_fault_are_no_pass() {
    let check = |workload, overlap_ms: std::ops::Range<u64>| {
        let mut text = r#"param election_timeout_ms 4000
            1000 nemesis cut - {"id":1,"phase":"begin","target":"n1-n2"}
            6000 nemesis cut - {"id":1,"phase":"end","target":"n1-n2"}"#
            .to_owned();
        for ms in (0..12_000).step_by(100) {
            for (node, until) in [("n1", overlap_ms.end), ("n2", overlap_ms.start)] {
                let leader = if ms < until { "n1" } else { "n2" };
                text += &format!("\n{ms} observer leader - {{\"leader\":\"{leader}\"}} @{node}");
            }
        }
        check_script(workload, &text)
    };
    assert_inconclusive(&check("status", 2_800..6_000));
    assert_inconclusive(&check("status", 4_000..9_000));
    assert_not_applicable(&check("register", 4_000..9_000));
    assert_valid(&check("status", 2_800..3_500));
    assert_valid(&check("status", 5_900..6_500));
}
