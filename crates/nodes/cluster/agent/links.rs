//! Network faults on an existing host, where there is no emulated switch: nftables drops inbound
//! packets and netem delays outbound ones. schism owns one table and one queueing discipline per
//! device, in the network namespace of the node.

mod owned_table;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::IpAddr;
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};

use self::owned_table::OwnedTable;
use crate::clock::monotonic_ns;
use crate::error::{Refusal, RefusalKind};
use crate::links::LinkPolicy;
use crate::lock::lock;
use crate::ports::Ports;
use crate::protocol::links::{LinkUpdate, NodeLink, NodeLinks};
use crate::stderr;

/// The environment variable that makes the table end with the agent.
pub(crate) const OWNED_TABLE: &str = "SCHISM_OWNED_TABLE";
/// The handle of schism's queueing discipline.
const HANDLE: &str = "5c15:";
/// The packet limit of a delayed link; netem's default of 1000 is too low.
const QUEUE_LIMIT: u32 = 100_000;

/// Applies link policies with nftables and `tc`. No other thread may reap children during a call.
#[derive(Debug, Default)]
pub(crate) struct Links {
    /// The applied `tc` commands by device. Rerunning them would drop queued packets.
    delays: Mutex<BTreeMap<String, String>>,
    owned_table: Mutex<Option<OwnedTable>>,
}

impl Links {
    /// Replaces the policies of all links of the node with the address `own`.
    pub(crate) fn apply_policies(
        &self,
        own: IpAddr,
        node_links: &NodeLinks,
    ) -> Result<LinkUpdate, Refusal> {
        require_supported_policies(node_links)?;
        self.run_nft(&nft_script(node_links))?;
        // A deleted pod has no device, which matters only for delays.
        if node_links.links.iter().any(is_delayed) || !lock(&self.delays).is_empty() {
            self.apply_delays(&device_with_address(own)?, node_links)?;
        }
        Ok(LinkUpdate {
            at_ns: monotonic_ns(),
        })
    }

    fn apply_delays(&self, own_device: &String, node_links: &NodeLinks) -> Result<(), Refusal> {
        let mut by_device: BTreeMap<&String, NodeLinks> = BTreeMap::new();
        for link in &node_links.links {
            let entry = by_device.entry(link.device.as_ref().unwrap_or(own_device));
            let empty = || NodeLinks {
                links: Vec::new(),
                ..node_links.clone()
            };
            entry.or_insert_with(empty).links.push(link.clone());
        }
        for (device, links) in by_device {
            self.replace_qdiscs(device, tc_script(device, &links))?;
        }
        Ok(())
    }

    fn run_nft(&self, script: &str) -> Result<(), Refusal> {
        match &mut *lock(&self.owned_table) {
            Some(table) => table.apply(script),
            none if std::env::var_os(OWNED_TABLE).is_some() => {
                none.insert(OwnedTable::start()?).apply(script)
            }
            None => run_with_input("nft", &["-f", "-"], script).map(drop),
        }
    }

    /// Replaces the queueing disciplines of a device, if they differ.
    fn replace_qdiscs(&self, device: &str, next: String) -> Result<(), Refusal> {
        let mut delays = lock(&self.delays);
        let delays = delays.entry(device.to_owned()).or_default();
        if *delays != next {
            if !delays.is_empty() {
                run_checked("tc", &["qdisc", "del", "dev", device, "root"])?;
                delays.clear();
            }
            if !next.is_empty() {
                require_default_qdisc(device)?;
                let result = run_with_input("tc", &["-batch", "-"], &next);
                if result.is_err() {
                    remove_partial_qdiscs(device);
                }
                result?;
            }
            *delays = next;
        }
        Ok(())
    }
}

/// Removes what a failed `tc` script has installed on a device.
fn remove_partial_qdiscs(device: &str) {
    // The command also fails if there is nothing to remove.
    if let Err(refusal) = run_checked("tc", &["qdisc", "del", "dev", device, "root"])
        && require_default_qdisc(device).is_err()
    {
        stderr::log(format_args!(
            "agent: a network fault may remain on {device}: {refusal}"
        ));
    }
}

/// The number of dropped packets from each peer, by node index.
pub(super) fn dropped_packets() -> Result<Vec<(usize, u64)>, Refusal> {
    let listed = run_tool("nft", &["list", "counters", "table", "inet", "schism"], "");
    let listed = listed.map_err(Refusal::io("run nft"))?;
    // Before the first fault there is no table.
    Ok(parse_counters(&String::from_utf8_lossy(&listed.stdout)))
}

