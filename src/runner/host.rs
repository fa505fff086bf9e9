//! Measures the CPUs and the memory that this process may use. In a container, `/proc` describes the
//! whole host, so the limits come from the cgroups, of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

use dispatcher::recorded::{HostCause, HostProblem};
use history::History;

/// With less free memory than this, or than a quarter of a limit, memory is short.
const RESERVE_BYTES: u64 = 1 << 30;

/// The number of CPU cores that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The cgroups of this process and their ancestors, any of which may have a limit.
#[derive(Default)]
pub(super) struct Cgroups(Vec<PathBuf>);

/// Counters of the CPUs that this process may use.
#[derive(Default, Clone, Copy)]
pub(super) struct CpuSample {
    pub busy_ticks: u64,
    pub total_ticks: u64,
    /// The periods in which a CPU quota ran out.
    pub throttled: u64,
    /// The runnable threads of the whole host.
    pub runnable: u64,
}

impl Cgroups {
    pub fn own() -> Cgroups {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Cgroups::below(Path::new("/sys/fs/cgroup"), &membership)
    }

    fn below(root: &Path, membership: &str) -> Cgroups {
        let groups = membership
            .lines()
            .filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        let dirs = groups.flat_map(|(controllers, path)| {
            Path::new(path)
                .ancestors()
                .map(move |it| root.join(controllers).join(it))
        });
        Cgroups(
            dirs.filter(|dir| cpu_quota(dir).is_some() || memory_limit(dir).is_some())
                .collect(),
        )
    }

    /// The lowest quota, in CPUs.
    pub fn cpu_quota(&self) -> Option<f64> {
        self.0
            .iter()
            .filter_map(|dir| cpu_quota(dir))
            .reduce(f64::min)
    }

    pub fn memory_limit_bytes(&self) -> Option<u64> {
        self.0.iter().filter_map(|dir| memory_limit(dir)).min()
    }

    pub fn is_short_of_memory(&self) -> bool {
        let is_short = |dir: &PathBuf| {
            let limit = memory_limit(dir)?;
            let used = number(dir, "memory.current", "")
                .or_else(|| number(dir, "memory.usage_in_bytes", ""))?;
            // The kernel reclaims cached files before it kills a process.
            let cached = ["active_file", "inactive_file"].map(|name| {
                number(dir, "memory.stat", &format!("total_{name}"))
                    .or_else(|| number(dir, "memory.stat", name))
            });
            Some(used + RESERVE_BYTES.min(limit / 4) > limit + cached.iter().flatten().sum::<u64>())
        };
        let [free_kib, total_kib] =
            ["MemAvailable:", "MemTotal:"].map(|it| number("/proc".as_ref(), "meminfo", it));
        free_kib
            .zip(total_kib)
            .is_some_and(|(free, total)| free < (RESERVE_BYTES / 1024).min(total / 4))
            || self.0.iter().any(|dir| is_short(dir) == Some(true))
    }

    pub fn sample_cpus(&self) -> CpuSample {
        let allowed = nix::sched::sched_getaffinity(nix::unistd::Pid::this());
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        CpuSample {
            throttled: self
                .0
                .iter()
                .filter_map(|dir| number(dir, "cpu.stat", "nr_throttled"))
                .sum(),
            ..parse_stat(&stat, |cpu| {
                allowed.and_then(|it| it.is_set(cpu)) == Ok(true)
            })
        }
    }
}

fn cpu_quota(dir: &Path) -> Option<f64> {
    let files = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"];
    let text = String::from_iter(files.iter().flat_map(|it| fs::read_to_string(dir.join(it))));
    let mut numbers = text.split_whitespace().map(|word| word.parse::<u64>().ok());
    Some(numbers.next()?? as f64 / numbers.next()?? as f64)
}

fn memory_limit(dir: &Path) -> Option<u64> {
    let limits =
        ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|it| number(dir, it, ""));
    // Version 1 shows the absence of a limit as a huge number.
    limits
        .into_iter()
        .flatten()
        .min()
        .filter(|&bytes| bytes < 1 << 60)
}

/// The number that follows `label` at the start of a line of a file.
fn number(dir: &Path, file: &str, label: &str) -> Option<u64> {
    let text = fs::read_to_string(dir.join(file)).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(label))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Low-priority work, which starves nothing, does not count as busy.
