//! A fault's effect on its target: the one declaration from which other modules derive what they
//! need to know about the fault.
//!
//! It tells the engine whether a majority remains, capability checks what the cluster must support,
//! random plans whether the target becomes unresponsive, and suites whether the target is
//! restarted. Checkers and reports read it from history events.

use cluster::LinkPolicy;

/// Any exit but a crash, in [`Effect::Ended`].
pub const ANY_EXIT: &str = "any";

/// A panic or a crash signal, in [`Effect::Degraded`]. Only faults that make a disk return errors
/// may declare it.
pub(crate) const CRASH: &str = "crash";

/// What a fault does to the programs of the nodes, or to the links, that it hits.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Effect {
    /// Programs stand still, keep their memory and connections, and go on later.
    Frozen,
    /// Programs end.
    Ended {
        /// How their exits may look to an observer: `signal 9`, `exit status 0`, [`ANY_EXIT`]. Any
        /// other exit is a crash.
        exits: &'static [&'static str],
        /// Whether they are started again when the fault ends; else they stay down until the run
        /// ends.
        restarted: bool,
    },
    /// Programs read a wrong time of day.
    ClockMoved {
        /// How far it is ahead of the true one, in nanoseconds; negative if it is behind.
        ahead_ns: i64,
    },
    /// All programs of a machine read a wrong time of day, and its clocks may go too fast or too
    /// slow.
    MachineClockMoved {
        /// How far the time of day is put ahead of the true one, in nanoseconds; negative if it is
        /// behind.
        ahead_ns: i64,
    },
    /// Links carry nothing, at least at times.
    Cut,
    /// Links carry less than they were given, or carry it late.
    Impaired(LinkPolicy),
    /// Processes may respond late, with errors or not at all. They do not count toward a majority.
    Degraded {
        /// How they may exit, as in [`Effect::Ended`]; empty if they must not.
        exits: &'static [&'static str],
    },
    /// The whole cluster may be unavailable.
    Outage,
    /// Processes must keep serving.
    Transparent,
}

impl Effect {
    /// Whether programs do not run, or links carry nothing.
    pub fn stops(self) -> bool {
        matches!(self, Effect::Frozen | Effect::Ended { .. } | Effect::Cut)
    }

    /// Whether it excuses a panic or a crash signal of its targets while it lasts.
    pub fn excuses_crashes(self) -> bool {
        matches!(self, Effect::Degraded { exits } if exits.contains(&CRASH))
    }

    /// Whether the servers that it targets cannot be counted on.
    pub(crate) fn impairs_programs(self) -> bool {
        self.hits_programs() && self != Effect::Transparent
    }

    /// Whether it is done to programs; else it is done to links.
    pub fn hits_programs(self) -> bool {
        !matches!(self, Effect::Cut | Effect::Impaired(_))
    }

    /// What it does to each frame on the links that it hits: nothing, if it hits programs.
    pub(crate) fn on_links(self) -> LinkPolicy {
        match self {
            Effect::Cut => LinkPolicy::CUT,
            Effect::Impaired(policy) => policy,
            _ => LinkPolicy::CLEAR,
        }
    }

    /// Whether it lasts until the run ends, however long it was to last.
    pub fn stays(self) -> bool {
        matches!(
            self,
            Effect::Ended {
                restarted: false,
                ..
            }
        )
    }

    /// For how many nanoseconds somebody is silent, or seems so, when it lasts so long without a
    /// break.
    pub fn silent_ns(self, for_ns: u64) -> u64 {
        match self {
            _ if self.stops() => for_ns,
            Effect::Degraded { .. } | Effect::Outage => for_ns,
            // To whoever measures silence by the time of day, a jump forward is one.
            Effect::ClockMoved { ahead_ns } | Effect::MachineClockMoved { ahead_ns } => {
                ahead_ns.max(0).unsigned_abs()
            }
            _ => 0,
        }
    }
}
