//! Draws the cell of a trial. Each has only a few features, because features suppress each other
//! (Groce et al., Swarm Testing, ISSTA 2012).

use std::collections::{BTreeMap, BTreeSet};

use nemeses::{Effect, Fault, Requirement};
use params::{Param, Params};
use random::{Dice, Seed};
use toml::Table;

use super::record::{FAULT_FEATURE, Search};
use super::space::{Space, WorkloadChoice, has_param, set_param};
use super::values::{draw_from_range, draw_param};
use crate::preflight::default_params;
use crate::run::observe::STATUS;
use crate::shrink::settings::{CLIENTS, SYSTEM_PARAMS, WORKLOAD_PARAMS};
use crate::suite::Cell;

/// The number of fault families in a trial is one of these.
const FAMILY_COUNTS: &[usize] = &[0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3];
/// The share of a trial's parameters that are changed is one of these, in percent.
const CHANGED_PERCENT: &[u64] = &[15, 35, 60];
/// One trial in this many may contain the plan of a finding, because another bug may need it too.
const UNRESTRICTED_EVERY: u64 = 5;
/// One trial in this many gets a fault that no verdict covers yet.
const UNTESTED_EVERY: u64 = 4;
/// Such a fault is no longer preferred once this many trials have planned it.
const UNTESTED_TRIALS_MAX: usize = 3;
/// A trial gets at most this many client nodes and threads, unless it has its workload's defaults.
const CLIENT_NODES_MAX: usize = 8;
const THREADS_MAX: usize = 128;
const ATTEMPTS: usize = 200;
/// The number of attempts with one workload before another is chosen.
const ATTEMPTS_PER_WORKLOAD: usize = 10;
/// The number of attempts with the same servers and faults. If every attempt drew them again, faults
/// that conflict with some settings would be rare.
const ATTEMPTS_PER_SCENARIO: usize = 5;

/// A cell to run, with its seed set and its faults still to be drawn from it.
pub(super) struct DrawnTrial {
    pub cell: Cell,
    pub features: BTreeSet<String>,
}

/// The source of a trial's servers and faults.
struct Scenario {
    dice: Dice,
    /// A fault that the trial must have.
    required: Option<&'static dyn Fault>,
    /// The fewest fault families. A workload's first trial may be its only one, so it has a fault.
    families_min: usize,
}

/// Draws the trial with this number, which counts from 1.
///
/// # Errors
/// Why the last attempt was invalid, if all were.
pub(super) fn draw_trial(
    space: &Space,
    search: &Search,
    number: u64,
) -> Result<DrawnTrial, String> {
    let shard = search.shard.map(|shard| shard.to_string());
    let stream = Seed::new(search.seed).named(&shard.unwrap_or_default());
    let mut dice = stream.at(number as usize).dice("trial");
    let may_repeat = dice.below(UNRESTRICTED_EVERY) == 0;
    // The first trials take each workload once.
    let order = stream
        .dice("order")
        .shuffled(&Vec::from_iter(&space.workloads));
    let mut choice = order.get(number as usize - 1).copied();
    let wants_untested = choice.is_none() && dice.below(UNTESTED_EVERY) == 0;
    let untested = wants_untested.then(|| pick_untested_fault(&mut dice, space, search));
    let mut fallback = Err(String::new());
    for attempt in 1..=ATTEMPTS {
        let workload = *choice.get_or_insert_with(|| pick_workload(&mut dice, space));
        let name = format!("scenario/{}", (attempt - 1) / ATTEMPTS_PER_SCENARIO);
        let scenario = Scenario {
            dice: stream.at(number as usize).dice(&name),
            required: untested.flatten().filter(|_| attempt <= ATTEMPTS / 2),
            families_min: usize::from(number as usize <= order.len()),
        };
        match draw_cell(&mut dice, scenario, space, search, workload, number) {
            Ok(trial)
                if !may_repeat && search.avoids(workload.workload.name(), &trial.features) =>
            {
                fallback = Ok(trial);
            }
            Ok(trial) => return Ok(trial),
            Err(why) => fallback = fallback.or(Err(why)),
        }
        choice = choice.filter(|_| attempt % ATTEMPTS_PER_WORKLOAD != 0);
    }
    fallback
}

