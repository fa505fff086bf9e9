//! Finds a leader that was elected in an old term after a restart.

use std::collections::{BTreeMap, BTreeSet};

use history::{EventRef, History, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};
use analysis::damaged_nodes::DamagedNodes;
use analysis::faults::{Fault, faults};
use analysis::leaders::{LeaderProofFilter, View, views};
use analysis::membership::Membership;

const FORGOTTEN_TERM: ViolationKind =
    ViolationKind::new("a-term-was-forgotten", "A term was forgotten");

/// How many followers a counterexample shows, within its limit of ten events.
const FOLLOWERS_SHOWN: usize = 4;

/// A node that led after a restart, in a term older than one that already had a leader. Some of its
/// voters must have forgotten the newer term.
pub(super) struct TermRegression<'h> {
    newer: EventRef<'h>,
    restart: EventRef<'h>,
    older: EventRef<'h>,
    /// The responses of the leader's followers, if they are part of the proof.
    followers: Vec<EventRef<'h>>,
}

impl<'h> TermRegression<'h> {
    pub(super) fn find(history: &'h History) -> Option<TermRegression<'h>> {
        let mut proof = LeaderProofFilter::default();
        let mut is_proof = vec![false; history.len()];
        let mut seen: Vec<View<'h>> = views(history)
            .inspect(|view| is_proof[view.event.index()] = proof.proves_leader(view))
            .filter(|view| view.leader.is_some())
            .collect();
        seen.sort_by_key(|view| view.event.index());
        let search = RegressionSearch {
            history,
            faults: faults(history),
            damaged: DamagedNodes::of(history),
            is_proof,
            seen,
        };
        search
            .find_new_leader_in_old_term()
            .or_else(|| search.find_majority_in_old_term())
    }

    pub(super) fn explain(&self, history: &History) -> Violation {
        let note = |event: EventRef<'_>, leads: &str| {
            let field = |name: &str| {
                event
                    .value()
                    .get(name)
                    .map(words::value)
                    .unwrap_or_default()
            };
            format!("{} {leads} in term {}", field("leader"), field("term"))
        };
        let mut story = Story::default();
        story.add(self.newer, note(self.newer, "leads"));
        match self.restart.node().filter(|_| self.restart.is_observer()) {
            Some(node) => story.add(self.restart, format!("{node} exits")),
            None => story.add(self.restart, words::fault(self.restart)),
        }
        story.add(self.older, note(self.older, "leads"));
        for &follower in &self.followers {
            let node = follower.node().unwrap_or("a node");
            story.add(
                follower,
                format!("{node} agrees that {}", note(follower, "leads")),
            );
        }
        story.add_faults_within(history);
        let summary = format!(
            "{FORGOTTEN_TERM}: after a restart {}, though {} before",
            note(self.older, "led"),
            note(self.newer, "had led")
        );
        story.violation(FORGOTTEN_TERM, Subject::System, summary)
    }
}

struct RegressionSearch<'h> {
    history: &'h History,
    faults: Vec<Fault<'h>>,
    damaged: DamagedNodes<'h>,
    /// For each event, whether it proves who led in a term.
    is_proof: Vec<bool>,
    /// The responses that named a leader, in the order of the history.
    seen: Vec<View<'h>>,
}

