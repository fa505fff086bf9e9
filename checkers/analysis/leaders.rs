//! Reconstructs the sequence of leaders from status observations.
//!
//! Checkers, report headlines and charts all use [`Leaders`]. An observation is dated by its
//! request, not its response. A leader change requires a newer term or a majority of all polled
//! members, because a deposed leader or a node that was paused may report the old leader
//! indefinitely.
//!
//! The key of an observation names its consensus group. Leaders and terms of different groups are
//! unrelated.

use std::collections::BTreeMap;

use history::{EventRef, History, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::damaged_nodes::DamagedNodes;
use crate::faults::Fault;
use crate::fields::bool_field;
use crate::membership::{Membership, servers};
use crate::spans::Spans;
use verdict::ident::{Ident, integer};
use verdict::words;

/// How many polling intervals a status response stays valid.
const VALIDITY_INTERVALS: u64 = 5;
/// A status response stays valid for at least this long.
const VALIDITY_MIN_NS: u64 = 1_000_000_000;

/// The prefix of a `leader` event's error when the node returned a malformed status.
pub const MALFORMED_STATUS: &str = "`status` is not understood";

/// One node's report of the current leader.
pub struct View<'h> {
    /// The status response.
    pub event: EventRef<'h>,
    /// When the status was requested, in ns. The report was true at some time between then and the
    /// response.
    pub asked: u64,
    /// The leader; `None` if the node knew none or did not respond.
    pub leader: Option<Ident>,
    /// The term, if the node reported one.
    pub term: Option<i128>,
    /// The term of the node's last applied entry, if it reports only that. The leader that it names
    /// may belong to a later term.
    pub applied_term: Option<i128>,
}

impl<'h> View<'h> {
    pub fn of(event: EventRef<'h>) -> View<'h> {
        let mut view = View {
            event,
            asked: event.time(),
            leader: None,
            term: None,
            applied_term: None,
        };
        // One pass over the fields, because checkers decode every observation several times.
        for (name, value) in event.value().as_map().into_iter().flatten() {
            match name {
                "asked_ns" => view.asked = view.asked.min(value.as_u64().unwrap_or(u64::MAX)),
                "leader" if !value.is_null() && event.error().is_none() => {
                    view.leader = Some(Ident::of(value))
                }
                "term" => view.term = integer(value),
                "applied_term" => view.applied_term = integer(value),
                _ => {}
            }
        }
        view
    }

    /// The polled node; empty if the history does not name it.
    pub fn node(&self) -> &'h str {
        self.event.node().unwrap_or("")
    }

    /// Whether the node was unreachable or did not respond.
    pub fn is_silent(&self) -> bool {
        self.event.error().is_some()
    }

    /// Whether the node responded, and did not say that it is not ready.
    pub fn is_ready(&self) -> bool {
        !self.is_silent() && bool_field(self.event, "ready") != Some(false)
    }

    /// Whether the node reports itself as the leader.
    pub fn is_claim(&self) -> bool {
        let named = self.event.value().get("leader").and_then(ValueRef::as_str);
        self.leader.is_some() && named.is_some() && named == self.event.node()
    }

    /// The text ` of group NAME` for messages; empty in a system without consensus groups.
    pub fn group_suffix(&self) -> String {
        let group = self.event.key().map(words::value);
        group.map_or_else(String::new, |name| format!(" of group {name}"))
    }

    /// Whether the node no longer has a replica of the group.
    pub fn has_left_group(&self) -> bool {
        bool_field(self.event, "replica") == Some(false)
    }

    /// The reported term, or else the applied term, which is a lower bound on it.
    pub fn known_term(&self) -> Option<i128> {
        self.term.or(self.applied_term)
    }
}

fn request_time(event: EventRef<'_>) -> u64 {
    let asked = event.value().get("asked_ns").and_then(ValueRef::as_u64);
    event.time().min(asked.unwrap_or(u64::MAX))
}

/// All leader reports of a history, in order of request.
pub fn views(history: &History) -> impl Iterator<Item = View<'_>> {
    status_events(history).map(View::of)
}

/// The events of [`views`].
pub fn status_events(history: &History) -> impl Iterator<Item = EventRef<'_>> {
    let seen = history.harness_events();
    let seen = seen.filter(|event| event.is_observer() && event.f() == "leader");
    let mut order: Vec<(u64, usize)> = seen
        .map(|event| (request_time(event), event.index()))
        .collect();
    order.sort_unstable();
    order.into_iter().map(|(_, index)| history.event(index))
}

