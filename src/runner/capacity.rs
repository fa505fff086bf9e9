//! Decides how many runs execute at once.
//!
//! Runs mostly wait, and their load differs widely, so no fixed number fits all. A run starts only while
//! the CPUs have spare time and memory is free. That misses slow disks, so the limit also falls whenever
//! a run reports that its nodes were starved, and rises slowly with every other run.

use std::ops::Range;
use std::time::Duration;

use cluster::Backend;

use super::host::{Cgroups, CpuSample, cores};
use super::load::LoadForecast;
use crate::definitions::suite::Cell;

/// The clusters for each CPU: within a container's quota, at first, and at most.
const CLUSTERS_PER_CPU: [f64; 3] = [2.0, 3.0, 8.0];
/// What a cluster is expected to need of a container's memory.
const CLUSTER_BYTES: u64 = 512 << 20;
const BUSY_PERCENT_MAX: u64 = 80;
/// The CPU time between the starts of two clusters, in which the load of the first shows.
const CLUSTER_EVERY: Duration = Duration::from_millis(1800);
/// The period over which the load of restarting clusters is averaged, and the load that leaves room for one more.
const RESTARTING_EVERY: Duration = Duration::from_secs(3);
const RESTARTING_BUSY_PERCENT_MAX: u64 = 50;
/// The CPU time between the starts of two clusters whose times are measured.
const MEASURING_EVERY: Duration = Duration::from_secs(3);
/// Their load decides how many of them run. This limit for each CPU only bounds those that are idle for a while.
const MEASURED_CLUSTERS_PER_CPU: f64 = 16.0;
const LANE_EVERY: Duration = Duration::from_millis(50);
/// The mean number of runnable threads for each CPU at which no run starts on shared servers.
const RUNNABLE_MAX: f64 = 3.0;
/// The weight of a new sample in that mean.
const SMOOTHING: f64 = 0.1;
/// This many such runs execute on each of two CPUs, so that other programs cannot keep a sweep from ending.
const LANES_MIN: f64 = 6.0;
/// The share of the host's time for follow-ups, and how many seconds of it they may save up.
const FOLLOW_UP_SHARE: f64 = 1.0 / 3.0;
const CREDIT_MAX_S: f64 = 30.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parallelism {
    Fixed(usize),
    /// This many clusters, or as many as fit into the limits of a container.
    AtMost(usize),
    /// As many clusters as the host runs without starving them.
    Adaptive,
    /// Clusters that keep restarting their servers. Each start starves a node briefly, so only the mean load counts.
    Restarting,
    /// Clusters whose times are the result. They mostly wait, so only the load of the CPUs limits them.
    Measuring,
    /// Like `Adaptive` for runs on shared servers, which are much lighter.
    Shared,
}

impl Parallelism {
    /// Applies `--jobs`. A cell needs exclusive use of its SSH hosts, or of this host for its VMs.
    pub fn or_fixed(self, jobs: Option<usize>, cells: &[Cell]) -> Parallelism {
        let is_exclusive = |cell: &Cell| {
            matches!(
                cell.cluster.backend,
                Backend::Machines(_) | Backend::Guests(_)
            )
        };
        let jobs = cells.iter().any(is_exclusive).then_some(1).or(jobs);
        jobs.map_or(self, Parallelism::Fixed)
    }
}

pub(super) struct Capacity {
    parallelism: Parallelism,
    cgroups: Cgroups,
    cpus: f64,
    limit: f64,
    limit_max: f64,
    /// When the limit last fell. Runs that had begun by then report the same overload.
    lowered: Duration,
    sampled: Duration,
    sample: CpuSample,
    runnable_per_cpu: f64,
    forecast: LoadForecast,
    credit_s: f64,
    charged: Duration,
}

impl Capacity {
    pub fn new(parallelism: Parallelism) -> Capacity {
        Capacity::within(Cgroups::own(), parallelism)
    }

