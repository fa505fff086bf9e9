//! Whether a consensus group has a quorum.
//!
//! A leader is as healthy as the worst member of its best quorum, and a group as healthy as its best
//! possible leader, unless a worse one may stay in office.

use serde::{Deserialize, Serialize};

use crate::conditions::{Cause, Conditions, Impairment};
use crate::effect::{Effect, Kind};

/// Nodes other than servers, of which the servers need some.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The role's nodes.
    pub nodes: Vec<String>,
    /// How many of them must work.
    pub quorum: usize,
}

/// The nodes on which a consensus group depends.
#[derive(Debug, Clone, Copy)]
pub struct Group<'a> {
    /// The servers that can lead.
    pub replicas: &'a [&'a str],
    /// The servers of which a leader needs a majority.
    pub voters: &'a [&'a str],
    /// The sets of a hierarchical quorum, which takes the place of a majority of the voters; usually empty.
    pub weights: &'a [Weights<'a>],
    /// The other roles.
    pub roles: &'a [Role],
}

/// Voters with their weights. A hierarchical quorum has more than half of the weight in most such sets.
pub type Weights<'a> = Vec<(&'a str, u64)>;

impl<'a> Group<'a> {
    /// A group in which every server votes and can lead.
    pub fn of(servers: &'a [&'a str], roles: &'a [Role]) -> Group<'a> {
        Group {
            replicas: servers,
            voters: servers,
            weights: &[],
            roles,
        }
    }

    /// Whether the voters with this property are a hierarchical quorum.
    fn has_weight(&self, is_counted: impl Fn(&str) -> bool) -> bool {
        let has_most = |set: &&Weights<'_>| {
            let counted = set.iter().filter(|(node, _)| is_counted(node));
            let weight: u128 = counted.map(|&(_, weight)| u128::from(weight)).sum();
            2 * weight > set.iter().map(|&(_, weight)| u128::from(weight)).sum()
        };
        self.weights.iter().filter(has_most).count() >= majority(self.weights.len())
    }
}

/// Which server leads a group, as far as its servers' statuses show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leader<'a> {
    /// This server claims to lead and may reach a quorum, or a majority follows it.
    Node(&'a str),
    /// Only a server without a quorum claims to lead. It must step down in any topology.
    Stale,
    /// Every working server has reported its status, and none leads.
    Missing,
    /// The system has no leaders, or its status is incomplete.
    Unknown,
}

/// Whether a group has a quorum. Availability needs a certain one, and an early lease expiry a lost one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quorum {
    /// The group must serve.
    Certain,
    /// The group may fail.
    Doubtful(Impairment),
    /// The group cannot serve.
    Lost(Impairment),
}

impl Quorum {
    /// Why the quorum is not certain.
    pub fn impairment(self) -> Option<Impairment> {
        match self {
            Quorum::Certain => None,
            Quorum::Doubtful(why) | Quorum::Lost(why) => Some(why),
        }
    }

    /// Whether a sound majority is connected, even if it may be slow to serve.
    pub fn is_connected(self) -> bool {
        self.impairment()
            .is_none_or(|it| it.cause <= Cause::DegradedLeader)
    }
}

impl Conditions {
    /// Whether a group has a quorum. One without known servers is assumed to have one.
    pub fn quorum(&self, group: Group<'_>, leader: Leader<'_>) -> Quorum {
        let best = self.of_best_leader(group);
        let worst = match leader {
            Leader::Node(node) => best.max(self.of_incumbent(group, node)),
            Leader::Stale => best,
            Leader::Missing => best.or_else(|| self.of_election(group)),
            Leader::Unknown => {
                let incumbents = group.replicas.iter().map(|it| self.of_incumbent(group, it));
                incumbents
                    .fold(best, Option::max)
                    .or_else(|| self.of_election(group))
            }
        };
        match worst.max(self.outage) {
            None => Quorum::Certain,
            Some(why) if why.cause == Cause::Down => Quorum::Lost(why),
            Some(why) => Quorum::Doubtful(why),
        }
    }

    /// Like [`quorum`](Self::quorum), among the servers that one of these clients reaches.
    pub fn quorum_for(&self, clients: &[&str], group: Group<'_>, leader: Leader<'_>) -> Quorum {
        let reaches = |client, server| {
            let link = self.client_link(client, server);
            self.is_up(client) && link.is_none_or(|it| it.cause == Cause::SlowLinks)
        };
        let unreached = group.replicas.iter().copied().filter(|server| {
            !clients.is_empty() && !clients.iter().any(|client| reaches(client, server))
        });
        let mut conditions = self.clone();
        conditions.add(None, &Effect::on(Kind::Degraded, unreached));
        conditions.quorum(group, leader)
    }

