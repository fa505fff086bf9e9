//! Splits a history into phases in which the faults and the servers' view of the leader are
//! constant. A phase says which server, if any, could have served a write.

use history::{History, ValueRef};

use crate::topology::Topology;
use analysis::leaders::{status_events_by_group, views};

/// Which server can serve writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leader<'h> {
    /// This server claims to lead and reaches a quorum, or a majority follows it.
    Node(&'h str),
    /// Every running server reported its status, and there is no such leader.
    Missing,
    /// The system has no leaders, or its status is incomplete.
    Unknown,
}

impl<'h> Leader<'h> {
    pub(super) fn node(self) -> Option<&'h str> {
        match self {
            Leader::Node(node) => Some(node),
            Leader::Missing | Leader::Unknown => None,
        }
    }
}

pub(super) struct Phase<'h> {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) topology: &'h Topology<'h>,
    /// When a fault last started or ended.
    pub(super) topology_since: u64,
    pub(super) leader: Leader<'h>,
    /// Whether a request could hang at a server that is paused, partitioned or has a stale leader.
    pub(super) has_hanging_server: bool,
    /// Whether consensus may take arbitrarily long although a majority is connected: the quorum
    /// needs slow or lossy links, or the only servers that reach one may be too far behind to be
    /// elected.
    pub(super) is_degraded: bool,
    /// Whether progress may depend on a degraded leader, or on a quorum with unreliable members.
    pub(super) is_unreliable: bool,
}

/// A server's latest readable status.
#[derive(Clone, Copy, PartialEq)]
struct Status<'h> {
    leader: Option<&'h str>,
    term: Option<i128>,
}

/// The phases of a history, in order and without gaps.
pub(super) fn phases<'h>(
    history: &'h History,
    servers: &[&'h str],
    topologies: &'h [(u64, Topology<'h>)],
) -> Vec<Phase<'h>> {
    let mut changes = status_changes(history, servers).into_iter().peekable();
    let mut statuses = vec![None; servers.len()];
    let mut phases = Vec::new();
    for (at, (since, topology)) in topologies.iter().enumerate() {
        let until = topologies.get(at + 1).map_or(u64::MAX, |next| next.0);
        let is_meshed = servers.is_empty() || topology.has_fully_connected_majority();
        let mut from = *since;
        while from < until {
            while let Some((_, server, status)) = changes.next_if(|change| change.0 <= from) {
                statuses[server] = status;
            }
            let to = changes.peek().map_or(until, |change| change.0.min(until));
            let cluster = ClusterState {
                servers,
                statuses: &statuses,
                topology,
            };
            let leader = cluster.leader();
            phases.push(Phase {
                from,
                to,
                topology,
                topology_since: *since,
                leader,
                has_hanging_server: cluster.has_hanging_server(leader),
                is_degraded: cluster.has_degraded_links(leader, is_meshed),
                is_unreliable: cluster.may_leader_stall(leader),
            });
            from = to;
        }
    }
    phases
}

/// Each status change as time, server index and new status. Empty if no server ever claimed to
/// lead, or if there are several consensus groups, because a write's group is unknown.
fn status_changes<'h>(
    history: &'h History,
    servers: &[&str],
) -> Vec<(u64, usize, Option<Status<'h>>)> {
    if status_events_by_group(history).len() > 1 {
        return Vec::new();
    }
    let mut latest = vec![None; servers.len()];
    let mut changes = Vec::new();
    let mut has_leaders = false;
    for view in views(history) {
        let Some(server) = servers.iter().position(|&name| name == view.node()) else {
            continue;
        };
        has_leaders = has_leaders || view.is_claim();
        let status = (!view.is_silent()).then(|| Status {
            leader: view.event.value().get("leader").and_then(ValueRef::as_str),
            term: view.known_term(),
        });
        if std::mem::replace(&mut latest[server], status) != status {
            changes.push((view.asked, server, status));
        }
    }
    if has_leaders { changes } else { Vec::new() }
}

/// The statuses and connectivity of the cluster at one time.
struct ClusterState<'a, 'h> {
    servers: &'a [&'h str],
    statuses: &'a [Option<Status<'h>>],
    topology: &'a Topology<'h>,
}

impl<'h> ClusterState<'_, 'h> {
    /// The current members with their statuses.
    fn member_statuses(&self) -> impl Iterator<Item = (&'h str, Option<Status<'h>>)> {
        self.servers
            .iter()
            .copied()
            .zip(self.statuses.iter().copied())
            .filter(|(node, _)| self.topology.members.contains(node))
    }

    fn leader(&self) -> Leader<'h> {
        let candidates = self.member_statuses().filter_map(|(node, status)| {
            let readable = self.member_statuses().filter_map(|(_, status)| status);
            let votes = readable.filter(|other| other.leader == Some(node)).count();
            // Votes override the topology: a flapping link is up part of the time.
            let is_followed = votes * 2 > self.topology.members.len();
            let leads = match status {
                Some(status) if status.leader != Some(node) => false,
                Some(_) => is_followed || self.topology.reaches_quorum(node),
                None => is_followed && self.topology.is_up(node),
            };
            leads.then_some((votes, status.and_then(|status| status.term), node))
        });
        let is_complete = self.statuses.iter().any(Option::is_some)
            && self
                .member_statuses()
                .all(|(node, status)| status.is_some() || !self.topology.is_responsive(node));
        match candidates.max() {
            Some((.., node)) => Leader::Node(node),
            None if is_complete => Leader::Missing,
            None => Leader::Unknown,
        }
    }

    fn has_hanging_server(&self, leader: Leader<'_>) -> bool {
        let topology = self.topology;
        // A killed server refuses connections at once.
        let mut living = self
            .member_statuses()
            .filter(|(node, _)| !topology.is_killed(node));
        living.any(|(node, status)| {
            let is_connected = match (leader.node(), status.and_then(|status| status.leader)) {
                (Some(leader), Some(followed)) => leader == followed,
                (Some(leader), None) => topology.is_link_healthy(node, leader),
                (None, _) => topology
                    .members
                    .iter()
                    .all(|peer| topology.is_link_healthy(node, peer)),
            };
            !topology.is_responsive(node) || !is_connected
        })
    }

    fn may_leader_stall(&self, leader: Leader<'_>) -> bool {
        let topology = self.topology;
        let may_stall = |node: &str| {
            topology.is_degraded(node) || topology.quorum_needs_unreliable_members(node)
        };
        let mut members = topology.members.iter();
        match leader {
            Leader::Node(node) => may_stall(node),
            Leader::Missing => members.any(|node| topology.quorum_needs_unreliable_members(node)),
            Leader::Unknown => members.any(|node| may_stall(node)),
        }
    }

    fn has_degraded_links(&self, leader: Leader<'_>, is_meshed: bool) -> bool {
        let is_slow = |node: &str| self.topology.quorum_needs_impaired_links(node);
        let claims = |(node, status): (&str, Option<Status<'_>>)| {
            status.is_some_and(|status| status.leader == Some(node))
        };
        match leader {
            Leader::Node(node) => is_slow(node),
            // A leader that has lost its quorum must step down in any topology.
            Leader::Missing => !is_meshed && !self.member_statuses().any(claims),
            Leader::Unknown => !is_meshed || self.topology.members.iter().any(|node| is_slow(node)),
        }
    }
}
