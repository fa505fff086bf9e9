//! Reads host problems from a history and excludes the affected time from real-time bounds.
//!
//! A stalled harness sends no requests and CPU-starved servers send no responses, so a correct
//! system can appear unavailable. Observers record these problems as `host` events, with `from_ns`,
//! `until_ns` and `why`:
//!
//! | `why` | cause | effect |
//! |---|---|---|
//! | `stopped` | the harness, or the agent of `node`, stalled | the time is excluded; bounds restart after a long stall |
//! | `suspended` | the host slept for `suspended_ns`, which the run's clock did not count | the same, and no lease is certain to have lasted |
//! | `starved` | runnable processes on `node` waited for a CPU | bounds restart; a gap that spans it is `unknown` |
//! | `replaced` | the Kubernetes pod of `node` was being replaced, although no fault removed it | the same |
//! | `waited` | CPU waits, less often, or without `node` a slow sync of the host's disk: for `waited_ns` in total | a gap that would be short enough without it is `unknown` |
//! | `disk-full` | the servers' data disk was full | no bound applies from then on |
//! | `out-of-memory` | the kernel killed processes | the same, if one belonged to the system under test |
//!
//! The `until_ns` of the `asked` event is when the workload stopped; no bound is checked after it.
//! Host problems do not excuse violations of safety properties, such as early lease expiry or lost
//! writes.

pub mod runnable;

use std::collections::BTreeMap;

use history::{EventRef, History, MemberRead, ValueRef};

use crate::exits::unexplained_exits;
use crate::host_problems::{HostProblem, problems, workload_end_time};
use crate::spans::{Spans, covered_ns, join};
use verdict::{CheckResult, Reason, Verdict, Violation, words};

/// A stall of this length may depose a leader, so the service needs time to recover from it.
const DISRUPTIVE_STALL: u64 = 300_000_000;
/// A single stall of this length means that the process was stopped. Shorter ones may be CPU
/// starvation, with progress in between.
const FULL_STALL: u64 = 1_000_000_000;
/// How long after a host problem elections may still be caused by it.
pub const AFTERMATH: u64 = 3_000_000_000;

/// How long after an out-of-memory event the exit that it caused may be recorded.
const OOM_EXIT_DELAY_MAX: u64 = 1_000_000_000;

/// The host problems that a real-time bound must allow for.
#[derive(Debug, Default)]
pub struct Host {
    /// The host problems after which bounds restart; sorted and disjoint.
    pub problems: Spans,
    /// The time that does not count toward bounds; sorted and disjoint.
    excluded: Spans,
    /// When the harness or an agent did not run; sorted and disjoint.
    stalls: Spans,
    /// The CPU waits, in order of their start.
    waits: Vec<CpuWait>,
    /// When the workload stopped sending requests.
    end: Option<u64>,
}

/// A period in which a node's processes waited for a CPU for part of the time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct CpuWait {
    from: u64,
    until: u64,
    waited: u64,
    node: String,
}

impl CpuWait {
    fn of(problem: HostProblem<'_>) -> CpuWait {
        CpuWait {
            from: problem.from,
            until: problem.until,
            waited: problem.waited,
            node: problem.node.unwrap_or_default().to_owned(),
        }
    }

    /// How much of the waiting may fall within `from..to`.
    fn wait_time_within(&self, from: u64, to: u64) -> u64 {
        let overlap = self.until.min(to).saturating_sub(self.from.max(from));
        self.waited.min(overlap)
    }
}

impl Host {
    /// The periods that a bound may not span: host problems, and the time after the workload
    /// stopped.
    pub fn unchecked_periods(&self) -> Spans {
        let after = self.end.map(|end| (end, u64::MAX));
        join(self.problems.iter().copied().chain(after).collect())
    }

    pub fn excluded_periods(&self) -> &Spans {
        &self.excluded
    }

    /// How much of `from..to` counts toward a bound, in nanoseconds.
    pub fn time_counted_toward_bound(&self, from: u64, to: u64) -> u64 {
        to.saturating_sub(from) - self.excluded_time(from, to)
    }

