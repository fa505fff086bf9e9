//! Monitors host health during a run and records stalls and resource shortages.
//!
//! The harness runs its own heartbeat and polls each agent for the state of its node. Problems
//! become `host` events in the history, so that checkers do not blame the system for its host; see
//! `checkers/analysis/host.rs` for their effect. This module never stops a run.

mod disk;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::{BEAT, Cluster, Gap, Guest, Node, Rhythm};
use history::Event;
use history::clock::Clock;
use nix::sys::statvfs::statvfs;
use nix::unistd::geteuid;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use self::disk::DiskProbe;

use super::observations::cluster_event;

/// The interval at which agents are polled.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The timeout of a poll. An agent that misses it is polled again later.
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
/// A process is starved, and exempt from time bounds, if one of its threads waits for a CPU for
/// more than this share of the time.
const STARVED_PERCENT: u64 = 50;
/// CPU waits below this share of the time are normal, and are not recorded.
const NOTED_PERCENT: u64 = 5;
/// A disk with less free space counts as full: a write of a few pages would fail.
const FREE_BYTES_MIN: u64 = 64 * 1024;

/// Stalls and CPU starvation during a run.
#[derive(Debug, Clone, Default)]
pub struct HostHealth {
    /// The longest stall in nanoseconds, and the node or harness that stalled.
    longest_stall: Option<(u64, String)>,
    /// How long servers waited for a CPU, and how long they were monitored, in nanoseconds.
    waited: u64,
    watched: u64,
    /// Whether the disk was full at some time.
    pub disk_was_full: bool,
    /// The maximum error of timestamps from other hosts.
    clocks_within: Duration,
}

impl HostHealth {
    fn record_stall(&mut self, ns: u64, process: &str) {
        if self
            .longest_stall
            .as_ref()
            .is_none_or(|(longest, _)| ns > *longest)
        {
            self.longest_stall = Some((ns, process.to_owned()));
        }
    }

    /// A one-line summary for the result.
    pub fn describe(&self) -> String {
        let pause = match &self.longest_stall {
            None => "no stalls".to_owned(),
            Some((ns, who)) => {
                let ms = ns / 1_000_000;
                format!("{who} stalled for {ms} ms at most")
            }
        };
        let percent = (self.waited * 100).checked_div(self.watched).unwrap_or(0);
        let clocks = match self.clocks_within.as_secs_f64() * 1e3 {
            0.0 => String::new(),
            ms => format!("; timestamps from other hosts are accurate to within {ms:.2} ms"),
        };
        format!("{pause}; servers waited for CPU {percent} % of the time{clocks}")
    }
}

/// A handle to the task that monitors host health.
pub struct HostMonitor {
    stop: oneshot::Sender<()>,
    task: tokio::task::JoinHandle<HostHealth>,
    problems: ProblemLog,
    disk: Option<DiskProbe>,
}

impl HostMonitor {
    /// Starts monitoring a cluster whose data is stored in `dir`.
    pub fn start(
        cluster: &Cluster,
        servers: &[String],
        dir: &Path,
        clock: Clock,
        sink: mpsc::UnboundedSender<Event>,
    ) -> HostMonitor {
        let began_ns = cluster::clock::monotonic_ns().saturating_sub(clock.now());
        let watched = cluster.nodes().iter().map(|node| NodeMonitor {
            node: node.clone(),
            guest: cluster.guests().get(node.index()).cloned(),
            is_server: servers.iter().any(|server| server == node.name()),
            polled_ns: began_ns,
            waited_ns: None,
            oom_kills: 0,
        });
        let problems = ProblemLog { began_ns, sink };
        let own = HarnessMonitor {
            rhythm: Rhythm::default(),
            problems: problems.clone(),
            dir: dir.to_owned(),
            full_since_ns: None,
            was_full: false,
            longest_ns: 0,
            interruptions: cluster.interruptions(),
            interrupted_until_ns: began_ns,
        };
        let mut monitor = MonitorTask {
            nodes: watched.collect(),
            own: Arc::new(Mutex::new(own)),
            problems: problems.clone(),
            health: HostHealth::default(),
        };
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            monitor.run_until_stopped(stopped).await;
            monitor.health
        });
        HostMonitor {
            stop,
            task,
            problems,
            disk: None,
        }
    }

    /// Also records slow syncs of the disk on which the nodes keep their data.
    pub fn watch_disk(&mut self, dir: &Path) {
        // The run fails by itself if it cannot write there.
        self.disk = DiskProbe::start(dir, self.problems.clone()).ok();
    }

    /// Polls the agents once more, and returns the summary.
    pub async fn finish(self) -> HostHealth {
        drop((self.stop, self.disk));
        self.task.await.unwrap_or_default()
    }
}

