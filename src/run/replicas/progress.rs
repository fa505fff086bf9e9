//! Tells a replica that advances from one that repeats itself, as in a loop of snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use cluster::Node;
use history::Event;
use regex::bytes::Regex;
use systems::System;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::ReplicaState;
use crate::run::logs::follow::follow;

/// When a replica last advanced. Failed reads do not affect it.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) advanced_ns: u64,
    digests: BTreeSet<u64>,
    latest: Option<u64>,
    highest: Option<u64>,
    /// How often its position has fallen.
    setbacks: u32,
}

impl Progress {
    /// A replica may discard its data once to load a snapshot, so any new answer is progress. After a
    /// second setback, only a new highest position is.
    pub(super) fn observe(&mut self, answer: &ReplicaState, now_ns: u64) {
        let position = answer.position;
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let is_new = self
            .digests
            .insert(hasher.hash_one((position, &answer.state)));
        self.setbacks += u32::from(position < self.latest);
        if position > self.highest || is_new && self.setbacks < 2 {
            self.advanced_ns = now_ns;
        }
        self.latest = position;
        self.highest = position.max(self.highest);
    }
}

/// Counts the milestones that servers log from now on.
pub(super) struct MilestoneCounter {
    system: Arc<System>,
    matches: mpsc::UnboundedReceiver<Event>,
    by_node: BTreeMap<String, BTreeMap<String, u64>>,
    _followers: JoinSet<Result<(), cluster::Error>>,
}

impl MilestoneCounter {
    pub(super) fn start(system: Arc<System>, nodes: Vec<Node>) -> MilestoneCounter {
        let patterns = system.milestones().values();
        let patterns = Vec::from_iter(patterns.filter_map(|it| Regex::new(it).ok()));
        let (sink, matches) = mpsc::unbounded_channel();
        let followers = (nodes.into_iter().filter(|_| !patterns.is_empty()))
            .map(|node| follow(node, system.clone(), patterns.clone(), sink.clone()));
        MilestoneCounter {
            _followers: followers.collect(),
            by_node: BTreeMap::new(),
            system,
            matches,
        }
    }

    /// How often a server has at least logged each milestone.
    pub(super) fn counts(&mut self, node: &str) -> BTreeMap<String, u64> {
        while let Ok(Event { node, value, .. }) = self.matches.try_recv() {
            let counts = self.by_node.entry(node.unwrap_or_default()).or_default();
            let mut milestones = self.system.milestones().iter();
            if let Some((name, _)) = milestones.find(|(_, it)| value["pattern"] == it.as_str()) {
                *counts.entry(name.clone()).or_default() += 1;
            }
        }
        self.by_node.get(node).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn starting_over_is_progress_only_once() {
        let last_advance = |positions: &[u64]| {
            let mut progress = Progress::default();
            for (time, position) in (0..).zip(positions) {
                let answer = ReplicaState::parse(json!({"position": position, "state": {}}));
                progress.observe(&answer.unwrap().unwrap(), time);
            }
            progress.advanced_ns
        };
        assert_eq!(last_advance(&[9, 0, 9, 0, 9]), 1);
        assert_eq!(last_advance(&[9, 0, 3, 5, 7]), 4);
        assert_eq!(last_advance(&[9, 1, 7, 2, 8]), 2);
        assert_eq!(last_advance(&[7, 0, 8, 0, 9]), 4);
    }
}
