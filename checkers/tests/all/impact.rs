//! The impact of a fault and the verdict on its failover, in simulated runs whose truth is known.

use ::params::MS;
use checkers::account::failover;
use checkers::impact::{Impact, Resumed, measure};
use checkers::{CheckResult, Verdict};
use history::History;
use proptest::prelude::*;
use serde_json::json;

use crate::{run_checker, script};

const HEADER: &str = r#"nodes n1 n2 n3
    param bound_ms 2000
    param election_timeout_ms 1000
    param op_timeout_ms 5000
    param threads 3
    param clients {"0":"c1","1":"c2","2":"c3"}"#;
/// When the fault hits the leader n1, in ms.
const FAULT: u64 = 2000;

/// One thread adds elements at each server. Times are in ms.
#[derive(Clone, Copy)]
struct Run {
    /// If false, n1 is only cut off, and keeps accepting writes.
    kills: bool,
    repair: u64,
    /// When n2 takes over.
    election: Option<u64>,
    /// Whether a write without a leader waits for its timeout.
    hangs: bool,
    /// Whether the workload's clients find no leader after the fault, although probes do.
    has_stuck_clients: bool,
    probes: bool,
    has_terms: bool,
    awaited: bool,
    /// The writes that n1 acknowledges from this time on are lost.
    replicated: u64,
    end: u64,
}

const FAILOVER: Run = Run {
    kills: true,
    repair: 9000,
    election: Some(3100),
    hangs: false,
    has_stuck_clients: false,
    probes: false,
    has_terms: true,
    awaited: true,
    replicated: u64::MAX,
    end: 15_000,
};

impl Run {
    /// The leader that serves the requests to a server.
    fn leader(&self, server: u64, at: u64) -> Option<&'static str> {
        let is_faulty = (FAULT..self.repair).contains(&at);
        match self.election {
            _ if is_faulty && server == 1 => (!self.kills).then_some("n1"),
            Some(elected) if at >= elected => Some("n2"),
            _ => (!is_faulty).then_some("n1"),
        }
    }

    /// The history, and the number of lost writes.
    fn simulate(&self, more: &str) -> (History, u64) {
        let mut lines = vec![HEADER.to_owned(), more.to_owned()];
        let mut kept = Vec::new();
        let mut lost = 0;
        for server in 1..=3 {
            let mut at = 20 * server + 3;
            while at < self.end {
                let is_stuck = self.has_stuck_clients && at >= FAULT;
                let leader = self.leader(server, at).filter(|_| !is_stuck);
                let element = 3 * at + server - 1;
                let (took, ending) = match leader {
                    Some(_) => (1, "1"),
                    None if self.hangs => (5000, "info timeout"),
                    None => (1, "fail unavailable"),
                };
                lines.push(format!(
                    "{at}-{} {element} add - {element} -> {ending} @n{server}",
                    at + took
                ));
                match leader {
                    Some("n1") if at >= self.replicated => lost += 1,
                    Some(_) => kept.push(element),
                    None => {}
                }
                at += took + 59;
            }
            lines.extend(self.observations(server));
        }
        let effect = if self.kills {
            json!({"kind": "killed", "nodes": ["n1"]})
        } else {
            json!({"kind": "cut", "links": [["n1", "n2"], ["n1", "n3"]]})
        };
        let mut fault = json!({"id": 1, "phase": "begin", "target": "n1", "effects": [effect]});
        lines.push(format!("{FAULT} nemesis fault - {fault}"));
        if self.repair < self.end {
            fault["phase"] = "end".into();
            fault["healing_ns"] = (self.repair * MS).into();
            if self.awaited {
                fault["awaited_failover"] = true.into();
            }
            lines.push(format!("{} nemesis fault - {fault}", self.repair + 100));
            lines.push(format!(
                "{0}-{0} 0 final-read - null -> {1} @n2",
                self.end,
                json!(kept)
            ));
        }
        (script::history("set", &lines.join("\n")), lost)
    }

    fn observations(&self, server: u64) -> Vec<String> {
        let mut lines = Vec::new();
        for at in (0..self.end).step_by(50) {
            let leader = self.leader(server, at);
            let term = if leader == Some("n2") { 2 } else { 1 };
            let status = json!({"leader": leader, "term": self.has_terms.then_some(term)});
            lines.push(format!("{at} observer leader - {status} @n{server}"));
            if self.probes && leader.is_some() {
                lines.push(format!(
                    "{at} observer probe - {} @n{server}",
                    json!({"asked_ns": at * MS})
                ));
            }
        }
        lines
    }

    fn impact(&self) -> Impact {
        measure(&self.simulate("").0).remove(0)
    }

    fn check(&self, more: &str) -> CheckResult {
        run_checker("availability", &self.simulate(more).0)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..crate::made::cases() })]

    #[test]
    fn the_true_outage_lies_within_the_stated_precision(
        truth in 400u64..4500,
        replicated in 1000u64..2500,
        [hangs, probes] in any::<[bool; 2]>(),
    ) {
        let run = Run { election: Some(FAULT + truth), hangs, probes, replicated, ..FAILOVER };
        let (history, lost) = run.simulate("");
        let impact = measure(&history).remove(0);
        let outage = impact.outage.unwrap();
        prop_assert!((outage.ms - outage.precision_ms..=outage.ms).contains(&truth), "{outage:?}");
        prop_assert!(hangs && !probes || outage.ms - truth <= 100, "{outage:?}");
        prop_assert_eq!((outage.resumed, outage.probed), (Resumed::DuringFault, probes));
        prop_assert!(impact.new_leader_ms.unwrap().abs_diff(truth) <= 50);
        prop_assert_eq!((impact.failover, impact.elections), (Some(true), Some(1)));
        prop_assert_eq!((impact.lost_writes, impact.two_leaders_ms), (Some(lost), Some(0)));
        prop_assert_eq!(impact.stale_writes, None);
    }
}

