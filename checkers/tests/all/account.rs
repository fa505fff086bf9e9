//! The laws of the account of availability, and what it must not excuse. All bounds are defaults.

use ::params::MS;
use checkers::account::{Reason, accounts};
use checkers::{CheckResult, Verdict};
use history::History;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::made::cases;
use crate::{run_checker, script};

const HEADER: &str = r#"nodes n1 n2 n3 n4 n5
    param bound_ms 2000
    param election_timeout_ms 1000
    param election_timeout_min_ms 500
    param op_timeout_ms 280
    param threads 4
    param clients {"0":"c1","1":"c2","2":"c3","3":"idle"}
    param role_nodes ["s1","s2"]
    param role_quorums [{"nodes":["s1","s2"],"quorum":1}]"#;

/// A fault: its start and its length in ms, and its effect.
type Fault = (u64, u64, Value);

/// A run of 30 s in which n1 leads, and three clients write to n1, n2 and n3 in turn.
#[derive(Debug, Clone)]
struct Run {
    /// When all writes fail, in ms.
    outage: (u64, u64),
    times_out: bool,
    is_leaderless: bool,
    faults: Vec<Fault>,
}

impl Run {
    /// Every write is refused from 5 s to 19 s.
    fn refusing(faults: Vec<Fault>) -> Run {
        Run {
            outage: (5000, 19_000),
            times_out: false,
            is_leaderless: false,
            faults,
        }
    }

    fn history(&self, more: &str) -> History {
        let (mut lines, (from, to)) = (vec![HEADER.to_owned(), more.to_owned()], self.outage);
        for turn in 0..300 {
            let (at, process) = (turn * 100, turn * 4 + turn % 3);
            let (ms, ending) = match ((from..to).contains(&at), self.times_out) {
                (false, _) => (1, "1"),
                (true, false) => (1, "fail unavailable"),
                (true, true) => (280, "info timeout"),
            };
            lines.push(format!(
                "{at}-{} {process} write x 1 -> {ending} @n{}",
                at + ms,
                turn % 3 + 1
            ));
        }
        for (at, has_leader) in [(0, true), (from, !self.is_leaderless), (to, true)] {
            let status = json!({"leader": has_leader.then_some("n1"), "term": 1});
            lines.extend((1..=5).map(|node| format!("{at} observer leader - {status} @n{node}")));
        }
        for (id, (from, ms, effect)) in (1..).zip(&self.faults) {
            for (at, phase) in [(*from, "begin"), (from + ms, "end")] {
                // The flag is wrong on purpose: nothing may read it.
                let value =
                    json!({"id": id, "phase": phase, "effects": [effect], "majority": false});
                lines.push(format!("{at} nemesis fault - {value}"));
            }
        }
        script::history("register", &lines.join("\n"))
    }

    fn check(&self, more: &str) -> CheckResult {
        run_checker("availability", &self.history(more))
    }
}

fn on(kind: &str, nodes: &[&str]) -> Value {
    json!({"kind": kind, "nodes": nodes})
}

/// Every kind of effect on a node, or on its links to these peers.
fn effects_on(node: &str, peers: &[&str]) -> Vec<Value> {
    let links = Vec::from_iter(peers.iter().map(|peer| [node, peer]));
    let on_nodes =
        ["paused", "killed", "degraded", "damaged", "clock"].map(|kind| on(kind, &[node]));
    let on_links = [
        json!({"kind": "cut", "links": links}),
        json!({"kind": "cut", "links": links, "ports": [80]}),
        json!({"kind": "cut", "links": links, "flap_ns": 500 * MS}),
        json!({"kind": "impaired", "links": links, "delay_ns": 50 * MS}),
        json!({"kind": "impaired", "links": links, "loss": 0.6}),
    ];
    [on_nodes, on_links].concat()
}

/// Faults whose times are `offset` modulo 10 ms, so that two sets never change anything at once.
fn faults(effects: Vec<Value>, offset: u64, most: usize) -> impl Strategy<Value = Vec<Fault>> {
    let fault = (100u64..2500, 1u64..600, prop::sample::select(effects));
    prop::collection::vec(
        fault.prop_map(move |(at, ms, it)| (at * 10 + offset, ms * 10, it)),
        0..most,
    )
}