/// Removes all rules and queueing disciplines that [`Links`] installed, in any process.
pub(crate) fn remove_all_link_faults() -> io::Result<()> {
    let works = |program: &str, args: &[&str]| match run_tool(program, args, "") {
        Ok(output) => Ok(output.status.success().then_some(output.stdout)),
        // A tool that is not installed has left nothing to remove.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    };
    if works("nft", &["list table inet schism"])?.is_some() {
        // This also succeeds if another node of the host has just deleted it.
        works("nft", &["add table inet schism; delete table inet schism"])?
            .ok_or_else(|| io::Error::other("`nft delete table` failed"))?;
    }
    let shown = works("tc", &["qdisc", "show"])?.unwrap_or_default();
    for line in String::from_utf8_lossy(&shown).lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["qdisc", _, HANDLE, "dev", device, "root", ..] = words[..] {
            let gone = works("tc", &["qdisc", "del", "dev", device, "root"])?;
            gone.ok_or_else(|| io::Error::other("`tc qdisc del` failed"))?;
        }
    }
    Ok(())
}

/// Rejects policies that need the emulated switch or target an SSH port.
fn require_supported_policies(node_links: &NodeLinks) -> Result<(), Refusal> {
    for policy in node_links.links.iter().flat_map(|link| &link.from) {
        let message = if policy.needs_switch() {
            "this link fault needs the emulated network".to_owned()
        } else if let Some(port) = policy
            .ports
            .listed()
            .find(|port| node_links.spared.contains(port))
        {
            format!("port {port} carries SSH, which link faults never affect")
        } else {
            continue;
        };
        return Err(Refusal::unsupported(message));
    }
    Ok(())
}

/// Disjoint nftables matches for the packets from or to these ports.
fn nft_port_expressions(ports: Ports) -> Vec<String> {
    if ports == Ports::ALL {
        return vec![String::new()];
    }
    let source = "meta l4proto { tcp, udp } th sport";
    vec![
        format!("{source} {{ {ports} }} "),
        format!("{source} != {{ {ports} }} th dport {{ {ports} }} "),
    ]
}

/// The nftables script for these links. It is one atomic transaction, and preserves the counters.
///
/// The chain precedes destination NAT, so it covers ports that containers publish. Packets that the
/// host only routes pass.
fn nft_script(node_links: &NodeLinks) -> String {
    let mut nft_script = "add table inet schism\n\
        add chain inet schism links { type filter hook prerouting priority -300; }\n\
        flush chain inet schism links\n"
        .to_owned();
    let mut add = |what: &str| nft_script.push_str(&format!("add {what}\n"));
    for port in &node_links.spared {
        add(&format!("rule inet schism links tcp dport {port} accept"));
        add(&format!("rule inet schism links tcp sport {port} accept"));
    }
    if let Some(port) = node_links.tunnel_port {
        add(&format!("rule inet schism links udp dport {port} accept"));
    }
    add("rule inet schism links fib daddr type unicast accept");
    for link in &node_links.links {
        let index = link.index;
        add(&format!("counter inet schism from{index}"));
        for &LinkPolicy {
            drop, loss, ports, ..
        } in &link.from
        {
            let chance = match drop {
                true => String::new(),
                false if loss > 0.0 => format!("numgen random mod 1000000 < {:.0} ", loss * 1e6),
                false => continue,
            };
            for ports in nft_port_expressions(ports) {
                for addr in [&link.addr].into_iter().chain(&link.aliases) {
                    let from = format!("{} saddr {addr} {ports}{chance}", nft_family(*addr));
                    add(&format!(
                        "rule inet schism links {from}counter name from{index} drop"
                    ));
                }
            }
        }
    }
    nft_script + &nft_script_for_aliases(node_links)
}

/// The sender drops packets to a Service, because their source may be translated on the way.
fn nft_script_for_aliases(node_links: &NodeLinks) -> String {
    if node_links.links.iter().all(|link| link.aliases.is_empty()) {
        return String::new();
    }
    let cut = node_links.links.iter().filter(|link| link.to.drop);
    let rules = cut.flat_map(|link| &link.aliases).map(|&alias| {
        let family = nft_family(alias);
        format!("add rule inet schism services {family} daddr {alias} drop\n")
    });
    "add chain inet schism services { type filter hook postrouting priority -300; }\n\
     flush chain inet schism services\n"
        .to_owned()
        + &String::from_iter(rules)
}

