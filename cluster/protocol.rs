//! The protocol between the controller and agents: typed requests with ids, responses, and
//! unsolicited events. See `channel.rs` for the transport and `agent/` for the handlers.
//! Backend-specific protocols are in each backend's directory.

pub(crate) mod links;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use self::links::NodeLinks;
use crate::actions::ActionCall;
use crate::attachment::{Attachment, ServiceControl};
use crate::clock::Timed;
use crate::error::Refusal;

/// How often the controller says that it is there.
pub(crate) const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);

/// What to run on a node, as a service or as a client process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// The name by which it is frozen, killed and reported; unique among what lives on the node.
    pub name: String,
    /// The program and its arguments. A program without a slash is looked up in `PATH`.
    pub argv: Vec<String>,
    /// Variables besides those that every program gets: `PATH` and `HOME` as the agent has them,
    /// `LANG=C.UTF-8` and `TZ=UTC`. What else was set where the cluster was made is no part of it.
    pub env: Vec<(String, String)>,
    /// Where its output goes, relative to the node's directory; appended to.
    pub log: String,
}

impl ServiceSpec {
    /// The name of the program that reports an application's events. It gets the tools of a hook.
    pub const EVENT_SOURCE: &str = "schism-events";
}

/// A shell script to run to its end in a node's directory. It stops at the first failing command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellCommand {
    /// The script.
    pub script: String,
    /// Environment variables, as for a [`ServiceSpec`].
    pub env: Vec<(String, String)>,
    /// After this long it is killed.
    pub timeout: Duration,
}

/// The result of a [`ShellCommand`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandOutput {
    /// How it exited.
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

/// How it exited, and its last line of output.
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

/// What a name means where processes are looked at, frozen, thawed or killed: a service, and one
/// program of those that it runs, if only that is meant: `db` or `db/patroni`.
pub fn service_and_program(name: &str) -> (&str, Option<&str>) {
    match name.split_once('/') {
        Some((service, program)) => (service, Some(program)),
        None => (name, None),
    }
}

/// What the controller asks of a node's agent. Each request says what its answer holds; one that
/// says nothing is answered with `()`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Writes the blob at `offset`; the file appears under its name when `total` bytes are there.
    PutFile {
        path: String,
        offset: u64,
        total: u64,
        mode: u32,
    },
    /// The main process's id, an `i32`.
    Start {
        spec: ServiceSpec,
    },
    /// The same; standard input and output are this stream.
    Spawn {
        spec: ServiceSpec,
        stream: u32,
    },
    /// [`Inspection`](crate::attachment::Inspection).
    Inspect(ServiceControl),
    Attach(Attachment),
    CheckAttached,
    Detach,
    /// [`FreezeEvidence`](crate::FreezeEvidence).
    Freeze {
        service: String,
    },
    /// [`ThawEvidence`](crate::ThawEvidence).
    Thaw {
        service: String,
    },
    /// Moves the wall clock of a service, and keeps it moved in what it executes.
    /// [`ClockEvidence`](crate::ClockEvidence), as for the next two.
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
    /// [`ClockUsage`](crate::ClockUsage).
    ClockUsage {
        service: String,
    },
    /// Makes the clock of a machine wrong that is the node's own.
    /// [`MachineClock`](crate::MachineClock), as for the next two.
    SetMachineClock(ClockSkew),
    HealMachineClock,
    MachineClock,
    /// How far the time of day is ahead of the clock of [`Request::Beat`], in nanoseconds: said to
    /// a machine that was just made.
    TellTime {
        ahead_ns: i64,
    },
    /// [`KillEvidence`](crate::KillEvidence), as for the next one.
    Kill {
        service: String,
        signal: i32,
    },
    Stop {
        service: String,
        grace: Duration,
    },
    /// A list of [`ProcessState`](crate::ProcessState).
    Processes {
        service: String,
    },
    /// Opens a connection and closes it.
    Connect {
        to: SocketAddr,
        within: Duration,
    },
    /// Up to `len` bytes from `offset` are the blob.
    Fetch {
        path: String,
        offset: u64,
        len: u64,
    },
    /// The generation of a followed file, a `u64`. Its next bytes are the blob.
    Follow {
        path: String,
    },
    /// The paths of all files with this ending, a list of strings.
    Find {
        ending: String,
    },
    /// The last lines of a file, a string.
    Tail {
        path: String,
        lines: usize,
    },
    SendProbe {
        to: IpAddr,
        burst: ProbeBurst,
    },
    /// A list of [`ProbeArrival`].
    ProbeArrivals {
        nonce: u64,
    },
    /// The controller is there. What the node's monotonic clock reads, a `u64`.
    Beat,
    /// The time of day in nanoseconds since 1970, an `i64`.
    WallClock,
    /// How many have arrived, a `u64`.
    ProbeCount {
        nonce: u64,
    },
    /// [`Vitals`](crate::Vitals), with those gaps that ended after this time.
    Vitals {
        after_ns: u64,
    },
    /// Changes the links of a node that has no switch of ours.
    /// [`LinkUpdate`](links::LinkUpdate).
    Links(NodeLinks),
    /// How many packets from other nodes were dropped there, a list of pairs: the other's place in
    /// the cluster, and the count.
    Dropped,
    /// [`ActionReport`](crate::actions::ActionReport).
    Act(Box<ActionCall>),
    /// [`CommandOutput`].
    Run(ShellCommand),
    /// The path and length of each file with this ending, a list of pairs.
    Sizes {
        ending: String,
    },
    /// [`MeasurementResult`].
    Measure(Measurement),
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