fn runs() -> impl Strategy<Value = Run> {
    let effects = [
        effects_on("n1", &["n2", "n3", "n4", "n5"]),
        effects_on("c1", &["n1"]),
        vec![
            on("killed", &["n2", "n3", "n4", "n5"]),
            on("killed", &["s1", "s2"]),
            on("outage", &[]),
        ],
    ];
    (
        1000u64..10_000,
        0u64..15_000,
        any::<[bool; 2]>(),
        faults(effects.concat(), 3, 3),
    )
        .prop_map(|(from, ms, [times_out, is_leaderless], faults)| Run {
            outage: (from, from + ms),
            times_out,
            is_leaderless,
            faults,
        })
}

fn severity(checked: &CheckResult) -> u8 {
    match checked.verdict {
        Verdict::Valid => 0,
        Verdict::Unknown(_) => 1,
        Verdict::Invalid => 2,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().cases.div_ceil(3), ..cases() })]

    #[test]
    fn the_parts_add_up_to_the_real_gap(
        run in runs(),
        (why, at, ms) in (prop::sample::select(vec!["stopped", "starved", "waited"]), 0u64..20_000, 0u64..4000),
    ) {
        let problem = json!({"why": why, "from_ns": at * MS, "until_ns": (at + ms) * MS, "waited_ns": ms * MS / 2});
        let history = run.history(&format!("{} observer host - {problem} @n1", at + ms));
        let served = Vec::from_iter(history.ops().filter(|op| op.is_ok()).filter_map(|op| op.end()));
        let real = served.windows(2).map(|it| (it[0], it[1])).filter(|it| it.1 - it.0 > 2000 * MS);
        let all = accounts(&history);
        // An overdue failover has an account too.
        let of_writes = all.iter().filter(|it| it.to_string().starts_with("no write"));
        let long = of_writes.map(|it| (it.from, it.to)).filter(|it| it.1 - it.0 > 2000 * MS);
        prop_assert_eq!(Vec::from_iter(long), Vec::from_iter(real));
        for account in all {
            let end = account.parts.iter().try_fold(account.from, |at, it| (it.from == at && at < it.to).then_some(it.to));
            prop_assert_eq!(end, Some(account.to));
        }
    }

    #[test]
    fn a_fault_that_spares_the_quorum_and_its_clients_never_improves_a_verdict(
        run in runs(),
        harmless in faults([effects_on("n5", &["n1", "n4"]), effects_on("idle", &["n1", "n2"])].concat(), 7, 20),
    ) {
        let with_more = Run { faults: [run.faults.clone(), harmless].concat(), ..run.clone() };
        let (before, after) = (run.check(""), with_more.check(""));
        prop_assert!(severity(&after) >= severity(&before), "{:?}\n{:?}", before, after);
    }
}

/// The worked example of `docs/reference/verdicts.md`.
#[test]
fn a_verdict_prints_its_account() {
    let mut run = Run::refusing(vec![
        (4901, 8000, on("killed", &["n3", "n4", "n5"])),
        (16_000, 1000, on("paused", &["n5"])),
    ]);
    let summary = run.check("").counterexample.unwrap().summary;
    assert_eq!(
        summary,
        "No write completed for 14.1 s: 8.0 s without a quorum (fault 1), 2.0 s for recovery (fault 1), \
         99 ms between retries, 4.0 s counted; the bound is 2.0 s, which `availability-bound` can raise"
    );
    run.outage.1 = 15_000;
    let passed = run.check("");
    assert_eq!(passed.verdict, Verdict::Valid);
    assert!(passed.accounts[0].starts_with("no write for 10.1 s: 8.0 s without a quorum"));
    assert_eq!(passed.counted_of("no-quorum", "excused"), Some(8000));
    assert_eq!(passed.blind_spot_texts().count(), 1);
}

#[test]
fn a_short_excused_outage_is_shown_instead_of_a_slow_request() {
    let run = Run {
        outage: (5000, 5500),
        ..Run::refusing(vec![(4901, 500, on("killed", &["n1", "n2", "n3"]))])
    };
    let passed = run.check("20010-20050 3 write x 1 -> 1 @n1");
    let expected = "no write for 600 ms: 500 ms without a quorum".to_string();
    assert!(
        passed.accounts[0].starts_with(&expected),
        "{:?}",
        passed.accounts
    );
    assert_eq!(passed.counted("longest_gap"), Some(40));
}

