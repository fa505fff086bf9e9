//! The state of the cluster at the end of a run, after all healable faults were healed.

use std::collections::BTreeSet;

use crate::groups::Quorums;
use history::History;
use liveness::FinalState;

use crate::faults::{ELECTION_TIMEOUT, Effect, faults};
use crate::topology::Topology;
use analysis::exits;
use analysis::groups::Groups;
use analysis::membership::Membership;

/// The state of the cluster at `now`.
pub fn final_state(history: &History, now: u64) -> FinalState<'_> {
    let mut faults = faults(history);
    faults.retain(|fault| fault.was_attempted() && fault.begin_time() <= now);
    let timeline = Topology::timeline(&faults, &Membership::of(history));
    let at = timeline[1..].partition_point(|(from, _)| *from <= now);
    let (healed_ns, mut topology) = timeline[at].clone();
    for exit in exits::unexplained_exits(history) {
        if let Some(node) = exit.node().filter(|_| exit.time() <= now) {
            topology.add_effect(Effect::Killed(node));
        }
    }
    let servers = analysis::membership::servers(history);
    let is_down = |node: &&str| !topology.is_responsive(node) || !topology.members.contains(node);
    let down: Vec<&str> = servers.iter().copied().filter(is_down).collect();
    let groups = Groups::snapshots_at(history, [now].into_iter()).remove(0);
    let clients = history
        .header
        .params
        .get("clients")
        .and_then(|all| all.as_object());
    let clients = clients.into_iter().flatten();
    let clients: BTreeSet<&str> = clients.filter_map(|(_, node)| node.as_str()).collect();
    let lost: BTreeSet<&str> = topology.unresponsive_nodes().collect();
    let has_majority =
        topology.has_fully_connected_majority() && !topology.quorum_needs_damaged_members();
    let can_serve = (has_majority || groups.are_all_voters_known())
        && !groups.any_lacks_quorum(None, &topology)
        && lost
            .iter()
            .all(|node| servers.contains(node) || clients.contains(node))
        && (clients.is_empty() || !clients.is_subset(&lost));
    let begins = faults.iter().map(|fault| fault.begin_time());
    FinalState {
        first_fault_ns: begins.min().unwrap_or(u64::MAX),
        healed_ns,
        is_intact: topology.is_intact(),
        must_be_readable: topology.is_intact(),
        can_serve,
        must_serve: topology.is_intact() || history.header.param_ms(ELECTION_TIMEOUT).is_some(),
        down,
        retired_groups: groups.retired_groups(),
    }
}
