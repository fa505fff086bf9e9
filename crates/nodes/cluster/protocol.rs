//! The protocol between the controller and agents: typed requests with ids, responses, and
//! unsolicited events. See `channel.rs` for the transport and `agent/` for the handlers.
//! Backend-specific protocols are in each backend's directory.

pub(crate) mod links;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

pub(crate) use datapath::envelope::{FromPeer, ToPeer, to_raw_json};
use serde::{Deserialize, Serialize};

use self::links::NodeLinks;
use crate::actions::ActionCall;
use crate::attachment::{Attachment, ServiceControl};
use crate::clock::Timed;

/// How often the controller sends a heartbeat to each agent.
pub(crate) const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);

/// A program to run on a node, as a service or as a client process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// The name that requests and events use for it; unique among the node's running services.
    pub name: String,
    /// The program and its arguments. A program without a slash is looked up in `PATH`.
    pub argv: Vec<String>,
    /// Environment variables in addition to the agent's `PATH` and `HOME`, `LANG=C.UTF-8` and
    /// `TZ=UTC`. The controller's other variables are not inherited.
    pub env: Vec<(String, String)>,
    /// The file that its output is appended to, relative to the node's directory.
    pub log: String,
}

impl ServiceSpec {
    /// The service name of the program that reports an application's events. In a container it can
    /// use the host's Python, as hook scripts can.
    pub const EVENT_SOURCE: &str = "schism-events";

    /// With this variable in `env`, SIGTERM goes only to the main process, unless that is still `sh`.
    pub const STOPS_CHILDREN: &str = "SCHISM_STOPS_CHILDREN";

    /// With this variable in `env`, the output goes to its log through a terminal, so that it is not buffered.
    pub const USES_TERMINAL: &str = "SCHISM_USES_TERMINAL";
}

/// A shell script to run in a node's directory. It stops at the first failing command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellCommand {
    /// The script.
    pub script: String,
    /// Environment variables, as for a [`ServiceSpec`].
    pub env: Vec<(String, String)>,
    /// The time after which the script is killed.
    pub timeout: Duration,
}

/// The result of a [`ShellCommand`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandOutput {
    /// The exit status.
    pub exit: Exit,
    /// The end of its standard output.
    pub stdout: String,
    /// The end of its standard error.
    pub stderr: String,
}

impl CommandOutput {
    /// Whether its exit status is 0.
    #[must_use]
    pub fn succeeded(&self) -> bool {
        self.exit == Exit::Code(0)
    }
}

/// The exit status and the last line of output.
impl std::fmt::Display for CommandOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut streams = [&self.stderr, &self.stdout];
        match self.exit {
            Exit::Code(0) => {
                streams.reverse();
                f.write_str("succeeded")?;
            }
            Exit::Code(code) => write!(f, "failed with exit status {code}")?,
            Exit::Signal(signal) => write!(f, "was killed by signal {signal}")?,
        }
        let last = streams
            .iter()
            .find_map(|text| text.trim().lines().next_back());
        last.map_or(Ok(()), |line| write!(f, ": {line}"))
    }
}

/// Splits a process selector such as `db/patroni` into the service and the optional program.
pub fn service_and_program(name: &str) -> (&str, Option<&str>) {
    match name.split_once('/') {
        Some((service, program)) => (service, Some(program)),
        None => (name, None),
    }
}

/// A request to an agent. The response is `()` unless the variant documents another type.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Writes the blob at `offset`. The file appears under its name once it has `total` bytes.
    PutFile {
        path: String,
        offset: u64,
        total: u64,
        mode: u32,
    },
    /// Returns the pid of the main process, an `i32`.
    Start {
        spec: ServiceSpec,
    },
    /// Like `Start`, with standard input and output connected to this stream.
    Spawn {
        spec: ServiceSpec,
        stream: u32,
    },
    /// Returns [`Inspection`](crate::attachment::Inspection).
    Inspect(ServiceControl),
    Attach(Attachment),
    CheckAttached,
    Detach,
    /// Returns [`FreezeEvidence`](crate::FreezeEvidence).
    Freeze {
        service: String,
    },
    /// Returns [`ThawEvidence`](crate::ThawEvidence).
    Thaw {
        service: String,
    },
    /// Skews the wall clock of a service, including programs that it executes later. Returns
    /// [`ClockEvidence`](crate::ClockEvidence), as do `Unskew` and `Clocks`.
    Skew {
        service: String,
        offset_ns: i64,
    },
    Unskew {
        service: String,
    },
    Clocks {
        service: String,
    },
    /// Returns [`ClockUsage`](crate::ClockUsage).
    ClockUsage {
        service: String,
    },
    /// Skews the system clock of a dedicated host. Returns [`MachineClock`](crate::MachineClock),
    /// as do the next two requests.
    SetMachineClock(ClockSkew),
    HealMachineClock,
    MachineClock,
    /// Sets a new guest's wall clock to its monotonic clock plus `ahead_ns`.
    TellTime {
        ahead_ns: i64,
    },
    /// Returns [`KillEvidence`](crate::KillEvidence), as does `Stop`.
    Kill {
        service: String,
        signal: i32,
    },
    Stop {
        service: String,
        grace: Duration,
    },
    /// Returns a list of [`ProcessState`](crate::ProcessState).
    Processes {
        service: String,
    },
    /// Returns a list of [`ProcessDump`](crate::ProcessDump).
    Dump {
        service: String,
        log: String,
    },
    /// Opens a connection and closes it.
    Connect {
        to: SocketAddr,
        within: Duration,
    },
    /// Returns up to `len` bytes from `offset` as the blob.
    Fetch {
        path: String,
        offset: u64,
        len: u64,
    },
    /// Returns the generation of a followed file, a `u64`, and its next bytes as the blob.
    Follow {
        path: String,
    },
    /// Waits briefly for more of a followed file: see `Node::await_bytes`.
    AwaitBytes {
        path: String,
    },
    /// Returns the stdio buffers of a file: see `Node::unflushed`.
    Unflushed {
        path: String,
        is_last: bool,
    },
    /// Returns the paths of all files with this suffix, a list of strings.
    Find {
        ending: String,
    },
    /// Returns the last lines of a file, a string.
    Tail {
        path: String,
        lines: usize,
    },
    SendProbe {
        to: IpAddr,
        burst: ProbeBurst,
    },
    /// Returns a list of [`ProbeArrival`].
    ProbeArrivals {
        nonce: u64,
    },
    /// The controller's heartbeat. Returns the node's monotonic time, a `u64`.
    Beat,
    /// Returns the wall clock time in nanoseconds since 1970, an `i64`.
    WallClock,
    /// Returns the number of received probes with this nonce, a `u64`.
    ProbeCount {
        nonce: u64,
    },
    /// Returns [`Vitals`](crate::Vitals), with the gaps that ended after `after_ns`.
    Vitals {
        after_ns: u64,
    },
    /// Applies link policies without a switch. Returns [`LinkUpdate`](links::LinkUpdate).
    Links(NodeLinks),
    /// Returns the dropped packets by peer, as pairs of node index and count.
    Dropped,
    /// Returns [`ActionReport`](crate::actions::ActionReport).
    Act(Box<ActionCall>),
    /// Returns [`CommandOutput`].
    Run(ShellCommand),
    /// Returns the path and length of each file with this suffix, a list of pairs.
    Sizes {
        ending: String,
    },
    /// Returns [`MeasurementResult`].
    Measure(Measurement),
}

