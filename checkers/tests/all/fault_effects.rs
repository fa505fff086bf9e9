//! Tests how declared fault effects change verdicts: degraded nodes, damaged data, membership
//! changes and restarted clients. Each tolerated anomaly is paired with a case in which the fault
//! does not explain it.

use checkers::Verdict::{self, Invalid, Unknown, Valid};

use crate::oracles::check;
use crate::script;

const DAMAGED: &str = r#""programs":"ended","data":"damaged""#;
const DEGRADED: &str = r#""programs":"degraded","exits":[]"#;
const ENDED: &str = r#""programs":"ended""#;
const RESTARTING: &str = r#""programs":"degraded","exits":["any"]"#;
const RUNNING: &str = r#""programs":"running""#;

fn verdict(checker: &str, parts: &[&str]) -> Verdict {
    let text = format!("nodes n1 n2 n3\n{}", parts.join("\n"));
    check(checker, &script::history("register", &text)).verdict
}

/// The script lines of a fault that lasts from 1 s to 9 s and is recorded at 2 s. Checkers must
/// rely on `effect`, not on the fault's name.
fn fault_events(target: &str, effect: &str) -> String {
    format!(
        r#"2000 nemesis kill - {{"id":1,"phase":"begin","target":"{target}","since_ns":1000000000,{effect}}}
        9000 nemesis kill - {{"id":1,"phase":"end"}}"#
    )
}

