//! Vitals: whether a node was able to run. They distinguish host problems (suspension, CPU or
//! memory starvation) from failures of the system under test. `agent/pulse.rs` collects them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::clock::Timed;

/// Stalls, CPU starvation and OOM kills on a node. Times are `CLOCK_MONOTONIC` nanoseconds, and
/// counts start with the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    /// When the agent started.
    pub since_ns: u64,
    /// When the vitals were collected.
    pub at_ns: u64,
    /// The periods in which the agent could not run, in order.
    pub gaps: Vec<Gap>,
    /// The run queue delay of each service across restarts: the longest delay of any thread in each
    /// sampling interval, summed. The last seconds before a thread's exit may be missing.
    pub waited_ns: BTreeMap<String, u64>,
    /// The number of OOM kills in the node's cgroup or, if that cannot be read, on the host. `None`
    /// if the kernel does not report it.
    pub oom_kills: Option<u64>,
}

/// A period in which the agent was stopped or starved of CPU, or the host was suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The last heartbeat before the gap.
    pub from_ns: u64,
    /// The first heartbeat after the gap.
    pub until_ns: u64,
    /// How long the host was suspended during the gap. `CLOCK_MONOTONIC` does not count this time,
    /// so it adds to the gap's length.
    pub suspended_ns: u64,
}

impl Timed for Vitals {
    fn for_each_timestamp(&mut self, change: &mut dyn FnMut(&mut u64)) {
        change(&mut self.since_ns);
        change(&mut self.at_ns);
        for gap in &mut self.gaps {
            change(&mut gap.from_ns);
            change(&mut gap.until_ns);
        }
    }
}
