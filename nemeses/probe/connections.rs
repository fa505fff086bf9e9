//! Verifies network faults with TCP connections to the system's own ports.
//!
//! A connection needs both directions of a link, so it shows a fault on either. The drop counters
//! tell that the fault stopped it, and not a policy or a busy server. A link between nodes that
//! cannot connect to each other is not probed; the system cannot use it either.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::{Error, LinkPolicy};
use futures_util::future::try_join_all;
use serde_json::json;

use super::{ARRIVAL_TIMEOUT, ExpectedState, Link, format_count_and_noun, link_name};
use crate::evidence::{Evidence, Proof};
use crate::installed::ClusterChanges;

/// A connection that takes longer has lost a packet.
const UNIMPAIRED_WITHIN: Duration = Duration::from_millis(300);
/// The number of connections at once on a lossy link.
const BATCH: u32 = 8;

/// A connection that passes a link of the fault in one direction or the other.
pub(super) struct Connection {
    from: String,
    to: String,
    port: u16,
    /// The policies of its first packet and of the reply.
    policies: [LinkPolicy; 2],
}

impl Connection {
    fn name(&self) -> String {
        let link = link_name(&(self.from.clone(), self.to.clone()));
        format!("{link} on port {}", self.port)
    }

    /// Whether the server's host answered in time, and the number of packets that were dropped
    /// between the two nodes meanwhile.
    async fn attempt(
        &self,
        installed: &ClusterChanges,
        within: Duration,
        count: u32,
    ) -> Result<(bool, u64), Error> {
        let access = &installed.access;
        let nodes = access.nodes();
        let index = |name: &String| nodes.iter().position(|node| node == name);
        let ends = index(&self.from).zip(index(&self.to));
        let (from, to) = ends.ok_or_else(|| Error::UnknownNode(self.name()))?;
        let dropped = async || {
            let drops = access.drops().await?;
            Ok::<_, Error>(drops.at(from, to) + drops.at(to, from))
        };
        let before = dropped().await?;
        let attempts =
            (0..count).map(|_| access.is_answered(&self.from, &self.to, self.port, within));
        let is_answered = try_join_all(attempts).await?.contains(&true);
        Ok((is_answered, dropped().await?.saturating_sub(before)))
    }

    /// Whether a fault that is still in place hides the expected state.
    fn is_masked(&self, expected: ExpectedState) -> bool {
        match expected {
            ExpectedState::Cut => false,
            ExpectedState::Healed => self.policies != [LinkPolicy::CLEAR; 2],
            _ => self.policies.iter().any(|policy| policy.drop),
        }
    }

    /// What contradicts the expected state, if anything does.
    async fn contradiction(
        &self,
        installed: &ClusterChanges,
        expected: ExpectedState,
    ) -> Result<Option<&'static str>, Error> {
        Ok(match expected {
            ExpectedState::Cut => match self.attempt(installed, UNIMPAIRED_WITHIN, 1).await? {
                (true, _) => Some("a connection still passed"),
                (false, 0) => Some("the network dropped no packet of a connection"),
                (false, _) => None,
            },
            ExpectedState::Lossy(loss) => {
                // With so many connections the chance that none loses a packet is below 1 in 10^8.
                for _ in 0..((20.0 / loss.max(0.01)).ceil() as u32).div_ceil(BATCH) {
                    if self.attempt(installed, UNIMPAIRED_WITHIN, BATCH).await?.1 > 0 {
                        return Ok(None);
                    }
                }
                Some("no connection lost a packet")
            }
            ExpectedState::Slow(least) => {
                let delay = |policy: &LinkPolicy| policy.delay + policy.jitter;
                let longest = self.policies.iter().map(delay).sum::<Duration>() + ARRIVAL_TIMEOUT;
                let (is_fast, _) = self.attempt(installed, least / 2, 1).await?;
                match (is_fast, self.attempt(installed, longest, BATCH).await?.0) {
                    (true, _) => Some("a connection was not delayed"),
                    (false, false) => Some("no connection passed"),
                    (false, true) => None,
                }
            }
            // A paused server with a full backlog does not answer either.
            ExpectedState::Healed => match self.attempt(installed, ARRIVAL_TIMEOUT, 1).await? {
                (false, 1..) => Some("the network still drops a connection"),
                _ => None,
            },
            ExpectedState::Shows(_) => Some("only datagrams show this fault, and none pass"),
            ExpectedState::Unaffected => None,
        })
    }
}

/// The connections with which these links can be probed, on this port or on one of the system's.
pub(super) async fn across(
    installed: &ClusterChanges,
    links: &BTreeSet<Link>,
    port: Option<u16>,
) -> Result<Vec<Connection>, Error> {
    let Some(routes) = installed.access.routes() else {
        return Ok(Vec::new());
    };
    let mut connections = Vec::new();
    for (from, to) in BTreeSet::from_iter(links.iter().flat_map(|(a, b)| [(a, b), (b, a)])) {
        if let Some(port) = routes.port(from, to, port) {
            let matrix = installed.snapshot_link_policies(Some(port)).await?.matrix;
            connections.push(Connection {
                policies: [*matrix.get(from, to)?, *matrix.get(to, from)?],
                from: from.clone(),
                to: to.clone(),
                port,
            });
        }
    }
    Ok(connections)
}

/// Probes with these connections for the expected state.
pub(super) async fn verify(
    installed: &ClusterChanges,
    mut connections: Vec<Connection>,
    expected: ExpectedState,
) -> Result<Proof, Error> {
    connections.retain(|it| !it.is_masked(expected));
    if matches!(expected, ExpectedState::Unaffected) || connections.is_empty() {
        return Ok(if expected.is_absence_of_fault() {
            Ok(Evidence::says("not probed".to_owned()))
        } else {
            Err(Evidence::says(
                "its links pass neither UDP port 7 nor a connection to the system's ports"
                    .to_owned(),
            ))
        });
    }
    let facts = json!({ "connections": Vec::from_iter(connections.iter().map(Connection::name)) });
    let found = connections
        .iter()
        .map(|it| it.contradiction(installed, expected));
    for (connection, found) in connections.iter().zip(try_join_all(found).await?) {
        if let Some(what) = found {
            let says = format!("{what}: {}", connection.name());
            return Ok(Err(Evidence::new(says, facts)));
        }
    }
    let ports = BTreeSet::from_iter(connections.iter().map(|it| it.port.to_string()));
    let says = format!(
        "{} to port {} {}",
        format_count_and_noun(connections.len(), "connection"),
        Vec::from_iter(ports).join(", "),
        match expected {
            ExpectedState::Cut => "timed out",
            ExpectedState::Lossy(_) => "lost packets",
            ExpectedState::Slow(_) => "took longer",
            _ => "lost no packet",
        }
    );
    Ok(Ok(Evidence::new(says, facts)))
}
