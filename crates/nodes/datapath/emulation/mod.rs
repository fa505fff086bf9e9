//! The emulated network between nodes in namespaces on this host, whichever backend created them.
//! One process reads every frame and applies a matrix of link policies.
//!
//! ```text
//! switch.rs     frame forwarding
//! stations.rs   which nodes receive a frame
//! link.rs       the policies and queues of one link
//! tap.rs        a client's messages, and faults on one of them
//! gate.rs       holds the next reply to a node
//! limits.rs     nodes that accept no new connections
//! control.rs    control channel and event loop
//! protocol.rs   requests from the controller
//! attach.rs     standalone switch for existing nodes, such as containers
//! netlink.rs    device creation
//! addresses.rs  address assignment
//! step.rs       error context
//! ```

pub mod addresses;
pub mod attach;
pub mod control;
mod gate;
mod limits;
mod link;
pub mod netlink;
pub mod protocol;
mod stations;
pub mod step;
pub mod switch;
mod tap;

use std::io;
use std::net::Ipv4Addr;

use nix::net::if_::if_nametoindex;

use self::addresses::{node_addr, node_mac};
use self::netlink::NetlinkBatch;
use self::step::{StepResult, step};

/// Configures `eth0` in this network namespace for node `index` of `nodes`.
pub fn join_network(index: usize, nodes: usize) -> StepResult<()> {
    disable_ipv6("eth0")?;
    let device = step("find eth0", if_nametoindex("eth0"))?;
    let mut batch = NetlinkBatch::default();
    batch.set_link_up(1);
    // Add the neighbours first, so that even the first packet needs no ARP request.
    for peer in (0..nodes).filter(|&peer| peer != index) {
        batch.add_neighbour(device, node_addr(peer), node_mac(peer));
    }
    batch.set_link_up(device);
    batch.add_address(device, node_addr(index), 24);
    // There is no default route for multicast and broadcast to follow.
    batch.add_route(device, Ipv4Addr::new(224, 0, 0, 0), 4);
    batch.add_route(device, Ipv4Addr::BROADCAST, 32);
    step("set up the device", batch.send_to_kernel())
}

/// The content of `/etc/hosts` for these nodes.
pub fn hosts_file_content<'a>(nodes: impl Iterator<Item = &'a str>) -> String {
    let mut hosts = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
    for (index, name) in nodes.enumerate() {
        hosts.push_str(&format!("{} {name}\n", node_addr(index)));
    }
    hosts
}

/// Disables IPv6 on a device, so that it sends no router solicitations or duplicate address probes.
pub fn disable_ipv6(device: &str) -> StepResult<()> {
    let path = format!("/proc/sys/net/ipv6/conf/{device}/disable_ipv6");
    match std::fs::write(path, "1") {
        // The kernel has no IPv6 support.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => step("disable IPv6", result),
    }
}
