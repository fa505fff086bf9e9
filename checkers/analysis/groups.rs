//! Consensus groups: which one served a request, and who votes in each.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Op, ValueRef};
use rustc_hash::FxHashMap;

use crate::leaders::{View, views};

/// The name of the observer event that follows a response and whose key is the consensus group that
/// handled the request.
pub const SERVED_BY_GROUP: &str = "group";

/// The minimum number of replicas with which a group can elect a new leader by itself.
const SELF_ELECTING_MIN: usize = 3;

/// The consensus groups named in responses to clients.
pub struct GroupNames<'h> {
    /// The group that was last named for each key.
    by_key: FxHashMap<u32, &'h str>,
    /// The names of all groups.
    pub names: BTreeSet<&'h str>,
}

impl<'h> GroupNames<'h> {
    pub fn of(history: &'h History) -> GroupNames<'h> {
        let (mut by_key, mut names) = (FxHashMap::default(), BTreeSet::new());
        if history.functions().any(|f| f == SERVED_BY_GROUP) {
            for (op, group) in history
                .ops()
                .filter_map(|op| Some((op, group_in_reply(op)?)))
            {
                by_key.extend(op.invoke.key_id().map(|key| (key, group)));
                names.insert(group);
            }
        }
        GroupNames { by_key, names }
    }

    /// The consensus group named in the operation's response, or else the last one for its key.
    pub fn group_of(&self, op: Op<'h>) -> Option<&'h str> {
        if self.names.is_empty() {
            return None;
        }
        group_in_reply(op).or_else(|| self.by_key.get(&op.invoke.key_id()?).copied())
    }
}

fn group_in_reply(op: Op<'_>) -> Option<&str> {
    let (history, next) = (op.invoke.history(), op.completion?.index() + 1);
    let event = (next < history.len()).then(|| history.event(next))?;
    let key = event.key()?.as_str();
    key.filter(|_| event.is_observer() && event.f() == SERVED_BY_GROUP)
}

/// What the servers have reported about one group.
#[derive(Clone, Default)]
pub struct Group<'h> {
    pub replicas: BTreeSet<&'h str>,
    /// The servers of which a majority is needed, if `status` lists them.
    pub voters: Option<Vec<&'h str>>,
    /// The sets of a hierarchical quorum, if `status` lists them.
    pub weights: Vec<quorum::Weights<'h>>,
    leader: Option<&'h str>,
}

/// All groups at one time, by name. The only group of a system without named ones is `None`.
#[derive(Clone, Default)]
pub struct Groups<'h>(BTreeMap<Option<&'h str>, Group<'h>>);

impl<'h> Groups<'h> {
    /// The groups at each of these ascending times.
    pub fn snapshots_at(history: &'h History, times: impl Iterator<Item = u64>) -> Vec<Groups<'h>> {
        let mut views = views(history).peekable();
        let mut groups = Groups::default();
        let snapshot = |time: u64| {
            while let Some(view) = views.next_if(|view| view.asked <= time) {
                groups.record_status(&view);
            }
            groups.clone()
        };
        times.map(snapshot).collect()
    }

    fn record_status(&mut self, view: &View<'h>) {
        let value = view.event.value();
        let name = view.event.key().and_then(ValueRef::as_str);
        let voters = value.get("voters").and_then(ValueRef::as_list);
        if view.is_silent() || name.is_none() && voters.is_none() {
            return;
        }
        let group = self.0.entry(name).or_default();
        if view.has_left_group() {
            group.replicas.remove(view.node());
            return;
        }
        group.replicas.insert(view.node());
        if let Some(voters) = voters {
            group.voters = Some(voters.filter_map(ValueRef::as_str).collect());
        }
        if let Some(sets) = value.get("weights").and_then(ValueRef::as_list) {
            let weighted = |(node, weight): (&'h str, ValueRef<'h>)| Some((node, weight.as_u64()?));
            let sets = sets.filter_map(ValueRef::as_map);
            group.weights = sets.map(|set| set.filter_map(weighted).collect()).collect();
        }
        if view.is_claim() {
            group.leader = Some(view.node());
        }
    }

    pub fn live_groups(&self) -> impl Iterator<Item = &Group<'h>> {
        self.0.values().filter(|group| !group.replicas.is_empty())
    }

    pub fn count(&self) -> usize {
        self.live_groups().count()
    }

    /// The consensus groups that no longer have any replica.
    pub fn retired_groups(&self) -> Vec<&'h str> {
        let empty = self.0.iter().filter(|(_, group)| group.replicas.is_empty());
        empty.filter_map(|(name, _)| *name).collect()
    }

    /// Whether there are groups, and `status` lists the voters of each.
    pub fn are_all_voters_known(&self) -> bool {
        self.count() > 0 && self.live_groups().all(|group| group.voters.is_some())
    }

    /// The voters of a system that has a single group, if `status` lists them.
    pub fn single_group_voters(&self) -> Option<&[&'h str]> {
        let only = self.live_groups().next().filter(|_| self.count() == 1)?;
        only.voters.as_deref()
    }

    pub fn get(&self, name: Option<&str>) -> Option<&Group<'h>> {
        self.0.iter().find(|it| *it.0 == name).map(|it| it.1)
    }

    /// The voters of a group. Without a list in `status`, these are taken to be its replicas, or the
    /// leaders of all groups if it has too few.
    pub fn voters_of(&self, group: &Group<'h>) -> Vec<&'h str> {
        match &group.voters {
            Some(voters) => voters.clone(),
            None if group.replicas.len() >= SELF_ELECTING_MIN => {
                group.replicas.iter().copied().collect()
            }
            None => {
                let leaders: BTreeSet<&str> = self.live_groups().filter_map(|g| g.leader).collect();
                leaders.into_iter().collect()
            }
        }
    }
}
