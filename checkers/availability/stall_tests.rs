//! Tests which units count as stalled, on runs of 30 s with a fault from 2 s to 4 s.

use serde_json::json;

use crate::progress::{Stall, Window, stalls};
use crate::script;

const HEADER: &str = r#"
    nodes n1 n2 n3
    param election_timeout_ms 500
    param operations {"keys":"key","functions":{"write":{"access":"write","steady":true},"read":{"access":"read","steady":true},"txn":{"access":"transaction","steady":true}}}"#;
const PAUSE: &str = r#"
    2000 nemesis freeze - {"id":1,"phase":"begin","target":"n2","programs":"frozen","majority":true}
    4000 nemesis freeze - {"id":1,"phase":"end","target":"n2"}"#;

/// The stalls of a run with one request every 50 ms. `request` builds each from its number and from
/// whether the fault is over.
fn stalls_with_requests(faults: &str, request: impl Fn(u64, bool) -> String) -> Vec<Stall> {
    stalls_with_leader(|_| Some("n1"), faults, request)
}

/// Like `stalls_with_requests`; `leader` gives the reported leader at each time in ms.
fn stalls_with_leader(
    leader: fn(u64) -> Option<&'static str>,
    faults: &str,
    request: impl Fn(u64, bool) -> String,
) -> Vec<Stall> {
    let mut text = format!("{HEADER}{faults}\n");
    for i in 0..600 {
        let (at, node) = (i * 50, i % 3 + 1);
        text += &format!("{at}-{} {i} {} @n{node}\n", at + 5, request(i, at > 4000));
        let status = json!({"leader": leader(at)});
        text += &format!("{at} observer leader - {status} @n{node}\n");
    }
    let window = Window::new(30_000_000_000, 10_000_000_000);
    stalls(&script::history("", &text), window)
}

fn register_op_line(i: u64, error: Option<&str>) -> String {
    let f = ["write", "read"][i as usize % 2];
    let reply = error.map_or("1".to_owned(), |error| format!("fail {error}"));
    format!("{f} k{} 1 -> {reply}", i % 5)
}

fn violation_title(stalls: &[Stall]) -> Option<&str> {
    let violation = stalls.iter().find_map(|stall| stall.violation.as_ref())?;
    violation.summary.split(" failed").next()
}

#[test]
fn functions_servers_and_keys_must_recover_after_faults() {
    let refusing = |is_refused: fn(u64) -> bool| {
        stalls_with_requests(PAUSE, |i, healed| {
            register_op_line(i, (healed && is_refused(i)).then_some("unavailable"))
        })
    };
    assert!(refusing(|_| false).is_empty());
    assert!(refusing(|i| i < 300).is_empty(), "it recovered");
    assert_eq!(
        violation_title(&refusing(|i| i % 2 == 1)),
        Some("A function never recovered: read")
    );
    assert_eq!(
        violation_title(&refusing(|i| i % 3 == 2)),
        Some("A server never recovered: read at n3")
    );
    assert_eq!(
        violation_title(&refusing(|i| i % 5 == 4)),
        Some("A key never recovered: read on key k4")
    );
}

#[test]
fn a_refusal_after_the_window_is_no_stall() {
    let header = HEADER.replacen(r#""steady":true"#, r#""steady":false"#, 1);
    let stall_count = |ending: &str| {
        let text = format!(
            "{header}{PAUSE}
            100-105 0 write k 1 -> 1 @n1
            5000-5005 0 write k 1 -> 1 @n1
            5100-{ending} @n1"
        );
        let window = Window::new(6_500_000_000, 10_000_000_000);
        stalls(&script::history("", &text), window).len()
    };
    assert_eq!(stall_count("6400 1 write k 1 -> fail unavailable"), 1);
    assert_eq!(stall_count("6600 1 write k 1 -> fail held"), 0);
}

#[test]
fn an_unproven_stall_is_not_a_violation() {
    let unproven = |error: &'static str, is_hit: fn(u64) -> bool| {
        let stalls = stalls_with_requests(PAUSE, |i, healed| {
            register_op_line(i, (healed && is_hit(i)).then_some(error))
        });
        assert_eq!(violation_title(&stalls), None);
        stalls.first().expect("a stall").description.clone()
    };
    assert!(unproven("unavailable", |i| i > 500).contains("failed for the last"));
    assert!(unproven("unavailable", |i| i % 7 == 0).contains("far more than before"));
    assert!(unproven("mismatch", |_| true).contains("has not succeeded since"));
}

