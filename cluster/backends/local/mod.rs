//! The local backend: nodes are processes in namespaces on this host. This file is the controller's
//! side, which starts the sandbox and connects to it.
//!
//! ```text
//! sandbox.rs       the sandbox process: pid 1, supervisor and switch
//! nodes.rs         node creation
//! namespaces.rs    namespace primitives
//! protocol.rs      requests from the controller
//! attempts.rs      capability probes
//! capabilities.rs  runs the probes and a trial cluster
//! bench.rs         benchmarks
//! ```
//!
//! Two mechanisms keep the sandbox from outliving the controller: the kernel sends it SIGKILL when
//! the thread that started it exits (so that thread only waits for it), and it exits when its
//! control channel closes.

pub(crate) mod attempts;
pub mod bench;
pub(crate) mod capabilities;
pub(crate) mod namespaces;
mod nodes;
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
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::setsid;
use tokio::net::UnixStream;
use tokio::sync::oneshot;

use self::protocol::{NodeKind, Setup, SetupNode};
use super::files::said;
use crate::backend::{Fabric, Nodes};
use crate::channel::{Peer, PeerEvent};
use crate::cluster::Cluster;
use crate::emulation::Emulated;
use crate::emulation::addresses::node_addr;
use crate::error::Error;
use crate::node::{MadeNode, Node};
use crate::spec::ClusterSpec;

/// How long the sandbox may take to end once it was told to. The kernel has to kill every process
/// in it, which takes as long as the slowest of them needs to leave the kernel.
const DESTROY_LIMIT: Duration = Duration::from_secs(30);

/// What to execute: the given program or this one. A process always finds itself under this name,
/// even when its file was replaced by a newer build.
fn program(exe: Option<&Path>) -> PathBuf {
    exe.unwrap_or(Path::new("/proc/self/exe")).to_path_buf()
}

/// Makes a cluster on this machine: namespaces, one agent per node, and the switch between them.
/// It needs no privilege where unprivileged user namespaces are allowed.
///
/// Must be called inside a tokio runtime that outlives the cluster.
///
/// # Errors
/// [`Error::Spec`] before anything is made; [`Error::Sandbox`] names the stage that failed, and
/// nothing stays behind.
pub(crate) async fn create(spec: &ClusterSpec) -> Result<Cluster, Error> {
    make(spec, false).await
}

/// Like [`create`]; `direct_pair` asks for a second pair of devices that joins the first two nodes
/// without a switch.
async fn make(spec: &ClusterSpec, direct_pair: bool) -> Result<Cluster, Error> {
    let (local, made) = Local::make(spec, direct_pair).await?;
    Cluster::assemble(Box::new(local), made).await
}

/// A sandbox, as the controller sees it.
#[derive(Debug)]
pub(super) struct Local {
    switch: Arc<Emulated>,
    /// The controller's end of the control channel once more: shutting it down is what ends the
    /// sandbox.
    control: StdUnixStream,
    exited: Option<oneshot::Receiver<io::Result<ExitStatus>>>,
    log: PathBuf,
}

impl Local {
    async fn make(spec: &ClusterSpec, direct_pair: bool) -> Result<(Self, Vec<MadeNode>), Error> {
        let (setup, inherited, made) = plan(spec, NodeKind::Namespaces { direct_pair })?;
        let local = Self::start(spec.exe.as_deref(), &spec.dir, setup, inherited).await?;
        Ok((local, made))
    }

    /// Starts a sandbox, and waits until it has made its nodes. It gets the other ends of their
    /// channels.
    pub(super) async fn start(
        exe: Option<&Path>,
        dir: &Path,
        setup: Setup,
        mut inherited: Vec<StdUnixStream>,
    ) -> Result<Self, Error> {
        let io = |what: &str| Error::io(format!("{what} for the sandbox"));
        let dir = dir.canonicalize().map_err(io("find the directory"))?;
        let log = dir.join("sandbox.log");
        let (control, control_peer) = StdUnixStream::pair().map_err(io("create a channel"))?;
        inherited.push(control_peer);
        let exited = start(&program(exe), &dir, &log, inherited).await?;

        let ours = control.try_clone().map_err(io("create a channel"))?;
        let peer = Peer::connect("sandbox", to_tokio(ours)?, |_: PeerEvent| {});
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
            Err(error) => Err(local.explain(error)),
        }
    }

    /// Adds what the sandbox wrote to its log before it died.
    fn explain(&self, error: Error) -> Error {
        match error {
            Error::Refused { refusal, .. } => Error::Sandbox {
                stage: "setting up".to_owned(),
                cause: refusal.message,
            },
            Error::Closed(_) => Error::Sandbox {
                stage: "starting".to_owned(),
                cause: format!("exited early{}", said(&self.log)),
            },
            other => other,
        }
    }
}

/// The nodes of a sandbox: what it is told of them, the ends of their channels that it inherits,
/// and ours.
pub(super) fn plan(
    spec: &ClusterSpec,
    made_of: NodeKind,
) -> Result<(Setup, Vec<StdUnixStream>, Vec<MadeNode>), Error> {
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
        made.push(MadeNode {
            name: name.clone(),
            addr: IpAddr::V4(node_addr(index)),
            dir: node_dir,
            copies: None,
            channel: to_tokio(ours)?,
        });
    }
    let seed = spec.seed;
    let setup = Setup {
        seed,
        nodes,
        made_of,
    };
    Ok((setup, inherited, made))
}

pub(super) fn to_tokio(socket: StdUnixStream) -> Result<UnixStream, Error> {
    let adopt = |socket: StdUnixStream| {
        socket.set_nonblocking(true)?;
        UnixStream::from_std(socket)
    };
    adopt(socket).map_err(Error::io("adopt a channel"))
}

/// Executes the sandbox from a thread of its own, which then waits for it.
async fn start(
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
            // SAFETY: the descriptor is open: this is the child of the process that made it.
            let fd = unsafe { std::os::fd::BorrowedFd::borrow_raw(fd) };
            fcntl(fd, FcntlArg::F_SETFD(FdFlag::empty()))?;
        }
        // A Ctrl-C for the controller must reach the controller alone: it heals first.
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
impl Nodes for Local {
    fn fabric(&self, _: &[Node]) -> Arc<dyn Fabric> {
        Arc::clone(&self.switch) as Arc<dyn Fabric>
    }

    async fn destroy(&mut self) -> Result<(), Error> {
        let gone = |cause: String| Error::Sandbox {
            stage: "shutting down".to_owned(),
            cause,
        };
        self.control
            .shutdown(Shutdown::Both)
            .map_err(|error| gone(format!("cannot close its channel: {error}")))?;
        let Some(exited) = self.exited.take() else {
            return Ok(());
        };
        match tokio::time::timeout(DESTROY_LIMIT, exited).await {
            Ok(Ok(Ok(_))) => Ok(()),
            Ok(Ok(Err(error))) => Err(gone(error.to_string())),
            Ok(Err(_)) => Err(gone("its exit status was not collected".to_owned())),
            Err(_) => Err(gone(format!("still running after {DESTROY_LIMIT:?}"))),
        }
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        // Already shut down when `destroy` came first.
        let _ = self.control.shutdown(Shutdown::Both);
    }
}
