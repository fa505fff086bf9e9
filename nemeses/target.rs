//! The target grammar, and validation of targets before a run.
//!
//! ```text
//! nodes   leader | follower | one | minority | majority | all | holder | clients | n1 | n1,n3
//!         waiter | one of clients | follower NUMBER
//!         ROLE | one of ROLE | minority of ROLE | majority of ROLE
//!         leader of GROUP | follower of GROUP
//!         zone NAME | leader's zone | one zone
//! links   a>b (one way) | a-b (both ways), a and b being nodes as above: n1>n2, leader-n1
//!         halves | isolate | majority-ring | bridge | partial | one-way | leader-minority | hub
//!         between zones | all-all
//!         nodes as above: they are cut from the rest
//!         flapping, alone or before any of these: flapping halves
//! ```
//!
//! Targets are parsed in `target/parse.rs`, and resolved at injection time, in `resolve.rs`.

mod parse;

use std::collections::BTreeMap;
use std::fmt;

/// The nodes of each zone, by its name.
pub type Zones = BTreeMap<String, Vec<String>>;

const ZONE: &str = "zone ";
const LEADERS_ZONE: &str = "leader's zone";
const ONE_ZONE: &str = "one zone";

/// A selector of one zone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WhichZone {
    Named(String),
    OfLeader,
    Any,
}

/// A selector of nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NodeTarget {
    Leader,
    Follower,
    Followers,
    /// The follower with this number, from 1, in the order of the servers.
    NthFollower(usize),
    One,
    Minority,
    Majority,
    All,
    Holder,
    /// A client, or a replica of an observed application, that waits for a lock.
    Waiter,
    Clients,
    OneClient,
    /// The nodes on which the trigger event occurred.
    Trigger,
    Named(Vec<String>),
    /// One, a minority, a majority or all of the nodes that have the named role.
    OfRole(Box<NodeTarget>, String),
    /// The leader of the named consensus group.
    LeaderOf(String),
    /// A follower in the named consensus group.
    FollowerOf(String),
    /// The nodes of one of these zones.
    Zone(WhichZone, Zones),
}

/// A selector of links.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LinkTarget {
    /// The links between pairs of node selectors.
    Between(Vec<Between>),
    /// The links between these nodes and all others.
    Apart(NodeTarget),
    /// A named partition of the servers.
    Shape(Shape),
}

/// The links from one group of nodes to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Between {
    pub(crate) from: NodeTarget,
    pub(crate) to: NodeTarget,
    pub(crate) both_ways: bool,
}

/// A named shape of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Halves,
    Isolate,
    MajorityRing,
    Bridge,
    Partial,
    OneWay,
    LeaderMinority,
    Hub,
}

/// The parsed target of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Nodes(NodeTarget),
    Links { links: LinkTarget, flapping: bool },
}

/// The kind of target that a fault accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetKind {
    /// The fault targets nodes.
    Nodes,
    /// Links between nodes, without flapping.
    Links,
    /// Links, optionally flapping.
    FlappingLinks,
}

/// The nodes of a cluster by role, as known before the run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// The server nodes.
    pub servers: Vec<String>,
    /// The client nodes.
    pub clients: Vec<String>,
    /// The remaining nodes: the protected resource, and nodes of other roles such as `db1`.
    pub others: Vec<String>,
}

impl Roster {
    /// Every node's name.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let all = self.servers.iter().chain(&self.clients).chain(&self.others);
        all.map(String::as_str)
    }

    /// The nodes of the system's non-server roles, each with its role.
    pub(crate) fn non_server_nodes_with_roles(&self) -> impl Iterator<Item = (&String, &str)> {
        let nodes = self.others.iter().filter(|node| *node != "vault");
        nodes.map(|node| (node, node.trim_end_matches(|c: char| c.is_ascii_digit())))
    }

    /// A roster whose `servers` are the nodes of this role.
    pub(crate) fn restricted_to_role(&self, role: &str) -> Roster {
        let nodes = self
            .non_server_nodes_with_roles()
            .filter(|(_, other)| *other == role);
        Roster {
            servers: nodes.map(|(node, _)| node.clone()).collect(),
            ..Roster::default()
        }
    }

    pub(crate) fn has_node(&self, name: &str) -> bool {
        self.names().any(|known| known == name)
    }

    pub(crate) fn is_server(&self, name: &str) -> bool {
        self.servers.iter().any(|server| server == name)
    }
}