    fn within(cgroups: Cgroups, parallelism: Parallelism) -> Capacity {
        let quota = cgroups.cpu_quota().unwrap_or(f64::INFINITY);
        let cpus = quota.min(cores() as f64);
        let by_memory = (cgroups.memory_limit_bytes().unwrap_or(u64::MAX) / CLUSTER_BYTES) as f64;
        let [in_quota, at_first, at_most] = CLUSTERS_PER_CPU;
        let [limit, limit_max] = match parallelism {
            Parallelism::Fixed(jobs) => [jobs as f64; 2],
            Parallelism::AtMost(jobs) => [by_memory.min(jobs as f64).min(in_quota * quota); 2],
            Parallelism::Adaptive => [at_first, at_most].map(|it| by_memory.min(it * cpus)),
            Parallelism::Restarting => [by_memory.min(at_most * cpus); 2],
            Parallelism::Measuring => [by_memory.min(MEASURED_CLUSTERS_PER_CPU * cpus); 2],
            Parallelism::Shared => [f64::INFINITY; 2],
        };
        Capacity {
            sample: cgroups.sample_cpus(),
            parallelism,
            cgroups,
            cpus,
            limit,
            limit_max,
            lowered: Duration::ZERO,
            sampled: Duration::ZERO,
            runnable_per_cpu: 0.0,
            forecast: LoadForecast::default(),
            credit_s: 0.0,
            charged: Duration::ZERO,
        }
    }

    pub fn limit(&self) -> usize {
        (self.limit as usize).max(1)
    }

    pub fn has_free_memory(&self) -> bool {
        !self.cgroups.is_short_of_memory()
    }

    /// Whether one more run may start now, beside `running` others.
    pub fn admits(&mut self, running: usize, now: Duration) -> bool {
        let has_room = match self.parallelism {
            Parallelism::Fixed(_) => true,
            Parallelism::AtMost(_) => running < self.limit() && self.has_free_memory(),
            Parallelism::Adaptive => {
                self.sample_load(CLUSTER_EVERY.div_f64(self.cpus), now) == Some(0.0)
                    && self.has_free_memory()
            }
            Parallelism::Measuring => {
                let before = self.sample;
                let Some(load) = self.sample_load(MEASURING_EVERY.div_f64(self.cpus.max(2.0)), now)
                else {
                    return running == 0;
                };
                self.forecast
                    .record(busy_percent(before, self.sample), running);
                let has_time = load == 0.0 && self.forecast.has_room(running);
                // Other programs may keep the host busy, and a run that mostly waits adds little to that.
                (has_time || (running as f64) < self.cpus) && self.has_free_memory()
            }
            Parallelism::Restarting => {
                let is_idle = self.sample_load(RESTARTING_EVERY, now) == Some(0.0);
                (is_idle || (running as f64) < CLUSTERS_PER_CPU[0] * self.cpus)
                    && self.has_free_memory()
            }
            Parallelism::Shared => self.sample_load(LANE_EVERY, now).is_some_and(|load| {
                self.runnable_per_cpu += SMOOTHING * (load - self.runnable_per_cpu);
                (running as f64) < LANES_MIN * self.cpus.min(2.0)
                    || self.runnable_per_cpu < RUNNABLE_MAX
            }),
        };
        running == 0 || has_room && running < self.limit()
    }

    /// The runnable threads for each CPU, or 0 if the CPUs had spare time; `None` if no sample is due.
    fn sample_load(&mut self, every: Duration, now: Duration) -> Option<f64> {
        let elapsed = Some(now - self.sampled).filter(|it| *it >= every)?;
        self.sampled = now;
        let before = std::mem::replace(&mut self.sample, self.cgroups.sample_cpus());
        let growth =
            |counter: fn(CpuSample) -> u64| counter(self.sample).saturating_sub(counter(before));
        let busy_max = match self.parallelism {
            Parallelism::Restarting => RESTARTING_BUSY_PERCENT_MAX,
            _ => BUSY_PERCENT_MAX,
        };
        // A quota is renewed ten times a second, and threads that wait for that do not count as runnable.
        Some(
            if growth(|it| it.throttled) as f64 > 2.0 * elapsed.as_secs_f64() {
                4.0 * RUNNABLE_MAX
            } else if growth(|it| it.busy_ticks) * 100 > growth(|it| it.total_ticks) * busy_max {
                self.sample.runnable.max(1) as f64 / self.cpus
            } else {
                0.0
            },
        )
    }

    /// Notes a run whose nodes were starved.
    pub fn lower(&mut self, run: Range<Duration>) {
        if self.parallelism == Parallelism::Adaptive && run.start >= self.lowered {
            self.lowered = run.end;
            self.limit = (self.limit - 1.0).max(1.0);
        }
    }

