//! Checks that clients sent requests in the second half of the faults, and that every part of the
//! workload made progress after healing.

use checkers::progress::{self, Window};
use history::{Operations, RecordedFault};
use params::format_ns;

use crate::Property;
use crate::evidence::Evidence;
use crate::obligations::ASSUMED_ELECTION_NS;

/// The maximum number of stalls that a message describes; the rest are only counted.
const NAMED_MAX: usize = 2;

/// Describes the parts of the workload that stalled after the faults, unless a violation explains
/// the stall.
pub(crate) fn describe_workload_stalls(
    evidence: &Evidence<'_>,
    properties: &[Property],
) -> Option<String> {
    let history = evidence.history;
    let mut stalls = progress::stalls(history, Window::of(history)?);
    let violated = || properties.iter().filter(|one| one.is_red());
    // A known stall explains itself, and the symptoms that no experiment can confirm.
    let is_known = |stall: &progress::Stall| {
        let mut known = properties.iter().filter(|one| one.known.is_some());
        known.any(|one| one.fingerprint == stall.fingerprint(&one.name))
    };
    if stalls.iter().any(is_known) {
        stalls.retain(|stall| stall.violation.is_none() && stall.is_open);
    }
    // A stuck lock or a lost wake-up explains missing requests, but not failing ones.
    stalls.retain(|stall| stall.is_refused || violated().next().is_none());
    if stalls.is_empty() || violated().any(|property| property.name == "availability") {
        return None;
    }
    let named = stalls.iter().take(NAMED_MAX);
    let mut named: Vec<String> = named.map(|stall| stall.description.clone()).collect();
    if stalls.len() > NAMED_MAX {
        named.push(format!("{} more", stalls.len() - NAMED_MAX));
    }
    Some(format!(
        "the workload {} ({}): {}",
        if evidence.faults.is_empty() {
            "stalled without any fault"
        } else {
            "did not recover"
        },
        named.join("; "),
        stalls[0].remedy()
    ))
}

/// The faults that lasted long enough for the system to react and left it a majority, each with
/// whether a request was sent in its second half.
fn long_faults_with_late_request_flag<'h>(
    evidence: &Evidence<'h>,
) -> Vec<(RecordedFault<'h>, bool)> {
    let history = evidence.history;
    if Operations::of(&history.header).is_none_or(|declared| declared.functions.is_empty()) {
        return Vec::new();
    }
    let election_ns = evidence.obligations.election_ns.unwrap_or(0);
    let reaction_ns = election_ns.max(ASSUMED_ELECTION_NS * 9 / 10);
    let starts: Vec<u64> = history.ops().map(|op| op.start()).collect();
    let judge = |fault: &RecordedFault<'h>| {
        let from = fault.begin.time();
        let to = fault.end_time().min(evidence.stopped_ns);
        let lasted_ns = to.checked_sub(from).filter(|&ns| ns > reaction_ns)?;
        let next = starts.partition_point(|&start| start < from + lasted_ns / 2);
        let is_tested = starts.get(next).is_some_and(|&start| start < to);
        (fault.held() && (evidence.kept_majority)(fault)).then_some((*fault, is_tested))
    };
    evidence.faults.iter().filter_map(judge).collect()
}

/// Describes the unmet obligation if no fault had a request in its second half.
pub(crate) fn unmet_request_obligation(evidence: &Evidence<'_>) -> Option<String> {
    let faults = long_faults_with_late_request_flag(evidence);
    let (first, _) = faults
        .first()
        .filter(|_| !faults.iter().any(|fault| fault.1))?;
    let lasted_ns = first.end_time().min(evidence.stopped_ns) - first.begin.time();
    Some(format!(
        "{}: use an `op-timeout` below {}, more `processes` or a higher `rate`",
        describe_missing_requests(first),
        format_ns((lasted_ns / 2).next_multiple_of(100_000_000))
    ))
}

/// Describes the faults with no request in their second half, provided that another fault had one.
pub(crate) fn describe_faults_without_requests(evidence: &Evidence<'_>) -> Vec<String> {
    let faults = long_faults_with_late_request_flag(evidence);
    let is_any_tested = faults.iter().any(|fault| fault.1);
    let idle = faults.iter().filter(|fault| is_any_tested && !fault.1);
    idle.map(|(fault, _)| describe_missing_requests(fault))
        .collect()
}

fn describe_missing_requests(fault: &RecordedFault<'_>) -> String {
    format!(
        "no request was sent in the second half of fault {} ({})",
        fault.id().unwrap_or(0),
        fault.begin.f()
    )
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryBuilder, Kind, Process};
    use serde_json::{Value, json};

    use super::*;
    use crate::tests::{fault_event, workload_stop_event};
    use crate::{Obligations, Observation};

    use params::MS;

    /// The unmet obligations of a run of 20 s with a partition from 2 s to 6 s. `reply` gives the
    /// outcome of the write that is due at a time, if one is sent.
    fn unmet_obligations_for(reply: impl Fn(u64) -> Option<Kind>) -> [Option<String>; 2] {
        let mut events = Vec::new();
        for ms in (0..20_000).step_by(100) {
            let event = |kind| Event::new(ms * MS, Process::Number(ms), kind, "write", Value::Null);
            if let Some(kind) = reply(ms) {
                events.extend([event(Kind::Invoke), event(kind)]);
            }
        }
        for (ms, phase) in [(2000, "begin"), (6000, "end")] {
            let value = json!({"id": 1, "phase": phase, "target": "n1-n2", "links": "cut"});
            events.push(fault_event(ms, "cut", value));
        }
        events.push(workload_stop_event(20_000));
        events.push(Obligations::default().to_event());
        events.push(Window::new(20_000 * MS, 10_000 * MS).to_event());
        events.sort_by_key(|event| event.time);
        let mut header = Header::new("test", &[]);
        header.nodes = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
        let declared =
            json!({"keys": "none", "functions": {"write": {"access": "write", "steady": true}}});
        header.params.insert("operations".to_owned(), declared);
        let mut builder = HistoryBuilder::new(header);
        for event in &events {
            builder.push(event).unwrap();
        }
        let history = builder.finish();
        let evidence = Evidence::read(&history).unwrap().unwrap();
        [
            unmet_request_obligation(&evidence),
            describe_workload_stalls(&evidence, &[]),
        ]
    }

    #[test]
    fn a_pass_needs_requests_during_faults_and_progress_afterwards() {
        assert_eq!(unmet_obligations_for(|_| Some(Kind::Ok)), [None, None]);
        let [idle, stalled] =
            unmet_obligations_for(|ms| (!(2200..6100).contains(&ms)).then_some(Kind::Ok));
        assert!(idle.unwrap().contains("second half of fault 1"));
        assert_eq!(stalled, None);
        let [_, refused] =
            unmet_obligations_for(|ms| Some(if ms < 8000 { Kind::Ok } else { Kind::Fail }));
        assert!(refused.unwrap().contains("write failed for the last"));
        let [_, silent] = unmet_obligations_for(|ms| (ms < 8000).then_some(Kind::Ok));
        assert!(silent.unwrap().contains("write has not succeeded since"));
    }
}
