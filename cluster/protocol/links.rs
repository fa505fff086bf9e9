//! The link policies of one node, for backends that have no emulated switch.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::clock::Timed;
use crate::links::LinkPolicy;

/// All links of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeLinks {
    /// The ports of sshd on all machines. They are never harmed: nodes are commanded there, and one
    /// may be reached by way of another.
    pub spared: BTreeSet<u16>,
    /// The UDP port of tunnels that end on this host. Their packets belong to other links.
    pub tunnel_port: Option<u16>,
    /// Those to the other nodes.
    pub links: Vec<NodeLink>,
}

/// What is to happen between a node and another one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeLink {
    /// The other one's place in the cluster.
    pub index: usize,
    /// Its address.
    pub addr: IpAddr,
    /// The device that leads there; by default the one with this node's address.
    pub device: Option<String>,
    /// To what comes from it: what is lost is lost here.
    pub from: Vec<LinkPolicy>,
    /// To what goes there: it is delayed here.
    pub to: LinkPolicy,
}

/// The time at which a node's links were updated.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LinkUpdate {
    pub at_ns: u64,
}

impl Timed for LinkUpdate {
    fn each_time(&mut self, change: &mut dyn FnMut(&mut u64)) {
        change(&mut self.at_ns);
    }
}
