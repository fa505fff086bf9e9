//! The link policies of one node, for backends that have no emulated switch.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::clock::Timed;
use crate::links::LinkPolicy;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeLinks {
    /// The sshd ports of all hosts. Faults never affect them, because they carry the control
    /// channels, and one host may be the jump host for another.
    pub spared: BTreeSet<u16>,
    /// The UDP port of this host's VXLAN tunnels. Faults exempt it, because it carries other links.
    pub tunnel_port: Option<u16>,
    pub links: Vec<NodeLink>,
}

/// The policies between a node and one peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeLink {
    /// The peer's index in the cluster.
    pub index: usize,
    pub addr: IpAddr,
    /// The addresses of the Kubernetes Services that lead only to the peer.
    pub aliases: Vec<IpAddr>,
    /// The device that leads to the peer; by default the one with this node's address.
    pub device: Option<String>,
    /// The policies for packets from the peer. This node applies their drops.
    pub from: Vec<LinkPolicy>,
    /// The policy for packets to the peer. This node applies its delay.
    pub to: LinkPolicy,
}

/// The time at which a node's links were updated.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LinkUpdate {
    pub at_ns: u64,
}

impl Timed for LinkUpdate {
    fn for_each_timestamp(&mut self, change: &mut dyn FnMut(&mut u64)) {
        change(&mut self.at_ns);
    }
}