#[test]
fn a_fault_before_the_first_request_hides_no_failures() {
    let pause = PAUSE.replace("2000", "0");
    let refusing = |is_refused: fn(u64) -> bool| {
        stalls_with_requests(&pause, |i, healed| {
            register_op_line(i, (healed && is_refused(i)).then_some("unavailable"))
        })
    };
    assert!(refusing(|_| false).is_empty());
    assert!(
        refusing(|i| i % 7 == 0)[0]
            .description
            .contains("far more than before")
    );
}

#[test]
fn the_rate_before_the_faults_includes_a_leader_that_was_wiped() {
    let wipe = r#"
    2000 nemesis wipe - {"id":1,"phase":"begin","target":"n1","data":"damaged"}
    4000 nemesis wipe - {"id":1,"phase":"end","target":"n1"}"#;
    let refusing = |is_refused: fn(u64) -> bool| {
        let leader = |ms| Some(if ms < 2000 { "n1" } else { "n2" });
        stalls_with_leader(leader, wipe, |i, healed| {
            let is_at_leader = i % 3 == u64::from(i >= 40);
            let error = if is_at_leader {
                (healed && is_refused(i)).then_some("unavailable")
            } else {
                Some("not-leader")
            };
            register_op_line(i, error)
        })
    };
    assert!(refusing(|_| false).is_empty());
    let stalls = refusing(|i| i % 4 == 0);
    assert!(
        stalls
            .iter()
            .any(|it| it.description.contains("far more than before"))
    );
}

#[test]
fn reads_of_a_departing_member_need_not_recur_but_later_reads_must_succeed() {
    let descriptions = |reader: &str, later: &str| {
        let mut text = format!("{HEADER}{PAUSE}\n1000-1005 {reader} read k0 null -> 1 @n1\n");
        for i in 0..600 {
            let request = if i > 100 && i % 2 == 1 {
                later
            } else {
                "write k0 1 -> 1"
            };
            text += &format!("{}-{} {i} {request} @n1\n", i * 50, i * 50 + 5);
        }
        let mut history = script::history("", &text);
        history.header = history.header.clone().with_end();
        let stalls = stalls(&history, Window::new(30_000_000_000, 10_000_000_000));
        Vec::from_iter(stalls.into_iter().map(|stall| stall.description))
    };
    let (write, failed_read) = ("write k0 1 -> 1", "read k0 null -> fail unavailable");
    assert_eq!(descriptions("reader-1", write), [""; 0]);
    assert!(descriptions("client", write)[0].starts_with("read has not succeeded since"));
    assert!(descriptions("reader-1", failed_read)[0].starts_with("read failed for the last"));
}

