//! Finds a leader that was elected in an old term after a restart.

use history::{EventRef, History};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Counterexample;
use crate::damaged_nodes::DamagedNodes;
use crate::faults::{Fault, faults};
use crate::leaders::{TermProof, View, views};
use crate::words::{self, Story};

/// A node that came to lead after a restart, in a term older than one that had a leader before.
/// Some who had known that term voted in an older one: they forgot it.
pub(super) struct TermRegression<'h> {
    newer: EventRef<'h>,
    restart: EventRef<'h>,
    older: EventRef<'h>,
}

impl<'h> TermRegression<'h> {
    pub(super) fn find(history: &'h History) -> Option<TermRegression<'h>> {
        let faults = faults(history);
        let damaged = DamagedNodes::of(history);
        let mut restarts_of: FxHashMap<&str, Vec<EventRef<'h>>> = FxHashMap::default();
        let mut proof = TermProof::default();
        let mut is_proof = vec![false; history.len()];
        let mut seen: Vec<View<'h>> = views(history)
            .inspect(|view| is_proof[view.event.index()] = proof.accepts(view))
            .filter(|view| view.leader.is_some())
            .collect();
        seen.sort_by_key(|view| view.event.index());
        let mut term_max = None;
        let mut looked_at: FxHashSet<_> = FxHashSet::default();
        for (at, older) in seen.iter().enumerate() {
            term_max = term_max.max(older.term);
            if !older.is_claim() || older.term.is_none() || older.term == term_max {
                continue;
            }
            let restarts = restarts_of
                .entry(older.node())
                .or_insert_with(|| restarts(history, &faults, older.node()));
            let Some(&restart) = restarts
                .iter()
                .rfind(|restart| restart.time() <= older.asked)
            else {
                continue;
            };
            if !looked_at.insert((
                older.node(),
                older.event.key_id(),
                older.term,
                restart.index(),
            )) {
                continue;
            }
            let is_erased = |view: &View<'_>| {
                view.event.key_id() == older.event.key_id()
                    && view.term > older.term
                    && damaged.is_between(view.event, older.event)
            };
            if seen[..at].iter().any(is_erased) {
                continue;
            }
            let earlier = seen[..at].iter();
            let earlier = earlier.take_while(|view| view.event.index() < restart.index());
            let earlier = earlier.filter(|view| view.event.key_id() == older.event.key_id());
            // What a node led before, it may lead again without being elected.
            let led = |view: &View<'_>| view.leader == older.leader && view.term == older.term;
            let proven = earlier.clone().filter(|view| is_proof[view.event.index()]);
            let newest = proven.max_by_key(|view| view.term);
            let newest = newest.filter(|newest| newest.term > older.term);
            if let Some(newer) = newest.filter(|_| !earlier.clone().any(led)) {
                let (newer, older) = (newer.event, older.event);
                return Some(TermRegression {
                    newer,
                    restart,
                    older,
                });
            }
        }
        None
    }

    pub(super) fn explain(&self, history: &History) -> Counterexample {
        let note = |event: EventRef<'_>, leads: &str| {
            let said = |name: &str| {
                event
                    .value()
                    .get(name)
                    .map(words::value)
                    .unwrap_or_default()
            };
            format!("{} {leads} in term {}", said("leader"), said("term"))
        };
        let mut story = Story::default();
        story.add(self.newer, note(self.newer, "leads"));
        match self.restart.node().filter(|_| self.restart.is_observer()) {
            Some(node) => story.add(self.restart, format!("{node} exits")),
            None => story.add(self.restart, words::fault(self.restart)),
        }
        story.add(self.older, note(self.older, "leads"));
        story.add_faults_within(history);
        story.finish(format!(
            "A term was forgotten: after a restart {}, though {} before",
            note(self.older, "led"),
            note(self.newer, "had led")
        ))
    }
}

/// The events that show when faults stopped a node, in order. For a fault that only degrades it,
/// these are the observed exits.
fn restarts<'h>(history: &'h History, faults: &[Fault<'h>], node: &str) -> Vec<EventRef<'h>> {
    let verified = || faults.iter().filter(|fault| fault.verified);
    let is_degraded = |time| {
        verified().any(|fault| {
            fault.degrades()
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
    let kills = verified().filter(|fault| fault.may_end(node));
    let mut restarts: Vec<_> = kills.map(|fault| fault.begin).chain(exits).collect();
    restarts.sort_by_key(|event| event.index());
    restarts
}
