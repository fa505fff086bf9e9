//! The agent (`schism agent`) runs on every node and executes the controller's requests. On the
//! local backend it is pid 1 of the node's pid namespace. Requests are defined in `protocol.rs`;
//! each kind of operation has a submodule here.
//!
//! When the channel closes for any reason, the agent resumes paused processes, kills everything
//! that it started and exits, so a dead controller leaves no faulty node behind.

mod actions;
pub(crate) mod attached;
mod blocking;
pub(crate) mod clock;
mod files;
mod follow;
mod freeze;
pub(crate) mod links;
mod machine;
mod measure;
mod probe;
mod pulse;
mod service;
pub(crate) mod shim;
mod skews;
mod stdio;
pub(crate) mod tree;

use std::ffi::CString;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::prctl;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use serde_json::value::RawValue;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};

use self::actions::context::Context;
use self::blocking::blocking;
pub(crate) use self::files::find as find_files;
pub use self::files::rotated_from;
pub(crate) use self::machine::{Machine, boot, recover, try_clock};
use crate::channel::Wire;
use crate::clock::monotonic_ns;
use crate::emulation::step::{Step, step};
use crate::error::{Refusal, RefusalKind};
use crate::journal::{self, Change};
use crate::protocol::{AgentEvent, FromPeer, Request, ToPeer, raw};

/// The hidden subcommand by which a program becomes an agent.
pub(crate) const SUBCOMMAND: &str = "agent";

/// In place of a descriptor: the channel is standard input and output.
pub(crate) const STDIO: RawFd = -1;

/// The arguments by which a program becomes the agent of a node.
pub(crate) fn args(
    name: &str,
    addr: IpAddr,
    channel: RawFd,
    dir: &str,
    machine: &Machine,
) -> [String; 6] {
    let (addr, channel, machine) = (addr.to_string(), channel.to_string(), machine.to_arg());
    [SUBCOMMAND, name, &addr, &channel, dir, &machine].map(str::to_owned)
}

/// The complete argument vector for `execv`, from the result of [`args`].
pub(crate) fn argv(args: [String; 6]) -> Step<Vec<CString>> {
    let argv = ["schism".to_owned()].into_iter().chain(args);
    step(
        "build the agent's arguments",
        argv.map(CString::new).collect(),
    )
}

