//! Consensus groups: which one served a request, who votes in each, and when one has no quorum.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Op, Rule, ValueRef};
use rustc_hash::FxHashMap;

use crate::shared::leaders::{View, views};
use crate::shared::spans::Spans;
use crate::shared::topology::Topology;

/// The name of the observer event that follows a response and whose key is the consensus group that
/// handled the request.
pub const SERVED_BY_GROUP: &str = "group";

/// The minimum number of replicas with which a group can elect a new leader by itself.
const SELF_ELECTING_MIN: usize = 3;

/// The consensus groups named in responses to clients.
pub(crate) struct GroupNames<'h> {
    /// The group that was last named for each key.
    by_key: FxHashMap<u32, &'h str>,
    /// The names of all groups.
    pub(crate) names: BTreeSet<&'h str>,
}

impl<'h> GroupNames<'h> {
    pub(crate) fn of(history: &'h History) -> GroupNames<'h> {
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
    pub(crate) fn group_of(&self, op: Op<'h>) -> Option<&'h str> {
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
pub(crate) struct Group<'h> {
    replicas: BTreeSet<&'h str>,
    /// The servers of which a majority is needed, if `status` lists them.
    voters: Option<Vec<&'h str>>,
    leader: Option<&'h str>,
}

/// All groups at one time, by name. The only group of a system without named ones is `None`.
#[derive(Clone, Default)]
pub(crate) struct Groups<'h>(BTreeMap<Option<&'h str>, Group<'h>>);

impl<'h> Groups<'h> {
    /// The groups at each of these ascending times.
    pub(crate) fn snapshots_at(
        history: &'h History,
        times: impl Iterator<Item = u64>,
    ) -> Vec<Groups<'h>> {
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
        if view.is_claim() {
            group.leader = Some(view.node());
        }
    }

    fn live_groups(&self) -> impl Iterator<Item = &Group<'h>> {
        self.0.values().filter(|group| !group.replicas.is_empty())
    }

    pub(crate) fn count(&self) -> usize {
        self.live_groups().count()
    }

    /// The consensus groups that no longer have any replica.
    pub(crate) fn retired_groups(&self) -> Vec<&'h str> {
        let empty = self.0.iter().filter(|(_, group)| group.replicas.is_empty());
        empty.filter_map(|(name, _)| *name).collect()
    }

    /// Whether there are groups, and `status` lists the voters of each.
    pub(crate) fn are_all_voters_known(&self) -> bool {
        self.count() > 0 && self.live_groups().all(|group| group.voters.is_some())
    }

    /// The voters of a system that has a single group, if `status` lists them.
    pub(crate) fn single_group_voters(&self) -> Option<&[&'h str]> {
        let only = self.live_groups().next().filter(|_| self.count() == 1)?;
        only.voters.as_deref()
    }

    /// A topology whose members are the voters of a group. Without a list of voters, these are the
    /// group's replicas, or the leaders of all groups if it has too few.
    pub(crate) fn voter_topology(&self, name: &str, topology: &Topology<'h>) -> Topology<'h> {
        match self.0.get(&Some(name)) {
            Some(group) => self.voter_topology_of(group, topology),
            None => topology.clone(),
        }
    }

    fn voter_topology_of(&self, group: &Group<'h>, topology: &Topology<'h>) -> Topology<'h> {
        let members = match &group.voters {
            Some(voters) => voters.clone(),
            None if group.replicas.len() >= SELF_ELECTING_MIN => {
                group.replicas.iter().copied().collect()
            }
            None => {
                let leaders: BTreeSet<&str> = self.live_groups().filter_map(|g| g.leader).collect();
                leaders.into_iter().collect()
            }
        };
        match members.is_empty() {
            true => topology.clone(),
            false => topology.with_members(members),
        }
    }

    /// Whether the named group lacks a working quorum; with no name, whether any group does.
    pub(crate) fn any_lacks_quorum(&self, name: Option<&str>, topology: &Topology<'h>) -> bool {
        let lacks = |group: &Group<'h>| {
            let voters = self.voter_topology_of(group, topology);
            let can_lead = |node: &&str| voters.is_up(node) && voters.reaches_quorum(node);
            voters.quorum_needs_damaged_members() || !group.replicas.iter().any(can_lead)
        };
        match name.and_then(|name| self.0.get(&Some(name))) {
            Some(group) => lacks(group),
            None => self.live_groups().any(lacks),
        }
    }
}

/// A period in which no fault starts or ends.
pub(crate) struct Period<'h> {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) topology: Topology<'h>,
    /// The groups at the start of the period.
    pub(crate) groups: Groups<'h>,
}

impl<'h> Period<'h> {
    /// The periods of a timeline of topologies. They cover all time.
    pub(crate) fn from_timeline(
        history: &'h History,
        timeline: &[(u64, Topology<'h>)],
    ) -> Vec<Period<'h>> {
        let starts = || timeline.iter().map(|(from, _)| *from);
        let ends = starts().skip(1).chain([u64::MAX]);
        let groups = match history.header.follows(Rule::CONSENSUS_GROUPS) {
            false => vec![Groups::default(); timeline.len()],
            true => Groups::snapshots_at(history, starts()),
        };
        let periods = timeline.iter().zip(ends).zip(groups);
        let period =
            |(((from, topology), to), groups): ((&(u64, Topology<'h>), u64), Groups<'h>)| Period {
                from: *from,
                to,
                topology: match groups.single_group_voters() {
                    Some(voters) => topology.with_members(voters.to_vec()),
                    None => topology.clone(),
                },
                groups,
            };
        periods.map(period).collect()
    }

    pub(crate) fn at<'a>(periods: &'a [Period<'h>], time: u64) -> &'a Period<'h> {
        &periods[periods[1..].partition_point(|period| period.from <= time)]
    }

    pub(crate) fn spans_where(
        periods: &[Period<'h>],
        is_wanted: impl Fn(&Period<'h>) -> bool,
    ) -> Spans {
        let wanted = periods.iter().filter(|period| is_wanted(period));
        wanted.map(|period| (period.from, period.to)).collect()
    }
}