    pub fn raise(&mut self) {
        self.limit = (self.limit + 0.5).min(self.limit_max);
    }

    /// Charges the time since the last call, in equal parts, to the runs in progress, and returns whether
    /// follow-ups may go on. Limiting their number would not do: one heavy follow-up can keep every other
    /// run from starting. A fixed number of jobs would leave no room for a follow-up that resumes.
    pub fn charge_follow_ups(&mut self, follow_ups: usize, running: usize, now: Duration) -> bool {
        let share = follow_ups as f64 / running.max(1) as f64;
        let earned_s = (now - self.charged).as_secs_f64() * (FOLLOW_UP_SHARE - share);
        self.credit_s = (self.credit_s + earned_s).min(CREDIT_MAX_S);
        self.charged = now;
        self.credit_s >= 0.0 || self.parallelism != Parallelism::Adaptive
    }
}

fn busy_percent(before: CpuSample, after: CpuSample) -> f64 {
    let busy_ticks = after.busy_ticks.saturating_sub(before.busy_ticks);
    let total_ticks = after.total_ticks.saturating_sub(before.total_ticks);
    100.0 * busy_ticks as f64 / total_ticks.max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::host::tests::cgroups_with;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_follow_up_that_has_had_the_host_to_itself_waits_for_twice_as_long() {
        let mut capacity = Capacity::new(Parallelism::Adaptive);
        assert!(!capacity.charge_follow_ups(1, 1, 10 * SECOND));
        assert!(!capacity.charge_follow_ups(0, 4, 29 * SECOND));
        assert!(capacity.charge_follow_ups(0, 4, 31 * SECOND));
        assert!(capacity.charge_follow_ups(1, 4, 1000 * SECOND));
    }

    #[test]
    fn runs_that_were_starved_together_lower_the_limit_once() {
        let mut capacity = Capacity::within(Cgroups::default(), Parallelism::Adaptive);
        let before = capacity.limit();
        (0..5).for_each(|at| capacity.lower(at * SECOND..(at + 10) * SECOND));
        assert_eq!(capacity.limit(), before - 1);
    }

    #[test]
    fn starvation_lowers_the_limit_to_one_run_unless_it_is_fixed() {
        for (parallelism, lowest) in [(Parallelism::Adaptive, 1), (Parallelism::Fixed(3), 3)] {
            let mut capacity = Capacity::within(Cgroups::default(), parallelism);
            (0..10_000).for_each(|at| capacity.lower(at * SECOND..(at + 1) * SECOND));
            assert_eq!(capacity.limit(), lowest);
            assert!(capacity.admits(0, SECOND) && !capacity.admits(lowest, 99 * SECOND));
            (0..20).for_each(|_| capacity.raise());
            assert!(capacity.limit() > 1);
        }
    }

    #[test]
    fn a_container_limits_the_clusters_unless_the_user_has_fixed_their_number() {
        for (file, expected) in [
            (("cpu.max", "50000 100000"), [1, 1, 8]),
            (("memory.max", "1073741824"), [2, 2, 8]),
        ] {
            let root = tempfile::tempdir().unwrap();
            let limit =
                |it| Capacity::within(cgroups_with(root.path(), "0::/", &[file]), it).limit();
            let kinds = [
                Parallelism::AtMost(8),
                Parallelism::Adaptive,
                Parallelism::Fixed(8),
            ];
            assert_eq!(kinds.map(limit), expected);
        }
    }

    #[test]
    fn more_cores_start_measured_clusters_sooner() {
        let admitted = |cpus| {
            let mut capacity = Capacity::within(Cgroups::default(), Parallelism::Measuring);
            (capacity.cpus, capacity.limit) = (cpus, 100.0);
            let times = (1..=120).map(|step| step * SECOND / 20);
            times.filter(|&now| capacity.admits(1, now)).count()
        };
        assert_eq!([2.0, 12.0].map(admitted), [4, 24]);
    }

    #[test]
    fn no_cluster_starts_while_a_quota_is_used_up() {
        let root = tempfile::tempdir().unwrap();
        let cgroups = cgroups_with(root.path(), "0::/", &[("cpu.max", "100000 100000")]);
        let mut capacity = Capacity::within(cgroups, Parallelism::Adaptive);
        std::fs::write(root.path().join("cpu.stat"), "nr_throttled 15").unwrap();
        assert!(!capacity.admits(1, 2 * SECOND));
    }
}
