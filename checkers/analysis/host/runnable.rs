//! The time in which the host let the nodes run.
//!
//! A stall explains its own length and, if it may depose a leader, one recovery. A wait for the CPU
//! explains only its own length, so a process that sleeps loses no time on a busy host.

use std::collections::BTreeMap;

use history::History;

use super::{AFTERMATH, CpuWait, DISRUPTIVE_STALL, HostTimeline};
use crate::host_problems::problems;
use crate::spans::{Spans, complement, covered_ns, join, within};

pub struct RunnableTime {
    /// The time outside stalls and the recovery from them.
    pub running: Spans,
    /// The part of `running` in which no node was starved.
    pub prompt: Spans,
    /// The stalls in which nothing ran at all.
    pub full_stalls: Spans,
    /// The host's problems, with a remedy.
    pub description: String,
    waits: Vec<CpuWait>,
}

impl RunnableTime {
    pub fn of(history: &History) -> RunnableTime {
        let timeline = HostTimeline::of(history);
        // Brief stalls of the controller alone delay requests, but depose no leader.
        let of_nodes = problems(history).filter(|it| it.why == "stopped" && it.node.is_some());
        let mut disruptions = join(of_nodes.map(|it| it.span()).collect());
        disruptions.retain(|(from, to)| to - from >= DISRUPTIVE_STALL);
        let suspended = problems(history).filter(|it| it.why == "suspended");
        disruptions.extend(suspended.map(|it| it.span()));
        disruptions.extend(timeline.full_stalls.iter().chain(&timeline.replaced));
        let mut lost: Spans = disruptions
            .iter()
            .map(|&(from, to)| (from, to.saturating_add(AFTERMATH)))
            .collect();
        lost.extend(&timeline.stopped);
        lost.extend(timeline.broken.map(|(from, _)| (from, u64::MAX)));
        let starved = problems(history).filter(|problem| problem.why == "starved");
        RunnableTime {
            description: timeline.describe(),
            full_stalls: timeline.full_stalls,
            running: complement(&join(lost.clone())),
            prompt: complement(&join([lost, timeline.starved].concat())),
            waits: starved.map(CpuWait::of).chain(timeline.waits).collect(),
        }
    }

    /// How long the most delayed node could run in `from..to`, in nanoseconds.
    pub fn between(&self, from: u64, to: u64) -> u64 {
        self.time_in(&self.running, from, to)
    }

    /// Like [`between`](Self::between), for requests that time out. A starved node may miss every
    /// deadline, so none of that time counts.
    pub fn unstarved_between(&self, from: u64, to: u64) -> u64 {
        self.time_in(&self.prompt, from, to)
    }

    fn time_in(&self, spans: &Spans, from: u64, to: u64) -> u64 {
        let spans = Spans::from_iter(within(spans, from, to.max(from)));
        covered_ns(&spans, 0, u64::MAX)
            .saturating_sub(self.waits_in(&spans).into_values().max().unwrap_or(0))
    }

    /// For each node, how long it may have waited for a CPU within these spans.
    pub fn waits_in(&self, spans: &Spans) -> BTreeMap<&str, u64> {
        let mut by_node: BTreeMap<&str, u64> = BTreeMap::new();
        for wait in &self.waits {
            let overlap = covered_ns(spans, wait.from, wait.until);
            if overlap > 0 {
                let total = by_node.entry(&wait.node).or_default();
                *total = total.saturating_add(wait.waited.min(overlap));
            }
        }
        by_node
    }
}