fn parse_stat(stat: &str, is_allowed: impl Fn(usize) -> bool) -> CpuSample {
    let mut sample = CpuSample::default();
    for (name, rest) in stat.lines().filter_map(|line| line.split_once(' ')) {
        let cpu = name.strip_prefix("cpu").and_then(|it| it.parse().ok());
        let numbers = rest.split_whitespace().take(8).flat_map(str::parse::<u64>);
        match Vec::from_iter(numbers)[..] {
            [count] if name == "procs_running" => sample.runnable = count,
            [user, nice, system, idle, iowait, irq, softirq, steal]
                if cpu.is_some_and(&is_allowed) =>
            {
                let used = user + system + irq + softirq + steal;
                sample.busy_ticks += used;
                sample.total_ticks += used + nice + idle + iowait;
            }
            _ => {}
        }
    }
    sample
}

/// Whether the host starved or stalled the nodes for more than a third of a run.
pub(super) fn was_starved(history: &History) -> bool {
    let problems = history
        .harness_events()
        .filter(|event| event.is_observer() && event.f() == "host");
    let spans = problems.filter_map(|event| {
        let problem: HostProblem = serde_json::from_value(event.value().to_json()).ok()?;
        matches!(problem.why, HostCause::Starved | HostCause::Stopped)
            .then_some((problem.from_ns, problem.until_ns))
    });
    covered_ns(spans.collect()) > history.end() / 3
}

/// The length of the union of time spans.
pub fn covered_ns(mut spans: Vec<(u64, u64)>) -> u64 {
    spans.sort_unstable();
    let mut total = 0;
    let mut covered_until = 0;
    for (from, until) in spans {
        total += until.saturating_sub(from.max(covered_until));
        covered_until = covered_until.max(until);
    }
    total
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub fn cgroups_with(root: &Path, membership: &str, files: &[(&str, &str)]) -> Cgroups {
        for (name, text) in files {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), format!("{text}\n")).unwrap();
        }
        Cgroups::below(root, membership)
    }

    #[test]
    fn only_allowed_cpus_count_and_low_priority_time_is_not_busy() {
        let stat =
            "cpu  9 9 9 9 9 9 9 9\ncpu0 1 2 3 4 5 6 7 8 0 0\ncpu1 9 9 9 9 9 9 9 9\nprocs_running 5";
        let it = parse_stat(stat, |cpu| cpu == 0);
        assert_eq!((it.busy_ticks, it.total_ticks, it.runnable), (25, 36, 5));
    }

    #[test]
    fn the_limits_of_an_ancestor_count_in_both_versions_of_cgroups() {
        let version_2 = [
            ("pod/job/cpu.max", "max 100000"),
            ("pod/job/memory.max", "max"),
            ("pod/cpu.max", "50000 100000"),
            ("pod/memory.max", "1000"),
            ("pod/memory.current", "900"),
        ];
        // A container without a cgroup namespace sees its own group as the root.
        let version_1 = [
            ("cpu,cpuacct/docker/cpu.cfs_quota_us", "-1"),
            ("cpu,cpuacct/cpu.cfs_quota_us", "50000"),
            ("cpu,cpuacct/cpu.cfs_period_us", "100000"),
            ("memory/memory.limit_in_bytes", "1000"),
            ("memory/memory.usage_in_bytes", "900"),
        ];
        for (membership, files, stat) in [
            ("0::/pod/job", version_2, "pod/memory.stat"),
            (
                "4:memory:/docker/1\n1:cpu,cpuacct:/docker/1",
                version_1,
                "memory/memory.stat",
            ),
        ] {
            let root = tempfile::tempdir().unwrap();
            let cgroups = cgroups_with(root.path(), membership, &files);
            assert_eq!(cgroups.cpu_quota(), Some(0.5));
            assert_eq!(cgroups.memory_limit_bytes(), Some(1000));
            assert!(cgroups.is_short_of_memory());
            fs::write(root.path().join(stat), "inactive_file 500").unwrap();
            assert_eq!(
                cgroups.is_short_of_memory(),
                Cgroups::default().is_short_of_memory()
            );
        }
    }
}
