//! Turns a run's effects into the operations of its history, and says what they show about the application.
//!
//! A checker needs to know only which values are equal. An operation therefore has a number for each row and
//! unit, and the values themselves are in one field that a published history lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use checkers::effects::{PRIVATE_TEXT, REPLACES, ROW, UNITS, WRITE};
use history::Kind;
use policy::HeldWrite;
use serde_json::{Map, Value, json};
use systems::secrets::excerpt;

use super::harm::Overwrites;
use super::held::TrialRecord;
use super::ledger::Effect;
use super::profile::Profile;
use super::retries;
use super::selection::Selection;
use super::units::{self, Unit};
use crate::definitions::events::WriteKind;
use crate::definitions::suite::Cell;
use crate::run::observed::line::{Function, Operation};
use crate::run::observed::log::LogState;
use crate::run::observed::matched::{MatchedLine, Meaning};

const TEXT_CHARS: usize = 160;
/// A store sees the work of a log if it has been given this share of the log's units.
const SEEN_SHARE: f64 = 0.8;
/// A successor's first writes come within this time of its first work.
const TAKEOVER_NS: i64 = 1_000_000_000;

#[derive(Default)]
pub(in crate::run::observed) struct Judgement {
    pub operations: Vec<Operation>,
    /// The label of the effects that show its work.
    pub work: Option<String>,
    pub writes: Vec<WriteKind>,
    pub held_write: Option<HeldWrite>,
    pub unused_harmless: Vec<String>,
    /// Whether the lines of work came from an account, or report what one shows too.
    pub replaces_log: bool,
    /// Whether a repeated unit or a stale write would show.
    pub shows_harm: bool,
}

/// The line of work that stands for the request behind an effect.
pub(super) fn line_of(effect: &Effect) -> MatchedLine {
    MatchedLine {
        node: effect.by.clone(),
        meaning: Meaning::Works(None),
        text: effect.label(),
        earliest_ns: effect.statement.sent_ns.min(effect.made_ns),
        latest_ns: effect.made_ns,
    }
}

/// The substantial effects with this label, one for each request.
pub(super) fn work_in<'a>(profile: &Profile<'a>, label: &str) -> Vec<&'a Effect> {
    let mut work = Vec::from_iter(
        profile
            .ledger
            .effects
            .iter()
            .filter(|it| it.label() == label),
    );
    work.retain(|effect| profile.is_substantial(effect));
    work.dedup_by_key(|effect| effect.commit);
    work
}

