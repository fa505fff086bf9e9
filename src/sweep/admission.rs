//! Decides whether the host has room for another case. A starved server would leave cases undecided.

use std::time::Duration;

use history::clock::Clock;

/// At most one case starts in this time, so that its load shows before many more have started.
pub(super) const PACE: Duration = Duration::from_millis(50);
/// The mean number of runnable threads for each CPU at which no case starts.
const RUNNABLE_MAX: f64 = 3.0;
/// The weight of a new sample in that mean.
const SMOOTHING: f64 = 0.1;
/// This many cases run on any host, so that other programs cannot keep a sweep from ending.
const RUNNING_MIN: usize = 12;
/// With less free memory, no further clients start while others run.
const FREE_KIB_MIN: u64 = 1 << 20;

pub(super) struct Admission {
    sampled: Clock,
    runnable: f64,
}

impl Admission {
    pub fn new() -> Admission {
        Admission {
            sampled: Clock::start(),
            runnable: 0.0,
        }
    }

    pub fn admits(&mut self, running: usize) -> bool {
        if Duration::from_nanos(self.sampled.now()) < PACE {
            return false;
        }
        self.sampled = Clock::start();
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        let cpus = stat
            .lines()
            .skip(1)
            .filter(|line| line.starts_with("cpu"))
            .count()
            .max(1);
        let now = number_after(&stat, "procs_running").unwrap_or(0) as f64 / cpus as f64;
        self.runnable += SMOOTHING * (now - self.runnable);
        running < RUNNING_MIN || self.runnable < RUNNABLE_MAX
    }
}

pub(super) fn has_free_memory() -> bool {
    let info = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    number_after(&info, "MemAvailable:").is_none_or(|kib| kib > FREE_KIB_MIN)
}

fn number_after(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        line.strip_prefix(name)?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    })
}