/// Records host problems in the history.
#[derive(Clone)]
struct ProblemLog {
    /// When the run began, by `CLOCK_MONOTONIC`.
    began_ns: u64,
    sink: mpsc::UnboundedSender<Event>,
}

impl ProblemLog {
    /// Records a host problem. Times are those of `CLOCK_MONOTONIC`.
    fn record_problem(&self, node: Option<&str>, why: &str, span_ns: Range<u64>, details: Value) {
        let mut value = json!({
            "why": why,
            "from_ns": span_ns.start.saturating_sub(self.began_ns),
            "until_ns": span_ns.end.saturating_sub(self.began_ns),
        });
        if let (Some(value), Value::Object(details)) = (value.as_object_mut(), details) {
            value.extend(details);
        }
        let mut event = cluster_event("host", value);
        event.node = node.map(str::to_owned);
        // The recorder is gone when the run is being torn down.
        let _ = self.sink.send(event);
    }

    /// Records a stall, and returns its duration in nanoseconds.
    fn record_stall(&self, node: Option<&str>, gap: Gap) -> u64 {
        let span = gap.from_ns..gap.until_ns;
        if gap.suspended_ns > 0 {
            let more = json!({ "suspended_ns": gap.suspended_ns });
            self.record_problem(node, "suspended", span, more);
        } else {
            self.record_problem(node, "stopped", span, Value::Null);
        }
        gap.until_ns - gap.from_ns + gap.suspended_ns
    }
}

struct MonitorTask {
    nodes: Vec<NodeMonitor>,
    own: Arc<Mutex<HarnessMonitor>>,
    problems: ProblemLog,
    health: HostHealth,
}

impl MonitorTask {
    async fn run_until_stopped(&mut self, mut stopped: oneshot::Receiver<()>) {
        let own = Arc::clone(&self.own);
        let beats = tokio::spawn(cluster::on_each_beat(move || {
            if let Ok(mut own) = own.lock() {
                own.check_stalls_and_disk();
            }
        }));
        // The first poll only learns the counters, so it must precede the workload.
        self.poll_agents().await;
        // The handle stops this loop by dropping the sender.
        while tokio::time::timeout(POLL_EVERY, &mut stopped)
            .await
            .is_err()
        {
            self.poll_agents().await;
        }
        self.poll_agents().await;
        beats.abort();
        if let Ok(mut own) = self.own.lock() {
            own.end_disk_full_period();
            self.health.disk_was_full = own.was_full;
            for period in own.interruptions.since(self.problems.began_ns) {
                (self.health)
                    .record_stall(period.end - period.start, "the connection to Kubernetes");
            }
            if own.longest_ns > 0 {
                self.health.record_stall(own.longest_ns, "the harness");
            }
        }
    }

    async fn poll_agents(&mut self) {
        if let Ok(mut own) = self.own.lock() {
            own.check_interruptions();
        }
        let responses: Vec<_> = self
            .nodes
            .iter()
            .map(|watched| {
                let node = watched.node.clone();
                let after_ns = watched.polled_ns;
                let is_suspended = watched
                    .vm_suspensions()
                    .last()
                    .is_some_and(|last| last.end == u64::MAX);
                tokio::spawn(async move {
                    // Requests would pile up, and slow the guest down when it resumes.
                    if is_suspended {
                        return None;
                    }
                    tokio::time::timeout(RESPONSE_WITHIN, node.vitals(after_ns))
                        .await
                        .ok()
                })
            })
            .collect();
        for (watched, response) in self.nodes.iter_mut().zip(responses) {
            match response.await {
                Ok(Some(Ok(vitals))) => {
                    watched.record_node_metrics(&vitals, &self.problems, &mut self.health)
                }
                Ok(Some(Err(cluster::Error::Closed(_)))) => {
                    watched.record_agent_loss(&self.problems)
                }
                _ => {}
            }
        }
    }
}

