//! Resolves a target to nodes or links at injection time, as a pure function of the known cluster
//! state and the plan's random number generator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use params::Params;
use random::Dice;

use crate::access::ConsensusGroup;
use crate::links::{Side, central_node_param, is_direction_outbound, side_reachable_by_clients};
use crate::shapes::{self, Partition};
use crate::target::{Between, LinkTarget, NodeTarget, Roster, Shape, Target, WhichZone, Zones};

/// The leaders, lock holder and trigger nodes at injection time.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterState {
    pub(crate) leader: Option<String>,
    pub(crate) needed_followers: Vec<String>,
    pub(crate) holder: Option<String>,
    pub(crate) waiters: Vec<String>,
    pub(crate) groups: BTreeMap<String, ConsensusGroup>,
    pub(crate) trigger: Vec<String>,
}

/// The nodes or links that a target resolved to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ResolvedTarget {
    Nodes(Vec<String>),
    /// Directed links, as (from, to).
    Links(BTreeSet<(String, String)>),
}

/// Why a target matches nothing at this moment.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResolveError {
    #[error("no leader is known")]
    NoLeader,
    #[error("the system's `status` reports no `groups`; use `leader` or `follower`")]
    NoGroups,
    #[error(transparent)]
    UnknownGroup(Box<params::Error>),
    #[error("no leader of {group} is known")]
    NoGroupLeader { group: String },
    #[error("no client is known to hold the lock")]
    NoHolder,
    #[error("no client is known to wait for a lock")]
    NoWaiter,
    #[error("no zone matches")]
    NoZone,
    #[error("{0} has no node of the system")]
    NoSystemNode(NodeTarget),
    #[error("no {target} is left after excluding {}", .taken.join(","))]
    AllTaken {
        target: NodeTarget,
        taken: Vec<String>,
    },
    #[error("the target selects no links")]
    NoLinks,
    #[error("{node} is not a member of the cluster")]
    NotMember { node: String },
    #[error("{node} has no process")]
    NoProcess { node: String },
    #[error("{node} has no process `{selector}`; set `process` to one of: {}", .known.join(", "))]
    UnknownProcess {
        node: String,
        selector: String,
        known: Vec<String>,
    },
    #[error("{service} on {node}: {error}")]
    ListProcesses {
        node: String,
        service: String,
        error: Box<cluster::Error>,
    },
    #[error("`{program}` is not running on {node} (running: {})", .running.join(", "))]
    ProgramNotRunning {
        node: String,
        program: String,
        running: Vec<String>,
    },
}

/// The dynamic roles, such as leader or lock holder, that must be looked up to resolve a target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RequiredRoles {
    pub(crate) leader: bool,
    pub(crate) holder: bool,
    pub(crate) waiter: bool,
    pub(crate) trigger: bool,
    pub(crate) groups: Vec<String>,
}

/// The roles that must be looked up before [`resolve_target`]. Lookups are slow while servers
/// are unhealthy, so a fault that names its nodes must not wait for them.
pub(crate) fn roles_to_look_up(target: &Target, params: &Params, roster: &Roster) -> RequiredRoles {
    let nodes: Vec<NodeTarget> = match target {
        Target::Nodes(nodes) => vec![nodes.clone()],
        Target::Links { links, .. } => match links {
            LinkTarget::Apart(nodes) => vec![nodes.clone()],
            LinkTarget::Between(list) => list
                .iter()
                .flat_map(|between| [between.from.clone(), between.to.clone()])
                .collect(),
            LinkTarget::Shape(shape) => central_node_of_shape(*shape, params, roster)
                .into_iter()
                .collect(),
        },
    };
    let groups = nodes.iter().filter_map(|node| match node {
        NodeTarget::LeaderOf(group) | NodeTarget::FollowerOf(group) => Some(group.clone()),
        _ => None,
    });
    let groups: Vec<String> = groups.collect();
    RequiredRoles {
        leader: !groups.is_empty()
            || nodes.iter().any(|n| {
                use NodeTarget::{Follower, Followers, Leader, NthFollower, Zone};
                matches!(
                    n,
                    Leader | Follower | Followers | NthFollower(_) | Zone(WhichZone::OfLeader, _)
                )
            }),
        holder: nodes.contains(&NodeTarget::Holder),
        waiter: nodes.contains(&NodeTarget::Waiter),
        trigger: nodes.contains(&NodeTarget::Trigger),
        groups,
    }
}