#[test]
fn a_short_fault_without_a_failover_passes_and_says_so() {
    let run = Run {
        election: None,
        repair: 4000,
        awaited: false,
        ..FAILOVER
    };
    let impact = run.impact();
    assert_eq!(impact.outage.unwrap().resumed, Resumed::AfterRepair);
    assert_eq!((impact.failover, impact.new_leader_ms), (Some(false), None));
    let checked = run.check("");
    assert_eq!(checked.verdict, Verdict::Valid);
    assert!(
        checked
            .blind_spot_texts()
            .any(|it| it.starts_with("no failover was seen"))
    );
}

/// The bound is 2 s, and so is the recovery that the kill earns.
#[test]
fn a_fault_that_outlasts_the_bound_without_an_election_is_no_pass() {
    let verdict = |length: u64, election: Option<u64>| {
        let run = Run {
            election,
            repair: FAULT + length,
            awaited: false,
            ..FAILOVER
        };
        run.check("").verdict
    };
    assert_eq!(verdict(2900, None), Verdict::Valid);
    assert!(matches!(verdict(3500, None), Verdict::Unknown(_)));
    assert_eq!(verdict(3500, Some(FAULT + 3300)), Verdict::Valid);
    assert_eq!(verdict(4500, None), Verdict::Invalid);
}

#[test]
fn a_fault_lasts_until_the_failover_or_the_bound_decides() {
    for (election, verdict) in [
        (Some(5000), Verdict::Valid),
        (Some(6800), Verdict::Invalid),
        (None, Verdict::Invalid),
    ] {
        let run = Run {
            election,
            ..FAILOVER
        };
        let is_decided =
            |&end: &u64| !failover::is_undecided(&Run { end, ..run }.simulate("").0, 1);
        let repair = (4000..9000).step_by(500).find(is_decided).unwrap();
        assert!(
            (1..=500).contains(&(repair - election.unwrap_or(7000))),
            "{repair}"
        );
        assert_eq!(
            Run { repair, ..run }.check("").verdict,
            verdict,
            "{election:?}"
        );
    }
}