/// How far a clock is to be off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockSkew {
    /// The time of day, in nanoseconds ahead of the true one.
    pub ahead_ns: i64,
    /// The rate of all clocks, in parts in a million too fast.
    pub fast_ppm: i64,
}

/// Traffic that an agent makes or answers so that the network can be measured from inside nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Measurement {
    /// Echoes datagrams and swallows TCP streams on these ports until the agent ends.
    Serve { udp: u16, tcp: u16 },
    /// Sends datagrams one after another, each after the answer to the one before.
    PingPong {
        to: SocketAddr,
        count: u32,
        gap: Duration,
    },
    /// Sends as much as fits over one TCP connection for this long.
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

/// The result of a [`Measurement`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MeasurementResult {
    /// One entry per answered datagram, in nanoseconds.
    pub rtt_ns: Vec<u64>,
    pub sent: u64,
    pub received: u64,
    pub bytes: u64,
    pub elapsed_ns: u64,
    /// When the last datagram arrived.
    pub last_ns: u64,
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exit {
    /// It returned this status.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
}

/// What an agent reports without being asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeEventKind {
    /// The main process of a service ended. Its children may live on, and the last of its output
    /// may still be under way.
    ServiceExit {
        /// The service's name.
        service: String,
        /// The process id that [`Node::start`](crate::Node::start) returned.
        pid: i32,
        /// How it ended.
        exit: Exit,
        /// When the agent learnt of it, in `CLOCK_MONOTONIC` nanoseconds.
        at_ns: u64,
    },
    /// No process of the service is left.
    ServiceGone {
        /// The service's name.
        service: String,
    },
    /// The agent is gone, and with it everything that ran on the node.
    AgentLost {
        /// What the controller saw.
        reason: String,
    },
}

impl Timed for NodeEventKind {
    fn each_time(&mut self, change: &mut dyn FnMut(&mut u64)) {
        if let Self::ServiceExit { at_ns, .. } = self {
            change(at_ns);
        }
    }
}

/// The first message of an agent, as an event, and everything that follows.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AgentEvent {
    Ready,
    Node(NodeEventKind),
}

/// A message to an agent or to the sandbox.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ToPeer<T> {
    pub id: u64,
    pub call: T,
}

/// A message from an agent or from the sandbox.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FromPeer {
    /// The answer to the call with this id. What it holds is said where the call is declared.
    Answer {
        id: u64,
        result: Result<Box<RawValue>, Refusal>,
    },
    /// Something that nobody asked for.
    Event(Box<RawValue>),
}

impl FromPeer {
    pub(crate) fn answer<T: Serialize>(id: u64, result: Result<T, Refusal>) -> Vec<u8> {
        let result = result.map(|value| raw(&value));
        Self::Answer { id, result }.to_json()
    }

    pub(crate) fn event<T: Serialize>(event: &T) -> Vec<u8> {
        Self::Event(raw(event)).to_json()
    }

    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("messages are plain data")
    }
}

/// A value as it travels.
pub(crate) fn raw<T: Serialize>(value: &T) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("messages are plain data")
}
