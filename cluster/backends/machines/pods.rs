//! Nodes in Kubernetes pods. Each runs `schism machine`, as an SSH host does, with `kubectl exec`
//! as its channel. The agent of a server is on the host of its target pod, and in that pod's network.

mod jobs;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::OnceLock;

use futures_util::future::{join, join_all};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::oneshot;

use self::jobs::{Jobs, SESSION_PID};
use super::host::SchismExecutable;
use super::overlay::{Endpoint, Overlay};
use super::remote::{NODE, NodeConfig, SUBCOMMAND};
use super::{Machines, agent_log_path, new_controller_id};
use crate::backends::files::{archive_shared_dirs, log_tail, own_program};
use crate::backends::local::into_async_socket;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::kubectl::Kubectl;
use crate::node::CreatedNode;
use crate::spec::ClusterSpec;

/// Where the pods of a cluster's agents run.
#[derive(Debug, Clone)]
pub struct AgentPods {
    kubectl: Kubectl,
    namespace: String,
    image: String,
    targets: BTreeMap<String, TargetPod>,
}

/// The user's pod that a node attaches to.
#[derive(Debug, Clone)]
struct TargetPod {
    /// The Kubernetes node that it runs on.
    host: String,
    addr: IpAddr,
    /// A script that prints the id of one of its processes on that host.
    pid: String,
}

impl AgentPods {
    /// Agents of this image, in a namespace that allows privileged pods.
    #[must_use]
    pub fn new(kubectl: Kubectl, namespace: &str, image: &str) -> AgentPods {
        AgentPods {
            kubectl,
            namespace: namespace.to_owned(),
            image: image.to_owned(),
            targets: BTreeMap::new(),
        }
    }

    /// Attaches `node` to the pod with this address on the Kubernetes node `host`. The script `pid`
    /// prints the id of one of its processes there.
    pub fn add_target(&mut self, node: &str, host: &str, addr: IpAddr, pid: &str) {
        let (host, pid) = (host.to_owned(), pid.to_owned());
        let target = TargetPod { host, addr, pid };
        self.targets.insert(node.to_owned(), target);
    }
}

/// The path at which an agent's image may hold the running executable. Otherwise each pod gets a copy.
///
/// # Errors
/// If the executable cannot be read.
pub async fn executable_path_in_image() -> Result<String, Error> {
    Ok(SchismExecutable::read(None).await?.path.clone())
}

/// Creates a cluster of pods, which delete themselves when their channels close. The backend in
/// `spec` is ignored.
///
/// # Errors
/// As [`create`](crate::create).
pub async fn create_in_pods(spec: &ClusterSpec, pods: &AgentPods) -> Result<Cluster, Error> {
    spec.validate()?;
    std::fs::create_dir_all(&spec.dir).map_err(Error::io("create the directory"))?;
    let jobs = Jobs::new(pods, &spec.nodes);
    let created = start_agents(spec, pods, &jobs).await;
    if created.is_err() {
        jobs.delete().await;
    }
    created
}

fn pods_error(why: String) -> Error {
    let at = "the agents' pods".to_owned();
    Error::Machine { at, why }
}