pub(crate) fn nft_family(addr: IpAddr) -> &'static str {
    if addr.is_ipv4() { "ip" } else { "ip6" }
}

fn is_delayed(link: &NodeLink) -> bool {
    !link.to.delay.max(link.to.jitter).is_zero()
}

/// The `tc` commands that delay outbound packets; empty if no link has a delay.
fn tc_script(device: &str, node_links: &NodeLinks) -> String {
    let slow = Vec::from_iter(node_links.links.iter().filter(|link| is_delayed(link)));
    if slow.is_empty() {
        return String::new();
    }
    let to = |addr: IpAddr| match addr {
        IpAddr::V4(addr) => format!("protocol ip prio 1 u32 match ip dst {addr}/32"),
        IpAddr::V6(addr) => format!("protocol ipv6 prio 2 u32 match ip6 dst {addr}/128"),
    };
    let kinds = [
        "protocol ip prio 1 u32 match ip",
        "protocol ipv6 prio 2 u32 match ip6",
    ];
    // Packets that match no filter are not delayed. The first matching filter decides.
    let mut all = format!("qdisc add dev {device} root handle {HANDLE} htb\n");
    let filter = format!("filter add dev {device} parent {HANDLE}");
    for port in node_links.spared.iter().chain(&node_links.tunnel_port) {
        for kind in kinds {
            for end in ["sport", "dport"] {
                all += &format!("{filter} {kind} {end} {port} 0xffff flowid {HANDLE}0\n");
            }
        }
    }
    for (at, link) in slow.into_iter().enumerate() {
        let class = format!("{HANDLE}{:x}", at + 1);
        let (delay, jitter) = (link.to.delay.as_micros(), link.to.jitter.as_micros());
        all += &format!(
            "class add dev {device} parent {HANDLE} classid {class} htb rate 100gbit quantum 60000\n\
             qdisc add dev {device} parent {class} netem delay {delay}us {jitter}us limit {QUEUE_LIMIT}\n"
        );
        for &addr in [&link.addr].into_iter().chain(&link.aliases) {
            all += &format!("{filter} {} flowid {class}\n", to(addr));
        }
    }
    all
}

fn device_with_address(own: IpAddr) -> Result<String, Refusal> {
    let addrs = getifaddrs().map_err(|error| Refusal::io("list addresses")(error.into()))?;
    let found = addrs.into_iter().find(|addr| ip_of(addr) == Some(own));
    let missing = || Refusal::new(RefusalKind::Io, format!("no device has the address {own}"));
    found.map(|addr| addr.interface_name).ok_or_else(missing)
}

pub(super) fn ip_of(interface: &InterfaceAddress) -> Option<IpAddr> {
    let addr = interface.address?;
    let v4 = addr.as_sockaddr_in().map(|addr| addr.ip().into());
    v4.or_else(|| Some(addr.as_sockaddr_in6()?.ip().into()))
}

/// Refuses a device with a custom queueing discipline, which schism would destroy.
fn require_default_qdisc(device: &str) -> Result<(), Refusal> {
    let shown = run_checked("tc", &["qdisc", "show", "dev", device, "root"])?;
    // The kernel's default disciplines have the handle `0:`.
    let others = shown
        .lines()
        .find(|line| line.split(' ').nth(2) != Some("0:"));
    others.map_or(Ok(()), |line| {
        let message = format!("{device} has a queueing discipline not created by schism: {line}");
        Err(Refusal::unsupported(message))
    })
}

fn parse_counters(listed: &str) -> Vec<(usize, u64)> {
    let words: Vec<&str> = listed.split_whitespace().collect();
    let count = |words: &[&str]| match words {
        ["counter", name, "{", "packets", packets] => Some((
            name.strip_prefix("from")?.parse().ok()?,
            packets.parse().ok()?,
        )),
        _ => None,
    };
    words.windows(5).filter_map(count).collect()
}

fn run_checked(program: &str, args: &[&str]) -> Result<String, Refusal> {
    run_with_input(program, args, "")
}

/// Runs a tool with this input and returns its standard output; fails if the tool does.
pub(crate) fn run_with_input(program: &str, args: &[&str], input: &str) -> Result<String, Refusal> {
    let package = match program {
        "nft" => "nftables",
        _ => "iproute2",
    };
    let output = run_tool(program, args, input).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Refusal::unsupported(format!(
            "`{program}` is not installed: install the package {package}"
        )),
        _ => Refusal::io(format!("run {program}"))(error),
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    // Later lines only quote the position in the input.
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr = stderr
        .lines()
        .next()
        .unwrap_or("failed with no error output");
    Err(Refusal::unsupported(format!("{program}: {stderr}")))
}

