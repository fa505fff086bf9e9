//! Tests which write gaps count as outages.

use std::ops::Range;

use super::*;
use crate::test_support::assertions::*;
use crate::{Budget, CheckResult, Checker, Verdict, script};

fn check_script(text: &str) -> CheckResult {
    AVAILABILITY.check(&script::history("register", text), &Budget::unlimited())
}

const GAP: &str = r#"
    param bound_ms 5000
    0-100 A write x 1 -> 1 @n1
    100-2100 A write x 2 -> fail not-leader @n1
    3000-3100 A read x null -> 1 @n2
    2100-9000 C write x 3 -> 3 @n2
    9100-9200 B write x 4 -> info timeout @n2"#;

#[test]
fn a_gap_longer_than_the_bound_is_reported() {
    let found = check_script(GAP);
    assert_invalid(&found);
    for (name, number) in [
        ("longest_gap", 8_900),
        ("gap_refused", 1),
        ("gap_reads", 1),
        ("gap_queued", 1),
        ("gap_unanswered", 0),
        ("write_success", 50),
    ] {
        assert_eq!(found.counted(name), Some(number), "{name}");
    }
    assert_eq!(found.counted_of("n1", "write_success"), Some(50));
    assert_valid(&check_script(&GAP.replace("5000", "8900")));
    assert_not_applicable(&check_script(&GAP.replace("param bound_ms 5000", "")));
}

#[test]
fn a_majority_outage_excuses_a_gap() {
    let text = format!(
        "{GAP}\n{}",
        r#"150 nemesis cut - {"id":1,"phase":"begin","majority":false}
           5000 nemesis cut - {"id":1,"phase":"end"}"#
    );
    assert_valid(&check_script(&text));
    assert_eq!(check_script(&text).counted("longest_gap"), Some(4_050));
    assert_invalid(&check_script(&text.replace("false", "true")));
}

#[test]
fn a_gap_that_slow_syncs_of_the_host_may_explain_is_unknown() {
    let wait = r#"7000 observer host - {"why":"waited","from_ns":2000000000,"until_ns":7000000000,"waited_ns":5000000000}"#;
    let found = check_script(&format!("{GAP}\n{wait}"));
    assert!(
        matches!(&found.verdict, Verdict::Unknown(why) if why.to_string().contains("disk delayed syncs")),
        "{found:?}"
    );
}

#[test]
fn time_without_lock_requests_is_not_a_gap() {
    let text = r#"
        param bound_ms 2000
        0-100 A acquire L null -> {"token":1}
        30000-31000 B acquire L null -> fail held"#;
    let check =
        |text: &str| AVAILABILITY.check(&script::history("lock", text), &Budget::unlimited());
    assert_eq!(check(text).counted("longest_gap"), Some(1_000));
    assert_valid(&check(text));
    let waiting = format!("{text}\n50-40000 C acquire L null -> info timeout");
    assert_invalid(&check(&waiting));
}

#[test]
fn a_leader_named_by_a_minority_counts_as_leaderless() {
    let found = check_script(
        r#"
        param leaderless_bound_ms 3000
        0-100 A write x 1 -> 1
        0 observer leader - {"leader":"n1","term":1} @n1
        0 observer leader - {"leader":"n1","term":1} @n2
        0 observer leader - {"leader":"n1","term":1} @n3
        2000 observer leader - {"leader":null,"term":2} @n2
        2000 observer leader - {"leader":null,"term":2} @n3
        6000 observer leader - {"leader":"n3","term":3} @n3
        6500 observer leader - {"leader":"n3","term":3} @n2
        7000-7100 A write x 1 -> 1
        "#,
    );
    assert_eq!(found.counted("longest_leaderless"), Some(4_500));
    assert_invalid(&found);
}

/// A run on three servers with the default bound of 2 s. n1 leads at first.
const RUN: &str = r#"
    nodes n1 n2 n3
    param bound_ms 2000
    param election_timeout_ms 1000
    param threads 3
    param clients {"0":"c1","1":"c2","2":"c3"}
    10-12 0 write x 1 -> 1 @n1
    20000-20002 0 write x 1 -> 1 @n1"#;