#[test]
fn only_unbroken_probes_at_a_successor_end_the_wait_for_stuck_clients() {
    let stuck = Run {
        kills: false,
        probes: true,
        has_stuck_clients: true,
        end: 6000,
        ..FAILOVER
    };
    let waits = |run: Run, more: &str, service_ms: u64| {
        failover::is_undecided_within(&run.simulate(more).0, 1, service_ms * MS)
    };
    assert!(waits(stuck, "", 3000));
    assert!(!waits(stuck, "", 2500));
    let without_probes = Run {
        probes: false,
        ..stuck
    };
    assert!(waits(without_probes, "", 2500));
    let failures = ["n2", "n3"].map(|server| {
        let value = json!({"asked_ns": 4510 * MS});
        format!("4520 observer probe - {value} -> unavailable @{server}\n")
    });
    assert!(waits(stuck, &failures.concat(), 2500));
}

#[test]
fn the_kill_of_a_leader_that_is_cut_off_awaits_the_failover() {
    let effect = json!({"kind": "cut", "links": [["n1", "n2"], ["n1", "n3"]]});
    let lag = [(1700, "begin"), (2400, "end")].map(|(at, phase)| {
        let fault = json!({"id": 2, "phase": phase, "target": "n1-n2,n1-n3", "effects": [effect]});
        format!("{at} nemesis cut - {fault}\n")
    });
    let until = |end| Run { end, ..FAILOVER }.simulate(&lag.concat()).0;
    assert!(failover::is_undecided(&until(3000), 1));
    assert!(!failover::is_undecided(&until(4000), 1));
    assert_eq!(measure(&until(15_000))[0].failover, Some(true));
}

/// The only client chooses its server, and its write to the follower n3 hangs for 5 s.
#[test]
fn a_write_may_hang_at_a_silent_server_but_not_at_one_that_refuses_it() {
    let verdict = |is_silent: bool| {
        let mut lines = vec![HEADER.to_owned()];
        let effect = json!({"kind": "killed", "nodes": ["n3"]});
        for (at, phase) in [(2000, "begin"), (20_000, "end")] {
            let fault = json!({"id": 1, "phase": phase, "target": "n3", "effects": [effect], "silent": is_silent});
            lines.push(format!("{at} nemesis kill - {fault}"));
        }
        for at in (0..24_000).step_by(100) {
            for server in ["n1", "n2"] {
                lines.push(format!(
                    r#"{at} observer leader - {{"leader":"n1","term":1}} @{server}"#
                ));
            }
            match at {
                ..2100 => lines.push(format!("{at}-{} 0 add - {at} -> 1", at + 2)),
                2100 => lines.push(format!("{at}-7099 0 add - {at} -> info timeout")),
                7200.. => lines.push(format!("{at}-{} 9 add - {at} -> 1", at + 2)),
                _ => {}
            }
        }
        run_checker("availability", &script::history("set", &lines.join("\n"))).verdict
    };
    assert_eq!(verdict(false), Verdict::Invalid);
    assert_eq!(verdict(true), Verdict::Valid);
}

#[test]
fn an_isolated_leader_that_is_never_replaced_is_no_pass() {
    let run = Run {
        kills: false,
        election: None,
        ..FAILOVER
    };
    assert!(matches!(run.check("").verdict, Verdict::Unknown(_)));
    assert_eq!(run.impact().outage.unwrap().resumed, Resumed::Uninterrupted);
}

#[test]
fn two_leaders_and_their_lost_writes_are_measured() {
    let impact = Run {
        kills: false,
        replicated: FAULT,
        ..FAILOVER
    }
    .impact();
    assert!(
        impact.two_leaders_ms.unwrap().abs_diff(5900) < 200,
        "{impact:?}"
    );
    assert_eq!(impact.lost_writes, Some(117));
}

