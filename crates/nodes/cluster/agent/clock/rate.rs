//! Bounds the rate of a process's wall clock from two readings.

use std::ops::RangeInclusive;

/// A clock reading that was taken at some true time between `from_ns` and `until_ns`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockReading {
    pub from_ns: i64,
    pub shown_ns: i64,
    pub until_ns: i64,
}

impl ClockReading {
    /// The possible rates since an earlier reading, as percentages of the true rate. Slow readings
    /// widen the range, but never move the actual rate out of it.
    pub(crate) fn rate_percent_since(self, earlier: ClockReading) -> RangeInclusive<f64> {
        let over =
            |true_ns: i64| (self.shown_ns - earlier.shown_ns) as f64 * 100.0 / true_ns as f64;
        over(self.until_ns - earlier.from_ns)..=over(self.from_ns - earlier.until_ns)
    }
}