#[test]
fn a_function_that_was_never_served_prevents_a_pass_if_it_fails_beside_other_writes() {
    let descriptions = |reads: &[(u64, &str)]| {
        let header = HEADER.replace(r#""read","steady":true"#, r#""read","steady":false"#);
        let mut text = format!("{header}{PAUSE}\n");
        for i in 0..600 {
            let read = reads.iter().find(|it| it.0 == i * 50);
            let request = read.map_or("write k0 1 -> 1".to_owned(), |it| {
                format!("read k0 null -> {}", it.1)
            });
            text += &format!("{}-{} {i} {request} @n1\n", i * 50, i * 50 + 5);
        }
        let mut history = script::history("", &text);
        history.header = history.header.clone().with_end();
        let stalls = stalls(&history, Window::new(30_000_000_000, 10_000_000_000));
        assert_eq!(violation_title(&stalls), None);
        Vec::from_iter(stalls.into_iter().map(|stall| stall.description))
    };
    let (refused, lost) = ("fail unavailable", "fail timeout");
    assert_eq!(
        descriptions(&[(3000, refused), (9000, refused)]),
        ["read never succeeded, although other requests did (failures: 2, the last: unavailable)"]
    );
    assert_eq!(
        descriptions(&[(9000, lost), (12_000, lost), (15_000, lost)]).len(),
        1
    );
    assert_eq!(
        descriptions(&[(9000, lost)]),
        [""; 0],
        "one timeout may be chance"
    );
    assert_eq!(
        descriptions(&[(3000, refused)]),
        [""; 0],
        "the fault explains it"
    );
    assert_eq!(descriptions(&[(9000, refused), (12_000, "1")]), [""; 0]);
}

#[test]
fn a_holder_must_write_after_the_time_limit() {
    let descriptions = |writes_ms: &[u64]| {
        let mut text = String::from(
            r#"nodes n1
            param operations {"keys":"key","functions":{"put":{"access":"resource","steady":true}}}
            20000 observer progress - {"until_ns":20000000000,"within_ns":10000000000}"#,
        );
        for at in writes_ms {
            text += &format!("\n{at}-{} A put L 1 -> 1", at + 5);
        }
        let mut history = script::history("", &text);
        history.header = history.header.clone().with_end();
        let stalls = stalls(&history, Window::new(20_500_000_000, 10_000_000_000));
        Vec::from_iter(stalls.into_iter().map(|stall| stall.description))
    };
    assert_eq!(descriptions(&[1000, 19_900, 20_400]), [""; 0]);
    let stuck = descriptions(&[1000, 19_900]);
    assert_eq!(stuck, ["put has not succeeded since 19.905 s"]);
}

#[test]
fn redirects_from_a_deposed_leader_are_not_a_stall() {
    for error in ["not-leader", "read-only"] {
        let leader = |ms| Some(if ms > 4000 { "n2" } else { "n1" });
        let stalls = stalls_with_leader(leader, PAUSE, |i, healed| {
            register_op_line(i, (i % 3 != u64::from(healed)).then_some(error))
        });
        assert!(stalls.is_empty(), "{error}: {stalls:?}");
    }
}

#[test]
fn read_only_transactions_do_not_mask_failing_writes() {
    let stalls = stalls_with_requests(PAUSE, |i, healed| match (i % 2, healed) {
        (0, _) => r#"txn - [["r",1,null]] -> 1"#.to_owned(),
        (_, false) => r#"txn - [["w",1,1]] -> 1"#.to_owned(),
        (_, true) => r#"txn - [["w",1,1]] -> fail unavailable"#.to_owned(),
    });
    assert_eq!(
        violation_title(&stalls),
        Some("A function never recovered: writing txn")
    );
}

#[test]
fn only_servers_that_stay_down_are_excused() {
    let killed = |target: &str, is_refused: fn(u64) -> bool| {
        let kill = format!(
            r#"
            4000 nemesis kill - {{"id":1,"phase":"begin","target":"{target}","programs":"ended"}}"#
        );
        stalls_with_requests(&kill, |i, after| {
            register_op_line(i, (after && is_refused(i)).then_some("unreachable"))
        })
    };
    assert!(killed("n2", |i| i % 3 == 1).is_empty());
    assert!(killed("n2,n3", |_| true).is_empty());
    assert_eq!(
        violation_title(&killed("n2", |i| i % 3 != 0)),
        Some("A server never recovered: read at n3")
    );
}

#[test]
fn cpu_waits_of_all_nodes_excuse_timeouts_but_not_refusals() {
    let refusing = |error: &'static str, waited_ms: u64| {
        let mut events = PAUSE.to_owned();
        for (second, node) in (0..30).flat_map(|second| [1, 2, 3].map(|node| (second, node))) {
            let (from_ns, ns) = (second * 1_000_000_000_u64, 1_000_000);
            let value = json!({
                "why": "waited",
                "from_ns": from_ns,
                "until_ns": from_ns + 1000 * ns,
                "waited_ns": waited_ms * ns,
            });
            events += &format!("\n{}000 observer host - {value} @n{node}", second + 1);
        }
        stalls_with_requests(&events, |i, healed| {
            register_op_line(i, (healed && i % 2 == 1).then_some(error))
        })
    };
    assert!(violation_title(&refusing("unavailable", 550)).is_some());
    assert_eq!(violation_title(&refusing("unavailable", 700)), None);
    assert!(violation_title(&refusing("timeout", 100)).is_some());
    assert_eq!(violation_title(&refusing("timeout", 550)), None);
}

