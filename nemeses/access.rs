//! The cluster operations that faults need. The engine and all faults use [`ClusterAccess`], so
//! they can be tested against a fake cluster that fails or misreports. The real implementation is
//! in `live.rs`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use cluster::actions::{ActionCall, ActionReport};
use cluster::{
    Applied, ClockEvidence, ClockUsage, Error, FreezeEvidence, KillEvidence, LinkMatrix,
    MachineClock, ProbeArrival, ProbeBurst, ProcessState, ThawEvidence, Traffic,
};

use crate::effect::Effect;

/// The frames that were dropped on purpose on each directed link since the cluster was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropCounts {
    nodes: usize,
    dropped: Vec<u64>,
}

impl DropCounts {
    /// Counts for a cluster of so many nodes, as a function of the indices of the link's ends.
    pub fn new(nodes: usize, mut count: impl FnMut(usize, usize) -> u64) -> DropCounts {
        let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        let dropped = pairs.map(|(from, to)| count(from, to)).collect();
        DropCounts { nodes, dropped }
    }

    /// The count of one link.
    ///
    /// # Panics
    /// When an index is out of range.
    pub fn at(&self, from: usize, to: usize) -> u64 {
        self.dropped[from * self.nodes + to]
    }
}

/// A cluster as the nemesis sees it. Every method asks once and never retries.
#[async_trait]
pub trait ClusterAccess: Send + Sync {
    /// The names of all nodes, in the order of the link matrix.
    fn nodes(&self) -> Vec<String>;

    /// Replaces the whole link matrix at once.
    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error>;

    /// How many frames were dropped on purpose so far, per link.
    async fn drops(&self) -> Result<DropCounts, Error>;

    /// The system's own frames so far; `None` if the network does not count them.
    async fn traffic(&self) -> Result<Option<Traffic>, Error> {
        Ok(None)
    }

    /// Sends numbered datagrams from one node to the agent of another.
    async fn send_probes(&self, from: &str, to: &str, nonce: u64, count: u32) -> Result<(), Error>;

    /// How many datagrams with this number have arrived at a node.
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

    /// Thaws what was frozen.
    async fn thaw(&self, node: &str, process: &str) -> Result<ThawEvidence, Error>;

    /// Moves the time of day that a service or client program reads, with its children, to so many
    /// nanoseconds ahead of the true one.
    async fn skew(&self, node: &str, process: &str, offset_ns: i64)
    -> Result<ClockEvidence, Error>;

    /// Gives what was moved its true time back.
    async fn unskew(&self, node: &str, process: &str) -> Result<ClockEvidence, Error>;

    /// What the clocks of a service or client program say.
    async fn clocks(&self, node: &str, process: &str) -> Result<ClockEvidence, Error>;

    /// How a service or client program has used its clocks since they were changed.
    async fn clock_usage(&self, node: &str, _process: &str) -> Result<ClockUsage, Error> {
        Err(Error::Spec(format!("{node} does not count clock reads")))
    }

    /// Sets the clock of a node's machine to so many nanoseconds ahead of the true time, and lets
    /// all clocks there go so many parts in a million too fast.
    async fn set_machine_clock(
        &self,
        node: &str,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error>;

    /// Puts the clock of a node's machine right.
    async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error>;

    /// What the clock of a node's machine shows.
    async fn machine_clock(&self, node: &str) -> Result<MachineClock, Error>;

    /// Sends a signal to a service or client program on a node, with its children. After SIGKILL it
    /// returns when all are gone.
    async fn kill(&self, node: &str, process: &str, signal: i32) -> Result<KillEvidence, Error>;

    /// Starts again what has ended, as it was started before.
    async fn restart(&self, node: &str, process: &str) -> Result<(), Error>;

    /// The living processes of a service or client program.
    async fn processes(&self, node: &str, process: &str) -> Result<Vec<ProcessState>, Error>;

    /// Runs one stage of an action on a node.
    async fn act(&self, node: &str, _call: &ActionCall) -> Result<ActionReport, Error> {
        Err(Error::Spec(format!("{node} does not support actions")))
    }
}

/// Finds the nodes that a target names, at the moment when the fault strikes. The nemesis never
/// knows which system it hurts.
#[async_trait]
pub trait Targets: Send + Sync {
    /// The server that leads, as most nodes see it now.
    async fn leader(&self) -> Option<String>;

    /// The consensus groups by name; empty in a system with a single leader.
    fn groups(&self) -> BTreeMap<String, ConsensusGroup> {
        BTreeMap::new()
    }

    /// The client node whose process holds the lock now.
    async fn holder(&self) -> Option<String>;

    /// Waits briefly until a holder starts a write under its lock, and returns its node, so that a
    /// fault with this effect hits it at work. After `None`, [`Targets::holder`] is asked.
    async fn holder_at_write(&self, _effect: Effect) -> Option<String> {
        None
    }

    /// How long a node that was just paused must run before it is paused again, so that the pause
    /// falls where [`Targets::holder_at_write`] aimed it. `None` if the pause stays.
    async fn advance_pause(&self, _node: &str) -> Option<std::time::Duration> {
        None
    }

    /// Reports the processes, by node and name, that a fault is about to hit.
    fn chosen(&self, _fault: u64, _processes: &[(String, String)]) {}

    /// Sets a field of a fault's next history events.
    fn annotate(&self, _fault: u64, _field: &str, _value: serde_json::Value) {}

    /// The processes on a node that a fault may hit: names of its services or client programs.
    fn processes(&self, node: &str) -> Vec<String>;
}

/// The current state of one of a system's consensus groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsensusGroup {
    /// The leader according to most replicas.
    pub leader: Option<String>,
    /// The servers that report the group.
    pub replicas: Vec<String>,
}
