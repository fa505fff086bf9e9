//! Capability probes for the local backend. Each capability is exercised in a short-lived child
//! process instead of being inferred from versions or settings.
//!
//! The probes need a single-threaded process, so `capabilities.rs` re-executes schism as `schism
//! sandbox probe`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::process::ExitCode;

use nix::fcntl::OFlag;
use nix::net::if_::if_nametoindex;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, geteuid, pause, pipe2, read, write};
use serde::{Deserialize, Serialize};

use super::namespaces;
use crate::agent;
use crate::emulation::addresses::{node_mac, port_mac};
use crate::emulation::netlink::{NetlinkBatch, VethEnd};
use crate::emulation::step::{StepError, StepResult, step};
use crate::emulation::switch::open_port;
use crate::remedy::{self, Remedy};

/// A host feature that a backend needs or can use, and whether this user has it on this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capability {
    /// A short name, such as `user-namespaces`.
    pub name: String,
    /// Whether the probe succeeded.
    pub works: bool,
    /// Whether a cluster can be created without it.
    pub optional: bool,
    /// A description of the probe.
    pub tried: String,
    /// The probe's result or error message.
    pub found: String,
    /// How to enable the capability, if it is missing and a remedy is known.
    pub remedy: Option<Remedy>,
}

/// The name of the capability for skewing the wall clocks of processes.
pub const WALL_CLOCKS: &str = "wall-clocks";

pub(crate) struct CapabilityProbe {
    pub name: &'static str,
    pub optional: bool,
    pub tried: &'static str,
    pub remedy: fn() -> Remedy,
    pub run: fn() -> StepResult<String>,
}

pub(crate) const WALL_CLOCK: CapabilityProbe = CapabilityProbe {
    name: WALL_CLOCKS,
    optional: true,
    tried: "skewed a child process's wall clock by one minute and reset it",
    remedy: remedy::ptrace_remedy,
    run: || run_in_sandbox(probe_clock_skew),
};

pub(super) const CAPABILITY_PROBES: &[CapabilityProbe] = &[
    CapabilityProbe {
        name: "user-namespaces",
        optional: true,
        tried: "created a user namespace and became root in it",
        remedy: remedy::namespaces_remedy,
        run: || {
            run_in_child(|| {
                namespaces::enter_user_namespace()?;
                let root = if geteuid().is_root() {
                    "root"
                } else {
                    "not root"
                };
                Ok(format!("{root} inside it"))
            })
        },
    },
    CapabilityProbe {
        name: "namespaces",
        optional: false,
        tried: "created net, mount, pid and ipc namespaces, as the sandbox does",
        remedy: remedy::namespaces_remedy,
        run: || run_in_child(probe_namespaces),
    },
    CapabilityProbe {
        name: "pid-namespaces",
        optional: false,
        tried: "mounted /proc as pid 1 and checked that no other process is visible",
        remedy: remedy::namespaces_remedy,
        run: || run_in_sandbox(probe_private_proc),
    },
    CapabilityProbe {
        name: "veth",
        optional: false,
        tried: "created a veth pair in a new network namespace",
        remedy: || remedy::root_command_remedy("modprobe veth"),
        run: || run_in_sandbox(|| create_veth_pair().map(|()| "created".to_owned())),
    },
    CapabilityProbe {
        name: "packet-sockets",
        optional: false,
        tried: "sent a frame with an offload header between packet sockets over a veth pair",
        remedy: || remedy::root_command_remedy("modprobe af_packet"),
        run: || run_in_sandbox(probe_packet_sockets),
    },
    CapabilityProbe {
        name: "freeze",
        optional: false,
        tried: "sent SIGSTOP to a child process and checked for state T",
        remedy: || remedy::root_command_remedy("mount -t proc proc /proc"),
        run: probe_sigstop,
    },
    WALL_CLOCK,
    CapabilityProbe {
        name: "max-namespaces",
        optional: false,
        tried: "read the limits in /proc/sys/user",
        remedy: namespace_limits_remedy,
        run: probe_namespace_limits,
    },
];