/// A fault that has affected no trial with a verdict. Some apply to few workloads, and would
/// otherwise be left to one trial, or to none.
fn pick_untested_fault(
    dice: &mut Dice,
    space: &Space,
    search: &Search,
) -> Option<&'static dyn Fault> {
    let untested = search.untested_faults();
    let is_due = |fault: &&dyn Fault| {
        let feature = format!("{FAULT_FEATURE}{}", fault.name());
        let trials = search.trials.iter();
        let planned = trials.filter(|trial| trial.features.contains(&feature));
        untested.contains(&fault.name()) && planned.count() < UNTESTED_TRIALS_MAX
    };
    let due = Vec::from_iter(space.faults.iter().copied().filter(is_due));
    dice.pick(&due).copied()
}

/// The parameters of a workload that a trial may change.
fn tunable_params(choice: &WorkloadChoice) -> Vec<&'static Param> {
    let defaults = Params::resolve(choice.workload.params(), []).unwrap_or_default();
    let declaration = choice.workload.declaration(&defaults).unwrap_or_default();
    let declared = choice.workload.params().iter();
    declared
        .filter(|param| declaration.tunable.contains(&param.name))
        .filter(|param| !has_param(&choice.fixed, WORKLOAD_PARAMS, param.name))
        .collect()
}

/// Picks a workload. Those that call the same functions share their trials, and each gets trials
/// in proportion to the pairs of its parameters, because most bugs need at most two features.
fn pick_workload<'s>(dice: &mut Dice, space: &'s Space) -> &'s WorkloadChoice {
    let main_functions = |choice: &WorkloadChoice| {
        let defaults = Params::resolve(choice.workload.params(), []).unwrap_or_default();
        let functions = choice.workload.functions(&defaults);
        functions
            .into_iter()
            .take(2)
            .map(|(name, _)| name)
            .collect::<Vec<_>>()
    };
    let weight = |choice: &WorkloadChoice| {
        let alike = space.workloads.iter().map(main_functions);
        let alike = alike.filter(|other| *other == main_functions(choice));
        60 * (1 + tunable_params(choice).len() as u64).pow(2) / (alike.count() as u64).div_ceil(2)
    };
    let weights = Vec::from_iter(space.workloads.iter().map(weight));
    &space.workloads[dice.weighted_index(&weights).unwrap_or(0)]
}

/// Draws the servers and faults from `scenario`, and everything else from `dice`.
fn draw_cell(
    dice: &mut Dice,
    mut scenario: Scenario,
    space: &Space,
    search: &Search,
    choice: &WorkloadChoice,
    number: u64,
) -> Result<DrawnTrial, String> {
    let mut table = choice.fixed.clone();
    let seed = dice.below(1 << 32);
    table.insert("id".to_owned(), format!("trial-{number}").into());
    table.insert("seed".to_owned(), (seed as i64).into());
    let nodes = draw_nodes(&mut scenario.dice, space);
    table.insert("nodes".to_owned(), (nodes as i64).into());
    let is_default_load = !draw_workload_params(dice, space, choice, &mut table);
    keep_derived_clients_if_more(space, choice, &mut table)?;
    let percent = dice.pick(CHANGED_PERCENT).copied().unwrap_or(0);
    for (name, range) in space.base.system.ranges() {
        if dice.below(100) < percent
            && !has_param(&table, SYSTEM_PARAMS, name)
            && let Some(value) = draw_from_range(dice, range)
        {
            set_param(&mut table, SYSTEM_PARAMS, name, value);
        }
    }
    let mut cell = space.resolve(table.clone())?;
    let placement = cell.workload.placement(&cell.workload_params);
    if !is_default_load
        && (placement.client_nodes > CLIENT_NODES_MAX || placement.threads() > THREADS_MAX)
    {
        return Err("too many clients".to_owned());
    }
    let mut faults = draw_faults(&mut scenario, space, &cell);
    match scenario.required {
        Some(fault) if !cell.can_draw(fault) => {
            return Err(format!("{} does not apply", fault.name()));
        }
        Some(fault) if !faults.contains(&fault.name()) => {
            faults.pop();
            faults.push(fault.name());
        }
        _ => {}
    }
    if !faults.is_empty() {
        let random = Table::from_iter([
            ("faults".to_owned(), faults.into()),
            ("version".to_owned(), 4.into()),
        ]);
        table.insert("random-faults".to_owned(), random.into());
        cell = space.resolve(table)?;
    }
    cell.prepare_for_dense_plan();
    let reports_leader = cell.is_observed() || space.functions.iter().any(|name| name == STATUS);
    if let Some(options) = &mut cell.schedule.dense {
        options.file_triggers = space.has_disk_layer;
        options.has_leader = reports_leader && !search.is_leaderless();
    }
    let drawn = cell.with_drawn_plan(seed).map_err(|why| why.to_string())?;
    if drawn.may_avoid_isolated_read() {
        return Err("the clients would avoid the isolated server".to_owned());
    }
    // A finding must be a cell that a suite accepts.
    space.resolve_plan(&drawn.to_toml(seed, &[]))?;
    let features = space.features(&drawn);
    Ok(DrawnTrial { cell, features })
}

