//! Draws the parameters of a trial's system and workloads.

use std::collections::BTreeSet;

use random::Dice;
use toml::Table;

use super::values::{draw_from_range, draw_near_end, draw_param};
use crate::definitions::suite::settings::CLIENTS;
use crate::definitions::suite::{CellSpec, set_param};
use crate::strategies::explore::record::{Search, Trial};
use crate::strategies::explore::space::Space;
use crate::strategies::workload_choice::WorkloadChoice;

/// The share of a trial's parameters that are changed is one of these, in percent.
const CHANGED_PERCENT: &[u64] = &[15, 35, 60];
/// A milestone that no trial has reached may be unreachable, so it weighs as one that this many have.
const UNREACHED_AS_TRIALS: u64 = 10;

/// How the system's ranges are drawn. Rare code, such as sending a snapshot, often needs several
/// thresholds to be low at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ranges {
    /// Some of them, independently.
    Singly,
    AllLow,
    /// All of them, each near one of its ends.
    AllExtreme,
    /// Only the election timeout is low. Frequent snapshots would repair a replica that has diverged.
    FastFailover,
}

pub(super) fn draw_system_params(dice: &mut Dice, space: &Space, how: Ranges, params: &mut Table) {
    let percent = dice.pick(CHANGED_PERCENT).copied().unwrap_or(0);
    for (name, range) in space.base.system.ranges() {
        let is_low = how == Ranges::AllLow || dice.below(3) > 0;
        let value = match how {
            _ if params.contains_key(name) => None,
            Ranges::FastFailover => draw_near_end(dice, range, true)
                .filter(|_| name.replace('_', "-") == "election-timeout"),
            Ranges::Singly => draw_from_range(dice, range).filter(|_| dice.below(100) < percent),
            Ranges::AllLow | Ranges::AllExtreme => draw_near_end(dice, range, is_low),
        };
        if let Some(value) = value {
            set_param(params, name, value);
        }
    }
}

/// A cell of one workload, with some tunable parameters changed as far as the workload
/// and the client allow. Those in `always` are among them.
pub(super) fn draw_workload_params(
    dice: &mut Dice,
    space: &Space,
    choice: &WorkloadChoice,
    nodes: usize,
    always: &[String],
) -> anyhow::Result<CellSpec> {
    let mut spec = choice.fixed.clone();
    spec.nodes = Some(nodes);
    let tunable = choice.declaration().tunable;
    let percent = dice.pick(CHANGED_PERCENT).copied().unwrap_or(0);
    for param in dice.shuffled(choice.workload.params()) {
        let Some(value) = draw_param(dice, &param) else {
            continue;
        };
        let is_chosen = dice.below(100) < percent || always.iter().any(|name| name == param.name);
        let is_pinned = choice.fixed.workload_params.contains_key(param.name);
        if !is_chosen || is_pinned || !tunable.contains(&param.name) {
            continue;
        }
        let mut changed = spec.clone();
        set_param(&mut changed.workload_params, param.name, value);
        if choice.missing_functions(&changed, &space.functions) == Some(Vec::new()) {
            spec = changed;
        }
    }
    keep_derived_clients_if_more(space, choice, &mut spec)?;
    Ok(spec)
}

/// Removes the drawn numbers of clients if they are below the derived ones, which are the fewest
/// that give each server its requests and each lock a rival.
fn keep_derived_clients_if_more(
    space: &Space,
    choice: &WorkloadChoice,
    spec: &mut CellSpec,
) -> anyhow::Result<()> {
    let pinned = &choice.fixed.workload_params;
    let mut derived = spec.clone();
    derived
        .workload_params
        .retain(|name, _| !CLIENTS.contains(&name) || pinned.contains_key(name));
    if derived == *spec {
        return Ok(());
    }
    let placement = |spec: &CellSpec| {
        let cell = space.resolve(spec);
        cell.map(|cell| cell.workload.placement(&cell.workload_params))
    };
    let drawn = placement(spec)?;
    let least = placement(&derived)?;
    if drawn.client_nodes < least.client_nodes || drawn.threads() < least.threads() {
        *spec = derived;
    }
    Ok(())
}

/// A milestone, preferably one that few trials have reached, and one of those trials if there is any.
pub(super) fn pick_rare_milestone<'s>(
    dice: &mut Dice,
    search: &'s Search,
) -> Option<(&'s str, Option<&'s Trial>)> {
    let reaching = |name: &String| {
        let trials = search.decided().filter(|trial| !trial.settings.is_empty());
        Vec::from_iter(trials.filter(|trial| trial.milestones.contains(name)))
    };
    let trials = Vec::from_iter(search.milestones.iter().map(reaching));
    let weight = |all: &Vec<&Trial>| match all.len() {
        0 => 1_000_000 / UNREACHED_AS_TRIALS,
        count => 1_000_000 / count as u64,
    };
    let index = dice.weighted_index(&Vec::from_iter(trials.iter().map(weight)))?;
    // Each way to it gets an equal chance, or the first one found would crowd out the others.
    let ways = BTreeSet::from_iter(trials[index].iter().map(|trial| &trial.scenarios));
    let way = dice.pick(&Vec::from_iter(ways)).copied();
    let alike = trials[index].iter().filter(|it| Some(&it.scenarios) == way);
    let trial = dice.pick(&Vec::from_iter(alike.copied())).copied();
    Some((&search.milestones[index], trial))
}
