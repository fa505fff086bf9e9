//! The local backend: nodes are processes in namespaces on this host. This file is the controller's
//! side, which starts the sandbox and connects to it.
//!
//! ```text
//! sandbox.rs       the sandbox process: pid 1, supervisor and switch
//! nodes.rs         node creation
//! namespaces.rs    namespace primitives
//! protocol.rs      requests from the controller
//! probes.rs        capability probes
//! capabilities.rs  runs the probes and a trial cluster
//! bench.rs         benchmarks
//! ```
//!
//! Two mechanisms keep the sandbox from outliving the controller: the kernel sends it SIGKILL when
//! the thread that started it exits (so that thread only waits for it), and it exits when its
//! control channel closes.

pub mod bench;
pub(crate) mod capabilities;
pub(crate) mod namespaces;
mod nodes;
pub(crate) mod probes;
pub(super) mod protocol;
pub(crate) mod sandbox;

use std::io;
use std::net::{IpAddr, Shutdown};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nix::fcntl::FdFlag;
use nix::unistd::setsid;
use tokio::net::UnixStream;
use tokio::sync::oneshot;

use self::protocol::{NodeKind, SandboxSetup, SetupNode};
use super::emulated::Emulated;
use super::files::log_tail;
use crate::backend::DESTROY_LIMIT;
use crate::backend::{Fabric, Nodes};
use crate::channel::{Peer, PeerEvent};
use crate::cluster::Cluster;
use crate::emulation::addresses::node_addr;
use crate::error::Error;
use crate::node::{CreatedNode, Node};
use crate::spec::ClusterSpec;

/// The given executable, or else `/proc/self/exe`, which works even if the file was replaced.
fn executable_or_self(exe: Option<&Path>) -> PathBuf {
    exe.unwrap_or(Path::new("/proc/self/exe")).to_path_buf()
}

/// Creates a cluster on this host: namespaces, one agent per node, and the switch between them. It
/// needs no privileges if unprivileged user namespaces are allowed.
///
/// Must be called inside a tokio runtime that outlives the cluster.
///
/// # Errors
/// [`Error::Sandbox`] names the stage that failed. Nothing is left behind.
pub(crate) async fn create(spec: &ClusterSpec) -> Result<Cluster, Error> {
    create_with_direct_pair(spec, false).await
}

/// Like [`create`]; `direct_pair` also connects the first two nodes without the switch.
async fn create_with_direct_pair(spec: &ClusterSpec, direct_pair: bool) -> Result<Cluster, Error> {
    let (setup, inherited, made) = prepare_nodes(spec, NodeKind::Namespaces { direct_pair })?;
    let local = Sandbox::start(spec.exe.as_deref(), &spec.dir, setup, inherited).await?;
    Cluster::assemble(Box::new(local), made).await
}

/// The controller's handle to a sandbox.
#[derive(Debug)]
pub(super) struct Sandbox {
    switch: Arc<Emulated>,
    /// A duplicate of the controller's channel end, which is shut down to stop the sandbox.
    control: StdUnixStream,
    exited: Option<oneshot::Receiver<io::Result<ExitStatus>>>,
    log: PathBuf,
}

impl Sandbox {
    /// Starts a sandbox and waits for its nodes. `inherited` are the agents' channel ends.
    pub(super) async fn start(
        exe: Option<&Path>,
        dir: &Path,
        setup: SandboxSetup,
        mut inherited: Vec<StdUnixStream>,
    ) -> Result<Self, Error> {
        let io = |what: &str| Error::io(format!("{what} for the sandbox"));
        let dir = dir.canonicalize().map_err(io("find the directory"))?;
        let log = dir.join("sandbox.log");
        let (control, control_peer) = StdUnixStream::pair().map_err(io("create a channel"))?;
        inherited.push(control_peer);
        let exited = spawn_sandbox(&executable_or_self(exe), &dir, &log, inherited).await?;

        let ours = control.try_clone().map_err(io("create a channel"))?;
        let peer = Peer::connect("sandbox", into_async_socket(ours)?, |_: PeerEvent| {});
        let local = Self {
            switch: Arc::new(Emulated {
                peer: Arc::clone(&peer),
            }),
            control,
            exited: Some(exited),
            log,
        };
        match peer.call::<_, ()>(setup, Bytes::new()).await {
            Ok(_) => Ok(local),
            Err(error) => Err(local.add_log_to_error(error)),
        }
    }

    /// Converts a startup error to [`Error::Sandbox`], with the sandbox's log if it exited.
    fn add_log_to_error(&self, error: Error) -> Error {
        match error {
            Error::Refused { refusal, .. } => Error::Sandbox {
                stage: "setting up".to_owned(),
                cause: refusal.message,
            },
            Error::Closed(_) => Error::Sandbox {
                stage: "starting".to_owned(),
                cause: format!("exited early{}", log_tail(&self.log)),
            },
            other => other,
        }
    }
}

