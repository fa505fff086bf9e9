//! Policies and frame counters for directed links. The backend's fabric enforces the policies;
//! `network.rs` is the interface to it.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::ports::Ports;

/// The longest delay, and the widest jitter, that a link can have.
const DELAY_MAX: Duration = Duration::from_secs(3600);

/// The impairments of one directed link. Construct it with `..LinkPolicy::CLEAR`, because fields
/// may be added.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkPolicy {
    /// Drops all frames, including delayed ones that become due while this is set.
    pub drop: bool,
    /// The probability that a frame is lost, from 0 to 1. Each link has its own random generator,
    /// which is drawn from when a frame reaches the switch.
    pub loss: f64,
    /// The latency added to each frame. Lowering it also applies to frames in flight.
    pub delay: Duration,
    /// The delay varies uniformly by up to this much in either direction, never below zero. Frames
    /// keep their order on a link, so that a slow frame holds back the ones behind it.
    pub jitter: Duration,
    /// Each frame is delivered twice with this probability.
    pub duplicate: f64,
    /// Each frame is held back with this probability, while later frames overtake it.
    pub reorder: f64,
    /// How long a reordered frame is held back.
    pub reorder_delay: Duration,
    /// The bandwidth limit, headers included. Frames that would queue for over a second are dropped.
    pub bits_per_second: Option<NonZeroU64>,
    /// The policy applies only to frames from or to these ports.
    pub ports: Ports,
}

impl LinkPolicy {
    /// No impairment.
    pub const CLEAR: Self = Self {
        drop: false,
        loss: 0.0,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        duplicate: 0.0,
        reorder: 0.0,
        reorder_delay: Duration::ZERO,
        bits_per_second: None,
        ports: Ports::ALL,
    };

    /// A partition: all frames are dropped.
    pub const CUT: Self = Self {
        drop: true,
        ..Self::CLEAR
    };

    /// Combines two policies that apply to the same frame. The result has the ports of `self`.
    #[must_use]
    pub fn combined(&self, other: &Self) -> Self {
        let either = |a: f64, b: f64| 1.0 - (1.0 - a) * (1.0 - b);
        let limits = [self.bits_per_second, other.bits_per_second];
        Self {
            drop: self.drop || other.drop,
            loss: either(self.loss, other.loss),
            delay: self.delay + other.delay,
            jitter: self.jitter + other.jitter,
            duplicate: either(self.duplicate, other.duplicate),
            reorder: either(self.reorder, other.reorder),
            reorder_delay: self.reorder_delay.max(other.reorder_delay),
            bits_per_second: limits.into_iter().flatten().min(),
            ports: self.ports,
        }
    }

    /// Whether the policy needs the emulated switch, and so is unavailable on SSH hosts.
    #[must_use]
    pub fn needs_switch(&self) -> bool {
        let delays_ports = self.ports != Ports::ALL && !self.delay.max(self.jitter).is_zero();
        delays_ports || self.duplicate > 0.0 || self.reorder > 0.0 || self.bits_per_second.is_some()
    }

    /// Whether all probabilities and delays are in range.
    fn has_valid_parameters(&self) -> bool {
        let longest = self.delay.max(self.jitter).max(self.reorder_delay);
        let chances = [self.loss, self.duplicate, self.reorder];
        chances.iter().all(|chance| (0.0..=1.0).contains(chance)) && longest <= DELAY_MAX
    }
}

impl Default for LinkPolicy {
    fn default() -> Self {
        Self::CLEAR
    }
}

/// A policy for every directed link of a cluster, applied as a whole.
#[derive(Debug, Clone, PartialEq)]
pub struct LinkMatrix {
    names: Vec<String>,
    links: Vec<LinkPolicy>,
    /// Additional policies of a link, which apply to other ports than its main policy.
    layers: BTreeMap<(usize, usize), Vec<LinkPolicy>>,
}

impl LinkMatrix {
    /// A matrix without impairments for these nodes, in cluster order.
    #[must_use]
    pub fn clear(names: &[String]) -> Self {
        Self {
            names: names.to_vec(),
            links: vec![LinkPolicy::CLEAR; names.len() * names.len()],
            layers: BTreeMap::new(),
        }
    }

