//! Tests each obligation with a history that meets it and a variation that does not.

use checkers::{CheckResult, Reason, Violation};
use history::{Event, Header, HistoryWriter, Kind, Process};
use params::MS;
use serde_json::{Value, json};

use crate::*;

/// A run of 10 s in which c1 holds a lock, is paused from 2 s to 6 s, and c2 takes over.
struct TestRun {
    obligations: Obligations,
    /// Time, thread, function, and the error if the operation did not succeed.
    ops: Vec<(u64, u64, &'static str, Option<&'static str>)>,
    target: &'static str,
    fault_ms: [u64; 2],
    verified: [bool; 2],
    stopped_ms: u64,
    recovery: Recovery,
    properties: Vec<Property>,
    /// Whether an `until` condition or a step ended the fault.
    has_until: bool,
    observations: Vec<Event>,
}

pub(crate) fn fault_event(ms: u64, f: &str, value: Value) -> Event {
    Event::new(ms * MS, Process::nemesis(), Kind::Info, f, value)
}

pub(crate) fn workload_stop_event(stopped_ms: u64) -> Event {
    let value = json!({ "until_ns": stopped_ms * MS });
    Event::new(0, Process::observer(), Kind::Info, "asked", value)
}

pub(crate) fn property(name: &str, checked: CheckResult) -> Property {
    Property {
        name: name.to_owned(),
        asserted: true,
        took_ms: 0,
        fingerprint: None,
        known: None,
        checked,
    }
}

pub(crate) fn violated_property(name: &str) -> Property {
    let counterexample = Violation {
        summary: String::new(),
        rows: Vec::new(),
        ..Violation::default()
    };
    property(name, CheckResult::invalid(counterexample))
}

impl TestRun {
    fn new() -> TestRun {
        let fault = FaultObligation {
            id: 1,
            label: "freeze holder at 2s".to_owned(),
            for_ns: Some(4000 * MS),
            effective_ns: 2000 * MS,
            permanent: false,
            scenario: Some(Scenario::Takeover),
        };
        TestRun {
            obligations: Obligations {
                workload_ns: 10_000 * MS,
                faults: vec![fault],
                handover: true,
                ..Obligations::default()
            },
            ops: vec![
                (100, 0, "acquire", None),
                (4000, 1, "acquire", None),
                (4100, 1, "put", None),
                (10_500, 0, "acquire", Some("held")),
            ],
            target: "c1",
            fault_ms: [2000, 6000],
            verified: [true; 2],
            stopped_ms: 10_000,
            recovery: Recovery::Ready,
            has_until: false,
            observations: Vec::new(),
            properties: vec![property("stale-writes", CheckResult::valid())],
        }
    }

    fn judge(&self, status: &RunStatus<'_>) -> Judgement {
        let mut events = self.observations.clone();
        for &(ms, thread, f, error) in &self.ops {
            let event = |kind| {
                Event::new(ms * MS, Process::Number(thread), kind, f, Value::Null)
                    .with_node(format!("n{}", thread + 1))
            };
            let mut reply = event(if error.is_some() {
                Kind::Fail
            } else {
                Kind::Ok
            });
            reply.error = error.map(str::to_owned);
            events.extend([event(Kind::Invoke), reply]);
        }
        for (at, phase) in ["begin", "end"].into_iter().enumerate() {
            let mut value = json!({ "id": 1, "phase": phase, "target": self.target, "verified": self.verified[at] });
            if self.has_until {
                value["until"] = json!({"met": true});
            }
            let name = if self.target.contains('-') {
                "cut"
            } else {
                "freeze"
            };
            events.push(fault_event(self.fault_ms[at], name, value));
        }
        events.push(workload_stop_event(self.stopped_ms));
        events.extend([self.obligations.to_event(), self.recovery.to_event()]);
        events.sort_by_key(|event| event.time);
        let mut header = Header::new("test", &[]);
        header.nodes = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
        header.params.insert("threads".to_owned(), json!(2));
        header
            .params
            .insert("clients".to_owned(), json!({ "0": "c1", "1": "c2" }));
        let mut writer = HistoryWriter::new(Vec::new(), &header).unwrap();
        for event in &events {
            writer.append(event).unwrap();
        }
        let read = history::read_bytes(&writer.into_inner().unwrap()).unwrap();
        judge(Some(&read.history), self.properties.clone(), status)
    }

    /// Ends the fault early, when the workload stops.
    fn end_fault_early(&mut self, effective_ms: u64) {
        self.fault_ms[1] = 10_000;
        self.obligations.faults[0].for_ns = Some(40_000 * MS);
        self.obligations.faults[0].effective_ns = effective_ms * MS;
    }

    /// Turns the run into a register test that isolates n1 and reads it at this time.
    fn isolate_and_read_server(&mut self, read_ms: u64) {
        self.target = "n1-n2,n1-n3";
        self.obligations.handover = false;
        self.obligations.faults[0].scenario = Some(Scenario::IsolatedRead);
        self.ops = vec![
            (read_ms, 0, "read", Some("not-leader")),
            (5000, 1, "read", None),
            (10_500, 1, "read", None),
        ];
    }
}

#[track_caller]
fn assert_passes(change: impl FnOnce(&mut TestRun)) -> Vec<String> {
    let mut run = TestRun::new();
    change(&mut run);
    let judged = run.judge(&RunStatus::default());
    assert_eq!(judged.outcome, Outcome::Passed, "{:?}", judged.coverage);
    let spots = judged
        .coverage
        .blind_spots
        .iter()
        .map(|spot| format!("blind spot: {spot}"));
    judged.coverage.notes.iter().cloned().chain(spots).collect()
}

