//! Keeps a fault in place beyond its planned duration, until a failover has happened or is overdue.
//!
//! The rest of the plan is postponed by that time, so that faults which were planned one after another
//! do not overlap.

use std::sync::{MutexGuard, PoisonError};

use params::SECOND;

use super::{Nemesis, Overtime};
use crate::strike::Strike;

/// The pause between two checks, and the step by which the plan is postponed.
const STEP_NS: u64 = SECOND / 2;
/// A pause is also this many times as long as the check before it, to spare the nodes' CPU.
const IDLE_FACTOR: u64 = 3;
/// After a long wait, a pause is this share of it, because every check reads the whole history.
const WAIT_DIVISOR: u64 = 30;

impl Nemesis {
    /// By how much the plan has been postponed, in nanoseconds.
    pub fn overtime_ns(&self) -> u64 {
        self.overtime().total_ns
    }

    /// Postpones the faults that have not begun.
    pub fn postpone(&self, by_ns: u64) {
        self.overtime().total_ns += by_ns;
    }

    fn overtime(&self) -> MutexGuard<'_, Overtime> {
        self.overtime.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn await_failover(&self, strike: &Strike) {
        // This extends a derived time limit.
        self.run.records().get_mut(strike.id()).awaits_condition = true;
        let began_ns = self.run.now();
        let mut check_ns = began_ns;
        while !strike.wait_until(Some(check_ns)).await {
            if !self.targets.is_failover_undecided(strike.id()).await {
                return strike.annotate("awaited_failover", true);
            }
            let now_ns = self.run.now();
            let step_ns = STEP_NS.max((now_ns - began_ns) / WAIT_DIVISOR);
            let next_ns = now_ns + step_ns.max(IDLE_FACTOR * (now_ns - check_ns));
            let mut overtime = self.overtime();
            overtime.total_ns += next_ns.saturating_sub(overtime.until_ns.max(check_ns));
            overtime.until_ns = overtime.until_ns.max(next_ns);
            check_ns = next_ns;
        }
    }

    /// Waits until a time of the plan, and returns when that came; `None` if the run stops first.
    pub(super) async fn wait_for_planned_time(&self, at_ns: u64) -> Option<u64> {
        loop {
            let due_ns = at_ns + self.overtime_ns();
            if self.run.wait_until(Some(due_ns)).await {
                return None;
            }
            if due_ns == at_ns + self.overtime_ns() {
                return Some(due_ns);
            }
        }
    }
}
