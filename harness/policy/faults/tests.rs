//! Tests the obligations of optional and periodic faults, and of those that an event ends.

use history::{Header, HistoryBuilder};
use params::SECOND;
use serde_json::{Value, json};

use super::*;
use crate::tests::{fault_event, workload_stop_event};
use crate::{MissedFault, Obligations, Observation, OptionalFaults};

/// A run of 10 s whose faults are planned to last 4 s, and are all healed after `lasted_ms`.
#[derive(Default)]
struct Run<'a> {
    planned: u64,
    optional: &'a [u64],
    missed: &'a [u64],
    /// The id of each injection, and further fields of its events.
    injected: &'a [(u64, Value)],
    lasted_ms: u64,
}

impl Run<'_> {
    /// The unmet obligations, and the notes.
    fn judge(&self) -> (String, String) {
        let fault = |id| FaultObligation {
            id,
            label: "kill".to_owned(),
            for_ns: Some(4 * SECOND),
            effective_ns: 2 * SECOND,
            ..FaultObligation::default()
        };
        let obligations = Obligations {
            faults: (1..=self.planned).map(fault).collect(),
            ..Obligations::default()
        };
        let optional = OptionalFaults::new(self.optional.to_vec());
        let mut events = vec![obligations.to_event(), optional.to_event()];
        events.push(workload_stop_event(10_000));
        for &id in self.missed {
            let reason = "no event".to_owned();
            events.push(MissedFault { id, reason }.to_event());
        }
        for (number, (id, fields)) in (0..).zip(self.injected) {
            for (step, phase) in [(0, "begin"), (1, "end")] {
                let mut value = fields.clone();
                (value["id"], value["phase"], value["target"]) =
                    (json!(id), json!(phase), json!("n1"));
                events.push(fault_event((number + step) * self.lasted_ms, "kill", value));
            }
        }
        let mut builder = HistoryBuilder::new(Header::new("register", &[]));
        for event in &events {
            builder.push(event).unwrap();
        }
        let history = builder.finish();
        let evidence = Evidence::read(&history).unwrap().unwrap();
        let mut unmet = describe_missed_faults(&evidence);
        unmet.extend(describe_ineffective_faults(&evidence));
        let mut notes = notes_on_short_faults(&evidence);
        notes.extend(
            blind_spots(&evidence)
                .iter()
                .map(|spot| format!("blind spot: {spot}")),
        );
        (unmet.join("\n"), notes.join("\n"))
    }
}

#[test]
fn a_missed_optional_fault_is_a_blind_spot_if_another_took_effect() {
    let injected = [(1, json!({}))];
    let run = |optional, injected, lasted_ms| {
        let (planned, missed) = (2, &[2][..]);
        Run {
            planned,
            optional,
            missed,
            injected,
            lasted_ms,
        }
        .judge()
    };
    let (unmet, notes) = run(&[1, 2], &injected, 4000);
    assert_eq!(unmet, "");
    assert!(notes.contains("optional fault 2 (kill) did not take effect: no event"));
    assert!(
        run(&[1], &injected, 4000)
            .0
            .starts_with("fault 2 (kill) did not")
    );
    assert!(
        run(&[1, 2], &[], 4000)
            .0
            .starts_with("none of the optional")
    );
    assert!(
        run(&[1, 2], &injected, 1000)
            .0
            .starts_with("none of the optional")
    );
}

#[test]
fn a_short_fault_is_complete_only_if_its_condition_or_a_kill_ended_it() {
    let run = |fields: Value, optional, lasted_ms| {
        let injected = &[(1, fields)];
        Run {
            planned: 1,
            optional,
            injected,
            lasted_ms,
            ..Run::default()
        }
        .judge()
    };
    let until = |met| json!({"until": {"condition": "9 writes", "met": met}});
    assert_eq!(run(until(true), &[], 100), Default::default());
    assert_eq!(run(json!({"ended_by": 2}), &[], 100), Default::default());
    assert!(run(json!({}), &[], 100).0.contains("needs 2s"));
    assert_eq!(
        run(until(false), &[], 4000).0,
        "fault 1 (kill) ended after 4s without 9 writes: check `until`, or raise `for`"
    );
    let (unmet, notes) = run(until(false), &[1], 4000);
    assert_eq!(unmet, "");
    assert!(notes.contains("without 9 writes"), "{notes}");
}

#[test]
fn failed_occurrences_are_a_blind_spot_unless_the_nemesis_reports_a_miss() {
    let injected = &[
        (1, json!({"occurrence": 1, "verified": false})),
        (1, json!({"occurrence": 2})),
    ];
    let run = |missed| {
        Run {
            planned: 1,
            missed,
            injected,
            lasted_ms: 4000,
            ..Run::default()
        }
        .judge()
    };
    let (unmet, notes) = run(&[]);
    assert_eq!(unmet, "");
    assert!(notes.contains("1 of 2 occurrences"), "{notes}");
    assert!(run(&[1]).0.contains("did not take effect"));
}

#[test]
fn a_slow_shutdown_does_not_hide_that_the_time_limit_cut_the_fault_short() {
    // The second fault is signalled at 1 s, its processes are gone at 7 s, and the workload stops at 10 s.
    let slow = json!({ "programs": "ended", "since_ns": SECOND });
    let run = Run {
        planned: 2,
        injected: &[(1, json!({})), (2, slow)],
        lasted_ms: 7000,
        ..Run::default()
    };
    let (unmet, notes) = run.judge();
    assert_eq!(unmet, "");
    assert!(notes.starts_with("fault 2 (kill) was cut short"), "{notes}");
}

#[test]
fn an_early_restart_by_kubernetes_is_a_blind_spot() {
    let judge = |fields: Value, lasted_ms| {
        let run = Run {
            planned: 1,
            injected: &[(1, fields)],
            lasted_ms,
            ..Run::default()
        };
        run.judge()
    };
    assert!(judge(json!({}), 1000).0.contains("needs 2s"));
    for lasted_ms in [1000, 3000] {
        let (unmet, notes) = judge(json!({ "downtime_ns": lasted_ms * 1_000_000 }), lasted_ms);
        assert_eq!(unmet, "");
        assert!(
            notes.ends_with("so a longer outage was not tested") && !notes.contains("cut short"),
            "{notes}"
        );
    }
    assert_eq!(
        judge(json!({ "downtime_ns": 5 * SECOND }), 5000),
        Default::default()
    );
}

#[test]
fn only_a_required_fault_must_hit_its_window() {
    let judge = |missed: Option<&str>, optional: &[u64]| {
        let late = json!({ "by_ns": 3 * SECOND, "why": "occupied", "missed": missed });
        let run = Run {
            planned: 2,
            optional,
            missed: &[],
            injected: &[(1, json!({})), (2, json!({ "late": late }))],
            lasted_ms: 4000,
        };
        run.judge()
    };
    let (unmet, _) = judge(Some("a grant"), &[]);
    assert!(
        unmet.starts_with("fault 2 (kill) missed a grant"),
        "{unmet}"
    );
    for (unmet, notes) in [judge(Some("a grant"), &[2]), judge(None, &[])] {
        assert_eq!(unmet, "");
        assert!(notes.contains("3s late (occupied)"), "{notes}");
    }
}