fn run_tool(program: &str, args: &[&str], input: &str) -> io::Result<Output> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the tool exits before the agent responds"
    )]
    let mut command = Command::new(program);
    // These directories may be missing from an ordinary user's `PATH`.
    let path = std::env::var("PATH").unwrap_or_default();
    command
        .env("PATH", format!("{path}:/usr/sbin:/sbin"))
        .args(args);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // Ignore failure: a tool that exits early reports its own error.
        let _ = stdin.write_all(input.as_bytes());
    }
    child.wait_with_output()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;

    fn node_links(from: LinkPolicy, to: LinkPolicy) -> NodeLinks {
        let addr = [10, 0, 0, 2].into();
        let link = NodeLink {
            index: 1,
            addr,
            aliases: Vec::new(),
            device: None,
            from: vec![from],
            to,
        };
        NodeLinks {
            spared: BTreeSet::from([22]),
            tunnel_port: None,
            links: vec![link],
        }
    }

    #[test]
    fn inbound_packets_are_dropped_except_ssh() {
        let lossy = LinkPolicy {
            loss: 0.25,
            ..LinkPolicy::CLEAR
        };
        for (from, chance) in [
            (LinkPolicy::CUT, ""),
            (lossy, "numgen random mod 1000000 < 250000 "),
        ] {
            let script = nft_script(&node_links(from, LinkPolicy::CUT));
            let rule = "add rule inet schism links ip saddr 10.0.0.2";
            let expected = format!("{rule} {chance}counter name from1 drop");
            assert_eq!(script.lines().last(), Some(&*expected));
        }
        let all = nft_script(&node_links(LinkPolicy::CUT, LinkPolicy::CLEAR));
        let first = all.lines().find(|line| line.starts_with("add rule"));
        let spared = "add rule inet schism links tcp dport 22 accept";
        assert_eq!(first, Some(spared));
    }

    #[test]
    fn a_partition_can_be_limited_to_any_port_except_ssh() {
        let cut = |ports: &str| {
            let mut from = LinkPolicy::CUT;
            from.ports = ports.parse().unwrap();
            node_links(from, LinkPolicy::CLEAR)
        };
        let all = nft_script(&cut("80,81"));
        let drops: Vec<&str> = all.lines().filter(|line| line.ends_with("drop")).collect();
        assert_eq!(drops.len(), 2, "{all}");
        assert!(drops[0].contains("sport { 80,81 }") && drops[1].contains("dport { 80,81 }"));
        assert!(
            require_supported_policies(&cut("80")).is_ok()
                && require_supported_policies(&cut("22,80")).is_err()
        );
    }

    #[test]
    fn only_delayed_links_get_a_qdisc() {
        let slow = LinkPolicy {
            delay: Duration::from_millis(20),
            ..LinkPolicy::CLEAR
        };
        assert_eq!(tc_script("eth0", &node_links(slow, LinkPolicy::CUT)), "");
        let all = tc_script("eth0", &node_links(LinkPolicy::CLEAR, slow));
        for part in [
            "parent 5c15:1 netem delay 20000us 0us",
            "match ip dst 10.0.0.2/32 flowid 5c15:1",
        ] {
            assert!(all.contains(part), "{all}");
        }
    }

    #[test]
    fn each_direction_of_a_service_is_cut_by_its_client() {
        let script = |from, to| {
            let mut links = node_links(from, to);
            links.links[0].aliases = vec![[10, 96, 0, 7].into()];
            let script = nft_script(&links);
            ["saddr", "daddr"].map(|field| script.contains(&format!("{field} 10.96.0.7 ")))
        };
        assert_eq!(script(LinkPolicy::CUT, LinkPolicy::CLEAR), [true, false]);
        assert_eq!(script(LinkPolicy::CLEAR, LinkPolicy::CUT), [false, true]);
    }

    #[test]
    fn nft_counters_are_parsed() {
        let listed = "table inet schism {\n\tcounter from2 {\n\t\tpackets 3 bytes 84\n\t}\n\
            \tcounter from10 {\n\t\tpackets 0 bytes 0\n\t}\n}\n";
        assert_eq!(parse_counters(listed), [(2, 3), (10, 0)]);
        assert_eq!(parse_counters(""), []);
    }
}
