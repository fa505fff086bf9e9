//! The controller's handle to a node: its methods send requests to the node's agent (see `agent/`)
//! and return the responses.

use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;

use crate::actions::{ActionCall, ActionReport};
use crate::attachment::{Attachment, Inspection, ServiceControl};
use crate::channel::{Peer, PeerEvent, PipeReader, PipeWriter};
use crate::clock::{RemoteClock, Timed, monotonic_ns, wall_ahead_ns};
use crate::error::Error;
use crate::evidence::{
    ClockEvidence, ClockUsage, FreezeEvidence, KillEvidence, MachineClock, ProcessState,
    ThawEvidence,
};
use crate::protocol::{
    ClockSkew, CommandOutput, HEARTBEAT_PERIOD, Measurement, MeasurementResult, NodeEventKind,
    ProbeArrival, ProbeBurst, Request, ServiceSpec, ShellCommand,
};
use crate::vitals::Vitals;

/// How much of a file travels in one message.
const CHUNK_BYTES: usize = 1 << 20;
/// How long [`Node::stop`] lets a service end by itself.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// How many calls tell how far the clock of another machine is ahead, before the first is needed.
/// Each beat is one more.
const CLOCK_CALLS: usize = 10;

/// Something that happened on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEvent {
    /// The node's name.
    pub node: String,
    /// What happened.
    pub kind: NodeEventKind,
}

/// A client process and its standard input and output. Its standard error goes to its log.
#[derive(Debug)]
pub struct Pipe {
    /// Its process id, in the node's pid namespace.
    pub pid: i32,
    /// To its standard input; dropping this is end of file.
    pub stdin: PipeWriter,
    /// From its standard output.
    pub stdout: PipeReader,
}

/// A node that a backend has made: a place with an address, and an agent that runs on it.
#[derive(Debug)]
pub(crate) struct MadeNode {
    pub name: String,
    pub addr: IpAddr,
    /// Where the node's files are, as the node sees them.
    pub dir: PathBuf,
    /// For a node on another machine, which has files and a clock of its own: where its files are
    /// copied before it goes.
    pub copies: Option<PathBuf>,
    /// The channel to the agent on that node.
    pub channel: UnixStream,
}

/// One node of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    name: String,
    index: usize,
    addr: IpAddr,
    dir: PathBuf,
    copies: Option<PathBuf>,
    peer: Arc<Peer>,
    /// Its clock, if it is not ours.
    clock: Option<Arc<RemoteClock>>,
}

