//! Checks that the run created the scenarios that can expose a violation.

mod exposure;

use std::collections::BTreeMap;

use history::{Kind, Meaning, Op, Operations, RecordedFault};

use crate::Scenario;
use crate::evidence::{Evidence, Injection, is_grant};

pub(crate) fn unmet_obligations(evidence: &Evidence<'_>) -> Vec<String> {
    if crate::observed::is_run_of_observed_application(evidence.history) {
        return crate::observed::unmet_obligations(evidence);
    }
    let mut unmet = Vec::new();
    if evidence.obligations.handover && checkers::handovers(evidence.history) == 0 {
        unmet.push(
            "no lock changed hands: use more `clients` than `keys`, a lower `writes-per-hold` or a \
             longer `time-limit`",
        );
    }
    if is_scenario_missed(evidence, Scenario::Takeover, had_lock_takeover_during_fault) {
        unmet.push(
            "no other client took over and used the lock during the fault on its holder: make \
             `for` outlast the granted lease while the servers are healthy, and use at least two \
             `clients` per key",
        );
    }
    if all_pauses_missed_write_barrier(evidence) {
        let mut faults = evidence.obligations.faults.iter();
        unmet.push(
            if faults.any(|fault| fault.scenario == Some(Scenario::Takeover)) {
                "the holder was not paused between its lease check and its write: use a shorter \
        `write-every`, a longer `ttl` or a less busy host"
            } else {
                "the holder was not paused between its lease check and its write: only \
        `target = \"holder\"` waits for that moment"
            },
        );
    }
    let tablets = crate::tablets::unmet_obligation(evidence.history, evidence.obligations.handover);
    unmet
        .into_iter()
        .map(str::to_owned)
        .chain(describe_missed_isolated_read(evidence))
        .chain(tablets)
        .collect()
}

pub(crate) fn describe_missed_isolated_read(evidence: &Evidence<'_>) -> Option<String> {
    is_scenario_missed(evidence, Scenario::IsolatedRead, was_isolated_server_read).then(|| {
        "the isolated server was not read after the others had time to make progress: use \
         `route = \"fixed\"`, more `processes`, a higher `rate` or a longer `for`"
            .to_owned()
    })
}

/// Whether some verified faults owe this scenario, and none created it.
pub(crate) fn is_scenario_missed(
    evidence: &Evidence<'_>,
    scenario: Scenario,
    created: fn(&Evidence<'_>, &Injection<'_>) -> bool,
) -> bool {
    let owing = exposure::owing(evidence, scenario);
    !owing.is_empty() && !owing.iter().any(|injection| created(evidence, injection))
}

/// Whether pauses were meant to stop the lock holder between its lease check and its write (the
/// barrier), and all missed that point.
fn all_pauses_missed_write_barrier(evidence: &Evidence<'_>) -> bool {
    if evidence.exposure.is_some() {
        let owing = exposure::owing(evidence, Scenario::Takeover);
        return owing.iter().filter_map(|it| it.is_at_barrier).max() == Some(false);
    }
    let at_barrier = |recorded: &RecordedFault<'_>| {
        let id = recorded.id()?;
        let mut faults = evidence.obligations.faults.iter();
        faults.find(|fault| fault.id == id && fault.scenario == Some(Scenario::Takeover))?;
        recorded.begin.value().get("barrier")?.as_bool()
    };
    evidence.faults.iter().filter_map(at_barrier).max() == Some(false)
}

fn had_lock_takeover_during_fault(evidence: &Evidence<'_>, injection: &Injection<'_>) -> bool {
    let ends = injection
        .links
        .iter()
        .flat_map(|(from, to)| [from.as_str(), to]);
    let (mut victims, servers) = (
        Vec::from_iter(injection.nodes.iter().copied().chain(ends)),
        checkers::servers(evidence.history),
    );
    // The partition of a zone also cuts every other client's links to that zone.
    if evidence.exposure.is_some() {
        victims.retain(|node| injection.silences(node, &servers) || injection.is_only_on(node));
    }
    let is_victim = |event| {
        evidence
            .client_of(event)
            .is_some_and(|client| victims.contains(&client))
    };
    let mut held_by_victim = BTreeMap::new();
    let events = evidence.history.events();
    for event in events.take_while(|event| event.time() <= injection.end_ns) {
        if event.time() <= injection.begin_ns {
            if is_grant(event) {
                held_by_victim.insert(event.key_id(), is_victim(event));
            }
        } else if event.kind() == Kind::Ok
            && event.meaning() == Meaning::Guarded
            && held_by_victim.get(&event.key_id()) == Some(&true)
            && !is_victim(event)
        {
            return true;
        }
    }
    false
}

fn was_isolated_server_read(evidence: &Evidence<'_>, injection: &Injection<'_>) -> bool {
    let isolated = isolated_servers(&checkers::servers(evidence.history), injection);
    let half_ns = injection.end_ns.saturating_sub(injection.begin_ns) / 2;
    let failover_ns = evidence
        .obligations
        .election_ns
        .map_or(half_ns, |ns| ns.min(half_ns));
    let moved_on_ns = injection.begin_ns + failover_ns;
    let declared = Operations::of(&evidence.history.header).unwrap_or_default();
    let is_read = |op: Op<'_>| match declared.functions.get(op.f()) {
        Some(operation) => !operation.writes(op.invoke.value()),
        None => op.invoke.meaning() == Meaning::Read,
    };
    let is_cut_off = |op: Op<'_>, server| {
        let client = evidence
            .client_of(op.invoke)
            .filter(|_| evidence.exposure.is_some());
        client.is_some_and(|client| injection.separates(client, server))
    };
    // A read that the server refuses or leaves waiting counts: that is the correct behavior.
    let ops = evidence.history.ops();
    let mut ops = ops.take_while(|op| op.start() < injection.end_ns);
    ops.any(|op| {
        op.completion
            .is_none_or(|reply| reply.time() >= moved_on_ns)
            && op
                .node()
                .is_some_and(|node| isolated.contains(&node) && !is_cut_off(op, node))
            && is_read(op)
    })
}

/// The smaller side of a partition: the servers that lost the most links to other servers.
fn isolated_servers<'a>(servers: &[&str], injection: &'a Injection<'_>) -> Vec<&'a str> {
    let mut lost: BTreeMap<&str, usize> = BTreeMap::new();
    for (a, b) in &injection.links {
        if injection.separates(a, b) && [a, b].iter().all(|end| servers.contains(&end.as_str())) {
            *lost.entry(a).or_default() += 1;
        }
    }
    let most = lost.values().copied().max();
    lost.retain(|_, links| Some(*links) == most);
    lost.into_keys().collect()
}