/// The server on which a partition shape is centered, if it has one.
fn central_node_of_shape(shape: Shape, params: &Params, roster: &Roster) -> Option<NodeTarget> {
    let given = central_node_param(params, roster);
    match shape {
        Shape::Halves | Shape::MajorityRing => None,
        Shape::LeaderMinority => Some(NodeTarget::Leader),
        Shape::Hub => Some(given.unwrap_or(NodeTarget::Follower)),
        Shape::Bridge => Some(given.unwrap_or(NodeTarget::One)),
        Shape::Isolate | Shape::Partial | Shape::OneWay => {
            Some(given.unwrap_or(NodeTarget::Leader))
        }
    }
}

pub(crate) fn resolve_target(
    target: &Target,
    params: &Params,
    roster: &Roster,
    now: &ClusterState,
    dice: &mut Dice,
) -> Result<ResolvedTarget, ResolveError> {
    let mut resolver = TargetResolver { roster, now, dice };
    match target {
        Target::Nodes(nodes) => {
            let mut chosen = resolver.resolve_nodes(nodes, &[])?;
            if matches!(nodes, NodeTarget::Zone(..)) {
                chosen.retain(|node| is_system_node(roster, node));
            }
            if chosen.is_empty() {
                Err(ResolveError::NoSystemNode(nodes.clone()))
            } else {
                Ok(ResolvedTarget::Nodes(chosen))
            }
        }
        Target::Links { links, .. } => {
            let links = match links {
                LinkTarget::Between(list) => resolver.links_between(list)?,
                LinkTarget::Apart(nodes) => resolver.links_isolating_nodes(nodes, params)?,
                LinkTarget::Shape(shape) => resolver.links_blocked_by_shape(*shape, params)?,
            };
            if links.is_empty() {
                Err(ResolveError::NoLinks)
            } else {
                Ok(ResolvedTarget::Links(links))
            }
        }
    }
}

/// Whether a node is a server or has another role of the system.
fn is_system_node(roster: &Roster, node: &str) -> bool {
    roster.is_server(node) || roster.non_server_nodes_with_roles().any(|it| it.0 == node)
}

struct TargetResolver<'a> {
    roster: &'a Roster,
    now: &'a ClusterState,
    dice: &'a mut Dice,
}

