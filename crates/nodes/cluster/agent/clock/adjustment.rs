//! The change that the stub applies to wall clock readings, and its layout in the parameter page.

use nix::time::ClockId;

use crate::clock::SECOND_NS;
use crate::clock::read_ns;

/// The byte offset of the rate field in a parameter slot.
pub(super) const RATE: u64 = 16;

/// A nondecreasing function from the true time to the time that a process reads.
#[derive(Debug, Clone, Copy)]
pub(super) enum TimeAdjustment {
    /// Adds this many nanoseconds.
    Offset(i64),
    /// Scales the time after an origin.
    Drift {
        percent: u32,
        origin_ns: i64,
        tai_ahead_s: i64,
    },
}

impl TimeAdjustment {
    /// A drift that starts at `origin_ns`, or now if that time has passed.
    pub(super) fn drift(percent: u32, origin_ns: i64) -> TimeAdjustment {
        let tai_ns = read_ns(ClockId::CLOCK_TAI);
        let now_ns = read_ns(ClockId::CLOCK_REALTIME);
        TimeAdjustment::Drift {
            percent,
            origin_ns: origin_ns.max(now_ns),
            tai_ahead_s: (tai_ns - now_ns + SECOND_NS - 1).div_euclid(SECOND_NS),
        }
    }

    /// Encodes a parameter slot: offset seconds and nanoseconds, the rate with 32 fractional bits
    /// (0 without drift), and the drift's origin in UTC and in TAI.
    pub(super) fn encode_parameter_slot(self) -> [i64; 5] {
        match self {
            TimeAdjustment::Offset(ns) => {
                [ns.div_euclid(SECOND_NS), ns.rem_euclid(SECOND_NS), 0, 0, 0]
            }
            TimeAdjustment::Drift {
                percent,
                origin_ns,
                tai_ahead_s,
            } => {
                let rate = (i64::from(percent) << 32) / 100;
                [0, 0, rate, origin_ns, origin_ns + tai_ahead_s * SECOND_NS]
            }
        }
    }
}