fn has_outage(parts: &[&str]) -> bool {
    let text = format!(
        "{RUN}\n{}{}",
        status_reports(0, "n1 n1 n1", 1),
        parts.join("\n")
    );
    match check_script(&text).verdict {
        Verdict::Unknown(reason) => panic!("{reason}"),
        verdict => verdict == Verdict::Invalid,
    }
}

/// Script lines in which each server reports the given leader; `-` means none.
fn status_reports(ms: u64, leaders: &str, term: u64) -> String {
    let line = |(node, leader): (u32, &str)| {
        let value = serde_json::json!({"leader": (leader != "-").then_some(leader), "term": term});
        format!("{ms} observer leader - {value} @n{node}\n")
    };
    (1..).zip(leaders.split(' ')).map(line).collect()
}

/// Script lines for one write from c1 every 250 ms, each completing with `ending` after `ms`.
fn repeated_writes(period: Range<u64>, ms: u64, ending: &str) -> String {
    let line = |at: u64| format!("{at}-{} {} write x 1 -> {ending}\n", at + ms, at * 3);
    period.step_by(250).map(line).collect()
}

fn fault_events(period: Range<u64>, name: &str, target: &str) -> String {
    let Range { start, end } = period;
    let links = if name == "slow" {
        r#","links":"impaired""#
    } else {
        ""
    };
    format!(
        r#"{start} nemesis {name} - {{"id":{start},"phase":"begin","target":"{target}"{links}}}
        {end} nemesis {name} - {{"id":{start},"phase":"end"}}"#
    )
}

#[test]
fn only_the_leader_has_to_accept_writes() {
    let refused = |until, reply| has_outage(&[&repeated_writes(1000..until, 1, reply)]);
    assert!(!has_outage(&[]));
    assert!(!refused(9000, "fail not-leader @n2"));
    assert!(refused(4000, "fail unavailable @n1"));
    assert!(refused(4000, "fail not-leader"));
    assert!(has_outage(&["1000-4000 1 write x 1 -> info timeout"]));
}

#[test]
fn a_writer_that_is_blocked_by_a_read_is_not_idle() {
    let outage = |is_steady: bool, line: &str| {
        let functions = serde_json::json!({"keys": "key", "functions": {
            "read": {"access": "read", "steady": is_steady},
            "write": {"access": "write", "steady": true},
        }});
        has_outage(&[&format!("param operations {functions}"), line])
    };
    let blocked = "1000-6000 0 read x null -> info timeout @n1";
    assert!(outage(true, blocked));
    assert!(!outage(false, blocked));
    assert!(!outage(true, &blocked.replace("n1", "n2")));
    assert!(!outage(true, &blocked.replace(" 0 ", " 1 ")));
    assert!(!outage(true, "1000-6000 0 read x null -> 1 @n1"));
}

#[test]
fn isolated_failures_do_not_prove_an_outage() {
    let lost = |at| repeated_writes(at..at + 1, 1, "info connection-lost @n1");
    assert!(!has_outage(&[&lost(1000), &lost(9000)]));
    assert!(has_outage(&[&lost(1000), &lost(5000), &lost(9000)]));
    let served = "3000-3001 1 write x 1 -> 1 @n1";
    assert!(!has_outage(&[
        &lost(1000),
        served,
        &lost(5000),
        &lost(9000)
    ]));
}

#[test]
fn the_client_must_be_able_to_reach_the_leader() {
    for ending in ["info timeout @n1", "info timeout"] {
        let writes = repeated_writes(1000..8000, 200, ending);
        for (name, target) in [
            ("cut", "c1-n1"),
            ("cut", "n1>c1"),
            ("slow", "c1>n1"),
            ("freeze", "c1"),
            ("kill", "c1"),
        ] {
            let with =
                |target: &str| has_outage(&[&writes, &fault_events(900..9000, name, target)]);
            assert!(!with(target));
            assert!(with(&target.replace("c1", "c2")));
        }
    }
    assert!(!has_outage(&[&repeated_writes(
        1000..8000,
        100,
        "fail client is dead"
    )]));
}

#[test]
fn lost_replies_of_a_client_are_not_an_outage() {
    let writes = repeated_writes(1000..8000, 200, "info connection-lost @n1");
    let with_fault_on = |client: &str| {
        let fault = format!(
            r#"900 nemesis lose-reply - {{"id":1,"phase":"begin","target":"{client}","programs":"degraded"}}
               9000 nemesis lose-reply - {{"id":1,"phase":"end","target":"{client}"}}"#
        );
        has_outage(&[&writes, &fault])
    };
    assert!(!with_fault_on("c1"));
    assert!(with_fault_on("c2"));
}

