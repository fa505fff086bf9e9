//! Fault evidence: the state of a node's processes after an injection, which the agent reads from
//! `/proc`. A fault without evidence is not verified. Times are `CLOCK_MONOTONIC` nanoseconds.

use std::collections::BTreeSet;

pub use datapath::tree::ProcessState;
use serde::{Deserialize, Serialize};

use crate::clock::Timed;

/// The mechanism that paused a process tree, as stored in a fault's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FreezeMethod {
    /// SIGSTOP to every process of the tree until a scan finds every thread stopped.
    Sigstop,
}

/// Evidence that a process tree was paused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreezeEvidence {
    /// The mechanism that paused it.
    pub method: FreezeMethod,
    /// When the agent started the operation.
    pub asked_ns: u64,
    /// The start of the scan that found all processes stopped. None ran after this time.
    pub at_ns: u64,
    /// Every process of the tree, as of that scan.
    pub processes: Vec<ProcessState>,
}

/// Evidence that a process tree was resumed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThawEvidence {
    /// The mechanism that had paused it.
    pub method: FreezeMethod,
    /// When the agent started the operation. No paused process ran before this time.
    pub asked_ns: u64,
    /// The start of the scan that found no process stopped.
    pub at_ns: u64,
    /// Every process of the tree, as of that scan.
    pub processes: Vec<ProcessState>,
}

/// Evidence that a process tree was signalled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillEvidence {
    /// The signal's number.
    pub signal: i32,
    /// When the agent started the operation.
    pub asked_ns: u64,
    /// When the processes were last checked.
    pub at_ns: u64,
    /// The signalled processes, with their states before the signal.
    pub processes: Vec<ProcessState>,
    /// Whether all of these processes have exited.
    pub gone: bool,
}

/// The wall clock of one process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessClock {
    /// The process.
    pub process: ProcessState,
    /// Whether its vDSO clock functions are unpatched.
    pub own: bool,
    /// The offset of its wall clock from the host's in nanoseconds, measured inside the process;
    /// `None` if the process was not patched.
    pub ahead_ns: Option<i64>,
    /// The uncertainty of the offset, in nanoseconds.
    pub within_ns: u64,
    /// The number of threads that were stopped for the operation.
    pub threads: usize,
    /// How long the threads were stopped, in nanoseconds.
    pub held_ns: u64,
}

impl ProcessClock {
    pub(crate) fn unskewed(process: ProcessState) -> Self {
        Self {
            process,
            own: true,
            ahead_ns: None,
            within_ns: 0,
            threads: 0,
            held_ns: 0,
        }
    }
}

/// Evidence from skewing, restoring or reading the wall clocks of a process tree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockEvidence {
    /// When the agent started the operation.
    pub asked_ns: u64,
    /// When a scan found the operation complete in all processes.
    pub at_ns: u64,
    /// Every process of the tree.
    pub processes: Vec<ProcessClock>,
    /// The number of processes that were patched later, because they had called `exec`.
    pub late: usize,
}

/// How a service has used its clocks since they were skewed. Counts are approximate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockUsage {
    /// Reads of the wall clock through the vDSO.
    pub wall_reads: u64,
    /// Reads of any clock through the vDSO.
    pub all_reads: u64,
    /// The names of programs whose children exited before their clocks could be patched.
    pub parents_of_missed: BTreeSet<String>,
}

/// The deviation of a host's system clock from true time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineClock {
    /// When the agent started the operation.
    pub asked_ns: u64,
    /// When the clock was read.
    pub at_ns: u64,
    /// The offset of the wall clock from true time, in nanoseconds.
    pub ahead_ns: i64,
    /// The uncertainty of the offset, in nanoseconds.
    pub within_ns: u64,
    /// The change in the rate of the host's clocks, in parts per million.
    pub fast_ppm: i64,
}

macro_rules! impl_timed {
    ($($evidence:ty),*) => { $(
        impl Timed for $evidence {
            fn for_each_timestamp(&mut self, change: &mut dyn FnMut(&mut u64)) {
                change(&mut self.asked_ns);
                change(&mut self.at_ns);
            }
        }
    )* };
}

impl_timed!(
    FreezeEvidence,
    ThawEvidence,
    KillEvidence,
    ClockEvidence,
    MachineClock
);
