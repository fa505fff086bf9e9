//! The SSH backend: each node runs on an existing host, which it may share with other nodes.
//!
//! ```text
//! session.rs    SSH session: host key verification, authentication, one channel
//! host.rs       checks a host and copies the executable to it
//! remote.rs     remote setup before the agent runs, and cleanup afterwards
//! overlay.rs    separate addresses for nodes that share a host
//! logs.rs       logs that survive a lost connection
//! links.rs      network faults between hosts
//! pods.rs       the same nodes in Kubernetes pods
//! probes.rs     capability probes
//! ```
//!
//! The schism executable is copied to each host once, into a root-owned directory named after its
//! checksum. The remote process undoes its changes when its channel closes or has been silent for ten
//! seconds.

mod host;
mod links;
mod logs;
mod overlay;
pub(crate) mod pods;
mod probes;
pub(crate) mod remote;
#[cfg(feature = "ssh")]
mod session;
#[cfg(not(feature = "ssh"))]
#[path = "no_session.rs"]
mod session;

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{IpAddr, Shutdown};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use async_trait::async_trait;
use futures_util::future::join_all;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;

use self::host::{HostError, PreparedHost, SchismExecutable, prepare_host, run_blocking};
use self::links::HostLinks;
use self::overlay::{Endpoint, Overlay};
pub use self::probes::{CUT_LINKS, MACHINE_CLOCK, NODE_NETWORKS, SLOW_LINKS};
use self::remote::{NODE, NodeConfig, SHARED};
use self::session::{Channel, SshSession};
use super::files::{archive_shared_dirs, log_tail, own_program};
use super::local::into_async_socket;
use super::local::probes::{Capability, PROBE};
use crate::Interruptions;
use crate::agent::boot_id;
use crate::backend::DESTROY_LIMIT;
use crate::backend::{Fabric, Nodes};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::lock::lock;
use crate::node::{CreatedNode, Node};
use crate::spec::{ClusterSpec, Machine};
use datapath::tree::start_time;

/// By default, sshd starts dropping connections when ten are unauthenticated.
const CONCURRENT_LOGINS: usize = 8;

/// Creates a cluster on these hosts. The `isolated` nodes get their own network namespaces.
pub(crate) async fn create(
    spec: &ClusterSpec,
    machines: &[Machine],
    isolated: &[String],
    attached: &[String],
) -> Result<Cluster, Error> {
    if machines.len() != spec.nodes.len() {
        let (machines, nodes) = (machines.len(), spec.nodes.len());
        return Err(Error::Spec(format!(
            "expected {nodes} hosts, one per node, found {machines}"
        )));
    }
    std::fs::create_dir_all(&spec.dir).map_err(Error::io("create the directory"))?;
    let exe = match &spec.exe {
        Some(exe) => exe.clone(),
        None => own_program().map_err(Error::io("find the schism executable"))?,
    };
    let program = SchismExecutable::read(spec.exe.as_deref()).await?;
    let controller = &new_controller_id();
    let nodes = spec.nodes.iter().cloned();
    let assignments: Vec<(String, Machine)> = nodes.zip(machines.iter().cloned()).collect();
    let ready = connect_all(&assignments, &program, controller).await?;
    let endpoints = ready
        .iter()
        .zip(&spec.nodes)
        .map(|((_, host), node)| Endpoint {
            host: host.addr,
            is_isolated: isolated.contains(node),
        });
    let overlay = Overlay::new(endpoints.collect(), controller);
    if overlay.has_isolated_nodes()
        && let Some(at) = ready.iter().position(|(_, host)| host.addr.is_ipv6())
    {
        let why = "isolating nodes that share a host needs IPv4: set `address`, or list one host per node";
        return Err(host_error(&spec.nodes[at], &machines[at], why));
    }
    let mut all = Machines {
        exe,
        remote_exe: program.path.clone().into(),
        dir: spec.dir.clone(),
        spared: ready.iter().map(|(_, host)| host.port).collect(),
        overlay: overlay.clone(),
        mirrors: OnceLock::new(),
        channels: Channels::default(),
        interruptions: Interruptions::default(),
    };
    let agents = start_agents(
        spec,
        &program,
        ready,
        &assignments,
        controller,
        &overlay,
        attached,
    )
    .await?;
    let mut made = Vec::new();
    for (at, (login, channel)) in agents.into_iter().enumerate() {
        made.push(all.spawn_relay(login, channel, &spec.nodes[at], overlay.addr(at), &spec.dir)?);
    }
    let cluster = Cluster::assemble(Box::new(all), made).await;
    let cluster = cluster.map_err(|error| {
        let assignment_of = |name: &str| assignments.iter().find(|(node, _)| node == name);
        if let Error::Closed(name) = &error
            && let Some((node, machine)) = assignment_of(name)
        {
            let log_tail = log_tail(&agent_log_path(&spec.dir, node));
            let why = format!("the agent exited during startup{log_tail}");
            return host_error(node, machine, why);
        }
        error
    })?;
    overlay.verify_connectivity(cluster.nodes()).await?;
    Ok(cluster)
}

