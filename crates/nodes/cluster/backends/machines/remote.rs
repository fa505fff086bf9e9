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
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sys::wait::waitpid;
use nix::unistd::{dup2_stdin, dup2_stdout, execv};
use serde::{Deserialize, Serialize};

use super::logs;
use super::overlay::{self, Overlay};
use super::probes::CAPABILITY_PROBES;
use crate::agent::attached::restore::{RestoreGuard, require_opt_in_marker};
use crate::agent::links;
use crate::agent::{self, Machine};
use crate::backends::local::namespaces::{die_with_parent, fork_into_namespaces, isolate_mounts};
use crate::backends::local::probes::{PROBE, run_capability_probes};
use crate::emulation::step::{StepError, StepResult, step};
use crate::stderr;

/// The hidden subcommand that sets up a node on an SSH host.
pub(crate) const SUBCOMMAND: &str = "machine";

/// The argument that makes the subcommand only restore the system clock.
pub(super) const RECOVER: &str = "recover";

/// schism's directory on a host. Root owns it, so that no other user can plant an executable there.
pub(super) const HOME: &str = "/var/lib/schism";
/// The path at which a node sees its own directory.
pub(super) const NODE: &str = "/var/lib/schism/node";
/// The path at which a node sees the shared files.
pub(super) const SHARED: &str = "/var/lib/schism/shared";

/// The interval and number of retries for a host's lock. Together they outlast an orphaned agent.
const WAIT: Duration = Duration::from_millis(250);
const WAITS: usize = 56;

/// The configuration of a node. It arrives on standard input with a length prefix, followed by an
/// archive of the shared files; after that, standard input and output are the agent's channel.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NodeConfig {
    pub node: String,
    pub addr: IpAddr,
    pub index: usize,
    pub overlay: Overlay,
    pub hosts: Vec<(String, IpAddr)>,
    /// The id of the controlling cluster. A host serves one at a time.
    pub controller: String,
    pub controllers_boot: String,
    pub archive_bytes: usize,
    /// The nodes that attach to running services, and so stay in their host's pid namespace.
    pub attached: Vec<String>,
    /// Whether the node is in a tested pod. Agents of two controllers share only its network.
    #[serde(default)]
    pub is_in_pod: bool,
}

impl NodeConfig {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("a node configuration is plain data");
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

/// Runs an agent until its channel closes. `probe BOOT_ID` only prints the host's capabilities, and
/// `recover CONTROLLER` only restores its clock.
pub(crate) fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(2).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match args[..] {
        [PROBE, ..] => return run_capability_probes(CAPABILITY_PROBES),
        [RECOVER, controller] => recover_clock(controller),
        _ => lock_host_and_run_node(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}

/// Restores a clock that a killed agent left skewed. Takes the host's lock first, because a running
/// test may be skewing the clock on purpose.
fn recover_clock(controller: &str) -> StepResult<()> {
    let _lock = lock_host(controller)?;
    step("reset the system clock", agent::recover_clock())
}

fn lock_host_and_run_node() -> StepResult<()> {
    // SAFETY: nothing else in this process reads standard input, so that no byte of the channel is
    // lost in a buffer.
    let mut input = unsafe { File::from_raw_fd(0) };
    let config = step("read the node's configuration", NodeConfig::read(&input))?;
    let mut archive = vec![0; config.archive_bytes];
    step("read the shared files", input.read_exact(&mut archive))?;
    if !config.attached.is_empty() {
        require_opt_in_marker()?;
    }
    let lock_pod = || wait_for_lock(|| try_lock_network(&config.controller));
    let _pod_lock = config.is_in_pod.then(lock_pod).transpose()?;
    let _lock = lock_host(&config.controller)?;
    let host = config.overlay.endpoint(config.index).host;
    step(
        &format!("use the address {host}, which must belong to the host: set `address`"),
        UdpSocket::bind((host, 0)),
    )?;
    // A killed agent may have left the clock skewed.
    step("reset the system clock", agent::recover_clock())?;
    let dir = Path::new(HOME).join("run").join(&config.node);
    let retain_logs = || {
        step(
            "retain the logs",
            logs::retain_logs(&config.node, &dir.join("node")),
        )
    };
    retain_logs()?;
    if let Err(error) = fs::remove_dir_all(&dir)
        && error.kind() != io::ErrorKind::NotFound
    {
        stderr::log(format_args!(
            "cannot remove the files of an earlier run from {}: {error}",
            dir.display()
        ));
    }
    let made = run_node(&dir, &config, &archive);
    // Undo the node's changes to the host, and remove its files.
    let cleared = restore_network();
    let restored = step("reset the system clock", agent::recover_clock());
    retain_logs()?;
    step("remove the files", fs::remove_dir_all(&dir))?;
    made.and(cleared).and(restored)
}

fn restore_network() -> StepResult<()> {
    step("clear network faults", links::remove_all_link_faults()).and(overlay::remove_devices())
}

/// Locks this host for `controller` until the file is closed, or fails with the holder's id.
fn lock_host(controller: &str) -> StepResult<File> {
    wait_for_lock(|| try_lock_host(controller))
}

/// Locks this network namespace until the sockets are closed, or fails with the holder's id.
/// Abstract socket names belong to the namespace, and leave nothing behind.
fn try_lock_network(controller: &str) -> StepResult<[UnixDatagram; 2]> {
    const LOCK: &str = "schism-lock";
    let bind = |name: &str| UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?);
    match bind(LOCK) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            let sockets = fs::read_to_string("/proc/self/net/unix").unwrap_or_default();
            let prefix = format!("@{LOCK}-of ");
            let mut holders = sockets.lines().filter_map(|it| it.split_once(&prefix));
            Err(StepError::Check(format!(
                "the pod is in use by {}: wait until that run has ended",
                holders.next().map_or("another controller", |it| it.1)
            )))
        }
        lock => {
            let holder = bind(&format!("{LOCK}-of {controller:.80}"));
            Ok([step("lock the pod", lock)?, step("lock the pod", holder)?])
        }
    }
}