/// Also corrects the lines of work in `state`. `faults` has the times at which faults were in place.
pub(in crate::run::observed) fn judge(
    cell: &Cell,
    state: &mut LogState,
    faults: &[Range<i64>],
) -> Judgement {
    let mut ledger = std::mem::take(&mut state.ledger);
    let closed_ns = state.closed_ns.unwrap_or(i64::MAX);
    ledger.effects.retain(|effect| effect.made_ns <= closed_ns);
    let (system, params) = (&cell.system, &cell.system_params);
    if !system.shares_work(params) {
        retries::backdate(&mut ledger.effects);
    }
    let mut harmless = system.harmless_objects(params);
    let profile = Profile::new(&ledger, &harmless);
    harmless.retain(|name| ledger.effects.iter().all(|effect| effect.object != *name));
    let calm_until_ns = faults
        .iter()
        .map(|fault| fault.start)
        .min()
        .unwrap_or(i64::MAX);
    let units = units::find(&profile, &state.load, calm_until_ns);
    let overwrites = Overwrites::new(&profile, faults, system.shares_work(params));
    let mut judgement = Judgement {
        work: (system.work_label(params))
            .or_else(|| Profile::new(&ledger, &[]).main_work())
            .or(state.work_label.clone()),
        unused_harmless: harmless,
        ..Judgement::default()
    };
    let mut numbers = Numbers::default();
    let mut selection = Selection::new(&profile, judgement.work.as_deref(), faults);
    for (&effect, units) in profile.effects.iter().zip(&units) {
        judgement.shows_harm |=
            !units.is_empty() || effect.row.is_some() && profile.is_substantial(effect);
        if !selection.includes(effect) && units.is_empty() {
            continue;
        }
        let replaced = overwrites.replaced_columns(effect);
        let mut operation = numbers.operation_of(effect, units, &replaced);
        operation.value[PRIVATE_TEXT] = system
            .secrets()
            .hide(describe(&profile, effect, units, &replaced))
            .into();
        judgement.operations.push(operation);
    }
    let mut sees_only_lease = false;
    if system.events().is_some_and(|source| source.works.is_none()) {
        state.lines.retain(|line| !line.is_work());
        let work = work_in(&profile, judgement.work.as_deref().unwrap_or_default());
        sees_only_lease = profile.is_one_lease(&work);
        state.lines.extend(work.into_iter().map(line_of));
        judgement.replaces_log = true;
    } else if sees_logged_units(&profile, &units, &state.lines) {
        forget_repeats(&mut state.lines);
        judgement.replaces_log = true;
    }
    judgement.writes = match faults {
        [] => profile.regular_writes(),
        [fault] => takeover_writes(&profile, fault, &state.lines),
        _ => Vec::new(),
    };
    let work = judgement.work.as_deref().unwrap_or_default();
    judgement
        .operations
        .extend(state.load.operations(&ledger, work, &state.lines));
    judgement.held_write =
        state
            .trial
            .as_ref()
            .map(|trial| match outcome_of(trial, &profile, &units) {
                HeldWrite::WithoutEffect | HeldWrite::Accepted if sees_only_lease => {
                    HeldWrite::OnlyLease
                }
                outcome => outcome,
            });
    judgement
}

fn takeover_writes(
    profile: &Profile<'_>,
    fault: &Range<i64>,
    lines: &[MatchedLine],
) -> Vec<WriteKind> {
    let times = lines
        .iter()
        .filter(|line| line.is_work())
        .map(|line| line.latest_ns);
    let resumed_ns = times.filter(|ns| *ns > fault.start + TAKEOVER_NS / 2).min();
    let end_ns = resumed_ns.map_or(fault.start, |ns| fault.end.min(ns + TAKEOVER_NS));
    profile.takeover_writes(fault.start..end_ns)
}

/// What became of the request that the run has held.
fn outcome_of(trial: &TrialRecord, profile: &Profile<'_>, units: &[Vec<Unit<'_>>]) -> HeldWrite {
    if trial.outcome != HeldWrite::Accepted {
        return trial.outcome;
    }
    let mut own = Vec::from_iter(profile.effects.iter().zip(units));
    own.retain(|(effect, _)| trial.has_made(effect));
    let is_unnamed = |(effect, units): &(&&Effect, &Vec<Unit<'_>>)| {
        effect.row.is_none() && units.is_empty() && !profile.queues.contains(&*effect.object)
    };
    if own.is_empty() {
        HeldWrite::WithoutEffect
    } else if own.iter().all(is_unnamed) {
        HeldWrite::Unnamed
    } else {
        HeldWrite::Accepted
    }
}

