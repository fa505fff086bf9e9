//! Collects a node's vitals: a heartbeat that is late when the agent could not run, and kernel
//! counters for its services. They show whether the host stalled the node, and are not fault
//! evidence.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::sync::{Arc, Mutex};

use super::blocking::blocking;
use super::service::Services;
use super::tree::{self, count_oom_kills};
use crate::error::Refusal;
use crate::lock::lock;
use crate::rhythm::{BEAT, Rhythm};
use crate::vitals::Vitals;

/// How many beats there are between two looks at the services.
const BEATS_A_LOOK: u32 = 100;

/// Held while the waits of threads are sampled.
static SAMPLING: Mutex<()> = Mutex::new(());

/// What an agent knows of how its node could run.
pub(super) struct Pulse {
    services: Arc<Services>,
    since_ns: u64,
    rhythm: Mutex<Rhythm>,
    /// By service.
    waits: Arc<Mutex<BTreeMap<String, Waits>>>,
    /// What the kernel had counted when the agent began.
    oom_kills_before: Option<u64>,
}

impl Pulse {
    pub(super) fn new(services: Arc<Services>) -> Self {
        let rhythm = Rhythm::default();
        Self {
            services,
            since_ns: rhythm.last_ns(),
            rhythm: Mutex::new(rhythm),
            waits: Arc::default(),
            oom_kills_before: oom_kills(),
        }
    }

    /// Beats. Never returns.
    pub(super) async fn keep(&self) {
        loop {
            for _ in 0..BEATS_A_LOOK {
                tokio::time::sleep(BEAT).await;
                lock(&self.rhythm).beat();
            }
            if let Err(refusal) = self.look().await {
                eprintln!("agent: {refusal}");
            }
        }
    }

    /// What is known by now, with those gaps that ended after this time.
    pub(super) async fn vitals(&self, after_ns: u64) -> Result<Vitals, Refusal> {
        self.look().await?;
        let (at_ns, gaps) = {
            let mut rhythm = lock(&self.rhythm);
            rhythm.beat();
            (rhythm.last_ns(), rhythm.gaps_after(after_ns).to_vec())
        };
        let waits = lock(&self.waits);
        let waited = waits
            .iter()
            .map(|(name, waits)| (name.clone(), waits.longest_ns));
        let oom_kills = oom_kills().zip(self.oom_kills_before);
        Ok(Vitals {
            since_ns: self.since_ns,
            at_ns,
            gaps,
            waited_ns: waited.collect(),
            oom_kills: oom_kills.map(|(now, before)| now.saturating_sub(before)),
        })
    }

    /// Looks how long the threads of all services have waited.
    async fn look(&self) -> Result<(), Refusal> {
        let (services, waits) = (Arc::clone(&self.services), Arc::clone(&self.waits));
        blocking(move || {
            // Samples that were added out of order would count waits twice.
            let _sampling = lock(&SAMPLING);
            for (name, service) in services.started() {
                let processes = service.look()?;
                let threads = processes
                    .iter()
                    .flat_map(|process| tree::threads_waited_ns(process.pid));
                let threads = threads.collect();
                lock(&waits).entry(name).or_default().add(threads);
            }
            Ok(())
        })
        .await
    }
}

/// How long the threads of one service have waited for a processor.
#[derive(Debug, Default)]
struct Waits {
    /// The longest wait of a single thread between two looks, summed over all looks. Many threads
    /// that wait a little, each for its turn, are a busy service and not one that cannot run.
    longest_ns: u64,
    /// By thread, as it was last seen.
    threads: HashMap<i32, u64>,
}

impl Waits {
    fn add(&mut self, threads: HashMap<i32, u64>) {
        let since_last_look = threads.iter().map(|(thread, &waited_ns)| {
            // A thread that has waited less than before is another one under the same number.
            let known_ns = self
                .threads
                .get(thread)
                .filter(|&&known| known <= waited_ns);
            waited_ns - known_ns.copied().unwrap_or(0)
        });
        self.longest_ns += since_last_look.max().unwrap_or(0);
        self.threads = threads;
    }
}

/// How many processes the kernel has killed for want of memory, in this control group or, where
/// that cannot be read, on this machine.
fn oom_kills() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = groups.lines().find_map(|line| line.strip_prefix("0::"));
    let events = group.map(|group| format!("/sys/fs/cgroup{group}/memory.events"));
    events
        .and_then(|events| count_oom_kills(&fs::read_to_string(events).ok()?))
        .or_else(|| count_oom_kills(&fs::read_to_string("/proc/vmstat").ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_only_grow_by_that_of_one_thread() {
        let mut waits = Waits::default();
        waits.add(HashMap::from([(7, 10), (8, 5)]));
        waits.add(HashMap::from([(7, 12), (8, 6)]));
        assert_eq!(waits.longest_ns, 12);
        // 7 is gone, and 8 is another thread.
        waits.add(HashMap::from([(8, 3)]));
        assert_eq!(waits.longest_ns, 15);
    }

    #[test]
    fn the_kernels_counters_are_read() {
        let events = "low 0\nhigh 0\nmax 12\noom 3\noom_kill 2\noom_group_kill 0\n";
        assert_eq!(count_oom_kills(events), Some(2));
        assert_eq!(count_oom_kills("nr_free_pages 1\n"), None);
        assert!(oom_kills().is_some(), "every kernel since 4.13 counts them");
    }
}
