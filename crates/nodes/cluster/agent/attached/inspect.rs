//! Reads how a running service uses the network, to tell whether it is the tested server and
//! whether network faults would reach it.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use super::control::processes_with_descendants;
use crate::agent::links::ip_of;
use crate::agent::tree;
use crate::attachment::Inspection;
use crate::error::Refusal;
use crate::evidence::ProcessState;

pub(super) fn inspect(main: ProcessState) -> Result<Inspection, Refusal> {
    let namespace = |pid: &str| {
        fs::read_link(format!("/proc/{pid}/ns/net"))
            .map_err(Refusal::io("read a network namespace"))
    };
    let interfaces = nix::ifaddrs::getifaddrs()
        .map_err(|error| Refusal::io("list the host's addresses")(error.into()))?;
    let addresses = interfaces.filter_map(|interface| ip_of(&interface));
    let sockets = tcp_sockets(&main)?;
    let listening = sockets.iter().filter(|socket| socket.is_listening);
    Ok(Inspection {
        listening: listening.map(|socket| socket.local).collect(),
        uses_host_network: namespace(&main.pid.to_string())? == namespace("self")?,
        peers: sockets.iter().map(|socket| socket.remote.ip()).collect(),
        host_addresses: addresses.collect(),
        main,
    })
}

struct Socket {
    local: SocketAddr,
    remote: SocketAddr,
    is_listening: bool,
}

/// The TCP sockets of a process and its descendants.
fn tcp_sockets(main: &ProcessState) -> Result<Vec<Socket>, Refusal> {
    const TCP_LISTEN: &str = "0A";
    let mut open = BTreeSet::new();
    for process in processes_with_descendants(std::slice::from_ref(main))? {
        open.extend(tree::open_files(process.pid));
    }
    let tables = ["tcp", "tcp6"].map(|table| {
        fs::read_to_string(format!("/proc/{}/net/{table}", main.pid)).unwrap_or_default()
    });
    let lines = tables.iter().flat_map(|table| table.lines());
    let sockets = lines.filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        open.get(Path::new(&format!("socket:[{}]", columns.get(9)?)))?;
        Some(Socket {
            local: parse_socket_address(columns[1])?,
            remote: parse_socket_address(columns[2])?,
            is_listening: columns[3] == TCP_LISTEN,
        })
    });
    Ok(sockets.collect())
}

fn parse_socket_address(hex: &str) -> Option<SocketAddr> {
    let (ip, port) = hex.split_once(':')?;
    Some((parse_ip(ip)?, u16::from_str_radix(port, 16).ok()?).into())
}

/// The kernel prints an address as 32-bit words in the host's byte order.
fn parse_ip(hex: &str) -> Option<IpAddr> {
    let mut bytes = Vec::new();
    for at in (0..hex.len()).step_by(8) {
        let word = u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let ip = v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    Some(ip.ok()?.to_canonical())
}
