//! A system's failure detection timeouts. Fault durations and link limits are relative to them.

/// A system's failure detection timeouts, from which fault durations are derived.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// How long a lease, lock or session lives without renewal, in nanoseconds.
    pub ttl_ns: Option<u64>,
    /// The maximum election timeout, in nanoseconds.
    pub election_timeout_ns: Option<u64>,
    /// The minimum election timeout, in nanoseconds.
    pub election_timeout_ns_min: Option<u64>,
    /// The clients' operation timeout, in nanoseconds.
    pub op_timeout_ns: Option<u64>,
}

impl Timing {
    /// The timeouts that links must meet.
    pub(crate) fn link_timeouts(&self) -> quorum::Timeouts {
        quorum::Timeouts::new(
            self.election_timeout_ns_min,
            self.election_timeout_ns,
            self.op_timeout_ns,
        )
    }

    /// The longer of the lease TTL and the election timeout; 5 s if neither is known.
    pub fn longest_ns(&self) -> u64 {
        self.ttl_ns
            .max(self.election_timeout_ns)
            .unwrap_or(5_000_000_000)
    }
}
