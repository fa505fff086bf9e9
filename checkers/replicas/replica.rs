//! One server's answer to `replica-state`.

use std::collections::BTreeMap;

use history::{EventRef, History, ValueRef};

use crate::ident::{Ident, integer_at};

/// How long a replica's answer must have stayed the same for it to count as idle.
pub(super) const IDLE_NS: u64 = 3_000_000_000;

/// The field of an answer for [`Replica::stalled_ns`]. Runs of schism 0.3 and earlier lack it.
pub(super) const STALLED: &str = "stalled_ns";

/// An answer of a server that stores data.
pub(super) struct Replica<'h> {
    pub(super) event: EventRef<'h>,
    pub(super) node: &'h str,
    pub(super) position: Option<i128>,
    pub(super) state: BTreeMap<&'h str, ValueRef<'h>>,
    /// For how long the server had given this answer.
    pub(super) unchanged_ns: u64,
    /// For how long the server had not advanced, although it may have started over or been unreadable.
    pub(super) stalled_ns: u64,
}

impl<'h> Replica<'h> {
    pub(super) fn of(node: &'h str, event: EventRef<'h>) -> Option<Replica<'h>> {
        let value = event.value();
        Some(Replica {
            event,
            node,
            position: integer_at(value, "position"),
            state: value.get("state")?.as_map()?.collect(),
            unchanged_ns: number(event, "unchanged_ns"),
            stalled_ns: number(event, STALLED).max(number(event, "unchanged_ns")),
        })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unchanged_ns >= IDLE_NS
    }

    pub(super) fn differing_names(&self, other: &Replica<'h>) -> Vec<&'h str> {
        let entry = |of: &Replica<'h>, name: &str| of.state.get(name).copied().map(Ident::of);
        let mut names: Vec<&str> = (self.state.keys().chain(other.state.keys()).copied())
            .filter(|name| entry(self, name) != entry(other, name))
            .collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Whether the states differ although they must be equal.
    pub(super) fn contradicts(&self, other: &Replica<'h>) -> bool {
        self.position == other.position
            && (self.position.is_some() || self.is_idle() && other.is_idle())
            && !self.differing_names(other).is_empty()
    }
}

pub(super) fn number(event: EventRef<'_>, name: &str) -> u64 {
    let value = event.value().get(name);
    value.and_then(ValueRef::as_u64).unwrap_or(0)
}

/// The answers from after the final reads, with their servers, in order.
pub(super) fn answers(history: &History) -> impl DoubleEndedIterator<Item = (&str, EventRef<'_>)> {
    all_answers(history).filter(|it| !is_early(it.1))
}

/// A server's answer from before final reads that consume the data.
pub(super) fn early_answer<'h>(history: &'h History, node: &str) -> Option<Replica<'h>> {
    let (node, event) = all_answers(history).find(|it| it.0 == node && is_early(it.1))?;
    Replica::of(node, event)
}

fn is_early(event: EventRef<'_>) -> bool {
    event.value().get("early").is_some()
}

fn all_answers(history: &History) -> impl DoubleEndedIterator<Item = (&str, EventRef<'_>)> {
    let events = history.events();
    let events = events.filter(|event| event.is_observer() && event.f() == "replica-state");
    events.filter_map(|event| Some((event.node()?, event)))
}

pub(super) fn group_of(event: EventRef<'_>) -> Option<&str> {
    event.value().get("group").and_then(ValueRef::as_str)
}