/// Runs the agent: `schism agent NODE ADDRESS CHANNEL_FD DIR MACHINE`. Returns when the channel has
/// ended.
#[must_use]
pub(crate) fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(2).collect();
    let [name, addr, channel, dir, machine] = &args[..] else {
        eprintln!("schism agent is an internal command that only schism runs");
        return ExitCode::from(2);
    };
    let (Ok(addr), Ok(channel)) = (addr.parse(), channel.parse()) else {
        eprintln!("schism agent: expected an address and a descriptor, found {addr} {channel}");
        return ExitCode::from(2);
    };
    match run(name, addr, channel, dir.into(), Machine::from_arg(machine)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("agent {name}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(
    name: &str,
    addr: IpAddr,
    channel: RawFd,
    dir: PathBuf,
    machine: Machine,
) -> std::io::Result<()> {
    let own_clock = machine::OwnClock::new(machine);
    prctl::set_name(c"schism-agent")?;
    // Orphans of services come to us even where we are not pid 1.
    prctl::set_child_subreaper(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let served = runtime.block_on(async {
        let is_far = channel == STDIO;
        let (read, write) = match is_far {
            true => stdio::take_over()?,
            false => inherited(channel)?,
        };
        let (wire, _) = Wire::new(write);
        let waits = Arc::new(tokio::sync::Mutex::new(()));
        let services = Arc::new(service::Services::new(Arc::clone(&wire)));
        let agent = Arc::new(Agent {
            name: name.to_owned(),
            dir,
            pulse: pulse::Pulse::new(Arc::clone(&services)),
            skews: skews::Skews::new(Arc::clone(&services), Arc::clone(&waits)),
            services,
            probes: probes(addr, is_far).await?,
            addr,
            links: Arc::default(),
            own_clock,
            actions: actions::Actions::default(),
            followers: Arc::default(),
            waits: Arc::clone(&waits),
            wire: Arc::clone(&wire),
        });
        tokio::spawn(reap(signal(SignalKind::child())?, waits));
        let keeper = Arc::clone(&agent);
        tokio::spawn(async move { tokio::join!(keeper.skews.keep(), keeper.pulse.keep()) });
        wire.event(&AgentEvent::Ready);
        let silence = stdio::Silence::default();
        let hear = wire.pump(read, |json, blob| {
            silence.heard();
            let message: ToPeer<Request> = serde_json::from_slice(&json)?;
            tokio::spawn(Arc::clone(&agent).answer(message, blob));
            Ok(())
        });
        let reason = tokio::select! {
            reason = hear => format!("channel closed: {reason}"),
            () = silence.too_long(), if is_far => "timed out waiting for the controller".to_owned(),
        };
        // `eprintln!` would panic if standard error was closed with the channel.
        let _ = writeln!(std::io::stderr(), "agent {}: {reason}", agent.name);
        agent.actions.heal_all(&agent.context()).await;
        agent.services.end_all();
        agent.release_attached().await;
        if let Err(refusal) = agent.own_clock.heal() {
            eprintln!("agent {}: {refusal}", agent.name);
        }
        Ok(())
    });
    // Work that still blocks must not keep a node alive that nobody controls.
    runtime.shutdown_background();
    served
}

/// The channel that a parent passed on.
fn inherited(channel: RawFd) -> std::io::Result<(stdio::Read, stdio::Write)> {
    // SAFETY: the descriptor was passed to this process to be its channel; nothing else uses it.
    let channel = unsafe { OwnedFd::from_raw_fd(channel) };
    fcntl(&channel, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    let channel = StdUnixStream::from(channel);
    channel.set_nonblocking(true)?;
    let (read, write) = UnixStream::from_std(channel)?.into_split();
    Ok((Box::new(read), Box::new(write)))
}

/// Opens the port for probes. A container gets its address only when it runs, and a machine may
/// have another agent, or a service of its own, on that port: then its links cannot be probed.
async fn probes(addr: IpAddr, is_far: bool) -> std::io::Result<probe::Probes> {
    let mut port = probe::PORT;
    loop {
        match probe::Probes::open(SocketAddr::new(addr, port)).await {
            Err(error) if is_far && error.kind() == std::io::ErrorKind::AddrNotAvailable => {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Err(error) if is_far && error.kind() == std::io::ErrorKind::AddrInUse => {
                eprintln!("agent: cannot receive probes: port {port} is in use");
                port = 0;
            }
            opened => return opened,
        }
    }
}

/// Collects the shims of services, and, as pid 1, whatever was orphaned past them; but not while
/// somebody else waits for a process that it has stopped, for the kernel reports both alike.
async fn reap(mut deaths: tokio::signal::unix::Signal, waits: Arc<tokio::sync::Mutex<()>>) {
    while deaths.recv().await.is_some() {
        let _waits = waits.lock().await;
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => break,
                _ => {}
            }
        }
    }
}

/// Looks whether somebody accepts connections there.
async fn connect(to: SocketAddr, within: Duration) -> Result<(), Refusal> {
    let connecting = tokio::net::TcpStream::connect(to);
    let (kind, why) = match tokio::time::timeout(within, connecting).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => (RefusalKind::Unreachable, error.to_string()),
        Err(_) => (RefusalKind::Timeout, format!("timed out after {within:?}")),
    };
    Err(Refusal::new(kind, format!("cannot connect to {to}: {why}")))
}

/// What the agent of one node knows.
struct Agent {
    name: String,
    dir: PathBuf,
    services: Arc<service::Services>,
    skews: skews::Skews,
    pulse: pulse::Pulse,
    probes: probe::Probes,
    addr: IpAddr,
    links: Arc<links::Links>,
    own_clock: machine::OwnClock,
    actions: actions::Actions,
    followers: Arc<std::sync::Mutex<std::collections::BTreeMap<PathBuf, follow::Follower>>>,
    /// Held by whoever waits for children, or for processes that it has stopped.
    waits: Arc<tokio::sync::Mutex<()>>,
    wire: Arc<Wire>,
}

/// What is answered, and the blob beside it.
type Answer = Result<(Box<RawValue>, Bytes), Refusal>;

impl Agent {
    fn context(&self) -> Context<'_> {
        Context {
            name: &self.name,
            dir: &self.dir,
            services: &self.services,
            skews: &self.skews,
        }
    }

    async fn answer(self: Arc<Self>, message: ToPeer<Request>, blob: Bytes) {
        let (result, blob) = match self.act(message.call, blob).await {
            Ok((reply, blob)) => (Ok(reply), blob),
            Err(refusal) => (Err(refusal), Bytes::new()),
        };
        self.wire
            .message(FromPeer::answer(message.id, result), blob);
    }

    async fn act(&self, request: Request, blob: Bytes) -> Answer {
        let (services, skews) = (&self.services, &self.skews);
        let change = Change::of_request(&self.name, &request);
        let reply = match request {
            Request::PutFile {
                path,
                offset,
                total,
                mode,
            } => {
                let path = files::inside(&self.dir, &path)?;
                raw(&blocking(move || files::put(&path, offset, total, mode, &blob)).await?)
            }
            Request::Start { spec } => raw(&services.start(&self.dir, spec, None).await?),
            Request::Spawn { spec, stream } => {
                raw(&services.start(&self.dir, spec, Some(stream)).await?)
            }
            Request::Inspect(service) => raw(&attached::inspect(service).await?),
            Request::Attach(attachment) => raw(&self.attach(attachment).await?),
            Request::CheckAttached => raw(&self.check_attached()?),
            Request::Detach => raw(&self.detach().await?),
            Request::Freeze { service } => raw(&services.freeze(&service).await?),
            Request::Thaw { service } => raw(&services.thaw(&service).await?),
            Request::Skew { service, offset_ns } => raw(&skews.skew(&service, offset_ns).await?),
            Request::Unskew { service } => raw(&skews.unskew(&service).await?),
            Request::Clocks { service } => raw(&skews.read(&service).await?),
            Request::ClockUsage { service } => raw(&skews.usage(&service).await?),
            Request::SetMachineClock(wrong) => raw(&self.own_clock.set(wrong)?),
            Request::HealMachineClock => raw(&self.own_clock.heal()?),
            Request::MachineClock => raw(&self.own_clock.look()?),
            Request::TellTime { ahead_ns } => raw(&self.own_clock.tell(ahead_ns)?),
            Request::Kill { service, signal } => raw(&services.kill(&service, signal).await?),
            Request::Stop { service, grace } => raw(&services.stop(&service, grace).await?),
            Request::Processes { service } => raw(&services.processes(&service).await?),
            Request::Act(call) => raw(&self.actions.run(&self.context(), &call).await?),
            Request::Run(command) => raw(&services.run(&self.dir, &command).await?),
            Request::Sizes { ending } => {
                let dir = self.dir.clone();
                raw(&blocking(move || Ok(files::sizes(&dir, &ending))).await?)
            }
            Request::Connect { to, within } => raw(&connect(to, within).await?),
            Request::Find { ending } => {
                let dir = self.dir.clone();
                raw(&blocking(move || Ok(files::find(&dir, &ending))).await?)
            }
            Request::Fetch { path, offset, len } => {
                let path = files::inside(&self.dir, &path)?;
                let bytes = blocking(move || files::read(&path, offset, len)).await?;
                return Ok((raw(&()), bytes));
            }
            Request::Follow { path } => {
                let (path, followers) = (
                    files::inside(&self.dir, &path)?,
                    Arc::clone(&self.followers),
                );
                let read = move || {
                    let read = crate::lock::lock(&followers)
                        .entry(path.clone())
                        .or_default()
                        .read(&path);
                    read.map_err(Refusal::io(format!("follow {}", path.display())))
                };
                let (generation, bytes) = blocking(read).await?;
                return Ok((raw(&generation), bytes));
            }
            Request::Tail { path, lines } => {
                let path = files::inside(&self.dir, &path)?;
                raw(&blocking(move || files::tail(&path, lines)).await?)
            }
            Request::SendProbe { to, burst } => {
                let to = SocketAddr::new(to, probe::PORT);
                raw(&self.probes.send(to, burst).await?)
            }
            Request::Vitals { after_ns } => raw(&self.pulse.vitals(after_ns).await?),
            // That it came was noted already.
            Request::Beat => raw(&monotonic_ns()),
            Request::WallClock => raw(&crate::clock::read_ns(nix::time::ClockId::CLOCK_REALTIME)),
            Request::ProbeCount { nonce } => raw(&self.probes.count(nonce)),
            Request::ProbeArrivals { nonce } => raw(&self.probes.arrivals(nonce)),
            Request::Links(wanted) => {
                let (links, addr) = (Arc::clone(&self.links), self.addr);
                let waits = Arc::clone(&self.waits).lock_owned().await;
                let changed = blocking(move || links.apply(addr, &wanted)).await;
                drop(waits);
                raw(&changed?)
            }
            Request::Dropped => {
                let waits = Arc::clone(&self.waits).lock_owned().await;
                let dropped = blocking(links::dropped).await;
                drop(waits);
                raw(&dropped?)
            }
            Request::Measure(measurement) => {
                raw(&blocking(move || measure::perform(&measurement)).await?)
            }
        };
        if let Some(change) = change {
            journal::record(|| change);
        }
        Ok((reply, Bytes::new()))
    }
}