/// Removes the drawn numbers of clients if they are below the derived ones, which are the fewest
/// that give each server its requests and each lock a rival.
fn keep_derived_clients_if_more(
    space: &Space,
    choice: &WorkloadChoice,
    table: &mut Table,
) -> Result<(), String> {
    let mut derived = table.clone();
    if let Some(toml::Value::Table(params)) = derived.get_mut(WORKLOAD_PARAMS) {
        let is_pinned = |name: &str| has_param(&choice.fixed, WORKLOAD_PARAMS, name);
        params.retain(|name, _| !CLIENTS.contains(&name) || is_pinned(name));
    }
    if derived == *table {
        return Ok(());
    }
    let placement = |table: &Table| {
        let cell = space.resolve(table.clone());
        cell.map(|cell| cell.workload.placement(&cell.workload_params))
    };
    let (drawn, least) = (placement(table)?, placement(&derived)?);
    if drawn.client_nodes < least.client_nodes || drawn.threads() < least.threads() {
        *table = derived;
    }
    Ok(())
}

/// Prefers the median cluster, and then the smallest, which costs least.
fn draw_nodes(dice: &mut Dice, space: &Space) -> usize {
    let median = (space.nodes.len() - 1) / 2;
    let indices: Vec<usize> = (0..space.nodes.len())
        .chain([0, median, median, median, median])
        .collect();
    space.nodes[dice.pick(&indices).copied().unwrap_or(0)]
}

/// Changes some tunable parameters, as far as the workload and the client allow. Returns whether it
/// changed any.
fn draw_workload_params(
    dice: &mut Dice,
    space: &Space,
    choice: &WorkloadChoice,
    table: &mut Table,
) -> bool {
    let percent = dice.pick(CHANGED_PERCENT).copied().unwrap_or(0);
    let mut has_changed = false;
    for param in dice.shuffled(&tunable_params(choice)) {
        let Some(value) = draw_param(dice, param).filter(|_| dice.below(100) < percent) else {
            continue;
        };
        let mut changed = table.clone();
        set_param(&mut changed, WORKLOAD_PARAMS, param.name, value);
        if choice.missing_functions(&changed, &space.functions) == Some(Vec::new()) {
            (*table, has_changed) = (changed, true);
        }
    }
    has_changed
}

/// Faults that act alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Family {
    Pause,
    Exit,
    Partition,
    Impairment,
    Clock,
    Disk,
    Damage,
    Reconfiguration,
    Other,
    /// Maintenance, which runs beside the faults of any family.
    Background,
}

impl Family {
    /// How often the family is drawn. Faults that cause a recovery or a failover run the most code.
    /// Among the others, more than two members add no weight.
    fn weight(self, members: usize, cell: &Cell) -> u64 {
        let can_fail_over = cell.cluster.nodes > 1 || cell.effective_timing().ttl_ns.is_some();
        match self {
            Family::Exit => 4,
            Family::Pause | Family::Partition if can_fail_over => 4,
            _ => members.min(2) as u64,
        }
    }
}

fn family_of(fault: &dyn Fault) -> Family {
    match fault.effect(&default_params(fault)) {
        _ if fault.damages_data() => Family::Damage,
        _ if fault.is_gradual() => Family::Reconfiguration,
        Effect::Frozen => Family::Pause,
        Effect::Ended { .. } => Family::Exit,
        Effect::Cut => Family::Partition,
        Effect::Impaired(_) => Family::Impairment,
        Effect::ClockMoved { .. } | Effect::MachineClockMoved { .. } => Family::Clock,
        Effect::Transparent => Family::Background,
        _ if fault.requirements().contains(&Requirement::DataDir) => Family::Disk,
        Effect::Degraded { .. } | Effect::Outage => Family::Other,
    }
}

