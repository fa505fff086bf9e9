//! Checks that servers and clients recover after the faults are healed.

mod leaders;

use std::collections::BTreeMap;

use checkers::suspicions::unready_servers;
use history::{FaultEvent, History, Meaning, Op, Programs};

use crate::evidence::Evidence;
use crate::{Observation, Recovery, RefusedHeal};

/// The system must have served a request this close to the end of the workload, or later.
const RECENT_NS: u64 = 3_000_000_000;
/// Errors that the harness records when a client program does not reply.
const NO_REPLY: &[&str] = &["no answer", "client died", "client is dead"];

pub(crate) fn unmet_obligations(evidence: &Evidence<'_>) -> Vec<String> {
    let failed = if evidence.faults.is_empty() {
        "was not ready at the end"
    } else {
        "did not recover"
    };
    let servers = match &evidence.recovery {
        None => Some("the run ended before recovery was checked".to_owned()),
        Some(Recovery::NoQuorum) => None,
        Some(Recovery::Failed(why)) => Some(match unready_servers(evidence.history).first() {
            Some(one) => format!(
                "the cluster {failed} ({}): {}",
                one.description,
                one.remedy()
            ),
            None => format!("the cluster {failed} ({why}): see its logs, or raise `settle`"),
        }),
        Some(Recovery::Ready) if leaders::has_only_leader_reports(evidence.history) => {
            leaders::unmet_obligation(evidence, final_period_start_ns(evidence))
        }
        Some(Recovery::Ready) if !served_request_after_faults(evidence) => Some(
            "the system served no request at the end of the run: see its logs, or raise `settle`"
                .to_owned(),
        ),
        Some(Recovery::Ready) => checkers::account::describe_update_outage(
            evidence.history,
            last_fault_change_ns(evidence),
            evidence.obligations.election_ns.unwrap_or(0),
        ),
    };
    servers
        .into_iter()
        .chain(describe_unresponsive_clients(evidence))
        .collect()
}

/// The obligations of a run with a known crash or stuck server: the others must still serve, or
/// nothing was checked after it.
pub(crate) fn unmet_beside_known_failure(evidence: &Evidence<'_>) -> Vec<String> {
    let Some(Recovery::Failed(_)) = &evidence.recovery else {
        return unmet_obligations(evidence);
    };
    let crashed = checkers::suspicions::crashed_nodes(evidence.history);
    let mut unready = unready_servers(evidence.history);
    let servers = checkers::servers(evidence.history).len();
    let has_majority = servers.saturating_sub(unready.len()) >= quorum::majority(servers);
    unready.retain(|one| one.violation.is_none() && !crashed.contains(&one.subject));
    let servers = match unready.first() {
        _ if !has_majority => Some("a known violation left no majority, so the rest of the run checked nothing: use more `nodes`, or `expect` it in a cell of its own".to_owned()),
        other => other.map(|one| format!("a known violation does not explain that {}: {}", one.description, one.remedy())),
    };
    servers
        .into_iter()
        .chain(describe_unresponsive_clients(evidence))
        .collect()
}

/// Whether a history, which may still be growing, shows the system serving requests after healing.
pub fn is_serving(history: &History) -> bool {
    matches!(Evidence::read(history), Ok(Some(evidence)) if served_request_after_faults(&evidence))
}

/// Whether a run ended with a server that was not ready, or with a heal that the system refused.
pub fn has_failed_recovery(history: &History) -> bool {
    Recovery::read(history).is_ok_and(|all| matches!(all.last(), Some(Recovery::Failed(_))))
        || RefusedHeal::read(history).is_ok_and(|all| !all.is_empty())
}

/// When the last fault was healed, or the last permanent one began.
fn last_fault_change_ns(evidence: &Evidence<'_>) -> u64 {
    let changes = evidence.obligations.faults.iter().filter_map(|fault| {
        let injection = evidence.injections(fault).last()?;
        Some(if fault.permanent {
            injection.begin_ns
        } else {
            injection.end_ns
        })
    });
    changes.max().unwrap_or(0)
}

/// The start of the run's final period, in which the system must serve a request.
fn final_period_start_ns(evidence: &Evidence<'_>) -> u64 {
    last_fault_change_ns(evidence).max(evidence.stopped_ns.saturating_sub(RECENT_NS))
}

fn served_request_after_faults(evidence: &Evidence<'_>) -> bool {
    let since_ns = final_period_start_ns(evidence);
    if crate::observed::is_run_of_observed_application(evidence.history) {
        return crate::observed::application_progressed_since(evidence.history, since_ns);
    }
    let has_locks = evidence.history.meanings().contains(&Meaning::Acquire);
    // In a lock workload, reads and writes go to the protected resource.
    let targets_system = |op: Op<'_>| {
        let meaning = op.invoke.meaning();
        !has_locks
            || matches!(
                meaning,
                Meaning::Acquire | Meaning::Renew | Meaning::Release
            )
    };

    let newest_first = evidence.history.ops().rev();
    let mut recent = newest_first.take_while(|op| op.start() >= since_ns);
    recent.any(|op| targets_system(op) && checkers::account::is_answered(&op))
}

/// When a fault last restarted the programs of each node.
fn last_restart_ns_by_node<'h>(evidence: &Evidence<'h>) -> BTreeMap<&'h str, u64> {
    let mut restarts = BTreeMap::new();
    for fault in &evidence.faults {
        if let (Some(end), Some(Programs::Ended)) = (fault.end, FaultEvent::begin(fault).programs())
        {
            for node in fault.targets() {
                let latest = restarts.entry(node).or_default();
                *latest = end.time().max(*latest);
            }
        }
    }
    restarts
}

/// Client programs that stopped replying although no fault killed them.
fn describe_unresponsive_clients(evidence: &Evidence<'_>) -> Vec<String> {
    let faults = evidence.obligations.faults.iter();
    let killed: Vec<&str> = faults
        .filter(|fault| fault.permanent)
        .filter_map(|fault| evidence.injection(fault))
        .flat_map(|injection| injection.nodes)
        .collect();
    let mut last_ops: BTreeMap<u64, Op<'_>> = BTreeMap::new();
    for op in evidence.history.ops() {
        last_ops.extend(evidence.thread_of(op.invoke).map(|thread| (thread, op)));
    }
    // A restart includes a handshake, which counts as a reply.
    let restarts = last_restart_ns_by_node(evidence);
    let mut replies: BTreeMap<&str, bool> = BTreeMap::new();
    for (thread, op) in last_ops {
        if let Some(client) = evidence.client_node(thread) {
            *replies.entry(client).or_default() |= restarts
                .get(client)
                .is_some_and(|&at_ns| op.start() <= at_ns)
                || !op.error().is_some_and(|error| NO_REPLY.contains(&error));
        }
    }
    let silent = replies
        .into_iter()
        .filter(|(client, replies)| !replies && !killed.contains(client));
    silent
        .map(|(client, _)| {
            format!("client {client} stopped replying: see nodes/{client}/client.log")
        })
        .collect()
}
