//! Extracts the sets of a history: the adds and removals of each element, and their outcomes.

use std::ops::Index;

use history::{History, NONE, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use verdict::params;

use crate::collections::elements::{Elements, entry_mut, event_index};
use crate::ident::Ident;
use crate::ties::Ties;

/// A summary of all adds of one element.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Adds {
    /// The best outcome of any add (`Ok`, then `Info`, then `Fail`); `None` if none was invoked.
    pub(crate) best: Option<Outcome>,
    /// The event index of the first invocation; [`NONE`] if there is none.
    pub(crate) invoked: u32,
    /// The event index of the first acknowledgement; [`NONE`] if there is none.
    pub(crate) acknowledged: u32,
}

impl Default for Adds {
    fn default() -> Adds {
        Adds {
            best: None,
            invoked: NONE,
            acknowledged: NONE,
        }
    }
}

/// Keeps only each node's last read of each key, since the node may have been catching up before.
/// If a tie makes the last read uncertain, none is kept.
pub(crate) fn last_read_per_node(mut reads: Vec<Op<'_>>, ties: Ties) -> Vec<Op<'_>> {
    let node_and_key = |read: &Op<'_>| Some((read.node()?.to_owned(), read.key_id()));
    // The last read of each node and key, and whether it is certainly the last.
    let mut last: FxHashMap<_, (Op<'_>, bool)> = FxHashMap::default();
    for &read in reads.iter().rev() {
        if let Some(node_and_key) = node_and_key(&read) {
            let (later, is_certain) = last.entry(node_and_key).or_insert((read, true));
            let is_same = later.invoke.index() == read.invoke.index();
            *is_certain &= is_same || ties.begin(later.invoke) > ties.end(read.invoke);
        }
    }
    reads.retain(|read| {
        let last = node_and_key(read).and_then(|node_and_key| last.get(&node_and_key));
        last.is_none_or(|(last, is_certain)| {
            *is_certain && last.invoke.index() == read.invoke.index()
        })
    });
    reads
}

const REMOVES: &[&str] = &["remove", "delete"];

/// The invocation and completion indices of operations.
type EventSpans = Vec<(u32, u32)>;

/// The removals that may have taken effect, and the adds that they compete with.
pub(crate) struct Removals {
    /// The invocation and acknowledgement of each removal, by set and element; [`NONE`] if it was
    /// not acknowledged. A removal that names no element may have removed any.
    of: FxHashMap<(u32, Option<Ident>), EventSpans>,
    /// The invocation and completion of each acknowledged add, by set and element.
    adds: FxHashMap<(u32, Ident), EventSpans>,
}

impl Removals {
    pub(crate) fn of(history: &History) -> Removals {
        let fails = params::FAILS.word(&history.header) == "certain";
        let span = |op: Op<'_>| {
            let response = op.completion.filter(|_| op.is_ok());
            (event_index(op.invoke), response.map_or(NONE, event_index))
        };
        let mut removals = Removals {
            of: FxHashMap::default(),
            adds: FxHashMap::default(),
        };
        for op in history.ops_of(REMOVES) {
            if op.outcome() != Outcome::Fail || !fails {
                let mut named = [Some(op.input()), op.output()].into_iter().flatten();
                let element = named.find(|value| !value.is_null()).map(Ident::of);
                let set = op.key_id().unwrap_or(NONE);
                removals
                    .of
                    .entry((set, element))
                    .or_default()
                    .push(span(op));
            }
        }
        if !removals.of.is_empty() {
            for op in history.ops_of(&["add"]).filter(|op| op.is_ok()) {
                let element = (op.key_id().unwrap_or(NONE), Ident::of(op.input()));
                removals.adds.entry(element).or_default().push(span(op));
            }
        }
        removals
    }

    /// Whether no removal may have taken effect.
    pub(crate) fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// Whether an added element may be missing from a read. It must be present only if an add was
    /// acknowledged before the read began, and invoked after every removal that may precede the
    /// read.
    pub(crate) fn may_be_absent(&self, set: u32, element: ValueRef<'_>, read: Op<'_>) -> bool {
        if self.is_empty() {
            return false;
        }
        let (began, answered) = (
            event_index(read.invoke),
            read.completion.map_or(NONE, event_index),
        );
        let element = Ident::of(element);
        let adds = self.adds.get(&(set, element.clone()));
        let by_any = self.of.get(&(set, None)).into_iter().flatten();
        let removals = self.of.get(&(set, Some(element))).into_iter().flatten();
        let counts = removals
            .chain(by_any)
            .filter(|&&(invoked, _)| invoked < answered);
        let last = counts.map(|&(_, completed)| completed).max();
        let is_present = |&(invoked, completed): &(u32, u32)| {
            completed < began && last.is_none_or(|last| last < invoked)
        };
        !adds.into_iter().flatten().any(is_present)
    }
}

/// The sets of a history, by key id; [`NONE`] is the unkeyed set.
pub(crate) struct Sets {
    elements: Elements,
    adds: Vec<Adds>,
    /// The elements of each set, in order of their first add.
    of_set: FxHashMap<u32, Vec<u32>>,
}

impl Sets {
    /// Collects every set with an invoked add.
    pub(crate) fn of(history: &History) -> Sets {
        let mut sets = Sets {
            elements: Elements::of(history, &["add"]),
            adds: Vec::new(),
            of_set: FxHashMap::default(),
        };
        for op in history.ops_of(&["add"]) {
            let key = op.key_id().unwrap_or(NONE);
            let element = sets.elements.intern(key, op.input());
            let adds = entry_mut(&mut sets.adds, element);
            if adds.invoked == NONE {
                adds.invoked = event_index(op.invoke);
                sets.of_set.entry(key).or_default().push(element as u32);
            }
            adds.best = Some(match (adds.best, op.outcome()) {
                (Some(Outcome::Ok), _) | (_, Outcome::Ok) => Outcome::Ok,
                (Some(Outcome::Info), _) | (_, Outcome::Info) => Outcome::Info,
                _ => Outcome::Fail,
            });
            if let Some(response) = op.completion.filter(|_| op.is_ok()) {
                adds.acknowledged = adds.acknowledged.min(event_index(response));
            }
        }
        sets
    }

    /// The elements with an invoked add in this set; `None` if it has none.
    pub(crate) fn elements(&self, key: u32) -> Option<&[u32]> {
        self.of_set.get(&key).map(Vec::as_slice)
    }

    /// The key ids of all sets, sorted.
    pub(crate) fn keys(&self) -> Vec<u32> {
        let mut keys: Vec<u32> = self.of_set.keys().copied().collect();
        keys.sort_unstable();
        keys
    }

    /// Interns an element that was read, allocating an index if it was never added.
    pub(crate) fn intern(&mut self, key: u32, value: ValueRef<'_>) -> usize {
        let element = self.elements.intern(key, value);
        entry_mut(&mut self.adds, element);
        element
    }

    /// The number of allocated element indices.
    pub(crate) fn element_count(&self) -> usize {
        self.adds.len()
    }
}

impl Index<usize> for Sets {
    type Output = Adds;

    fn index(&self, element: usize) -> &Adds {
        &self.adds[element]
    }
}