impl<'h> RegressionSearch<'h> {
    /// A node that leads after its restart in an old term that it had not led before.
    fn find_new_leader_in_old_term(&self) -> Option<TermRegression<'h>> {
        let (history, seen) = (self.history, &self.seen);
        let mut restarts_of: FxHashMap<&str, Vec<EventRef<'h>>> = FxHashMap::default();
        let mut term_max = None;
        let mut examined: FxHashSet<_> = FxHashSet::default();
        for older in seen {
            term_max = term_max.max(older.term);
            if !older.is_claim() || older.term.is_none() || older.term == term_max {
                continue;
            }
            let restarts = restarts_of
                .entry(older.node())
                .or_insert_with(|| restart_events(history, &self.faults, older.node()));
            let Some(&restart) = restarts
                .iter()
                .rfind(|restart| restart.time() <= older.asked)
            else {
                continue;
            };
            if !examined.insert((
                older.node(),
                older.event.key_id(),
                older.term,
                restart.index(),
            )) {
                continue;
            }
            if self.may_have_lost_newer_term(older, older.event) {
                continue;
            }
            // A node may resume a term that it led before without an election.
            let led = |view: &View<'_>| view.leader == older.leader && view.term == older.term;
            if let Some(newer) = self.newer_term_proof(older, restart)
                && !self.views_before(older, restart).any(led)
            {
                return Some(TermRegression {
                    newer,
                    restart,
                    older: older.event,
                    followers: Vec::new(),
                });
            }
        }
        None
    }

    /// A leader that a majority follows in an old term after a restart. The newer term's leader had
    /// a majority too, so some node is in both, and its term decreased.
    fn find_majority_in_old_term(&self) -> Option<TermRegression<'h>> {
        let mut term_max: FxHashMap<Option<u32>, Option<i128>> = FxHashMap::default();
        let outdated = self.seen.iter().filter(|view| {
            let max = term_max.entry(view.event.key_id()).or_default();
            *max = view.term.max(*max);
            view.term.is_some() && view.term < *max && view.is_claim()
        });
        let outdated: Vec<&View<'h>> = outdated.collect();
        outdated.first()?;
        let membership = Membership::of(self.history);
        let nodes: BTreeSet<&str> = self.seen.iter().map(View::node).collect();
        let of_node = |node| {
            let restarts = restart_events(self.history, &self.faults, node);
            restarts.into_iter().map(move |restart| (restart, node))
        };
        let mut restarts: Vec<_> = nodes.into_iter().flat_map(of_node).collect();
        restarts.sort_by_key(|(restart, _)| restart.index());
        let mut examined = FxHashSet::default();
        outdated.into_iter().find_map(|older| {
            let past = &restarts[..restarts.partition_point(|(at, _)| at.time() <= older.asked)];
            let claim = (older.node(), older.event.key_id(), older.term);
            if !examined.insert((claim, past.len())) {
                return None;
            }
            let voters = self.voters(&membership, older);
            past.iter().rev().find_map(|&(restart, node)| {
                let newer = self.newer_term_proof(older, restart)?;
                let mut followers = self.voters_following(older, restart, &voters);
                let is_proven = followers.contains_key(node) && followers.len() > voters.len() / 2;
                followers.remove(older.node());
                is_proven.then(|| TermRegression {
                    newer,
                    restart,
                    older: older.event,
                    followers: followers.into_values().take(FOLLOWERS_SHOWN).collect(),
                })
            })
        })
    }

    /// The members that may vote in the group of a response.
    fn voters(&self, membership: &Membership<'h>, view: &View<'h>) -> BTreeSet<&'h str> {
        let (members, group) = (membership.members_at(view.asked), view.event.key_id());
        let reports = self.views_before(view, view.event).chain([view]);
        let declared = reports.filter_map(|report| {
            let voters = report.event.value().get("voters")?.as_list()?;
            Some((report.term, voters))
        });
        // An outdated leader may report outdated voters.
        if let Some((_, voters)) = declared.max_by_key(|(term, _)| *term) {
            return voters.filter_map(ValueRef::as_str).collect();
        }
        if group.is_none() && !members.is_empty() {
            return members.iter().copied().collect();
        }
        let replicas = views(self.history).filter(|other| other.event.key_id() == group);
        let replicas = replicas.map(|other| other.node());
        replicas
            .filter(|node| members.is_empty() || members.contains(node))
            .collect()
    }

    /// The first response of each voter that names the same leader and term. A request from before
    /// the restart does not count, however late its response came.
    fn voters_following(
        &self,
        older: &View<'h>,
        restart: EventRef<'h>,
        voters: &BTreeSet<&str>,
    ) -> BTreeMap<&'h str, EventRef<'h>> {
        let mut followers = BTreeMap::new();
        for view in &self.seen {
            if view.asked >= restart.time()
                && view.event.key_id() == older.event.key_id()
                && (&view.leader, view.term) == (&older.leader, older.term)
                && voters.contains(view.node())
            {
                followers.entry(view.node()).or_insert(view.event);
            }
        }
        followers.retain(|_, event| !self.may_have_lost_newer_term(older, *event));
        followers
    }

    /// The status responses for the same consensus group as `older` that precede `event`.
    fn views_before(
        &self,
        older: &View<'h>,
        event: EventRef<'h>,
    ) -> impl Iterator<Item = &View<'h>> {
        let (group, index) = (older.event.key_id(), event.index());
        let earlier = self.seen.iter();
        let earlier = earlier.take_while(move |view| view.event.index() < index);
        earlier.filter(move |view| view.event.key_id() == group)
    }

    /// The response proving the newest term before a restart, if it is newer than that of `older`.
    fn newer_term_proof(&self, older: &View<'h>, restart: EventRef<'h>) -> Option<EventRef<'h>> {
        let earlier = self.views_before(older, restart);
        let proven = earlier.filter(|view| self.is_proof[view.event.index()]);
        let newest = proven.max_by_key(|view| view.term)?;
        (newest.term > older.term).then_some(newest.event)
    }

    /// Whether data loss before `response` may have erased a term newer than that of `older`.
    fn may_have_lost_newer_term(&self, older: &View<'h>, response: EventRef<'h>) -> bool {
        self.views_before(older, response).any(|view| {
            view.term > older.term && self.damaged.lost_data_between(view.event, response)
        })
    }
}

/// The events that show when faults stopped a node, in order. For a fault that only degrades it,
/// these are the observed exits.
fn restart_events<'h>(history: &'h History, faults: &[Fault<'h>], node: &str) -> Vec<EventRef<'h>> {
    let verified = || faults.iter().filter(|fault| fault.verified);
    let is_degraded = |time| {
        verified().any(|fault| {
            fault.degrades_processes()
                && fault.involves(node)
                && (fault.begin_time()..=fault.end_time()).contains(&time)
        })
    };
    let exits = history.events().filter(|event| {
        event.is_observer()
            && event.f() == "exit"
            && event.node() == Some(node)
            && is_degraded(event.time())
    });
    let kills = verified().filter(|fault| fault.may_kill(node));
    let mut restarts: Vec<_> = kills.map(|fault| fault.begin).chain(exits).collect();
    restarts.sort_by_key(|event| event.index());
    restarts
}
