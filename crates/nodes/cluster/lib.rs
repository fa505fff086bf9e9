//! The test cluster: nodes, the agent on each of them, and the emulated network between them.
//!
//! ```text
//! controller                       sandbox (user, net, mount, pid, ipc namespaces)
//!   Cluster, Node, Network           pid 1: supervisor and switch
//!        |  one channel per node       |-- n1: net, mount, uts, pid, ipc; pid 1 = agent -- services
//!        +---------------------------- |-- n2: ...
//! ```
//!
//! The controller re-executes its own binary as `sandbox`, which executes it as `agent` for every
//! node, so `main` must call [`dispatch`] first. All descendants of the sandbox's pid 1 die with
//! it, and it dies with the controller.
//!
//! This crate is independent of workloads, fault plans and checkers. Start reading in `cluster.rs`.
//! Code that runs on nodes is in `agent/`, and the local backend is in `backends/local/`. The switch,
//! the FUSE layer and the channels are in the crate `datapath`.

mod agent;
pub mod attachment;
mod backend;
mod backends;
pub mod clock;
mod cluster;
mod dump;
mod evidence;
pub mod go;
mod interruptions;
pub mod kubectl;
mod network;
mod node;
mod protocol;
mod remedy;
mod rhythm;
mod spec;
mod static_link;
mod stderr;
mod tap;
mod vitals;

use std::process::ExitCode;

pub use datapath::{actions, journal, seccomp};
use datapath::{channel, emulation, error, links, lock, ports, traffic};

pub use agent::rotated_from;
pub use backends::containers::{ContainerLauncher, Image, Privileges, images, sweep};
pub use backends::files::own_program;
pub use backends::local::bench;
pub use backends::local::capabilities::{Capability, WALL_CLOCKS, capabilities};
pub use backends::machines::pods::{
    AgentPods, PodAgents, PodOptions, TargetPod, create_in_pods, executable_path_in_image,
};
pub use backends::machines::{CUT_LINKS, MACHINE_CLOCK, NODE_NETWORKS, SLOW_LINKS, look};
pub use backends::trial::try_out;
pub use backends::vm::image::GuestImage;
pub use backends::vm::suspension::Guest;
pub use backends::{create, create_attached};
pub use channel::{PipeReader, PipeWriter};
pub use cluster::{Cluster, Events};
pub use dump::ProcessDump;
pub use error::{Error, Refusal, RefusalKind};
pub use evidence::{
    ClockEvidence, ClockUsage, FreezeEvidence, FreezeMethod, KillEvidence, MachineClock,
    ProcessClock, ProcessState, ThawEvidence,
};
pub use interruptions::Interruptions;
pub use links::{Applied, LinkCount, LinkCounters, LinkMatrix, LinkPolicy};
pub use network::Network;
pub use node::{Node, NodeEvent, NodePod, Pipe};
pub use ports::Ports;
pub use protocol::{
    CommandOutput, Exit, NodeEventKind, ProbeArrival, ProbeBurst, ServiceSpec, ShellCommand,
    service_and_program,
};
pub use remedy::Remedy;
pub use rhythm::{BEAT, Rhythm, on_each_beat};
pub use spec::{Backend, ClusterSpec, Engine, Machine, NodeNeeds, Role};
pub use tap::Tap;
pub use traffic::{LinkTraffic, Traffic};
pub use vitals::{Gap, Vitals};

/// The parts of the VM backend and the agent that the exact guest shares. Not a stable interface.
pub mod vm {
    pub use crate::agent::dump::dump_node;
    pub use crate::backends::local::namespaces::die_with_parent;
    pub use crate::backends::vm::disk::create_disk_image;
    pub use crate::backends::vm::emulator::{BARE_MACHINE, option_value};
    pub use crate::backends::vm::guest::mount_kernel_filesystems;
    pub use crate::backends::vm::image::{EMULATOR, MKE2FS, find_program};
    pub use crate::rhythm::VIRTUAL_TIME;
}

use backends::containers::init;
use backends::local::sandbox;
use backends::machines::pods::relay::in_pod as relay;
use backends::machines::remote;
use backends::vm::guest;
use emulation::attach;

/// Runs the sandbox, agent or switch if the process was started with one of their hidden
/// subcommands. Call it first in `main`, before any thread exists, and exit with the code that it
/// returns, if any.
#[must_use]
pub fn dispatch() -> Option<ExitCode> {
    static_link::prevent_dynamic_loading();
    match std::env::args().nth(1).as_deref() {
        Some(sandbox::SUBCOMMAND) => Some(sandbox::main()),
        Some(agent::SUBCOMMAND) => Some(agent::main()),
        Some(name @ (init::NODE | init::SHELL | init::HOST_SHELL)) => Some(init::main(name)),
        Some(attach::SUBCOMMAND) => Some(attach::main()),
        Some(remote::SUBCOMMAND) => Some(remote::main()),
        Some(relay::SUBCOMMAND) => Some(relay::main()),
        Some(guest::SUBCOMMAND) => Some(guest::main()),
        _ => None,
    }
}