/// Waits long enough for the agents of a lost controller to release a lock.
fn wait_for_lock<T>(try_lock: impl Fn() -> StepResult<T>) -> StepResult<T> {
    let mut taken = try_lock();
    for _ in 0..WAITS {
        if !matches!(taken, Err(StepError::Check(_))) {
            break;
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "there is no runtime here, and nothing else to do"
        )]
        std::thread::sleep(WAIT);
        // The controller gives up on a silent host sooner than this wait ends.
        let _ = std::io::stderr().write_all(b" ");
        taken = try_lock();
    }
    taken
}

fn try_lock_host(controller: &str) -> StepResult<File> {
    let path = Path::new(HOME).join("lock");
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true).create(true).truncate(false);
    let mut file = step("open the lock", options.open(&path))?;
    // The first node records its controller's id. All nodes of that controller then share the lock.
    if file.try_lock().is_ok() {
        step("write the lock", file.set_len(0))?;
        step("write the lock", file.write_all(controller.as_bytes()))?;
        // The host's other nodes wait for the lock, so this removes only leftovers.
        step(
            "remove other versions of schism",
            remove_other_executables(),
        )?;
        restore_network()?;
    }
    step("take the lock", file.lock_shared())?;
    let holder = step("read the lock", fs::read_to_string(&path))?;
    if holder != controller {
        return Err(StepError::Check(format!("the host is in use by {holder}")));
    }
    Ok(file)
}

/// Removes other versions of the executable. None is running, because the caller holds the lock.
fn remove_other_executables() -> io::Result<()> {
    let own = std::env::current_exe()?;
    for entry in fs::read_dir(HOME)? {
        let directory = entry?.path();
        if directory.join("schism").is_file() && !own.starts_with(&directory) {
            fs::remove_dir_all(directory)?;
        }
    }
    Ok(())
}

fn run_node(dir: &Path, config: &NodeConfig, archive: &[u8]) -> StepResult<()> {
    let (own, shared, hosts) = (dir.join("node"), dir.join("shared"), dir.join("hosts"));
    for directory in [&own, &shared, &PathBuf::from(NODE), &PathBuf::from(SHARED)] {
        step("create a directory", fs::create_dir_all(directory))?;
    }
    let unpacked = tar::Archive::new(archive).unpack(&shared);
    step("extract the shared files", unpacked)?;
    let mut names = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
    for (name, addr) in &config.hosts {
        names.push_str(&format!("{addr} {name}\n"));
    }
    if config.overlay.endpoint(config.index).is_isolated {
        // No name server can be reached to resolve the host's name.
        let name = step("read the host name", nix::unistd::gethostname())?;
        let name = name.to_string_lossy();
        if name != "localhost" && config.hosts.iter().all(|(node, _)| *node != name) {
            names.push_str(&format!("{} {name}\n", config.addr));
        }
    }
    step("write the nodes' hosts file", fs::write(&hosts, names))?;
    config.overlay.join_node(config.index)?;

    let is_attached = config.attached.contains(&config.node);
    let pids = if is_attached { 0 } else { libc::CLONE_NEWPID };
    let namespaces = (pids | libc::CLONE_NEWNS) as u64;
    let Some(agent) = step("create namespaces", fork_into_namespaces(namespaces))? else {
        let Err(failure) = exec_agent(config, &own, &shared, &hosts);
        eprintln!("{failure}");
        std::process::exit(1);
    };
    let _restore = is_attached.then(|| RestoreGuard::new(agent)).transpose()?;
    // Only the agent may hold the channel.
    let redirect = || -> io::Result<()> {
        let null = File::options().read(true).write(true).open("/dev/null")?;
        dup2_stdin(&null)?;
        Ok(dup2_stdout(&null)?)
    };
    step("close the channel", redirect())?;
    loop {
        match waitpid(agent, None) {
            Err(Errno::EINTR) => {}
            // The agent has already logged why it exited.
            waited => return step("wait for the agent", waited).map(drop),
        }
    }
}

fn exec_agent(
    config: &NodeConfig,
    own: &Path,
    shared: &Path,
    hosts: &Path,
) -> StepResult<std::convert::Infallible> {
    step("set the agent's parent-death signal", die_with_parent())?;
    isolate_mounts()?;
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
        controllers_boot: config.controllers_boot.clone(),
    };
    let args = agent::agent_args(&config.node, config.addr, agent::STDIO, NODE, &machine);
    let argv = agent::to_exec_argv(args)?;
    step("execute the agent", execv(c"/proc/self/exe", &argv))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_a_config_leaves_the_following_bytes_unread() {
        let config = NodeConfig {
            node: "n1".to_owned(),
            addr: [10, 0, 0, 1].into(),
            index: 0,
            overlay: Overlay::new(Vec::new(), "somebody"),
            hosts: vec![("n1".to_owned(), [10, 0, 0, 1].into())],
            controller: "somebody".to_owned(),
            controllers_boot: "some-boot".to_owned(),
            archive_bytes: 4,
            attached: Vec::new(),
            is_in_pod: false,
        };
        let sent = [config.to_bytes(), b"rest".to_vec()].concat();
        let mut input = &sent[..];
        let read = NodeConfig::read(&mut input).unwrap();
        assert_eq!((read.node, read.hosts), (config.node, config.hosts));
        assert_eq!(input, b"rest");
    }
}