/// The event indexes of each group's observations, in the order of [`views`].
pub fn status_events_by_group(history: &History) -> BTreeMap<Option<u32>, Vec<usize>> {
    let mut groups: BTreeMap<Option<u32>, Vec<usize>> = BTreeMap::new();
    let mut has_unnamed_group = false;
    for view in views(history) {
        let group = view.event.key_id();
        has_unnamed_group |= group.is_none() && view.leader.is_some();
        groups.entry(group).or_default().push(view.event.index());
    }
    // The observations of a node that has reported no group yet have no key.
    if groups.len() > 1 && !has_unnamed_group {
        groups.remove(&None);
    }
    groups
}

/// Selects the status responses that prove who led in a term.
///
/// A follower may learn a new term before it forgets the old leader, as in MongoDB, so a node's
/// own claim is needed. A report about a node that is not polled is the best evidence available,
/// and counts for the first term in which that node is named.
#[derive(Default)]
pub struct LeaderProofFilter<'h> {
    polled: FxHashSet<&'h str>,
    first_term: FxHashMap<(Option<u32>, Ident), i128>,
}

impl<'h> LeaderProofFilter<'h> {
    /// Whether a status response proves who led its term. Call in the order of [`views`].
    pub fn proves_leader(&mut self, view: &View<'h>) -> bool {
        if self.polled.is_empty() {
            self.polled.extend(servers(view.event.history()));
        }
        self.polled.insert(view.node());
        let (Some(leader), Some(term)) = (&view.leader, view.term) else {
            return false;
        };
        let name = view.event.value().get("leader").and_then(ValueRef::as_str);
        if view.event.node().is_none_or(|node| Some(node) == name) {
            return true;
        }
        let is_polled = name.is_some_and(|name| self.polled.contains(name));
        let key = (view.event.key_id(), leader.clone());
        !is_polled && *self.first_term.entry(key).or_insert(term) == term
    }
}

/// How long a status response stays valid, and the median polling interval of a node, both in ns.
/// The interval is 0 if no node was polled twice.
pub fn sampling(history: &History) -> (u64, u64) {
    let mut last: FxHashMap<(&str, Option<u32>), u64> = FxHashMap::default();
    let mut steps: Vec<u64> = Vec::new();
    for view in views(history) {
        if let Some(before) = last.insert((view.node(), view.event.key_id()), view.asked) {
            steps.push(view.asked - before);
        }
    }
    let middle = steps.len() / 2;
    let median = match steps.len() {
        0 => 0,
        _ => *steps.select_nth_unstable(middle).1,
    };
    let validity = median
        .saturating_mul(VALIDITY_INTERVALS)
        .max(VALIDITY_MIN_NS);
    (validity, median)
}

/// A period in which a node reported itself as leader at every poll.
pub struct Claim<'h> {
    pub first: EventRef<'h>,
    pub last: EventRef<'h>,
    /// When the last response was requested, in ns. The node claimed to lead at least until then.
    pub until: u64,
}

/// The periods in which nodes claimed to lead. A claim ends when the node reports anything else,
/// does not respond, or is not polled before its last response expires.
pub fn claims(history: &History) -> Vec<Claim<'_>> {
    let (validity, _) = sampling(history);
    let mut claims: Vec<Claim<'_>> = Vec::new();
    let mut open: FxHashMap<(&str, Option<u32>), usize> = FxHashMap::default();
    for view in views(history) {
        let who = (view.node(), view.event.key_id());
        if !view.is_claim() {
            open.remove(&who);
            continue;
        }
        let claim = open.get(&who).map(|&at| &mut claims[at]);
        match claim.filter(|claim| view.asked.saturating_sub(claim.last.time()) <= validity) {
            Some(claim) => (claim.last, claim.until) = (view.event, view.asked),
            None => {
                open.insert(who, claims.len());
                claims.push(Claim {
                    first: view.event,
                    last: view.event,
                    until: view.asked,
                });
            }
        }
    }
    claims
}

/// One node's period as leader; one per term, if nodes report terms.
pub struct Leadership<'h> {
    /// The leader.
    pub leader: Ident,
    /// The leader's term, if nodes report one.
    pub term: Option<i128>,
    /// When the node was first observed to lead, in ns.
    pub from: u64,
    /// The status response that established the leadership.
    pub event: EventRef<'h>,
}

impl Leadership<'_> {
    /// The leader's name.
    pub fn name(&self) -> String {
        let leader = self.event.value().get("leader");
        leader.map(words::value).unwrap_or_default()
    }
}

/// An increase of the highest reported term.
pub struct Rise<'h> {
    /// When the new term was first observed, in ns.
    pub at: u64,
    /// The size of the increase; the first observed term counts as one.
    pub by: u64,
    /// The status response that reported the new term.
    pub event: EventRef<'h>,
}

