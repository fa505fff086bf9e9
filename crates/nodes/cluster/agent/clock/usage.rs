//! Tracks how a service uses its clocks during a clock fault. Does no I/O.
//!
//! A program that is executed and exits between two samples is never patched, and reads the true
//! time. It is detected by its page faults, which the kernel adds to its parent's `cminflt`: those
//! that no sampled child accounts for belong to children that were never seen.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::ClockUsage;

/// The number of page faults that a child is assumed to incur between its last sample and its exit.
const EXIT_FAULTS: i64 = 30;

/// A process id and its start time.
pub(crate) type ProcessId = (i32, u64);

/// The clock reads counted in one parameter page, which forked processes share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reads {
    pub page: u64,
    pub wall: u64,
    pub all: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct UsageSample {
    pub id: ProcessId,
    pub parent: i32,
    pub command: String,
    pub own_faults: i64,
    /// The page faults of the process's reaped children.
    pub child_faults: i64,
    /// Whether the process was forked without `exec`, and so inherited the patch.
    pub is_fork: bool,
    /// The clock read counters; `None` if the process is not patched.
    pub reads: Option<Reads>,
}

#[derive(Debug, Clone)]
struct Process {
    last: UsageSample,
    /// The part of `child_faults` that predates the clock fault or comes from sampled children.
    explained_faults: i64,
    has_forked_workers: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct UsageTracker {
    processes: BTreeMap<ProcessId, Process>,
    living: BTreeSet<ProcessId>,
    pages: BTreeMap<u64, Reads>,
    saw_exec: bool,
}

impl UsageTracker {
    /// Records one round of samples, which must cover every live process.
    pub(crate) fn record_samples(&mut self, samples: Vec<UsageSample>) {
        let is_first = self.processes.is_empty();
        let earlier = std::mem::replace(&mut self.living, samples.iter().map(|s| s.id).collect());
        for sample in samples {
            self.saw_exec |= sample.reads.is_none() && !sample.is_fork;
            self.pages
                .extend(sample.reads.map(|reads| (reads.page, reads)));
            let process = self.processes.entry(sample.id).or_insert_with(|| Process {
                explained_faults: if is_first { sample.child_faults } else { 0 },
                has_forked_workers: false,
                last: sample.clone(),
            });
            process.last = sample;
        }
        for id in earlier {
            let child = self.processes[&id].last.clone();
            let mut parents = self
                .processes
                .range_mut((child.parent, 0)..=(child.parent, id.1));
            let Some((_, parent)) = parents.next_back() else {
                continue;
            };
            if self.living.contains(&id) {
                // Two samples, because every child is a fork just before it calls `exec`.
                parent.has_forked_workers |= child.is_fork;
            } else {
                parent.explained_faults += child.own_faults + child.child_faults + EXIT_FAULTS;
            }
        }
    }

    pub(crate) fn usage(&self) -> ClockUsage {
        // The unseen children of a server with forked workers are taken for more of them.
        let missed = self.processes.values().filter(|process| {
            process.last.child_faults > process.explained_faults
                && (self.saw_exec || !process.has_forked_workers)
        });
        ClockUsage {
            wall_reads: self.pages.values().map(|reads| reads.wall).sum(),
            all_reads: self.pages.values().map(|reads| reads.all).sum(),
            parents_of_missed: missed.map(|process| process.last.command.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server_sample(child_faults: i64) -> UsageSample {
        UsageSample {
            id: (10, 1),
            parent: 1,
            command: "server".to_owned(),
            own_faults: 900,
            child_faults,
            is_fork: false,
            reads: Some(Reads {
                page: 4096,
                wall: 7,
                all: 9,
            }),
        }
    }

    fn child_sample(is_fork: bool) -> UsageSample {
        UsageSample {
            id: (11, 2),
            parent: 10,
            own_faults: 100,
            is_fork,
            ..server_sample(0)
        }
    }

    fn usage_after_rounds(rounds: Vec<Vec<UsageSample>>) -> ClockUsage {
        let mut tracker = UsageTracker::default();
        for samples in rounds {
            tracker.record_samples(samples);
        }
        tracker.usage()
    }

    #[test]
    fn only_unsampled_children_are_reported_as_missed() {
        let missed = |rounds| usage_after_rounds(rounds).parents_of_missed.len();
        assert_eq!(
            missed(vec![vec![server_sample(500)], vec![server_sample(500)]]),
            0
        );
        assert_eq!(
            missed(vec![vec![server_sample(500)], vec![server_sample(590)]]),
            1
        );
        let sampled = |after| {
            let during = vec![server_sample(0), child_sample(false)];
            vec![vec![server_sample(0)], during, vec![server_sample(after)]]
        };
        assert_eq!((missed(sampled(105)), missed(sampled(195))), (0, 1));
    }

    #[test]
    fn forked_workers_share_their_counters_and_are_not_missed() {
        let seen = usage_after_rounds(
            [0, 400]
                .map(|n| vec![server_sample(n), child_sample(true)])
                .to_vec(),
        );
        assert_eq!((seen.wall_reads, seen.all_reads), (7, 9));
        assert!(seen.parents_of_missed.is_empty());
    }
}
