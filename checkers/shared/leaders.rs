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

use crate::ident::{Ident, integer_at};
use crate::shared::damaged_nodes::DamagedNodes;
use crate::shared::faults::Fault;
use crate::shared::membership::{Membership, servers};
use crate::shared::spans::Spans;
use crate::words;

/// An answer says nothing about what was so many usual intervals later, ...
const KNOWN_INTERVALS: u64 = 5;
/// ... or a second, if that is longer.
const KNOWN_MIN_NS: u64 = 1_000_000_000;

/// How the error of a `leader` event starts when the node answered with a malformed status.
pub const MALFORMED_STATUS: &str = "`status` is not understood";

/// What one node said about who leads.
pub struct View<'h> {
    /// The answer.
    pub event: EventRef<'h>,
    /// When the node was asked, in ns: what it says was so at some time from then until the answer.
    pub asked: u64,
    /// The leader; `None` if the node knew none or did not answer.
    pub leader: Option<Ident>,
    /// The term, where the node told one.
    pub term: Option<i128>,
    /// The term of the last entry that the node applied, where it told only that: there was such a
    /// term, but the leader that the node names may be of a later one.
    pub applied_term: Option<i128>,
}

impl<'h> View<'h> {
    pub(crate) fn of(event: EventRef<'h>) -> View<'h> {
        let value = event.value();
        let leader = value.get("leader").filter(|leader| !leader.is_null());
        View {
            event,
            asked: asked(event),
            leader: leader.filter(|_| event.error().is_none()).map(Ident::of),
            term: integer_at(value, "term"),
            applied_term: integer_at(value, "applied_term"),
        }
    }

    /// The node that was asked; empty where the history does not say.
    pub fn node(&self) -> &'h str {
        self.event.node().unwrap_or("")
    }

    /// Whether the node could not be asked or did not answer.
    pub fn is_silent(&self) -> bool {
        self.event.error().is_some()
    }

    /// Whether the node says that it leads itself.
    pub fn is_claim(&self) -> bool {
        let named = self.event.value().get("leader").and_then(ValueRef::as_str);
        self.leader.is_some() && named.is_some() && named == self.event.node()
    }

    /// ` of group NAME`, or nothing in a system without groups.
    pub fn group_suffix(&self) -> String {
        let group = self.event.key().map(words::value);
        group.map_or_else(String::new, |name| format!(" of group {name}"))
    }

    /// Whether the node no longer has a replica of the group.
    pub(crate) fn has_left(&self) -> bool {
        self.event
            .value()
            .get("replica")
            .and_then(ValueRef::as_bool)
            == Some(false)
    }

    /// A term that there was: that of the leader, or one that is no later.
    pub fn known_term(&self) -> Option<i128> {
        self.term.or(self.applied_term)
    }
}

fn asked(event: EventRef<'_>) -> u64 {
    let asked = event.value().get("asked_ns").and_then(ValueRef::as_u64);
    event.time().min(asked.unwrap_or(u64::MAX))
}

/// What nodes said about who leads, in the order in which they were asked.
pub fn views(history: &History) -> impl Iterator<Item = View<'_>> {
    let seen = history.events();
    let seen = seen.filter(|event| event.is_observer() && event.f() == "leader");
    let mut order: Vec<(u64, usize)> = seen.map(|event| (asked(event), event.index())).collect();
    order.sort_unstable();
    let events = order.into_iter().map(|(_, index)| history.event(index));
    events.map(View::of)
}

/// The event indexes of each group's observations, in the order of [`views`].
pub(crate) fn groups(history: &History) -> BTreeMap<Option<u32>, Vec<usize>> {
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

/// Selects the answers that prove who led in a term.
///
/// A follower may learn a new term before it forgets the old leader, as in MongoDB, so a node's
/// own claim is needed. A report about a node that is not polled is the best evidence available,
/// and counts for the first term in which that node is named.
#[derive(Default)]
pub(crate) struct TermProof<'h> {
    polled: FxHashSet<&'h str>,
    first_term: FxHashMap<(Option<u32>, Ident), i128>,
}

