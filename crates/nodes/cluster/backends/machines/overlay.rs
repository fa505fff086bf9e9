//! A VXLAN overlay that gives nodes on a shared host their own addresses.
//!
//! An isolated node has a network namespace with one VXLAN device, whose UDP socket stays in the
//! host's namespace. Each node receives on its own VNI and has static entries for its peers, so the
//! hosts need no forwarding or NAT, and their network sees only their own addresses.
//!
//! A node that is not isolated has such a device in the host's namespace, and uses it only to reach
//! isolated nodes.
//!
//! Each VXLAN device is the only port of a bridge, through which the node sends. Without the bridge,
//! Linux discards packets that it passes directly between two VXLAN devices of one host.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsRawFd;
use std::time::Duration;

use futures_util::future::try_join_all;
use nix::net::if_::if_nametoindex;
use nix::sched::{CloneFlags, setns, unshare};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::agent::links::run_with_input;
use crate::emulation::step::{StepResult, step};
use crate::error::Error;
use crate::node::Node;
use crate::ports::PROBE_PORT;

/// The VXLAN port. It differs from the standard one, which container networks on the hosts may use.
pub(super) const UDP_PORT: u16 = 7789;
/// The overlay's MTU: encapsulated IPv4 packets fit a path MTU of 1280, as in a VPN.
const MTU: u16 = 1230;
const HOST_DEVICE: &str = "schism-host";
const NODE_DEVICE: &str = "schism-node";

const PROBE_PERIOD: Duration = Duration::from_millis(20);
const PROBE_ATTEMPTS: usize = 150;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Endpoint {
    pub host: IpAddr,
    pub is_isolated: bool,
}

/// The endpoints of a cluster, by node index. There are no tunnels unless a node is isolated.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Overlay {
    endpoints: Vec<Endpoint>,
    /// The first node's VNI. It differs by cluster, so that stale packets are not delivered.
    first_vni: u32,
}

impl Overlay {
    pub(super) fn new(endpoints: Vec<Endpoint>, cluster_id: &str) -> Overlay {
        let digest = Sha256::digest(cluster_id);
        Overlay {
            endpoints,
            first_vni: u32::from_be_bytes([0, digest[0], digest[1], 1]),
        }
    }