async fn start_agents(
    spec: &ClusterSpec,
    pods: &AgentPods,
    jobs: &Jobs<'_>,
) -> Result<Cluster, Error> {
    let (program, running) = join(SchismExecutable::read(spec.exe.as_deref()), jobs.start()).await;
    let (program, running) = (program?, running.map_err(pods_error)?);
    let addr_of = |(node, (_, own)): (&String, &(String, IpAddr))| {
        let addr = pods.targets.get(node).map_or(*own, |target| target.addr);
        (node.clone(), addr)
    };
    let hosts = Vec::from_iter(spec.nodes.iter().zip(&running).map(addr_of));
    let endpoints = hosts.iter().map(|&(_, host)| Endpoint {
        host,
        is_isolated: false,
    });
    let controller = new_controller_id();
    let overlay = Overlay::new(endpoints.collect(), &controller);
    let archive =
        archive_shared_dirs(&spec.shared).map_err(Error::io("archive the shared files"))?;
    let exe = spec.exe.clone().map_or_else(own_program, Ok);
    let mut all = Machines {
        exe: exe.map_err(Error::io("find the schism executable"))?,
        remote_exe: program.path.clone().into(),
        dir: spec.dir.clone(),
        spared: BTreeSet::new(),
        overlay: overlay.clone(),
        mirrors: OnceLock::new(),
        channels: Vec::new(),
        ended: Vec::new(),
    };
    let mut sessions = Vec::new();
    for (index, (node, addr)) in hosts.iter().enumerate() {
        let config = NodeConfig {
            node: node.clone(),
            addr: *addr,
            index,
            overlay: overlay.clone(),
            hosts: hosts.clone(),
            controller: controller.clone(),
            // No node may set the clock of its host.
            controllers_boot: String::new(),
            archive_bytes: archive.len(),
            attached: pods.targets.keys().cloned().collect(),
        };
        let channel = all.open_channel(pods, &running[index].0, node, &program)?;
        let (input, program) = ([config.to_bytes(), archive.clone()].concat(), &program);
        sessions.push(async move {
            let channel = send_setup(channel, program, &input).await;
            Ok(CreatedNode {
                name: node.clone(),
                addr: *addr,
                dir: NODE.into(),
                copies: Some(spec.dir.join(node)),
                channel: channel.map_err(|_| Error::Closed(node.clone()))?,
            })
        });
    }
    let assembled = async {
        let nodes: Result<_, Error> = join_all(sessions).await.into_iter().collect();
        Cluster::assemble(Box::new(all), nodes?).await
    };
    match join(assembled, jobs.remove_startup_deadline()).await {
        (Err(Error::Closed(node)), _) => Err(pods_error(format!(
            "the agent of {node} exited during startup{}",
            log_tail(&agent_log_path(&spec.dir, &node))
        ))),
        (cluster, patched) => cluster.and_then(|it| patched.map(|()| it).map_err(pods_error)),
    }
}

/// The script that asks for the executable if the image lacks it, and becomes `schism machine`.
fn session_script(program: &SchismExecutable, bytes: u64, target: Option<&TargetPod>) -> String {
    let path = &program.path;
    let enter = target.map_or(String::new(), |target| {
        format!(
            r#"pid=$({})
            [ -n "$pid" ] || {{ echo 'its target is not running, or was replaced' >&2; exit 1; }}
            set -- nsenter --net --target $pid"#,
            target.pid
        )
    });
    format!(
        "echo $$ >{SESSION_PID}
        if [ -x {path} ]; then printf y; else
            printf n; mkdir -p $(dirname {path}); head -c {bytes} >{path}; chmod 755 {path}
        fi
        {enter}
        exec \"$@\" {path} {SUBCOMMAND}"
    )
}

async fn send_setup(
    mut channel: UnixStream,
    program: &SchismExecutable,
    input: &[u8],
) -> io::Result<UnixStream> {
    if channel.read_u8().await? == b'n' {
        let mut file = tokio::fs::File::open(&program.source).await?;
        tokio::io::copy(&mut file, &mut channel).await?;
    }
    channel.write_all(input).await?;
    Ok(channel)
}

impl Machines {
    /// Starts the `kubectl exec` of a node. It ends when either end of the channel closes.
    fn open_channel(
        &mut self,
        pods: &AgentPods,
        pod: &str,
        node: &str,
        program: &SchismExecutable,
    ) -> Result<UnixStream, Error> {
        let log = agent_log_path(&self.dir, node);
        let spawn = || -> io::Result<_> {
            let (ours, theirs) = StdUnixStream::pair()?;
            let bytes = program.source.metadata()?.len();
            let script = session_script(program, bytes, pods.targets.get(node));
            let mut command = pods.kubectl.command(&pods.namespace);
            command.args(["exec", "--stdin", pod, "--", "/bin/sh", "-ec", &script]);
            command.stdin(OwnedFd::from(theirs.try_clone()?));
            command.stdout(OwnedFd::from(theirs));
            let child = command.stderr(File::create(log)?).spawn()?;
            Ok((ours.try_clone()?, ours, child))
        };
        let (ours, duplicate, mut child) = spawn().map_err(Error::io("run kubectl exec"))?;
        let (end, ended) = oneshot::channel();
        tokio::spawn(async move {
            let _ = child.wait().await;
            let _ = end.send(());
        });
        self.ended.push(ended);
        self.channels.push(duplicate);
        into_async_socket(ours)
    }
}