    /// The impairment that the group would have under the best of its possible leaders.
    pub fn of_best_leader(&self, group: Group<'_>) -> Option<Impairment> {
        let leaders = group.replicas.iter().map(|it| self.of_leader(group, it));
        leaders.min().flatten().max(self.outage)
    }

    /// The impairment of a server, or of the best quorum that it reaches.
    pub fn of_leader(&self, group: Group<'_>, leader: &str) -> Option<Impairment> {
        self.node(leader).max(self.of_followers(group, leader))
    }

    /// Why a leader may stay in office without making progress. One that is down gets replaced.
    fn of_incumbent(&self, group: Group<'_>, leader: &str) -> Option<Impairment> {
        self.of_leader(group, leader)
            .filter(|it| it.cause != Cause::Down)?;
        let own = self.node(leader).filter(|it| it.cause == Cause::Degraded);
        let own = own.map(|it| Impairment {
            cause: Cause::DegradedLeader,
            ..it
        });
        own.max(self.of_followers(group, leader))
    }

    fn of_followers(&self, group: Group<'_>, leader: &str) -> Option<Impairment> {
        let path = |from: &str, to: &str| {
            self.node(to)
                .max(self.link(from, to))
                .filter(|_| from != to)
        };
        let joining = self
            .changing
            .iter()
            .map(String::as_str)
            .filter(|node| !group.replicas.contains(node) && group.replicas == group.voters);
        let voters = group.voters.iter().copied().chain(joining);
        let voters = Vec::from_iter(voters.map(|voter| path(leader, voter)));
        // A server needs a quorum of each role, whose nodes reach a quorum themselves.
        let roles = group.roles.iter().map(|role| {
            let peers = |node| role.nodes.iter().map(|peer| path(node, peer)).collect();
            let nodes = role
                .nodes
                .iter()
                .map(|node| path(leader, node).max(worst_of_best(role.quorum, peers(node))));
            worst_of_best(role.quorum, nodes.collect())
        });
        let of_voters = if group.weights.is_empty() {
            worst_of_best(majority(voters.len()), voters)
        } else {
            let is_enough =
                |&worst: &Option<Impairment>| group.has_weight(|it| path(leader, it) <= worst);
            voters.iter().copied().filter(is_enough).min().flatten()
        };
        roles.fold(of_voters, Option::max)
    }

    fn of_election(&self, group: Group<'_>) -> Option<Impairment> {
        let mut healthy = group.voters.to_vec();
        healthy.retain(|node| self.node(node).is_none());
        let links = healthy
            .iter()
            .flat_map(|a| healthy.iter().map(|b| self.link(a, b)));
        let fault = links.max()??.fault;
        let are_linked = |a: &str, b: &str| self.link(a, b).is_none();
        let can_elect = if group.weights.is_empty() {
            largest_clique(&healthy, &are_linked) >= majority(group.voters.len())
        } else {
            healthy.iter().any(|node| {
                let mut side = healthy.clone();
                side.retain(|other| are_linked(node, other));
                largest_clique(&side, &are_linked) == side.len()
                    && group.has_weight(|voter| side.contains(&voter))
            })
        };
        let cause = Cause::PartialPartition;
        (!can_elect).then_some(Impairment { cause, fault })
    }
}

/// The smallest majority of this many servers.
pub fn majority(servers: usize) -> usize {
    servers / 2 + 1
}

fn worst_of_best(count: usize, mut all: Vec<Option<Impairment>>) -> Option<Impairment> {
    all.sort_unstable();
    *all.get(count.checked_sub(1)?)?
}

/// The size of the largest set of these nodes in which every two are linked.
pub fn largest_clique(nodes: &[&str], are_linked: &dyn Fn(&str, &str) -> bool) -> usize {
    clique_beyond(0, nodes, are_linked)
}

/// Branch and bound, which is fast because clusters are small and uncut nodes need no branch.
fn clique_beyond(known: usize, nodes: &[&str], are_linked: &dyn Fn(&str, &str) -> bool) -> usize {
    if nodes.len() <= known {
        return known;
    }
    let cuts = |a: &str| {
        nodes
            .iter()
            .filter(|&&b| a != b && !are_linked(a, b))
            .count()
    };
    let Some((1.., worst)) = nodes.iter().map(|&node| (cuts(node), node)).max() else {
        return nodes.len();
    };
    let mut others = Vec::from_iter(nodes.iter().copied().filter(|&node| node != worst));
    let known = clique_beyond(known, &others, are_linked);
    others.retain(|other| are_linked(worst, other));
    known.max(1 + clique_beyond(known.saturating_sub(1), &others, are_linked))
}