#[test]
fn writes_pending_at_a_paused_leader_count_until_failover() {
    let paused = fault_events(1000..7000, "freeze", "n1");
    let waiting = "1100-6100 1 write x 1 -> info timeout\n2100-6900 2 write x 1 -> info timeout";
    let lost = status_reports(1500, "- - -", 1);
    assert!(has_outage(&[&paused, waiting, &lost]));
    assert!(!has_outage(&[
        &paused,
        waiting,
        &lost,
        &status_reports(2000, "- n2 n2", 2)
    ]));
}

#[test]
fn a_client_that_takes_the_servers_in_turn_may_be_waiting_for_a_paused_follower() {
    let has_outage_after = |writes: u64| {
        let paused = fault_events(1000..9000, "freeze", "n2");
        let write = |at: u64| format!("{at}-{} 1 write x 1 -> 1\n", at + 1);
        let served: String = (0..writes).map(|n| write(1100 + 10 * n)).collect();
        has_outage(&[&paused, &served, "1500-6500 1 write x 1 -> info timeout"])
    };
    assert!(!has_outage_after(2));
    assert!(has_outage_after(15));
    let timeouts =
        [1, 4, 7].map(|it| format!("{it}100-{}000 {it} write x 1 -> info timeout", it + 3));
    let paused = fault_events(1000..12_000, "freeze", "n2");
    assert!(has_outage(&[&paused, &timeouts.join("\n")]));
    assert!(!has_outage(&[&paused, &timeouts[..2].join("\n")]));
}

#[test]
fn brief_pauses_of_a_follower_lose_no_request() {
    let has_outage_under = |pause_ms: u64, statuses: &str| {
        let pause = |at: u64| fault_events(at..at + pause_ms, "freeze", "n2");
        let pauses = Vec::from_iter((1000..12_000).step_by(1500).map(pause));
        has_outage(&[
            &pauses.join("\n"),
            statuses,
            "2400-9400 1 write x 1 -> info timeout",
        ])
    };
    assert!(has_outage_under(100, ""));
    assert!(!has_outage_under(600, ""), "n2 may have lost its leader");
    assert!(!has_outage_under(100, &status_reports(2550, "n1 n1 n1", 2)));
}

#[test]
fn one_paused_follower_explains_one_timeout_of_each_client() {
    let has_outage_of = |clients: &[u64], served_ms: u64| {
        let requests = clients.iter().map(|it| {
            format!(
                "{served_ms}-{} {it} write x 1 -> 1
                2000-7000 {it} write x 1 -> info timeout
                7100-12100 {} write x 1 -> info timeout\n",
                served_ms + 1,
                it + 3
            )
        });
        has_outage(&[
            &fault_events(1000..19_000, "freeze", "n2"),
            &String::from_iter(requests),
        ])
    };
    assert!(has_outage_of(&[1, 2], 1500));
    assert!(!has_outage_of(&[1], 1500));
    assert!(!has_outage_of(&[1, 2], 500), "both may be connected to n2");
}

