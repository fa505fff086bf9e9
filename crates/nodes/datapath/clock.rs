//! Reads this host's clocks.

use std::sync::atomic::{AtomicBool, Ordering};

use nix::time::{ClockId, clock_gettime};

/// Whether this process uses `CLOCK_MONOTONIC_RAW`, which rate changes do not affect.
static IS_RAW: AtomicBool = AtomicBool::new(false);

/// Switches [`monotonic_ns`] to `CLOCK_MONOTONIC_RAW`, for an agent on a dedicated host whose other
/// clocks a fault may skew.
pub fn use_monotonic_raw() {
    IS_RAW.store(true, Ordering::Relaxed);
}

/// The current `CLOCK_MONOTONIC` time in nanoseconds.
///
/// # Panics
/// Never on Linux: the clock always exists.
#[must_use]
pub fn monotonic_ns() -> u64 {
    let clock = if IS_RAW.load(Ordering::Relaxed) {
        ClockId::CLOCK_MONOTONIC_RAW
    } else {
        ClockId::CLOCK_MONOTONIC
    };
    read_ns(clock).cast_unsigned()
}

/// The time of a clock, in nanoseconds.
pub fn read_ns(clock: ClockId) -> i64 {
    let now = clock_gettime(clock).expect("Linux provides these clocks");
    now.tv_sec() * 1_000_000_000 + now.tv_nsec()
}

/// The offset of the wall clock from [`monotonic_ns`], in nanoseconds.
pub fn wall_clock_offset_ns() -> i64 {
    read_ns(ClockId::CLOCK_REALTIME) - monotonic_ns().cast_signed()
}
