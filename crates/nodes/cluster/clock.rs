//! The crate's time base: the controller's `CLOCK_MONOTONIC`, in nanoseconds. It is neither wall
//! time nor relative to a run; the history recorder subtracts the run's start time.
//!
//! Nodes on this host share that clock. Every other host has its own, which starts at boot.
//! `RemoteClock` estimates its offset, and `Timed` responses are converted on arrival (see
//! `node.rs`), so callers only see controller time.

use std::sync::Mutex;

pub use datapath::clock::monotonic_ns;
pub(crate) use datapath::clock::{read_ns, use_monotonic_raw, wall_clock_offset_ns};

use crate::lock::lock;

/// A second, for arithmetic on signed offsets in nanoseconds.
pub(crate) const SECOND_NS: i64 = params::SECOND.cast_signed();

/// The assumed maximum drift between two uncorrected quartz clocks, in parts per million.
const DRIFT_PPM: u64 = 100;

/// An estimate of another host's monotonic clock, from request round trips.
#[derive(Debug, Default)]
pub(crate) struct RemoteClock(Mutex<Option<Offset>>);

/// A clock offset that was measured in one round trip.
#[derive(Debug, Clone, Copy)]
struct Offset {
    ahead_ns: i64,
    /// The uncertainty: half of the round-trip time.
    within_ns: u64,
    seen_ns: u64,
}

impl Offset {
    fn uncertainty_ns(&self, now_ns: u64) -> u64 {
        let age_ns = now_ns.saturating_sub(self.seen_ns);
        self.within_ns + age_ns / 1_000_000 * DRIFT_PPM
    }
}

impl RemoteClock {
    /// Records a round trip and the remote clock's reading during it. The sample replaces the
    /// estimate if it is at least as precise.
    pub(crate) fn record_round_trip(&self, sent_ns: u64, remote_ns: u64, received_ns: u64) {
        let within_ns = (received_ns - sent_ns) / 2;
        let mut known = lock(&self.0);
        if known.is_none_or(|known| within_ns <= known.uncertainty_ns(received_ns)) {
            *known = Some(Offset {
                ahead_ns: remote_ns as i64 - (sent_ns + within_ns) as i64,
                within_ns,
                seen_ns: received_ns,
            });
        }
    }

    /// The current uncertainty of the offset, in nanoseconds.
    pub(crate) fn uncertainty_ns(&self) -> u64 {
        let known = *lock(&self.0);
        known.map_or(u64::MAX, |known| known.uncertainty_ns(monotonic_ns()))
    }

    /// The offset of the remote clock from the local one, in nanoseconds.
    pub(crate) fn offset_ns(&self) -> i64 {
        lock(&self.0).map_or(0, |known| known.ahead_ns)
    }

    /// Converts a local time to the remote clock.
    pub(crate) fn to_remote(&self, local_ns: u64) -> u64 {
        local_ns.saturating_add_signed(self.offset_ns())
    }

    /// Converts the timestamps of a response to local time.
    pub(crate) fn to_local(&self, response: &mut impl Timed) {
        let behind_ns = -self.offset_ns();
        response.for_each_timestamp(&mut |at_ns| *at_ns = at_ns.saturating_add_signed(behind_ns));
    }
}

/// A response or event with timestamps from the sender's monotonic clock.
pub trait Timed {
    fn for_each_timestamp(&mut self, change: &mut dyn FnMut(&mut u64));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_estimate_prefers_fastest_round_trip_until_it_ages() {
        let clock = RemoteClock::default();
        let seen =
            |clock: &RemoteClock| lock(&clock.0).map(|offset| (offset.ahead_ns, offset.within_ns));
        clock.record_round_trip(1_000, 501_000, 3_000);
        assert_eq!(seen(&clock), Some((499_000, 1_000)));
        // A slower round trip is less precise, a faster one more.
        clock.record_round_trip(10_000, 520_000, 20_000);
        assert_eq!(seen(&clock), Some((499_000, 1_000)));
        clock.record_round_trip(30_000, 530_100, 30_200);
        assert_eq!(seen(&clock), Some((500_000, 100)));
        assert_eq!(clock.to_remote(7), 500_007);
        // After a minute the clocks may be 6 ms apart.
        let later = 60_000_000_000;
        clock.record_round_trip(later, later + 600_000, later + 10_000);
        assert_eq!(seen(&clock), Some((595_000, 5_000)));
    }
}