impl<'h> TermProof<'h> {
    /// Whether this answer is proof. Call it for every answer, in the order of [`views`].
    pub(crate) fn accepts(&mut self, view: &View<'h>) -> bool {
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

/// For how long an answer is believed after it was given, in ns, and the usual time between two
/// questions to one node, the median; 0 if nobody was asked twice.
pub fn sampling(history: &History) -> (u64, u64) {
    let mut last: FxHashMap<(&str, Option<u32>), u64> = FxHashMap::default();
    let mut steps: Vec<u64> = Vec::new();
    for view in views(history) {
        if let Some(before) = last.insert((view.node(), view.event.key_id()), view.asked) {
            steps.push(view.asked - before);
        }
    }
    let middle = steps.len() / 2;
    let usual = match steps.len() {
        0 => 0,
        _ => *steps.select_nth_unstable(middle).1,
    };
    let believed = usual.saturating_mul(KNOWN_INTERVALS).max(KNOWN_MIN_NS);
    (believed, usual)
}

/// A stretch of time in which a node said whenever it was asked that it leads.
pub(crate) struct Claim<'h> {
    /// Its first answer, by which it did.
    pub(crate) first: EventRef<'h>,
    /// Its last answer.
    pub(crate) last: EventRef<'h>,
    /// When that was asked for, in ns: until then it did.
    pub(crate) until: u64,
}

/// The stretches in which nodes said that they lead. One ends where the node says something else,
/// or nothing, or was not asked for so long that nobody knows.
pub(crate) fn claims(history: &History) -> Vec<Claim<'_>> {
    let (believed, _) = sampling(history);
    let mut claims: Vec<Claim<'_>> = Vec::new();
    let mut open: FxHashMap<(&str, Option<u32>), usize> = FxHashMap::default();
    for view in views(history) {
        let who = (view.node(), view.event.key_id());
        if !view.is_claim() {
            open.remove(&who);
            continue;
        }
        let claim = open.get(&who).map(|&at| &mut claims[at]);
        match claim.filter(|claim| view.asked.saturating_sub(claim.last.time()) <= believed) {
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

/// A node that led, in one term where terms are told.
pub struct Leadership<'h> {
    /// The leader.
    pub leader: Ident,
    /// Its term, where nodes tell one.
    pub term: Option<i128>,
    /// Since when it was seen to lead, in ns.
    pub from: u64,
    /// The answer that left no doubt.
    pub event: EventRef<'h>,
}

impl Leadership<'_> {
    /// The leader's name.
    pub fn name(&self) -> String {
        let leader = self.event.value().get("leader");
        leader.map(words::value).unwrap_or_default()
    }
}

/// A term higher than all before.
pub struct Rise<'h> {
    /// When it was first seen, in ns.
    pub at: u64,
    /// How many terms had begun since the last one that was seen; the first counts as one.
    pub by: u64,
    /// The answer that told it.
    pub event: EventRef<'h>,
}

/// Who led one consensus group, and when.
#[derive(Default)]
pub struct Leaders<'h> {
    /// The leaderships, in order. One lasts until the next.
    pub leaderships: Vec<Leadership<'h>>,
    /// The rises of the term, in order.
    pub terms: Vec<Rise<'h>>,
    /// When it is certain that no leader was named by a majority of the members that were ever
    /// asked, in ns. Who did not answer may have named any.
    pub leaderless: Vec<(u64, u64)>,
    /// The key of the group.
    group: Option<u32>,
    /// The first leader of each term that was told.
    by_term: FxHashMap<i128, (Ident, EventRef<'h>)>,
    /// Terms for which another leader was named too, and since when, in ns.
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
        let groups = groups(history);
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
        let mut places: FxHashMap<&str, usize> = FxHashMap::default();
        for view in views() {
            let next = places.len();
            places.entry(view.node()).or_insert(next);
        }
        let mut election = Election {
            seats: places.iter().map(|_| NodeStatus::default()).collect(),
            damaged: DamagedNodes::of(history),
            ..Election::default()
        };
        let mut departed: Vec<usize> = Vec::new();
        for view in views() {
            let place = places[view.node()];
            departed.retain(|&other| other != place);
            departed.extend(view.has_left().then_some(place));
            let absent = membership
                .absent_at(view.asked)
                .filter_map(|node| places.get(node).copied())
                .filter(|other| !departed.contains(other));
            election.set_absent(absent.chain(departed.iter().copied()).collect());
            election.hear(place, view);
        }
        election.finish(history.end())
    }

    /// Whether an observation is about this group.
    pub fn includes(&self, view: &View<'_>) -> bool {
        view.event.key_id() == self.group
    }

    /// The leaderships of a node other than the one that led before.
    pub fn changes(&self) -> impl Iterator<Item = &Leadership<'h>> {
        let pairs = self.leaderships.windows(2);
        pairs
            .filter(|pair| pair[0].leader != pair[1].leader)
            .map(|pair| &pair[1])
    }

    /// The parts of a fault in which one of its targets led; all of it if no leader is known.
    pub(crate) fn led_by_target(&self, fault: &Fault<'_>) -> Spans {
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
            .filter(|&(led, until)| led.from < end && begin < until && fault.involves(&led.name()))
            .map(|(led, until)| (led.from.max(begin), until.min(end)))
            .collect()
    }

    /// Whether this term was proven to have two leaders by this time.
    pub fn is_split(&self, term: i128, at: u64) -> bool {
        self.split.get(&term).is_some_and(|&since| since <= at)
    }
}