/// Opens a session for each node. Each host is prepared once, through the session of its first node.
async fn connect_all(
    assignments: &[(String, Machine)],
    program: &Arc<SchismExecutable>,
    controller: &str,
) -> Result<Vec<(SshSession, PreparedHost)>, Error> {
    let first_on = |at: usize| {
        (0..at)
            .find(|&other| assignments[other].1 == assignments[at].1)
            .unwrap_or(at)
    };
    let permits = Semaphore::new(CONCURRENT_LOGINS);
    let sessions = (0..assignments.len()).map(async |at| {
        let _permit = permits.acquire().await;
        let (program, controller) = (Arc::clone(program), controller.to_owned());
        let (to, is_first) = (assignments[at].1.clone(), first_on(at) == at);
        run_blocking(move || {
            let login = SshSession::connect(&to)?;
            let host = is_first.then(|| prepare_host(&login, &to, &program, &controller));
            Ok::<_, HostError>((login, host.transpose()?))
        })
        .await
    });
    let (mut hosts, mut results) = (vec![None; assignments.len()], Vec::new());
    for (at, session) in join_all(sessions).await.into_iter().enumerate() {
        match session {
            Ok((login, host)) => {
                hosts[at] = host;
                results.extend(hosts[first_on(at)].map(|host| Ok((login, host))));
            }
            // The host's first node has reported it.
            Err(_) if first_on(at) != at && hosts[first_on(at)].is_none() => {}
            Err(why) => results.push(Err(host_error(&assignments[at].0, &assignments[at].1, why))),
        }
    }
    combine_results(results)
}

/// Starts the agent of each node, with its channel as standard input and output.
async fn start_agents(
    spec: &ClusterSpec,
    program: &SchismExecutable,
    ready: Vec<(SshSession, PreparedHost)>,
    assignments: &[(String, Machine)],
    controller: &str,
    overlay: &Overlay,
    attached: &[String],
) -> Result<Vec<(SshSession, Channel)>, Error> {
    let archive =
        archive_shared_dirs(&spec.shared).map_err(Error::io("archive the shared files"))?;
    let archive = Arc::new(archive);
    let addrs = (0..assignments.len()).map(|index| overlay.addr(index));
    let hosts: Vec<_> = spec.nodes.iter().cloned().zip(addrs).collect();
    let started = ready.into_iter().enumerate();
    let started = started.map(async |(index, (login, ready))| {
        let at = &assignments[index];
        let config = NodeConfig {
            node: at.0.clone(),
            addr: overlay.addr(index),
            index,
            overlay: overlay.clone(),
            hosts: hosts.clone(),
            controller: controller.to_owned(),
            controllers_boot: boot_id(),
            archive_bytes: archive.len(),
            attached: attached.to_vec(),
            is_in_pod: false,
        };
        let command = ready.agent_command_line(program);
        let archive = Arc::clone(&archive);
        let started = run_blocking(move || {
            let started = login.start(&command, &[&config.to_bytes(), &archive]);
            started.map(|channel| (login, channel))
        });
        started.await.map_err(|why| host_error(&at.0, &at.1, why))
    });
    combine_results(join_all(started).await)
}

/// Probes each host for the optional capabilities that faults need.
///
/// # Errors
/// If the schism executable cannot be read. An unusable host has an error in its own entry.
pub async fn look(machines: &[Machine]) -> Result<Vec<Result<Vec<Capability>, Error>>, Error> {
    let program = SchismExecutable::read(None).await?;
    let probes = machines.iter().map(async |machine| {
        let (program, to) = (Arc::clone(&program), machine.clone());
        let found = run_blocking(move || {
            let login = SshSession::connect(&to)?;
            let ready = prepare_host(&login, &to, &program, &new_controller_id())?;
            let command = format!(
                "{} {PROBE} {}",
                ready.agent_command_line(&program),
                boot_id()
            );
            let (_, output) = login.run(&command, &[])?;
            let line = output.lines().last().unwrap_or_default();
            serde_json::from_str(line)
                .map_err(|source| HostError::InvalidCapabilities { output, source })
        });
        found.await.map_err(|error| Error::Machine {
            at: machine.name().to_owned(),
            why: error.to_string(),
        })
    });
    Ok(join_all(probes).await)
}

/// The results of all hosts, or one error that combines their failures.
fn combine_results<T>(results: Vec<Result<T, Error>>) -> Result<Vec<T>, Error> {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for result in results {
        match result {
            Ok(value) => done.push(value),
            Err(error) => failed.push(error),
        }
    }
    let together = failed.into_iter().reduce(|first, next| match first {
        Error::Machine { at, why } => Error::Machine {
            at,
            why: format!("{why}\n{next}"),
        },
        other => other,
    });
    together.map_or(Ok(done), Err)
}

fn host_error(node: &str, machine: &Machine, why: impl ToString) -> Error {
    Error::Machine {
        at: format!("{node}, on {}", machine.name()),
        why: why.to_string(),
    }
}

