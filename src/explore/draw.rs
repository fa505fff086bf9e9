//! Draws the cell of a trial: a scenario, or a random plan. Each has only a few features, because
//! features suppress each other (Groce et al., Swarm Testing, ISSTA 2012).

mod exhausted;
mod faults;
mod settings;
#[cfg(test)]
mod tests;
mod values;
mod workloads;

use std::collections::BTreeSet;

use nemeses::Fault;
use random::{Dice, Seed};
use toml::{Table, Value};

use self::exhausted::Exhausted;
use self::settings::Ranges;
use super::record::{Search, Trial};
use super::space::{Side, Space, WorkloadChoice, combine_workloads, table_of_workload};
use crate::shrink::settings::{SYSTEM_PARAMS, WORKLOAD_PARAMS};
use crate::suite::scenarios::{Choices, Expansion, Scenario};
use crate::suite::{Cell, DENSE_WITH_CLIENTS};

const SECOND: u64 = 1_000_000_000;
/// One trial in this many has a random plan until every scenario has had its turn, and then every
/// second one.
const RANDOM_IN_OPENING_EVERY: usize = 5;
/// One trial in this many may contain the plan of a finding, because another bug may need it too.
const UNRESTRICTED_EVERY: u64 = 5;
/// One random plan in this many gets a fault that no verdict covers yet.
const UNTESTED_EVERY: u64 = 4;
/// One in this many turns of random plans goes to a rare milestone, once each workload has had one.
const MILESTONE_EVERY: u64 = 2;
/// The numbers of workloads in a scenario's first trial, in a later one, and in a random plan.
const OPENING_WORKLOADS: &[usize] = &[2, 3];
const SCENARIO_WORKLOADS: &[usize] = &[1, 2, 2, 3];
const RANDOM_WORKLOADS: &[usize] = &[1, 1, 2];
/// A trial gets at most this many client nodes and threads, unless it has one workload's defaults.
const CLIENT_NODES_MAX: usize = 11;
const THREADS_MAX: usize = 128;
const ATTEMPTS: usize = 200;
/// After this many attempts, a trial that may repeat a finding will do.
const AVOIDING_ATTEMPTS: usize = 80;
/// After this many attempts, a random plan takes the place of a scenario.
const SCENARIO_ATTEMPTS: usize = 40;
/// The number of attempts with the same servers and faults. If every attempt drew them again, faults
/// that conflict with some settings would be rare.
const ATTEMPTS_PER_FAULTS: usize = 5;

/// A cell to run, with its seed set and its random faults still to be drawn from it.
pub(super) struct DrawnTrial {
    pub cell: Cell,
    pub features: BTreeSet<String>,
    /// The cell's servers, workloads and parameters as TOML, with the `seed` that varied its scenarios.
    pub settings: String,
}