/// Whether the units in the lines are the values of items that a store was given for good.
fn sees_logged_units(
    profile: &Profile<'_>,
    units: &[Vec<Unit<'_>>],
    lines: &[MatchedLine],
) -> bool {
    let mut by_column: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for (effect, units) in profile.effects.iter().zip(units) {
        // The account would show no repeat of an item without a name, and a key cannot be repeated.
        if !effect.is_addition() || units.is_empty() && effect.row.is_none() {
            continue;
        }
        let of_row = effect
            .row
            .as_ref()
            .map(|row| &profile.rows[&(&*effect.object, &**row)]);
        // A job's row has its id too, but says nothing of what its handler did.
        let is_job =
            profile.queues.contains(&*effect.object) || of_row.is_some_and(|all| all.len() > 1);
        for (column, value) in effect
            .new
            .iter()
            .flatten()
            .filter(|_| !is_job && !effect.expires)
        {
            by_column
                .entry((&effect.object, column))
                .or_default()
                .insert(value);
        }
    }
    let logged = BTreeSet::from_iter(lines.iter().filter_map(MatchedLine::unit));
    let has_most = |values: &BTreeSet<&str>| {
        logged.intersection(values).count() as f64 >= SEEN_SHARE * logged.len() as f64
    };
    !logged.is_empty() && by_column.values().any(has_most)
}

/// A line may repeat a unit that the store has refused. One that it has accepted shows in its account.
fn forget_repeats(lines: &mut [MatchedLine]) {
    let mut seen = BTreeSet::new();
    for line in lines {
        if line
            .unit()
            .is_some_and(|unit| !seen.insert(unit.to_owned()))
        {
            line.meaning = Meaning::Works(None);
        }
    }
}

/// The values that matter most: `[7] amount 125 → 120`, or `number = 7`.
fn describe<'a>(
    profile: &Profile<'a>,
    effect: &'a Effect,
    units: &[Unit<'_>],
    replaced: &BTreeSet<&'a str>,
) -> String {
    let mut columns = effect.changed_columns();
    let named = BTreeSet::from_iter(units.iter().flatten().map(|(column, _)| *column));
    if !replaced.is_empty() {
        columns.clone_from(replaced);
    } else if columns.iter().any(|column| named.contains(column)) {
        columns.retain(|column| named.contains(column));
    } else if columns
        .iter()
        .any(|column| !profile.is_time(effect, column))
    {
        columns.retain(|column| !profile.is_time(effect, column));
    }
    let change = |column: &str| match (effect.old_value(column), effect.new_value(column)) {
        (Some(old), new) => format!("{column} {old} → {}", new.unwrap_or("nothing")),
        (None, new) => format!("{column} = {}", new.unwrap_or_default()),
    };
    let row = effect
        .row
        .as_ref()
        .filter(|row| !row.is_empty() && **row != effect.object);
    let row = String::from_iter(row.map(|row| format!("[{row}] ")));
    let mut text = (row + &Vec::from_iter(columns.into_iter().map(change)).join(", ")).into_bytes();
    let length = text.len();
    systems::secrets::mask_before_cut(&mut text, length);
    excerpt(&String::from_utf8_lossy(&text), TEXT_CHARS)
}

/// Numbers the rows and units of a run in the order of their first use.
#[derive(Default)]
struct Numbers<'a> {
    rows: BTreeMap<(&'a str, &'a str), usize>,
    units: BTreeMap<(&'a str, Unit<'a>), usize>,
}

impl<'a> Numbers<'a> {
    fn operation_of(
        &mut self,
        effect: &'a Effect,
        units: &[Unit<'a>],
        replaced: &BTreeSet<&str>,
    ) -> Operation {
        let mut value = Map::from_iter([(WRITE.to_owned(), json!(effect.verb))]);
        if let Some(row) = &effect.row {
            let next = self.rows.len() + 1;
            value.insert(
                ROW.to_owned(),
                json!(self.rows.entry((&effect.object, row)).or_insert(next)),
            );
        }
        for unit in units {
            let next = self.units.len() + 1;
            let number = *self
                .units
                .entry((&effect.object, unit.clone()))
                .or_insert(next);
            let all = value.entry(UNITS).or_insert_with(|| json!([]));
            all.as_array_mut()
                .into_iter()
                .for_each(|all| all.push(number.into()));
        }
        let mut begin_ns = effect.statement.sent_ns;
        if !replaced.is_empty() {
            value.insert(REPLACES.to_owned(), true.into());
            begin_ns = effect.statement.known_ns;
        }
        let times_ns = begin_ns.min(effect.made_ns)..effect.made_ns;
        let mut operation = Operation::new(Function::Change, &effect.by, Kind::Ok, times_ns);
        (operation.key, operation.value) = (effect.object.as_str().into(), Value::Object(value));
        operation
    }
}
