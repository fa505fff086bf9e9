//! The cluster operations that faults need. The engine and all faults use [`ClusterAccess`], so
//! they can be tested against a fake cluster that fails or misreports. The real implementation is
//! in `live.rs`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use async_trait::async_trait;
use cluster::actions::{ActionCall, ActionReport};
use cluster::{
    Applied, ClockEvidence, ClockUsage, Error, FreezeEvidence, KillEvidence, LinkMatrix,
    MachineClock, ProbeArrival, ProbeBurst, ProcessState, ThawEvidence, Traffic,
};

use crate::effect::Effect;

/// The number of frames deliberately dropped on each directed link since the cluster was created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropCounts {
    nodes: usize,
    dropped: Vec<u64>,
}

impl DropCounts {
    /// Builds the counts for `nodes` nodes by calling `count(from, to)` for each link.
    pub fn new(nodes: usize, mut count: impl FnMut(usize, usize) -> u64) -> DropCounts {
        let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        let dropped = pairs.map(|(from, to)| count(from, to)).collect();
        DropCounts { nodes, dropped }
    }

    /// The number of frames dropped on one link.
    ///
    /// # Panics
    /// When an index is out of range.
    pub fn at(&self, from: usize, to: usize) -> u64 {
        self.dropped[from * self.nodes + to]
    }
}

/// The cluster operations that faults use. Every method sends one request and never retries.
#[async_trait]
pub trait ClusterAccess: Send + Sync {
    /// The names of all nodes, in the order of the link matrix.
    fn nodes(&self) -> Vec<String>;

    /// Replaces the whole link matrix at once.
    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error>;

    /// The latency that a directed link has without any fault.
    fn baseline_latency(&self, _from: &str, _to: &str) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// The number of frames deliberately dropped so far, per link.
    async fn drops(&self) -> Result<DropCounts, Error>;

    /// Frame counts for the system under test, without probes; `None` if the network has no
    /// counters.
    async fn traffic(&self) -> Result<Option<Traffic>, Error> {
        Ok(None)
    }

    /// The nodes whose Kubernetes pod was deleted and has no replacement yet, and a number that
    /// grows whenever they change.
    fn absent_nodes(&self) -> (Vec<String>, u64) {
        (Vec::new(), 0)
    }

    /// Connects from one server to each Kubernetes Service address that leads only to another, and
    /// returns whether that succeeded.
    async fn connect_through_services(&self, _from: &str, _to: &str) -> Vec<(SocketAddr, bool)> {
        Vec::new()
    }

    /// What the network let through before any fault; `None` if it has no policies of its own.
    fn routes(&self) -> Option<&crate::Routes> {
        None
    }

    /// Whether a TCP connection from one node to a port of another is accepted or refused in time.
    async fn is_answered(
        &self,
        from: &str,
        _to: &str,
        _port: u16,
        _within: std::time::Duration,
    ) -> Result<bool, Error> {
        Err(Error::Spec(format!("{from} does not support connections")))
    }