    /// The names of the nodes, in the order of the indices.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The index of a node.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn index(&self, name: &str) -> Result<usize, Error> {
        self.names
            .iter()
            .position(|known| known == name)
            .ok_or_else(|| Error::UnknownNode(name.to_owned()))
    }

    /// The policy from one node to another.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn get(&self, from: &str, to: &str) -> Result<&LinkPolicy, Error> {
        Ok(self.at(self.index(from)?, self.index(to)?))
    }

    /// Sets the policy from one node to another. The reverse direction is unchanged.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn set(&mut self, from: &str, to: &str, policy: LinkPolicy) -> Result<&mut Self, Error> {
        let (from, to) = (self.index(from)?, self.index(to)?);
        *self.at_mut(from, to) = policy;
        self.layers.remove(&(from, to));
        Ok(self)
    }

    /// Adds a policy to a link. A policy that is limited to ports is stored separately: it appears
    /// in [`LinkMatrix::on_port`], not in [`LinkMatrix::get`].
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn add(&mut self, from: &str, to: &str, policy: LinkPolicy) -> Result<&mut Self, Error> {
        let (from, to) = (self.index(from)?, self.index(to)?);
        let main = self.at_mut(from, to);
        if main.ports == policy.ports {
            *main = main.combined(&policy);
        } else {
            self.layers.entry((from, to)).or_default().push(policy);
        }
        Ok(self)
    }

    /// The combined policies for traffic on a port; with `None`, on ports that no policy lists.
    #[must_use]
    pub fn on_port(&self, port: Option<u16>) -> LinkMatrix {
        let (mut matrix, n) = (LinkMatrix::clear(&self.names), self.names.len());
        for (at, link) in matrix.links.iter_mut().enumerate() {
            let policies = self.policies(at / n, at % n);
            for policy in policies.filter(|policy| policy.ports.selects(port.as_slice())) {
                *link = link.combined(&policy);
            }
        }
        matrix
    }

    /// All policies that impair a link.
    pub fn policies(&self, from: usize, to: usize) -> impl Iterator<Item = LinkPolicy> {
        let layers = self.layers.get(&(from, to)).into_iter().flatten();
        let all = std::iter::once(self.at(from, to)).chain(layers);
        all.copied().filter(|policy| *policy != LinkPolicy::CLEAR)
    }

    /// The policy from one node to another, by index.
    ///
    /// # Panics
    /// When an index is out of range.
    #[must_use]
    pub fn at(&self, from: usize, to: usize) -> &LinkPolicy {
        &self.links[from * self.names.len() + to]
    }

    /// The mutable policy from one node to another, by index.
    ///
    /// # Panics
    /// When an index is out of range.
    pub fn at_mut(&mut self, from: usize, to: usize) -> &mut LinkPolicy {
        &mut self.links[from * self.names.len() + to]
    }

    /// All impairing policies, with the source and destination indices of their links.
    pub fn impaired_links(&self) -> Result<Vec<(u16, u16, LinkPolicy)>, Error> {
        let n = self.names.len();
        let mut impaired = Vec::new();
        for (from, to) in (0..n * n).map(|at| (at / n, at % n)) {
            for policy in self.policies(from, to) {
                if !policy.has_valid_parameters() {
                    return Err(Error::Policy {
                        from: self.names[from].clone(),
                        to: self.names[to].clone(),
                    });
                }
                impaired.push((from as u16, to as u16, policy));
            }
        }
        Ok(impaired)
    }
}

/// The times at which a link matrix took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The `CLOCK_MONOTONIC` time from which the matrix applied to all links, in nanoseconds.
    pub at_ns: u64,
    /// When the matrix took effect on the first link: equal to `at_ns` with a switch, earlier if
    /// each host updates its own links.
    pub first_ns: u64,
    /// The number of matrices applied since the cluster was created, including this one.
    pub generation: u64,
}

/// The frame counters of one directed link. An offloaded TCP frame may be up to 64 KiB.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkCount {
    /// Frames delivered to the receiving node.
    pub delivered: u64,
    /// Frames dropped by a partition, packet loss or a bandwidth limit.
    pub dropped: u64,
    /// Delayed frames that are currently in flight.
    pub held: u64,
    /// Frames lost because the receiver's queue was full.
    pub overflowed: u64,
    /// The bytes of the delivered frames, including Ethernet headers.
    pub bytes: u64,
}

/// The counters of all directed links since the cluster was created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkCounters {
    nodes: usize,
    links: Vec<LinkCount>,
    /// Frames lost because a node sent them faster than the switch could read, by node.
    pub overruns: Vec<u64>,
    /// When the counters were read.
    pub at_ns: u64,
}

impl LinkCounters {
    pub fn new(nodes: usize) -> Self {
        Self {
            nodes,
            links: vec![LinkCount::default(); nodes * nodes],
            overruns: vec![0; nodes],
            at_ns: 0,
        }
    }

    /// The counters from one node to another, by index.
    ///
    /// # Panics
    /// When an index is out of range.
    #[must_use]
    pub fn at(&self, from: usize, to: usize) -> &LinkCount {
        &self.links[from * self.nodes + to]
    }

    pub fn at_mut(&mut self, from: usize, to: usize) -> &mut LinkCount {
        &mut self.links[from * self.nodes + to]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_node_matrix() -> LinkMatrix {
        LinkMatrix::clear(&["n1".to_owned(), "n2".to_owned(), "c1".to_owned()])
    }

    #[test]
    fn links_are_directed() {
        let mut matrix = three_node_matrix();
        matrix.set("n1", "c1", LinkPolicy::CUT).unwrap();
        assert!(matrix.get("n1", "c1").unwrap().drop);
        assert!(!matrix.get("c1", "n1").unwrap().drop);
        assert_eq!(
            matrix.impaired_links().unwrap(),
            vec![(0, 2, LinkPolicy::CUT)]
        );
    }

    #[test]
    fn unknown_nodes_and_impossible_policies_are_refused() {
        let mut matrix = three_node_matrix();
        assert!(matches!(
            matrix.set("n1", "n9", LinkPolicy::CUT),
            Err(Error::UnknownNode(name)) if name == "n9"
        ));
        matrix.at_mut(0, 1).loss = 1.5;
        let error = matrix.impaired_links().unwrap_err();
        assert!(error.to_string().contains("n1 > n2"));
    }
}
