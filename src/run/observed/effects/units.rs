//! Finds the units of work in an application's effects, so that one which is done twice shows.
//!
//! A unit is a value of a column that names the items added to an object, or a row that is written only once.

use std::collections::{BTreeMap, BTreeSet};

use super::ledger::Effect;
use super::load::Load;
use super::profile::{Profile, REWRITES_MIN};
use super::values::{as_time_s, natural_order};

/// A column names units if this share of each replica's values differ, and if they rise as often or are long.
const DISTINCT_SHARE: f64 = 0.8;
const RISING_SHARE: f64 = 0.7;
const LONG_CHARS: usize = 10;
/// Jobs that run side by side finish out of order. With this many values, each of the later half exceeds its
/// counterpart in the earlier half by chance only once in a thousand times.
const HALVED_MIN: usize = 20;
/// With fewer items, one column may repeat a value by chance, so the whole item must repeat.
const ITEMS_MIN: usize = 8;
/// A time this close to its write is only the time of writing.
const WRITING_NS: i64 = 1_500_000_000;
/// Rows are written once if this share of them is.
const ONCE_SHARE: f64 = 0.6;

/// What names a unit within its object: columns and their values. A row has the empty column.
pub(super) type Unit<'a> = Vec<(&'a str, &'a str)>;

/// The units of each effect, by its index in [`Profile::effects`]. The first fault began at `calm_until_ns`.
pub(super) fn find<'a>(
    profile: &Profile<'a>,
    load: &Load,
    calm_until_ns: i64,
) -> Vec<Vec<Unit<'a>>> {
    let mut by_object: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, effect) in profile.effects.iter().enumerate() {
        if !profile.queues.contains(&*effect.object) && profile.is_substantial(effect) {
            by_object.entry(&effect.object).or_default().push(index);
        }
    }
    let mut units = vec![Vec::new(); profile.effects.len()];
    let work = profile.main_work();
    for indices in by_object.values() {
        let effects = Vec::from_iter(indices.iter().map(|&index| profile.effects[index]));
        let items = Vec::from_iter(effects.iter().copied().filter(|it| it.is_addition()));
        let is_work = items.iter().any(|item| Some(item.label()) == work);
        if !is_work && are_registrations(profile, &items) {
            continue;
        }
        let mut names = names_of_items(profile, &items, is_work, calm_until_ns);
        if is_work && names.is_empty() {
            names.extend(column_of_load(&items, load, calm_until_ns).map(|column| vec![column]));
        }
        let once = statements_written_once(&effects, calm_until_ns);
        for (&index, effect) in indices.iter().zip(effects) {
            for columns in names.iter().filter(|_| effect.is_addition()) {
                let values = columns.iter().map(|&it| Some((it, effect.new_value(it)?)));
                units[index].extend(Option::<Unit<'a>>::from_iter(values));
            }
            if let Some(row) = effect
                .row
                .as_deref()
                .filter(|_| once.contains(&effect.statement.form))
            {
                units[index].push(vec![("", row)]);
            }
        }
    }
    units
}

/// The column that has the load's units, in whatever order they were done, unless a unit has several items anyway.
fn column_of_load<'a>(items: &[&'a Effect], load: &Load, calm_until_ns: i64) -> Option<&'a str> {
    let calm = &items[..items.partition_point(|item| item.made_ns < calm_until_ns)];
    let mut columns = items[0].changed_columns().into_iter();
    columns.find(|&column| {
        let values = items.iter().filter_map(|item| item.new_value(column));
        let count = values.filter(|it| load.units.contains_key(*it)).count();
        !items[0].key_columns.iter().any(|key| key == column)
            && count as f64 >= DISTINCT_SHARE * items.len() as f64
            && distinct_values(items, column) > 1
            && distinct_values(calm, column) == calm.len()
    })
}

/// Whether most of these rows keep changing, as the records of a framework's workers do. Their values, such as a
/// pid, may be equal by chance.
fn are_registrations(profile: &Profile<'_>, items: &[&Effect]) -> bool {
    let keeps_changing = |item: &&&Effect| {
        let row = item.row.as_deref();
        row.is_some_and(|row| profile.rows[&(&*item.object, row)].len() > REWRITES_MIN)
    };
    2 * items.iter().filter(keeps_changing).count() > items.len()
}

