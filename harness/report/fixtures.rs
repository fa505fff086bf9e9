//! Synthetic runs for report tests, each with a realistic history and its checker results.

use std::collections::BTreeMap;
use std::ops::Range;

use checkers::{Budget, CheckResult, Reason};
use chrono::{DateTime, Utc};
use history::{Event, Header, History, HistoryBuilder, Kind, Process};
use params::MS;
use params::SECOND;
use serde_json::{Value, json};

use records::night::{Night, Run, SuitePlan};
use records::result::{
    FaultOutcome, NodeInfo, Outcome, Property, RESULT_SCHEMA, RunResult, Stage, SystemInfo,
};

/// One example run each for a violation, a pass, an inconclusive result and a harness failure.
pub fn all_outcomes() -> Vec<(RunResult, History)> {
    vec![
        stale_write_run(),
        passing_register_run(),
        inconclusive_run(),
        harness_failure_run(),
    ]
}

/// A suite run that consists of exactly these runs.
pub fn suite_run_of(runs: Vec<RunResult>) -> Night {
    let planned = SuitePlan::starting_at(
        DateTime::<Utc>::from_timestamp(1_796_000_000, 0).expect("a time"),
        "first",
        runs.iter().map(|run| run.cell.clone()).collect(),
    );
    let place = |result: RunResult| Run {
        dir: result.cell.clone(),
        result,
    };
    let runs = runs.into_iter().map(place).collect();
    let name = "20261130T000000Z-abcd".to_owned();
    Night::of(name, planned, runs, Vec::new())
}

/// Builds a history from events in any order. Events with equal times keep their insertion order.
struct HistoryScript {
    header: Header,
    events: Vec<Event>,
    random: u64,
}

impl HistoryScript {
    fn new(workload: &str, servers: usize) -> HistoryScript {
        let mut header = Header::new(workload, &[]);
        header.nodes = (1..=servers).map(|n| format!("n{n}")).collect();
        header.params.insert("bound_ms".to_owned(), json!(5000));
        HistoryScript {
            header,
            events: Vec::new(),
            random: 7,
        }
    }

    /// A deterministic pseudo-random number below `below`.
    fn random_below(&mut self, below: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % below
    }

    fn push(&mut self, event: Event) {
        self.events.push(event);
    }

    fn push_op(
        &mut self,
        actor: &str,
        time: Range<u64>,
        kind: Kind,
        f: &str,
        key: &str,
        io: [Value; 2],
    ) {
        let process = actor
            .parse()
            .map_or(Process::Name(actor.to_owned()), Process::Number);
        let [input, output] = io;
        let node = format!("n{}", self.random_below(3) + 1);
        let error = (kind != Kind::Ok).then_some(match kind {
            Kind::Fail => "stale-token",
            _ => "timeout",
        });
        let invocation =
            Event::new(time.start, process.clone(), Kind::Invoke, f, input).with_key(key);
        let mut completion = Event::new(time.end, process, kind, f, output)
            .with_key(key)
            .with_node(node);
        completion.error = error.map(str::to_owned);
        self.push(invocation);
        self.push(completion);
    }

    fn push_fault(&mut self, at: u64, f: &str, value: Value) {
        self.push(Event::new(at, Process::nemesis(), Kind::Info, f, value));
    }

