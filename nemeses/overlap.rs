//! What a planned fault may overlap: other faults on its processes, and the call that triggered it.

use cluster::actions::file_trigger::FileCall;

use crate::deployment::Requirement;
use crate::effect::{ANY_EXIT, Effect};
use crate::plan::PlannedFault;
use crate::trigger::{Trigger, TriggerEvent};

impl PlannedFault {
    /// Whether the fault is periodic maintenance during which its target keeps serving. It runs
    /// beside other faults, which may make some of its occurrences fail.
    pub fn is_background(&self) -> bool {
        self.every.is_some() && self.effect() == Effect::Transparent && !self.fault.is_gradual()
    }

    /// Whether the fault repeats until the workload stops, and so must not extend the time limit.
    pub fn repeats_endlessly(&self) -> bool {
        self.every.is_some_and(|every| every.count.is_none())
    }

    /// Whether the fault leaves its processes running and free for any other fault.
    pub(crate) fn shares_processes(&self) -> bool {
        let is_partial = |it: &Requirement| {
            matches!(
                it,
                Requirement::Function | Requirement::Names | Requirement::Switch
            )
        };
        !self.effect().stops() && self.fault.requirements().iter().any(is_partial)
    }

    /// Whether the fault is aimed at an event, and neither stops nor restarts its processes, so
    /// that it need not wait for a fault that [admits others](Self::admits_others).
    pub(crate) fn runs_inside_others(&self) -> bool {
        self.trigger.is_some()
            && !self.fault.is_gradual()
            && matches!(
                self.effect(),
                Effect::Transparent | Effect::Degraded { exits: [] }
            )
    }

    /// Whether a kill at an event may hit the fault's processes at any time, and so make it fail.
    pub(crate) fn is_interruptible(&self) -> bool {
        self.optional && self.started_by_phase().is_some() && self.runs_inside_others()
    }

    /// Whether the fault changes only how the disk or the clock of running processes behaves.
    pub(crate) fn admits_others(&self) -> bool {
        match self.effect() {
            Effect::ClockMoved { .. } | Effect::MachineClockMoved { .. } => true,
            Effect::Degraded { .. } => {
                self.fault.requirements().contains(&Requirement::DataDir)
                    && !self.fault.damages_data()
            }
            _ => false,
        }
    }

    /// Whether the effect is a state of the target processes, which a kill ends.
    pub(crate) fn ends_with_processes(&self) -> bool {
        matches!(self.effect(), Effect::Frozen | Effect::ClockMoved { .. })
            && !self.fault.stops_agent()
    }

    /// Whether the fault kills whole services at an event, which it would miss by waiting for
    /// other faults.
    pub(crate) fn kills_on_trigger(&self) -> bool {
        self.trigger.is_some()
            && matches!(
                self.effect(),
                Effect::Ended {
                    exits: ["signal 9"],
                    ..
                }
            )
    }

    /// Whether the call that triggers the fault is held until the fault is installed.
    pub fn holds_call(&self) -> bool {
        let Some(Trigger {
            on, delay_ns: 0, ..
        }) = &self.trigger
        else {
            return false;
        };
        // The kernel locks the directory during these calls, and a fault under which services may
        // exit first looks for their logs there.
        let locks_directory = match on {
            TriggerEvent::File(trigger) => {
                !matches!(trigger.call, FileCall::Write | FileCall::Sync)
            }
            TriggerEvent::Step(_) | TriggerEvent::Function(_) => false,
            _ => return false,
        };
        let reads_directory =
            matches!(self.effect(), Effect::Degraded { exits } if exits.contains(&ANY_EXIT));
        self.fault.installs_at_once(&self.params) && !(locks_directory && reads_directory)
    }
}