/// The leaders and terms of one consensus group over time.
#[derive(Default)]
pub struct Leaders<'h> {
    /// The leaderships, in order. One lasts until the next.
    pub leaderships: Vec<Leadership<'h>>,
    /// The term increases, in order.
    pub terms: Vec<Rise<'h>>,
    /// The periods, in ns, in which certainly no leader was named by a majority of the polled
    /// members. A node that did not respond may have named any leader.
    pub leaderless: Vec<(u64, u64)>,
    /// The key of the group.
    group: Option<u32>,
    /// The first proven leader of each reported term.
    by_term: FxHashMap<i128, (Ident, EventRef<'h>)>,
    /// The terms with a second proven leader, and when it was first observed, in ns.
    split: FxHashMap<i128, u64>,
}

impl<'h> Leaders<'h> {
    /// The leaders of the only group, or of the first one with the most elections.
    pub fn of(history: &'h History) -> Leaders<'h> {
        let groups = Leaders::per_group(history).into_iter().rev();
        groups
            .max_by_key(|group| group.leaderships.len())
            .unwrap_or_default()
    }

    /// The leaders of each group. There is always at least one entry.
    pub fn per_group(history: &'h History) -> Vec<Leaders<'h>> {
        let groups = status_events_by_group(history);
        if groups.is_empty() {
            return vec![Leaders::default()];
        }
        let membership = Membership::of(history);
        let leaders = groups.into_iter().map(|(group, events)| Leaders {
            group,
            ..Leaders::of_events(history, &membership, &events)
        });
        leaders.collect()
    }

    fn of_events(
        history: &'h History,
        membership: &Membership<'h>,
        events: &[usize],
    ) -> Leaders<'h> {
        let views = || events.iter().map(|&index| View::of(history.event(index)));
        let mut slots: FxHashMap<&str, usize> = FxHashMap::default();
        for view in views() {
            let next = slots.len();
            slots.entry(view.node()).or_insert(next);
        }
        let mut tracker = LeaderTracker {
            statuses: slots.iter().map(|_| NodeStatus::default()).collect(),
            damaged: DamagedNodes::of(history),
            ..LeaderTracker::default()
        };
        let mut departed: Vec<usize> = Vec::new();
        for view in views() {
            let slot = slots[view.node()];
            departed.retain(|&other| other != slot);
            departed.extend(view.has_left_group().then_some(slot));
            let absent = membership
                .absent_at(view.asked)
                .filter_map(|node| slots.get(node).copied())
                .filter(|other| !departed.contains(other));
            tracker.set_absent_members(absent.chain(departed.iter().copied()).collect());
            tracker.record_status(slot, view);
        }
        tracker.finish(history.end())
    }

    /// Whether an observation is about this group.
    pub fn includes(&self, view: &View<'_>) -> bool {
        view.event.key_id() == self.group
    }

    /// The leaderships whose leader differs from the previous one.
    pub fn changes(&self) -> impl Iterator<Item = &Leadership<'h>> {
        let pairs = self.leaderships.windows(2);
        pairs
            .filter(|pair| pair[0].leader != pair[1].leader)
            .map(|pair| &pair[1])
    }

    /// The parts of a fault's duration in which one of its targets led; the whole duration if no
    /// leader is known.
    pub fn periods_led_by_target(&self, fault: &Fault<'_>) -> Spans {
        let (begin, end) = (fault.begin_time(), fault.end_time());
        if self.leaderships.is_empty() {
            return vec![(begin, end)];
        }
        let ends = self
            .leaderships
            .iter()
            .skip(1)
            .map(|next| next.from)
            .chain([u64::MAX]);
        self.leaderships
            .iter()
            .zip(ends)
            .filter(|&(leadership, until)| {
                leadership.from < end && begin < until && fault.involves(&leadership.name())
            })
            .map(|(leadership, until)| (leadership.from.max(begin), until.min(end)))
            .collect()
    }

    /// Whether this term was proven to have two leaders by this time.
    pub fn is_split(&self, term: i128, at: u64) -> bool {
        self.split.get(&term).is_some_and(|&since| since <= at)
    }
}

#[derive(Default)]
struct NodeStatus {
    /// Whether the node responded to its latest poll.
    answered: bool,
    /// The leader and term that the node reported.
    named: Option<(Ident, Option<i128>)>,
    asked: u64,
    /// When the node was first polled in its current run of identical reports.
    since: u64,
}

/// Derives the leaders of one group from its status responses, in order of request.
#[derive(Default)]
struct LeaderTracker<'h> {
    proof: LeaderProofFilter<'h>,
    damaged: DamagedNodes<'h>,
    statuses: Vec<NodeStatus>,
    /// The indices of the nodes that are not members now. Their statuses stay empty.
    absent: Vec<usize>,
    votes: FxHashMap<Ident, usize>,
    term_max: Option<i128>,
    /// The highest term that was reported together with a leader.
    led_term_max: Option<i128>,
    /// When the response that established the newest leader arrived. Polls sent earlier cannot
    /// contradict it.
    settled: u64,
    leaderless_since: Option<u64>,
    found: Leaders<'h>,
}

