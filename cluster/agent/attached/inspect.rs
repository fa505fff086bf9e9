//! Reads how a running service uses the network, to tell whether network faults would reach it.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;

use super::control::family;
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
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address
            .as_sockaddr_in()
            .map(|address| IpAddr::from(address.ip()));
        v4.or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
    });
    Ok(Inspection {
        uses_host_network: namespace(&main.pid.to_string())? == namespace("self")?,
        peers: peers(&main)?,
        host_addresses: addresses.collect(),
        main,
    })
}

fn peers(main: &ProcessState) -> Result<BTreeSet<IpAddr>, Refusal> {
    let mut open = BTreeSet::new();
    for process in family(std::slice::from_ref(main))? {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", process.pid))
            .into_iter()
            .flatten()
            .flatten();
        open.extend(
            descriptors
                .filter_map(|entry| Some(fs::read_link(entry.path()).ok()?.display().to_string())),
        );
    }
    let tables = ["tcp", "tcp6"].map(|table| {
        fs::read_to_string(format!("/proc/{}/net/{table}", main.pid)).unwrap_or_default()
    });
    let peers = tables
        .iter()
        .flat_map(|table| table.lines())
        .filter_map(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let (remote, inode) = (columns.get(2)?, columns.get(9)?);
            address(remote.split_once(':')?.0)
                .filter(|_| open.contains(&format!("socket:[{inode}]")))
        });
    Ok(peers.collect())
}

/// The kernel prints an address as 32-bit words in the host's byte order.
fn address(hex: &str) -> Option<IpAddr> {
    let mut bytes = Vec::new();
    for at in (0..hex.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(hex.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}