fn agent_log_path(dir: &Path, node: &str) -> PathBuf {
    dir.join(node).with_extension("agent.log")
}

/// A unique, readable id for a new cluster, which shows other users who has locked a host.
fn new_controller_id() -> String {
    static CLUSTERS: AtomicU64 = AtomicU64::new(0);
    let host = nix::unistd::gethostname().unwrap_or_default();
    let (pid, cluster) = (std::process::id(), CLUSTERS.fetch_add(1, Ordering::Relaxed));
    let began = start_time(pid as i32).unwrap_or_default();
    let host = host.to_string_lossy();
    format!("process {pid} on {host} (cluster {cluster}, started at tick {began})")
}

#[derive(Debug)]
struct Machines {
    /// The path of the schism executable on the controller, and on the hosts.
    exe: PathBuf,
    remote_exe: PathBuf,
    /// The directory that the nodes' files are copied to.
    dir: PathBuf,
    spared: BTreeSet<u16>,
    overlay: Overlay,
    /// The task that copies each node's logs.
    mirrors: OnceLock<Vec<(Node, JoinHandle<()>)>>,
    channels: Channels,
    interruptions: Interruptions,
}

/// For each agent, a duplicate of the controller's end of its channel, which stops the agent when it
/// is shut down, and a receiver that completes when its session ends after the host's cleanup.
type Channels = Arc<Mutex<Vec<(StdUnixStream, oneshot::Receiver<()>)>>>;

impl Machines {
    /// Moves a session to a thread that relays its channel.
    fn spawn_relay(
        &mut self,
        login: SshSession,
        mut channel: Channel,
        node: &str,
        addr: IpAddr,
        dir: &Path,
    ) -> Result<CreatedNode, Error> {
        let failed = || Error::io("create a channel");
        let (ours, theirs) = StdUnixStream::pair().map_err(failed())?;
        let mut log =
            File::create(agent_log_path(dir, node)).map_err(Error::io("create an agent's log"))?;
        let (end, ended) = oneshot::channel();
        let relay = move || {
            if let Err(error) = login.relay(&mut channel, &theirs, &mut log, true) {
                use std::io::Write;
                // Ignore write errors: the closed channel also reports the failure.
                let _ = writeln!(log, "connection closed: {error}");
                let _ = writeln!(
                    log,
                    "the host retains the complete logs in {}",
                    logs::RETAINED
                );
            }
            let _ = end.send(());
        };
        let thread = std::thread::Builder::new().name(format!("ssh-{node}"));
        thread.spawn(relay).map_err(Error::io("start a thread"))?;
        lock(&self.channels).push((ours.try_clone().map_err(failed())?, ended));
        Ok(CreatedNode {
            name: node.to_owned(),
            addr,
            dir: NODE.into(),
            copies: Some(dir.join(node)),
            channel: into_async_socket(ours)?,
        })
    }

    fn close(&self) {
        for (_, mirror) in self.mirrors.get().into_iter().flatten() {
            mirror.abort();
        }
        for (channel, _) in &*lock(&self.channels) {
            // Ignore failure: the other end may have closed first.
            let _ = channel.shutdown(Shutdown::Both);
        }
    }
}

#[async_trait]
impl Nodes for Machines {
    fn fabric(&self, nodes: &[Node]) -> Arc<dyn Fabric> {
        Arc::new(HostLinks {
            nodes: nodes.to_vec(),
            spared: self.spared.clone(),
            overlay: self.overlay.clone(),
            generation: AtomicU64::new(0),
        })
    }

    fn on_agents_ready(&self, nodes: &[Node]) {
        let mirror = |node: &Node| {
            let task = logs::mirror_logs(node.clone(), self.dir.join(node.name()));
            (node.clone(), tokio::spawn(task))
        };
        self.mirrors
            .get_or_init(|| nodes.iter().map(mirror).collect());
    }

    fn seen(&self, path: &Path) -> PathBuf {
        if path == self.exe {
            self.remote_exe.clone()
        } else {
            Path::new(SHARED).join(path.strip_prefix("/").unwrap_or(path))
        }
    }

    fn interruptions(&self) -> Interruptions {
        self.interruptions.clone()
    }

    async fn destroy(&mut self) -> Result<(), Error> {
        let mirrors = self.mirrors.take().unwrap_or_default().into_iter();
        join_all(mirrors.map(|(node, mirror)| async move {
            // Nothing may write to the copies once their secrets are redacted.
            mirror.abort();
            let _ = mirror.await;
            logs::allow_log_deletion(&node).await;
        }))
        .await;
        self.close();
        let channels = std::mem::take(&mut *lock(&self.channels));
        let all_ended = async {
            for (_, ended) in channels {
                // A dropped sender also means that the thread has exited.
                let _ = ended.await;
            }
        };
        let in_time = tokio::time::timeout(DESTROY_LIMIT, all_ended).await;
        in_time.map_err(|_| Error::Machine {
            at: "remote host".to_owned(),
            why: format!("shutdown timed out after {DESTROY_LIMIT:?}"),
        })
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        self.close();
    }
}