impl TargetResolver<'_> {
    fn leader(&self) -> Result<String, ResolveError> {
        let known =
            |leader: &&String| self.roster.is_server(leader) || self.roster.others.contains(leader);
        let leader = self.now.leader.as_ref().filter(known);
        Ok(leader.ok_or(ResolveError::NoLeader)?.clone())
    }

    /// The leader and the replicas of a consensus group.
    fn leader_and_replicas(&self, name: &str) -> Result<(String, &[String]), ResolveError> {
        let groups = &self.now.groups;
        if groups.is_empty() {
            return Err(ResolveError::NoGroups);
        }
        let group = groups.get(name).ok_or_else(|| {
            let error = params::Error::unknown("group", name, groups.keys().map(String::as_str));
            ResolveError::UnknownGroup(Box::new(error))
        })?;
        let leader = group
            .leader
            .clone()
            .filter(|leader| self.roster.is_server(leader));
        let leader = leader.ok_or_else(|| ResolveError::NoGroupLeader {
            group: name.to_owned(),
        })?;
        Ok((leader, &group.replicas))
    }

    /// The present nodes of the selected zone; any zone is one without a node in `taken`.
    fn nodes_of_zone(
        &mut self,
        which: &WhichZone,
        zones: &Zones,
        taken: &[String],
    ) -> Result<Vec<String>, ResolveError> {
        let nodes = match which {
            WhichZone::Named(name) => zones.get(name),
            WhichZone::OfLeader => {
                let leader = self.leader()?;
                zones.values().find(|nodes| nodes.contains(&leader))
            }
            WhichZone::Any => {
                let free = zones.values().filter(|nodes| {
                    nodes.iter().any(|node| is_system_node(self.roster, node))
                        && nodes.iter().all(|node| !taken.contains(node))
                });
                self.dice.pick(&Vec::from_iter(free)).copied()
            }
        };
        let nodes = nodes.ok_or(ResolveError::NoZone)?.iter();
        Ok(nodes
            .filter(|it| self.roster.has_node(it))
            .cloned()
            .collect())
    }

    /// Resolves a node selector, excluding the nodes in `taken`.
    fn resolve_nodes(
        &mut self,
        target: &NodeTarget,
        taken: &[String],
    ) -> Result<Vec<String>, ResolveError> {
        let servers = &self.roster.servers;
        let free = |except: Option<&String>| -> Vec<String> {
            let free = servers
                .iter()
                .filter(|&name| Some(name) != except && !taken.contains(name));
            free.cloned().collect()
        };
        let n = servers.len();
        let (from, count) = match target {
            NodeTarget::Leader => (vec![self.leader()?], 1),
            NodeTarget::Follower => {
                let mut followers = free(Some(&self.leader()?));
                let is_needed = |node: &String| self.now.needed_followers.contains(node);
                if followers.iter().any(is_needed) {
                    followers.retain(is_needed);
                }
                (followers, 1)
            }
            NodeTarget::Followers => (free(Some(&self.leader()?)), n),
            NodeTarget::NthFollower(number) => {
                let leader = self.leader()?;
                let follower = servers.iter().filter(|it| **it != leader).nth(number - 1);
                (Vec::from_iter(follower.cloned()), 1)
            }
            NodeTarget::LeaderOf(group) => (vec![self.leader_and_replicas(group)?.0], 1),
            NodeTarget::FollowerOf(group) => {
                let (leader, replicas) = self.leader_and_replicas(group)?;
                let mut followers = free(Some(&leader));
                followers.retain(|node| replicas.contains(node));
                (followers, 1)
            }
            NodeTarget::One => (free(None), 1),
            NodeTarget::Minority => (free(None), n.saturating_sub(1) / 2),
            NodeTarget::Majority => (free(None), n / 2 + 1),
            NodeTarget::All => (free(None), n),
            NodeTarget::Holder => {
                let holder = self.now.holder.clone();
                let holder = holder.filter(|name| self.roster.has_node(name));
                let holder = holder.ok_or(ResolveError::NoHolder)?;
                (vec![holder], 1)
            }
            NodeTarget::Waiter if self.now.waiters.is_empty() => {
                return Err(ResolveError::NoWaiter);
            }
            NodeTarget::Waiter => (self.now.waiters.clone(), 1),
            NodeTarget::OneClient => (self.roster.clients.clone(), 1),
            NodeTarget::Trigger => (self.now.trigger.clone(), usize::MAX),
            NodeTarget::Clients => return Ok(self.roster.clients.clone()),
            NodeTarget::OfRole(part, role) => {
                let roster = &self.roster.restricted_to_role(role);
                return TargetResolver {
                    roster,
                    now: self.now,
                    dice: self.dice,
                }
                .resolve_nodes(part, taken);
            }
            NodeTarget::Named(names) => return Ok(names.clone()),
            NodeTarget::Zone(which, zones) => return self.nodes_of_zone(which, zones, taken),
        };
        let mut chosen = self.dice.shuffled(&from);
        chosen.retain(|name| !taken.contains(name));
        chosen.truncate(count);
        // Sort in cluster order, so that the recorded target does not depend on the shuffle.
        chosen.sort_by_key(|name| servers.iter().position(|server| server == name));
        if chosen.is_empty() {
            Err(ResolveError::AllTaken {
                target: target.clone(),
                taken: taken.to_vec(),
            })
        } else {
            Ok(chosen)
        }
    }

    fn links_between(
        &mut self,
        list: &[Between],
    ) -> Result<BTreeSet<(String, String)>, ResolveError> {
        let mut links = BTreeSet::new();
        for between in list {
            let (from, to) = (&between.from, &between.to);
            // Resolve the more specific end first: in `one-leader`, the leader.
            let (a, b) = match (from, to) {
                (NodeTarget::All, NodeTarget::All) => {
                    (self.roster.servers.clone(), self.roster.servers.clone())
                }
                (
                    NodeTarget::Named(_)
                    | NodeTarget::Zone(WhichZone::Named(_) | WhichZone::OfLeader, _)
                    | NodeTarget::Leader
                    | NodeTarget::LeaderOf(_)
                    | NodeTarget::NthFollower(_)
                    | NodeTarget::Holder
                    | NodeTarget::Trigger,
                    _,
                ) => {
                    let a = self.resolve_nodes(from, &[])?;
                    let b = self.resolve_nodes(to, &a)?;
                    (a, b)
                }
                _ => {
                    let b = self.resolve_nodes(to, &[])?;
                    (self.resolve_nodes(from, &b)?, b)
                }
            };
            for (x, y) in a
                .iter()
                .flat_map(|x| b.iter().map(move |y| (x, y)))
                .filter(|(x, y)| x != y)
            {
                links.insert((x.clone(), y.clone()));
                if between.both_ways {
                    links.insert((y.clone(), x.clone()));
                }
            }
        }
        Ok(links)
    }

    fn links_isolating_nodes(
        &mut self,
        nodes: &NodeTarget,
        params: &Params,
    ) -> Result<BTreeSet<(String, String)>, ResolveError> {
        let mut group = self.resolve_nodes(nodes, &[])?;
        let mut links = BTreeSet::new();
        if let NodeTarget::Zone(_, zones) = nodes {
            // A client that is in a zone is partitioned with it.
            let outside = zones.values().flatten();
            let outside = outside.filter(|it| !group.contains(it) && self.roster.has_node(it));
            insert_both_directions(&mut links, &group, &Vec::from_iter(outside.cloned()));
            group.retain(|node| is_system_node(self.roster, node));
        }
        let rest = self
            .roster
            .servers
            .iter()
            .filter(|&server| !group.contains(server));
        let rest: Vec<String> = rest.cloned().collect();
        insert_both_directions(&mut links, &group, &rest);
        let others = self
            .roster
            .non_server_nodes_with_roles()
            .map(|(node, _)| node.clone());
        let others: Vec<String> = others.filter(|node| !group.contains(node)).collect();
        insert_both_directions(&mut links, &group, &others);
        // The protected resource talks to clients, not to servers.
        let (mut resources, mut clients) = (group.clone(), self.roster.clients.clone());
        resources.retain(|name| self.roster.others.contains(name));
        clients.retain(|name| !group.contains(name));
        insert_both_directions(&mut links, &resources, &clients);
        if group.iter().all(|name| self.roster.is_server(name)) {
            let mut sides = [group, rest];
            sides.sort_by_key(Vec::len);
            self.restrict_clients_to_side(&mut links, &sides, params);
        }
        Ok(links)
    }

    fn links_blocked_by_shape(
        &mut self,
        shape: Shape,
        params: &Params,
    ) -> Result<BTreeSet<(String, String)>, ResolveError> {
        let first = central_node_of_shape(shape, params, self.roster);
        let order = self.shuffled_servers(first.as_ref())?;
        let Partition { links, sides } = match shape {
            Shape::Halves => shapes::split_in_halves(&order),
            Shape::Isolate => shapes::isolate_first_server(&order),
            Shape::MajorityRing => shapes::majority_ring(&order),
            Shape::Hub => shapes::keep_only_links_of_first_server(&order),
            Shape::Bridge => shapes::split_with_bridge(&order),
            Shape::Partial => shapes::disconnect_first_two_servers(&order),
            Shape::OneWay if is_direction_outbound(params) => {
                shapes::block_links_from_first_server(&order)
            }
            Shape::OneWay => shapes::block_links_to_first_server(&order),
            Shape::LeaderMinority => shapes::split_off_minority(&order),
        };
        let name = |at: usize| self.roster.servers[at].clone();
        let mut links = links.into_iter().map(|(a, b)| (name(a), name(b))).collect();
        if let Some(sides) = sides {
            let sides = sides.map(|side| side.into_iter().map(name).collect());
            self.restrict_clients_to_side(&mut links, &sides, params);
        }
        Ok(links)
    }

    /// The server indices in random order, except that `first` comes first.
    fn shuffled_servers(&mut self, first: Option<&NodeTarget>) -> Result<Vec<usize>, ResolveError> {
        let first = first
            .map(|target| self.resolve_nodes(target, &[]))
            .transpose()?
            .unwrap_or_default();
        let all: Vec<usize> = (0..self.roster.servers.len()).collect();
        let mut order = self.dice.shuffled(&all);
        order.sort_by_key(|&at| !first.contains(&self.roster.servers[at]));
        Ok(order)
    }

    fn restrict_clients_to_side(
        &self,
        links: &mut BTreeSet<(String, String)>,
        [small, large]: &[Vec<String>; 2],
        params: &Params,
    ) {
        match side_reachable_by_clients(params) {
            Side::Both => {}
            Side::Minority => insert_both_directions(links, &self.roster.clients, large),
            Side::Majority => insert_both_directions(links, &self.roster.clients, small),
        }
    }
}

