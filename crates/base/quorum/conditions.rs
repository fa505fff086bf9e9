//! The state of every node and link under the effects that are active at one time.

use std::collections::{BTreeMap, BTreeSet};

use crate::effect::{Effect, Kind};

/// TCP's first retransmission timeout, which doubles with each retry.
const RETRANSMIT_NS: f64 = 200e6;

/// Why a node, a link or a quorum cannot be relied on, from the mildest cause to the gravest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Links are slow or lossy, but an election fits into its timeout.
    SlowLinks,
    /// A restarted node is not ready yet.
    Starting,
    /// No majority is fully connected, and the servers that reach one may be too far behind to win.
    PartialPartition,
    /// The other servers are a healthy quorum, but a degraded one may keep leading.
    DegradedLeader,
    /// A clock is skewed. Some systems deliberately stop when clocks disagree.
    Clock,
    /// A node lost synced data.
    Damaged,
    /// Some ports are cut, which may stop all work while heartbeats keep the leader in place.
    PortCut,
    /// A node may respond late, with errors or not at all.
    Degraded,
    /// Links flap, or are too slow or lossy for the timeouts.
    UnstableLinks,
    /// A fault declares that the whole cluster may be unavailable.
    Outage,
    /// A node is paused or killed, or a link is cut.
    Down,
}

/// A cause with the fault behind it. Of two `Option`s, the smaller one is the healthier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Impairment {
    /// What is wrong.
    pub cause: Cause,
    /// The fault's number in the plan.
    pub fault: Option<u64>,
}

/// The timeouts that links must meet, in nanoseconds. Any delay exceeds an unknown one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Timeouts {
    /// The shortest election timeout.
    pub election_ns: Option<u64>,
    /// How long a client waits.
    pub client_ns: Option<u64>,
}

impl Timeouts {
    /// The limits for these election timeouts and this operation timeout. A reply that takes longer
    /// than an election does not show whether there is a leader.
    pub fn new(shortest: Option<u64>, longest: Option<u64>, operation: Option<u64>) -> Timeouts {
        Timeouts {
            election_ns: shortest,
            client_ns: longest.min(operation),
        }
    }
}

/// Both directions between two nodes, because a request is useless without its reply.
#[derive(Debug, Clone, Copy, Default)]
struct Link {
    worst: Option<Impairment>,
    delay_ns: u64,
    loss: f64,
}

/// The combined effects of the faults that are active at one time.
#[derive(Debug, Clone, Default)]
pub struct Conditions {
    timeouts: Timeouts,
    nodes: BTreeMap<String, Option<Impairment>>,
    killed: BTreeSet<String>,
    /// By the lesser name, then the greater one.
    links: BTreeMap<String, BTreeMap<String, Link>>,
    pub(crate) changing: BTreeSet<String>,
    pub(crate) outage: Option<Impairment>,
}

impl Conditions {
    /// A cluster without faults.
    pub fn new(timeouts: Timeouts) -> Conditions {
        Conditions {
            timeouts,
            ..Conditions::default()
        }
    }

    /// A cluster in which only these nodes are down.
    pub fn without<'n>(nodes: impl IntoIterator<Item = &'n str>) -> Conditions {
        let mut conditions = Conditions::default();
        conditions.add(None, &Effect::on(Kind::Killed, nodes));
        conditions
    }

    /// Adds an effect of the fault with this number.
    pub fn add(&mut self, fault: Option<u64>, effect: &Effect) {
        let cause = match effect.kind {
            Kind::Cut if effect.flap_ns.is_some() => Cause::UnstableLinks,
            Kind::Cut if !effect.ports.is_empty() => Cause::PortCut,
            Kind::Paused | Kind::Killed | Kind::Cut => Cause::Down,
            // The system's demand is unknown, so any bandwidth limit may starve it.
            Kind::Impaired if effect.bits_per_second.is_some() => Cause::UnstableLinks,
            Kind::Impaired => Cause::SlowLinks,
            Kind::Starting => Cause::Starting,
            Kind::Degraded | Kind::Changing => Cause::Degraded,
            Kind::Damaged => Cause::Damaged,
            Kind::Clock => Cause::Clock,
            Kind::Outage => Cause::Outage,
        };
        let impairment = Some(Impairment { cause, fault });
        match effect.kind {
            Kind::Outage => self.outage = impairment,
            Kind::Killed => self.killed.extend(effect.nodes.iter().cloned()),
            Kind::Changing => self.changing.extend(effect.nodes.iter().cloned()),
            _ => {}
        }
        for node in &effect.nodes {
            let worst = self.nodes.entry(node.clone()).or_default();
            *worst = impairment.max(*worst);
        }
        for (from, to) in &effect.links {
            let links = self.links.entry(from.min(to).clone()).or_default();
            let link = links.entry(from.max(to).clone()).or_default();
            link.worst = impairment.max(link.worst);
            link.delay_ns = link.delay_ns.saturating_add(effect.delay_ns.unwrap_or(0));
            link.loss = 1.0 - (1.0 - link.loss) * (1.0 - effect.loss.unwrap_or(0.0));
        }
    }

    /// Whether no node or link is affected.
    pub fn is_intact(&self) -> bool {
        self.nodes.is_empty() && self.links.is_empty() && self.outage.is_none()
    }

    /// The gravest impairment of a node.
    pub fn node(&self, node: &str) -> Option<Impairment> {
        *self.nodes.get(node)?
    }

    /// Whether a node is neither paused nor killed.
    pub fn is_up(&self, node: &str) -> bool {
        self.node(node).is_none_or(|it| it.cause != Cause::Down)
    }

    /// Records that these nodes do not even refuse a connection, although they were killed.
    pub fn silence(&mut self, nodes: &[String]) {
        self.killed.retain(|node| !nodes.contains(node));
    }

    /// Whether a node refuses connections at once, unlike a paused one.
    pub fn is_killed(&self, node: &str) -> bool {
        self.killed.contains(node)
    }

    /// The impairment of the link between two nodes of the system.
    pub fn link(&self, a: &str, b: &str) -> Option<Impairment> {
        self.link_within(a, b, self.timeouts.election_ns)
    }

    /// The impairment of the link between a client and a server.
    pub fn client_link(&self, client: &str, server: &str) -> Option<Impairment> {
        self.link_within(client, server, self.timeouts.client_ns)
    }

    /// The longest delay that faults add to a round trip.
    pub fn delay_ns(&self, a: &str, b: &str) -> u64 {
        self.find_link(a, b).map_or(0, |link| link.delay_ns)
    }

    fn find_link(&self, a: &str, b: &str) -> Option<&Link> {
        self.links.get(a.min(b))?.get(a.max(b))
    }

    /// Two round trips must fit into the timeout: pre-vote and vote, or handshake and request.
    fn link_within(&self, a: &str, b: &str, timeout_ns: Option<u64>) -> Option<Impairment> {
        let link = self.find_link(a, b)?;
        // A geometric series: each retransmission takes twice as long, and is `loss` times as likely.
        let retransmission_ns = RETRANSMIT_NS * link.loss / (1.0 - 2.0 * link.loss);
        let needed_ns = 2.0 * (link.delay_ns as f64 + retransmission_ns);
        let mut worst = link.worst?;
        if link.loss >= 0.5 || needed_ns > timeout_ns.unwrap_or(0) as f64 {
            worst.cause = worst.cause.max(Cause::UnstableLinks);
        }
        Some(worst)
    }
}
