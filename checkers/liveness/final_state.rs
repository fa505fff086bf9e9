//! The state of the cluster at the end of a run, after all healable faults were healed.

/// The cluster after healing. Times are in nanoseconds.
pub struct FinalState<'h> {
    /// When the first fault began; `u64::MAX` without one.
    pub first_fault_ns: u64,
    /// When the last fault was healed, or the last permanent one began.
    pub healed_ns: u64,
    /// The servers that are permanently down, removed or damaged.
    pub down: Vec<&'h str>,
    /// Whether some server must answer the final read of every key.
    pub must_be_readable: bool,
    /// Whether every group has a quorum, and no other node that the workload may need is down.
    pub can_serve: bool,
    /// Whether the system must stay available despite the servers that are down.
    pub must_serve: bool,
    pub retired_groups: Vec<&'h str>,
}
