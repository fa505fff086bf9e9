//! Extracts the sets of a history: the adds and removals of each element, and their outcomes.

use std::ops::Index;

use history::{History, NONE, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use verdict::params;

use crate::ident::Ident;
use crate::shared::elements::{Elements, at, event_index};
use crate::ties::Ties;

/// What is known of the adds of one element.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Adds {
    /// The best that became of one; `None` if nobody asked to add it.
    pub(crate) best: Option<Outcome>,
    /// The event at which it was first asked for, [`NONE`] if never.
    pub(crate) asked: u32,
    /// The event at which it was first acknowledged, [`NONE`] if never.
    pub(crate) acknowledged: u32,
}

impl Default for Adds {
    fn default() -> Adds {
        Adds {
            best: None,
            asked: NONE,
            acknowledged: NONE,
        }
    }
}

/// Without those reads of a node that it may have answered once more: it may have had to catch up.
pub(crate) fn last_of_nodes(mut reads: Vec<Op<'_>>, ties: Ties) -> Vec<Op<'_>> {
    let place = |read: &Op<'_>| Some((read.node()?.to_owned(), read.key_id()));
    // The last read of each place, and whether it is certain that it is.
    let mut last: FxHashMap<_, (Op<'_>, bool)> = FxHashMap::default();
    for &read in reads.iter().rev() {
        if let Some(place) = place(&read) {
            let (later, is_certain) = last.entry(place).or_insert((read, true));
            let is_same = later.invoke.index() == read.invoke.index();
            *is_certain &= is_same || ties.begin(later.invoke) > ties.end(read.invoke);
        }
    }
    reads.retain(|read| {
        let last = place(read).and_then(|place| last.get(&place));
        last.is_none_or(|(last, is_certain)| {
            *is_certain && last.invoke.index() == read.invoke.index()
        })
    });
    reads
}

/// Functions that take an element out of a set.
const REMOVES: &[&str] = &["remove", "delete"];

/// The invocation and completion indices of operations.
type EventSpans = Vec<(u32, u32)>;

/// What may have been taken out of sets, and when.
pub(crate) struct Removals {
    /// By set and element, when each removal was asked for and answered, [`NONE`] if it was not.
    /// One that does not say what it took may have taken anything.
    of: FxHashMap<(u32, Option<Ident>), EventSpans>,
    /// When the adds of these elements that were acknowledged were asked for and answered.
    adds: FxHashMap<(u32, Ident), EventSpans>,
}

impl Removals {
    /// All that may have happened.
    pub(crate) fn of(history: &History) -> Removals {
        let fails = params::FAILS.word(&history.header) == "certain";
        let span = |op: Op<'_>| {
            let answer = op.completion.filter(|_| op.is_ok());
            (event_index(op.invoke), answer.map_or(NONE, event_index))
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

    /// Whether nothing was to be taken out.
    pub(crate) fn are_none(&self) -> bool {
        self.of.is_empty()
    }

    /// Whether an element that had been added may be missing from a read: it is there only if an
    /// add was acknowledged before the read began, and asked for after all removals that may count.
    pub(crate) fn excuse(&self, set: u32, element: ValueRef<'_>, read: Op<'_>) -> bool {
        if self.are_none() {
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
            .filter(|&&(asked, _)| asked < answered);
        let last = counts.map(|&(_, over)| over).max();
        let is_there =
            |&(asked, over): &(u32, u32)| over < began && last.is_none_or(|last| last < asked);
        !adds.into_iter().flatten().any(is_there)
    }
}

/// The sets of a history, by the number of their key, [`NONE`] for one without a key.
pub(crate) struct Sets {
    elements: Elements,
    adds: Vec<Adds>,
    /// The elements that were added to each, in the order in which they were first asked for.
    of_set: FxHashMap<u32, Vec<u32>>,
}

impl Sets {
    /// All sets to which something was to be added.
    pub(crate) fn of(history: &History) -> Sets {
        let mut sets = Sets {
            elements: Elements::of(history, &["add"]),
            adds: Vec::new(),
            of_set: FxHashMap::default(),
        };
        for op in history.ops_of(&["add"]) {
            let key = op.key_id().unwrap_or(NONE);
            let element = sets.elements.number(key, op.input());
            let adds = at(&mut sets.adds, element);
            if adds.asked == NONE {
                adds.asked = event_index(op.invoke);
                sets.of_set.entry(key).or_default().push(element as u32);
            }
            adds.best = Some(match (adds.best, op.outcome()) {
                (Some(Outcome::Ok), _) | (_, Outcome::Ok) => Outcome::Ok,
                (Some(Outcome::Info), _) | (_, Outcome::Info) => Outcome::Info,
                _ => Outcome::Fail,
            });
            if let Some(answer) = op.completion.filter(|_| op.is_ok()) {
                adds.acknowledged = adds.acknowledged.min(event_index(answer));
            }
        }
        sets
    }

    /// The elements that somebody asked to add to this set; `None` if it is none.
    pub(crate) fn elements(&self, key: u32) -> Option<&[u32]> {
        self.of_set.get(&key).map(Vec::as_slice)
    }

    /// The sets, in the order of the numbers of their keys.
    pub(crate) fn keys(&self) -> Vec<u32> {
        let mut keys: Vec<u32> = self.of_set.keys().copied().collect();
        keys.sort_unstable();
        keys
    }

    /// The number of an element that was read, which nobody need have added.
    pub(crate) fn number(&mut self, key: u32, value: ValueRef<'_>) -> usize {
        let element = self.elements.number(key, value);
        at(&mut self.adds, element);
        element
    }

    /// One more than the largest number of an element.
    pub(crate) fn len(&self) -> usize {
        self.adds.len()
    }
}

impl Index<usize> for Sets {
    type Output = Adds;

    fn index(&self, element: usize) -> &Adds {
        &self.adds[element]
    }
}