/// A node and its counters at the last poll.
struct NodeMonitor {
    node: Node,
    guest: Option<Guest>,
    is_server: bool,
    polled_ns: u64,
    waited_ns: Option<BTreeMap<String, u64>>,
    oom_kills: u64,
}

impl NodeMonitor {
    fn vm_suspensions(&self) -> Vec<Range<u64>> {
        self.guest
            .as_ref()
            .map(Guest::suspensions)
            .unwrap_or_default()
    }

    /// Records the time since the last poll as a stall, because the node's agent is gone.
    fn record_agent_loss(&mut self, problems: &ProblemLog) {
        let now_ns = cluster::clock::monotonic_ns();
        let span = self.polled_ns..now_ns;
        problems.record_problem(Some(self.node.name()), "stopped", span, Value::Null);
        self.polled_ns = now_ns;
    }

    fn record_node_metrics(
        &mut self,
        vitals: &cluster::Vitals,
        problems: &ProblemLog,
        health: &mut HostHealth,
    ) {
        let name = self.node.name();
        health.clocks_within = health.clocks_within.max(self.node.clock_within());
        let span = self.polled_ns..vitals.at_ns;
        let injected = self.vm_suspensions();
        let gaps = vitals.gaps.iter().filter(|gap| gap.until_ns > span.start);
        for gap in gaps.flat_map(|&gap| subtract_suspensions(gap, &injected)) {
            let ns = problems.record_stall(Some(name), gap);
            health.record_stall(ns, name);
        }
        // Waits from before the run do not count.
        let since = |(service, &ns): (&String, &u64)| {
            let before = self.waited_ns.as_ref()?.get(service).copied();
            Some(ns.saturating_sub(before.unwrap_or(0)))
        };
        let overlap = |range: &Range<u64>| {
            range
                .end
                .min(span.end)
                .saturating_sub(range.start.max(span.start))
        };
        let injected_ns: u64 = injected.iter().map(overlap).sum();
        // A thread that was runnable when its guest was suspended has waited throughout.
        let waits = vitals.waited_ns.iter().filter_map(since);
        let waited_ns = waits
            .map(|ns| ns.checked_sub(injected_ns).unwrap_or(ns))
            .max()
            .unwrap_or(0);
        let polled_ns = span.end.saturating_sub(span.start + injected_ns);
        let waited = |percent: u64| waited_ns * 100 > polled_ns * percent;
        if waited(NOTED_PERCENT) {
            let why = if waited(STARVED_PERCENT) {
                "starved"
            } else {
                "waited"
            };
            let last = injected.iter().rfind(|range| overlap(range) > 0);
            let span = last.map_or(span.start, |range| range.end.min(span.end))..span.end;
            problems.record_problem(Some(name), why, span, json!({ "waited_ns": waited_ns }));
        }
        if self.is_server {
            // Waits and polls end at slightly different times.
            health.waited += waited_ns.min(polled_ns);
            health.watched += polled_ns;
        }
        let kills = vitals.oom_kills.unwrap_or(0);
        if kills > self.oom_kills {
            problems.record_problem(Some(name), "out-of-memory", span, Value::Null);
        }
        self.polled_ns = vitals.at_ns;
        self.waited_ns = Some(vitals.waited_ns.clone());
        self.oom_kills = kills;
    }
}

/// The parts of a heartbeat gap that lie outside the sorted, injected VM suspensions. Parts shorter
/// than two heartbeats are dropped.
fn subtract_suspensions(mut gap: Gap, injected: &[Range<u64>]) -> Vec<Gap> {
    let mut parts = Vec::new();
    for range in injected {
        if range.start < gap.until_ns && gap.from_ns < range.end {
            parts.push(Gap {
                until_ns: range.start,
                suspended_ns: 0,
                ..gap
            });
            gap.from_ns = range.end.min(gap.until_ns);
        }
    }
    parts.push(gap);
    let least_ns = 2 * BEAT.as_nanos() as u64;
    parts.retain(|part| part.suspended_ns > 0 || part.until_ns >= part.from_ns + least_ns);
    parts
}

/// Detects stalls of the harness and a full results disk.
struct HarnessMonitor {
    rhythm: Rhythm,
    problems: ProblemLog,
    dir: PathBuf,
    /// The last time at which the disk had free space; `None` unless it is full now.
    full_since_ns: Option<u64>,
    was_full: bool,
    longest_ns: u64,
    interruptions: cluster::Interruptions,
    /// The end of the last interruption that was recorded.
    interrupted_until_ns: u64,
}