#[track_caller]
fn assert_inconclusive(reason: &str, change: impl FnOnce(&mut TestRun)) {
    let mut run = TestRun::new();
    change(&mut run);
    let judged = run.judge(&RunStatus::default());
    assert_eq!(judged.outcome, Outcome::Inconclusive);
    let verdict = judged.coverage.verdict.describe();
    assert!(verdict.contains(reason), "{:?}", judged.coverage);
}

#[test]
fn every_fault_must_be_injected_and_verified() {
    assert_eq!(assert_passes(|_| ()), [""; 0]);
    assert_inconclusive("fault 1 (freeze holder at 2s) did not take effect", |run| {
        run.verified[0] = false
    });
    assert_inconclusive("did not take effect", |run| run.verified[1] = false);
    assert_inconclusive("fault 2", |run| {
        run.obligations.faults.push(FaultObligation {
            id: 2,
            ..FaultObligation::default()
        })
    });
    assert_inconclusive("the workload stopped after 8s of 10s", |run| {
        run.stopped_ms = 8000
    });
}

#[test]
fn a_fault_that_ends_early_is_reported_and_must_have_taken_effect() {
    assert!(assert_passes(|run| run.end_fault_early(2000))[0].contains("lasted 8s of 40s"));
    assert_inconclusive("needs 30s to take effect", |run| {
        run.end_fault_early(30_000)
    });
}

#[test]
fn a_run_without_its_intended_scenario_is_inconclusive() {
    assert_inconclusive("no lock changed hands", |run| run.ops[1].1 = 0);
    assert_inconclusive("no other client took over", |run| run.ops[2].0 = 6100);
    assert_inconclusive("no other client took over", |run| run.target = "c3");
    assert_passes(|run| run.isolate_and_read_server(5000));
    assert_inconclusive("isolated server was not read", |run| {
        run.isolate_and_read_server(2100)
    });
}

#[test]
fn servers_and_clients_must_recover() {
    assert_inconclusive("did not recover (n2)", |run| {
        run.recovery = Recovery::Failed("n2".to_owned())
    });
    assert_inconclusive("served no request", |run| {
        run.ops[3].3 = Some("unavailable")
    });
    assert_inconclusive("served no request", |run| {
        run.ops[3] = (10_500, 1, "put", None)
    });
    assert_inconclusive("client c2 stopped replying", |run| {
        run.ops.push((7000, 1, "put", Some("no answer")))
    });
    assert_inconclusive("none of the last 39 updates", |run| {
        run.ops
            .extend((61..100).map(|at| (at * 100, 1, "put", Some("read-only"))))
    });
    assert_passes(|run| (run.recovery, run.ops[3].3) = (Recovery::NoQuorum, Some("unavailable")));
}

#[test]
fn only_optional_assertions_may_be_inapplicable_and_they_are_listed() {
    let reason = || Reason::NotApplicable("no leaders".to_owned());
    let absent = || property("split-brain", CheckResult::unknown(reason()));
    assert_inconclusive("", |run| run.properties.push(absent()));
    let notes = assert_passes(|run| {
        run.properties.push(absent());
        run.obligations.optional.push("split-brain".to_owned());
    });
    assert_eq!(
        notes,
        ["blind spot: split-brain was not checked: no leaders"]
    );
}

#[test]
fn an_expected_violation_does_not_mask_other_failures() {
    let expect = Expect::parse("invalid:stale-writes", [].iter()).unwrap();
    let control = RunStatus {
        expect: Some(&expect),
        ..RunStatus::default()
    };
    let stages = [Stage {
        name: "drive".to_owned(),
        took_ms: 0,
        error: Some("failed".to_owned()),
    }];
    let failed = RunStatus {
        harness: &stages,
        ..control
    };
    let counts_as = |run: &TestRun, status| {
        let judged = run.judge(&status);
        judged.outcome.against(judged.as_expected)
    };
    let mut run = TestRun::new();
    run.properties = vec![violated_property("stale-writes")];
    assert_eq!(counts_as(&run, control), Outcome::Passed);
    assert_eq!(counts_as(&run, failed), Outcome::HarnessFailed);
    let interrupted = RunStatus {
        interrupted: true,
        ..control
    };
    assert_eq!(counts_as(&run, interrupted), Outcome::Interrupted);
    run.recovery = Recovery::Failed(String::new());
    assert_eq!(counts_as(&run, control), Outcome::Inconclusive);
    run.properties.push(violated_property("split-brain"));
    assert_eq!(counts_as(&run, failed), Outcome::Violation);
}

#[test]
fn a_scenario_is_owed_however_the_fault_was_written() {
    for (is_planned, has_until) in [(true, false), (true, true), (false, false), (false, true)] {
        let respell = |run: &mut TestRun, leader: &str| {
            let exposure = Exposure {
                silencing: vec![1],
                lease_ns: run.obligations.handover.then_some(2000 * MS),
                reading: vec!["test".to_owned()],
            };
            let status = Event::new(
                0,
                Process::observer(),
                Kind::Info,
                "leader",
                json!({"leader": leader}),
            );
            run.observations = vec![exposure.to_event(), status.with_node(leader)];
            run.obligations.faults[0].scenario.take_if(|_| !is_planned);
            run.has_until = has_until;
        };
        let isolate = |read_ms, leader| {
            move |run: &mut TestRun| {
                run.isolate_and_read_server(read_ms);
                respell(run, leader);
            }
        };
        assert_passes(isolate(5000, "n1"));
        assert_inconclusive("isolated server was not read", isolate(2100, "n1"));
        if !is_planned {
            assert_passes(isolate(2100, "n2"));
        }
        assert_passes(|run| respell(run, "n1"));
        assert_inconclusive("no other client took over", |run| {
            run.ops[2].0 = 7000;
            respell(run, "n1");
        });
    }
}
