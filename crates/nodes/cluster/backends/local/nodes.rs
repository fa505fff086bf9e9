//! Creates the sandbox's nodes: forks a process into new namespaces for each, connects it to the
//! switch with a veth pair, and executes the agent in it.

use std::fs;
use std::io::{Read, Write};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::fcntl::{FdFlag, OFlag};
use nix::mount::{MsFlags, mount};
use nix::net::if_::if_nametoindex;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, execv, pipe2};

use super::namespaces::{
    adopt_inherited_fd, die_with_parent, fork_into_namespaces, isolate_mounts, mount_proc,
    set_fd_flags,
};
use super::protocol::{SandboxSetup, SetupNode};
use crate::agent::{self, Machine};
use crate::emulation::addresses::{direct_veth_addr, direct_veth_mac, node_addr};
use crate::emulation::netlink::{NetlinkBatch, VethEnd};
use crate::emulation::step::{StepError, StepResult, step};
use crate::emulation::switch::Switch;
use crate::emulation::{disable_ipv6, hosts_file_content, join_network};

/// Sets up the mounts, hosts file and loopback device of the sandbox, before the nodes are forked.
pub(super) fn prepare_sandbox(setup: &SandboxSetup) -> StepResult<()> {
    isolate_mounts()?;
    // The kernel must not send its own frames on the switch's ports.
    disable_ipv6("default")?;
    let dir = setup
        .nodes
        .first()
        .and_then(|node| Path::new(&node.dir).parent());
    if let Some(dir) = dir
        && Path::new("/etc/hosts").exists()
    {
        let names = setup.nodes.iter().map(|node| node.name.as_str());
        let file = dir.join("hosts");
        step(
            "write the nodes' hosts file",
            fs::write(&file, hosts_file_content(names)),
        )?;
        let (none, bind): (Option<&str>, _) = (None, MsFlags::MS_BIND);
        step(
            "bind the hosts file",
            mount(Some(&file), "/etc/hosts", none, bind, none),
        )?;
    }
    let mut batch = NetlinkBatch::default();
    batch.set_link_up(1);
    step("bring loopback up", batch.send_to_kernel())
}

/// A node under construction, whose first process waits until its network device exists.
struct PendingNode {
    pid: Pid,
    release: OwnedFd,
    failure: OwnedFd,
}

/// Creates all nodes and the switch between them. Returns when every agent was executed.
pub(super) fn create_nodes(setup: &SandboxSetup) -> StepResult<(Switch, Vec<Pid>)> {
    let n = setup.nodes.len();
    let child_signal = SigSet::from(Signal::SIGCHLD);
    step("block SIGCHLD", child_signal.thread_block())?;
    let mut pending = Vec::with_capacity(n);
    for index in 0..n {
        pending.push(fork_node(setup, index)?);
    }
    let devices: Vec<String> = (1..=n).map(|port| format!("v{port}")).collect();
    let mut batch = NetlinkBatch::default();
    for (index, (node, device)) in pending.iter().zip(&devices).enumerate() {
        batch.add_node_veth(index, device, node.pid.as_raw());
    }
    if setup.has_direct_veth_pair() && n >= 2 {
        let end = |index: usize| VethEnd {
            name: "direct",
            mac: direct_veth_mac(index),
            namespace_of: Some(pending[index].pid.as_raw()),
            up: false,
        };
        batch.add_veth_pair(&end(0), &end(1));
    }
    step("create the nodes' devices", batch.send_to_kernel())?;
    let names = setup.nodes.iter().map(|node| node.name.clone()).collect();
    let switch = step(
        "open the switch's ports",
        Switch::new(names, setup.seed, &devices),
    )?;
    for node in &pending {
        step("release a node", nix::unistd::write(&node.release, b"!"))?;
    }
    for (node, setup) in pending.iter_mut().zip(&setup.nodes) {
        // End of file means that the agent was executed, because the pipe is close-on-exec.
        let mut what = String::new();
        let failure = step("read a node's startup status", node.failure.try_clone())?;
        step(
            "read a node's startup status",
            fs::File::from(failure).read_to_string(&mut what),
        )?;
        if !what.is_empty() {
            let node = setup.name.clone();
            return Err(StepError::Node { node, why: what });
        }
        // The agent has its own copy now; this one would hide its exit from the controller.
        drop(step(
            "release a channel",
            adopt_inherited_fd(setup.channel),
        )?);
    }
    Ok((switch, pending.into_iter().map(|node| node.pid).collect()))
}

/// Forks a node's first process into its own namespaces.
fn fork_node(setup: &SandboxSetup, index: usize) -> StepResult<PendingNode> {
    let (released, release) = step("create a pipe", pipe2(OFlag::O_CLOEXEC))?;
    let (failure, failed) = step("create a pipe", pipe2(OFlag::O_CLOEXEC))?;
    let flags = libc::CLONE_NEWPID
        | libc::CLONE_NEWNET
        | libc::CLONE_NEWNS
        | libc::CLONE_NEWUTS
        | libc::CLONE_NEWIPC;
    if let Some(pid) = step(
        "create a node's namespaces",
        fork_into_namespaces(flags as u64),
    )? {
        return Ok(PendingNode {
            pid,
            release,
            failure,
        });
    }
    drop((release, failure));
    let Err(failure) = exec_agent(setup, index, released);
    let _ = fs::File::from(failed).write_all(failure.to_string().as_bytes());
    std::process::exit(1);
}

/// Runs in a node's first process: configures the node and executes the agent.
fn exec_agent(
    setup: &SandboxSetup,
    index: usize,
    released: OwnedFd,
) -> StepResult<std::convert::Infallible> {
    let SetupNode { name, dir, channel } = &setup.nodes[index];
    step("set the node's parent-death signal", die_with_parent())?;
    step("set the host name", nix::unistd::sethostname(name))?;
    mount_proc()?;
    let mut go = [0_u8];
    let ready = step("wait for the device", nix::unistd::read(&released, &mut go))?;
    if ready == 0 {
        return Err(StepError::Aborted);
    }
    join_network(index, setup.nodes.len())?;
    if setup.has_direct_veth_pair() && index < 2 {
        let mut batch = NetlinkBatch::default();
        let direct = step("find the direct device", if_nametoindex("direct"))?;
        batch.add_address(direct, direct_veth_addr(index), 24);
        batch.set_link_up(direct);
        batch.add_neighbour(
            direct,
            direct_veth_addr(1 - index),
            direct_veth_mac(1 - index),
        );
        step("set up the direct device", batch.send_to_kernel())?;
    }

    step("pass the channel", set_fd_flags(*channel, FdFlag::empty()))?;
    step("enter the node's directory", std::env::set_current_dir(dir))?;
    step("unblock signals", SigSet::empty().thread_set_mask())?;
    let addr = IpAddr::V4(node_addr(index));
    let args = agent::agent_args(name, addr, *channel, dir, &Machine::Shared);
    let argv = agent::to_exec_argv(args)?;
    step("execute the agent", execv(c"/proc/self/exe", &argv))
}
