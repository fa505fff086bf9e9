//! A node's clocks. Durations use [`Clock::Monotonic`]; the wall clock is used only for log lines
//! and the bug flags `--wall-clock-leases` and `--wall-clock-pauses`. No other module in this crate
//! reads the wall clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// A clock for measuring durations.
#[derive(Clone, Copy, Debug)]
pub enum Clock {
    /// Monotonic time since the given instant.
    Monotonic(Instant),
    /// Wall-clock time, which an administrator or NTP may step. Used only by seeded bugs.
    Wall,
}

impl Clock {
    /// A monotonic clock whose origin is the current instant.
    pub fn monotonic() -> Clock {
        Clock::Monotonic(Instant::now())
    }

    /// The time elapsed since the clock's origin.
    pub fn now(&self) -> Duration {
        match self {
            Clock::Monotonic(origin) => origin.elapsed(),
            Clock::Wall => wall_time(),
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "this crate's only read of the wall clock"
)]
fn wall_time() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// The wall-clock time, formatted for log lines.
pub fn timestamp() -> impl std::fmt::Display {
    let now = wall_time();
    let date = chrono::DateTime::from_timestamp(now.as_secs() as i64, now.subsec_nanos());
    date.unwrap_or_default().format("%Y-%m-%dT%H:%M:%S%.3fZ")
}