#[test]
fn pending_long_polls_are_not_failures() {
    let mut text = format!("{HEADER}{PAUSE}\n");
    for i in 0..600 {
        text += &format!("{}-{} {i} read k 1 -> 1\n", i * 50, i * 50 + 1900);
    }
    let window = Window::new(30_000_000_000, 10_000_000_000);
    let stalls = stalls(&script::history("", &text), window);
    assert!(stalls.is_empty(), "{stalls:?}");
}

#[test]
fn a_missing_leader_explains_refusals_only_in_a_system_with_leaders() {
    let refusing = |leader| {
        stalls_with_leader(leader, PAUSE, |i, healed| {
            register_op_line(i, (healed && i % 2 == 1).then_some("unavailable"))
        })
    };
    assert!(violation_title(&refusing(|_| None)).is_some());
    assert_eq!(
        violation_title(&refusing(|ms| (ms < 2000).then_some("n1"))),
        None
    );
}

#[test]
fn the_habit_of_one_server_hides_no_other_failure() {
    let title = |error: fn(u64, bool) -> Option<&'static str>| {
        let stalls = stalls_with_requests(PAUSE, |i, healed| register_op_line(i, error(i, healed)));
        violation_title(&stalls).unwrap_or_default().to_owned()
    };
    let warms_up = title(|i, healed| (i % 3 == 2 && (healed || i < 20)).then_some("unavailable"));
    assert_eq!(warms_up, "A server never recovered: read at n3");
    let stops_forwarding = title(|i, healed| (i % 3 == 2 && healed).then_some("not-leader"));
    assert_eq!(stops_forwarding, "A server never recovered: read at n3");
    let followers_decline =
        title(|i, healed| (i % 3 > 0 || healed && i % 5 == 4).then_some("unavailable"));
    assert!(
        followers_decline.starts_with("A key never recovered"),
        "{followers_decline}"
    );
    let all_redirect = title(|i, healed| (i % 3 > 0 || healed).then_some("not-leader"));
    assert_eq!(all_redirect, "A function never recovered: read");
}

#[test]
fn every_client_must_recover() {
    let clients = format!(
        "{PAUSE}\nparam threads 7\nparam clients {}",
        json!({"0": "c1", "1": "c2"})
    );
    let stalls = stalls_with_requests(&clients, |i, healed| {
        register_op_line(i, (healed && i % 7 == 1).then_some("timeout"))
    });
    assert_eq!(
        violation_title(&stalls),
        Some("A client never recovered: every request of a thread on c2")
    );
}

#[test]
fn a_role_excuses_a_stall_only_without_its_quorum() {
    let has_stall = |quorum: u64| {
        let faults = format!(
            "\nparam role_quorums {}\n4000 nemesis kill - {}",
            json!([{"nodes": ["s1", "s2"], "quorum": quorum}]),
            json!({"id": 1, "phase": "begin", "effects": [{"kind": "killed", "nodes": ["s1"]}]})
        );
        let stalls = stalls_with_requests(&faults, |i, after| {
            register_op_line(i, (after && i % 5 == 4).then_some("unavailable"))
        });
        violation_title(&stalls).is_some()
    };
    assert!(has_stall(1) && !has_stall(2));
}

#[test]
fn an_unrelated_fault_until_the_end_hides_no_stall() {
    let stalls = stalls_with_requests(&PAUSE.replace("4000", "29990"), |i, late| {
        register_op_line(i, (late && i % 5 == 4).then_some("unavailable"))
    });
    assert_eq!(
        violation_title(&stalls),
        Some("A key never recovered: read on key k4")
    );
}
