//! Finds the values that a replica has replaced without being able to know of them.
//!
//! A late write that is accepted proves nothing yet: it may claim the next job, or take a lease that has
//! expired. So only the replacement of a value that another replica wrote meanwhile counts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::ledger::{Effect, FILE_PORT};
use super::profile::Profile;
use super::values::Fields;

/// Two writes that are closer than this are only concurrent.
const CONCURRENT_NS: i64 = 250_000_000;
/// A time this close to its request is only the time of writing.
const WRITING_NS: i64 = 1_500_000_000;
/// A change that happens this often elsewhere is a usual step of a job, such as from `waiting` to `running`.
const USUAL_COUNT_MIN: usize = 2;

/// An object, a column, and its old and new value.
type Transition<'a> = (&'a str, &'a str, Option<&'a str>, Option<&'a str>);

pub(super) struct Overwrites<'a, 'p> {
    profile: &'p Profile<'a>,
    /// When faults were in place.
    faults: &'p [Range<i64>],
    shares_work: bool,
    transitions: BTreeMap<Transition<'a>, usize>,
}

impl<'a, 'p> Overwrites<'a, 'p> {
    pub fn new(
        profile: &'p Profile<'a>,
        faults: &'p [Range<i64>],
        shares_work: bool,
    ) -> Overwrites<'a, 'p> {
        let mut transitions = BTreeMap::new();
        for &effect in profile.effects.iter().filter(|effect| effect.old.is_some()) {
            for column in effect.changed_columns() {
                *transitions.entry(transition(effect, column)).or_default() += 1;
            }
        }
        Overwrites {
            profile,
            faults,
            shares_work,
            transitions,
        }
    }

    /// The columns in which this effect has replaced a newer value of another replica.
    pub fn replaced_columns(&self, effect: &'a Effect) -> BTreeSet<&'a str> {
        let known_ns = effect.statement.known_ns;
        let is_delayed = |fault: &Range<i64>| known_ns < fault.end && fault.start < effect.made_ns;
        let (Some(row), Some(old), true) =
            (&effect.row, &effect.old, self.faults.iter().any(is_delayed))
        else {
            return BTreeSet::new();
        };
        let of_row = &self.profile.rows[&(&*effect.object, &**row)];
        // Replicas that write a file side by side may read it first, which no account shows.
        let known_ns = if effect.statement.port == FILE_PORT && self.is_shared(of_row) {
            effect.statement.sent_ns
        } else {
            known_ns
        };
        let unseen = &of_row[of_row.partition_point(|it| it.made_ns <= known_ns + CONCURRENT_NS)..];
        let unseen = unseen.iter().take_while(|it| it.made_ns < effect.made_ns);
        let unseen = Vec::from_iter(unseen.filter(|other| other.by != effect.by));
        let deadline_ns = self.latest_time_ns(old);
        let is_held = effect.expires || deadline_ns > Some(effect.made_ns);
        let mut columns = effect.changed_columns();
        let Some(new) = &effect.new else {
            let earlier = of_row.iter().take_while(|it| !std::ptr::eq(**it, effect));
            let is_own = earlier.last().is_some_and(|it| it.by == effect.by);
            // Whoever finishes a job may remove it or a mere mark of it, but not a lock or a row that another has made.
            let is_mark = self.shares_work && old.values().all(|value| row.ends_with(value));
            let is_foreign = |other: &&&Effect| effect.expires || other.is_addition() && !is_mark;
            columns.retain(|_| !is_own && unseen.iter().any(is_foreign));
            return columns;
        };
        let is_takeover = deadline_ns.is_some()
            && self.latest_time_ns(new) > Some(effect.made_ns + CONCURRENT_NS);
        if !is_held && is_takeover {
            return BTreeSet::new();
        }
        columns.retain(|column| {
            unseen
                .iter()
                .any(|other| other.changed_columns().contains(column))
                && effect.old_value(column).is_some()
                && self.transitions[&transition(effect, column)] <= USUAL_COUNT_MIN
                && (is_held || !self.profile.is_signature(effect, column))
                && !self.is_harmless_time(effect, column)
                && !self.is_shared_count(effect, column, of_row)
        });
        columns
    }

    fn latest_time_ns(&self, fields: &Fields) -> Option<i64> {
        let values = fields.values();
        values
            .filter_map(|value| self.profile.ledger.time_of(value))
            .max()
    }

    /// A time matters only if it goes back to something other than the time of writing, as a cursor would.
    fn is_harmless_time(&self, effect: &Effect, column: &str) -> bool {
        let time_of = |value: Option<&str>| self.profile.ledger.time_of(value?);
        match (
            time_of(effect.old_value(column)),
            time_of(effect.new_value(column)),
        ) {
            (Some(old_ns), Some(new_ns)) => {
                new_ns > old_ns || (new_ns - effect.statement.sent_ns).abs() < WRITING_NS
            }
            (old_ns, _) => old_ns.is_some(),
        }
    }

    /// Whether it adds the usual step to a number to which the replicas add side by side anyway.
    fn is_shared_count(&self, effect: &Effect, column: &str, of_row: &[&Effect]) -> bool {
        let step_of = |effect: &Effect| {
            let number = |value: Option<&str>| value?.parse::<f64>().ok();
            Some(number(effect.new_value(column))? - number(effect.old_value(column))?)
        };
        let alike = of_row
            .iter()
            .filter(|other| step_of(other) == step_of(effect));
        self.is_shared(of_row) && step_of(effect).is_some() && alike.count() > 1
    }

    /// Whether several replicas write this row without any fault.
    fn is_shared(&self, of_row: &[&Effect]) -> bool {
        let calm_until_ns = self.faults.iter().map(|fault| fault.start).min();
        let calm = of_row.iter().filter(|it| Some(it.made_ns) < calm_until_ns);
        self.shares_work || BTreeSet::from_iter(calm.map(|it| &it.by)).len() > 1
    }
}

fn transition<'a>(effect: &'a Effect, column: &'a str) -> Transition<'a> {
    (
        &effect.object,
        column,
        effect.old_value(column),
        effect.new_value(column),
    )
}