static ROLES: [(&str, NodeTarget); 12] = [
    ("leader", NodeTarget::Leader),
    ("follower", NodeTarget::Follower),
    ("followers", NodeTarget::Followers),
    ("one", NodeTarget::One),
    ("minority", NodeTarget::Minority),
    ("majority", NodeTarget::Majority),
    ("all", NodeTarget::All),
    ("holder", NodeTarget::Holder),
    ("waiter", NodeTarget::Waiter),
    ("clients", NodeTarget::Clients),
    ("one of clients", NodeTarget::OneClient),
    ("trigger", NodeTarget::Trigger),
];

/// Each shape with its name and description, for the parser and the documentation.
pub(crate) static SHAPES: [(&str, Shape, &str); 8] = [
    (
        "halves",
        Shape::Halves,
        "the servers are partitioned into two halves",
    ),
    (
        "isolate",
        Shape::Isolate,
        "one server (`node`, by default the leader) reaches no other",
    ),
    (
        "majority-ring",
        Shape::MajorityRing,
        "every server reaches a different majority",
    ),
    (
        "bridge",
        Shape::Bridge,
        "two halves reach each other only through one server (`node`, by default any)",
    ),
    (
        "partial",
        Shape::Partial,
        "one link is cut: a server and `node` (by default the leader) cannot reach each other, \
         both reach the others",
    ),
    (
        "one-way",
        Shape::OneWay,
        "`node` (by default the leader) receives nothing from other servers, or with \
         `direction = \"from\"` they receive nothing from it; the reverse path works",
    ),
    (
        "leader-minority",
        Shape::LeaderMinority,
        "the leader is on the smaller side of a partition",
    ),
    (
        "hub",
        Shape::Hub,
        "one server (`node`, by default a follower) reaches all others, and they reach only it",
    ),
];

/// Each node selector with its description, for the documentation.
pub(crate) static ROLE_DOCS: [(&str, &str); 18] = [
    (
        "leader",
        "the leader according to most servers at injection time",
    ),
    (
        "follower",
        "a server other than the leader; if `status` tells them apart, one whose loss costs most: a `synchronous` one, a voter, or one with the greatest weight",
    ),
    ("followers", "all servers except the leader"),
    (
        "`follower 2`",
        "the second follower in the order of the servers; unlike `follower`, it is the same server in every link of a target",
    ),
    (
        "`leader of s1`, `follower of s1`",
        "the leader, or a follower, of the [consensus group](systems.md#consensus-groups) `s1`",
    ),
    ("one", "any one server"),
    ("minority", "the largest minority of servers"),
    ("majority", "the smallest majority of servers"),
    ("all", "all servers"),
    (
        "holder",
        "a client node that holds a lock, preferably one that another client is waiting for; the fault begins as the holder starts a write. In an [observed application](applications.md), the node that most recently took the lock",
    ),
    (
        "waiter",
        "a client node that has asked for a lock while another holds it. In an observed application, a server other than the holder",
    ),
    (
        "vault",
        "the protected resource, the store that lock holders write to; a network fault separates it from the clients",
    ),
    ("clients", "all client nodes"),
    ("`one of clients`", "any one client node"),
    (
        "trigger",
        "the node of the event that [triggered](#triggers) the fault: the new leader, the client that got the lock, the server that wrote the log line, or the nodes of the fault that started or ended",
    ),
    (
        "`db`, `one of db`, `minority of db`, `majority of db`",
        "all or some nodes of the system's role `db`",
    ),
    (
        "`zone a`, `leader's zone`, `one zone`",
        "the nodes of a [zone](zones.md); the link target `between zones` selects all links from one to another",
    ),
    ("`n1`, `n1,n3`", "nodes by name"),
];

/// The prefix that makes a link target intermittent.
const FLAPPING: &str = "flapping";