/// The argument that makes a subcommand run only its capability probes.
pub(crate) const PROBE: &str = "probe";

/// Runs the probes and prints the capabilities as JSON. This process must be single-threaded.
pub(crate) fn run_capability_probes(probes: &[CapabilityProbe]) -> ExitCode {
    // Probes with the same error message have the same cause, so they share the first one's remedy.
    let mut remedies: BTreeMap<String, Remedy> = BTreeMap::new();
    let mut found = Vec::new();
    for probe in probes {
        let result = (probe.run)().map_err(|failure| failure.to_string());
        let remedy = result.as_ref().err().map(|failure| {
            let known = remedies.entry(failure.clone());
            known.or_insert_with(probe.remedy).clone()
        });
        found.push(Capability {
            name: probe.name.to_owned(),
            works: result.is_ok(),
            optional: probe.optional,
            tried: probe.tried.to_owned(),
            found: result.unwrap_or_else(|failure| failure),
            remedy,
        });
    }
    let json = serde_json::to_string(&found).expect("capabilities are plain data");
    println!("{json}");
    ExitCode::SUCCESS
}

fn probe_failure<T>(what: impl Into<String>) -> StepResult<T> {
    Err(StepError::Check(what.into()))
}

/// Runs `work` in a forked child, and returns its result.
fn run_in_child(work: impl FnOnce() -> StepResult<String>) -> StepResult<String> {
    let (reader, writer) = step("create a pipe", pipe2(OFlag::O_CLOEXEC))?;
    // SAFETY: the probing process has one thread.
    match step("fork", unsafe { fork() })? {
        ForkResult::Child => {
            drop(reader);
            let (head, text) = match work() {
                Ok(text) => ("+", text),
                Err(failure) => ("-", failure.to_string()),
            };
            let written = fs::File::from(writer).write_all(format!("{head}{text}").as_bytes());
            std::process::exit(i32::from(written.is_err()));
        }
        ForkResult::Parent { child } => {
            drop(writer);
            let mut text = String::new();
            step(
                "read the child's result",
                fs::File::from(reader).read_to_string(&mut text),
            )?;
            step("wait for the child", waitpid(child, None))?;
            match text.split_at_checked(1) {
                Some(("+", text)) => Ok(text.to_owned()),
                Some((_, text)) => probe_failure(text),
                None => probe_failure("the child exited without a result"),
            }
        }
    }
}

/// Runs `work` as pid 1 of namespaces like the sandbox's.
pub(crate) fn run_in_sandbox(work: fn() -> StepResult<String>) -> StepResult<String> {
    run_in_child(|| {
        namespaces::enter_namespaces()?;
        run_in_child(|| {
            namespaces::isolate_mounts()?;
            work()
        })
    })
}

fn probe_namespaces() -> StepResult<String> {
    if namespaces::enter_namespaces()? {
        Ok("created in a user namespace".to_owned())
    } else {
        Ok("created without a user namespace".to_owned())
    }
}

fn probe_private_proc() -> StepResult<String> {
    let entries = step("read /proc", fs::read_dir("/proc"))?;
    let names = entries.flatten().map(|entry| entry.file_name());
    let pids: Vec<String> = names
        .map(|name| name.to_string_lossy().into_owned())
        .filter(|name| name.bytes().all(|byte| byte.is_ascii_digit()))
        .collect();
    if pids == ["1"] {
        Ok("only pid 1 is visible".to_owned())
    } else {
        probe_failure(format!("expected only pid 1, found {pids:?}"))
    }
}

fn create_veth_pair() -> StepResult<()> {
    let end = |name, mac, up| VethEnd {
        name,
        mac,
        namespace_of: None,
        up,
    };
    // The far end cannot come up before the pair is complete.
    let mut batch = NetlinkBatch::default();
    batch.add_veth_pair(
        &end("v1", port_mac(0), true),
        &end("v2", node_mac(0), false),
    );
    step("create a virtual Ethernet pair", batch.send_to_kernel())?;
    let mut batch = NetlinkBatch::default();
    batch.set_link_up(step("find a device", if_nametoindex("v2"))?);
    step("bring a device up", batch.send_to_kernel())
}