/// After the partition, n1 names itself for two more seconds. Its writes succeed, as all followers' do.
#[test]
fn a_former_leader_that_forwards_writes_is_no_second_leader() {
    let two_leaders_ms = |kills, claims_until| {
        let mut lines = vec![HEADER.to_owned()];
        for at in (0..12_000).step_by(100) {
            let is_faulty = (FAULT..9000).contains(&at);
            for server in 1..=3 {
                let is_outdated = at < if server == 1 { claims_until } else { 3100 };
                let leader = if is_outdated { "n1" } else { "n2" };
                let status = json!({"leader": leader});
                if !(is_faulty && server == 1 && kills) {
                    lines.push(format!("{at} observer leader - {status} @n{server}"));
                }
                if !(is_faulty && is_outdated) {
                    let (start, element) = (at + 10 * server, at + server);
                    let write = format!("{element} add - {element} -> 1 @n{server}");
                    lines.push(format!("{start}-{} {write}", start + 1));
                }
            }
        }
        let effect = if kills {
            json!({"kind": "killed", "nodes": ["n1"]})
        } else {
            json!({"kind": "cut", "links": [["n1", "n2"], ["n1", "n3"]]})
        };
        for (at, phase) in [(FAULT, "begin"), (8990, "end")] {
            let fault = json!({"id": 1, "phase": phase, "target": "n1", "effects": [effect]});
            lines.push(format!("{at} nemesis fault - {fault}"));
        }
        let history = script::history("set", &lines.join("\n"));
        measure(&history)[0].two_leaders_ms.unwrap()
    };
    assert_eq!(two_leaders_ms(false, 9900), 0);
    // A claim that outlasts an election timeout is no outdated view.
    assert!(two_leaders_ms(false, 11_000) > 1500);
    // A server that was restarted has no outdated view that would explain its claim.
    assert!(two_leaders_ms(true, 9900) > 400);
}

#[test]
fn a_write_that_is_lost_later_was_no_service() {
    for probes in [false, true] {
        let isolated = Run {
            kills: false,
            election: Some(6000),
            probes,
            ..FAILOVER
        };
        let kept = isolated.impact();
        assert_eq!(kept.outage.unwrap().resumed, Resumed::Uninterrupted);
        assert_eq!(kept.lost_ms, None);
        let lost = Run {
            replicated: FAULT,
            ..isolated
        }
        .impact();
        let outage = lost.outage.unwrap();
        assert!(outage.ms.abs_diff(4000) < 300, "{outage:?}");
        assert!(outage.precision_ms < 500, "{outage:?}");
        assert_eq!(outage.resumed, Resumed::DuringFault);
        assert!(lost.lost_ms.unwrap().abs_diff(7000) < 100);
        assert!(lost.first_lost_ms.unwrap().abs_diff(FAULT) < 60);
    }
}

#[test]
fn writes_from_before_a_fault_count_as_loss_and_not_as_outage() {
    let impact = Run {
        replicated: 500,
        ..FAILOVER
    }
    .impact();
    assert!(impact.lost_ms.unwrap().abs_diff(1500) < 60, "{impact:?}");
    assert_eq!(impact.outage, FAILOVER.impact().outage);
    assert_eq!(impact.worst_clients, None, "n1 was killed");
}

#[test]
fn the_clients_of_one_server_and_slow_writes_are_shown() {
    // The link between n1 and n3 is cut from 2 s to 9 s.
    let impact = |reply_of_n3: &str, latency: u64| {
        let effect = json!({"kind": "cut", "links": [["n1", "n3"], ["n3", "n1"]]});
        let mut lines = vec![HEADER.to_owned()];
        for (at, phase) in [(2000, "begin"), (9000, "end")] {
            let fault = json!({"id": 1, "phase": phase, "target": "n1-n3", "effects": [effect]});
            lines.push(format!("{at} nemesis cut - {fault}"));
        }
        for at in (0..12_000).step_by(50) {
            let server = at / 50 % 3 + 1;
            let is_faulty = (2000..9000).contains(&at);
            let reply = if is_faulty && server == 3 {
                reply_of_n3
            } else {
                "1"
            };
            let end = at + if is_faulty { latency } else { 2 };
            lines.push(format!("{at}-{end} {at} add - {at} -> {reply} @n{server}"));
        }
        measure(&script::history("set", &lines.join("\n"))).remove(0)
    };
    let healthy = impact("1", 2);
    assert_eq!((healthy.worst_clients, healthy.slowdown), (None, None));
    let stalled = impact("fail unavailable", 2);
    assert_eq!(stalled.outage.unwrap().resumed, Resumed::Uninterrupted);
    let worst = stalled.worst_clients.unwrap();
    assert_eq!(worst.server.as_deref(), Some("n3"));
    assert!(worst.ms.abs_diff(7000) < 300, "{worst:?}");
    let slowdown = impact("1", 200).slowdown.unwrap();
    assert_eq!((slowdown.usual_ms, slowdown.ms), (2, 200));
}