/// Why a target can never match in a cluster.
#[derive(Debug, thiserror::Error)]
enum NoMatchError {
    #[error(
        "expected at least {least} servers, found {found}; raise `nodes`, or partition a server from its clients with `clients-n1`"
    )]
    TooFewServers { least: usize, found: usize },
    #[error("there are no client nodes")]
    NoClients,
    #[error("expected at least 2 client nodes, found 1")]
    OnlyOneClient,
    #[error(
        "there is no other server to partition these nodes from; `all-all` selects the links \
         between all servers"
    )]
    NoOtherServer,
    #[error("both ends are the same")]
    SameEnds,
}

impl Target {
    /// Checks that the cluster has enough nodes for this target to ever match.
    fn check_enough_nodes(&self, roster: &Roster) -> Result<(), NoMatchError> {
        match self {
            Target::Nodes(nodes) => nodes.check_enough_nodes(roster),
            Target::Links {
                links: LinkTarget::Shape(shape),
                ..
            } => shape.check_enough_nodes(roster),
            Target::Links {
                links: LinkTarget::Apart(nodes),
                ..
            } => {
                nodes.check_enough_nodes(roster)?;
                if roster.non_server_nodes_with_roles().next().is_some() {
                    return Ok(());
                }
                if *nodes == NodeTarget::All {
                    return Err(NoMatchError::NoOtherServer);
                }
                if nodes.selects_only_servers(roster) {
                    require_servers(roster, 2)
                } else {
                    Ok(())
                }
            }
            Target::Links {
                links: LinkTarget::Between(list),
                ..
            } => list.iter().try_for_each(|between| {
                between.from.check_enough_nodes(roster)?;
                between.to.check_enough_nodes(roster)?;
                match between.from {
                    NodeTarget::One | NodeTarget::Follower | NodeTarget::FollowerOf(_) => Ok(()),
                    NodeTarget::Zone(WhichZone::Any, _) => Ok(()),
                    NodeTarget::All if between.to == NodeTarget::All => require_servers(roster, 2),
                    NodeTarget::OfRole(..) if between.from.selects_one_node() => Ok(()),
                    _ if between.from != between.to => Ok(()),
                    _ => Err(NoMatchError::SameEnds),
                }
            }),
        }
    }
}

impl NodeTarget {
    /// Whether the selector always resolves to a single node.
    pub(crate) fn selects_one_node(&self) -> bool {
        match self {
            NodeTarget::Leader
            | NodeTarget::Follower
            | NodeTarget::NthFollower(_)
            | NodeTarget::LeaderOf(_)
            | NodeTarget::FollowerOf(_)
            | NodeTarget::One
            | NodeTarget::Holder
            | NodeTarget::Waiter
            | NodeTarget::OneClient
            | NodeTarget::Trigger => true,
            NodeTarget::Named(names) => names.len() == 1,
            NodeTarget::OfRole(part, _) => part.selects_one_node(),
            NodeTarget::Followers
            | NodeTarget::Minority
            | NodeTarget::Majority
            | NodeTarget::All
            | NodeTarget::Clients
            | NodeTarget::Zone(..) => false,
        }
    }

    /// Whether the selector resolves only to servers.
    pub(crate) fn selects_only_servers(&self, roster: &Roster) -> bool {
        match self {
            NodeTarget::Holder
            | NodeTarget::Waiter
            | NodeTarget::Clients
            | NodeTarget::OneClient
            | NodeTarget::OfRole(..) => false,
            NodeTarget::Named(names) => names.iter().all(|name| roster.is_server(name)),
            _ => true,
        }
    }

    fn check_enough_nodes(&self, roster: &Roster) -> Result<(), NoMatchError> {
        match self {
            NodeTarget::Leader
            | NodeTarget::LeaderOf(_)
            | NodeTarget::One
            | NodeTarget::Majority
            | NodeTarget::All => require_servers(roster, 1),
            NodeTarget::Follower | NodeTarget::Followers | NodeTarget::FollowerOf(_) => {
                require_servers(roster, 2)
            }
            NodeTarget::NthFollower(number) => require_servers(roster, number + 1),
            NodeTarget::Minority => require_servers(roster, 3),
            NodeTarget::OfRole(part, role) => {
                part.check_enough_nodes(&roster.restricted_to_role(role))
            }
            // Without clients, the holders are the replicas of an observed application.
            NodeTarget::Holder if roster.clients.is_empty() && roster.others.is_empty() => {
                require_servers(roster, 2)
            }
            NodeTarget::Waiter if roster.clients.is_empty() => require_servers(roster, 2),
            NodeTarget::Waiter if roster.clients.len() == 1 => Err(NoMatchError::OnlyOneClient),
            NodeTarget::Clients | NodeTarget::OneClient if roster.clients.is_empty() => {
                Err(NoMatchError::NoClients)
            }
            NodeTarget::Holder
            | NodeTarget::Waiter
            | NodeTarget::Clients
            | NodeTarget::OneClient
            | NodeTarget::Trigger
            | NodeTarget::Zone(..)
            | NodeTarget::Named(_) => Ok(()),
        }
    }
}