fn probe_packet_sockets() -> StepResult<String> {
    create_veth_pair()?;
    let near = step("open a packet socket", open_port("v1"))?;
    let far = step("open a packet socket", open_port("v2"))?;
    // An empty offload header, MAC addresses, the local experimental EtherType, and a payload.
    let mut frame = vec![0; 10];
    frame.extend_from_slice(&node_mac(0));
    frame.extend_from_slice(&port_mac(0));
    frame.extend_from_slice(&[0x88, 0xb5]);
    frame.resize(100, 0x5c);
    step("send a frame", write(&near, &frame))?;
    let mut fds = [PollFd::new(far.as_fd(), PollFlags::POLLIN)];
    for _ in 0..10 {
        step("wait for the frame", poll(&mut fds, 200_u16))?;
        let mut received = [0; 256];
        // The kernel may have sent its own frames on the new device first.
        if let Ok(len) = read(&far, &mut received)
            && received[10..len] == frame[10..]
        {
            return Ok("the frame arrived unchanged".to_owned());
        }
    }
    probe_failure("the frame did not arrive")
}

/// Forks a child that waits to be killed.
fn fork_idle_child() -> StepResult<Pid> {
    // SAFETY: the probing process has one thread.
    match step("fork", unsafe { fork() })? {
        ForkResult::Child => loop {
            pause();
        },
        ForkResult::Parent { child } => Ok(child),
    }
}

fn kill_and_reap(child: Pid) -> StepResult<()> {
    step("kill the child", kill(child, Signal::SIGKILL))?;
    step("wait for the child", waitpid(child, None)).map(drop)
}

fn probe_sigstop() -> StepResult<String> {
    let child = fork_idle_child()?;
    step("stop the child", kill(child, Signal::SIGSTOP))?;
    let status = waitpid(child, Some(WaitPidFlag::WUNTRACED));
    let stat = fs::read_to_string(format!("/proc/{child}/stat"));
    kill_and_reap(child)?;
    if !matches!(step("wait for the child", status)?, WaitStatus::Stopped(..)) {
        return probe_failure("the child did not stop");
    }
    let stat = step("read the child's state", stat)?;
    if stat.contains(") T ") {
        Ok("state T; processes are paused with SIGSTOP".to_owned())
    } else {
        probe_failure(stat)
    }
}

fn probe_clock_skew() -> StepResult<String> {
    let child = fork_idle_child()?;
    let result = agent::clock::check_clock_skew_support();
    kill_and_reap(child)?;
    result.map_err(|refusal| StepError::Check(refusal.message))
}

/// The cluster size that the namespace limits must allow, with one more namespace for the sandbox.
const NODES_REQUIRED: u64 = 25;

/// The namespace types whose limits are checked.
const KINDS: [&str; 6] = ["user", "net", "mnt", "pid", "uts", "ipc"];

fn read_namespace_limit(kind: &str) -> StepResult<u64> {
    let path = format!("/proc/sys/user/max_{kind}_namespaces");
    let limit = step(&format!("read {path}"), fs::read_to_string(&path))?;
    step(&format!("read {path}"), limit.trim().parse())
}

fn probe_namespace_limits() -> StepResult<String> {
    let mut least = u64::MAX;
    for kind in KINDS {
        least = least.min(read_namespace_limit(kind)?);
    }
    let found = format!("limits allow {} nodes", least.saturating_sub(1));
    if least > NODES_REQUIRED {
        Ok(found)
    } else {
        probe_failure(found)
    }
}

fn namespace_limits_remedy() -> Remedy {
    let low = KINDS
        .iter()
        .filter(|kind| read_namespace_limit(kind).is_ok_and(|limit| limit <= NODES_REQUIRED));
    let set: Vec<String> = low
        .map(|kind| format!("user.max_{kind}_namespaces=1000"))
        .collect();
    remedy::root_command_remedy(&format!("sysctl -w {}", set.join(" ")))
}
