//! Collects a node's vitals: a heartbeat that is late when the agent could not run, and kernel
//! counters for its services. They show whether the host stalled the node, and are not fault
//! evidence.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::blocking::run_blocking;
use super::service::ServiceTable;
use super::tree::{self, parse_oom_kills};
use crate::error::Refusal;
use crate::lock::lock;
use crate::rhythm::{Rhythm, VIRTUAL_TIME, on_each_beat};
use crate::vitals::Vitals;

/// The interval between two samples of the services, beside those that the controller asks for.
const SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// Sampling may take this share of the time at most, because every case of a sweep polls the servers.
const SAMPLING_SHARE: u64 = 50;
const SAMPLE_AGE_NS_MAX: u64 = 500_000_000;
/// Held while the run queue delays of threads are sampled, with the earliest time of the next sample.
static SAMPLING: Mutex<u64> = Mutex::new(0);

pub(super) struct VitalsCollector {
    services: Arc<ServiceTable>,
    since_ns: u64,
    rhythm: Mutex<Rhythm>,
    can_stall: bool,
    /// The run queue delays by service.
    waits: Arc<Mutex<BTreeMap<String, RunQueueDelays>>>,
    /// The OOM kill count when the agent started.
    oom_kills_before: Option<u64>,
}

impl VitalsCollector {
    pub(super) fn new(services: Arc<ServiceTable>) -> Self {
        let rhythm = Rhythm::default();
        Self {
            services,
            since_ns: rhythm.last_ns(),
            rhythm: Mutex::new(rhythm),
            can_stall: std::env::var_os(VIRTUAL_TIME).is_none(),
            waits: Arc::default(),
            oom_kills_before: read_oom_kill_count(),
        }
    }

    /// Records heartbeats and samples the services periodically, as long as the node can stall.
    pub(super) async fn collect_forever(&self) {
        if !self.can_stall {
            return;
        }
        let sample = async {
            loop {
                tokio::time::sleep(SAMPLE_EVERY).await;
                if let Err(refusal) = self.sample_run_queue_delays().await {
                    eprintln!("agent: {refusal}");
                }
            }
        };
        tokio::join!(on_each_beat(|| lock(&self.rhythm).beat()), sample);
    }

    /// The node's current health counters, with the stalls that ended after `after_ns`.
    pub(super) async fn vitals(&self, after_ns: u64) -> Result<Vitals, Refusal> {
        self.sample_run_queue_delays().await?;
        let (at_ns, gaps) = {
            let mut rhythm = lock(&self.rhythm);
            rhythm.beat();
            (rhythm.last_ns(), rhythm.gaps_after(after_ns).to_vec())
        };
        let waits = lock(&self.waits);
        let waited = waits
            .iter()
            .map(|(name, waits)| (name.clone(), waits.longest_ns));
        let oom_kills = read_oom_kill_count().zip(self.oom_kills_before);
        Ok(Vitals {
            since_ns: self.since_ns,
            at_ns,
            gaps: if self.can_stall { gaps } else { Vec::new() },
            waited_ns: waited.collect(),
            oom_kills: oom_kills.map(|(now, before)| now.saturating_sub(before)),
        })
    }

    async fn sample_run_queue_delays(&self) -> Result<(), Refusal> {
        if SAMPLING
            .try_lock()
            .is_ok_and(|due_ns| crate::clock::monotonic_ns() < *due_ns)
        {
            return Ok(());
        }
        let (services, waits) = (Arc::clone(&self.services), Arc::clone(&self.waits));
        run_blocking(move || {
            // Samples that were added out of order would count waits twice.
            let mut due_ns = lock(&SAMPLING);
            let began_ns = crate::clock::monotonic_ns();
            if began_ns < *due_ns {
                return Ok(());
            }
            for (name, service) in services.started_services() {
                let processes = service.live_processes()?;
                let threads = processes
                    .iter()
                    .flat_map(|process| tree::thread_run_queue_delays_ns(process.pid));
                let threads = threads.collect();
                lock(&waits).entry(name).or_default().record_sample(threads);
            }
            let took_ns = crate::clock::monotonic_ns() - began_ns;
            *due_ns = began_ns + (SAMPLING_SHARE * took_ns).min(SAMPLE_AGE_NS_MAX);
            Ok(())
        })
        .await
    }
}

/// How long the threads of one service have waited for a CPU.
#[derive(Debug, Default)]
struct RunQueueDelays {
    /// The longest delay of any thread in each sampling interval, summed over all intervals. Many
    /// threads with short delays indicate a busy service, not a starved one.
    longest_ns: u64,
    /// The total delay of each thread at the last sample.
    threads: HashMap<i32, u64>,
}

impl RunQueueDelays {
    fn record_sample(&mut self, threads: HashMap<i32, u64>) {
        let since_last_sample = threads.iter().map(|(thread, &waited_ns)| {
            // A total that has decreased belongs to a new thread with a reused id.
            let known_ns = self
                .threads
                .get(thread)
                .filter(|&&known| known <= waited_ns);
            waited_ns - known_ns.copied().unwrap_or(0)
        });
        self.longest_ns += since_last_sample.max().unwrap_or(0);
        self.threads = threads;
    }
}

/// The number of OOM kills in this cgroup or, if that cannot be read, on this host.
fn read_oom_kill_count() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = groups.lines().find_map(|line| line.strip_prefix("0::"));
    let events = group.map(|group| format!("/sys/fs/cgroup{group}/memory.events"));
    events
        .and_then(|events| parse_oom_kills(&fs::read_to_string(events).ok()?))
        .or_else(|| parse_oom_kills(&fs::read_to_string("/proc/vmstat").ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sample_adds_only_the_longest_thread_delay() {
        let mut waits = RunQueueDelays::default();
        waits.record_sample(HashMap::from([(7, 10), (8, 5)]));
        waits.record_sample(HashMap::from([(7, 12), (8, 6)]));
        assert_eq!(waits.longest_ns, 12);
        // Thread 7 has exited, and the id 8 was reused.
        waits.record_sample(HashMap::from([(8, 3)]));
        assert_eq!(waits.longest_ns, 15);
    }

    #[test]
    fn oom_kill_counters_are_parsed() {
        let events = "low 0\nhigh 0\nmax 12\noom 3\noom_kill 2\noom_group_kill 0\n";
        assert_eq!(parse_oom_kills(events), Some(2));
        assert_eq!(parse_oom_kills("nr_free_pages 1\n"), None);
        assert!(
            read_oom_kill_count().is_some(),
            "every kernel since 4.13 counts them"
        );
    }
}
