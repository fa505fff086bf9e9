//! The controller's handle to a node: its methods send requests to the node's agent (see `agent/`)
//! and return the responses.

use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;

use crate::actions::{ActionCall, ActionReport};
use crate::attachment::{Attachment, Inspection, ServiceControl};
use crate::channel::{Peer, PeerEvent, PipeReader, PipeWriter};
use crate::clock::{RemoteClock, Timed, monotonic_ns, wall_clock_offset_ns};
use crate::dump::ProcessDump;
use crate::error::Error;
use crate::evidence::{
    ClockEvidence, ClockUsage, FreezeEvidence, KillEvidence, MachineClock, ProcessState,
    ThawEvidence,
};
use crate::lock::lock;
use crate::protocol::{
    ClockSkew, CommandOutput, HEARTBEAT_PERIOD, Measurement, MeasurementResult, NodeEventKind,
    ProbeArrival, ProbeBurst, Request, ServiceSpec, ShellCommand,
};
use crate::vitals::Vitals;

/// The maximum number of file bytes in one message.
const CHUNK_BYTES: usize = 1 << 20;
/// The grace period of [`Node::stop`].
const STOP_GRACE: Duration = Duration::from_secs(5);
/// The number of round trips for the first estimate of a remote clock. Heartbeats add more.
const INITIAL_CLOCK_SAMPLES: usize = 10;

/// An event on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEvent {
    /// The node's name.
    pub node: String,
    /// The event.
    pub kind: NodeEventKind,
}

/// A client process and its standard input and output. Its standard error goes to its log.
#[derive(Debug)]
pub struct Pipe {
    /// Its process id, in the node's pid namespace.
    pub pid: i32,
    /// Writes to its standard input. Dropping this closes the input.
    pub stdin: PipeWriter,
    /// Reads its standard output.
    pub stdout: PipeReader,
}

/// A node that a backend has created, before the controller connects to its agent.
#[derive(Debug)]
pub(crate) struct CreatedNode {
    pub name: String,
    pub addr: IpAddr,
    /// The node's directory, as the node sees it.
    pub dir: PathBuf,
    /// The local directory for copies of its files, if the node has its own files and clock.
    pub copies: Option<PathBuf>,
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
    /// The estimate of its clock, if the node is remote.
    clock: Option<Arc<RemoteClock>>,
    pod: Mutex<Option<NodePod>>,
}

/// The Kubernetes pod that currently runs a node's services.
#[derive(Debug, Clone)]
pub struct NodePod {
    /// The agent in the pod's network, on its host. The node passes it the requests for faults.
    pub agent: Node,
    /// Whether the pod was deleted, and has no replacement yet.
    pub is_gone: bool,
    /// The number of times that the node's pod has gone or come.
    pub generation: u64,
    /// The TCP addresses of the Kubernetes Services that lead only to this node.
    pub service_addresses: Vec<SocketAddr>,
    /// The names of the node's services, which are containers of the pod.
    pub containers: Vec<String>,
}

impl NodePod {
    pub(crate) fn service_ips(&self) -> Vec<IpAddr> {
        let mut ips = Vec::from_iter(self.service_addresses.iter().map(SocketAddr::ip));
        ips.dedup();
        ips
    }
}