impl Request {
    /// Whether the agent inside a Kubernetes pod with these services must handle the request.
    pub(crate) fn concerns_pod(&self, services: &[String]) -> bool {
        match self {
            Request::Start {
                spec: ServiceSpec { name: service, .. },
            }
            | Request::Freeze { service }
            | Request::Thaw { service }
            | Request::Skew { service, .. }
            | Request::Unskew { service }
            | Request::Clocks { service }
            | Request::ClockUsage { service }
            | Request::Kill { service, .. }
            | Request::Stop { service, .. }
            | Request::Dump { service, .. }
            | Request::Processes { service } => {
                let (name, _) = service_and_program(service);
                services.iter().any(|own| own == name)
            }
            Request::Inspect(_)
            | Request::SendProbe { .. }
            | Request::ProbeArrivals { .. }
            | Request::ProbeCount { .. }
            | Request::Links(_)
            | Request::Dropped => true,
            _ => false,
        }
    }
}

/// Probes that are sent back to back, numbered from zero.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeBurst {
    /// Identifies the burst at the receiver.
    pub nonce: u64,
    /// The number of datagrams.
    pub count: u32,
    /// The size to which each payload is padded.
    pub bytes: u16,
    /// The UDP source port; `None` for the agent's own.
    pub source_port: Option<u16>,
}

/// A probe that was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeArrival {
    /// Its number within its burst.
    pub sequence: u32,
    /// When it was read, on the receiving node's monotonic clock.
    pub at_ns: u64,
}

/// A deviation of the system clock from true time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockSkew {
    /// The offset of the wall clock, in nanoseconds.
    pub ahead_ns: i64,
    /// The change in the clock rate, in parts per million.
    pub fast_ppm: i64,
}

/// Benchmark traffic that an agent sends or receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Measurement {
    /// Echoes datagrams and drains TCP streams on these ports until the agent exits.
    Serve { udp: u16, tcp: u16 },
    /// Sends datagrams in sequence, each after the echo of the previous one.
    PingPong {
        to: SocketAddr,
        count: u32,
        gap: Duration,
    },
    /// Saturates one TCP connection for this long.
    Bulk { to: SocketAddr, lasting: Duration },
    /// Sends numbered datagrams at this interval for this long, to a node that logs them.
    Blast {
        to: SocketAddr,
        interval: Duration,
        lasting: Duration,
    },
    /// Receives numbered datagrams on this port for this long.
    Listen { port: u16, lasting: Duration },
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MeasurementResult {
    /// The round-trip time of each echoed datagram, in nanoseconds.
    pub rtt_ns: Vec<u64>,
    pub sent: u64,
    pub received: u64,
    pub bytes: u64,
    pub elapsed_ns: u64,
    /// When the last datagram arrived.
    pub last_ns: u64,
}

/// How a process exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exit {
    /// It exited with this status.
    Code(i32),
    /// It was killed by this signal.
    Signal(i32),
}

/// An unsolicited event from an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeEventKind {
    /// A service's main process exited. Its children may still run, and output may still arrive.
    ServiceExit {
        /// The service's name.
        service: String,
        /// The process id that [`Node::start`](crate::Node::start) returned.
        pid: i32,
        /// The exit status.
        exit: Exit,
        /// When the agent observed the exit, in `CLOCK_MONOTONIC` nanoseconds.
        at_ns: u64,
    },
    /// No process of the service is left.
    ServiceGone {
        /// The service's name.
        service: String,
    },
    /// The connection to the agent was lost, which ends all processes that it started.
    AgentLost {
        /// The channel or decoding error.
        reason: String,
    },
}

impl Timed for NodeEventKind {
    fn for_each_timestamp(&mut self, change: &mut dyn FnMut(&mut u64)) {
        if let Self::ServiceExit { at_ns, .. } = self {
            change(at_ns);
        }
    }
}

/// An event on an agent's channel. `Ready` is always the first.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AgentEvent {
    Ready,
    Node(NodeEventKind),
}