impl<'h> LeaderTracker<'h> {
    fn set_absent_members(&mut self, absent: Vec<usize>) {
        for &slot in &absent {
            if let Some((named, _)) = std::mem::take(&mut self.statuses[slot]).named
                && let Some(votes) = self.votes.get_mut(&named)
            {
                *votes -= 1;
            }
        }
        self.absent = absent;
    }

    fn member_count(&self) -> usize {
        self.statuses.len() - self.absent.len()
    }

    fn record_status(&mut self, slot: usize, view: View<'h>) {
        self.record_term(&view);
        if !self.absent.contains(&slot) {
            self.update_status(slot, &view);
        }
        self.track_leaderless(&view);
        let is_proof = self.proof.proves_leader(&view);
        let Some(leader) = &view.leader else { return };
        if let Some(term) = view.term.filter(|_| is_proof) {
            let first = self.found.by_term.entry(term);
            let first = first.or_insert_with(|| (leader.clone(), view.event));
            if first.0 != *leader && self.damaged.lost_data_between(first.1, view.event) {
                *first = (leader.clone(), view.event);
            } else if first.0 != *leader {
                self.found.split.entry(term).or_insert(view.asked);
            }
        }
        let current = self.found.leaderships.last();
        let is_other = current.is_none_or(|current| current.leader != *leader);
        let is_newer = view.known_term() > self.led_term_max;
        self.led_term_max = self.led_term_max.max(view.known_term());
        // Only a newer term shows that the same leader was re-elected.
        let is_elected = is_newer && (is_other || view.term.is_some());
        if is_elected || (is_other && self.has_majority_support(leader)) {
            self.start_leadership(view);
        }
    }

    fn record_term(&mut self, view: &View<'h>) {
        let Some(term) = view.known_term().filter(|&term| Some(term) > self.term_max) else {
            return;
        };
        let by = self.term_max.map_or(1, |max| term - max);
        self.found.terms.push(Rise {
            at: view.asked,
            by: u64::try_from(by).unwrap_or(u64::MAX),
            event: view.event,
        });
        self.term_max = Some(term);
    }

    fn update_status(&mut self, slot: usize, view: &View<'h>) {
        let status = &mut self.statuses[slot];
        let named = view.leader.clone().map(|leader| (leader, view.term));
        if status.named != named {
            if let Some((old, _)) = &status.named
                && let Some(votes) = self.votes.get_mut(old)
            {
                *votes -= 1;
            }
            if let Some((new, _)) = &named {
                *self.votes.entry(new.clone()).or_default() += 1;
            }
            status.named = named;
            status.since = view.asked;
        }
        status.asked = view.asked;
        status.answered = !view.is_silent();
    }

    /// Whether a majority of the nodes, polled since the newest leader was established, names this
    /// leader. Exactly half suffices if no node names another, because the rest may be down.
    fn has_majority_support(&self, leader: &Ident) -> bool {
        let names = |status: &&NodeStatus| {
            status
                .named
                .as_ref()
                .is_some_and(|(name, _)| name == leader)
        };
        let backing = self.statuses.iter().filter(names);
        let backing = backing
            .filter(|status| status.asked >= self.settled)
            .count();
        let naming = self.statuses.iter().filter(|status| status.named.is_some());
        let is_undisputed = || naming.count() == backing;
        let members = self.member_count();
        backing * 2 > members || backing * 2 == members && is_undisputed()
    }

    /// Starts a leadership at the earliest poll of the nodes that now name this leader, ignoring
    /// polls from before the previous leader was established.
    fn start_leadership(&mut self, view: View<'h>) {
        let Some(leader) = view.leader else { return };
        let report = Some((leader.clone(), view.term));
        let same = self.statuses.iter().filter(|status| status.named == report);
        let since = same.map(|status| status.since);
        let from = since.filter(|&since| since >= self.settled).min();
        self.settled = view.event.time();
        self.found.leaderships.push(Leadership {
            leader,
            term: view.term,
            from: from.unwrap_or(view.asked),
            event: view.event,
        });
    }

    fn track_leaderless(&mut self, view: &View<'h>) {
        let unknown = self
            .statuses
            .iter()
            .filter(|status| !status.answered)
            .count()
            - self.absent.len();
        let most = self.votes.values().max().copied().unwrap_or(0);
        if (most + unknown) * 2 > self.member_count() {
            self.end_leaderless(view.asked);
        } else {
            self.leaderless_since.get_or_insert(view.event.time());
        }
    }

    fn end_leaderless(&mut self, to: u64) {
        if let Some(from) = self.leaderless_since.take().filter(|&from| from < to) {
            self.found.leaderless.push((from, to));
        }
    }

    fn finish(mut self, end: u64) -> Leaders<'h> {
        self.end_leaderless(end);
        self.found
    }
}

#[cfg(test)]
mod tests;
