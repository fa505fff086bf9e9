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
        let takeover_ms = self.lease_ms.unwrap_or(ASSUMED_LEASE_MS);
        let mut lease_ms = takeover_ms;
        let mut event = event.clone();
        if self.shares_work && event.faults.iter().any(|fault| fault.fault == "pause") {
            lease_ms = lease_ms.max(JOB_LOCK_MS);
            for fault in &mut event.faults {
                fix_unit(&mut fault.duration, "lease", lease_ms);
            }
        }
        let mut event = timed_by(&event, "lease", takeover_ms);
        let is_repeat =
            |fault: &FaultEntry| fault.fault == event.faults[0].fault && fault.on.is_some();
        if event.of_application
            && event.hold.is_none()
            && event.faults.iter().skip(1).all(is_repeat)
        {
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
        for time in [&mut fault.at, &mut fault.delay, &mut fault.duration] {
            fix_unit(time, unit, unit_ms);
        }
    }
    event
}

fn fix_unit(time: &mut Option<String>, unit: &str, unit_ms: u64) {
    if let Some(time) = time
        && let Some(fixed) = suite::with_fixed_unit(time, unit, unit_ms * params::MS)
    {
        *time = fixed;
    }
}

#[cfg(test)]
mod tests {
    use params::SECOND;

    use super::*;

    fn event_of(fault: &str) -> Event {
        Event {
            faults: vec![toml::from_str(fault).unwrap()],
            ..Event::default()
        }
    }

    fn ns(time: Option<&String>) -> u64 {
        params::parse_duration(time.unwrap()).unwrap()
    }

    #[test]
    fn faults_can_be_timed_by_the_election_of_other_settings() {
        let event = event_of(
            "fault = 'kill'\nat = '3200ms + 0.05 elections'\nfor = '1 election'\ntarget = 'leader'",
        );
        let timed = &timed_by(&event, "election", 60_000).faults[0];
        assert_eq!(ns(timed.at.as_ref()), 6200 * params::MS);
        assert_eq!(ns(timed.duration.as_ref()), 60 * SECOND);
    }

    #[test]
    fn a_pause_of_copies_that_share_the_work_outlasts_a_common_lock() {
        let event = event_of("fault = 'pause'\nat = '1 lease'\nfor = '1 lease'\ntarget = 'holder'");
        let rhythm = Rhythm {
            lease_ms: Some(2_000),
            interval_ms: None,
            shares_work: true,
        };
        let timed = &rhythm.time(&event).faults[0];
        assert_eq!(ns(timed.at.as_ref()), 2 * SECOND);
        assert_eq!(ns(timed.duration.as_ref()), 30 * SECOND);
    }
}