impl Node {
    pub(crate) fn connect_agent(
        made: CreatedNode,
        index: usize,
        clock: Option<Arc<RemoteClock>>,
        on_event: impl FnMut(PeerEvent) + Send + 'static,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                peer: Peer::connect(&made.name, made.channel, on_event),
                name: made.name,
                index,
                addr: made.addr,
                dir: made.dir,
                copies: made.copies,
                clock,
                pod: Mutex::default(),
            }),
        }
    }

    /// The same node under another name.
    pub(crate) fn renamed(&self, name: &str) -> Node {
        let Inner {
            index,
            addr,
            dir,
            copies,
            peer,
            clock,
            ..
        } = &*self.inner;
        let inner = Inner {
            name: name.to_owned(),
            index: *index,
            addr: *addr,
            dir: dir.clone(),
            copies: copies.clone(),
            peer: peer.clone(),
            clock: clock.clone(),
            pod: Mutex::new(self.pod()),
        };
        Node {
            inner: Arc::new(inner),
        }
    }

    /// The node's name, which is also its host name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.inner.name
    }

    /// The node's index in the cluster and in a [`LinkMatrix`](crate::LinkMatrix).
    #[must_use]
    pub fn index(&self) -> usize {
        self.inner.index
    }

    /// The node's address in the test network.
    #[must_use]
    pub fn addr(&self) -> IpAddr {
        self.inner.addr
    }

    /// The address at which the other servers see the node. It differs from [`Node::addr`] once the
    /// node's pod has been replaced.
    #[must_use]
    pub fn current_addr(&self) -> IpAddr {
        self.beside_services().addr()
    }

    /// The node's pod, if it is attached to one.
    #[must_use]
    pub fn pod(&self) -> Option<NodePod> {
        lock(&self.inner.pod).clone()
    }

    pub(crate) fn set_pod(&self, pod: NodePod) {
        *lock(&self.inner.pod) = Some(pod);
    }

    /// The agent that sees the processes and the network of the node's services: that of its pod, or
    /// else its own.
    #[must_use]
    pub fn beside_services(&self) -> Node {
        self.pod().map_or_else(|| self.clone(), |pod| pod.agent)
    }

    fn handler_of(&self, request: &Request) -> Node {
        let pod = self
            .pod()
            .filter(|pod| request.concerns_pod(&pod.containers));
        pod.map_or_else(|| self.clone(), |pod| pod.agent)
    }

    /// The node's directory as the node sees it, which is the working directory of its processes.
    /// For a remote node, it is not a path on the controller.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.inner.dir
    }

    pub(crate) async fn call_agent<A: DeserializeOwned>(
        &self,
        request: Request,
    ) -> Result<A, Error> {
        let handler = self.handler_of(&request);
        Ok(handler.inner.peer.call(request, Bytes::new()).await?.0)
    }

    /// Sends a request, and converts the timestamps of the response to the controller's clock.
    pub(crate) async fn call_agent_in_local_time<A: DeserializeOwned + Timed>(
        &self,
        request: Request,
    ) -> Result<A, Error> {
        let handler = self.handler_of(&request);
        let mut response = handler.call_agent(request).await?;
        if let Some(clock) = &handler.inner.clock {
            clock.to_local(&mut response);
        }
        Ok(response)
    }

    async fn send_heartbeat(&self) -> Result<(), Error> {
        let asked_ns = monotonic_ns();
        let remote_ns = self.call_agent(Request::Beat).await?;
        if let Some(clock) = &self.inner.clock {
            clock.record_round_trip(asked_ns, remote_ns, monotonic_ns());
        }
        Ok(())
    }

    /// The node's wall clock time, in nanoseconds since 1970.
    ///
    /// # Errors
    /// [`Error::Closed`] if the node is gone.
    pub async fn wall_clock_ns(&self) -> Result<i64, Error> {
        self.call_agent(Request::WallClock).await
    }

    pub(crate) async fn estimate_clock_offset(&self) -> Result<(), Error> {
        if self.inner.clock.is_some() {
            for _ in 0..INITIAL_CLOCK_SAMPLES {
                self.send_heartbeat().await?;
            }
        }
        Ok(())
    }

    /// Sends heartbeats to the agent until the channel closes.
    pub(crate) async fn send_heartbeats(self) {
        while self.send_heartbeat().await.is_ok() {
            tokio::time::sleep(HEARTBEAT_PERIOD).await;
        }
    }

    /// The uncertainty of timestamps from this node; zero if it shares the controller's clock.
    #[must_use]
    pub fn clock_within(&self) -> Duration {
        let clock = self.inner.clock.as_ref();
        Duration::from_nanos(clock.map_or(0, |clock| clock.uncertainty_ns()))
    }

    pub(crate) fn close(&self) {
        self.inner.peer.close();
        self.pod().inspect(|pod| pod.agent.close());
    }

    /// Writes a file atomically, relative to the node's directory, and creates its parents.
    ///
    /// # Errors
    /// [`Error::Refused`] if the path leaves the directory or the write fails.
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
            let chunk = rest.split_to(rest.len().min(CHUNK_BYTES));
            let len = chunk.len() as u64;
            let request = Request::PutFile {
                path: path.to_owned(),
                offset,
                total,
                mode,
            };
            let _: ((), _) = self.inner.peer.call(request, chunk).await?;
            offset += len;
            if rest.is_empty() {
                return Ok(());
            }
        }
    }

    /// Starts a service and returns the id of its main process, in the node's pid namespace.
    ///
    /// # Errors
    /// [`Error::Refused`] if it cannot be executed, or a service of that name is still running.
    pub async fn start(&self, spec: &ServiceSpec) -> Result<i32, Error> {
        let spec = spec.clone();
        self.call_agent(Request::Start { spec }).await
    }

    /// Starts a client process with its standard input and output connected to the controller. Like
    /// a service, it can be paused, killed and stopped by name.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn spawn(&self, spec: &ServiceSpec) -> Result<Pipe, Error> {
        let (stream, stdin, stdout) = self.inner.peer.open_stream();
        let spec = spec.clone();
        let pid = self.call_agent(Request::Spawn { spec, stream }).await?;
        Ok(Pipe { pid, stdin, stdout })
    }

    /// Pauses every process of a service, and returns when `/proc` shows all of them stopped.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not running, or did not stop in time (then it is resumed).
    pub async fn freeze(&self, service: &str) -> Result<FreezeEvidence, Error> {
        let service = service.to_owned();
        self.call_agent_in_local_time(Request::Freeze { service })
            .await
    }

    /// Resumes a service that [`Node::freeze`] paused. Has no effect on a running service.
    ///
    /// # Errors
    /// [`Error::Refused`] if a process did not resume in time.
    pub async fn thaw(&self, service: &str) -> Result<ThawEvidence, Error> {
        let service = service.to_owned();
        self.call_agent_in_local_time(Request::Thaw { service })
            .await
    }

    /// Offsets the wall clock of a service's processes by `offset_ns` from true time (positive is
    /// ahead), and returns once that is verified in each process. Programs that the service
    /// executes later, also after a restart, are skewed within some tens of milliseconds. Monotonic
    /// clocks, timers, the system clock and system calls that bypass the vDSO are unaffected.
    ///
    /// # Errors
    /// [`Error::Refused`] if the service is not running, the skew is not verified in time, or a
    /// process cannot be patched (`Unsupported`). No process stays skewed then.
    pub async fn skew(&self, service: &str, offset_ns: i64) -> Result<ClockEvidence, Error> {
        let service = service.to_owned();
        self.call_agent_in_local_time(Request::Skew { service, offset_ns })
            .await
    }

    /// Restores the true clock of a service. Has no effect on a service that is not skewed.
    ///
    /// # Errors
    /// [`Error::Refused`] if a process of it could not be changed in time.
    pub async fn unskew(&self, service: &str) -> Result<ClockEvidence, Error> {
        let service = service.to_owned();
        self.call_agent_in_local_time(Request::Unskew { service })
            .await
    }

    /// Measures the wall clock offset in each process of a service.
    ///
    /// # Errors
    /// [`Error::Refused`] if no service of that name was ever started, or a new process of a skewed
    /// service could not be patched.
    pub async fn clocks(&self, service: &str) -> Result<ClockEvidence, Error> {
        let service = service.to_owned();
        self.call_agent_in_local_time(Request::Clocks { service })
            .await
    }

    /// How a service has used its clocks since they were skewed or began to drift.
    ///
    /// # Errors
    /// [`Error::Refused`] if its clocks are not changed.
    pub async fn clock_usage(&self, service: &str) -> Result<ClockUsage, Error> {
        let service = service.to_owned();
        self.call_agent(Request::ClockUsage { service }).await
    }

    /// Skews the system clock of the node's host for all its programs: steps the wall clock to
    /// `ahead_ns` from true time, and changes the clock rate by `fast_ppm` parts per million.
    ///
    /// # Errors
    /// [`Error::Refused`] if the host is not dedicated to the node (`Unsupported`), or the change
    /// is not verified.
    pub async fn set_machine_clock(
        &self,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error> {
        let skew = ClockSkew { ahead_ns, fast_ppm };
        self.call_agent_in_local_time(Request::SetMachineClock(skew))
            .await
    }

    /// Restores the system clock of the node's host, using `CLOCK_MONOTONIC_RAW` as the reference.
    ///
    /// # Errors
    /// [`Error::Refused`] if the kernel refuses.
    pub async fn heal_machine_clock(&self) -> Result<MachineClock, Error> {
        self.call_agent_in_local_time(Request::HealMachineClock)
            .await
    }

    /// Measures the deviation of the system clock of the node's host.
    ///
    /// # Errors
    /// [`Error::Refused`] if it cannot be read.
    pub async fn machine_clock(&self) -> Result<MachineClock, Error> {
        self.call_agent_in_local_time(Request::MachineClock).await
    }

    /// Sets the wall clock of a newly booted guest to the controller's.
    pub(crate) async fn initialize_wall_clock(&self) -> Result<(), Error> {
        let clock = self.inner.clock.as_ref();
        let its_clock_ahead_ns = clock.map_or(0, |clock| clock.offset_ns());
        let ahead_ns = wall_clock_offset_ns() - its_clock_ahead_ns;
        self.call_agent(Request::TellTime { ahead_ns }).await
    }

    /// Sends a signal to every process of a service. After SIGKILL it returns when all are gone.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not running, or has not exited in time after SIGKILL.
    pub async fn kill(&self, service: &str, signal: i32) -> Result<KillEvidence, Error> {
        let service = service.to_owned();
        self.call_agent_in_local_time(Request::Kill { service, signal })
            .await
    }

    /// Stops a service: sends SIGTERM, resumes it if paused, and sends SIGKILL after five seconds.
    ///
    /// # Errors
    /// [`Error::Refused`] if it has not exited in time even after SIGKILL.
    pub async fn stop(&self, service: &str) -> Result<KillEvidence, Error> {
        let service = service.to_owned();
        let grace = STOP_GRACE;
        self.call_agent_in_local_time(Request::Stop { service, grace })
            .await
    }

    /// Every living process of a service: its main process, its children, and its orphans.
    ///
    /// # Errors
    /// [`Error::Refused`] if no service of that name was ever started.
    pub async fn processes(&self, service: &str) -> Result<Vec<ProcessState>, Error> {
        let service = service.to_owned();
        self.call_agent(Request::Processes { service }).await
    }

    /// The thread states and stacks of a service's processes. `log` is its [`ServiceSpec::log`].
    /// A Go program exits when it prints its stacks, so an attached one is not asked for them.
    ///
    /// # Errors
    /// [`Error::Refused`] if no service of that name was ever started.
    pub async fn dump(&self, service: &str, log: &str) -> Result<Vec<ProcessDump>, Error> {
        let (service, log) = (service.to_owned(), log.to_owned());
        self.call_agent(Request::Dump { service, log }).await
    }

    /// Runs one stage of an action.
    ///
    /// # Errors
    /// [`Error::Refused`] if the stage fails or cannot be verified.
    pub async fn act(&self, call: &ActionCall) -> Result<ActionReport, Error> {
        self.call_agent(Request::Act(Box::new(call.clone()))).await
    }

    /// Runs a shell command to completion.
    ///
    /// # Errors
    /// [`Error::Refused`] if it cannot be started or times out.
    pub async fn run(&self, command: ShellCommand) -> Result<CommandOutput, Error> {
        self.call_agent(Request::Run(command)).await
    }

    /// The files that [`Node::find`] returns, with their lengths.
    ///
    /// # Errors
    /// [`Error::Closed`] if the node is gone.
    pub async fn sizes(&self, ending: &str) -> Result<Vec<(String, u64)>, Error> {
        let ending = ending.to_owned();
        self.call_agent(Request::Sizes { ending }).await
    }

    /// Checks from inside the node that an address accepts TCP connections.
    ///
    /// # Errors
    /// [`Error::Refused`] with `Timeout` or `Unreachable`.
    pub async fn connect(&self, to: SocketAddr, within: Duration) -> Result<(), Error> {
        self.call_agent(Request::Connect { to, within }).await
    }

    /// The relative paths of the files below the node's directory whose names end in `ending`.
    ///
    /// # Errors
    /// [`Error::Closed`] if the node is gone.
    pub async fn find(&self, ending: &str) -> Result<Vec<String>, Error> {
        let ending = ending.to_owned();
        self.call_agent(Request::Find { ending }).await
    }

    /// Reads up to 1 MiB of a file from `offset`; empty at the end of the file.
    ///
    /// # Errors
    /// [`Error::Refused`] if it cannot be read.
    pub async fn fetch_from(&self, path: &str, offset: u64) -> Result<Bytes, Error> {
        let request = Request::Fetch {
            path: path.to_owned(),
            offset,
            len: CHUNK_BYTES as u64,
        };
        let ((), chunk) = self.inner.peer.call(request, Bytes::new()).await?;
        Ok(chunk)
    }

    /// The generation and next bytes of a log file, at most 1 MiB; empty if there are none yet.
    /// Chunks of one generation are contiguous, and a rotation or truncation starts a new
    /// generation.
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

    /// Waits up to a quarter of a second for bytes that [`Node::follow`] has not returned. The result is
    /// whether there are any, and for how long after the request there were none.
    ///
    /// # Errors
    /// [`Error::Refused`] if the file exists and cannot be read.
    pub async fn await_bytes(&self, path: &str) -> Result<(bool, Duration), Error> {
        let path = path.to_owned();
        self.call_agent(Request::AwaitBytes { path }).await
    }

    /// What processes have written to a file through glibc's stdio and not flushed, each with the
    /// length that the file had then; `None` if nothing has changed since the last call. With
    /// `is_last`, the agent looks at every process, and then forgets the file.
    ///
    /// # Errors
    /// [`Error::Refused`] if the path leaves the node's directory.
    pub async fn unflushed(
        &self,
        path: &str,
        is_last: bool,
    ) -> Result<Option<Vec<(u64, Vec<u8>)>>, Error> {
        let path = path.to_owned();
        self.call_agent(Request::Unflushed { path, is_last }).await
    }

    /// Copies the files with this suffix to the controller, if the node is remote.
    pub(crate) async fn download_files_by_suffix(&self, ending: &str) -> Result<(), Error> {
        if self.is_remote() {
            self.download_files(self.find(ending).await?).await
        } else {
            Ok(())
        }
    }

    /// Whether the node's files must be downloaded to be in the cluster's directory.
    pub fn is_remote(&self) -> bool {
        self.inner.copies.is_some()
    }

    /// Copies files of a remote node into the cluster's directory.
    ///
    /// # Errors
    /// The first file that could not be copied. The others are still copied.
    pub async fn download_files(&self, paths: Vec<String>) -> Result<(), Error> {
        let Some(copies) = &self.inner.copies else {
            return Ok(());
        };
        let mut fetched = Ok(());
        for path in paths {
            let copied = self.download_file(&path, &copies.join(&path)).await;
            fetched = fetched.and(copied);
        }
        fetched
    }

    async fn download_file(&self, path: &str, to: &Path) -> Result<(), Error> {
        let failed = || Error::io(format!("write {}", to.display()));
        if let Some(dir) = to.parent() {
            std::fs::create_dir_all(dir).map_err(failed())?;
        }
        let mut file = std::fs::File::create(to).map_err(failed())?;
        let mut offset = 0;
        loop {
            let chunk = self.fetch_from(path, offset).await?;
            if chunk.is_empty() {
                return Ok(());
            }
            offset += chunk.len() as u64;
            file.write_all(&chunk).map_err(failed())?;
        }
    }

    /// The last lines of a file (of its last 256 KiB, if they are long).
    ///
    /// # Errors
    /// [`Error::Refused`] if it cannot be read.
    pub async fn tail(&self, path: &str, lines: usize) -> Result<String, Error> {
        let path = path.to_owned();
        self.call_agent(Request::Tail { path, lines }).await
    }

    /// The node's health counters: the agent's stalls that ended after `after_ns`, and the
    /// services' total run queue delays and OOM kills.
    ///
    /// # Errors
    /// [`Error::Refused`] if `/proc` cannot be read there.
    pub async fn vitals(&self, after_ns: u64) -> Result<Vitals, Error> {
        let agent = self.beside_services();
        let clock = agent.inner.clock.as_ref();
        let after_ns = clock.map_or(after_ns, |clock| clock.to_remote(after_ns));
        agent
            .call_agent_in_local_time(Request::Vitals { after_ns })
            .await
    }

    /// Sends probe datagrams to the agent at `to`, to test the link. [`Node::probe_count`] on the
    /// receiver counts them by nonce.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node's own kernel refuses to send.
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
    /// [`Error::Refused`] if the node's own kernel refuses to send.
    pub async fn send_burst(&self, to: IpAddr, burst: ProbeBurst) -> Result<(), Error> {
        self.call_agent(Request::SendProbe { to, burst }).await
    }

    /// The probes with this nonce that have arrived here, in order of arrival.
    ///
    /// # Errors
    /// [`Error::Closed`] if the node is gone.
    pub async fn probe_arrivals(&self, nonce: u64) -> Result<Vec<ProbeArrival>, Error> {
        self.call_agent(Request::ProbeArrivals { nonce }).await
    }

    /// How many probes with this nonce have arrived here so far.
    ///
    /// # Errors
    /// [`Error::Closed`] if the node is gone.
    pub async fn probe_count(&self, nonce: u64) -> Result<u64, Error> {
        self.call_agent(Request::ProbeCount { nonce }).await
    }

    /// The number of packets that this node has dropped from each peer, by node index.
    pub(crate) async fn dropped_packets(&self) -> Result<Vec<(usize, u64)>, Error> {
        self.call_agent(Request::Dropped).await
    }

    pub(crate) async fn measure(
        &self,
        measurement: Measurement,
    ) -> Result<MeasurementResult, Error> {
        self.call_agent(Request::Measure(measurement)).await
    }

    /// Finds a running service without changing it.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is not running or is paused.
    pub async fn inspect(&self, service: ServiceControl) -> Result<Inspection, Error> {
        self.call_agent(Request::Inspect(service)).await
    }

    /// Registers already running services under their names. From now on, [`Node::start`] runs
    /// their `start` script instead of the given program, and the host restores them when the node
    /// shuts down.
    ///
    /// # Errors
    /// As [`Node::inspect`].
    pub async fn attach(&self, attachment: Attachment) -> Result<(), Error> {
        self.call_agent(Request::Attach(attachment)).await
    }

    /// Checks that only faults have stopped or started the attached services.
    ///
    /// # Errors
    /// [`Error::Refused`] with a description of the unexpected exit or restart.
    pub async fn check_attached(&self) -> Result<(), Error> {
        self.call_agent(Request::CheckAttached).await
    }

    /// Restores the attached services and runs the cleanup.
    ///
    /// # Errors
    /// [`Error::Refused`] with the steps of the restoration that failed.
    pub async fn detach(&self) -> Result<(), Error> {
        self.call_agent(Request::Detach).await
    }
}
