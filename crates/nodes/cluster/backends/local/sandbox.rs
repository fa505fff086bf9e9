//! The sandbox: disposable namespaces that hold one cluster of the local backend. It runs as the
//! internal command `schism sandbox`, started by `mod.rs`. `nodes.rs` creates its nodes.
//!
//! ```text
//! outer process      creates the namespaces, then waits
//!   `- pid 1         supervises the nodes and runs the switch
//!        |- agent    pid 1 of node n1's own pid namespace
//!        `- ...
//! ```
//!
//! Nothing outlives pid 1: the kernel kills every process in its pid namespace, which releases the
//! mounts, interfaces and namespaces. Pid 1 exits when the controller closes the control channel,
//! when the outer process dies, or on an error. This file uses no async runtime or threads, so
//! forking is always safe.

use std::os::fd::AsFd;
use std::process::ExitCode;

use nix::errno::Errno;
use nix::fcntl::FdFlag;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getppid};

use super::namespaces::{adopt_inherited_fd, die_with_parent, enter_namespaces, set_fd_flags};
use super::nodes::{create_nodes, prepare_sandbox};
use super::probes;
use super::protocol::{NodeKind, SandboxSetup};
use crate::backends::vm::ports::start_guests;
use crate::emulation::control::{ControlChannel, EventSource, run_switch_loop};
use crate::emulation::step::{StepError, StepResult, step};
use crate::emulation::switch::Switch;
use crate::error::{Refusal, RefusalKind};
use crate::protocol::FromPeer;

/// The hidden subcommand that runs a sandbox.
pub(crate) const SUBCOMMAND: &str = "sandbox";

/// Runs the sandbox: `schism sandbox CONTROL_FD CONTROLLER_PID DIR`. Returns when it has exited.
pub(crate) fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(2).collect();
    if args == [probes::PROBE] {
        return probes::run_capability_probes(probes::CAPABILITY_PROBES);
    }
    let [control, controller, _dir] = &args[..] else {
        eprintln!("schism sandbox is an internal command that only schism runs");
        return ExitCode::from(2);
    };
    let (Ok(control), Ok(controller)) = (control.parse(), controller.parse()) else {
        eprintln!("schism sandbox: expected a descriptor and a pid, found {control} {controller}");
        return ExitCode::from(2);
    };
    match run_outer_process(control, controller) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            eprintln!("sandbox: {failure}");
            // The controller would otherwise only see the channel close.
            let refusal = Refusal::new(RefusalKind::Io, failure.to_string());
            if let Ok(control) = open_control_channel(control) {
                let _ = control.send(FromPeer::encode_response::<()>(0, Err(refusal)));
            }
            ExitCode::FAILURE
        }
    }
}

/// Creates the namespaces, forks pid 1 and waits for it.
fn run_outer_process(control: i32, controller: i32) -> StepResult<u8> {
    step("set the sandbox's parent-death signal", die_with_parent())?;
    if getppid() != Pid::from_raw(controller) {
        return Err(StepError::ControllerEnded);
    }
    enter_namespaces()?;
    // Changing credentials clears the parent-death signal.
    step("set the sandbox's parent-death signal", die_with_parent())?;
    if getppid() != Pid::from_raw(controller) {
        return Err(StepError::ControllerEnded);
    }
    // SAFETY: this process has one thread.
    match step("fork pid 1", unsafe { fork() })? {
        ForkResult::Child => match run_pid_1(control) {
            Ok(()) => std::process::exit(0),
            Err(failure) => {
                eprintln!("sandbox: {failure}");
                std::process::exit(1);
            }
        },
        ForkResult::Parent { child } => {
            close_inherited_fds();
            loop {
                match waitpid(child, None) {
                    Ok(WaitStatus::Exited(_, code)) => return Ok(code as u8),
                    Ok(WaitStatus::Signaled(..)) => return Ok(1),
                    Ok(_) | Err(Errno::EINTR) => {}
                    Err(error) => return step("wait for pid 1", Err(error)),
                }
            }
        }
    }
}

/// Closes everything but standard input, output and error: only pid 1 may hold the channels.
fn close_inherited_fds() {
    // SAFETY: the descriptors above 2 are not used in this process from here on.
    unsafe { libc::close_range(3, u32::MAX, 0) };
}

/// Handles the setup request, then runs the switch until the control channel closes.
fn run_pid_1(control: i32) -> StepResult<()> {
    step("set the parent-death signal of pid 1", die_with_parent())?;
    let mut control = open_control_channel(control)?;
    let (id, setup) = control.next_request::<SandboxSetup>()?;
    // A node must not hold another node's channel: it would hide that node's death.
    for node in &setup.nodes {
        step(
            "keep a channel from being inherited",
            set_fd_flags(node.channel, FdFlag::FD_CLOEXEC),
        )?;
    }
    let made = match &setup.made_of {
        NodeKind::Namespaces { .. } => prepare_sandbox(&setup).and_then(|()| create_nodes(&setup)),
        NodeKind::Guests { commands } => start_guests(&setup, commands),
    };
    let (switch, pids) = match made {
        Ok(made) => made,
        Err(failure) => {
            let refusal = Refusal::new(RefusalKind::Io, failure.to_string());
            let _ = control.send(FromPeer::encode_response::<()>(id, Err(refusal)));
            return Err(failure);
        }
    };
    control.send(FromPeer::encode_response(id, Ok(())))?;
    run_switch_and_reap_agents(&mut control, switch, &pids)
}

fn open_control_channel(control: i32) -> StepResult<ControlChannel> {
    let what = "take over the control channel";
    let input = step(what, adopt_inherited_fd(control))?;
    let output = step(what, input.try_clone())?;
    step(what, ControlChannel::new(input, output))
}

/// Runs the switch, and reaps agents that exit.
fn run_switch_and_reap_agents(
    control: &mut ControlChannel,
    switch: Switch,
    pids: &[Pid],
) -> StepResult<()> {
    let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
    let sigchld = SignalFd::with_flags(&SigSet::from(Signal::SIGCHLD), flags);
    let sigchld = step("watch for child exits", sigchld)?;
    let also = EventSource {
        event: sigchld.as_fd(),
        act: &mut || {
            let _ = sigchld.read_signal();
            reap_agents(pids)
        },
    };
    run_switch_loop(control, switch, Some(also))
}

/// Reaps exited children. Each node's own pid 1 reaps its orphans. The controller detects an
/// agent's exit when its channel closes.
fn reap_agents(pids: &[Pid]) -> StepResult<()> {
    loop {
        let (pid, status) = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, status)) => (pid, status),
            Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, 128 + signal as i32),
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return Ok(()),
            Ok(_) | Err(Errno::EINTR) => continue,
            Err(error) => return step("wait for an agent", Err(error)),
        };
        if let Some(node) = pids.iter().position(|&agent| agent == pid) {
            eprintln!("sandbox: the agent of node {node} exited with status {status}");
        }
    }
}