fn exit_event(ms: u64) -> String {
    format!(r#"{ms} observer exit - {{"service":"db","how":"signal 9"}} @n1"#)
}

fn status_event(ms: u64, node: &str, leader: &str, term: u64) -> String {
    format!(r#"{ms} observer leader - {{"leader":"{leader}","term":{term}}} @{node}"#)
}

#[test]
fn a_process_exit_is_a_crash_unless_the_fault_declares_it() {
    let crash = |effect, exits: &[u64]| {
        let exits: Vec<String> = exits.iter().copied().map(exit_event).collect();
        let start = r#"0 observer start - {"service":"db"} @n1"#;
        let fault = fault_events("n1", effect);
        verdict("crash", &[start, &fault, &exits.join("\n")])
    };
    assert_eq!(crash(RUNNING, &[1500]), Invalid);
    assert_eq!(crash(DEGRADED, &[1500]), Invalid);
    assert_eq!(crash(RESTARTING, &[1500]), Valid);
    assert_eq!(crash(RESTARTING, &[1500, 3000]), Invalid);
    assert_eq!(crash(DAMAGED, &[1500, 3000, 60_000]), Valid);
    assert_eq!(crash(DAMAGED, &[500]), Invalid);
}

#[test]
fn a_damaged_node_needs_a_final_read_unless_it_is_down() {
    let reads =
        "10000-10001 A final-read - null -> [1] @n2\n10002-10003 A final-read - null -> [1] @n3";
    let (fault, exit) = (fault_events("n1", DAMAGED), exit_event(1500));
    let with = |more: &str| verdict("convergence", &[&fault, &exit, reads, more]);
    assert!(matches!(with(""), Unknown(_)));
    assert_eq!(with(&exit_event(3000)), Valid);
    assert_eq!(with("10004-10005 A final-read - null -> [] @n1"), Invalid);
}

#[test]
fn term_regression_is_valid_only_after_data_damage() {
    let with = |effect, term, more: &str| {
        verdict(
            "split-brain",
            &[
                &status_event(0, "n2", "n2", 5),
                &fault_events("n1", effect),
                &exit_event(1500),
                &status_event(3000, "n1", "n1", term),
                more,
            ],
        )
    };
    for term in [2, 5] {
        assert_eq!(with(DAMAGED, term, ""), Valid);
        assert_eq!(with(ENDED, term, ""), Invalid);
        assert_eq!(with(RESTARTING, term, ""), Invalid);
    }
    assert_eq!(
        with(DAMAGED, 5, &status_event(3100, "n2", "n2", 5)),
        Invalid
    );
}

#[test]
fn removed_and_damaged_nodes_may_fail_status_polls() {
    let with = |effect: &str| {
        let polls = [
            status_event(0, "n2", "n2", 5),
            status_event(50_000, "n1", "n2", 5),
            status_event(60_000, "n1", "n2", 5),
        ];
        let text = format!(
            "nodes n1 n2 n3\n{}\n{}",
            fault_events("n1", effect),
            polls.join("\n")
        );
        let history = script::history("register", &text);
        let mut events: Vec<_> = history.events().map(|event| event.to_event()).collect();
        for event in events
            .iter_mut()
            .filter(|event| event.node.as_deref() == Some("n1"))
        {
            event.error = Some("connection refused".to_owned());
        }
        let history = crate::made::build(history.header.clone(), events);
        check("split-brain", &history).verdict
    };
    assert!(matches!(with(DEGRADED), Unknown(_)));
    assert_eq!(with(DAMAGED), Valid);
    assert_eq!(with(&format!(r#"{DEGRADED},"members":["n2","n3"]"#)), Valid);
}

#[test]
fn the_default_availability_bound_needs_a_reliable_leader_and_quorum() {
    let with = |target, effect: &str, param| {
        let polls = ["n1", "n2", "n3"].map(|node| status_event(0, node, "n1", 1));
        let stall = "param election_timeout_ms 500\nparam bound_ms 1000
            10-20 A write x 1 -> 1 @n1\n3000-8000 A write x 2 -> 2 @n1";
        let fault = fault_events(target, effect);
        verdict("availability", &[&polls.join("\n"), &fault, stall, param])
    };
    // The bound is suspended, but a gap this long must not pass.
    let is_undecided = |verdict| matches!(verdict, checkers::Verdict::Unknown(_));
    assert!(is_undecided(with("n1", DEGRADED, "")));
    assert_eq!(
        with("n1", DEGRADED, "param availability_bound_ms 1000"),
        Invalid
    );
    assert_eq!(with("n1", RUNNING, ""), Invalid);
    assert_eq!(with("n2", DEGRADED, ""), Invalid);
    assert_eq!(with("n2,n3", DEGRADED, ""), Valid);
    assert_eq!(
        with("n2,n3", &format!(r#"{DEGRADED},"members":["n1"]"#), ""),
        Invalid
    );
}

#[test]
fn an_added_node_counts_toward_the_majority_only_while_a_member() {
    let leaderless = |members: &str| {
        let text = format!(
            r#"nodes n1 n2 n3
            0 nemesis add-member - {{"id":1,"phase":"begin","members":["n1","n2","n3","n4"]}}
            1 observer leader - {{"leader":null}} @n4
            2 nemesis add-member - {{"id":1,"phase":"end","members":[{members}]}}
            3 observer leader - {{"leader":"n1"}} @n1
            4 observer leader - {{"leader":"n1"}} @n2
            5 observer leader - {{"leader":null}} @n3
            9 observer leader - {{"leader":null}} @n3"#
        );
        checkers::leaders::Leaders::of(&script::history("register", &text)).leaderless
    };
    assert_eq!(leaderless(r#""n1","n2","n3""#), []);
    assert_eq!(
        leaderless(r#""n1","n2","n3","n4""#),
        [(5_000_000, 9_000_000)]
    );
}

#[test]
fn only_a_degraded_leader_may_expire_a_lease_late() {
    let stuck = r#"0-10 A acquire L {"ttl_ms":2000} -> null
        8000-8010 B acquire L {"ttl_ms":2000} -> fail held"#;
    let status = status_event(0, "n1", "n1", 1);
    let with = |target| {
        let fault = fault_events(target, DEGRADED);
        verdict("lease-stuck", &[stuck, &status, &fault])
    };
    assert_eq!(with("n1"), Valid);
    assert_eq!(with("n2"), Invalid);
}

#[test]
fn a_restarted_client_begins_a_new_session() {
    let stale = "0-1 A write x 1 -> 1\n2-3 A read x null -> 1\n10000-10001 A read x null -> null";
    let with = |target| verdict("read-your-writes", &[stale, &fault_events(target, ENDED)]);
    assert_eq!(with("A"), Valid);
    assert_eq!(with("n1"), Invalid);
}

#[test]
fn a_server_that_lost_data_excuses_an_outage_only_until_it_works_again() {
    let with = |end: &str, rejoins: bool| {
        let mut lines = vec![
            "nodes n1 n2 n3\nparam election_timeout_ms 1000\nparam bound_ms 2000".to_owned(),
            format!(
                r#"1000 nemesis wipe - {{"id":1,"phase":"begin","target":"n3",{DEGRADED},"data":"damaged"}}"#
            ),
            format!(r#"2000 nemesis wipe - {{"id":1,"phase":"end"{end}}}"#),
            format!(r#"9000 nemesis kill - {{"id":2,"phase":"begin","target":"n1",{ENDED}}}"#),
            status_event(0, "n1", "n1", 1),
            "8000-8001 A write x 1 -> 1 @n1".to_owned(),
        ];
        if rejoins {
            lines.push(status_event(3000, "n3", "n1", 1));
        }
        for ms in (9000..30_000).step_by(200) {
            for node in ["n2", "n3"] {
                lines.push(format!(
                    r#"{ms} observer leader - {{"leader":null}} @{node}"#
                ));
                lines.push(format!(
                    "{ms}-{ms} c{node} write x 1 -> fail unavailable @{node}"
                ));
            }
        }
        let history = script::history("register", &lines.join("\n"));
        check("availability", &history).verdict
    };
    let restored = r#","restored_ns":{"n3":1900000000}"#;
    assert_eq!(with("", false), Valid);
    assert!(matches!(with("", true), Unknown(_)));
    assert_eq!(with(restored, true), Invalid);
}

#[test]
fn a_finished_rolling_restart_excuses_nothing() {
    let effects = r#""effects":[{"kind":"changing","nodes":["n1"],"until_ns":1500000000}]"#;
    let text = format!(
        r#"nodes n1 n2 n3
        {}
        {}
        2500-2510 A acquire L {{"ttl_ms":1000}} -> null
        8500-8510 B acquire L {{"ttl_ms":1000}} -> fail held"#,
        status_event(0, "n1", "n1", 1),
        fault_events("n1", &format!("{DEGRADED},{effects}")),
    );
    assert_eq!(
        check("lease-stuck", &script::history("register", &text)).verdict,
        Invalid
    );
}