    pub(super) fn has_isolated_nodes(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.is_isolated)
    }

    pub(super) fn endpoint(&self, node: usize) -> Endpoint {
        self.endpoints[node]
    }

    /// The address of a node. Isolated nodes use the range that is reserved for benchmarks.
    pub(super) fn addr(&self, node: usize) -> IpAddr {
        if self.endpoints[node].is_isolated {
            Ipv4Addr::new(198, 19, 92, node as u8 + 1).into()
        } else {
            self.endpoints[node].host
        }
    }

    /// The device through which one node reaches another, if that link is tunneled.
    pub(super) fn tunnel_device(&self, from: usize, to: usize) -> Option<&'static str> {
        let is_tunneled = self.endpoints[from].is_isolated || self.endpoints[to].is_isolated;
        (from != to && is_tunneled).then(|| self.device_name(from))
    }

    fn device_name(&self, node: usize) -> &'static str {
        if self.endpoints[node].is_isolated {
            NODE_DEVICE
        } else {
            HOST_DEVICE
        }
    }

    fn peers(&self, node: usize) -> impl Iterator<Item = usize> {
        (0..self.endpoints.len()).filter(move |&peer| self.tunnel_device(node, peer).is_some())
    }

    fn vni(&self, node: usize) -> u32 {
        self.first_vni + node as u32
    }

    /// Joins a local node to the overlay. For an isolated node, the caller enters its namespace.
    pub(super) fn join_node(&self, node: usize) -> StepResult<()> {
        if !self.has_isolated_nodes() {
            return Ok(());
        }
        let Endpoint { host, is_isolated } = self.endpoints[node];
        let (device, own) = (self.device_name(node), self.addr(node));
        let (port, own_mac) = (vxlan_device_name(device), mac(node));
        let create = |namespace: &str| {
            let vni = self.vni(node);
            let command = format!(
                "link add {port} {namespace} address {own_mac} mtu {MTU} \
                 type vxlan id {vni} local {host} dstport {UDP_PORT} nolearning"
            );
            run_tool_in_batch_mode("create a VXLAN device", "ip", &[command])
        };
        let mut commands = vec![
            format!("link add {device} address {own_mac} mtu {MTU} type bridge"),
            format!("link set {port} master {device} up"),
            format!("link set {device} up"),
        ];
        if is_isolated {
            let namespace = step("create a network namespace", new_namespace())?;
            let (pid, fd) = (std::process::id(), namespace.as_raw_fd());
            create(&format!("netns /proc/{pid}/fd/{fd}"))?;
            let entered = setns(namespace, CloneFlags::CLONE_NEWNET);
            step("enter the node's network namespace", entered)?;
            commands.push("link set lo up".to_owned());
            commands.push(format!("address add {own}/24 dev {device}"));
        } else {
            create("")?;
        }
        let mut destinations = Vec::new();
        for peer in self.peers(node) {
            let (addr, mac, vni) = (self.addr(peer), mac(peer), self.vni(peer));
            let host = self.endpoints[peer].host;
            commands.push(format!("route add {addr} dev {device} src {own}"));
            commands.push(format!("neighbour add {addr} lladdr {mac} dev {device}"));
            destinations.push(format!("fdb add {mac} dev {port} dst {host} vni {vni}"));
        }
        let what = format!("set up the VXLAN tunnel on UDP port {UDP_PORT}, which must be free");
        run_tool_in_batch_mode(&what, "ip", &commands)?;
        run_tool_in_batch_mode("add the VXLAN peers", "bridge", &destinations)
    }

    /// Probes every tunneled link, so that a firewall is not mistaken for a failure of the system.
    pub(super) async fn verify_connectivity(&self, nodes: &[Node]) -> Result<(), Error> {
        let mut probes = Vec::new();
        for from in nodes {
            for to in self.peers(from.index()) {
                probes.push(self.probe_link(from, &nodes[to]));
            }
        }
        try_join_all(probes).await.map(drop)
    }

    async fn probe_link(&self, from: &Node, to: &Node) -> Result<(), Error> {
        // Faults count their nonces upward.
        let nonce = u64::MAX - from.index() as u64;
        for _ in 0..PROBE_ATTEMPTS {
            from.send_probe(to.addr(), nonce, 1).await?;
            if to.probe_count(nonce).await? > 0 {
                return Ok(());
            }
            tokio::time::sleep(PROBE_PERIOD).await;
        }
        let (source, target) = (self.endpoints[from.index()], self.endpoints[to.index()]);
        let mut why = format!(
            "no packet arrives from {}, on {}\n  allow UDP port {UDP_PORT} between the hosts, \
             or set `address` if they reach each other by other addresses",
            from.name(),
            source.host
        );
        if !target.is_isolated {
            why += &format!(
                "\n  the host must also accept traffic on the interface {HOST_DEVICE}, \
                 and UDP port {PROBE_PORT} must be free"
            );
        }
        let at = format!("{}, on {}", to.name(), target.host);
        Err(Error::Machine { at, why })
    }
}

/// Removes the tunnel devices of the caller's network namespace, and their routes with them.
pub(super) fn remove_devices() -> StepResult<()> {
    // An isolated node's bridge goes with its namespace.
    for device in [
        &vxlan_device_name(NODE_DEVICE),
        &vxlan_device_name(HOST_DEVICE),
        HOST_DEVICE,
    ] {
        if if_nametoindex(device).is_ok() {
            let command = format!("link delete {device}");
            run_tool_in_batch_mode("remove the VXLAN device", "ip", &[command])?;
        }
    }
    Ok(())
}

fn vxlan_device_name(bridge: &str) -> String {
    format!("{bridge}-vx")
}

fn mac(node: usize) -> String {
    format!("02:5c:68:03:00:{:02x}", node + 1)
}

/// Creates a network namespace without staying in it.
fn new_namespace() -> std::io::Result<File> {
    let current = || File::open("/proc/self/ns/net");
    let host = current()?;
    unshare(CloneFlags::CLONE_NEWNET)?;
    let new = current();
    setns(host, CloneFlags::CLONE_NEWNET)?;
    new
}

fn run_tool_in_batch_mode(what: &str, program: &str, commands: &[String]) -> StepResult<()> {
    let input = commands.join("\n") + "\n";
    step(what, run_with_input(program, &["-batch", "-"], &input)).map(drop)
}
