//! Probes a remote host for the capabilities that faults need. Network probes run in temporary
//! namespaces, so they affect nothing else on the host.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::overlay::{Endpoint, Overlay};
use crate::agent;
use crate::agent::links::Links;
use crate::backends::local::probes::{CapabilityProbe, WALL_CLOCK, run_in_sandbox};
use crate::emulation::netlink::NetlinkBatch;
use crate::emulation::step::{StepError, StepResult, step};
use crate::links::LinkPolicy;
use crate::protocol::links::{NodeLink, NodeLinks};
use crate::remedy::{Remedy, root_command_remedy};

/// The name of the capability to drop packets from a node.
pub const CUT_LINKS: &str = "cut-links";
/// The name of the capability to delay packets to a node.
pub const SLOW_LINKS: &str = "slow-links";
/// The name of the capability to set the system clock of a host.
pub const MACHINE_CLOCK: &str = "machine-clock";
/// The name of the capability to give nodes that share a host their own addresses.
pub const NODE_NETWORKS: &str = "node-networks";

pub(super) const CAPABILITY_PROBES: &[CapabilityProbe] = &[
    CapabilityProbe {
        name: CUT_LINKS,
        optional: true,
        tried: "installed an nftables rule that drops packets from an address",
        remedy: || root_command_remedy("apt install nftables"),
        run: || run_in_sandbox(|| probe_link_policies(LinkPolicy::CUT, LinkPolicy::CLEAR)),
    },
    CapabilityProbe {
        name: SLOW_LINKS,
        optional: true,
        tried: "installed a netem qdisc that delays packets to an address",
        // Debian's cloud kernels lack netem.
        remedy: || {
            root_command_remedy("apt install iproute2 linux-image-amd64 && modprobe sch_netem")
        },
        run: || run_in_sandbox(|| probe_link_policies(LinkPolicy::CLEAR, SLOW)),
    },
    CapabilityProbe {
        name: NODE_NETWORKS,
        optional: true,
        tried: "created a network namespace with a VXLAN device",
        remedy: || root_command_remedy("apt install iproute2 && modprobe -a bridge vxlan"),
        run: || run_in_sandbox(probe_overlay),
    },
    WALL_CLOCK,
    CapabilityProbe {
        name: MACHINE_CLOCK,
        optional: true,
        tried: "set the system clock's frequency to its current value",
        remedy: || {
            Remedy::from("use a host with its own clock: not a container or the controller's host")
        },
        run: || {
            let controllers_boot = std::env::args().nth(3).unwrap_or_default();
            let tried = agent::probe_system_clock(&controllers_boot);
            tried.map_err(|refusal| StepError::Check(refusal.message))
        },
    },
];

const SLOW: LinkPolicy = LinkPolicy {
    delay: Duration::from_millis(1),
    ..LinkPolicy::CLEAR
};

fn probe_overlay() -> StepResult<String> {
    let endpoint = Endpoint {
        host: Ipv4Addr::LOCALHOST.into(),
        is_isolated: true,
    };
    Overlay::new(vec![endpoint; 2], "probe").join_node(0)?;
    Ok("done".to_owned())
}

/// Applies these policies to a loopback link, as a fault would.
fn probe_link_policies(from: LinkPolicy, to: LinkPolicy) -> StepResult<String> {
    let (own, other) = (Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2));
    let mut batch = NetlinkBatch::default();
    batch.set_link_up(1);
    step("bring loopback up", batch.send_to_kernel())?;
    let addr = IpAddr::V4(other);
    let link = NodeLink {
        index: 0,
        addr,
        aliases: Vec::new(),
        device: None,
        from: vec![from],
        to,
    };
    let links = NodeLinks {
        spared: BTreeSet::from([22]),
        tunnel_port: None,
        links: vec![link],
    };
    let changed = Links::default().apply_policies(own.into(), &links);
    changed.map_err(|refusal| StepError::Check(refusal.message))?;
    Ok("done".to_owned())
}
