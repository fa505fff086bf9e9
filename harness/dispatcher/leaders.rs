//! The current leader of each consensus group, for targets, triggers and recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nemeses::ConsensusGroup;
use serde_json::Value;

/// The leader views by consensus group. A system with a single leader has one unnamed group.
type Groups = BTreeMap<Option<String>, GroupViews>;

/// Each server's latest view of the leader.
#[derive(Debug, Clone, Default)]
pub struct LeaderTracker(Arc<Mutex<Groups>>);

#[derive(Debug, Default)]
struct GroupViews {
    /// The leader and term that each replica last reported.
    by_node: BTreeMap<String, Option<(String, u64)>>,
    /// The followers whose loss would cost each replica most, if it leads.
    needed_by_node: BTreeMap<String, Vec<String>>,
    /// The most recent leader. Not every system has one.
    last: Option<String>,
    /// Whether the latest write was served, and no fault has begun or ended since. A system may
    /// have a leader only while requests arrive.
    is_serving: bool,
}

impl GroupViews {
    /// The leader that most replicas name; the higher term breaks a tie.
    fn leader(&self) -> Option<String> {
        let mut votes: BTreeMap<&str, (usize, u64)> = BTreeMap::new();
        for (leader, term) in self.by_node.values().flatten() {
            let vote = votes.entry(leader).or_default();
            *vote = (vote.0 + 1, vote.1.max(*term));
        }
        let (leader, _) = votes.into_iter().max_by_key(|&(_, vote)| vote)?;
        Some(leader.to_owned())
    }

    /// Whether the group has had a leader and still exists.
    fn expects_leader(&self) -> bool {
        self.last.is_some() && !self.by_node.is_empty()
    }
}

/// The followers whose loss costs this server most, by its status.
fn needed_followers(leader: &str, status: &Value) -> Vec<String> {
    // Each follower's share of the weight in its set of a hierarchical quorum, in thousandths.
    let mut shares = BTreeMap::new();
    let sets = status["weights"].as_array().into_iter().flatten();
    for set in sets.filter_map(Value::as_object) {
        let total: u64 = set.values().filter_map(Value::as_u64).sum();
        for (node, weight) in set.iter().filter(|(node, _)| *node != leader) {
            shares.insert(
                node,
                weight.as_u64().unwrap_or(0).saturating_mul(1000) / total.max(1),
            );
        }
    }
    if let Some(&most) = shares.values().max() {
        shares.retain(|_, share| *share == most);
        return shares.into_keys().cloned().collect();
    }
    let listed = status["synchronous"]
        .as_array()
        .or(status["voters"].as_array());
    let names = listed.into_iter().flatten().filter_map(Value::as_str);
    names.map(str::to_owned).collect()
}

impl LeaderTracker {
    fn lock(&self) -> MutexGuard<'_, Groups> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The leader of the only group, or of the first one by name.
    pub fn leader(&self) -> Option<String> {
        self.lock()
            .values()
            .find(|group| group.expects_leader())?
            .leader()
    }

    /// The followers whose loss costs the leader of the only group most.
    pub fn needed_followers(&self) -> Vec<String> {
        let groups = self.lock();
        let needed = groups
            .get(&None)
            .and_then(|group| group.needed_by_node.get(&group.leader()?));
        needed.cloned().unwrap_or_default()
    }

    /// The leader and replicas of each named consensus group.
    pub fn groups(&self) -> BTreeMap<String, ConsensusGroup> {
        let groups = self.lock();
        let named = groups.iter().filter_map(|(name, views)| {
            let group = ConsensusGroup {
                leader: views.leader(),
                replicas: views.by_node.keys().cloned().collect(),
            };
            Some((name.clone()?, group))
        });
        named.collect()
    }

    /// Whether a consensus group has lost its leader, or its leader is one of the `down` nodes.
    /// A group that serves writes needs none.
    pub fn lacks_leader(&self, down: &[String]) -> bool {
        let groups = self.lock();
        groups.values().any(|group| {
            group.expects_leader()
                && !(group.is_serving && groups.len() == 1)
                && group.leader().is_none_or(|leader| down.contains(&leader))
        })
    }

    /// Notes whether the system serves writes. That says nothing about one of several groups.
    pub fn set_serving(&self, is_serving: bool) {
        if let Some(mut only) = self.lock().first_entry() {
            only.get_mut().is_serving = is_serving;
        }
    }

    /// Whether two nodes claim to lead one group, with no terms to order them.
    pub fn has_rival_leaders(&self) -> bool {
        self.lock().values().any(|group| {
            let mut terms = BTreeSet::new();
            let mut views = group.by_node.iter();
            views.any(|(node, view)| {
                view.as_ref()
                    .is_some_and(|(leader, term)| leader == node && !terms.insert(term))
            })
        })
    }

    /// Applies the value of a `leader` event, and returns the group's leader if it changed.
    pub fn update_view(&self, node: &str, group: Option<&str>, value: &Value) -> Option<String> {
        let mut groups = self.lock();
        let views = groups.entry(group.map(str::to_owned)).or_default();
        if value["replica"].as_bool() == Some(false) {
            views.by_node.remove(node);
        } else {
            let term = value["term"].as_u64().unwrap_or(0);
            let named = value["leader"]
                .as_str()
                .map(|leader| (leader.to_owned(), term));
            views.by_node.insert(node.to_owned(), named);
            views
                .needed_by_node
                .insert(node.to_owned(), needed_followers(node, value));
        }
        let leader = views.leader()?;
        let previous = views.last.replace(leader.clone())?;
        (previous != leader).then_some(leader)
    }

    /// Whether any server has ever reported a leader.
    pub fn has_ever_had_leader(&self) -> bool {
        self.lock().values().any(|group| group.last.is_some())
    }
}
