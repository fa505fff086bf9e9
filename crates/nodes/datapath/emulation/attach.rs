//! The standalone switch (`schism switch`) for nodes created elsewhere. It puts one end of a veth
//! pair into each node's network namespace. Standard input and output are the control channel; when
//! that closes, the switch exits and its devices are removed.

use std::fs::File;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::process::ExitCode;

use nix::sched::{CloneFlags, setns, unshare};

use super::control::{ControlChannel, run_switch_loop};
use super::netlink::NetlinkBatch;
use super::protocol::Attach;
use super::step::{StepResult, step};
use super::switch::Switch;
use super::{disable_ipv6, join_network};
use crate::envelope::FromPeer;
use crate::error::{Refusal, RefusalKind};

/// The hidden subcommand that runs a standalone switch.
pub const SUBCOMMAND: &str = "switch";

pub fn main() -> ExitCode {
    match attach_and_run_switch() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("switch: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn attach_and_run_switch() -> StepResult<()> {
    // SAFETY: nothing else in this process uses standard input and output.
    let (input, output) = unsafe { (OwnedFd::from_raw_fd(0), OwnedFd::from_raw_fd(1)) };
    let mut control = step("take over the channel", ControlChannel::new(input, output))?;
    let (id, request) = control.next_request::<Attach>()?;
    let switch = match attach(&request) {
        Ok(switch) => switch,
        Err(failure) => {
            let refusal = Refusal::new(RefusalKind::Io, failure.to_string());
            control.send(FromPeer::encode_response::<()>(id, Err(refusal)))?;
            return Err(failure);
        }
    };
    control.send(FromPeer::encode_response(id, Ok(())))?;
    run_switch_loop(&mut control, switch, None)
}

fn attach(request: &Attach) -> StepResult<Switch> {
    let mut namespaces = Vec::new();
    for node in &request.nodes {
        let path = format!("/proc/{}/ns/net", node.pid);
        namespaces.push(step(
            &format!("open the network namespace of {}", node.name),
            File::open(path),
        )?);
    }
    // The switch's devices are in a namespace that disappears with this process.
    step(
        "create a network namespace",
        unshare(CloneFlags::CLONE_NEWNET),
    )?;
    let own = step(
        "open the switch's network namespace",
        File::open("/proc/thread-self/ns/net"),
    )?;
    let devices: Vec<String> = (1..=namespaces.len())
        .map(|port| format!("v{port}"))
        .collect();
    let mut batch = NetlinkBatch::default();
    for (index, (node, device)) in request.nodes.iter().zip(&devices).enumerate() {
        batch.add_node_veth(index, device, node.pid);
    }
    disable_ipv6("default")?;
    step("create the nodes' devices", batch.send_to_kernel())?;
    let names = request.nodes.iter().map(|node| node.name.clone()).collect();
    let switch = Switch::new(names, request.seed, &devices);
    let switch = step("open the switch's ports", switch)?;
    for (index, namespace) in namespaces.iter().enumerate() {
        let enter = setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET);
        step("enter a node's network namespace", enter)?;
        join_network(index, namespaces.len())?;
    }
    step(
        "return to the switch's network namespace",
        setns(own.as_fd(), CloneFlags::CLONE_NEWNET),
    )?;
    Ok(switch)
}
