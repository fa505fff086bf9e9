//! Shares the trials of a search among scenarios, random plans, milestones, settings and functions.

use nemeses::Fault;
use random::{Dice, Seed};

use super::{faults, settings};
use crate::definitions::suite::scenarios::Scenario;
use crate::strategies::affects::Affected;
use crate::strategies::explore::record::{Search, Trial};
use crate::strategies::explore::space::{FunctionGroup, Side, Space};
use crate::strategies::workload_choice::WorkloadChoice;

/// One trial in this many has a random plan until every scenario has had its turn, and then every
/// second one.
const RANDOM_IN_OPENING_EVERY: usize = 5;
/// One random plan in this many gets a fault that no verdict covers yet.
const UNTESTED_EVERY: u64 = 4;
/// One in this many turns of random plans goes to a rare milestone, once each workload has had one.
const MILESTONE_EVERY: u64 = 2;
/// One trial in this many parks functions, if a profile has found any.
const FUNCTIONS_EVERY: usize = 5;
/// One in this many turns of random plans goes to an entry of `[affects]`.
const AFFECTED_EVERY: u64 = 3;

/// What a trial is for.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'s> {
    /// A scenario's first trial: as it is written, with every range low.
    Opening(&'s Scenario, Side),
    Variation(&'s Scenario),
    /// A workload's first random plan. It may be its only trial, so it has a fault.
    FirstOf(&'s WorkloadChoice),
    /// A random plan, with a fault that it must have.
    Random(Option<&'static Fault>),
    /// A trial that reached a milestone, with a further fault aimed at it.
    Milestone(&'s str, &'s Trial),
    /// The scenario and servers of a trial that reached a milestone, with other workloads.
    OtherWorkloads(&'s str, &'s Trial, &'s Scenario),
    /// A scenario once for each of some functions.
    Functions(&'s FunctionGroup, &'s Scenario),
    /// A setting at an end of its range, with what it affects.
    Affected(&'s Affected),
}

/// The turn of the trial with this index: `Ok` among the scenarios, or `Err` among the random plans.
pub(super) fn turn_of(index: usize, scenarios: usize) -> Result<usize, usize> {
    let mut scenario = 0;
    let mut random = 0;
    for at in 0.. {
        let every = if scenario < scenarios {
            RANDOM_IN_OPENING_EVERY
        } else {
            2
        };
        let is_random = scenarios == 0 || at % every == 1;
        match is_random {
            _ if at == index => return if is_random { Err(random) } else { Ok(scenario) },
            true => random += 1,
            false => scenario += 1,
        }
    }
    unreachable!("the loop reaches the index")
}

pub(super) fn purpose_of<'s>(
    space: &'s Space,
    search: &'s Search,
    stream: Seed,
    index: usize,
) -> Purpose<'s> {
    let mut dice = stream.at(index).dice("purpose");
    // Shards begin at different places, so that a short search covers them all.
    let offset = |count: usize| {
        search.shard.map_or(0, |it| {
            (0..it.count()).position(|at| it.has(at)).unwrap_or(0) * count / it.count()
        })
    };
    let groups = space.function_groups.as_deref().unwrap_or_default();
    let every = if space.opening.is_empty() {
        2
    } else {
        FUNCTIONS_EVERY
    };
    if !groups.is_empty() && index % every == every - 1 {
        let group = &groups[(index / every + offset(groups.len())) % groups.len()];
        let scenario = space.scenarios.iter().find(|it| it.name == group.scenario);
        return scenario.map_or(Purpose::Random(None), |it| Purpose::Functions(group, it));
    }
    let index = if groups.is_empty() {
        index
    } else {
        index - index / every
    };
    let has_workload = |it: &&Affected| {
        it.workload
            .as_ref()
            .is_none_or(|name| space.workloads.iter().any(|it| it.workload.name() == name))
    };
    let affected = Vec::from_iter(space.affected.iter().filter(has_workload));
    let order = stream
        .dice("order")
        .shuffled(&Vec::from_iter(&space.workloads));
    let count = space.opening.len();
    let scenario = |turn: usize| {
        let (index, side) = space.opening[(turn + offset(count)) % count];
        (&space.scenarios[index], side)
    };
    match turn_of(index, count) {
        Ok(turn) if turn < count => Purpose::Opening(scenario(turn).0, scenario(turn).1),
        Ok(turn) => Purpose::Variation(scenario(turn).0),
        Err(turn) if turn < order.len() => Purpose::FirstOf(order[turn]),
        Err(_) if !affected.is_empty() && dice.below(AFFECTED_EVERY) == 0 => dice
            .pick(&affected)
            .map_or(Purpose::Random(None), |it| Purpose::Affected(it)),
        Err(_) if !search.milestones.is_empty() && dice.below(MILESTONE_EVERY) == 0 => {
            purpose_for_milestone(&mut dice, space, search).unwrap_or(Purpose::Random(None))
        }
        Err(_) if dice.below(UNTESTED_EVERY) == 0 => {
            Purpose::Random(faults::pick_untested_fault(&mut dice, space, search))
        }
        Err(_) => Purpose::Random(None),
    }
}

/// Returns to a rare milestone, or tries a scenario with maintenance if no trial has reached it.
fn purpose_for_milestone<'s>(
    dice: &mut Dice,
    space: &'s Space,
    search: &'s Search,
) -> Option<Purpose<'s>> {
    let (name, Some(trial)) = settings::pick_rare_milestone(dice, search)? else {
        let all = space.scenarios.iter();
        let all = Vec::from_iter(all.filter(|it| it.maintenance && !it.aims_at_milestone()));
        return dice.pick(&all).map(|it| Purpose::Variation(it));
    };
    Some(
        match scenario_of(space, trial).filter(|_| dice.below(2) == 0) {
            Some(scenario) => Purpose::OtherWorkloads(name, trial, scenario),
            None => Purpose::Milestone(name, trial),
        },
    )
}

/// The scenario that may have led a trial to its milestones.
pub(super) fn scenario_of<'s>(space: &'s Space, trial: &Trial) -> Option<&'s Scenario> {
    let mut all = space.scenarios.iter();
    all.find(|it| {
        trial.scenarios.contains(&it.name) && !it.aims_at_milestone() && !it.aims_at_function()
    })
}
