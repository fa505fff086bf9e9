//! The agent (`schism agent`) runs on every node and executes the controller's requests. On the
//! local backend it is pid 1 of the node's pid namespace. Requests are defined in `protocol.rs`;
//! each kind of operation has a submodule here.
//!
//! When the channel closes for any reason, the agent resumes paused processes, kills everything
//! that it started and exits, so a dead controller leaves no faulty node behind.

mod actions;
pub(crate) mod attached;
pub(crate) mod clock;
pub(crate) mod dump;
mod files;
mod follow;
mod freeze;
mod journaled;
pub(crate) mod links;
pub(crate) mod machine;
mod measure;
mod mounted_files;
mod probe;
mod pulse;
mod service;
pub(crate) mod shim;
mod skews;
mod stdio;
mod unflushed;

use std::ffi::CString;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::RawFd;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use datapath::{blocking, tree};
use nix::errno::Errno;

use nix::sys::prctl;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use serde_json::value::RawValue;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};

use self::actions::context::Context;
use self::blocking::run_blocking;
pub(crate) use self::files::find_by_suffix as find_files;
pub use self::files::rotated_from;
pub(crate) use self::machine::{Machine, boot_id, probe_system_clock, recover_clock};
use crate::backends::local::namespaces::adopt_inherited_fd;
use crate::channel::ChannelEnd;
use crate::clock::monotonic_ns;
use crate::emulation::step::{StepResult, step};
use crate::error::{Refusal, RefusalKind};
use crate::journal;
use crate::protocol::{AgentEvent, FromPeer, Request, ToPeer, to_raw_json};
use crate::stderr;

pub(crate) const SUBCOMMAND: &str = "agent";

/// The pseudo-descriptor that selects standard input and output as the channel.
pub(crate) const STDIO: RawFd = -1;

/// The command-line arguments that run the agent of a node.
pub(crate) fn agent_args(
    name: &str,
    addr: IpAddr,
    channel: RawFd,
    dir: &str,
    machine: &Machine,
) -> [String; 6] {
    let (addr, channel, machine) = (addr.to_string(), channel.to_string(), machine.to_arg());
    [SUBCOMMAND, name, &addr, &channel, dir, &machine].map(str::to_owned)
}

/// The complete argument vector for `execv`, from the result of [`agent_args`].
pub(crate) fn to_exec_argv(args: [String; 6]) -> StepResult<Vec<CString>> {
    let argv = ["schism".to_owned()].into_iter().chain(args);
    step(
        "build the agent's arguments",
        argv.map(CString::new).collect(),
    )
}

