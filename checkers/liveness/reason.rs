//! Every reason for which time does not count, and the bounds that accept it.

use std::fmt;

use quorum::{Cause, Impairment};

/// A kind of bound, from the one that accepts the most excuses to the one that accepts the fewest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Strictness {
    /// A bound that schism derived.
    Default,
    /// The limit beyond which a slow but connected quorum cannot pass.
    Doubt,
    /// `availability-bound`.
    Explicit,
    /// `outage-bound`.
    Outage,
}

macro_rules! reasons {
    ($($name:ident $id:literal $strictest:ident $phrase:literal)*) => {
        /// Why time did not count.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason { $($name),* }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$name),*];

            /// The name in results and in the manual, which never changes.
            pub fn id(self) -> &'static str {
                match self { $(Reason::$name => $id),* }
            }

            pub(crate) fn is_accepted_by(self, bound: Strictness) -> bool {
                bound <= match self { $(Reason::$name => Strictness::$strictest),* }
            }

            fn phrase(self) -> &'static str {
                match self { $(Reason::$name => $phrase),* }
            }
        }
    };
}

// The name, the id, the strictest bound that accepts the reason, and its words in an account.
reasons! {
    NoQuorum         "no-quorum"         Explicit "without a quorum"
    DeclaredOutage   "declared-outage"   Explicit "in a declared outage"
    UnstableLinks    "unstable-links"    Explicit "with unstable links"
    DegradedQuorum   "degraded-quorum"   Explicit "with a degraded quorum"
    PortCut          "port-cut"          Explicit "with ports cut"
    DamagedQuorum    "damaged-quorum"    Explicit "with a damaged quorum"
    SkewedClocks     "skewed-clocks"     Explicit "with skewed clocks"
    UnknownVoters    "unknown-voters"    Explicit "with unknown `voters`"
    DegradedLeader   "degraded-leader"   Default  "with a degraded leader"
    PartialPartition "partial-partition" Default  "in a partial partition"
    SlowLinks        "slow-links"        Default  "with slow links"
    NoFailover       "no-failover"       Doubt    "without a declared failover"
    Starting         "starting"          Doubt    "while servers were starting"
    Recovery         "recovery"          Doubt    "for recovery"
    Election         "election"          Doubt    "for an election"
    OtherServer      "other-server"      Explicit "with requests that no server had to serve"
    ClientFault      "client-fault"      Explicit "with impaired clients"
    ShortTimeout     "short-timeout"     Explicit "with too short a timeout"
    Retrying         "retrying"          Explicit "between retries"
    NoDemand         "no-demand"         Outage   "without a request"
    HostStall        "host-stall"        Outage   "while the host stalled"
    BusyHost         "busy-host"         Outage   "on a busy host"
}

/// A reason with the fault behind it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Excuse {
    pub reason: Reason,
    /// The fault's number in the plan.
    pub fault: Option<u64>,
}

impl Reason {
    pub(crate) fn by(self, fault: Option<u64>) -> Excuse {
        Excuse {
            reason: self,
            fault,
        }
    }
}

impl From<Impairment> for Excuse {
    fn from(Impairment { cause, fault }: Impairment) -> Excuse {
        let reason = match cause {
            Cause::SlowLinks => Reason::SlowLinks,
            Cause::Starting => Reason::Starting,
            Cause::PartialPartition => Reason::PartialPartition,
            Cause::DegradedLeader => Reason::DegradedLeader,
            Cause::Clock => Reason::SkewedClocks,
            Cause::Damaged => Reason::DamagedQuorum,
            Cause::PortCut => Reason::PortCut,
            Cause::Degraded => Reason::DegradedQuorum,
            Cause::UnstableLinks => Reason::UnstableLinks,
            Cause::Outage => Reason::DeclaredOutage,
            Cause::Down => Reason::NoQuorum,
        };
        reason.by(fault)
    }
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason.phrase())?;
        self.fault.map_or(Ok(()), |id| write!(f, " (fault {id})"))
    }
}
