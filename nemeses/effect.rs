//! The declared effect of a fault on its target, such as pausing processes or cutting links.
//!
//! The engine derives from it whether a majority remains, capability checks what the cluster must
//! support, random plans whether the target becomes unresponsive, and suites whether the target is
//! restarted. Checkers and reports read it from history events.

use cluster::LinkPolicy;

/// A wildcard for the `exits` of [`Effect::Ended`] that matches any exit except a crash.
pub const ANY_EXIT: &str = "any";

/// An entry for the `exits` of [`Effect::Degraded`] that matches a panic or a crash signal. Only
/// faults that make a disk return errors may declare it.
pub(crate) const CRASH: &str = "crash";

/// The effect of a fault on its target processes or links.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Effect {
    /// Processes are paused with their memory and connections intact, and resume later.
    Frozen,
    /// Processes are terminated.
    Ended {
        /// The expected exit statuses: `signal 9`, `exit status 0`, [`ANY_EXIT`]. Any other exit is
        /// a crash.
        exits: &'static [&'static str],
        /// Whether the processes are restarted when the fault ends, or stay down until the run
        /// ends.
        restarted: bool,
    },
    /// Processes read a skewed wall clock.
    ClockMoved {
        /// The offset from the true time, in nanoseconds; negative if the clock is behind.
        ahead_ns: i64,
    },
    /// All processes on a host read a skewed wall clock, and the host's clocks may drift.
    MachineClockMoved {
        /// The wall clock's offset from the true time, in nanoseconds; negative if it is behind.
        ahead_ns: i64,
    },
    /// Links drop all traffic, at least intermittently.
    Cut,
    /// Links lose, delay or otherwise impair traffic.
    Impaired(LinkPolicy),
    /// Processes may respond late, with errors or not at all. They do not count toward a majority.
    Degraded {
        /// The expected exit statuses, as in [`Effect::Ended`]; empty if the processes must not
        /// exit.
        exits: &'static [&'static str],
    },
    /// The whole cluster may be unavailable.
    Outage,
    /// The target processes are expected to keep serving requests during the fault.
    Transparent,
}

impl Effect {
    /// Whether processes stop running, or links drop all traffic.
    pub fn stops(self) -> bool {
        matches!(self, Effect::Frozen | Effect::Ended { .. } | Effect::Cut)
    }

    /// Whether the target processes may panic or die of a crash signal during the fault without
    /// that being a violation.
    pub fn excuses_crashes(self) -> bool {
        matches!(self, Effect::Degraded { exits } if exits.contains(&CRASH))
    }

    /// Whether the effect applies to processes rather than links.
    pub fn hits_programs(self) -> bool {
        !matches!(self, Effect::Cut | Effect::Impaired(_))
    }

    /// The policy that the effect applies to its links; [`LinkPolicy::CLEAR`] for an effect on
    /// processes.
    pub(crate) fn link_policy(self) -> LinkPolicy {
        match self {
            Effect::Cut => LinkPolicy::CUT,
            Effect::Impaired(policy) => policy,
            _ => LinkPolicy::CLEAR,
        }
    }

    /// Whether the effect lasts until the run ends, regardless of the planned duration.
    pub fn stays(self) -> bool {
        matches!(
            self,
            Effect::Ended {
                restarted: false,
                ..
            }
        )
    }

    /// How long the target is or appears unresponsive if the effect lasts `for_ns` without
    /// interruption, in nanoseconds.
    pub fn silent_ns(self, for_ns: u64) -> u64 {
        match self {
            _ if self.stops() => for_ns,
            Effect::Degraded { .. } | Effect::Outage => for_ns,
            // To a timeout that uses the wall clock, a forward jump looks like silence.
            Effect::ClockMoved { ahead_ns } | Effect::MachineClockMoved { ahead_ns } => {
                ahead_ns.max(0).unsigned_abs()
            }
            _ => 0,
        }
    }
}
