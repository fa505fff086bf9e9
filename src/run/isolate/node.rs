//! Checks that this process is in a node whose only network is the emulated one.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

/// The start of each Ethernet address on schism's switch, which forwards only between nodes.
const EMULATED: [u8; 3] = [0x02, 0x5c, 0x68];
const REMEDY: &str = "run it from a service or hook of a system, on the local backend";

/// Fails unless this is such a node, and `dir` is within the node's directory.
pub(super) fn require(dir: &Path) -> Result<()> {
    let init = fs::read("/proc/1/cmdline").unwrap_or_default();
    let Some(own) = agent_dir(&init) else {
        bail!("this process is not in a node of schism's emulated network; {REMEDY}");
    };
    for device in getifaddrs().context("cannot list the network devices")? {
        let is_used = device.flags.contains(InterfaceFlags::IFF_UP)
            && !device.flags.contains(InterfaceFlags::IFF_LOOPBACK);
        // Each device has one entry for its link, which has no address in the case of a tunnel.
        let is_foreign = device.address.is_none_or(|address| {
            let link = address.as_link_addr();
            link.is_some_and(|it| !it.addr().is_some_and(|mac| mac.starts_with(&EMULATED)))
        });
        ensure!(
            !(is_used && is_foreign),
            "the device {} may lead out of schism's emulated network; {REMEDY}",
            device.interface_name
        );
    }
    ensure!(
        own.canonicalize().is_ok_and(|own| dir.starts_with(own)),
        "the working directory {} would be writable; change to the node's directory, {}",
        dir.display(),
        own.display()
    );
    Ok(())
}

/// The directory in the command line `schism agent NODE ADDRESS CHANNEL_FD DIR MACHINE`.
fn agent_dir(command_line: &[u8]) -> Option<&Path> {
    let words: Vec<&[u8]> = command_line.split(|&byte| byte == 0).collect();
    match words[..] {
        [b"schism", b"agent", _, _, _, dir, ..] => Some(Path::new(OsStr::from_bytes(dir))),
        _ => None,
    }
}