#[test]
fn a_client_that_stays_with_a_lost_leader_is_shown() {
    let impact = |stays_until: u64| {
        let effect = json!({"kind": "killed", "nodes": ["n1"]});
        let mut lines = vec![HEADER.to_owned()];
        for (at, phase) in [(2000, "begin"), (9000, "end")] {
            let fault = json!({"id": 1, "phase": phase, "target": "n1", "effects": [effect]});
            lines.push(format!("{at} nemesis kill - {fault}"));
        }
        for at in (0..12_000).step_by(50) {
            let thread = at / 50 % 3;
            let resumes = if thread == 0 { stays_until } else { 3000 };
            let reply = match at {
                ..2000 => "1 @>n1",
                _ if at < resumes => "fail unavailable",
                _ => "1 @>n2",
            };
            lines.push(format!("{at}-{} {thread} add - {at} -> {reply}", at + 2));
        }
        measure(&script::history("set", &lines.join("\n"))).remove(0)
    };
    assert_eq!(impact(3500).worst_clients, None);
    let worst = impact(10_000).worst_clients.unwrap();
    assert_eq!((worst.server, worst.resumed), (None, Resumed::AfterRepair));
    assert!(worst.ms.abs_diff(8000) < 200, "{}", worst.ms);
}

#[test]
fn a_client_that_is_bound_to_the_former_leader_does_not_wait_for_it() {
    let mut lines = vec![HEADER.to_owned()];
    for (at, phase) in [(2000, "begin"), (9000, "end")] {
        let effect = json!({"kind": "cut", "links": [["n1", "n2"], ["n1", "n3"]]});
        let fault = json!({"id": 1, "phase": phase, "target": "n1", "effects": [effect]});
        lines.push(format!("{at} nemesis cut - {fault}"));
    }
    for at in (0..12_000).step_by(50) {
        let thread = at / 50 % 2;
        let reply = match (thread, at) {
            (0, ..2000) => "1 @n1",
            (0, _) => "fail not-leader @n1",
            (_, ..2000) => "1 @>n1",
            (_, ..3000) => "fail unavailable",
            _ => "1 @>n2",
        };
        lines.push(format!("{at}-{} {thread} add - {at} -> {reply}", at + 2));
    }
    let impact = measure(&script::history("set", &lines.join("\n"))).remove(0);
    assert_eq!(impact.outage.unwrap().resumed, Resumed::DuringFault);
    assert_eq!(impact.worst_clients, None);
}

#[test]
fn a_brief_pause_at_the_end_of_a_long_fault_did_not_wait_for_the_repair() {
    let resumed = |stops_at: u64| {
        let effect = json!({"kind": "killed", "nodes": ["n3"]});
        let mut lines = vec![HEADER.to_owned()];
        for (at, phase) in [(2000, "begin"), (9000, "end")] {
            let fault = json!({"id": 1, "phase": phase, "target": "n3", "effects": [effect]});
            lines.push(format!("{at} nemesis kill - {fault}"));
        }
        for at in (0..12_000).step_by(50) {
            let is_stopped = (stops_at..9100).contains(&at);
            let reply = if is_stopped { "fail unavailable" } else { "1" };
            lines.push(format!("{at}-{} 0 add - {at} -> {reply}", at + 2));
        }
        let impact = measure(&script::history("set", &lines.join("\n"))).remove(0);
        impact.outage.unwrap().resumed
    };
    assert_eq!(resumed(8500), Resumed::DuringFault);
    assert_eq!(resumed(7500), Resumed::AfterRepair);
}

#[test]
fn a_probe_keeps_waiting_writers_from_failing_an_outage_bound() {
    let verdict = |probes, bound_ms: u64| {
        let run = Run {
            hangs: true,
            probes,
            ..FAILOVER
        };
        run.check(&format!("param outage_bound_ms {bound_ms}"))
            .verdict
    };
    assert_eq!(verdict(false, 2000), Verdict::Invalid);
    assert_eq!(verdict(true, 2000), Verdict::Valid);
    assert_eq!(verdict(true, 900), Verdict::Invalid);
}

