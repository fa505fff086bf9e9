//! Stall detection: a periodic heartbeat that is late when its process could not run.
//!
//! Each agent keeps one for its node. The controller should keep one too: while it is stalled it
//! sends no requests, and a correct system appears unresponsive.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use nix::sys::timerfd::{self, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::time::ClockId;
use tokio::io::unix::AsyncFd;

use crate::clock::{monotonic_ns, read_ns};
use crate::vitals::Gap;

/// The interval between two heartbeats.
pub const BEAT: Duration = Duration::from_millis(50);
/// An environment variable that is set where the clock counts instructions, so that the host cannot
/// stall a node.
pub const VIRTUAL_TIME: &str = "SCHISM_VIRTUAL_TIME";
/// The delay at which a late heartbeat counts as a stall. Shorter delays are normal on a busy host.
const LATE_NS: u64 = 50_000_000;
/// The longest interval between clock reads that count as simultaneous.
const APART_NS: u64 = 1_000_000;

/// Calls `beat` every [`BEAT`], and never returns. A periodic kernel timer wakes the process once for
/// each beat, and tokio's timers would wake it twice.
pub async fn on_each_beat(mut beat: impl FnMut()) {
    let timer = periodic_timer();
    loop {
        match &timer {
            Ok(timer) => {
                if let Ok(mut ready) = timer.readable().await {
                    // Reading restarts the timer.
                    let _ = nix::unistd::read(timer.get_ref(), &mut [0; 8]);
                    ready.clear_ready();
                }
            }
            // The process has run out of descriptors.
            Err(_) => tokio::time::sleep(BEAT).await,
        }
        beat();
    }
}

fn periodic_timer() -> io::Result<AsyncFd<OwnedFd>> {
    let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
    let timer = TimerFd::new(timerfd::ClockId::CLOCK_MONOTONIC, flags)?;
    timer.set(
        Expiration::Interval(BEAT.into()),
        TimerSetTimeFlags::empty(),
    )?;
    let timer = timer.as_fd().try_clone_to_owned()?;
    // SAFETY: the descriptor is owned, so it stays open and the same while it is registered.
    Ok(unsafe { AsyncFd::register(timer) }?)
}

/// A stall detector: records the gaps between heartbeats in which its process could not run.
#[derive(Debug)]
pub struct Rhythm {
    last: ClockSample,
    gaps: Vec<Gap>,
}

impl Default for Rhythm {
    /// Creates a detector whose first heartbeat is now.
    fn default() -> Self {
        Self {
            last: ClockSample::now(),
            gaps: Vec::new(),
        }
    }
}

impl Rhythm {
    /// Records a heartbeat. Call it at least once every [`BEAT`].
    pub fn beat(&mut self) {
        self.record_heartbeat(ClockSample::now());
    }

    /// The time of the last heartbeat, in `CLOCK_MONOTONIC` nanoseconds.
    #[must_use]
    pub fn last_ns(&self) -> u64 {
        self.last.running_ns
    }

    /// The stalls that ended after `after_ns`, in order.
    #[must_use]
    pub fn gaps_after(&self, after_ns: u64) -> &[Gap] {
        let known = self.gaps.partition_point(|gap| gap.until_ns <= after_ns);
        &self.gaps[known..]
    }

    fn record_heartbeat(&mut self, now: ClockSample) {
        let suspended_ns = now.suspended_ns.saturating_sub(self.last.suspended_ns);
        let gap = Gap {
            from_ns: self.last.running_ns,
            until_ns: now.running_ns,
            // Ignore the difference from reading the two clocks in sequence.
            suspended_ns: if suspended_ns < APART_NS {
                0
            } else {
                suspended_ns
            },
        };
        let late_ns = (gap.until_ns - gap.from_ns).saturating_sub(BEAT.as_nanos() as u64);
        if late_ns.max(gap.suspended_ns) >= LATE_NS {
            self.gaps.push(gap);
        }
        self.last = now;
    }
}

/// A reading of the monotonic clock and of the host's total suspended time.
#[derive(Debug, Clone, Copy)]
struct ClockSample {
    running_ns: u64,
    /// How long the host has been suspended since boot.
    suspended_ns: u64,
}

impl ClockSample {
    fn now() -> Self {
        loop {
            let began_ns = monotonic_ns();
            // These two clocks have the same rate, even under a clock rate fault.
            let awake_ns = read_ns(ClockId::CLOCK_MONOTONIC);
            let since_boot_ns = read_ns(ClockId::CLOCK_BOOTTIME);
            let running_ns = monotonic_ns();
            if running_ns - began_ns < APART_NS {
                return Self {
                    running_ns,
                    suspended_ns: (since_boot_ns - awake_ns).unsigned_abs(),
                };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock_sample_ms(running: u64, suspended: u64) -> ClockSample {
        ClockSample {
            running_ns: running * 1_000_000,
            suspended_ns: suspended * 1_000_000,
        }
    }

    #[test]
    fn late_heartbeats_and_host_suspensions_are_recorded_as_stalls() {
        let mut rhythm = Rhythm {
            last: clock_sample_ms(1000, 0),
            gaps: Vec::new(),
        };
        for at in [1050, 1101, 1195, 1200] {
            rhythm.record_heartbeat(clock_sample_ms(at, 0));
        }
        assert_eq!(rhythm.gaps, [], "a little late is no gap");
        rhythm.record_heartbeat(clock_sample_ms(2200, 0));
        // The host was suspended for a minute, which the monotonic clock does not count.
        rhythm.record_heartbeat(clock_sample_ms(2250, 60_000));
        rhythm.record_heartbeat(clock_sample_ms(2300, 60_000));
        let gap = |from: u64, until: u64, suspended: u64| Gap {
            from_ns: from * 1_000_000,
            until_ns: until * 1_000_000,
            suspended_ns: suspended * 1_000_000,
        };
        let all = [gap(1200, 2200, 0), gap(2200, 2250, 60_000)];
        assert_eq!(rhythm.gaps, all);
        assert_eq!(rhythm.gaps_after(2_200_000_000), &all[1..]);
    }
}
