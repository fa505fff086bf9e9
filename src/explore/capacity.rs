//! Decides how many runs of a search execute at once.
//!
//! Runs mostly wait, and their load differs widely, so no fixed number fits. A run starts only while
//! the CPUs have spare time. That misses CPU quotas and slow disks, so the limit also falls whenever
//! a run reports that its nodes were starved, and rises slowly with every other run.

/// The most runs for each CPU.
const RUNS_PER_CPU: f64 = 8.0;
/// No further run starts while the CPUs are busier than this.
const BUSY_PERCENT_MAX: u64 = 80;
/// The shortest time between two starts on two CPUs, in which the load of the first shows.
const START_EVERY_NS: u64 = 900_000_000;
/// The share of the host's time for follow-ups, and how much of it they may save up.
const FOLLOW_UP_SHARE: f64 = 1.0 / 3.0;
const CREDIT_MAX_NS: f64 = 30e9;

/// What a finished run says about the host.
#[derive(Debug, Clone, Copy)]
pub(super) struct RunLoad {
    pub started_ns: u64,
    pub ended_ns: u64,
    /// Whether the host starved or stalled the nodes for more than a third of the run.
    pub was_starved: bool,
}

pub(super) struct Capacity {
    /// The limit that the user or the backend has fixed.
    fixed: Option<usize>,
    limit: f64,
    /// When the limit last fell. Runs that had begun by then report the same overload.
    lowered_ns: u64,
    cpus: f64,
    /// The time of the last sample, and the busy and total CPU time then.
    sampled: (u64, Option<(u64, u64)>),
}

impl Capacity {
    pub fn new(fixed: Option<usize>) -> Capacity {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        Capacity {
            fixed,
            limit: 3.0 * cpus,
            lowered_ns: 0,
            cpus,
            sampled: (0, cpu_times()),
        }
    }

    pub fn limit(&self) -> usize {
        self.fixed.unwrap_or(self.limit as usize)
    }

    /// Whether one more run may start now, beside `running` others.
    pub fn admits(&mut self, running: usize, now_ns: u64) -> bool {
        if running == 0 || self.fixed.is_some() {
            return running < self.limit();
        }
        let (since_ns, before) = self.sampled;
        if now_ns < since_ns + (START_EVERY_NS as f64 * 2.0 / self.cpus) as u64 {
            return false;
        }
        self.sampled = (now_ns, cpu_times());
        let is_busy = before.zip(self.sampled.1).is_some_and(|(before, now)| {
            now.0.saturating_sub(before.0) * 100 > now.1.saturating_sub(before.1) * BUSY_PERCENT_MAX
        });
        running < self.limit() && !is_busy
    }

    pub fn record_run(&mut self, load: RunLoad) {
        let change = match load.was_starved {
            true if load.started_ns < self.lowered_ns => 0.0,
            true => {
                self.lowered_ns = load.ended_ns;
                -1.0
            }
            false => 0.5,
        };
        self.limit = (self.limit + change).clamp(1.0, RUNS_PER_CPU * self.cpus);
    }
}

/// Divides the host's time between trials and follow-ups. Their number would not do: one heavy
/// follow-up can keep every trial from starting.
#[derive(Default)]
pub(super) struct FollowUpCredit {
    ns: f64,
    updated_ns: u64,
}

impl FollowUpCredit {
    /// Charges the time since the last update, in equal parts, to the runs in progress.
    pub fn update(&mut self, trials: usize, follow_ups: usize, now_ns: u64) {
        let share = follow_ups as f64 / (trials + follow_ups).max(1) as f64;
        let earned_ns = (now_ns - self.updated_ns) as f64 * (FOLLOW_UP_SHARE - share);
        self.ns = (self.ns + earned_ns).min(CREDIT_MAX_NS);
        self.updated_ns = now_ns;
    }

    pub fn is_used_up(&self) -> bool {
        self.ns < 0.0
    }
}

/// The busy and the total time of the CPUs that this process may use. Low-priority work, which
/// starves nothing, does not count as busy.
fn cpu_times() -> Option<(u64, u64)> {
    let allowed = nix::sched::sched_getaffinity(nix::unistd::Pid::this()).ok()?;
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    Some(parse_cpu_times(&stat, |cpu| {
        allowed.is_set(cpu) == Ok(true)
    }))
}

fn parse_cpu_times(stat: &str, is_allowed: impl Fn(usize) -> bool) -> (u64, u64) {
    let (mut busy, mut total) = (0, 0);
    for line in stat.lines() {
        let mut words = line.split_whitespace();
        let cpu = words.next().and_then(|name| name.strip_prefix("cpu"));
        let cpu = cpu.and_then(|number| number.parse().ok());
        let ticks: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
        if let [user, nice, system, idle, iowait, irq, softirq, steal, ..] = ticks[..]
            && cpu.is_some_and(&is_allowed)
        {
            let used = user + system + irq + softirq + steal;
            busy += used;
            total += used + nice + idle + iowait;
        }
    }
    (busy, total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_allowed_cpus_count_and_low_priority_time_is_not_busy() {
        let stat = "cpu  9 9 9 9 9 9 9 9\ncpu0 1 2 3 4 5 6 7 8 0 0\ncpu1 9 9 9 9 9 9 9 9\nctxt 5";
        assert_eq!(parse_cpu_times(stat, |cpu| cpu == 0), (25, 36));
    }

    #[test]
    fn a_follow_up_that_has_had_the_host_to_itself_waits_for_twice_as_long() {
        use params::SECOND;
        let mut credit = FollowUpCredit::default();
        credit.update(0, 1, 10 * SECOND);
        credit.update(4, 0, 29 * SECOND);
        assert!(credit.is_used_up());
        credit.update(4, 0, 31 * SECOND);
        credit.update(3, 1, 1000 * SECOND);
        assert!(!credit.is_used_up());
    }

    fn load(started_ns: u64, was_starved: bool) -> RunLoad {
        RunLoad {
            started_ns,
            ended_ns: started_ns + 10,
            was_starved,
        }
    }

    #[test]
    fn runs_that_were_starved_together_lower_the_limit_once() {
        let mut capacity = Capacity::new(None);
        let before = capacity.limit();
        (0..5).for_each(|at| capacity.record_run(load(at, true)));
        assert_eq!(capacity.limit(), before - 1);
    }

    #[test]
    fn starvation_lowers_the_limit_to_one_run_unless_it_is_fixed() {
        for (fixed, lowest) in [(None, 1), (Some(3), 3)] {
            let mut capacity = Capacity::new(fixed);
            (0..10_000).for_each(|at| capacity.record_run(load(10 * at, true)));
            assert_eq!(capacity.limit(), lowest);
            assert!(capacity.admits(0, 0) && !capacity.admits(lowest, u64::MAX / 2));
            (0..20).for_each(|_| capacity.record_run(load(0, false)));
            assert!(capacity.limit() > 1);
        }
    }
}