impl HarnessMonitor {
    fn check_stalls_and_disk(&mut self) {
        let last_ns = self.rhythm.last_ns();
        self.rhythm.beat();
        for &gap in self.rhythm.gaps_after(last_ns) {
            let ns = self.problems.record_stall(None, gap);
            self.longest_ns = self.longest_ns.max(ns);
        }
        if is_disk_full(&self.dir) {
            self.was_full = true;
            self.full_since_ns.get_or_insert(last_ns);
        } else {
            self.end_disk_full_period();
        }
    }

    /// Records the time in which an agent could not be reached as a stall of the harness: it sent no
    /// request there, and recorded the replies late.
    fn check_interruptions(&mut self) {
        for period in self.interruptions.since(self.interrupted_until_ns) {
            // Every record of a lasting interruption begins at its start. Consecutive pieces would
            // look like the short pauses of a starved host, which make a gap inconclusive.
            let details = json!({ "cause": "the connection to Kubernetes was interrupted" });
            (self.problems).record_problem(None, "stopped", period.clone(), details);
            self.interrupted_until_ns = period.end;
        }
    }

    /// Records the current period with a full disk, if there is one.
    fn end_disk_full_period(&mut self) {
        if let Some(since_ns) = self.full_since_ns.take() {
            let span = since_ns..self.rhythm.last_ns();
            self.problems
                .record_problem(None, "disk-full", span, Value::Null);
        }
    }
}

/// Whether the file system has almost no space for this user. False if that is unknown.
pub(super) fn is_disk_full(dir: &Path) -> bool {
    let Ok(disk) = statvfs(dir) else { return false };
    let free = if geteuid().is_root() {
        disk.blocks_free()
    } else {
        disk.blocks_available()
    };
    // Some file systems report no block counts.
    disk.blocks() > 0 && free * disk.fragment_size() < FREE_BYTES_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_are_recorded_relative_to_the_start_of_the_run() {
        let (sink, mut events) = mpsc::unbounded_channel();
        let problems = ProblemLog {
            began_ns: 1_000,
            sink,
        };
        let gap = Gap {
            from_ns: 500,
            until_ns: 3_000,
            suspended_ns: 0,
        };
        assert_eq!(problems.record_stall(None, gap), 2_500);
        let suspended = Gap {
            suspended_ns: 7,
            ..gap
        };
        assert_eq!(problems.record_stall(Some("n1"), suspended), 2_507);
        let mut next = || events.try_recv().unwrap();
        let stopped = next();
        assert_eq!((stopped.f.as_str(), stopped.node), ("host", None));
        assert_eq!(
            stopped.value,
            json!({ "why": "stopped", "from_ns": 0, "until_ns": 2_000 })
        );
        let suspended = next();
        assert_eq!(suspended.node.as_deref(), Some("n1"));
        assert_eq!(suspended.value["suspended_ns"], 7);
    }

    #[test]
    fn injected_vm_suspensions_are_subtracted_from_stalls() {
        use params::MS;
        let gap = |from: u64, until: u64| Gap {
            from_ns: from * MS,
            until_ns: until * MS,
            suspended_ns: 0,
        };
        let injected = [1000 * MS..5000 * MS, 9000 * MS..u64::MAX];
        let stalls = |from, until| subtract_suspensions(gap(from, until), &injected);
        assert_eq!(stalls(960, 5010), []);
        assert_eq!(stalls(6000, 6100), [gap(6000, 6100)]);
        assert_eq!(stalls(500, 9500), [gap(500, 1000), gap(5000, 9000)]);
    }

    #[test]
    fn root_and_proc_file_systems_are_not_reported_as_full() {
        assert!(!is_disk_full(Path::new("/")) && !is_disk_full(Path::new("/proc")));
    }

    #[test]
    fn summary_names_the_longest_stall_and_the_cpu_wait() {
        let mut health = HostHealth {
            waited: 3,
            watched: 100,
            ..HostHealth::default()
        };
        assert_eq!(
            health.describe(),
            "no stalls; servers waited for CPU 3 % of the time"
        );
        health.record_stall(4_000_000_000, "the harness");
        health.record_stall(1_000_000_000, "n1");
        assert!(
            health
                .describe()
                .starts_with("the harness stalled for 4000 ms at most;")
        );
    }
}
