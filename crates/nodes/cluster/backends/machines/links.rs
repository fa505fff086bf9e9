//! Applies a link matrix across remote hosts. There is no central switch: the hosts update their
//! own links concurrently, and each reports when it did.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};

use super::overlay::{Overlay, UDP_PORT};
use crate::backend::Fabric;
use crate::clock::monotonic_ns;
use crate::error::Error;
use crate::links::{Applied, LinkCounters, LinkMatrix, LinkPolicy};
use crate::node::Node;
use crate::protocol::Request;
use crate::protocol::links::{LinkUpdate, NodeLink, NodeLinks};

/// The network of SSH hosts, whose agents each enforce their own links.
#[derive(Debug)]
pub(super) struct HostLinks {
    pub nodes: Vec<Node>,
    pub spared: BTreeSet<u16>,
    pub overlay: Overlay,
    pub generation: AtomicU64,
}

impl HostLinks {
    /// Refuses different policies for nodes that share an address because they are not isolated.
    fn require_distinct_addresses(&self, matrix: &LinkMatrix) -> Result<(), Error> {
        let n = self.nodes.len();
        let mut known = HashMap::new();
        for (from, to) in (0..n * n).map(|at| (at / n, at % n)) {
            let addrs = (self.nodes[from].addr(), self.nodes[to].addr());
            let policies: Vec<LinkPolicy> = matrix.policies(from, to).collect();
            let same = known.entry(addrs).or_insert_with(|| policies.clone());
            if from != to && (*same != policies || addrs.0 == addrs.1 && !policies.is_empty()) {
                return Err(Error::SharedMachine {
                    from: self.nodes[from].name().to_owned(),
                    to: self.nodes[to].name().to_owned(),
                });
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Fabric for HostLinks {
    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error> {
        matrix.impaired_links()?;
        self.require_distinct_addresses(matrix)?;
        let changes = self.nodes.iter().map(|node| {
            let tunnel_to = |other: &Node| self.overlay.tunnel_device(node.index(), other.index());
            let others = self.nodes.iter();
            let others = others.filter(|other| other.addr() != node.addr());
            let links = others.map(|other| NodeLink {
                index: other.index(),
                addr: other.current_addr(),
                aliases: other.pod().map_or(Vec::new(), |pod| pod.service_ips()),
                device: tunnel_to(other).map(str::to_owned),
                from: matrix.policies(other.index(), node.index()).collect(),
                to: *matrix.at(node.index(), other.index()),
            });
            let carries_tunnels = self.overlay.has_isolated_nodes()
                && !self.overlay.endpoint(node.index()).is_isolated;
            let links = NodeLinks {
                tunnel_port: carries_tunnels.then_some(UDP_PORT),
                spared: self.spared.clone(),
                links: links.collect(),
            };
            async move {
                let request = Request::Links(links);
                match node.call_agent_in_local_time::<LinkUpdate>(request).await {
                    Err(Error::Refused { .. }) if node.pod().is_some_and(|pod| pod.is_gone) => {
                        Ok(None)
                    }
                    changed => changed.map(Some),
                }
            }
        });
        // The other hosts must heal their side even if one is lost.
        let changed: Result<Vec<_>, _> = join_all(changes).await.into_iter().collect();
        let changed = Vec::from_iter(changed?.into_iter().flatten());
        let times = || changed.iter().map(|changed| changed.at_ns);
        Ok(Applied {
            first_ns: times().min().unwrap_or_default(),
            at_ns: times().max().unwrap_or_default(),
            generation: self.generation.fetch_add(1, Ordering::Relaxed) + 1,
        })
    }

    async fn counters(&self) -> Result<LinkCounters, Error> {
        let requests = self.nodes.iter().map(Node::dropped_packets);
        let mut counters = LinkCounters::new(self.nodes.len());
        for (to, dropped_packets) in try_join_all(requests).await?.into_iter().enumerate() {
            for (from, packets) in dropped_packets {
                counters.at_mut(from, to).dropped = packets;
            }
        }
        counters.at_ns = monotonic_ns();
        Ok(counters)
    }
}