/// The sets of columns of which each names these items. A time names only the application's main work, because
/// a framework's own records of different jobs may have the same second.
fn names_of_items<'a>(
    profile: &Profile<'a>,
    items: &[&'a Effect],
    is_work: bool,
    calm_until_ns: i64,
) -> Vec<Vec<&'a str>> {
    let mut varying = BTreeSet::from_iter(items.iter().flat_map(|item| item.changed_columns()));
    // A job that has no other name is known by the second for which it was scheduled.
    let mut only_times = varying.clone();
    only_times.retain(|column| {
        let is_whole_second = |item: &&Effect| {
            let seconds = item.new_value(column).and_then(as_time_s);
            seconds.is_some_and(|seconds| seconds.fract() == 0.0)
        };
        items.iter().all(is_whole_second) && distinct_values(items, column) > 1
    });
    varying.retain(|column| {
        let values = BTreeSet::from_iter(items.iter().map(|item| item.new_value(column)));
        // A key cannot repeat, so it would hide a repeat of the others.
        let is_key = items[0].key_columns.iter().any(|key| key == column);
        let is_incidental = |item: &&'a Effect| {
            profile.is_signature(item, column) || is_time_of_writing(profile, item, column)
        };
        values.len() > 1 && !is_key && !items.iter().all(is_incidental)
    });
    if varying.is_empty() {
        varying = only_times;
    }
    let mut names = Vec::from_iter(
        varying
            .iter()
            .copied()
            .filter(|column| names_units(items, column)),
    );
    names.retain(|column| is_work || !profile.is_time(items[0], column));
    if names.iter().any(|column| !starts_again(items, column)) {
        names.retain(|column| !starts_again(items, column));
    }
    let calm = &items[..items.partition_point(|item| item.made_ns < calm_until_ns)];
    let repeats_anyway = |column: &&str| distinct_values(calm, column) < calm.len();
    if !names.is_empty() && (items.len() < ITEMS_MIN || names.iter().any(repeats_anyway)) {
        return vec![Vec::from_iter(varying)];
    }
    Vec::from_iter(names.into_iter().map(|column| vec![column]))
}

fn distinct_values(items: &[&Effect], column: &str) -> usize {
    BTreeSet::from_iter(items.iter().map(|item| item.new_value(column))).len()
}

fn is_time_of_writing(profile: &Profile<'_>, item: &Effect, column: &str) -> bool {
    let time_ns = item
        .new_value(column)
        .and_then(|value| profile.ledger.time_of(value));
    let is_near = |ns: i64| {
        [item.statement.sent_ns, item.made_ns]
            .iter()
            .any(|at| (ns - at).abs() < WRITING_NS)
    };
    time_ns.is_some_and(is_near)
}

/// Whether each replica's values differ, and not by chance.
fn names_units(items: &[&Effect], column: &str) -> bool {
    let mut by_writer: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for item in items {
        by_writer
            .entry(&item.by)
            .or_default()
            .extend(item.new_value(column));
    }
    let (mut count, mut distinct, mut pairs, mut rising) = (0, 0, 0, 0);
    for values in by_writer.values() {
        count += values.len();
        distinct += BTreeSet::from_iter(values).len();
        for pair in values.windows(2) {
            pairs += 1;
            rising += usize::from(natural_order(pair[0], pair[1]).is_lt());
        }
    }
    let are_long = by_writer
        .values()
        .flatten()
        .all(|value| value.len() >= LONG_CHARS);
    let all = Vec::from_iter(items.iter().filter_map(|item| item.new_value(column)));
    let mut halves = all.iter().zip(&all[all.len().div_ceil(2)..]);
    let rises_overall =
        all.len() >= HALVED_MIN && halves.all(|(early, late)| natural_order(early, late).is_lt());
    pairs > 0
        && distinct as f64 >= DISTINCT_SHARE * count as f64
        && (rising as f64 >= RISING_SHARE * f64::from(pairs) || are_long || rises_overall)
}

/// Whether the column returns to its first value, as a counter does that each process keeps for itself.
fn starts_again(items: &[&Effect], column: &str) -> bool {
    let mut later = items.iter().skip(1);
    later.any(|item| item.new_value(column) == items[0].new_value(column))
}

/// The statements that write each row once. There are none if a row gets several writes without any fault, as a job does.
fn statements_written_once(effects: &[&Effect], calm_until_ns: i64) -> BTreeSet<u32> {
    let mut by_form: BTreeMap<u32, Vec<&Effect>> = BTreeMap::new();
    for &effect in effects.iter().filter(|effect| effect.row.is_some()) {
        by_form
            .entry(effect.statement.form)
            .or_default()
            .push(effect);
    }
    // A single request only fills the table.
    by_form.retain(|_, own| {
        own.iter()
            .any(|effect| effect.statement != own[0].statement)
    });
    let count_rows =
        |effects: &[&Effect]| BTreeSet::from_iter(effects.iter().map(|it| &it.row)).len();
    let calm = Vec::from_iter(
        by_form
            .values()
            .flatten()
            .copied()
            .filter(|it| it.made_ns < calm_until_ns),
    );
    if calm.is_empty() || count_rows(&calm) < calm.len() {
        return BTreeSet::new();
    }
    by_form.retain(|_, own| {
        count_rows(own) > 1 && count_rows(own) as f64 >= ONCE_SHARE * own.len() as f64
    });
    by_form.into_keys().collect()
}