impl Shape {
    fn check_enough_nodes(self, roster: &Roster) -> Result<(), NoMatchError> {
        let least = match self {
            Shape::Halves | Shape::Isolate | Shape::Partial | Shape::OneWay => 2,
            Shape::MajorityRing | Shape::Bridge | Shape::LeaderMinority | Shape::Hub => 3,
        };
        require_servers(roster, least)
    }

    /// Whether the shape splits the servers into two sides, to which clients can be restricted.
    pub(crate) fn splits_into_two_sides(self) -> bool {
        match self {
            Shape::Halves | Shape::Isolate | Shape::LeaderMinority => true,
            Shape::MajorityRing | Shape::Bridge | Shape::Partial | Shape::OneWay | Shape::Hub => {
                false
            }
        }
    }

    /// Whether the shape has a central server that the parameter `node` can select.
    pub(crate) fn has_central_node(self) -> bool {
        match self {
            Shape::Isolate | Shape::Bridge | Shape::Partial | Shape::OneWay | Shape::Hub => true,
            Shape::Halves | Shape::MajorityRing | Shape::LeaderMinority => false,
        }
    }

    pub(crate) fn is_one_way(self) -> bool {
        self == Shape::OneWay
    }

    fn name(self) -> &'static str {
        let entry = SHAPES.iter().find(|(_, shape, _)| *shape == self);
        entry.map_or("", |(name, ..)| name)
    }
}

fn require_servers(roster: &Roster, least: usize) -> Result<(), NoMatchError> {
    match roster.servers.len() {
        found if found < least => Err(NoMatchError::TooFewServers { least, found }),
        _ => Ok(()),
    }
}

impl fmt::Display for NodeTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeTarget::Named(names) => f.write_str(&names.join(",")),
            NodeTarget::OfRole(part, role) => write!(f, "{part} of {role}"),
            NodeTarget::NthFollower(number) => write!(f, "follower {number}"),
            NodeTarget::LeaderOf(group) => write!(f, "leader of {group}"),
            NodeTarget::FollowerOf(group) => write!(f, "follower of {group}"),
            NodeTarget::Zone(WhichZone::Named(name), _) => write!(f, "{ZONE}{name}"),
            NodeTarget::Zone(WhichZone::OfLeader, _) => f.write_str(LEADERS_ZONE),
            NodeTarget::Zone(WhichZone::Any, _) => f.write_str(ONE_ZONE),
            _ => {
                let word = ROLES.iter().find(|(_, role)| role == self);
                f.write_str(word.map_or("", |(word, _)| word))
            }
        }
    }
}

impl fmt::Display for LinkTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkTarget::Shape(shape) => f.write_str(shape.name()),
            LinkTarget::Apart(nodes) => nodes.fmt(f),
            LinkTarget::Between(list) => {
                for (at, link) in list.iter().enumerate() {
                    let comma = if at > 0 { "," } else { "" };
                    let sign = if link.both_ways { '-' } else { '>' };
                    write!(f, "{comma}{}{sign}{}", link.from, link.to)?;
                }
                Ok(())
            }
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Nodes(nodes) => nodes.fmt(f),
            Target::Links { links, flapping } if *flapping => write!(f, "{FLAPPING} {links}"),
            Target::Links { links, .. } => links.fmt(f),
        }
    }
}

#[cfg(test)]
impl Roster {
    /// A roster of the servers `n1..` and the clients `c1..`.
    pub(crate) fn with_size(servers: usize, clients: usize) -> Roster {
        Roster {
            servers: (1..=servers).map(|at| format!("n{at}")).collect(),
            clients: (1..=clients).map(|at| format!("c{at}")).collect(),
            others: Vec::new(),
        }
    }
}