    /// Polls every server every 100 ms. `status` returns its leader and term, or `None` for no
    /// response.
    fn poll_leaders(
        &mut self,
        until: u64,
        status: impl Fn(&str, u64) -> Option<(Option<&'static str>, u64)>,
    ) {
        for node in self.header.nodes.clone() {
            let mut at = 50 * MS;
            while at < until {
                let (value, error) = match status(&node, at) {
                    Some((leader, term)) => (json!({"leader": leader, "term": term}), None),
                    None => (Value::Null, Some("timed out after 100 ms".to_owned())),
                };
                let mut event = Event::new(at, Process::observer(), Kind::Info, "leader", value)
                    .with_node(node.clone());
                event.error = error;
                self.push(event);
                at += 100 * MS;
            }
        }
    }

    fn finish(mut self) -> History {
        self.events.sort_by_cached_key(|event| event.time);
        let mut builder = HistoryBuilder::new(self.header);
        for event in &self.events {
            builder
                .push(event)
                .expect("the events form a valid history");
        }
        builder.finish()
    }
}

/// A run in which a holder and the leader are paused, another client takes over, and the former
/// holder's write is accepted.
pub fn stale_write_run() -> (RunResult, History) {
    lock_run("frozen-holder/naive", false)
}

/// Like [`stale_write_run`], but the resource checks fencing tokens and rejects the stale writes.
pub fn fenced_lock_run() -> (RunResult, History) {
    lock_run("frozen-holder/fenced", true)
}

fn lock_run(cell: &str, fenced: bool) -> (RunResult, History) {
    let mut script = HistoryScript::new("lock", 3);
    let clients = json!({"7": "c3"});
    script.header.params.insert("clients".to_owned(), clients);
    let acquire = |script: &mut HistoryScript, actor: &str, time: Range<u64>, token: u64| {
        let io = [json!({"ttl_ms": 3000}), json!({"token": token})];
        script.push_op(actor, time, Kind::Ok, "acquire", "L", io);
    };
    acquire(&mut script, "c1", SECOND / 5..SECOND / 5 + 40 * MS, 33);
    acquire(&mut script, "c2", 4 * SECOND..8 * SECOND + 900 * MS, 34);
    let mut puts: Vec<(&str, Range<u64>, u64, u64)> = Vec::new();
    for n in 0..56 {
        let from = SECOND / 2 + n * 60 * MS;
        puts.push(("c1", from..from + 2 * MS + n % 7 * MS / 3, n, 33));
    }
    for n in 0..170 {
        let from = 9 * SECOND + n * 60 * MS;
        puts.push(("c2", from..from + 3 * MS + n % 5 * MS / 2, 100 + n, 34));
    }
    let late = 11 * SECOND + 515 * MS;
    puts.push(("c1", late..late + 6 * MS, 57, 33));
    puts.push(("c1", late + 85 * MS..late + 92 * MS, 58, 33));
    let is_refused = |time: &Range<u64>, token| fenced && token == 33 && time.start >= late;
    for (actor, time, v, token) in &puts {
        let io = json!({"v": v, "token": token});
        let refused = is_refused(time, *token);
        let kind = if refused { Kind::Fail } else { Kind::Ok };
        script.push_op(actor, time.clone(), kind, "put", "r", [io.clone(), io]);
    }
    let c1 = Process::Name("c1".to_owned());
    script.push(Event::new(12 * SECOND, c1, Kind::Info, "lost", Value::Null).with_key("L"));
    for n in 0..30 {
        let time = n * 600 * MS..n * 600 * MS + 500 * MS;
        let accepted = puts
            .iter()
            .filter(|(_, put, _, token)| put.end < time.start && !is_refused(put, *token));
        let last = accepted.max_by_key(|(_, put, ..)| put.end);
        let output = json!(last.map(|(_, _, v, token)| json!({"v": v, "token": token})));
        let is_timed_out = (6..14).contains(&n);
        let kind = if is_timed_out { Kind::Info } else { Kind::Ok };
        script.push_op("7", time, kind, "get", "r", [Value::Null, output]);
    }
    let event = |phase| {
        json!({"id": 1, "phase": phase, "target": ["c1", "n1"], "majority": true,
            "verified": true, "programs": "frozen"})
    };
    script.push_fault(4 * SECOND, "freeze", event("begin"));
    script.push_fault(11 * SECOND + 300 * MS, "freeze", event("end"));
    script.poll_leaders(20 * SECOND, |node, at| {
        let frozen = (4 * SECOND..11 * SECOND + 300 * MS).contains(&at);
        match node {
            "n1" if frozen => None,
            "n1" if at < 12 * SECOND => Some((Some("n1"), 4)),
            _ if at < 4 * SECOND + 900 * MS => Some((Some("n1"), 4)),
            _ if at < 5 * SECOND + 200 * MS => Some((None, 4)),
            _ => Some((Some("n2"), 5)),
        }
    });
    let history = script.finish();
    let mut run = base_run_result(cell, "lock", &history);
    run.faults = vec![FaultOutcome {
        id: 1,
        fault: "freeze".to_owned(),
        target: "holder".to_owned(),
        resolved: "c1, n1".to_owned(),
        begin_ms: Some(4000),
        end_ms: Some(11_300),
        landed: true,
        healed: true,
        evidence: "state T of 4 processes in /proc from 4.00 s to 11.30 s".to_owned(),
    }];
    run.notes = vec![
        "c1 does not look at its clock before it writes: that is what `naive` means".to_owned(),
    ];
    let names = ["stale-writes", "mutual-exclusion"];
    run_checkers(&mut run, &history, &names, &["split-brain", "bank"]);
    (run, history)
}

/// A passing register run with three faults and two elections.
pub fn passing_register_run() -> (RunResult, History) {
    register_run_asserting("register/faults", &["linearizable"])
}

/// Like [`passing_register_run`], but with an inapplicable property and an unverified fault.
pub fn inconclusive_run() -> (RunResult, History) {
    let names = ["linearizable", "mutual-exclusion"];
    let (mut run, history) = register_run_asserting("register/partition", &names);
    run.faults[1].landed = false;
    run.faults[1].evidence = "the probe still went through: 5 of 5 packets".to_owned();
    set_outcome(&mut run);
    (run, history)
}

fn register_run_asserting(cell: &str, asserted: &[&str]) -> (RunResult, History) {
    let mut script = HistoryScript::new("register", 5);
    let mut writes: Vec<(u64, u64)> = Vec::new();
    for n in 0..6000u64 {
        let from = n * 10 * MS;
        let slow = u64::from((12 * SECOND..20 * SECOND).contains(&from)) * 30 + 1;
        let to = from + (2 * MS + script.random_below(4 * MS)) * slow;
        let no_leader = (27 * SECOND..28 * SECOND).contains(&from)
            || (44 * SECOND..45 * SECOND).contains(&from);
        let kind = match (no_leader, n % 5) {
            (true, 0) => Kind::Info,
            (true, _) => Kind::Fail,
            _ => Kind::Ok,
        };
        let (f, io) = if n % 2 == 0 {
            // The last completed write is a valid result for the read.
            let last = writes.iter().rfind(|(_, done)| *done < from);
            (
                "read",
                [Value::Null, json!(last.map(|(written, _)| written))],
            )
        } else {
            if kind == Kind::Ok {
                writes.push((n, to));
            }
            ("write", [json!(n), json!(n)])
        };
        script.push_op(&n.to_string(), from..to, kind, f, "x", io);
    }
    let faults = [
        (1, "slow", "n1-n2", 12 * SECOND, 20 * SECOND),
        (2, "cut", "n2", 27 * SECOND, 38 * SECOND),
        (3, "kill", "n3", 44 * SECOND, 47 * SECOND),
    ];
    for (id, f, target, from, to) in faults {
        for (at, phase) in [(from, "begin"), (to, "end")] {
            let mut value = json!({"id": id, "phase": phase, "target": target, "verified": true});
            match f {
                "slow" => value["links"] = json!("impaired"),
                "cut" => value["links"] = json!("cut"),
                _ => value["programs"] = json!("ended"),
            }
            script.push_fault(at, f, value);
        }
    }
    script.poll_leaders(60 * SECOND, |node, at| match (node, at / MS) {
        ("n3", 44_000..47_400) => None,
        ("n2", 27_000..30_000) => Some((Some("n2"), 7)),
        ("n2", 30_000..38_500) => Some((None, 7)),
        (_, ..27_100) => Some((Some("n2"), 7)),
        (_, ..27_900) => Some((None, 8)),
        (_, ..44_000) => Some((Some("n3"), 8)),
        (_, ..44_800) => Some((None, 9)),
        _ => Some((Some("n5"), 9)),
    });
    let history = script.finish();
    let mut run = base_run_result(cell, "register", &history);
    run.faults = faults
        .iter()
        .map(|&(id, f, target, from, to)| FaultOutcome {
            id,
            fault: f.to_owned(),
            target: "leader".to_owned(),
            resolved: target.to_owned(),
            begin_ms: Some(from / MS),
            end_ms: Some(to / MS),
            landed: true,
            healed: true,
            evidence: "41 packets dropped by the policy while probing; none after".to_owned(),
        })
        .collect();
    run_checkers(&mut run, &history, asserted, &["election-churn"]);
    (run, history)
}

/// A run of 30 s in which two of three servers are paused from 5 s to 12 s. Writes are refused from
/// the start of the pause until `recovery_s`.
pub fn lost_quorum_run(recovery_s: u64) -> (RunResult, History) {
    let mut script = HistoryScript::new("register", 3);
    let params = &mut script.header.params;
    params.insert("election_timeout_ms".to_owned(), json!(1000));
    for n in 0..300 {
        let from = n * 100 * MS;
        let event = |at, kind| {
            Event::new(at, Process::Number(0), kind, "write", json!(n))
                .with_key("x")
                .with_node("n1")
        };
        let mut completion = event(from + MS, Kind::Ok);
        if (5 * SECOND..recovery_s * SECOND).contains(&from) {
            completion = event(from + MS, Kind::Fail);
            completion.error = Some("unavailable".to_owned());
        }
        script.push(event(from, Kind::Invoke));
        script.push(completion);
    }
    for (at, phase) in [(5 * SECOND, "begin"), (12 * SECOND, "end")] {
        let value = json!({"id": 1, "phase": phase, "target": ["n2", "n3"], "verified": true, "programs": "frozen"});
        script.push_fault(at, "freeze", value);
    }
    script.poll_leaders(30 * SECOND, |node, at| {
        (node == "n1" || !(5 * SECOND..12 * SECOND).contains(&at)).then_some((Some("n1"), 1))
    });
    let history = script.finish();
    let mut run = base_run_result("register/lost-quorum", "register", &history);
    run_checkers(&mut run, &history, &["availability"], &[]);
    (run, history)
}

/// A run without observed leaders or faults. Its `append` results are G1a and G0, in that order.
pub fn transactions_run() -> (RunResult, History) {
    let mut script = HistoryScript::new("append", 3);
    let txns = [
        (Kind::Ok, json!([["append", 1, 1], ["append", "<b>", 2]])),
        (Kind::Ok, json!([["append", 1, 2], ["append", "<b>", 1]])),
        (Kind::Ok, json!([["r", 1, [1, 2]], ["r", "<b>", [1, 2]]])),
        (Kind::Fail, json!([["r", 1, null], ["append", 3, 9]])),
        (Kind::Ok, json!([["r", 3, [9]]])),
    ];
    for ((kind, mops), n) in txns.into_iter().zip(1..) {
        let event = |at, kind| Event::new(at, Process::Number(n), kind, "txn", mops.clone());
        script.push(event(n * SECOND, Kind::Invoke).with_node("n2"));
        let mut completion = event(n * SECOND + MS, kind);
        completion.error = (kind == Kind::Fail).then(|| "conflict".to_owned());
        script.push(completion);
    }
    let level = json!("read-committed");
    script.header.params.insert("level".to_owned(), level);
    let history = script.finish();
    let mut run = base_run_result("append/none", "append", &history);
    run_checkers(&mut run, &history, &["append", "append"], &[]);
    let checker = checkers::find("append").expect("a checker of this name");
    let second = checker.violations(&history, &Budget::unlimited()).remove(1);
    run.properties[1].checked = CheckResult::invalid(second);
    set_outcome(&mut run);
    (run, history)
}

/// A run in which a server did not start.
pub fn harness_failure_run() -> (RunResult, History) {
    let history = HistoryBuilder::new(Header::new("register", &[])).finish();
    let mut run = base_run_result("register/kill", "register", &history);
    let why = "n2: conclave was not ready after 10 s\nlast lines of its log:\n  \
               listening on 10.9.0.2:2379\n  error: data directory is locked by process 71";
    run.harness = vec![
        harness_stage("cluster", 412, None),
        harness_stage("system", 10_000, Some(why)),
        harness_stage("teardown", 35, None),
    ];
    run_checkers(&mut run, &history, &[], &[]);
    (run, history)
}

/// Runs the named checkers on a run's history, as `schism run` does.
fn run_checkers(run: &mut RunResult, history: &History, asserted: &[&str], others: &[&str]) {
    let checked = |name: &str| {
        let checker = checkers::find(name).expect("a checker of this name");
        checkers::run(checker, history, &Budget::unlimited())
    };
    let asserted = asserted.iter().map(|name| (*name, true));
    let all = asserted.chain(others.iter().map(|name| (*name, false)));
    run.properties = all
        .map(|(name, asserted)| Property {
            fingerprint: None,
            known: None,
            name: name.to_owned(),
            asserted,
            took_ms: 12,
            checked: checked(name),
        })
        .collect();
    run.coverage = checked("coverage");
    set_outcome(run);
}

fn harness_stage(name: &str, took_ms: u64, error: Option<&str>) -> Stage {
    Stage {
        name: name.to_owned(),
        took_ms,
        error: error.map(str::to_owned),
    }
}

fn set_outcome(run: &mut RunResult) {
    run.outcome = Outcome::of(&run.properties, &run.coverage, &run.harness);
    run.sentence = crate::sentence(run);
}

/// A run too large to chart in detail: `ops` operations on 25 servers, an election every second and
/// 400 faults.
pub fn huge_run(ops: u64) -> (RunResult, History) {
    let mut script = HistoryScript::new("register", 25);
    let end = 600 * SECOND;
    let mut faults = Vec::new();
    script.poll_leaders(end, |node, at| {
        let term = at / SECOND;
        let leader = ["n1", "n2", "n3", "n4"][(term % 4) as usize];
        (!(node.len() as u64 + at / MS).is_multiple_of(13)).then_some((Some(leader), term))
    });
    for id in 0..400u64 {
        let begin = id * 1500 * MS;
        let value = |phase| json!({"id": id, "phase": phase, "target": "n1", "verified": true});
        script.push_fault(begin, "cut", value("begin"));
        script.push_fault(begin + SECOND, "cut", value("end"));
        faults.push(FaultOutcome {
            id,
            fault: ["cut", "slow", "freeze"][(id % 3) as usize].to_owned(),
            target: "leader".to_owned(),
            resolved: format!("n{}", id % 25 + 1),
            begin_ms: Some(begin / MS),
            end_ms: Some(begin / MS + 1000),
            landed: id % 7 != 0,
            healed: true,
            evidence: "packets were dropped".to_owned(),
        });
    }
    for n in 0..ops {
        let from = n * (end / ops);
        let took = 1 + script.random_below(1 << (n % 34));
        let kind = [Kind::Ok, Kind::Ok, Kind::Fail, Kind::Info][(n % 4) as usize];
        let process = Process::Number(n);
        let event = |at, kind| Event::new(at, process.clone(), kind, "write", json!(n));
        script.push(event(from, Kind::Invoke));
        script.push(event(from + took, kind));
    }
    let history = script.finish();
    let mut run = base_run_result("big/one", "register", &history);
    run.faults = faults;
    (run, history)
}

fn base_run_result(cell: &str, workload: &str, history: &History) -> RunResult {
    let node = |name: &str, role: &str, host: usize| NodeInfo {
        name: name.to_owned(),
        role: role.to_owned(),
        addr: format!("10.9.0.{host}"),
    };
    let servers = history.header.nodes.iter().enumerate();
    let mut nodes: Vec<NodeInfo> = servers
        .map(|(at, name)| node(name, "server", at + 1))
        .collect();
    nodes.extend((1..=3).map(|n| node(&format!("c{n}"), "client", n + 100)));
    let stages = [
        ("cluster", 400),
        ("system", 950),
        ("clients", 120),
        ("drive", 20_000),
        ("heal", 15),
        ("settle", 300),
        ("teardown", 40),
        ("check", 80),
    ];
    RunResult {
        schema: RESULT_SCHEMA,
        id: "7f3a91".to_owned(),
        suite: "first".to_owned(),
        cell: cell.to_owned(),
        workload: workload.to_owned(),
        system: SystemInfo {
            name: "conclave".to_owned(),
            version: "0.1.0".to_owned(),
            programs: BTreeMap::new(),
            params: serde_json::from_value(json!({"ttl": "3s", "prevote": true})).expect("a map"),
        },
        backend: "local".to_owned(),
        seed: 424_242,
        started: DateTime::<Utc>::from_timestamp(1_796_000_000, 0).expect("a time"),
        clock_zero: DateTime::<Utc>::from_timestamp(1_796_000_002, 0),
        duration_ms: 21_400,
        outcome: Outcome::Inconclusive,
        expect: None,
        as_expected: None,
        known: Vec::new(),
        sentence: String::new(),
        properties: Vec::new(),
        coverage: CheckResult::unknown(Reason::Coverage("nobody looked".to_owned())),
        harness: stages
            .map(|(name, ms)| harness_stage(name, ms, None))
            .to_vec(),
        faults: Vec::new(),
        nodes,
        environment: BTreeMap::from([
            ("kernel".to_owned(), "Linux 6.1.0".to_owned()),
            ("processors".to_owned(), "2".to_owned()),
            ("schism".to_owned(), "0.1.0".to_owned()),
        ]),
        impact: None,
        random_faults: Vec::new(),
        changed_settings: Vec::new(),
        reported_settings: Default::default(),
        has_unused_probe: false,
        withholds_values: true,
        argv: ["schism", "run", "suites/first.toml"]
            .map(str::to_owned)
            .to_vec(),
        replay: "schism run plan.toml".to_owned(),
        plan: "name = \"first\"\n\n[[cell]]\nid = \"frozen-holder/naive\"\nseed = 7\n".to_owned(),
        digests: BTreeMap::from([("history.jsonl".to_owned(), "91ab".repeat(16))]),
        power: None,
        notes: Vec::new(),
    }
}