    /// How long a request may wait for a lost connection to its agent to be restored.
    fn reconnection_time(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// Sends `count` probe datagrams with this nonce from one node to the agent of another.
    async fn send_probes(&self, from: &str, to: &str, nonce: u64, count: u32) -> Result<(), Error>;

    /// The number of datagrams with this nonce that have arrived at a node.
    async fn probes_received(&self, at: &str, nonce: u64) -> Result<u64, Error>;

    /// Like [`ClusterAccess::send_probes`], with a chosen size and source port.
    async fn send_burst(&self, from: &str, _to: &str, _burst: ProbeBurst) -> Result<(), Error> {
        Err(Error::Spec(format!("{from} does not support probe bursts")))
    }

    /// The probes of a burst that have arrived at a node, in order of arrival.
    async fn probe_arrivals(&self, at: &str, _nonce: u64) -> Result<Vec<ProbeArrival>, Error> {
        Err(Error::Spec(format!("{at} does not support probe bursts")))
    }

    /// Freezes a service or client program on a node, with its children.
    async fn freeze(&self, node: &str, process: &str) -> Result<FreezeEvidence, Error>;

    /// Resumes a frozen service or client program.
    async fn thaw(&self, node: &str, process: &str) -> Result<ThawEvidence, Error>;

    /// Sets the wall clock of a service or client program and its children `offset_ns` ahead of the
    /// true time.
    async fn skew(&self, node: &str, process: &str, offset_ns: i64)
    -> Result<ClockEvidence, Error>;

    /// Restores the true time for a service or client program.
    async fn unskew(&self, node: &str, process: &str) -> Result<ClockEvidence, Error>;

    /// Reads the clocks of a service or client program.
    async fn clocks(&self, node: &str, process: &str) -> Result<ClockEvidence, Error>;

    /// How a service or client program has used its clocks since they were changed.
    async fn clock_usage(&self, node: &str, _process: &str) -> Result<ClockUsage, Error> {
        Err(Error::Spec(format!("{node} does not count clock reads")))
    }

    /// Sets a node's host clock `ahead_ns` ahead of the true time, and makes all clocks of that
    /// host run `fast_ppm` parts per million fast.
    async fn set_machine_clock(
        &self,
        node: &str,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error>;

    /// Restores a node's host clock.
    async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error>;

    /// Reads a node's host clock.
    async fn machine_clock(&self, node: &str) -> Result<MachineClock, Error>;

    /// Sends a signal to a service or client program on a node, and to its children. With SIGKILL,
    /// it returns once all have exited.
    async fn kill(&self, node: &str, process: &str, signal: i32) -> Result<KillEvidence, Error>;

    /// Restarts a service or client program that has exited, with its original command.
    async fn restart(&self, node: &str, process: &str) -> Result<(), Error>;

    /// The live processes of a service or client program.
    async fn processes(&self, node: &str, process: &str) -> Result<Vec<ProcessState>, Error>;

    /// Runs one stage of an action on a node.
    async fn act(&self, node: &str, _call: &ActionCall) -> Result<ActionReport, Error> {
        Err(Error::Spec(format!("{node} does not support actions")))
    }
}

/// Resolves roles such as `leader` to nodes at injection time, which keeps the nemesis independent
/// of the system under test.
#[async_trait]
pub trait Targets: Send + Sync {
    /// The current leader according to most servers.
    async fn leader(&self) -> Option<String>;

    /// The consensus groups by name; empty in a system with a single leader.
    fn groups(&self) -> BTreeMap<String, ConsensusGroup> {
        BTreeMap::new()
    }

    /// The followers whose loss costs most: those that the leader waits for, or else the voters. Empty if all are alike.
    fn needed_followers(&self) -> Vec<String> {
        Vec::new()
    }

    /// The client node whose process holds the lock now.
    async fn holder(&self) -> Option<String>;

    /// The nodes that have asked for a lock that another node holds now.
    fn waiters(&self) -> Vec<String> {
        Vec::new()
    }

    /// Waits briefly for a lock holder to start a write, and returns its node, so that the fault
    /// interrupts that write. After `None`, the caller falls back to [`Targets::holder`].
    async fn holder_at_write(&self, _effect: Effect) -> Option<String> {
        None
    }

    /// How long to resume a paused lock holder before pausing it again, so that it stops at the
    /// write that [`Targets::holder_at_write`] selected. `None` if it can stay paused.
    async fn advance_pause(&self, _node: &str) -> Option<std::time::Duration> {
        None
    }

    /// Whether this active fault has removed a leader, and neither a failover nor the bound on outages
    /// has decided the result yet.
    async fn is_failover_undecided(&self, _fault: u64) -> bool {
        false
    }

    /// Notifies the implementor of the processes, as (node, name), that a fault is about to affect.
    fn chosen(&self, _fault: u64, _processes: &[(String, String)]) {}

    /// Adds a field to the history events that this fault records from now on.
    fn annotate(&self, _fault: u64, _field: &str, _value: serde_json::Value) {}

    /// The names of the services or client programs on a node that a fault may target.
    fn processes(&self, node: &str) -> Vec<String>;
}

/// The current state of one of a system's consensus groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsensusGroup {
    /// The leader according to most replicas.
    pub leader: Option<String>,
    /// The servers that report being replicas of the group.
    pub replicas: Vec<String>,
}