#[test]
fn an_outage_of_the_system_and_of_its_group_is_excused_once() {
    let run = Run {
        outage: (5000, 13_000),
        ..Run::refusing(vec![(4901, 8000, on("killed", &["n3", "n4", "n5"]))])
    };
    let group = "50-51 3 write x 1 -> 1 @n1\n51 observer group g";
    let gaps = accounts(&run.history(group));
    assert_eq!(
        gaps.iter().filter(|it| it.to - it.from > 8000 * MS).count(),
        2
    );
    assert_eq!(
        run.check(group).counted_of("no-quorum", "excused"),
        Some(8000)
    );
}

#[test]
fn the_manual_lists_every_reason() {
    let manual = include_str!("../../../docs/reference/verdicts.md");
    for reason in Reason::ALL {
        assert!(
            manual.contains(&format!("| `{}` |", reason.id())),
            "{reason:?}"
        );
    }
}

#[test]
fn faults_near_an_outage_do_not_hide_it() {
    let repeated =
        |ms, effect: Value| Vec::from_iter((1..25).map(|at| (at * 1000, ms, effect.clone())));
    let [.., port_cut, _, slow, _] = &effects_on("n1", &["n2", "n3", "n4", "n5"])[..] else {
        panic!()
    };
    for faults in [
        repeated(900, on("killed", &["n3"])),
        repeated(50, on("paused", &["n1"])),
        repeated(900, on("killed", &["s1"])),
        vec![
            (4900, 500, port_cut.clone()),
            (5000, 15_000, on("killed", &["n5"])),
        ],
        vec![(1000, 20_000, slow.clone())],
        vec![(4000, 20_000, on("clock", &["n2", "n3", "n4"]))],
        vec![(1000, 20_000, on("degraded", &["c1", "c2", "c3"]))],
        vec![(1000, 10, on("damaged", &["n2", "n3", "n4"]))],
    ] {
        let run = Run::refusing(faults);
        assert_eq!(
            run.check("").verdict,
            Verdict::Invalid,
            "{:?}",
            run.faults[0]
        );
    }
}

#[test]
fn a_late_write_proves_that_skewed_clocks_are_no_excuse() {
    let verdict = |from| {
        Run {
            outage: (from, 25_000),
            ..Run::refusing(vec![(1000, 25_000, on("clock", &["n1", "n2", "n3"]))])
        }
        .check("")
        .verdict
    };
    assert_eq!(
        (verdict(3000), verdict(9000)),
        (Verdict::Valid, Verdict::Invalid)
    );
}

#[test]
fn a_restarted_quorum_gets_the_time_that_it_declares_or_reports() {
    let stores = Run::refusing(vec![(4950, 1000, on("killed", &["s1", "s2"]))]);
    assert_eq!(stores.check("").verdict, Verdict::Invalid);
    assert_eq!(
        stores.check("param recovery_time_ms 13000").verdict,
        Verdict::Valid
    );
    let servers = Run::refusing(vec![(4950, 1000, on("killed", &["n2", "n3", "n4"]))]);
    let loading = [2, 3, 4]
        .map(|node| format!(r#"18000 observer leader - {{"leader":"n1","ready":false}} @n{node}"#));
    assert_eq!(servers.check("").verdict, Verdict::Invalid);
    assert_eq!(servers.check(&loading.join("\n")).verdict, Verdict::Valid);
}

#[test]
fn clients_that_never_had_the_permission_to_write_show_no_outage() {
    let check = |first: &str, later: &str| {
        let mut lines = vec![HEADER.to_owned()];
        for turn in 0..300 {
            let (at, process) = (turn * 100, turn * 4 + turn % 3);
            let ending = if turn == 0 { first } else { later };
            lines.push(format!(
                "{at}-{} {process} write x 1 -> {ending} @n{}",
                at + 1,
                turn % 3 + 1
            ));
        }
        let status = json!({"leader": "n1", "term": 1});
        lines.extend((1..=5).map(|node| format!("0 observer leader - {status} @n{node}")));
        let history = script::history("register", &lines.join("\n"));
        run_checker("availability", &history).verdict
    };
    for first in ["fail unauthorized", "info timeout"] {
        let Verdict::Unknown(reason) = check(first, "fail unauthorized") else {
            panic!("a verdict after `{first}`");
        };
        assert!(reason.to_string().contains("credentials"), "{reason}");
    }
    assert_eq!(check("1", "fail unauthorized"), Verdict::Invalid);
    assert_eq!(
        check("fail unavailable", "fail unavailable"),
        Verdict::Invalid
    );
}
