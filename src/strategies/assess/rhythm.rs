//! Gives the faults of an event their lengths, which follow the times of what is assessed.

use crate::definitions::events::Event;
use crate::definitions::suite::{self, FaultEntry};

/// The lease by which faults are timed if no takeover shows the real one.
pub const ASSUMED_LEASE_MS: u64 = 10_000;
/// Job frameworks commonly lock a job for this long. Copies that share the work take over at once, and so do not show it.
const JOB_LOCK_MS: u64 = 30_000;
/// A fault is repeated only as often as fits into this time.
const REPEATS_MS_MAX: u64 = 150_000;

/// The times of an application by which its events are timed, as far as runs have shown them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rhythm {
    pub lease_ms: Option<u64>,
    /// The longest time between two units of work.
    pub interval_ms: Option<u64>,
    pub shares_work: bool,
}

impl Rhythm {
    /// The event with the lengths of its faults.
    pub fn time(self, event: &Event) -> Event {
        let mut lease_ms = self.lease_ms.unwrap_or(ASSUMED_LEASE_MS);
        if self.shares_work && event.faults.iter().any(|fault| fault.fault == "pause") {
            lease_ms = lease_ms.max(JOB_LOCK_MS);
        }
        let mut event = timed_by(event, "lease", lease_ms);
        let is_repeat =
            |fault: &FaultEntry| fault.fault == event.faults[0].fault && fault.on.is_some();
        if event.of_application && event.faults.iter().skip(1).all(is_repeat) {
            // Each waits for a job to aim at, for a takeover, and for the former leader to return.
            let each_ms = lease_ms * 3 / 2 + 2 * self.interval_ms.unwrap_or(0);
            let count = (REPEATS_MS_MAX / each_ms.max(1)).max(1);
            event.faults.truncate(count as usize);
        }
        event
    }
}

/// The event with its faults timed as if a `unit`, such as an election, took this long.
pub fn timed_by(event: &Event, unit: &str, unit_ms: u64) -> Event {
    let mut event = event.clone();
    for fault in &mut event.faults {
        let times = [&mut fault.at, &mut fault.delay, &mut fault.duration];
        for time in times.into_iter().flatten() {
            if let Some(fixed) = suite::with_fixed_unit(time, unit, unit_ms * params::MS) {
                *time = fixed;
            }
        }
    }
    event
}