/// The leader n2 gets no write but the probes, and n3 refuses its own. Some probes of n2 may fail too.
#[test]
fn the_time_between_two_slow_probes_is_no_outage() {
    let resumed = |failing: &[u64]| {
        let mut lines = vec![HEADER.to_owned(), "param probe_interval_ms 250".to_owned()];
        for at in (0..9000).step_by(250) {
            let probe = |at: u64| {
                let value = json!({"asked_ns": at * MS});
                format!("{} observer probe - {value}", at + 2)
            };
            let ending = if failing.contains(&at) {
                " -> busy"
            } else {
                ""
            };
            lines.push(format!("{}{ending} @n2", probe(at)));
            lines.push(format!("{} -> not-leader @n3", probe(at + 80)));
            if at % 1000 == 0 {
                lines.push(format!("{at}-{} 0 add - {at} -> {at} @n2", at + 1));
            }
        }
        for (at, phase) in [(FAULT, "begin"), (7000, "end")] {
            let effect = json!({"kind": "paused", "nodes": ["n1"]});
            let fault = json!({"id": 1, "phase": phase, "target": "n1", "effects": [effect]});
            lines.push(format!("{at} nemesis freeze - {fault}"));
        }
        let history = script::history("set", &lines.join("\n"));
        measure(&history).remove(0).outage.unwrap().resumed
    };
    assert_eq!(resumed(&[]), Resumed::Uninterrupted);
    assert_eq!(resumed(&[4250, 4500]), Resumed::DuringFault);
}

/// The leader is back after 0.3 s, and a client's write follows before the third probe.
#[test]
fn a_restart_within_two_probe_intervals_is_measured() {
    let mut lines = vec![HEADER.to_owned(), "param probe_interval_ms 250".to_owned()];
    for at in (10..9000).step_by(250) {
        let value = json!({"asked_ns": at * MS});
        let is_down = (FAULT..2300).contains(&at);
        let ending = if is_down { " -> unreachable" } else { "" };
        lines.push(format!("{} observer probe - {value}{ending} @n1", at + 2));
    }
    for at in [100, 1990, 2340, 8000] {
        lines.push(format!("{at}-{} 0 add - {at} -> {at} @n1", at + 1));
    }
    for (at, phase) in [(FAULT, "begin"), (2150, "end")] {
        let effect = json!({"kind": "killed", "nodes": ["n1"]});
        let fault = json!({"id": 1, "phase": phase, "target": "n1", "effects": [effect]});
        lines.push(format!("{at} nemesis kill - {fault}"));
    }
    let history = script::history("set", &lines.join("\n"));
    assert_eq!(measure(&history).remove(0).outage.unwrap().ms, 350);
}

#[test]
fn a_probe_does_not_hide_that_the_workload_fails() {
    let probe = |at| {
        format!(
            "{at} observer probe - {} @n2\n",
            json!({"asked_ns": at * MS})
        )
    };
    let probes = String::from_iter((0..9000).step_by(50).map(probe));
    for hangs in [false, true] {
        let run = Run {
            election: Some(6000),
            hangs,
            ..FAILOVER
        };
        let outage = measure(&run.simulate(&probes).0).remove(0).outage.unwrap();
        assert!(outage.ms > 3900, "{outage:?}");
        let checked = run.check(&format!("{probes}param outage_bound_ms 3000"));
        assert_eq!(checked.verdict, Verdict::Invalid);
    }
}

#[test]
fn a_delay_marks_the_figures_only_if_it_is_a_noticeable_share_of_the_outage() {
    let slow = Run {
        election: Some(8000),
        ..FAILOVER
    };
    let problem = json!({"why": "stopped", "from_ns": 2200 * MS, "until_ns": 2400 * MS});
    let marked = [FAILOVER, slow].map(|run| {
        let (history, _) = run.simulate(&format!("2400 observer host - {problem} @n2"));
        let impact = measure(&history).remove(0);
        (impact.busy_host, impact.host_delay_ms)
    });
    assert_eq!(marked, [(true, Some(200)), (false, Some(200))]);
}

