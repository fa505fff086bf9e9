//! No checker passes a history that is incomplete or could not have shown a violation.

use checkers::{CHECKERS, Reason, Verdict};
use history::{Event, Header, Kind};
use serde_json::{Value, json};

use crate::made::build;
use crate::{run_checker, script};

/// The header and the client operations of each checker's example.
fn example_histories() -> Vec<(Header, Vec<Event>)> {
    let example = |text: &str| {
        let history = script::history("", text);
        let by_clients = history
            .events()
            .filter(|event| event.kind() == Kind::Invoke || event.partner().is_some());
        let events = by_clients.map(|event| event.to_event()).collect();
        (history.header.clone(), events)
    };
    CHECKERS
        .iter()
        .map(|checker| example(checker.example().history))
        .collect()
}

fn passing_checkers(header: &Header, events: Vec<Event>) -> Vec<&'static str> {
    let history = build(header.clone(), events);
    let passes = |name: &&str| run_checker(name, &history).verdict == Verdict::Valid;
    let names = CHECKERS.iter().map(|checker| checker.name());
    names.filter(passes).collect()
}

fn with_every_outcome_set_to(events: &[Event], kind: Kind) -> Vec<Event> {
    let mut events = events.to_vec();
    let mut asked: Vec<Event> = Vec::new();
    for event in &mut events {
        if event.kind == Kind::Invoke {
            asked.push(event.clone());
            continue;
        }
        let own = asked.iter().rfind(|asked| asked.process == event.process);
        event.kind = kind;
        event.value = own.expect("an invocation").value.clone();
        event.error = Some("refused".to_owned());
    }
    events
}

#[test]
fn no_checker_passes_without_a_successful_operation() {
    let nothing: Vec<&str> = Vec::new();
    assert_eq!(passing_checkers(&Header::new("", &[]), Vec::new()), nothing);
    for (header, events) in example_histories() {
        assert_eq!(passing_checkers(&header, Vec::new()), nothing);
        for kind in [Kind::Info, Kind::Fail] {
            let passing = passing_checkers(&header, with_every_outcome_set_to(&events, kind));
            assert_eq!(passing, nothing, "{kind:?} {events:?}");
        }
    }
}

#[test]
fn required_evidence_names_declared_metrics() {
    for checker in CHECKERS {
        let name = checker.name();
        assert!(!checker.evidence().is_empty(), "{name}");
        for evidence in checker.evidence() {
            assert!(evidence.least > 0, "{name}");
            for count in evidence.counts {
                let mut metrics = checker.counts().iter();
                let known = metrics.any(|metric| metric.name == *count && metric.each.is_none());
                assert!(known, "{name} does not count {count}");
            }
        }
    }
}

fn linearizability_verdict(text: String) -> Verdict {
    let read = history::read_bytes(text.as_bytes()).expect("a history");
    run_checker("linearizable", &read.history).verdict
}

fn write_then_read_jsonl(header: Value, read: i64) -> String {
    let event = |i: u64, p: u64, kind: &str, f: &str, value: Value| {
        json!({"i": i, "t": i, "p": p, "type": kind, "f": f, "value": value}).to_string()
    };
    let events = [
        event(0, 1, "invoke", "write", 1.into()),
        event(1, 1, "ok", "write", 1.into()),
        event(2, 2, "invoke", "read", Value::Null),
        event(3, 2, "ok", "read", read.into()),
    ];
    format!("{header}\n{}\n", events.join("\n"))
}

/// A truncated history cannot pass, but its readable part can show a violation.
#[test]
fn a_truncated_history_does_not_pass() {
    let verdict = linearizability_verdict;
    let lacks_coverage = |text| matches!(verdict(text), Verdict::Unknown(Reason::Coverage(_)));
    let header = json!({"schism": 1, "kind": "history", "workload": "register"});
    let complete = |read| write_then_read_jsonl(header.clone(), read);
    assert_eq!(verdict(complete(1)), Verdict::Valid);
    let torn = |read| complete(read) + r#"{"i":4,"t"#;
    assert!(lacks_coverage(torn(1)));
    assert_eq!(verdict(torn(7)), Verdict::Invalid);

    // The recorder was killed between two lines.
    let marked = json!({"schism": 1, "kind": "history", "workload": "register", "end": "marked"});
    let killed = write_then_read_jsonl(marked, 1);
    assert!(lacks_coverage(killed.clone()));
    let end = r#"{"i":4,"t":4,"p":"observer","type":"info","f":"end","value":null}"#;
    assert_eq!(verdict(format!("{killed}{end}\n")), Verdict::Valid);
}
