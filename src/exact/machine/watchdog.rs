//! Detects a hung guest. A busy host only slows a guest down, so the limits are not in wall time.

use std::time::Duration;

/// The CPU time that QEMU may use between two heartbeats. A boot takes about 10 s.
const CPU_MAX: Duration = Duration::from_secs(90);
/// For how long QEMU may use less than [`CPU_MIN`].
const IDLE_MAX: Duration = Duration::from_secs(30);
const CPU_MIN: Duration = Duration::from_millis(30);

#[derive(Debug, Default)]
pub struct Watchdog {
    heartbeat: u64,
    cpu_at_heartbeat: Duration,
    cpu: Duration,
    idle: Duration,
}

impl Watchdog {
    /// Takes a sample after sleeping for `slept`, and describes the hang if there is one.
    pub fn check(&mut self, heartbeat: u64, cpu: Duration, slept: Duration) -> Option<String> {
        self.idle += slept;
        if cpu >= self.cpu + CPU_MIN {
            self.cpu = cpu;
            self.idle = Duration::ZERO;
        }
        if std::mem::replace(&mut self.heartbeat, heartbeat) != heartbeat {
            self.cpu_at_heartbeat = cpu;
        }
        if cpu.saturating_sub(self.cpu_at_heartbeat) > CPU_MAX {
            return Some(format!("it made no progress in {CPU_MAX:?} of CPU time"));
        }
        (self.idle > IDLE_MAX).then(|| format!("QEMU did not run for {IDLE_MAX:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a hang is reported, given the heartbeat and the CPU milliseconds at each.
    fn hangs_at(sample: impl Fn(u64) -> (u64, u64)) -> Option<u64> {
        let mut watchdog = Watchdog::default();
        (1..1000).find(|&second| {
            let (heartbeat, ms) = sample(second);
            watchdog
                .check(heartbeat, Duration::from_millis(ms), Duration::from_secs(1))
                .is_some()
        })
    }

    #[test]
    fn a_spinning_or_stopped_guest_hangs_but_a_starved_one_does_not() {
        assert_eq!(
            hangs_at(|second| (second.min(10), second * 1000)),
            Some(101)
        );
        assert_eq!(hangs_at(|second| (0, second.min(10) * 1000)), Some(41));
        assert_eq!(hangs_at(|second| (second / 200, second * 10)), None);
        assert_eq!(hangs_at(|second| (second, second * 1000)), None);
    }
}