/// The names of one fault from each of a few families, and of some maintenance commands.
fn draw_faults(scenario: &mut Scenario, space: &Space, cell: &Cell) -> Vec<&'static str> {
    let dice = &mut scenario.dice;
    let mut families: BTreeMap<Family, Vec<&'static str>> = BTreeMap::new();
    for &fault in space.faults.iter().filter(|&&fault| cell.can_draw(fault)) {
        let family = families.entry(family_of(fault)).or_default();
        family.push(fault.name());
    }
    let mut names = families.remove(&Family::Background).unwrap_or_default();
    names.retain(|_| dice.below(4) == 0);
    let count = dice.pick(FAMILY_COUNTS).copied().unwrap_or(0);
    let mut families = Vec::from_iter(families);
    for _ in 0..count.max(scenario.families_min) {
        let weights = families
            .iter()
            .map(|(one, all)| one.weight(all.len(), cell));
        if let Some(index) = dice.weighted_index(&Vec::from_iter(weights)) {
            names.extend(dice.pick(&families.remove(index).1));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The features of 400 trials of `register` on conclave.
    fn draw_features(faults: &[&str], nodes: &[usize], search: &Search) -> Vec<BTreeSet<String>> {
        let text = "name = 's'\n[[cell]]\nid = 'a'\nsystem = 'conclave'\nworkload = 'register'";
        let base = crate::suite::parse("s.toml", text).unwrap().cells.remove(0);
        let space = Space {
            system: "conclave".to_owned(),
            machines: Vec::new(),
            functions: ["read", "write", "cas", STATUS].map(str::to_owned).into(),
            version: String::new(),
            workloads: vec![WorkloadChoice {
                workload: base.workload,
                fixed: "workload = 'register'".parse().unwrap(),
            }],
            faults: Vec::from_iter(faults.iter().map(|name| nemeses::find(name).unwrap())),
            nodes: nodes.to_vec(),
            has_disk_layer: false,
            attacher: None,
            pinned: Vec::new(),
            control: Params::default(),
            base,
        };
        let draw = |number| draw_trial(&space, search, number).unwrap();
        (1..=400).map(|number| draw(number).features).collect()
    }

    fn count(trials: &[BTreeSet<String>], feature: &str) -> usize {
        trials.iter().filter(|one| one.contains(feature)).count()
    }

    #[test]
    fn partitions_are_as_frequent_as_kills_although_some_routes_rule_them_out() {
        let trials = draw_features(&["kill", "cut", "freeze", "slow"], &[3], &Search::default());
        let [kills, cuts, slow] =
            ["fault kill", "fault cut", "fault slow"].map(|fault| count(&trials, fault));
        assert!(cuts.abs_diff(kills) < kills / 6, "{cuts} and {kills}");
        assert!((1..cuts * 2 / 3).contains(&slow), "{slow}");
    }

    #[test]
    fn a_fault_without_a_verdict_is_preferred_for_a_few_trials() {
        let mut search = Search {
            faults: vec!["slow".to_owned()],
            ..Search::default()
        };
        let faults = ["kill", "cut", "freeze", "slow", "lossy", "duplicate"];
        let slow = |search: &Search| count(&draw_features(&faults, &[3], search), "fault slow");
        let preferred = slow(&search);
        for _ in 0..UNTESTED_TRIALS_MAX {
            crate::explore::findings::tests::add_trial(&mut search, &["fault slow"], &[]);
        }
        assert!(preferred > slow(&search) + 50, "{preferred}");
    }

    #[test]
    fn a_single_server_without_leases_is_killed_more_often_than_paused() {
        let trials = draw_features(
            &["kill", "freeze", "clock", "reset"],
            &[1],
            &Search::default(),
        );
        let [kills, pauses] = ["fault kill", "fault freeze"].map(|fault| count(&trials, fault));
        assert!((1..kills * 2 / 3).contains(&pauses), "{pauses} and {kills}");
    }
}
