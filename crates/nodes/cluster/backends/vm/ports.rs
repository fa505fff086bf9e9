//! Sandbox setup for virtual machines: creates a tap device on the switch and starts a QEMU process
//! for each guest.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::errno::Errno;
use nix::fcntl::FdFlag;
use nix::net::if_::if_nametoindex;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::Pid;

use crate::backends::local::namespaces::{adopt_inherited_fd, isolate_mounts, set_fd_flags};
use crate::backends::local::protocol::{SandboxSetup, SetupNode};
use crate::emulation::addresses::node_mac;
use crate::emulation::disable_ipv6;
use crate::emulation::netlink::NetlinkBatch;
use crate::emulation::step::{StepResult, step};
use crate::emulation::switch::Switch;

/// Starts all guests and the switch between them. Does not wait for them to boot.
pub(crate) fn start_guests(
    setup: &SandboxSetup,
    commands: &[Vec<String>],
) -> StepResult<(Switch, Vec<Pid>)> {
    isolate_mounts()?;
    disable_ipv6("default")?;
    let child_signal = SigSet::from(Signal::SIGCHLD);
    step("block SIGCHLD", child_signal.thread_block())?;
    let devices: Vec<String> = (1..=setup.nodes.len())
        .map(|port| format!("v{port}"))
        .collect();
    let mut batch = NetlinkBatch::default();
    let mut taps = Vec::new();
    for device in &devices {
        let tap = create_tap(device);
        taps.push(step(
            "create a tap device (requires access to /dev/net/tun)",
            tap,
        )?);
        batch.set_link_up(step("find a tap device", if_nametoindex(device.as_str()))?);
    }
    step("bring the tap devices up", batch.send_to_kernel())?;
    let names = setup.nodes.iter().map(|node| node.name.clone()).collect();
    let switch = Switch::new(names, setup.seed, &devices);
    let switch = step("open the switch's ports", switch)?;
    let mut pids = Vec::new();
    for (index, (node, tap)) in setup.nodes.iter().zip(taps).enumerate() {
        let started = spawn_qemu(node, index, &commands[index], &tap);
        pids.push(step(&format!("run {}", commands[index][0]), started)?);
        // QEMU has its own copy now; this one would hide its exit from the controller.
        drop(step("release a channel", adopt_inherited_fd(node.channel))?);
    }
    Ok((switch, pids))
}

/// Creates a tap device, which exists until its last descriptor is closed.
fn create_tap(name: &str) -> io::Result<OwnedFd> {
    let tun = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;
    // SAFETY: `ifreq` is plain data, for which zero is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = from.cast_signed();
    }
    let flags = libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR;
    request.ifr_ifru.ifru_flags = flags as i16;
    // SAFETY: the request is an `ifreq` that outlives the call.
    let made = unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw const request) };
    Errno::result(made)?;
    Ok(tun.into())
}

/// Spawns QEMU for a guest, with its tap device and its channel.
fn spawn_qemu(
    node: &SetupNode,
    index: usize,
    command: &[String],
    tap: &OwnedFd,
) -> io::Result<Pid> {
    let (channel, tap) = (node.channel, tap.as_raw_fd());
    let mac = node_mac(index).map(|byte| format!("{byte:02x}")).join(":");
    let log = File::create(Path::new(&node.dir).with_extension("agent.log"))?;
    #[expect(clippy::disallowed_methods, reason = "QEMU hosts the node")]
    let mut emulator = Command::new(&command[0]);
    emulator
        .args(&command[1..])
        .args(["-netdev", &format!("tap,id=network,fd={tap}")])
        .args([
            "-device",
            &format!("virtio-net-pci,netdev=network,mac={mac},romfile="),
        ])
        .args(["-chardev", &format!("socket,id=agent,fd={channel}")])
        .args(["-device", "virtserialport,chardev=agent"])
        // QEMU keeps the guest's disk writes in unlinked files in this directory.
        .env("TMPDIR", Path::new(&node.dir))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    let inherit = move || {
        for fd in [channel, tap] {
            set_fd_flags(fd, FdFlag::empty())?;
        }
        Ok(SigSet::empty().thread_set_mask()?)
    };
    // SAFETY: the closure makes system calls only; it neither allocates nor takes a lock.
    unsafe { emulator.pre_exec(inherit) };
    // The sandbox reaps its children itself.
    Ok(Pid::from_raw(emulator.spawn()?.id().cast_signed()))
}