    /// The time in `from..to` after the last host problem, in nanoseconds. Unlike
    /// [`Host::time_counted_toward_bound`], it includes time after the workload's time limit.
    pub fn undisturbed_time(&self, from: u64, to: u64) -> u64 {
        let earlier = self.problems.iter().filter(|span| span.0 < to);
        let from = earlier.map(|span| span.1).fold(from, u64::max).min(to);
        let end = self.end.unwrap_or(u64::MAX).clamp(from, to);
        self.time_counted_toward_bound(from, end)
            + (to - end).saturating_sub(self.cpu_wait_time(end, to))
    }

    /// How long the slowest node ran during `from..to`, excluding host problems and recovery from
    /// them. Use it for a server that responds promptly, where the delays of different nodes do not
    /// add up.
    pub fn running_time(&self, from: u64, to: u64) -> u64 {
        let problems = self.problems.iter();
        let problems = problems.map(|&(from, to)| (from, to.saturating_add(AFTERMATH)));
        let excluded = join(problems.chain(self.stalls.iter().copied()).collect());
        let mut by_node: BTreeMap<&str, u64> = BTreeMap::new();
        for wait in &self.waits {
            let total = by_node.entry(&wait.node).or_default();
            *total = total.saturating_add(wait.wait_time_within(from, to));
        }
        let lost = covered_ns(&excluded, from, to)
            .saturating_add(by_node.into_values().max().unwrap_or(0));
        to.saturating_sub(from).saturating_sub(lost)
    }

    /// How much of `from..to` does not count toward a bound.
    pub fn excluded_time(&self, from: u64, to: u64) -> u64 {
        let to = to.max(from);
        let waited = self.cpu_wait_time(from, to);
        covered_ns(&self.excluded, from, to)
            .saturating_add(waited)
            .min(to - from)
    }

    /// The sum of all nodes' CPU waits within `from..to`, since each may have delayed the others.
    fn cpu_wait_time(&self, from: u64, to: u64) -> u64 {
        let begun = self.waits.partition_point(|wait| wait.from < to);
        let waits = self.waits[..begun]
            .iter()
            .map(|wait| wait.wait_time_within(from, to));
        waits.fold(0, u64::saturating_add)
    }

    /// Whether a host problem may have caused an election observed at this time.
    pub fn may_cause_election(&self, time: u64) -> bool {
        let begun = self.problems.partition_point(|span| span.0 <= time);
        let last = begun.checked_sub(1).map(|at| self.problems[at].1);
        last.is_some_and(|until| time <= until.saturating_add(AFTERMATH))
    }
}

/// Runs a check of real-time bounds, and returns `unknown` if a host problem may explain its
/// violation.
///
/// The check first runs with all host problems excused; a violation then is real. If it passes, it
/// runs again, excluding only the time in which nothing ran at all. A violation or a doubt in the
/// second run cannot be attributed to the system or to the host.
pub fn check_time_bounds(history: &History, check: impl Fn(&Host) -> CheckResult) -> CheckResult {
    let timeline = HostTimeline::of(history);
    let excused = check(&timeline.with_all_problems_excluded());
    let lets_run_pass = matches!(
        excused.verdict,
        Verdict::Valid | Verdict::Unknown(Reason::NotApplicable(_))
    );
    if !lets_run_pass || timeline.has_no_problems() {
        return excused;
    }
    let mut strict = check(&timeline.with_full_stalls_excluded());
    match &strict.verdict {
        Verdict::Invalid if strict.counterexample.is_some() => {
            downgrade_for_host_problem(strict, &timeline.describe())
        }
        Verdict::Unknown(Reason::Coverage(doubt)) => {
            let why = format!("{doubt}; but {}", timeline.describe());
            strict.verdict = Verdict::Unknown(Reason::Host(why));
            strict
        }
        _ => excused,
    }
}

/// Turns a violation into `unknown`, with the host problem that may explain it.
pub fn downgrade_for_host_problem(mut checked: CheckResult, problem: &str) -> CheckResult {
    if let Some(violation) = checked.counterexample.take() {
        let why = format!("{}; but {problem}", violation.summary);
        checked.verdict = Verdict::Unknown(Reason::Host(why));
    }
    checked
}

/// The [`Host`] that excludes every host problem from real-time bounds.
pub fn with_all_problems_excluded(history: &History) -> Host {
    HostTimeline::of(history).with_all_problems_excluded()
}

/// The [`Host`] that excludes only the time in which nothing ran at all.
pub fn with_full_stalls_excluded(history: &History) -> Host {
    HostTimeline::of(history).with_full_stalls_excluded()
}