fn insert_both_directions(links: &mut BTreeSet<(String, String)>, a: &[String], b: &[String]) {
    for x in a {
        for y in b.iter().filter(|&y| y != x) {
            links.insert((x.clone(), y.clone()));
            links.insert((y.clone(), x.clone()));
        }
    }
}

/// Formats links as a target: `n1-n2,n3>n1`.
pub(crate) fn format_links(links: &BTreeSet<(String, String)>) -> String {
    let mut text = Vec::new();
    for (a, b) in links {
        let back = links.contains(&(b.clone(), a.clone()));
        match (back, a < b) {
            (true, true) => text.push(format!("{a}-{b}")),
            (true, false) => {}
            (false, _) => text.push(format!("{a}>{b}")),
        }
    }
    text.join(",")
}

impl fmt::Display for ResolvedTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ResolvedTarget::Nodes(nodes) => f.write_str(&nodes.join(",")),
            ResolvedTarget::Links(links) => f.write_str(&format_links(links)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;
    use crate::faults::{declared, find};

    fn needs_leader_and_holder(fault: &str, target: &str, params: Value) -> (bool, bool) {
        let roster = Roster::with_size(3, 1);
        let fault = find(fault).unwrap();
        let given: BTreeMap<String, Value> = serde_json::from_value(params).unwrap();
        let params = Params::resolve(&declared(fault), given).unwrap();
        let target = Target::parse(
            target,
            fault.target_kind(),
            fault.name(),
            &roster,
            &Zones::new(),
        )
        .unwrap();
        let RequiredRoles { leader, holder, .. } = roles_to_look_up(&target, &params, &roster);
        (leader, holder)
    }

    #[test]
    fn group_targets_select_replicas_of_their_group() {
        let roster = Roster::with_size(5, 0);
        let group = ConsensusGroup {
            leader: Some("n2".to_owned()),
            replicas: vec!["n2".to_owned(), "n4".to_owned()],
        };
        let now = ClusterState {
            leader: Some("n1".to_owned()),
            groups: [("range-1".to_owned(), group)].into(),
            ..ClusterState::default()
        };
        for (fault, text, expected) in [
            ("kill", "leader of range-1", "n2"),
            ("kill", "follower of range-1", "n4"),
            (
                "cut",
                "leader-follower 2,follower 2-follower 4",
                "n1-n3,n3-n5",
            ),
            ("kill", "followers", "n2,n3,n4,n5"),
            ("cut", "leader of range-1-n5", "n2-n5"),
            ("cut", "leader of range-1-follower of range-1", "n2-n4"),
            (
                "kill",
                "leader of range-2",
                "unknown group `range-2`; did you mean `range-1`?",
            ),
        ] {
            let fault = find(fault).unwrap();
            let params = Params::resolve(&declared(fault), []).unwrap();
            let target = Target::parse(
                text,
                fault.target_kind(),
                fault.name(),
                &roster,
                &Zones::new(),
            )
            .unwrap();
            assert_eq!(target.to_string(), text);
            let mut dice = random::Seed::new(1).dice("test");
            let found = resolve_target(&target, &params, &roster, &now, &mut dice);
            assert_eq!(
                found.map_or_else(|error| error.to_string(), |resolved| resolved.to_string()),
                expected
            );
        }
    }

    #[test]
    fn only_the_roles_that_a_target_needs_are_looked_up() {
        let check = |fault, targets: &[&str], expected| {
            for target in targets {
                let needs = needs_leader_and_holder(fault, target, json!({}));
                assert_eq!(needs, expected, "{target}");
            }
        };
        let nodes = ["n1", "one", "minority", "all", "clients"];
        check("freeze", &nodes, (false, false));
        check(
            "cut",
            &["halves", "majority-ring", "bridge"],
            (false, false),
        );
        check("cut", &["n1-n2", "flapping n1>n2", "n1,n2"], (false, false));
        let shapes = ["isolate", "partial", "one-way", "leader-minority"];
        check("cut", &shapes, (true, false));
        check(
            "cut",
            &["n1-leader", "follower", "followers"],
            (true, false),
        );
        check("cut", &["holder>leader"], (true, true));
        check("kill", &["holder"], (false, true));
        let named = needs_leader_and_holder("cut", "isolate", json!({ "node": "n2" }));
        assert_eq!(named, (false, false));
    }
}
