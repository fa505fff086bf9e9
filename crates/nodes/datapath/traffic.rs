//! Counts of the frames that the system under test sent, and of what link policies did to them.
//! Probes between agents are not included.

use serde::{Deserialize, Serialize};

use crate::links::LinkPolicy;
use crate::ports::Ports;

/// Counts of the frames that one link's policies affected, for one set of ports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PolicyCounts {
    pub cut: u64,
    /// Frames that no partition dropped, and to which the other impairments therefore applied.
    pub exposed: u64,
    pub lost: u64,
    pub duplicated: u64,
    pub reordered: u64,
}

/// Frame counts of the system under test on one directed link, since the cluster was created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTraffic {
    pub(crate) sent: u64,
    #[serde(default)]
    pub(crate) packets: u64,
    by_ports: Vec<(Ports, PolicyCounts)>,
}

impl LinkTraffic {
    /// The number of frames sent, including dropped ones.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// How many of those were TCP or UDP packets, as opposed to ARP or ICMP.
    #[must_use]
    pub fn packets(&self) -> u64 {
        self.packets
    }

    /// The number of frames to which a policy of this kind, on these ports, applied.
    #[must_use]
    pub fn exposed(&self, policy: &LinkPolicy) -> u64 {
        let counts = self.counts_for(policy.ports);
        if policy.drop {
            counts.cut
        } else {
            counts.exposed
        }
    }

    /// How many frames a policy of this kind, on these ports, dropped, delayed or duplicated.
    #[must_use]
    pub fn affected(&self, policy: &LinkPolicy) -> u64 {
        let counts = self.counts_for(policy.ports);
        let by_chance = [
            (policy.loss, counts.lost),
            (policy.duplicate, counts.duplicated),
            (policy.reorder, counts.reordered),
        ];
        let used = by_chance.into_iter().find(|&(chance, _)| chance > 0.0);
        used.map_or(self.exposed(policy), |(_, frames)| frames)
    }

    fn counts_for(&self, ports: Ports) -> PolicyCounts {
        let found = self.by_ports.iter().find(|(other, _)| *other == ports);
        found.map(|&(_, counts)| counts).unwrap_or_default()
    }

    pub(crate) fn counts_for_mut(&mut self, ports: Ports) -> &mut PolicyCounts {
        let found = self.by_ports.iter().position(|(other, _)| *other == ports);
        let at = found.unwrap_or_else(|| {
            self.by_ports.push((ports, PolicyCounts::default()));
            self.by_ports.len() - 1
        });
        &mut self.by_ports[at].1
    }
}

/// Frame counts of the system under test on every directed link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub(crate) nodes: usize,
    pub(crate) links: Vec<LinkTraffic>,
}

impl Traffic {
    /// The frames from one node to another, by index.
    ///
    /// # Panics
    /// When an index is out of range.
    #[must_use]
    pub fn at(&self, from: usize, to: usize) -> &LinkTraffic {
        &self.links[from * self.nodes + to]
    }
}