#[test]
fn a_port_cut_of_a_follower_hides_no_outage_of_a_group_without_voters() {
    let leaders = (1..=3).map(|n| format!(r#"0 observer leader a {{"leader":"n1"}} @n{n}"#));
    let effects =
        r#"[{"kind":"cut","links":[["n1","n2"],["n2","n1"],["n2","n3"],["n3","n2"]],"ports":[7]}]"#;
    let cut = [(500, "begin"), (19_000, "end")].map(|(ms, phase)| {
        format!(
            r#"{ms} nemesis cut - {{"id":1,"phase":"{phase}","target":"n2","effects":{effects}}}"#
        )
    });
    let lines = Vec::from_iter(leaders.chain(cut)).join("\n");
    let refused = repeated_writes(1000..9000, 1, "fail unavailable @n1");
    assert_invalid(&check_script(&format!("{RUN}\n{lines}\n{refused}")));
}

#[test]
fn a_degraded_follower_does_not_become_a_possible_leader_when_every_server_hangs() {
    let mut text = r#"
        500 nemesis disk - {"id":1,"phase":"begin","target":"n3","programs":"degraded"}
        19000 nemesis disk - {"id":1,"phase":"end","target":"n3"}
        "#
    .to_owned();
    for n in 1..=3 {
        text += &repeated_writes(1000 + n..9000, 240, &format!("info timeout @n{n}"));
    }
    // The servers fall silent one after another.
    let statuses = status_reports(0, "n1 n1 n1", 1)
        + &status_reports(990, "- -", 1)
        + &status_reports(1000, "- - -", 1);
    let history = script::history("register", &format!("{RUN}\n{statuses}{text}"));
    let events = history.events().map(|it| {
        let mut event = it.to_event();
        if it.is_observer() && it.time() > 0 {
            event.error = Some("no response".to_owned());
        }
        event
    });
    let history = testing::made::build(history.header.clone(), Vec::from_iter(events));
    assert_invalid(&AVAILABILITY.check(&history, &Budget::unlimited()));
}

#[test]
fn premature_client_timeouts_do_not_count() {
    let timeouts = repeated_writes(1000..8000, 200, "info timeout @n1");
    for bound in ["", "param availability_bound_ms 2000"] {
        let with = |links| has_outage(&[bound, &timeouts, &fault_events(900..9000, "slow", links)]);
        assert!(!with("n1-n2,n1-n3"));
        assert!(with("n1-n3,n2-n3"));
    }
    let premature = repeated_writes(1000..8000, 5, "fail unreachable @n1");
    assert!(!has_outage(&["param op_timeout_ms 5", &premature]));
    let abandoned = "1000-19000 1 write x 1 -> info no answer @n1";
    assert!(!has_outage(&["param op_timeout_ms 1000", abandoned]));
}

#[test]
fn a_leader_without_a_quorum_must_step_down_within_the_bound() {
    let hub = fault_events(900..9000, "cut", "n1-n3,n1-n4,n1-n5,n3-n4,n3-n5,n4-n5");
    let refused = repeated_writes(1000..8000, 1, "fail not-leader @n2");
    let with = |leaders| {
        has_outage(&[
            "nodes n1 n2 n3 n4 n5",
            &hub,
            &refused,
            &status_reports(1500, leaders, 1),
        ])
    };
    assert!(with("n1 n1 - - -"));
    // The hub's log may be too old for it to be elected.
    assert!(!with("- - - - -"));
    // The links are flapping, and the leader keeps its followers.
    assert!(!with("n1 n1 n1 n1 n1"));
}

#[test]
fn the_default_bound_allows_for_repeated_elections() {
    let leaderless = |until| {
        status_reports(1000, "- - -", 1) + &repeated_writes(1000..until, 1, "fail not-leader @n2")
    };
    assert!(has_outage(&[&leaderless(5500)]));
    let split_votes: String = (2..9)
        .map(|term| status_reports(term * 900, "- - -", term))
        .collect();
    for cause in [split_votes, fault_events(3000..3500, "kill", "n1")] {
        assert!(!has_outage(&[&leaderless(5500), &cause]));
        assert!(has_outage(&[&leaderless(9000), &cause]));
        for bound in ["param availability_bound_ms 2000", "param bound_ms 3500"] {
            assert!(has_outage(&[&leaderless(5500), &cause, bound]));
        }
    }
    assert!(has_outage(&[
        &leaderless(5500),
        &fault_events(3000..3500, "kill", "n3")
    ]));
}

#[test]
fn with_an_unknown_leader_an_outage_needs_failures_at_all_servers() {
    let refused =
        |node: u64| repeated_writes(1000 + node..9000, 1, &format!("fail readonly @n{node}"));
    let two = format!("{RUN}\n{}{}", refused(2), refused(3));
    assert_valid(&check_script(&two));
    assert_invalid(&check_script(&(two + &refused(1))));
}

#[test]
fn a_brief_loss_of_the_majority_does_not_excuse_a_long_fault() {
    let faults = r#"
        900 nemesis kill - {"id":1,"phase":"begin","target":"n2","majority":true}
        1000 nemesis kill - {"id":2,"phase":"begin","target":"n3","majority":false}
        2000 nemesis kill - {"id":2,"phase":"end","majority":false}
        9000 nemesis kill - {"id":1,"phase":"end","majority":false}"#;
    let refused = |until| repeated_writes(1000..until, 1, "fail unavailable @n1");
    assert!(!has_outage(&[faults, &refused(3900)]));
    assert!(has_outage(&[faults, &refused(8000)]));
}

#[test]
fn resource_writes_do_not_end_a_lock_service_outage() {
    let verdict = |slow: &str, fast: &str| {
        let text = format!(
            "param bound_ms 2000\n0-3000 A {slow} L null -> 1\n1500-1501 B {fast} L null -> 1"
        );
        AVAILABILITY
            .check(&script::history("lock", &text), &Budget::unlimited())
            .verdict
    };
    assert_eq!(verdict("put", "renew"), Verdict::Valid);
    assert_eq!(verdict("renew", "put"), Verdict::Invalid);
}

#[test]
fn write_gaps_and_leaderless_gaps_are_both_listed() {
    let text = format!(
        "param leaderless_bound_ms 10{GAP}\n{}",
        status_reports(0, "-", 1)
    );
    let all = AVAILABILITY.violations(&script::history("register", &text), &Budget::unlimited());
    assert_eq!(all.len(), 2);
    assert!(all[1].summary.starts_with("No leader known"));
}

#[test]
fn a_suspended_bound_is_reported_and_does_not_hide_a_long_outage() {
    let checked = |outage: Range<u64>, slow: Range<u64>| {
        let slow = fault_events(slow, "slow", "n1-n2,n1-n3");
        let refused = repeated_writes(outage, 200, "info timeout @n1");
        check_script(&format!(
            "{RUN}\n{}{refused}{slow}",
            status_reports(0, "n1 n1 n1", 1)
        ))
    };
    let brief = checked(2000..5000, 1000..6000);
    assert_valid(&brief);
    assert_eq!(brief.counted("suspended_gap"), Some(1952));
    assert_eq!(brief.blind_spot_texts().count(), 1);
    assert_inconclusive(&checked(1100..12_500, 1000..12_900));
    assert_valid(&checked(2000..5000, 1000..19_000));
}

#[test]
fn cpu_starvation_does_not_turn_a_long_outage_under_a_suspended_bound_into_a_pass() {
    let starved =
        r#"9000 observer host - {"why":"starved","from_ns":2000000000,"until_ns":9000000000}"#;
    for slow_until in [12_900, 19_000] {
        let checked = check_script(&format!(
            "{RUN}\n{}{}{}\n{starved}",
            status_reports(0, "n1 n1 n1", 1),
            repeated_writes(1100..12_500, 200, "info timeout @n1"),
            fault_events(1000..slow_until, "slow", "n1-n2,n1-n3")
        ));
        let is_blamed_on_host = matches!(checked.verdict, Verdict::Unknown(crate::Reason::Host(_)));
        assert!(is_blamed_on_host, "{checked:?}");
    }
}

#[test]
fn an_instant_fault_lasts_one_election_timeout() {
    let reset = |instant: bool| {
        format!(
            r#"1000 nemesis reset - {{"id":1,"phase":"begin","target":"n1","programs":"degraded","instant":{instant}}}
            9000 nemesis reset - {{"id":1,"phase":"end"}}"#
        )
    };
    let refused = |until| repeated_writes(1000..until, 1, "fail unavailable @n1");
    assert!(has_outage(&[&refused(7000), &reset(true)]));
    assert!(!has_outage(&[&refused(3500), &reset(true)]));
    assert!(!has_outage(&[&refused(7000), &reset(false)]));
}

/// Group `a` on n1 and n3 always serves. Group `b` on n2 and n4 refuses from 2 s to 12 s.
fn check_two_groups(killed: &str, voters: Option<[&str; 3]>, names_groups: bool) -> CheckResult {
    check_script(&two_groups(killed, voters, names_groups))
}

fn two_groups(killed: &str, voters: Option<[&str; 3]>, names_groups: bool) -> String {
    let mut text = RUN.replace("nodes n1 n2 n3", "nodes n1 n2 n3 n4 n5");
    for at in (100..20_000).step_by(200) {
        let is_down = (2000..12_000).contains(&at);
        for (node, group, leader) in [
            (1, "a", "n1"),
            (3, "a", "n1"),
            (2, "b", "n2"),
            (4, "b", "n2"),
        ] {
            let leader = (!is_down || group == "a").then_some(leader);
            let mut value = serde_json::json!({"leader": leader});
            if let Some(voters) = voters {
                value["voters"] = serde_json::json!(voters);
            }
            text += &format!("\n{at} observer leader {group} {value} @n{node}");
        }
        let of_b = if is_down { "fail unavailable" } else { "1" };
        for (at, group, ending) in [(at + 10, "a", "1"), (at + 20, "b", of_b)] {
            text += &format!("\n{at}-{} {} write - 1 -> {ending}", at + 1, at * 3);
            if names_groups {
                text += &format!("\n{} observer group {group}", at + 1);
            }
        }
    }
    format!("{text}\n{}", fault_events(2000..11_900, "kill", killed))
}

#[test]
fn reads_that_time_out_count_toward_the_gap_of_their_group() {
    let functions = serde_json::json!({"keys": "none", "functions": {
        "read": {"access": "read", "steady": true},
        "write": {"access": "write", "steady": true},
    }});
    let text = two_groups("n2", Some(["n1", "n2", "n5"]), true).replace(
        "write - 1 -> fail unavailable",
        "read - null -> info timeout",
    );
    let checked = check_script(&format!("param operations {functions}\n{text}"));
    assert!(
        violation_summary(&checked)
            .starts_with("One group completed no write: no write in group b")
    );
}

#[test]
fn each_group_must_serve_while_its_voters_have_a_majority() {
    let voters = Some(["n1", "n2", "n5"]);
    let summary = violation_summary(&check_two_groups("n2", voters, true));
    assert!(summary.starts_with("One group completed no write: no write in group b"));
    assert_valid(&check_two_groups("n2,n5", voters, true));
    assert_valid(&check_two_groups("n2,n4", voters, true));
    assert_inconclusive(&check_two_groups("n2", voters, false));
    let guessed = check_two_groups("n2", None, true);
    assert_ne!(guessed.verdict, Verdict::Invalid);
    assert!(
        guessed
            .blind_spot_texts()
            .any(|spot| spot.contains("`voters`"))
    );
}

#[test]
fn a_group_without_a_leader_is_down_whichever_server_its_clients_choose() {
    let text = two_groups("n2", Some(["n1", "n2", "n5"]), true);
    let history = script::history("register", &text);
    let events = history.events().map(|event| match event.kind() {
        history::Kind::Fail => event.to_event().with_node("n2"),
        _ => event.to_event(),
    });
    let history = testing::made::build(history.header.clone(), Vec::from_iter(events));
    assert_invalid(&AVAILABILITY.check(&history, &Budget::unlimited()));
}

#[test]
fn an_empty_queue_is_service_but_hides_no_failing_producer() {
    let steady = serde_json::json!({"access": "write", "steady": true});
    let functions =
        serde_json::json!({"keys": "none", "functions": {"write": steady, "dequeue": steady}});
    let empty = repeated_writes(1001..9000, 1, "fail no-message @n1").replace("write", "dequeue");
    let with = |more: &str| has_outage(&[&format!("param operations {functions}"), &empty, more]);
    assert!(!with(""));
    assert!(with(&repeated_writes(
        1000..9000,
        1,
        "fail unavailable @n1"
    )));
}

#[test]
fn waiting_for_a_held_lock_is_no_demand() {
    let verdict = |more: &str| {
        let text = format!(
            "param bound_ms 2000\n0-1 A acquire L null -> 1\n10-5000 B acquire L null -> info timeout\n{more}"
        );
        AVAILABILITY
            .check(&script::history("lock", &text), &Budget::unlimited())
            .verdict
    };
    assert_eq!(verdict(""), Verdict::Valid);
    assert_eq!(
        verdict("100-101 A release L null -> null"),
        Verdict::Invalid
    );
}

#[test]
fn a_client_that_is_blocked_in_a_call_is_still_waiting() {
    let call = "param op_timeout_ms 500\n1000-1500 3 write x 1 -> info timeout @n1";
    assert!(!has_outage(&[call]));
    assert!(has_outage(&[
        call,
        &repeated_writes(1500..5000, 1, "fail client-blocked @n1")
    ]));
}
