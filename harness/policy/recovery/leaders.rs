//! Checks, for a run without client operations, that every consensus group had a leader before and
//! after the faults.

use std::collections::BTreeMap;

use history::{History, Operations, ValueRef};

use crate::evidence::Evidence;

/// Whether the servers' leader reports are the only evidence of availability in this run.
pub(super) fn has_only_leader_reports(history: &History) -> bool {
    Operations::of(&history.header).is_some_and(|declared| declared.functions.is_empty())
// A script declares no units of progress, but has requests.
&& history.ops_of(&["acquire"]).next().is_none()
        && !crate::observed::is_run_of_observed_application(history)
}

/// Describes the unmet obligation. `since_ns` starts the final period of the run, after the last
/// fault.
pub(super) fn unmet_obligation(evidence: &Evidence<'_>, since_ns: u64) -> Option<String> {
    let begins = evidence.faults.iter().map(|fault| fault.begin_time());
    let first_fault_ns = begins.min().unwrap_or(u64::MAX);
    let mut groups: BTreeMap<Option<u32>, [bool; 2]> = BTreeMap::new();
    let events = evidence.history.events();
    for event in events.filter(|event| event.is_observer() && event.f() == "leader") {
        // Followers may keep naming a leader that is gone.
        let leader = event.value().get("leader").and_then(ValueRef::as_str);
        if leader.is_some() && leader == event.node() {
            let asked_ns = event.value().get("asked_ns").and_then(ValueRef::as_u64);
            let at_ns = asked_ns.unwrap_or(event.time());
            let [before, after] = groups.entry(event.key_id()).or_default();
            *before |= at_ns < first_fault_ns;
            *after |= at_ns >= since_ns;
        }
    }
    let reason = if groups.is_empty() {
        "no server reported itself as the leader: return `leader` from `status`, or set `workload`"
    } else if groups.values().any(|[before, _]| !before) {
        "no leader was reported before the first fault: raise its `at`"
    } else if groups.values().any(|[_, after]| !after) {
        "no leader was reported at the end of the run: see the logs, or raise `time-limit`"
    } else {
        return None;
    };
    Some(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryBuilder, Kind, Process};
    use serde_json::json;

    use super::*;
    use crate::{Obligations, Observation};

    /// Whether the obligation is met, with one leader report before a fault and one at the end of
    /// the run.
    fn meets_leader_obligation(reports: [(&str, &str); 2]) -> bool {
        let report = |time, (node, leader): (&str, &str)| {
            let value = json!({ "leader": leader });
            Event::new(time, Process::observer(), Kind::Info, "leader", value).with_node(node)
        };
        let fault = json!({"id": 1, "phase": "begin"});
        let mut builder = HistoryBuilder::new(Header::new("status", &[]));
        for event in [
            Obligations::default().to_event(),
            report(5, reports[0]),
            Event::new(10, Process::nemesis(), Kind::Info, "kill", fault),
            report(25, reports[1]),
        ] {
            builder.push(&event).unwrap();
        }
        let history = builder.finish();
        unmet_obligation(&Evidence::read(&history).unwrap().unwrap(), 20).is_none()
    }

    #[test]
    fn a_server_must_lead_before_and_after_the_faults() {
        let (claim, follower_report) = (("n1", "n1"), ("n2", "n1"));
        assert!(meets_leader_obligation([claim, claim]));
        assert!(!meets_leader_obligation([claim, follower_report]));
        assert!(!meets_leader_obligation([follower_report, claim]));
        assert!(!meets_leader_obligation([follower_report, follower_report]));
    }
}
