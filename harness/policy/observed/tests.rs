//! Tests the obligations of runs that observe an application, on small histories.

use history::{Event, Header, HistoryWriter, Process};
use params::MS;
use serde_json::{Value, json};

use super::*;
use crate::tests::fault_event;
use crate::{Obligations, Observation};

/// The unmet obligations if n1 performs `ops`, is paused from 2 s to 6 s, and n2 takes over.
fn unmet_obligations_for(source: &str, ops: &[(u64, &str, Kind)]) -> String {
    let mut events = Vec::new();
    let ops = ops.iter().map(|&op| (0, op));
    for (thread, (ms, f, kind)) in ops.chain([(1, (4000, "put", Kind::Ok))]) {
        let value = json!({ "token": thread + 1 });
        let event = |kind| Event::new(ms * MS, Process::Number(thread), kind, f, value.clone());
        events.extend((f != "lost").then(|| event(Kind::Invoke)));
        events.push(event(kind));
    }
    for (ms, phase) in [(2000, "begin"), (6000, "end")] {
        let value = json!({"id": 1, "phase": phase, "target": "n1", "programs": "frozen", "verified": true});
        events.push(fault_event(ms, "freeze", value));
    }
    let fault = FaultObligation {
        id: 1,
        scenario: Some(Scenario::Takeover),
        ..FaultObligation::default()
    };
    let obligations = Obligations {
        faults: vec![fault],
        ..Obligations::default()
    };
    events.push(obligations.to_event());
    unmet_obligations_of(source, events)
}

fn unmet_obligations_of(source: &str, mut events: Vec<Event>) -> String {
    events.sort_by_key(|event| event.time);
    let mut header = Header::new("observed", &[]);
    let params = json!({"threads": 2, "clients": {"0": "n1", "1": "n2"}, "sources": [source]});
    if let Value::Object(params) = params {
        header.params.extend(params);
    }
    let mut writer = HistoryWriter::new(Vec::new(), &header).unwrap();
    for event in &events {
        writer.append(event).unwrap();
    }
    let history = history::read_bytes(&writer.into_inner().unwrap())
        .unwrap()
        .history;
    unmet_obligations(&Evidence::read(&history).unwrap().unwrap()).concat()
}

#[test]
fn a_deposed_holder_must_report_again_unless_the_resource_is_observed() {
    let write = (1000, "put", Kind::Ok);
    assert!(unmet_obligations_for("n1", &[write]).contains("reported nothing more"));
    assert_eq!(unmet_obligations_for("db", &[write]), "");
    assert_eq!(
        unmet_obligations_for("n1", &[write, (6010, "lost", Kind::Info)]),
        ""
    );
    assert_eq!(
        unmet_obligations_for("n1", &[write, (6010, "put", Kind::Fail)]),
        ""
    );
}

#[test]
fn a_pause_must_follow_the_renewal_that_precedes_a_write() {
    let renew = |ms| (ms, "renew", Kind::Ok);
    let cycle = [renew(500), renew(1000), (1010, "put", Kind::Ok)];
    for (rest, is_met) in [
        (&[][..], false),
        (&[renew(1500)], false),
        (&[renew(1500), renew(1995)], true),
        (&[(6010, "put", Kind::Fail)], true),
        (
            &[(7000, "acquire", Kind::Ok), (7010, "put", Kind::Ok)],
            false,
        ),
    ] {
        let unmet = unmet_obligations_for("db", &[&cycle, rest].concat());
        let is_missed = unmet.starts_with("no pause fell");
        assert_eq!(!is_missed, is_met, "{rest:?}: {unmet}");
    }
}

#[test]
fn the_grace_period_of_a_deleted_pod_does_not_count_toward_its_lease() {
    let unmet = |downtime_ms: u64| {
        let fault = FaultObligation {
            id: 1,
            scenario: Some(Scenario::Takeover),
            effective_ns: 4000 * MS,
            ..FaultObligation::default()
        };
        let obligations = Obligations {
            faults: vec![fault],
            ..Obligations::default()
        };
        let observed =
            |f, value| Event::new(20_000 * MS, Process::observer(), Kind::Info, f, value);
        let mut events = vec![
            obligations.to_event(),
            observed("asked", json!({"until_ns": 20_000 * MS})),
            observed(
                "exposure",
                json!({"lease_ns": 4000 * MS, "reading": [], "silencing": [1]}),
            ),
        ];
        for (ms, phase) in [(2000, "begin"), (9000, "end")] {
            let mut value = json!({"id": 1, "phase": phase, "target": "n1", "verified": true});
            value["downtime_ns"] = json!(downtime_ms * MS);
            events.push(fault_event(ms, "delete-pod", value));
        }
        unmet_obligations_of("db", events)
    };
    assert_eq!(unmet(3000), "");
    assert!(unmet(6000).starts_with("no other node took over"));
}