#[test]
fn a_starved_host_marks_the_figures_and_shortens_none() {
    let problem = json!({"why": "stopped", "from_ns": 2200 * MS, "until_ns": 2900 * MS});
    let busy = measure(
        &FAILOVER
            .simulate(&format!("2900 observer host - {problem} @n2"))
            .0,
    )
    .remove(0);
    let idle = FAILOVER.impact();
    assert_eq!((busy.busy_host, idle.busy_host), (true, false));
    assert_eq!(busy.outage, idle.outage);
    assert!(busy.host_delay_ms >= Some(700) && idle.host_delay_ms.is_none());
}

#[test]
fn a_failover_without_terms_is_one_election_although_both_leaders_claim() {
    let run = Run {
        kills: false,
        has_terms: false,
        ..FAILOVER
    };
    assert_eq!(measure(&run.simulate("").0)[0].elections, Some(1));
}

#[test]
fn overlapping_faults_share_an_impact_and_unseen_figures_are_absent() {
    let faults = [(1, 10, 30), (2, 20, 40), (3, 50, 60)].map(|(id, from, to)| {
        let [begin, end] =
            ["begin", "end"].map(|phase| json!({"id": id, "phase": phase, "target": "n1"}));
        format!("{from} nemesis kill - {begin}\n{to} nemesis kill - {end}\n")
    });
    let impacts = measure(&script::history("register", &faults.concat()));
    assert_eq!(
        Vec::from_iter(impacts.iter().map(|it| it.faults.len())),
        [2, 1]
    );
    let first = &impacts[0];
    assert_eq!(first.outage, None);
    assert_eq!(
        [first.lost_writes, first.elections, first.two_leaders_ms],
        [None; 3]
    );
}

#[test]
fn protected_writes_stop_while_a_paused_holder_keeps_its_lock() {
    let ops = (0..8000).step_by(100).map(|at| match at {
        2000..5000 => format!("{at}-{at} B acquire L null -> fail held\n"),
        _ => format!("{at}-{at} A put r 1 -> 1\n"),
    });
    let faults = "2000 nemesis pause - {\"target\":\"c1\"}\n7000 nemesis resume - null";
    let history = script::history("lock", &(String::from_iter(ops) + faults));
    let outage = measure(&history).remove(0).outage.unwrap();
    assert_eq!((outage.ms, outage.resumed), (3100, Resumed::DuringFault));
}

#[test]
fn statuses_around_a_fault_do_not_excuse_a_missing_failover() {
    let run = Run {
        election: None,
        repair: 6500,
        ..FAILOVER
    };
    // The first was answered after the kill. The others show two elections after the repair.
    let statuses = r#"2010 observer leader - {"leader":null,"asked_ns":1999000000} @n1
        6610 observer leader - {"leader":null,"term":2} @n2
        6620 observer leader - {"leader":null,"term":3} @n2"#;
    assert_eq!(run.check(statuses).verdict, Verdict::Invalid);
    assert!(failover::is_undecided(
        &Run { end: 4000, ..run }
            .simulate(statuses.lines().next().unwrap())
            .0,
        1
    ));
}

#[test]
fn a_run_without_requests_of_its_own_still_needs_a_new_leader() {
    for (election, is_missing) in [(Some(3100), false), (Some(8000), true), (None, true)] {
        let (mut history, _) = Run {
            election,
            ..FAILOVER
        }
        .simulate("");
        history.header = history.header.with_end();
        assert_eq!(failover::describe_missing(&history).is_some(), is_missing);
    }
}

#[test]
fn an_answer_that_writes_nothing_does_not_end_an_outage() {
    let (history, _) = FAILOVER.simulate("2500-2501 A dequeue - null -> fail empty @n3");
    assert_eq!(measure(&history)[0].outage, FAILOVER.impact().outage);
}

#[test]
fn a_rival_leader_counts_only_while_it_accepts_writes() {
    let claim = |at| format!("{at} observer leader - {{\"leader\":\"n4\"}} @n4\n");
    let claims = String::from_iter((10_000..14_000).step_by(50).map(claim));
    let writes = "10200-10201 A add - -1 -> 1 @n4\n10499-10500 A add - -2 -> 1 @n4";
    let (history, _) = FAILOVER.simulate(&(claims + writes));
    assert_eq!(measure(&history)[0].two_leaders_ms, Some(300));
}
