//! The remote side of the SSH backend: `schism machine` prepares a node on an existing host, runs
//! the agent, and cleans up however the agent exits.
//!
//! The agent is pid 1 of a pid namespace, so the kernel kills its descendants when it exits. Each
//! node has its own mount namespace and sees its files at the same paths, even when several share a
//! host.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{IpAddr, UdpSocket};
use std::os::fd::FromRawFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sys::wait::waitpid;
use nix::unistd::{dup2_stdin, dup2_stdout, execv};
use serde::{Deserialize, Serialize};

use super::attempts::ATTEMPTS;
use super::logs;
use super::overlay::{self, Overlay};
use crate::agent::attached::restore::{RestoreGuard, require_marker};
use crate::agent::links;
use crate::agent::{self, Machine};
use crate::backends::local::attempts::{PROBE, probe};
use crate::backends::local::namespaces::{die_with_parent, fork_into, separate_mounts};
use crate::emulation::step::{Step, StepError, step};

/// The hidden subcommand by which a program makes a place for a node.
pub(crate) const SUBCOMMAND: &str = "machine";

/// Its argument to put the clock right, and to do nothing else.
pub(super) const RECOVER: &str = "recover";

/// Where everything of ours is on a machine: root's, so that nobody else can put a program there.
pub(super) const HOME: &str = "/var/lib/schism";
/// Where a node sees its own files.
pub(super) const NODE: &str = "/var/lib/schism/node";
/// Where it sees what it shares with the controller.
pub(super) const SHARED: &str = "/var/lib/schism/shared";

/// How long another controller is waited for: for longer than an agent lives that hears of none.
const WAIT: Duration = Duration::from_millis(250);
const WAITS: usize = 56;

/// What is wanted. It comes first on standard input, behind its length, and is followed by an
/// archive of what is shared; from then on standard input and output are the agent's channel.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NodeConfig {
    /// The node.
    pub node: String,
    /// Its address in the test network.
    pub addr: IpAddr,
    /// Its index in the cluster.
    pub index: usize,
    /// How the nodes are connected.
    pub overlay: Overlay,
    /// The names and addresses of all nodes.
    pub hosts: Vec<(String, IpAddr)>,
    /// Who commands it: a machine obeys one at a time.
    pub controller: String,
    /// The boot of the machine that it is on.
    pub controllers_boot: String,
    /// How long the archive is.
    pub archive_bytes: usize,
    /// The nodes that attach to running services, and so stay in their host's pid namespace.
    pub attached: Vec<String>,
}

impl NodeConfig {
    /// As it is sent.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("a place is plain data");
        [&(json.len() as u32).to_be_bytes()[..], &json].concat()
    }

    fn read(mut input: impl Read) -> io::Result<NodeConfig> {
        let mut len = [0; 4];
        input.read_exact(&mut len)?;
        let mut json = vec![0; u32::from_be_bytes(len) as usize];
        input.read_exact(&mut json)?;
        Ok(serde_json::from_slice(&json)?)
    }
}

/// Runs an agent until its channel ends. With `probe` and the boot of the controller's machine it
/// only finds out what this one can do, and with `recover` and who commands it only puts the clock
/// right.
#[must_use]
pub(crate) fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(2).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match args[..] {
        [PROBE, ..] => return probe(ATTEMPTS),
        [RECOVER, controller] => recover(controller),
        _ => run(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}

/// Puts the clock right that somebody who was killed may have left wrong. Who is there yet moves it
/// for a test.
fn recover(controller: &str) -> Step<()> {
    let _lock = take_machine(controller)?;
    step("reset the system clock", agent::recover())
}

fn run() -> Step<()> {
    // SAFETY: nothing else in this process reads standard input, so that no byte of the channel is
    // lost in a buffer.
    let mut input = unsafe { File::from_raw_fd(0) };
    let place = step("read the node's configuration", NodeConfig::read(&input))?;
    let mut archive = vec![0; place.archive_bytes];
    step("read the shared files", input.read_exact(&mut archive))?;
    if !place.attached.is_empty() {
        require_marker()?;
    }
    let _lock = take_machine(&place.controller)?;
    let host = place.overlay.endpoint(place.index).host;
    step(
        &format!("use the address {host}, which must belong to the host: set `address`"),
        UdpSocket::bind((host, 0)),
    )?;
    // What a killed one may have left.
    step("reset the system clock", agent::recover())?;
    let dir = Path::new(HOME).join("run").join(&place.node);
    let retain_logs = || {
        step(
            "retain the logs",
            logs::retain(&place.node, &dir.join("node")),
        )
    };
    retain_logs()?;
    let _ = fs::remove_dir_all(&dir);
    let made = run_in(&dir, &place, &archive);
    // What the node had is gone with it, and so is what it did to the machine.
    let cleared = restore_network();
    let righted = step("reset the system clock", agent::recover());
    retain_logs()?;
    step("remove the files", fs::remove_dir_all(&dir))?;
    made.and(cleared).and(righted)
}

fn restore_network() -> Step<()> {
    step("clear network faults", links::clear()).and(overlay::leave())
}

/// Makes this machine the controller's for as long as the answer lives, or says whose it is. One
/// that was lost lets go of it by itself, which is waited for.
fn take_machine(controller: &str) -> Step<File> {
    let mut taken = try_machine(controller);
    for _ in 0..WAITS {
        if !matches!(taken, Err(StepError::Seen(_))) {
            break;
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "there is no runtime here, and nothing else to do"
        )]
        std::thread::sleep(WAIT);
        // The controller gives up on a silent host sooner than this wait ends.
        let _ = std::io::stderr().write_all(b" ");
        taken = try_machine(controller);
    }
    taken
}