/// A node's latest reported status.
#[derive(Default)]
struct NodeStatus {
    /// Whether it answered at all.
    answered: bool,
    /// Whom it named, and in which term.
    named: Option<(Ident, Option<i128>)>,
    asked: u64,
    /// When it was first asked and said the same, without saying anything else in between.
    since: u64,
}

/// Follows the answers in the order of the questions.
#[derive(Default)]
struct Election<'h> {
    proof: TermProof<'h>,
    damaged: DamagedNodes<'h>,
    seats: Vec<NodeStatus>,
    /// The seats of nodes that are not members now. They stay empty.
    absent: Vec<usize>,
    votes: FxHashMap<Ident, usize>,
    /// The highest term that was told.
    term_max: Option<i128>,
    /// The highest term that was told together with a leader.
    led_term_max: Option<i128>,
    /// When the answer came that left no doubt about the newest leader: who was asked before that
    /// says nothing against it.
    settled: u64,
    leaderless_since: Option<u64>,
    found: Leaders<'h>,
}

impl<'h> Election<'h> {
    fn set_absent(&mut self, absent: Vec<usize>) {
        for &place in &absent {
            if let Some((named, _)) = std::mem::take(&mut self.seats[place]).named
                && let Some(votes) = self.votes.get_mut(&named)
            {
                *votes -= 1;
            }
        }
        self.absent = absent;
    }

    fn members(&self) -> usize {
        self.seats.len() - self.absent.len()
    }

    fn hear(&mut self, place: usize, view: View<'h>) {
        self.raise(&view);
        if !self.absent.contains(&place) {
            self.seat(place, &view);
        }
        self.watch_majority(&view);
        let is_proof = self.proof.accepts(&view);
        let Some(leader) = &view.leader else { return };
        if let Some(term) = view.term.filter(|_| is_proof) {
            let first = self.found.by_term.entry(term);
            let first = first.or_insert_with(|| (leader.clone(), view.event));
            if first.0 != *leader && self.damaged.is_between(first.1, view.event) {
                *first = (leader.clone(), view.event);
            } else if first.0 != *leader {
                self.found.split.entry(term).or_insert(view.asked);
            }
        }
        let current = self.found.leaderships.last();
        let is_other = current.is_none_or(|current| current.leader != *leader);
        let is_newer = view.known_term() > self.led_term_max;
        self.led_term_max = self.led_term_max.max(view.known_term());
        // A leader may be elected again, which only its own term tells.
        let is_elected = is_newer && (is_other || view.term.is_some());
        if is_elected || (is_other && self.is_backed(leader)) {
            self.lead(view);
        }
    }

    fn raise(&mut self, view: &View<'h>) {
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

    fn seat(&mut self, place: usize, view: &View<'h>) {
        let seat = &mut self.seats[place];
        let named = view.leader.clone().map(|leader| (leader, view.term));
        if seat.named != named {
            if let Some((old, _)) = &seat.named
                && let Some(votes) = self.votes.get_mut(old)
            {
                *votes -= 1;
            }
            if let Some((new, _)) = &named {
                *self.votes.entry(new.clone()).or_default() += 1;
            }
            seat.named = named;
            seat.since = view.asked;
        }
        seat.asked = view.asked;
        seat.answered = !view.is_silent();
    }

    /// Whether a majority of the nodes, asked since the newest leader was settled, names this one.
    /// Of two nodes, or four, half are enough where nobody names another: the rest may be dead.
    fn is_backed(&self, leader: &Ident) -> bool {
        let names =
            |seat: &&NodeStatus| seat.named.as_ref().is_some_and(|(name, _)| name == leader);
        let backing = self.seats.iter().filter(names);
        let backing = backing.filter(|seat| seat.asked >= self.settled).count();
        let naming = self.seats.iter().filter(|seat| seat.named.is_some());
        let is_undisputed = || naming.count() == backing;
        match (backing * 2).cmp(&self.members()) {
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Equal => is_undisputed(),
            std::cmp::Ordering::Less => false,
        }
    }

    /// Another leadership begins: when the first of those who name it now was asked, unless that
    /// was in the days of the leader before.
    fn lead(&mut self, view: View<'h>) {
        let Some(leader) = view.leader else { return };
        let said = Some((leader.clone(), view.term));
        let same = self.seats.iter().filter(|seat| seat.named == said);
        let since = same.map(|seat| seat.since);
        let from = since.filter(|&since| since >= self.settled).min();
        self.settled = view.event.time();
        self.found.leaderships.push(Leadership {
            leader,
            term: view.term,
            from: from.unwrap_or(view.asked),
            event: view.event,
        });
    }

    fn watch_majority(&mut self, view: &View<'h>) {
        let unknown = self.seats.iter().filter(|seat| !seat.answered).count() - self.absent.len();
        let most = self.votes.values().max().copied().unwrap_or(0);
        if (most + unknown) * 2 > self.members() {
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
mod group_tests;
#[cfg(test)]
mod tests;