/// The periods of host problems, extended by [`AFTERMATH`], and the time after the workload
/// stopped.
pub fn disturbed_periods(history: &History) -> Spans {
    let host = with_all_problems_excluded(history);
    let problems = host.problems.iter();
    let extended = problems.map(|&(from, to)| (from, to.saturating_add(AFTERMATH)));
    join(extended.chain(host.excluded).collect())
}

/// The host problem that may have caused this exit, if any.
pub fn problem_causing_exit(history: &History, exit: EventRef<'_>) -> Option<&'static str> {
    let killed = exit.value().get("how").and_then(ValueRef::as_str) == Some("signal 9");
    let problems = problems(history).filter(|problem| problem.from <= exit.time());
    problems
        .filter(|problem| match problem.why {
            "disk-full" => true,
            "out-of-memory" => killed && exit.time() <= problem.until + OOM_EXIT_DELAY_MAX,
            _ => false,
        })
        .map(|problem| match problem.why {
            "disk-full" => "the disk was full",
            _ => "the kernel killed a process because the host ran out of memory",
        })
        .next()
}

/// Turns a violation into `unknown` if the host's disk was full.
pub fn downgrade_if_disk_full(history: &History, checked: CheckResult) -> CheckResult {
    let was_full = || problems(history).any(|problem| problem.why == "disk-full");
    match &checked.counterexample {
        Some(_) if checked.verdict == Verdict::Invalid && was_full() => {
            downgrade_for_host_problem(checked, "the disk was full")
        }
        _ => checked,
    }
}

/// Turns a violation into `unknown` if a host problem may have kept nodes from catching up. Final
/// reads count only if the nodes ran undisturbed for [`AFTERMATH`], and for at least four fifths of
/// the time since the workload stopped. This is for histories without experiments, which would
/// decide it.
pub fn downgrade_if_nodes_lagged(history: &History, checked: CheckResult) -> CheckResult {
    let end = workload_end_time(history).unwrap_or(0);
    let may_lag = |violation: &Violation| {
        let shown = violation.rows.iter().map(|row| history.event(row.event));
        let reads = shown.filter(|event| matches!(event.f(), "final-read" | "read"));
        let invoked = reads.map(|read| read.partner().unwrap_or(read).time().min(read.time()));
        let read_ns = invoked.min().unwrap_or(0);
        let needed_ns = AFTERMATH.max(read_ns.saturating_sub(end) / 5 * 4);
        // A departing member is read while the workload runs.
        let is_departing = read_ns < end && !MemberRead::all(history).is_empty();
        let mut late = problems(history).filter(|problem| problem.until >= end && !is_departing);
        late.any(|problem| match problem.why {
            "waited" => false,
            "stopped" | "suspended" | "starved" | "replaced" => {
                read_ns.saturating_sub(problem.until) < needed_ns
            }
            _ => true,
        })
    };
    match &checked.counterexample {
        Some(violation) if checked.verdict == Verdict::Invalid && may_lag(violation) => {
            downgrade_for_host_problem(
                checked,
                "a recent host problem may have kept nodes from catching up",
            )
        }
        _ => checked,
    }
}

/// All host problems in a history, by kind.
#[derive(Default)]
struct HostTimeline {
    stopped: Spans,
    /// The stalls in which nothing ran at all.
    full_stalls: Spans,
    /// The stalls after which a service needs time to recover.
    disruptive_stalls: Spans,
    starved: Spans,
    replaced: Spans,
    waits: Vec<CpuWait>,
    /// When and why the host permanently disrupted the system.
    broken: Option<(u64, &'static str)>,
    end: Option<u64>,
}

impl HostTimeline {
    fn of(history: &History) -> HostTimeline {
        let mut timeline = HostTimeline::default();
        let mut out_of_memory = false;
        for problem in problems(history) {
            match problem.why {
                "starved" => timeline.starved.push(problem.span()),
                "replaced" => timeline.replaced.push(problem.span()),
                "waited" => timeline.waits.push(CpuWait::of(problem)),
                "disk-full" => timeline.record_permanent_problem(problem.from, "the disk was full"),
                "out-of-memory" => out_of_memory = true,
                why => {
                    timeline.stopped.push(problem.span());
                    if why == "suspended" {
                        timeline.disruptive_stalls.push(problem.span());
                    }
                }
            }
        }
        if out_of_memory {
            for exit in unexplained_exits(history) {
                if let Some(why) = problem_causing_exit(history, exit) {
                    timeline.record_permanent_problem(exit.time(), why);
                }
            }
        }
        timeline.end = workload_end_time(history);
        let pauses = std::mem::take(&mut timeline.stopped);
        timeline.stopped = join(pauses.clone());
        timeline.full_stalls = full_stalls(&timeline.stopped, pauses);
        let long = timeline
            .stopped
            .iter()
            .filter(|span| span.1 - span.0 >= DISRUPTIVE_STALL);
        timeline.disruptive_stalls.extend(long);
        timeline.disruptive_stalls = join(timeline.disruptive_stalls);
        timeline.starved = join(timeline.starved);
        timeline.replaced = join(timeline.replaced);
        timeline.waits.sort_unstable();
        timeline
    }

    fn record_permanent_problem(&mut self, time: u64, why: &'static str) {
        if self.broken.is_none_or(|(earliest, _)| time < earliest) {
            self.broken = Some((time, why));
        }
    }

    /// Whether there was no host problem that could excuse a violation.
    fn has_no_problems(&self) -> bool {
        self.problems().next().is_none() && self.waits.is_empty()
    }

    fn problems(&self) -> impl Iterator<Item = (u64, u64)> {
        let broken = self.broken.map(|(from, _)| (from, u64::MAX));
        let spans = self
            .disruptive_stalls
            .iter()
            .chain(&self.starved)
            .chain(&self.replaced)
            .copied();
        spans.chain(broken)
    }

    fn with_all_problems_excluded(&self) -> Host {
        let problems = join(self.problems().collect());
        let after = self.end.map(|end| (end, u64::MAX));
        let excluded = self.stopped.iter().chain(&problems).copied().chain(after);
        Host {
            excluded: join(excluded.collect()),
            problems,
            stalls: self.stopped.clone(),
            waits: self.waits.clone(),
            end: self.end,
        }
    }

    /// The [`Host`] that excludes only complete stalls and the time after the workload stopped.
    fn with_full_stalls_excluded(&self) -> Host {
        let after = self.end.map(|end| (end, u64::MAX));
        Host {
            problems: Spans::new(),
            excluded: join(self.full_stalls.iter().copied().chain(after).collect()),
            stalls: self.full_stalls.clone(),
            waits: Vec::new(),
            end: self.end,
        }
    }

    fn describe(&self) -> String {
        let sum = |spans: &Spans| spans.iter().map(|span| span.1 - span.0).sum::<u64>();
        if !self.replaced.is_empty() {
            return "a pod was replaced that no fault had removed: find the cause in the Kubernetes events".to_owned();
        }
        let mut parts = Vec::new();
        if !self.stopped.is_empty() {
            let stopped = words::span(sum(&self.stopped));
            parts.push(format!("the harness or its nodes stalled for {stopped}"));
        }
        if !self.starved.is_empty() {
            let starved = words::span(sum(&self.starved));
            parts.push(format!("nodes were starved of CPU for {starved}"));
        }
        for (is_disk, what) in [
            (false, "nodes waited for a CPU"),
            (true, "the host's disk delayed syncs"),
        ] {
            let waits = self
                .waits
                .iter()
                .filter(|wait| wait.node.is_empty() == is_disk);
            if let Some(ns) = waits.map(|wait| wait.waited).reduce(u64::saturating_add) {
                parts.push(format!("{what} for {} in total", words::span(ns)));
            }
        }
        parts.extend(self.broken.map(|(_, why)| why.to_owned()));
        format!(
            "{}: rerun on a host with more free resources",
            parts.join(", and ")
        )
    }
}

/// The merged stalls that consist mostly of one long pause. A CPU-starved process has many short
/// pauses instead.
fn full_stalls(stalls: &Spans, mut pauses: Spans) -> Spans {
    pauses.sort_unstable();
    let mut pauses = pauses.into_iter().peekable();
    let is_one = |&&(from, until): &&(u64, u64)| {
        let mut longest = 0;
        while let Some(pause) = pauses.next_if(|pause| pause.1 <= until) {
            longest = longest.max(pause.1 - pause.0);
        }
        longest >= FULL_STALL.max((until - from) / 10 * 9)
    };
    stalls.iter().filter(is_one).copied().collect()
}
