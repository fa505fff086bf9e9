//! Probes a remote host for the capabilities that faults need. Network probes run in temporary
//! namespaces, so they affect nothing else on the host.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::overlay::{Endpoint, Overlay};
use crate::agent;
use crate::agent::links::Links;
use crate::backends::local::attempts::{Attempt, WALL_CLOCK, in_sandbox};
use crate::emulation::netlink::Batch;
use crate::emulation::step::{Step, StepError, step};
use crate::links::LinkPolicy;
use crate::protocol::links::{NodeLink, NodeLinks};
use crate::remedy::{Remedy, as_root};

/// The name of the capability to drop what comes from a node.
pub const CUT_LINKS: &str = "cut-links";
/// The name of the capability to delay what goes to a node.
pub const SLOW_LINKS: &str = "slow-links";
/// The name of the capability to set the clock of a machine.
pub const MACHINE_CLOCK: &str = "machine-clock";
/// The name of the capability to give nodes that share a host their own addresses.
pub const NODE_NETWORKS: &str = "node-networks";

pub(super) const ATTEMPTS: &[Attempt] = &[
    Attempt {
        name: CUT_LINKS,
        optional: true,
        tried: "installed an nftables rule that drops packets from an address",
        remedy: || as_root("apt install nftables"),
        attempt: || in_sandbox(|| harm(LinkPolicy::CUT, LinkPolicy::CLEAR)),
    },
    Attempt {
        name: SLOW_LINKS,
        optional: true,
        tried: "installed a netem qdisc that delays packets to an address",
        // Debian's kernels for clouds come without it.
        remedy: || as_root("apt install iproute2 linux-image-amd64 && modprobe sch_netem"),
        attempt: || in_sandbox(|| harm(LinkPolicy::CLEAR, SLOW)),
    },
    Attempt {
        name: NODE_NETWORKS,
        optional: true,
        tried: "created a network namespace with a VXLAN device",
        remedy: || as_root("apt install iproute2 && modprobe -a bridge vxlan"),
        attempt: || in_sandbox(isolate),
    },
    WALL_CLOCK,
    Attempt {
        name: MACHINE_CLOCK,
        optional: true,
        tried: "set the system clock's frequency to its current value",
        remedy: || {
            Remedy::from("use a host with its own clock: not a container or the controller's host")
        },
        attempt: || {
            let controllers_boot = std::env::args().nth(3).unwrap_or_default();
            let tried = agent::try_clock(&controllers_boot);
            tried.map_err(|refusal| StepError::Seen(refusal.message))
        },
    },
];

const SLOW: LinkPolicy = LinkPolicy {
    delay: Duration::from_millis(1),
    ..LinkPolicy::CLEAR
};

fn isolate() -> Step<String> {
    let endpoint = Endpoint {
        host: Ipv4Addr::LOCALHOST.into(),
        is_isolated: true,
    };
    Overlay::new(vec![endpoint; 2], "probe").join(0)?;
    Ok("done".to_owned())
}

/// Does to a link what a fault would do.
fn harm(from: LinkPolicy, to: LinkPolicy) -> Step<String> {
    let (own, other) = (Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2));
    let mut batch = Batch::default();
    batch.up(1);
    step("bring loopback up", batch.run())?;
    let addr = IpAddr::V4(other);
    let link = NodeLink {
        index: 0,
        addr,
        device: None,
        from: vec![from],
        to,
    };
    let links = NodeLinks {
        spared: BTreeSet::from([22]),
        tunnel_port: None,
        links: vec![link],
    };
    let changed = Links::default().apply(own.into(), &links);
    changed.map_err(|refusal| StepError::Seen(refusal.message))?;
    Ok("done".to_owned())
}