/// Runs `schism agent NODE ADDRESS CHANNEL_FD DIR MACHINE` until the channel closes.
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
    match run_agent(name, addr, channel, dir.into(), Machine::from_arg(machine)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("agent {name}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The environment variable which says that a relay closes the channel if the controller is gone.
pub(crate) const RELAYED: &str = "SCHISM_RELAYED";

fn run_agent(
    name: &str,
    addr: IpAddr,
    channel: RawFd,
    dir: PathBuf,
    machine: Machine,
) -> std::io::Result<()> {
    let system_clock = machine::SystemClock::new(machine);
    prctl::set_name(c"schism-agent")?;
    // Adopt the orphans of services even if the agent is not pid 1.
    prctl::set_child_subreaper(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let served = runtime.block_on(async {
        let is_stdio = channel == STDIO;
        let (read, write) = if is_stdio {
            stdio::take_stdio_as_channel()?
        } else {
            inherited_channel(channel)?
        };
        let (wire, _) = ChannelEnd::new(write);
        let waits = Arc::new(tokio::sync::Mutex::new(()));
        let services = Arc::new(service::ServiceTable::new(Arc::clone(&wire)));
        let agent = Arc::new(Agent {
            name: name.to_owned(),
            mounted: mounted_files::MountedFiles::new(&dir),
            dir,
            pulse: pulse::VitalsCollector::new(Arc::clone(&services)),
            skews: skews::ClockSkews::new(Arc::clone(&services), Arc::clone(&waits)),
            services,
            probes: open_probe_socket(addr, is_stdio).await?,
            addr,
            links: Arc::default(),
            system_clock,
            actions: actions::Actions::default(),
            followers: Arc::default(),
            unflushed: unflushed::UnflushedFiles::default(),
            waits: Arc::clone(&waits),
            wire: Arc::clone(&wire),
        });
        tokio::spawn(reap_children(signal(SignalKind::child())?, waits));
        let background = Arc::clone(&agent);
        tokio::spawn(async move { tokio::join!(background.skews.repatch_forever(), background.pulse.collect_forever()) });
        wire.send_event(&AgentEvent::Ready);
        let watchdog = stdio::Watchdog::default();
        let receive = wire.read_until_closed(read, |json, blob| {
            watchdog.reset();
            let message: ToPeer<Request> = serde_json::from_slice(&json)?;
            tokio::spawn(Arc::clone(&agent).handle_request(message, blob));
            Ok(())
        });
        let reason = tokio::select! {
            reason = receive => format!("channel closed: {reason}"),
            why = agent.mounted.keep() => format!("the host has removed a file that the node needs to resolve names: {why}"),
            () = watchdog.wait_until_expired(), if is_stdio && std::env::var_os(RELAYED).is_none() => "timed out waiting for the controller".to_owned(),
        };
        stderr::log(format_args!("agent {}: {reason}", agent.name));
        agent.actions.heal_all(&agent.context()).await;
        agent.services.kill_all();
        agent.disable_control_scripts().await;
        if let Err(refusal) = agent.system_clock.heal() {
            stderr::log(format_args!("agent {}: {refusal}", agent.name));
        }
        Ok(())
    });
    // Blocking work must not keep a node alive after its controller is gone.
    runtime.shutdown_background();
    served
}

fn inherited_channel(channel: RawFd) -> std::io::Result<(stdio::Read, stdio::Write)> {
    let channel = StdUnixStream::from(adopt_inherited_fd(channel)?);
    channel.set_nonblocking(true)?;
    let (read, write) = UnixStream::from_std(channel)?.into_split();
    Ok((Box::new(read), Box::new(write)))
}

/// Binds the probe port, and waits for a container to get its address. If another agent or service
/// on the host has the port, the node's links cannot be probed.
async fn open_probe_socket(addr: IpAddr, is_stdio: bool) -> std::io::Result<probe::ProbeSocket> {
    let mut port = probe::PORT;
    loop {
        match probe::ProbeSocket::open(SocketAddr::new(addr, port)).await {
            Err(error) if is_stdio && error.kind() == std::io::ErrorKind::AddrNotAvailable => {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Err(error) if is_stdio && error.kind() == std::io::ErrorKind::AddrInUse => {
                eprintln!("agent: cannot receive probes: port {port} is in use");
                port = 0;
            }
            opened => return opened,
        }
    }
}

/// Reaps the shims of services and, as pid 1, any other orphans. It holds `waits`, because
/// `waitpid` would also consume the ptrace stops that another thread waits for.
async fn reap_children(
    mut sigchld: tokio::signal::unix::Signal,
    waits: Arc<tokio::sync::Mutex<()>>,
) {
    while sigchld.recv().await.is_some() {
        let _waits = waits.lock().await;
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => break,
                _ => {}
            }
        }
    }
}

async fn check_tcp_connect(to: SocketAddr, within: Duration) -> Result<(), Refusal> {
    let connecting = tokio::net::TcpStream::connect(to);
    let (kind, why) = match tokio::time::timeout(within, connecting).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => (RefusalKind::Unreachable, error.to_string()),
        Err(_) => (RefusalKind::Timeout, format!("timed out after {within:?}")),
    };
    Err(Refusal::new(kind, format!("cannot connect to {to}: {why}")))
}

struct Agent {
    name: String,
    dir: PathBuf,
    services: Arc<service::ServiceTable>,
    skews: skews::ClockSkews,
    pulse: pulse::VitalsCollector,
    probes: probe::ProbeSocket,
    addr: IpAddr,
    links: Arc<links::Links>,
    system_clock: machine::SystemClock,
    actions: actions::Actions,
    followers: Arc<follow::Followers>,
    unflushed: unflushed::UnflushedFiles,
    mounted: mounted_files::MountedFiles,
    /// Held while waiting for children or for ptrace stops.
    waits: Arc<tokio::sync::Mutex<()>>,
    wire: Arc<ChannelEnd>,
}

/// A JSON response and its binary payload.
type Response = Result<(Box<RawValue>, Bytes), Refusal>;

impl Agent {
    fn context(&self) -> Context<'_> {
        Context {
            name: &self.name,
            dir: &self.dir,
            services: &self.services,
            skews: &self.skews,
            mounted: &self.mounted,
        }
    }

    async fn handle_request(self: Arc<Self>, message: ToPeer<Request>, blob: Bytes) {
        let (result, blob) = match self.execute(message.call, blob).await {
            Ok((reply, blob)) => (Ok(reply), blob),
            Err(refusal) => (Err(refusal), Bytes::new()),
        };
        self.wire
            .send_message(FromPeer::encode_response(message.id, result), blob);
    }

    async fn execute(&self, request: Request, blob: Bytes) -> Response {
        let (services, skews) = (&self.services, &self.skews);
        let change = journaled::change_of(&self.name, &request);
        if matches!(request, Request::Kill { .. } | Request::Stop { .. }) {
            self.unflushed.save().await;
        }
        let reply = match request {
            Request::PutFile {
                path,
                offset,
                total,
                mode,
            } => {
                let path = files::confined_path(&self.dir, &path)?;
                to_raw_json(
                    &run_blocking(move || files::write_chunk(&path, offset, total, mode, &blob))
                        .await?,
                )
            }
            Request::Start { spec } => to_raw_json(&services.start(&self.dir, spec, None).await?),
            Request::Spawn { spec, stream } => {
                to_raw_json(&services.start(&self.dir, spec, Some(stream)).await?)
            }
            Request::Inspect(service) => to_raw_json(&attached::inspect(service).await?),
            Request::Attach(attachment) => to_raw_json(&self.attach(attachment).await?),
            Request::CheckAttached => to_raw_json(&self.check_no_unexpected_exits()?),
            Request::Detach => to_raw_json(&self.detach().await?),
            Request::Freeze { service } => to_raw_json(&services.freeze(&service).await?),
            Request::Thaw { service } => to_raw_json(&services.thaw(&service).await?),
            Request::Skew { service, offset_ns } => {
                to_raw_json(&skews.skew(&service, offset_ns).await?)
            }
            Request::Unskew { service } => to_raw_json(&skews.unskew(&service).await?),
            Request::Clocks { service } => to_raw_json(&skews.read_clocks(&service).await?),
            Request::ClockUsage { service } => to_raw_json(&skews.clock_usage(&service).await?),
            Request::SetMachineClock(skew) => to_raw_json(&self.system_clock.set(skew)?),
            Request::HealMachineClock => to_raw_json(&self.system_clock.heal()?),
            Request::MachineClock => to_raw_json(&self.system_clock.measure_skew()?),
            Request::TellTime { ahead_ns } => {
                to_raw_json(&self.system_clock.set_initial_time(ahead_ns)?)
            }
            Request::Kill { service, signal } => {
                to_raw_json(&services.kill(&service, signal).await?)
            }
            Request::Stop { service, grace } => to_raw_json(&services.stop(&service, grace).await?),
            Request::Processes { service } => to_raw_json(&services.processes(&service).await?),
            Request::Dump { service, log } => {
                let (service, log) = (
                    services.find(&service)?,
                    files::confined_path(&self.dir, &log)?,
                );
                to_raw_json(&run_blocking(move || dump::dump_service(&service, &log)).await?)
            }
            Request::Act(call) => {
                to_raw_json(&self.actions.run_stage(&self.context(), &call).await?)
            }
            Request::Run(command) => to_raw_json(&services.run_command(&self.dir, &command).await?),
            Request::Sizes { ending } => {
                let dir = self.dir.clone();
                to_raw_json(&run_blocking(move || Ok(files::sizes_by_suffix(&dir, &ending))).await?)
            }
            Request::Connect { to, within } => to_raw_json(&check_tcp_connect(to, within).await?),
            Request::Find { ending } => {
                let dir = self.dir.clone();
                to_raw_json(&run_blocking(move || Ok(files::find_by_suffix(&dir, &ending))).await?)
            }
            Request::Fetch { path, offset, len } => {
                let path = files::confined_path(&self.dir, &path)?;
                let bytes = run_blocking(move || files::read(&path, offset, len)).await?;
                return Ok((to_raw_json(&()), bytes));
            }
            Request::Follow { path } => {
                let path = files::confined_path(&self.dir, &path)?;
                let followers = Arc::clone(&self.followers);
                let read = move || {
                    let mut followers = crate::lock::lock(&followers);
                    let read = followers.entry(path.clone()).or_default().read(&path);
                    read.map_err(Refusal::io(format!("follow {}", path.display())))
                };
                let (generation, bytes) = run_blocking(read).await?;
                return Ok((to_raw_json(&generation), bytes));
            }
            Request::AwaitBytes { path } => {
                let path = files::confined_path(&self.dir, &path)?;
                let followers = Arc::clone(&self.followers);
                let wait = move || {
                    follow::await_bytes(&followers, &path)
                        .map_err(Refusal::io(format!("follow {}", path.display())))
                };
                to_raw_json(&run_blocking(wait).await?)
            }
            Request::Unflushed { path, is_last } => {
                let path = files::confined_path(&self.dir, &path)?;
                to_raw_json(&self.unflushed.read(path, is_last).await?)
            }
            Request::Tail { path, lines } => {
                let path = files::confined_path(&self.dir, &path)?;
                to_raw_json(&run_blocking(move || files::tail(&path, lines)).await?)
            }
            Request::SendProbe { to, burst } => {
                let to = SocketAddr::new(to, probe::PORT);
                to_raw_json(&self.probes.send(to, burst).await?)
            }
            Request::Vitals { after_ns } => to_raw_json(&self.pulse.vitals(after_ns).await?),
            // The watchdog was already reset when the request arrived.
            Request::Beat => to_raw_json(&monotonic_ns()),
            Request::WallClock => {
                to_raw_json(&crate::clock::read_ns(nix::time::ClockId::CLOCK_REALTIME))
            }
            Request::ProbeCount { nonce } => to_raw_json(&self.probes.arrival_count(nonce)),
            Request::ProbeArrivals { nonce } => to_raw_json(&self.probes.arrivals(nonce)),
            Request::Links(policies) => {
                let (links, addr) = (Arc::clone(&self.links), self.addr);
                let waits = Arc::clone(&self.waits).lock_owned().await;
                let changed = run_blocking(move || links.apply_policies(addr, &policies)).await;
                drop(waits);
                to_raw_json(&changed?)
            }
            Request::Dropped => {
                let waits = Arc::clone(&self.waits).lock_owned().await;
                let dropped_packets = run_blocking(links::dropped_packets).await;
                drop(waits);
                to_raw_json(&dropped_packets?)
            }
            Request::Measure(measurement) => {
                to_raw_json(&run_blocking(move || measure::run_measurement(&measurement)).await?)
            }
        };
        if let Some(change) = change {
            journal::record(|| change);
        }
        Ok((reply, Bytes::new()))
    }
}