/// What a trial is for.
#[derive(Clone, Copy)]
enum Purpose<'s> {
    /// A scenario's first trial: as it is written, with every range low.
    Opening(&'s Scenario, Side),
    Variation(&'s Scenario),
    /// A workload's first random plan. It may be its only trial, so it has a fault.
    FirstOf(&'s WorkloadChoice),
    /// A random plan, with a fault that it must have.
    Random(Option<&'static dyn Fault>),
    /// A trial that reached a milestone, with a further fault aimed at it.
    Milestone(&'s str, &'s Trial),
    /// The scenario and servers of a trial that reached a milestone, with other workloads.
    OtherWorkloads(&'s str, &'s Trial, &'s Scenario),
}

/// One attempt to draw a trial.
struct Attempt<'s> {
    space: &'s Space,
    search: &'s Search,
    purpose: Purpose<'s>,
    /// Whether so many attempts have failed that it has only one workload.
    prefers_few: bool,
    /// Draws the servers and the kinds of fault; `dice` draws everything else.
    fault_dice: Dice,
    dice: &'s mut Dice,
}

/// The turn of the trial with this index: `Ok` among the scenarios, or `Err` among the random plans.
fn turn_of(index: usize, scenarios: usize) -> Result<usize, usize> {
    let (mut scenario, mut random) = (0, 0);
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

fn purpose_of<'s>(space: &'s Space, search: &'s Search, stream: Seed, index: usize) -> Purpose<'s> {
    let mut dice = stream.at(index).dice("purpose");
    let order = stream
        .dice("order")
        .shuffled(&Vec::from_iter(&space.workloads));
    let count = space.opening.len();
    let scenario = |turn: usize| {
        // Shards begin at different places, so that a short search covers them all.
        let shard = search.shard.map_or(0, |it| {
            (0..it.count()).position(|at| it.has(at)).unwrap_or(0) * count / it.count()
        });
        let (index, side) = space.opening[(turn + shard) % count];
        (&space.scenarios[index], side)
    };
    match turn_of(index, count) {
        Ok(turn) if turn < count => Purpose::Opening(scenario(turn).0, scenario(turn).1),
        Ok(turn) => Purpose::Variation(scenario(turn).0),
        Err(turn) if turn < order.len() => Purpose::FirstOf(order[turn]),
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
fn scenario_of<'s>(space: &'s Space, trial: &Trial) -> Option<&'s Scenario> {
    let mut all = space.scenarios.iter();
    all.find(|it| trial.scenarios.contains(&it.name) && !it.aims_at_milestone())
}

/// Draws the trial with this number. `index` counts the trials that were drawn before it.
///
/// # Errors
/// Why the first attempt was invalid, if all were.
pub(super) fn draw_trial(
    space: &Space,
    search: &Search,
    number: u64,
    index: usize,
) -> Result<DrawnTrial, String> {
    let shard = search.shard.map(|shard| shard.to_string());
    let stream = Seed::new(search.seed).named(&shard.unwrap_or_default());
    let mut dice = stream.at(index).dice("trial");
    let mut purpose = purpose_of(space, search, stream, index);
    let may_repeat = dice.below(UNRESTRICTED_EVERY) == 0 || matches!(purpose, Purpose::Opening(..));
    let exhausted = Exhausted::of(space, search);
    // The first of the trials that are least likely to repeat a finding.
    let mut fallback: Result<(usize, DrawnTrial), String> = Err(String::new());
    for attempt in 0..ATTEMPTS {
        if attempt == SCENARIO_ATTEMPTS {
            purpose = Purpose::Random(None);
        } else if attempt >= AVOIDING_ATTEMPTS && fallback.is_ok() {
            break;
        }
        let attempt = Attempt {
            space,
            search,
            purpose,
            prefers_few: attempt >= SCENARIO_ATTEMPTS / 2,
            fault_dice: stream
                .at(index)
                .dice(&format!("faults/{}", attempt / ATTEMPTS_PER_FAULTS)),
            dice: &mut dice,
        };
        match attempt.draw(number) {
            Ok(trial) => {
                let workloads = trial.cell.workload_names();
                let risk = exhausted.count(&workloads, &trial.features)
                    + usize::from(!may_repeat && search.avoids(&workloads, &trial.features));
                if risk == 0 {
                    return trial.with_failover(space);
                } else if !fallback.as_ref().is_ok_and(|(least, _)| *least <= risk) {
                    fallback = Ok((risk, trial));
                }
            }
            Err(why) => fallback = fallback.or(Err(why)),
        }
    }
    fallback?.1.with_failover(space)
}

impl DrawnTrial {
    fn with_failover(mut self, space: &Space) -> Result<DrawnTrial, String> {
        if self.cell.is_observed() {
            let drawn = self.cell.with_drawn_plan(self.cell.seed.unwrap_or(0));
            self.cell = space.with_failover(drawn.map_err(|why| why.to_string())?)?;
            self.features = space.features(&self.cell);
        }
        Ok(self)
    }
}

impl<'s> Attempt<'s> {
    fn draw(mut self, number: u64) -> Result<DrawnTrial, String> {
        let (space, seed) = (self.space, self.dice.below(1 << 32));
        let mut table = self.draw_or_reuse_settings(seed)?;
        let plain = space.resolve(table.clone())?;
        let expansion = self.expand_scenarios(&plain)?;
        self.set_scenario_params(&mut table, &plain, &expansion);
        let settings = table.to_string();
        table.insert("id".to_owned(), format!("trial-{number}").into());
        table.insert("seed".to_owned(), (seed as i64).into());
        let has_bursts = !expansion.faults.is_empty() || self.dice.below(2) == 0;
        table.insert("bursts".to_owned(), has_bursts.into());
        table.insert("faults".to_owned(), expansion.with_timed_fault().into());
        let random = self.draw_random_faults(&plain, &expansion)?;
        if !random.is_empty() {
            let random = Table::from_iter([
                ("faults".to_owned(), random.into()),
                ("version".to_owned(), (DENSE_WITH_CLIENTS as i64).into()),
            ]);
            table.insert("random-faults".to_owned(), random.into());
        }
        let cell = self.resolve_short(table.clone(), &expansion)?;
        let drawn = cell.with_drawn_plan(seed).map_err(|why| why.to_string())?;
        self.check_load(&table, &drawn, &expansion)?;
        // A finding must be a cell that a suite accepts.
        space.resolve_plan(&drawn.to_toml(seed, &[]))?;
        let features = space.features(&drawn);
        Ok(DrawnTrial {
            cell,
            features,
            settings,
        })
    }

    fn scenario(&self) -> Option<&'s Scenario> {
        match self.purpose {
            Purpose::Opening(scenario, _)
            | Purpose::Variation(scenario)
            | Purpose::OtherWorkloads(.., scenario) => Some(scenario),
            _ => None,
        }
    }

    /// The trial's settings. They have a `seed` unless its scenario is to be as written.
    fn draw_or_reuse_settings(&mut self, seed: u64) -> Result<Table, String> {
        let parse = |trial: &Trial| {
            trial
                .settings
                .parse::<Table>()
                .map_err(|why| why.to_string())
        };
        let kept = match self.purpose {
            Purpose::Milestone(_, trial) => return parse(trial),
            Purpose::OtherWorkloads(_, trial, _) => {
                let mut all = parse(trial)?;
                all.retain(|key, _| ["nodes", SYSTEM_PARAMS, "seed"].contains(&key));
                all
            }
            Purpose::Opening(..) => Table::new(),
            _ => Table::from_iter([("seed".to_owned(), (seed as i64).into())]),
        };
        let mut table = self.draw_settings()?;
        table.extend(kept);
        Ok(table)
    }

    /// The table of a cell with its servers, workloads and parameters.
    fn draw_settings(&mut self) -> Result<Table, String> {
        let (space, scenario) = (self.space, self.scenario());
        let is_opening = matches!(self.purpose, Purpose::Opening(..));
        let nodes = self.draw_nodes();
        let (side, counts) = match self.purpose {
            Purpose::Opening(_, side) => (side, OPENING_WORKLOADS),
            Purpose::Variation(_) | Purpose::OtherWorkloads(..) => (Side::Both, SCENARIO_WORKLOADS),
            _ => (Side::Both, RANDOM_WORKLOADS),
        };
        let count = self.dice.pick(counts).copied().unwrap_or(1);
        let choices = match self.purpose {
            Purpose::FirstOf(choice) => vec![choice],
            _ => {
                let count = if self.prefers_few { 1 } else { count };
                let is_alike = |trial: &Trial| match self.purpose {
                    Purpose::OtherWorkloads(name, ..) => trial.milestones.contains(name),
                    _ => scenario.is_none_or(|it| trial.scenarios.contains(&it.name)),
                };
                let weights = workloads::weights(space, self.search, is_alike);
                workloads::draw_workloads(self.dice, space, &weights, (scenario, side), count)
            }
        };
        let tables = choices.iter().map(|choice| match is_opening {
            true => Ok(choice.fixed.clone()),
            false => settings::draw_workload_params(self.dice, space, choice, nodes),
        });
        let mut table = combine_workloads(&tables.collect::<Result<Vec<_>, _>>()?)
            .ok_or("no workload applies")?;
        table.insert("nodes".to_owned(), (nodes as i64).into());
        use Ranges::{AllExtreme, AllLow, Singly};
        let ways: &[Ranges] = match self.purpose {
            Purpose::Opening(..) => &[AllLow],
            Purpose::Variation(_) => &[AllLow, AllLow, AllExtreme, Singly],
            _ => &[AllLow, AllExtreme, Singly, Singly],
        };
        let how = self.dice.pick(ways).copied().unwrap_or(Singly);
        settings::draw_system_params(self.dice, space, how, &mut table);
        Ok(table)
    }

    /// Prefers the median cluster, and then the smallest, which costs least.
    fn draw_nodes(&mut self) -> usize {
        let (all, least) = (
            &self.space.nodes,
            self.scenario().map_or(0, |it| it.servers),
        );
        let median = (all.len() - 1) / 2;
        let indices = Vec::from_iter((0..all.len()).chain([0, median, median, median, median]));
        let index = match self.purpose {
            Purpose::Opening(..) => median,
            _ => self.fault_dice.pick(&indices).copied().unwrap_or(0),
        };
        let enough = all[index..].iter().find(|&&nodes| nodes >= least);
        *enough.unwrap_or(&all[index])
    }

    /// The faults of the trial's scenarios, varied by the cell's seed; none for a random plan.
    fn expand_scenarios(&mut self, cell: &Cell) -> Result<Expansion, String> {
        let (space, mut expansion) = (self.space, Expansion::default());
        let mut chain = Vec::from_iter(self.scenario().map(|it| (it, cell.seed)));
        let mut milestone = None;
        match self.purpose {
            Purpose::Variation(_) if self.dice.below(3) == 0 => {
                chain.extend(self.dice.pick(&space.scenarios).map(|it| (it, cell.seed)));
            }
            Purpose::Milestone(name, trial) => {
                milestone = Some(name);
                let aimed =
                    Vec::from_iter(space.scenarios.iter().filter(|it| it.aims_at_milestone()));
                let seed = Some(self.dice.below(1 << 32));
                chain.extend(self.dice.pick(&aimed).map(|&it| (it, seed)));
                // The milestone may have needed that trial's scenario, so the two run side by side.
                chain.extend(scenario_of(space, trial).map(|it| (it, cell.seed)));
            }
            _ => {}
        }
        for (scenario, seed) in chain {
            let mut dice = seed.map(|seed| Seed::new(seed).dice(&scenario.name));
            let mut choices = Choices {
                dice: dice.as_mut(),
                milestone,
                ..space.scenario_choices()
            };
            match milestone {
                Some(_) => expansion.add_beside(scenario, cell, &mut choices)?,
                None => expansion.add(scenario, cell, &mut choices)?,
            }
        }
        Ok(expansion)
    }

    /// Sets the scenarios' workload parameters, except those that the user has set. A trial that is
    /// to reach a milestone again keeps its own.
    fn set_scenario_params(&self, table: &mut Table, cell: &Cell, expansion: &Expansion) {
        if matches!(self.purpose, Purpose::Milestone(..)) {
            return;
        }
        let is_pinned = |name: &str| {
            self.space
                .pinned
                .contains(&format!("{WORKLOAD_PARAMS}.{name}"))
        };
        let added = Table::from_iter([
            ("workload".to_owned(), cell.workload_names().into()),
            (
                WORKLOAD_PARAMS.to_owned(),
                expansion.workload_params.clone().into(),
            ),
        ]);
        let tables = cell.workload_names().into_iter().map(|name| {
            let mut own = table_of_workload(table, name);
            let added = table_of_workload(&added, name).remove(WORKLOAD_PARAMS);
            if let (Some(Value::Table(own)), Some(Value::Table(added))) =
                (own.get_mut(WORKLOAD_PARAMS), added)
            {
                own.extend(added.into_iter().filter(|(name, _)| !is_pinned(name)));
            }
            own
        });
        *table = combine_workloads(&Vec::from_iter(tables)).unwrap_or_default();
    }

    /// The names of the faults for the plan generator. Beside a scenario, they are only maintenance.
    fn draw_random_faults(
        &mut self,
        cell: &Cell,
        expansion: &Expansion,
    ) -> Result<Vec<&'static str>, String> {
        let (dice, space) = (&mut self.fault_dice, self.space);
        let mut names = match self.purpose {
            Purpose::Opening(it, _) | Purpose::Variation(it) if !it.maintenance => Vec::new(),
            Purpose::Opening(..) => faults::draw_maintenance(dice, space, cell, 1),
            Purpose::Variation(_) => faults::draw_maintenance(dice, space, cell, 2),
            Purpose::Milestone(_, trial) | Purpose::OtherWorkloads(_, trial, _)
                if !expansion.faults.is_empty() =>
            {
                let mut names = faults::draw_maintenance(dice, space, cell, 1);
                names.retain(|&name| trial.faults.contains(name));
                names
            }
            Purpose::FirstOf(_) => faults::draw_faults(dice, space, cell, 1),
            _ => faults::draw_faults(dice, space, cell, 0),
        };
        if let Purpose::Random(Some(fault)) = self.purpose
            && !names.contains(&fault.name())
        {
            if !cell.can_draw(fault) {
                return Err(format!("{} does not apply", fault.name()));
            }
            names.pop();
            names.push(fault.name());
        }
        Ok(names)
    }

    /// Resolves a cell that ends soon after its faults.
    fn resolve_short(&self, table: Table, expansion: &Expansion) -> Result<Cell, String> {
        let mut cell = self.space.resolve(table)?;
        cell.prepare_for_dense_plan();
        cell.schedule.lacks_syncs = self.space.lacks_syncs;
        cell.schedule.startup_ns = self.space.startup_ns;
        // An optional trigger extends the time limit only once it fires.
        let end_ns = expansion.end_ns(&cell).next_multiple_of(SECOND);
        cell.times.time_limit = cell.times.time_limit.max(end_ns);
        if let Some(options) = &mut cell.schedule.dense {
            options.file_triggers = self.space.has_disk_layer;
            options.has_leader = self.space.has_leader;
        }
        Ok(cell)
    }

    /// Refuses workloads that would overload the host, or could not show what the faults test.
    fn check_load(&self, table: &Table, drawn: &Cell, expansion: &Expansion) -> Result<(), String> {
        let placement = drawn.placement();
        let mut plain = self.space.workloads.iter();
        let is_plain = plain.any(|it| {
            it.fixed.get(WORKLOAD_PARAMS)
                == table
                    .get(WORKLOAD_PARAMS)
                    .filter(|it| it.as_table().is_some_and(|all| !all.is_empty()))
        });
        if !is_plain
            && (placement.client_nodes > CLIENT_NODES_MAX || placement.threads() > THREADS_MAX)
        {
            return Err("too many clients".to_owned());
        }
        if drawn.may_avoid_isolated_read() {
            return Err("the clients would avoid the isolated server".to_owned());
        }
        // All workloads share `op-timeout`. With a longer one, blocked requests would outlast a failover.
        for further in &drawn.further_workloads {
            let alone = self.resolve_short(table_of_workload(table, further.name()), expansion);
            let alone = alone
                .ok()
                .and_then(|it| it.with_drawn_plan(it.seed.unwrap_or(0)).ok());
            if alone.is_some_and(|alone| alone.times.op_timeout < drawn.times.op_timeout) {
                return Err("one workload would suppress another".to_owned());
            }
        }
        Ok(())
    }
}