fn try_machine(controller: &str) -> Step<File> {
    let path = Path::new(HOME).join("lock");
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true).create(true).truncate(false);
    let mut file = step("open the lock", options.open(&path))?;
    // Whoever comes first writes who it is. All nodes of one controller hold the lock together.
    if file.try_lock().is_ok() {
        step("write the lock", file.set_len(0))?;
        step("write the lock", file.write_all(controller.as_bytes()))?;
        // The host's other nodes wait for the lock, so this removes only leftovers.
        step("remove other versions of schism", forget_others())?;
        restore_network()?;
    }
    step("take the lock", file.lock_shared())?;
    let holder = step("read the lock", fs::read_to_string(&path))?;
    if holder != controller {
        return Err(StepError::Seen(format!("the host is in use by {holder}")));
    }
    Ok(file)
}

/// Removes the copies of other versions, which nobody runs: the machine is ours.
fn forget_others() -> io::Result<()> {
    let own = std::env::current_exe()?;
    for entry in fs::read_dir(HOME)? {
        let folder = entry?.path();
        if folder.join("schism").is_file() && !own.starts_with(&folder) {
            fs::remove_dir_all(folder)?;
        }
    }
    Ok(())
}

fn run_in(dir: &Path, place: &NodeConfig, archive: &[u8]) -> Step<()> {
    let (own, shared, hosts) = (dir.join("node"), dir.join("shared"), dir.join("hosts"));
    for folder in [&own, &shared, &PathBuf::from(NODE), &PathBuf::from(SHARED)] {
        step("create a directory", fs::create_dir_all(folder))?;
    }
    let unpacked = tar::Archive::new(archive).unpack(&shared);
    step("extract the shared files", unpacked)?;
    let mut names = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
    for (name, addr) in &place.hosts {
        names.push_str(&format!("{addr} {name}\n"));
    }
    if place.overlay.endpoint(place.index).is_isolated {
        // No name server can be reached to resolve the host's name.
        let name = step("read the host name", nix::unistd::gethostname())?;
        let name = name.to_string_lossy();
        if name != "localhost" && place.hosts.iter().all(|(node, _)| *node != name) {
            names.push_str(&format!("{} {name}\n", place.addr));
        }
    }
    step("write the nodes' hosts file", fs::write(&hosts, names))?;
    place.overlay.join(place.index)?;

    let is_attached = place.attached.contains(&place.node);
    let pids = if is_attached { 0 } else { libc::CLONE_NEWPID };
    let namespaces = (pids | libc::CLONE_NEWNS) as u64;
    let Some(agent) = step("create namespaces", fork_into(namespaces))? else {
        let Err(failure) = become_agent(place, &own, &shared, &hosts);
        eprintln!("{failure}");
        std::process::exit(1);
    };
    let _restore = is_attached.then(|| RestoreGuard::new(agent)).transpose()?;
    // Only the agent may hold the channel.
    let nothing = || File::options().read(true).write(true).open("/dev/null");
    step(
        "close the channel",
        nothing().and_then(|null| Ok(dup2_stdin(null)?)),
    )?;
    step(
        "close the channel",
        nothing().and_then(|null| Ok(dup2_stdout(null)?)),
    )?;
    loop {
        match waitpid(agent, None) {
            Err(Errno::EINTR) => {}
            // The agent has said itself why it ended.
            waited => return step("wait for the agent", waited).map(drop),
        }
    }
}

fn become_agent(
    place: &NodeConfig,
    own: &Path,
    shared: &Path,
    hosts: &Path,
) -> Step<std::convert::Infallible> {
    step("set the agent's parent-death signal", die_with_parent())?;
    separate_mounts()?;
    for (from, to) in [(own, NODE), (shared, SHARED), (hosts, "/etc/hosts")] {
        let (none, bind): (Option<&str>, _) = (None, MsFlags::MS_BIND);
        let bound = mount(Some(from), to, none, bind, none);
        step(&format!("bind-mount {} at {to}", from.display()), bound)?;
    }
    step(
        "enter the node's directory",
        std::env::set_current_dir(NODE),
    )?;
    let machine = Machine::Own {
        controllers_boot: place.controllers_boot.clone(),
    };
    let args = agent::args(&place.node, place.addr, agent::STDIO, NODE, &machine);
    let argv = agent::argv(args)?;
    step("execute the agent", execv(c"/proc/self/exe", &argv))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_follows_a_place_is_left_to_be_read() {
        let place = NodeConfig {
            node: "n1".to_owned(),
            addr: [10, 0, 0, 1].into(),
            index: 0,
            overlay: Overlay::new(Vec::new(), "somebody"),
            hosts: vec![("n1".to_owned(), [10, 0, 0, 1].into())],
            controller: "somebody".to_owned(),
            controllers_boot: "some-boot".to_owned(),
            archive_bytes: 4,
            attached: Vec::new(),
        };
        let sent = [place.to_bytes(), b"rest".to_vec()].concat();
        let mut input = &sent[..];
        let read = NodeConfig::read(&mut input).unwrap();
        assert_eq!((read.node, read.hosts), (place.node, place.hosts));
        assert_eq!(input, b"rest");
    }
}