/// Creates the nodes' directories and channels. Returns the sandbox's setup request, the channel
/// ends that it inherits, and the nodes with the controller's ends.
pub(super) fn prepare_nodes(
    spec: &ClusterSpec,
    made_of: NodeKind,
) -> Result<(SandboxSetup, Vec<StdUnixStream>, Vec<CreatedNode>), Error> {
    let io = |what: &str| Error::io(format!("{what} for the sandbox"));
    std::fs::create_dir_all(&spec.dir).map_err(io("create the directory"))?;
    let dir = spec.dir.canonicalize().map_err(io("find the directory"))?;
    let (mut made, mut nodes, mut inherited) = (Vec::new(), Vec::new(), Vec::new());
    for (index, name) in spec.nodes.iter().enumerate() {
        let node_dir = dir.join(name);
        std::fs::create_dir_all(&node_dir).map_err(io("create a node's directory"))?;
        let (ours, theirs) = StdUnixStream::pair().map_err(io("create a channel"))?;
        nodes.push(SetupNode {
            name: name.clone(),
            dir: node_dir.to_string_lossy().into_owned(),
            channel: theirs.as_raw_fd(),
        });
        inherited.push(theirs);
        made.push(CreatedNode {
            name: name.clone(),
            addr: IpAddr::V4(node_addr(index)),
            dir: node_dir,
            copies: None,
            channel: into_async_socket(ours)?,
        });
    }
    let seed = spec.seed;
    let setup = SandboxSetup {
        seed,
        nodes,
        made_of,
    };
    Ok((setup, inherited, made))
}

pub(super) fn into_async_socket(socket: StdUnixStream) -> Result<UnixStream, Error> {
    let adopt = |socket: StdUnixStream| {
        socket.set_nonblocking(true)?;
        UnixStream::from_std(socket)
    };
    adopt(socket).map_err(Error::io("adopt a channel"))
}

/// Spawns the sandbox from a dedicated thread, which then waits for it.
async fn spawn_sandbox(
    exe: &Path,
    dir: &Path,
    log: &Path,
    inherited: Vec<StdUnixStream>,
) -> Result<oneshot::Receiver<io::Result<ExitStatus>>, Error> {
    let (started, starting) = oneshot::channel();
    let (ended, exited) = oneshot::channel();
    let log = std::fs::File::create(log).map_err(Error::io("create the sandbox's log"))?;
    let control = inherited.last().map_or(-1, AsRawFd::as_raw_fd);
    #[expect(
        clippy::disallowed_methods,
        reason = "this is where the sandbox is started"
    )]
    let mut command = std::process::Command::new(exe);
    command
        .arg0("schism")
        .arg(sandbox::SUBCOMMAND)
        .arg(control.to_string())
        .arg(std::process::id().to_string())
        .arg(dir)
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log);
    let fds: Vec<RawFd> = inherited.iter().map(AsRawFd::as_raw_fd).collect();
    let inherit = move || {
        for &fd in &fds {
            namespaces::set_fd_flags(fd, FdFlag::empty())?;
        }
        // Ctrl-C must reach only the controller, which heals faults before it exits.
        setsid()?;
        namespaces::die_with_parent()
    };
    // SAFETY: the closure makes system calls only; it neither allocates nor takes a lock.
    unsafe { command.pre_exec(inherit) };
    std::thread::Builder::new()
        .name("sandbox-parent".to_owned())
        .spawn(move || match command.spawn() {
            Ok(mut child) => {
                // Only the sandbox may hold its ends, so that its death is seen as end of file.
                drop(inherited);
                let _ = started.send(Ok(()));
                let _ = ended.send(child.wait());
            }
            Err(error) => {
                let _ = started.send(Err(error));
            }
        })
        .map_err(Error::io("start a thread"))?;
    match starting.await {
        Ok(Ok(())) => Ok(exited),
        Ok(Err(error)) => Err(Error::io(format!("execute {}", exe.display()))(error)),
        Err(_) => Err(Error::Closed("sandbox".to_owned())),
    }
}

#[async_trait]
impl Nodes for Sandbox {
    fn fabric(&self, _: &[Node]) -> Arc<dyn Fabric> {
        Arc::clone(&self.switch) as Arc<dyn Fabric>
    }

    async fn destroy(&mut self) -> Result<(), Error> {
        let shutdown_error = |cause: String| Error::Sandbox {
            stage: "shutting down".to_owned(),
            cause,
        };
        self.control
            .shutdown(Shutdown::Both)
            .map_err(|error| shutdown_error(format!("cannot close its channel: {error}")))?;
        let Some(exited) = self.exited.take() else {
            return Ok(());
        };
        match tokio::time::timeout(DESTROY_LIMIT, exited).await {
            Ok(Ok(Ok(_))) => Ok(()),
            Ok(Ok(Err(error))) => Err(shutdown_error(error.to_string())),
            Ok(Err(_)) => Err(shutdown_error(
                "its exit status was not collected".to_owned(),
            )),
            Err(_) => Err(shutdown_error(format!(
                "still running after {DESTROY_LIMIT:?}"
            ))),
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // Ignore failure: `destroy` may have shut it down already.
        let _ = self.control.shutdown(Shutdown::Both);
    }
}
