//! Decides which scenario an injection owes from what it hit and how long it lasted, whatever its
//! target and its end were called in the suite.

use std::collections::{BTreeMap, BTreeSet};

use checkers::leaders::views;
use history::{Kind, Meaning};
use quorum::{Conditions, Effect, Group};

use crate::evidence::{Evidence, Injection, is_grant};
use crate::obligations::ASSUMED_ELECTION_NS;
use crate::obligations::Exposure;
use crate::{FaultObligation, Scenario};

/// The verified injections that owe a scenario.
pub(crate) fn owing<'h>(evidence: &Evidence<'h>, scenario: Scenario) -> Vec<Injection<'h>> {
    let of_fault = |fault: &FaultObligation| {
        let is_planned = fault.scenario == Some(scenario);
        let mut all = Vec::from_iter(evidence.injections(fault).filter(|it| it.verified));
        all.retain(|it| match &evidence.exposure {
            None => is_planned && !it.is_ended_by_event,
            Some(exposure) => {
                // A fault that was planned to be shorter than a timeout may take a little longer.
                let lasted_ns = it
                    .end_ns
                    .min(evidence.stopped_ns)
                    .saturating_sub(it.begin_ns);
                let lasted_ns = [fault.for_ns, it.downtime_ns]
                    .into_iter()
                    .flatten()
                    .fold(lasted_ns, u64::min);
                let outlasts = |ns: u64| is_planned && !it.is_ended_by_event || lasted_ns > ns;
                let may_owe = exposure.silencing.contains(&fault.id) && it.has_majority;
                match scenario {
                    Scenario::Takeover => {
                        exposure.lease_ns.is_some_and(outlasts)
                            && (is_planned || may_owe && silenced_holder(evidence, it))
                    }
                    Scenario::IsolatedRead => {
                        checks_reads(evidence, exposure)
                            && outlasts(
                                evidence
                                    .obligations
                                    .election_ns
                                    .unwrap_or(ASSUMED_ELECTION_NS),
                            )
                            && (is_planned || may_owe && isolated_leader(evidence, it))
                    }
                }
            }
        });
        all
    };
    let faults = evidence.obligations.faults.iter();
    faults
        .filter(|fault| !crate::faults::is_optional_and_too_short(evidence, fault))
        .flat_map(of_fault)
        .collect()
}

fn checks_reads(evidence: &Evidence<'_>, exposure: &Exposure) -> bool {
    let header = &evidence.history.header;
    let is_whole = !history::WorkloadPart::all_of(header).is_empty();
    exposure
        .reading
        .iter()
        .any(|name| is_whole || *name == header.workload)
}

/// Whether a partition left the leader without a majority, and within reach of a client.
fn isolated_leader(evidence: &Evidence<'_>, injection: &Injection<'_>) -> bool {
    let (history, servers) = (evidence.history, checkers::servers(evidence.history));
    let before = views(history).take_while(|view| view.event.time() <= injection.begin_ns);
    let latest = BTreeMap::from_iter(
        before.map(|view| ((view.node(), view.event.key_id()), view.is_claim())),
    );
    let mut leaders = latest
        .into_iter()
        .filter(|it| it.1)
        .map(|((node, _), _)| node);
    let mut cut = Effect::on(quorum::Kind::Cut, []);
    cut.links.extend(
        injection
            .links
            .iter()
            .filter(|(a, b)| injection.separates(a, b))
            .cloned(),
    );
    let mut conditions = Conditions::default();
    conditions.add(None, &cut);
    leaders.any(|leader| {
        let mut clients = history.ops().filter_map(|op| evidence.client_of(op.invoke));
        conditions
            .of_leader(Group::of(&servers, &[]), leader)
            .is_some()
            && clients.any(|it| !injection.separates(it, leader))
    })
}

/// Whether a fault stopped or cut off the holder of a lock, and left a rival alone.
fn silenced_holder(evidence: &Evidence<'_>, injection: &Injection<'_>) -> bool {
    let (mut holders, mut rivals) = (BTreeMap::new(), BTreeSet::new());
    let servers = checkers::servers(evidence.history);
    let is_silenced = |client: &str| injection.silences(client, &servers);
    for event in evidence.history.events() {
        let (Some(client), key) = (evidence.client_of(event), event.key_id()) else {
            continue;
        };
        if event.meaning() == Meaning::Acquire && !is_silenced(client) {
            rivals.insert(key);
        }
        if event.time() > injection.begin_ns {
            continue;
        }
        let has_left = matches!(
            (event.meaning(), event.kind()),
            (Meaning::Release | Meaning::Lost, _) | (Meaning::Renew, Kind::Fail)
        );
        if is_grant(event) {
            holders.insert(key, client);
        } else if has_left && holders.get(&key) == Some(&client) {
            holders.remove(&key);
        }
    }
    // A takeover shows in a write, and a lock such as that of a tablet guards none.
    let writes = evidence
        .history
        .events()
        .filter(|it| it.meaning() == Meaning::Guarded);
    let guarded = BTreeSet::from_iter(writes.map(|it| it.key_id()));
    holders.retain(|key, _| guarded.contains(key));
    holders
        .iter()
        .any(|(key, holder)| is_silenced(holder) && rivals.contains(key))
}