impl Node {
    /// Connects to the agent of a node that a backend has made.
    pub(crate) fn reach(
        made: MadeNode,
        index: usize,
        clock: Option<Arc<RemoteClock>>,
        on_unasked: impl FnMut(PeerEvent) + Send + 'static,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                peer: Peer::connect(&made.name, made.channel, on_unasked),
                name: made.name,
                index,
                addr: made.addr,
                dir: made.dir,
                copies: made.copies,
                clock,
            }),
        }
    }

    /// The node's name, which is also its host name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.inner.name
    }

    /// Its place in the cluster, and in a [`LinkMatrix`](crate::LinkMatrix).
    #[must_use]
    pub fn index(&self) -> usize {
        self.inner.index
    }

    /// Its address in the emulated network.
    #[must_use]
    pub fn addr(&self) -> IpAddr {
        self.inner.addr
    }

    /// Its directory as the node sees it, which is the working directory of its processes. It is on
    /// this machine only if the node is.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.inner.dir
    }

    pub(crate) async fn ask<A: DeserializeOwned>(&self, request: Request) -> Result<A, Error> {
        Ok(self.inner.peer.call(request, Bytes::new()).await?.0)
    }

    /// Asks for something that holds times, and makes them ours.
    pub(crate) async fn ask_timed<A: DeserializeOwned + Timed>(
        &self,
        request: Request,
    ) -> Result<A, Error> {
        let mut answer = self.ask(request).await?;
        if let Some(clock) = &self.inner.clock {
            clock.correct(&mut answer);
        }
        Ok(answer)
    }

    async fn beat(&self) -> Result<(), Error> {
        let asked_ns = monotonic_ns();
        let there_ns = self.ask(Request::Beat).await?;
        if let Some(clock) = &self.inner.clock {
            clock.note(asked_ns, there_ns, monotonic_ns());
        }
        Ok(())
    }

    /// The node's time of day, in nanoseconds since 1970.
    ///
    /// # Errors
    /// [`Error::Closed`] when the node is gone.
    pub async fn wall_clock_ns(&self) -> Result<i64, Error> {
        self.ask(Request::WallClock).await
    }

    /// Finds out how far the node's clock is ahead, if it is not ours.
    pub(crate) async fn compare_clocks(&self) -> Result<(), Error> {
        if self.inner.clock.is_some() {
            for _ in 0..CLOCK_CALLS {
                self.beat().await?;
            }
        }
        Ok(())
    }

    /// Tells the agent again and again that the controller is there, until the channel is closed.
    pub(crate) async fn keep(self) {
        while self.beat().await.is_ok() {
            tokio::time::sleep(HEARTBEAT_PERIOD).await;
        }
    }

    /// How far off times may be that come from this node; zero where it has the clock of this
    /// machine.
    #[must_use]
    pub fn clock_within(&self) -> Duration {
        let clock = self.inner.clock.as_ref();
        Duration::from_nanos(clock.map_or(0, |clock| clock.within_ns()))
    }

    pub(crate) fn close(&self) {
        self.inner.peer.close();
    }

    /// Writes a file, relative to the node's directory, making its folders. It appears whole.
    ///
    /// # Errors
    /// [`Error::Refused`] when the path leaves the directory or the file system refuses.
    pub async fn put_file(
        &self,
        path: &str,
        bytes: impl Into<Bytes>,
        mode: u32,
    ) -> Result<(), Error> {
        let mut rest = bytes.into();
        let total = rest.len() as u64;
        let mut offset = 0;
        loop {
            let piece = rest.split_to(rest.len().min(CHUNK_BYTES));
            let len = piece.len() as u64;
            let request = Request::PutFile {
                path: path.to_owned(),
                offset,
                total,
                mode,
            };
            let _: ((), _) = self.inner.peer.call(request, piece).await?;
            offset += len;
            if rest.is_empty() {
                return Ok(());
            }
        }
    }

    /// Starts a service and returns the id of its main process, in the node's pid namespace.
    ///
    /// # Errors
    /// [`Error::Refused`] when it cannot be executed, or one of that name is still alive.
    pub async fn start(&self, spec: &ServiceSpec) -> Result<i32, Error> {
        let spec = spec.clone();
        self.ask(Request::Start { spec }).await
    }

    /// Starts a client process with its standard input and output connected to the controller.
    /// In everything else it is a service: it can be frozen, killed and stopped by its name.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn spawn(&self, spec: &ServiceSpec) -> Result<Pipe, Error> {
        let (stream, stdin, stdout) = self.inner.peer.open_stream();
        let spec = spec.clone();
        let pid = self.ask(Request::Spawn { spec, stream }).await?;
        Ok(Pipe { pid, stdin, stdout })
    }

    /// Freezes every process of a service and returns when a look at `/proc` found all of them
    /// frozen.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run, or did not freeze in time (then it is thawed).
    pub async fn freeze(&self, service: &str) -> Result<FreezeEvidence, Error> {
        let service = service.to_owned();
        self.ask_timed(Request::Freeze { service }).await
    }

    /// Thaws what [`Node::freeze`] froze. A service that is not frozen stays as it is.
    ///
    /// # Errors
    /// [`Error::Refused`] when a process did not wake in time.
    pub async fn thaw(&self, service: &str) -> Result<ThawEvidence, Error> {
        let service = service.to_owned();
        self.ask_timed(Request::Thaw { service }).await
    }

    /// Moves the wall clock that a service's processes read to so many nanoseconds ahead of the
    /// true time, or behind it if they are negative, and returns when each of them was asked and
    /// said so. What the service executes later, also after another start under its name, is moved
    /// within some tens of milliseconds. Monotonic clocks, timers and the machine's clock are not
    /// touched; a program that asks the kernel past its vDSO is not deceived.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run, did not obey in time, or with `Unsupported` when
    /// its clock cannot be moved. Then no process of it is moved.
    pub async fn skew(&self, service: &str, offset_ns: i64) -> Result<ClockEvidence, Error> {
        let service = service.to_owned();
        self.ask_timed(Request::Skew { service, offset_ns }).await
    }

    /// Gives a service its true clock back. One whose clock was not moved stays as it is.
    ///
    /// # Errors
    /// [`Error::Refused`] when a process of it could not be changed in time.
    pub async fn unskew(&self, service: &str) -> Result<ClockEvidence, Error> {
        let service = service.to_owned();
        self.ask_timed(Request::Unskew { service }).await
    }

    /// What the wall clocks of a service's processes say.
    ///
    /// # Errors
    /// [`Error::Refused`] when no service of that name was ever started, or the clock of what it
    /// executed could not be moved as that of the others.
    pub async fn clocks(&self, service: &str) -> Result<ClockEvidence, Error> {
        let service = service.to_owned();
        self.ask_timed(Request::Clocks { service }).await
    }

    /// How a service has used its clocks since they were skewed or began to drift.
    ///
    /// # Errors
    /// [`Error::Refused`] when its clocks are not changed.
    pub async fn clock_usage(&self, service: &str) -> Result<ClockUsage, Error> {
        let service = service.to_owned();
        self.ask(Request::ClockUsage { service }).await
    }

    /// Makes the clocks of the node's machine wrong: the time of day by so many nanoseconds, and
    /// the rate of all clocks by so many parts in a million. Every program there sees it.
    ///
    /// # Errors
    /// [`Error::Refused`] with `Unsupported` where the machine is not the node's own, or when the
    /// clock did not obey.
    pub async fn set_machine_clock(
        &self,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error> {
        let wrong = ClockSkew { ahead_ns, fast_ppm };
        self.ask_timed(Request::SetMachineClock(wrong)).await
    }

    /// Puts the clocks of the node's machine right, by a clock that was never wrong.
    ///
    /// # Errors
    /// [`Error::Refused`] when the kernel refuses.
    pub async fn heal_machine_clock(&self) -> Result<MachineClock, Error> {
        self.ask_timed(Request::HealMachineClock).await
    }

    /// What the clock of the node's machine shows.
    ///
    /// # Errors
    /// [`Error::Refused`] when it cannot be read.
    pub async fn machine_clock(&self) -> Result<MachineClock, Error> {
        self.ask_timed(Request::MachineClock).await
    }

    /// Tells a machine that was just made what time it is.
    pub(crate) async fn tell_time(&self) -> Result<(), Error> {
        let clock = self.inner.clock.as_ref();
        let its_clock_ahead_ns = clock.map_or(0, |clock| clock.ahead_ns());
        let ahead_ns = wall_ahead_ns() - its_clock_ahead_ns;
        self.ask(Request::TellTime { ahead_ns }).await
    }

    /// Sends a signal to every process of a service. After SIGKILL it returns when all are gone.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run, or SIGKILL did not end it in time.
    pub async fn kill(&self, service: &str, signal: i32) -> Result<KillEvidence, Error> {
        let service = service.to_owned();
        self.ask_timed(Request::Kill { service, signal }).await
    }

    /// Ends a service: thaws it, SIGTERM, five seconds of grace, then SIGKILL to what is left.
    ///
    /// # Errors
    /// [`Error::Refused`] when even SIGKILL did not end it in time.
    pub async fn stop(&self, service: &str) -> Result<KillEvidence, Error> {
        let service = service.to_owned();
        let grace = STOP_GRACE;
        self.ask_timed(Request::Stop { service, grace }).await
    }

    /// Every living process of a service: its main process, its children, and its orphans.
    ///
    /// # Errors
    /// [`Error::Refused`] when no service of that name was ever started.
    pub async fn processes(&self, service: &str) -> Result<Vec<ProcessState>, Error> {
        let service = service.to_owned();
        self.ask(Request::Processes { service }).await
    }

    /// Runs one stage of an action.
    ///
    /// # Errors
    /// [`Error::Refused`] with the evidence against the stage.
    pub async fn act(&self, call: &ActionCall) -> Result<ActionReport, Error> {
        self.ask(Request::Act(Box::new(call.clone()))).await
    }

    /// Runs a shell command to its end.
    ///
    /// # Errors
    /// [`Error::Refused`] if it cannot be started or times out.
    pub async fn run(&self, command: ShellCommand) -> Result<CommandOutput, Error> {
        self.ask(Request::Run(command)).await
    }

    /// The files that [`Node::find`] returns, with their lengths.
    ///
    /// # Errors
    /// [`Error::Closed`] when the node is gone.
    pub async fn sizes(&self, ending: &str) -> Result<Vec<(String, u64)>, Error> {
        let ending = ending.to_owned();
        self.ask(Request::Sizes { ending }).await
    }

    /// Looks from inside the node whether somebody accepts connections at an address.
    ///
    /// # Errors
    /// [`Error::Refused`] with `Timeout` or `Unreachable`.
    pub async fn connect(&self, to: SocketAddr, within: Duration) -> Result<(), Error> {
        self.ask(Request::Connect { to, within }).await
    }

    /// The files below the node's directory whose names end so, by their paths relative to it.
    ///
    /// # Errors
    /// [`Error::Closed`] when the node is gone.
    pub async fn find(&self, ending: &str) -> Result<Vec<String>, Error> {
        let ending = ending.to_owned();
        self.ask(Request::Find { ending }).await
    }

    /// Reads what a file holds from `offset` on, at most a megabyte of it; nothing at its end.
    ///
    /// # Errors
    /// [`Error::Refused`] when it cannot be read.
    pub async fn fetch_from(&self, path: &str, offset: u64) -> Result<Bytes, Error> {
        let request = Request::Fetch {
            path: path.to_owned(),
            offset,
            len: CHUNK_BYTES as u64,
        };
        let ((), piece) = self.inner.peer.call(request, Bytes::new()).await?;
        Ok(piece)
    }

    /// The next bytes of a log file, at most a megabyte; none if it has no more yet. Bytes with the
    /// same number continue each other, and a rotation or truncation begins a new number.
    ///
    /// # Errors
    /// [`Error::Refused`] if it exists and cannot be read.
    pub async fn follow(&self, path: &str) -> Result<(u64, Bytes), Error> {
        let path = path.to_owned();
        self.inner
            .peer
            .call(Request::Follow { path }, Bytes::new())
            .await
    }

    /// Copies the files with this ending to this machine, if they are on another.
    pub(crate) async fn fetch_all(&self, ending: &str) -> Result<(), Error> {
        let Some(copies) = &self.inner.copies else {
            return Ok(());
        };
        let mut fetched = Ok(());
        for path in self.find(ending).await? {
            let copied = self.fetch(&path, &copies.join(&path)).await;
            fetched = fetched.and(copied);
        }
        fetched
    }

    async fn fetch(&self, path: &str, to: &Path) -> Result<(), Error> {
        let failed = || Error::io(format!("write {}", to.display()));
        if let Some(folder) = to.parent() {
            std::fs::create_dir_all(folder).map_err(failed())?;
        }
        let mut file = std::fs::File::create(to).map_err(failed())?;
        let mut offset = 0;
        loop {
            let piece = self.fetch_from(path, offset).await?;
            if piece.is_empty() {
                return Ok(());
            }
            offset += piece.len() as u64;
            file.write_all(&piece).map_err(failed())?;
        }
    }

    /// The last lines of a file (of its last 256 KiB, if they are long).
    ///
    /// # Errors
    /// [`Error::Refused`] when it cannot be read.
    pub async fn tail(&self, path: &str, lines: usize) -> Result<String, Error> {
        let path = path.to_owned();
        self.ask(Request::Tail { path, lines }).await
    }

    /// Whether the machine let this node run: gaps in the agent's own running time that ended after
    /// `after_ns`, and what services waited for processors and lost for want of memory so far.
    ///
    /// # Errors
    /// [`Error::Refused`] when `/proc` cannot be read there.
    pub async fn vitals(&self, after_ns: u64) -> Result<Vitals, Error> {
        let clock = self.inner.clock.as_ref();
        let after_ns = clock.map_or(after_ns, |clock| clock.there(after_ns));
        self.ask_timed(Request::Vitals { after_ns }).await
    }

    /// Sends datagrams to the agent at an address, to see whether a link carries them. Count them
    /// there with [`Node::probe_count`] under the same nonce.
    ///
    /// # Errors
    /// [`Error::Refused`] when the node's own kernel refuses to send.
    pub async fn send_probe(&self, to: IpAddr, nonce: u64, count: u32) -> Result<(), Error> {
        let burst = ProbeBurst {
            nonce,
            count,
            ..ProbeBurst::default()
        };
        self.send_burst(to, burst).await
    }

    /// Like [`Node::send_probe`], with a chosen size and source port.
    ///
    /// # Errors
    /// [`Error::Refused`] when the node's own kernel refuses to send.
    pub async fn send_burst(&self, to: IpAddr, burst: ProbeBurst) -> Result<(), Error> {
        self.ask(Request::SendProbe { to, burst }).await
    }

    /// The probes with this nonce that have arrived here, in order of arrival.
    ///
    /// # Errors
    /// [`Error::Closed`] when the node is gone.
    pub async fn probe_arrivals(&self, nonce: u64) -> Result<Vec<ProbeArrival>, Error> {
        self.ask(Request::ProbeArrivals { nonce }).await
    }

    /// How many probes with this nonce have arrived here so far.
    ///
    /// # Errors
    /// [`Error::Closed`] when the node is gone.
    pub async fn probe_count(&self, nonce: u64) -> Result<u64, Error> {
        self.ask(Request::ProbeCount { nonce }).await
    }

    /// How many packets from other nodes this one has dropped by itself, by their places in the
    /// cluster.
    pub(crate) async fn dropped(&self) -> Result<Vec<(usize, u64)>, Error> {
        self.ask(Request::Dropped).await
    }

    pub(crate) async fn measure(
        &self,
        measurement: Measurement,
    ) -> Result<MeasurementResult, Error> {
        self.ask(Request::Measure(measurement)).await
    }

    /// Finds a running service without changing it.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not running or is paused.
    pub async fn inspect(&self, service: ServiceControl) -> Result<Inspection, Error> {
        self.ask(Request::Inspect(service)).await
    }

    /// Makes running services the targets of requests with their names. From now on, [`Node::start`]
    /// runs their `start` script instead of the given program, and the host restores them when the
    /// node ends.
    ///
    /// # Errors
    /// As [`Node::inspect`].
    pub async fn attach(&self, attachment: Attachment) -> Result<(), Error> {
        self.ask(Request::Attach(attachment)).await
    }

    /// Checks that only faults have stopped or started the attached services.
    ///
    /// # Errors
    /// [`Error::Refused`] with what happened instead.
    pub async fn check_attached(&self) -> Result<(), Error> {
        self.ask(Request::CheckAttached).await
    }

    /// Restores the attached services and runs the cleanup.
    ///
    /// # Errors
    /// [`Error::Refused`] with what is not restored.
    pub async fn detach(&self) -> Result<(), Error> {
        self.ask(Request::Detach).await
    }
}
