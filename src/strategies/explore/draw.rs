//! Draws the cell of a trial: a scenario, or a random plan. Each has only a few features, because
//! features suppress each other (Groce et al., Swarm Testing, ISSTA 2012).

mod exhausted;
mod faults;
mod purpose;
mod settings;
#[cfg(test)]
mod tests;
mod values;
mod workloads;

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow, bail};
use params::SECOND;
use random::{Dice, Seed};
use toml::Table;

use self::exhausted::Exhausted;
use self::purpose::{Purpose, purpose_of, scenario_of};
use self::settings::Ranges;
use super::record::{Search, Trial};
use super::space::{Side, Space, combine_workloads, params_of_workload, with_only_workload};
use crate::definitions::suite::scenarios::{Choices, Expansion, Scenario};
use crate::definitions::suite::settings::WORKLOAD_PARAMS;
use crate::definitions::suite::{Cell, CellSpec, DENSE_WITH_CLIENTS, RandomFaults, set_param};
use crate::strategies::affects::Affected;

/// One trial in this many may contain the plan of a finding, because another bug may need it too.
const UNRESTRICTED_EVERY: u64 = 5;
/// A varied scenario that is repeated fills this time, because a fault costs less than a new cluster.
const REPEAT_FOR_NS: u64 = 15 * SECOND;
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

/// Draws the trial with this number. `index` counts the trials that were drawn before it.
///
/// # Errors
/// Why the first attempt was invalid, if all were.
pub(super) fn draw_trial(
    space: &Space,
    search: &Search,
    number: u64,
    index: usize,
) -> anyhow::Result<DrawnTrial> {
    let shard = search.shard.map(|shard| shard.to_string());
    let stream = Seed::new(search.seed).named(&shard.unwrap_or_default());
    let mut dice = stream.at(index).dice("trial");
    let mut purpose = purpose_of(space, search, stream, index);
    let may_repeat = dice.below(UNRESTRICTED_EVERY) == 0
        || matches!(purpose, Purpose::Opening(..) | Purpose::Functions(..));
    let exhausted = Exhausted::of(space, search);
    // The first of the trials that are least likely to repeat a finding.
    let mut fallback: anyhow::Result<(usize, DrawnTrial)> = Err(anyhow!("no attempt was made"));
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
    fn with_failover(mut self, space: &Space) -> anyhow::Result<DrawnTrial> {
        if self.cell.is_observed() {
            let drawn = self.cell.with_drawn_plan(self.cell.seed.unwrap_or(0));
            self.cell = space.with_failover(drawn?)?;
            self.features = space.features(&self.cell);
        }
        Ok(self)
    }
}

impl<'s> Attempt<'s> {
    fn draw(mut self, number: u64) -> anyhow::Result<DrawnTrial> {
        let space = self.space;
        let seed = self.dice.below(1 << 32);
        let mut spec = self.draw_or_reuse_settings(seed)?;
        let plain = space.resolve(&spec)?;
        let expansion = self.expand_scenarios(&plain)?;
        self.set_scenario_params(&mut spec, &expansion);
        let settings = Table::try_from(&spec)?.to_string();
        spec.seed = Some(seed);
        let has_bursts =
            !expansion.avoids_bursts && (!expansion.faults.is_empty() || self.dice.below(2) == 0);
        spec.bursts = Some(has_bursts);
        spec.faults = expansion.with_timed_fault();
        let names = self.draw_random_faults(&plain, &expansion)?;
        if !names.is_empty() {
            let version = DENSE_WITH_CLIENTS as u64;
            spec.random_faults = Some(RandomFaults { names, version });
        }
        let mut cell = self.resolve_short(&spec, &expansion)?;
        cell.id = format!("trial-{number}");
        let drawn = cell.with_drawn_plan(seed)?;
        self.check_load(&spec, &drawn, &expansion)?;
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
            | Purpose::OtherWorkloads(.., scenario)
            | Purpose::Functions(_, scenario) => Some(scenario),
            _ => None,
        }
    }

    /// The trial's settings. They have a `seed` unless its scenario is to be as written.
    fn draw_or_reuse_settings(&mut self, seed: u64) -> anyhow::Result<CellSpec> {
        let settings_of = |trial: &Trial| toml::from_str::<CellSpec>(&trial.settings);
        match self.purpose {
            Purpose::Milestone(_, trial) => Ok(settings_of(trial)?),
            Purpose::OtherWorkloads(_, trial, _) => {
                let earlier = settings_of(trial)?;
                let mut spec = self.draw_settings()?;
                spec.nodes = earlier.nodes.or(spec.nodes);
                spec.seed = earlier.seed;
                if !earlier.system_params.is_empty() {
                    spec.system_params = earlier.system_params;
                }
                Ok(spec)
            }
            Purpose::Opening(..) | Purpose::Functions(..) => self.draw_settings(),
            _ => Ok(CellSpec {
                seed: Some(seed),
                ..self.draw_settings()?
            }),
        }
    }

    /// Draws the servers, workloads and parameters.
    fn draw_settings(&mut self) -> anyhow::Result<CellSpec> {
        let space = self.space;
        let scenario = self.scenario();
        let is_plain = matches!(self.purpose, Purpose::Opening(..) | Purpose::Functions(..));
        let affected = match self.purpose {
            Purpose::Affected(it) => Some(it),
            _ => None,
        };
        let nodes = self.draw_nodes();
        let (side, counts) = match self.purpose {
            Purpose::Opening(_, side) => (side, OPENING_WORKLOADS),
            Purpose::Variation(_) | Purpose::OtherWorkloads(..) => (Side::Both, SCENARIO_WORKLOADS),
            _ => (Side::Both, RANDOM_WORKLOADS),
        };
        let count = self.dice.pick(counts).copied().unwrap_or(1);
        let choices = match self.purpose {
            Purpose::FirstOf(choice) => vec![choice],
            Purpose::Functions(group, _) => vec![&space.workloads[group.workload]],
            Purpose::Affected(Affected {
                workload: Some(name),
                ..
            }) => space
                .workloads
                .iter()
                .filter(|it| it.workload.name() == name)
                .collect(),
            _ => {
                let count = if self.prefers_few { 1 } else { count };
                let is_alike = |trial: &Trial| match self.purpose {
                    Purpose::OtherWorkloads(name, ..) => trial.milestones.contains(name),
                    _ => scenario.is_none_or(|it| trial.scenarios.contains(&it.name)),
                };
                let weights = workloads::weights(space, self.search, is_alike);
                workloads::draw_workloads(self.dice, space, &weights, scenario, side, count)
            }
        };
        let always_changed = affected.map_or(&[][..], |affected| &affected.workload_params);
        let mut specs = Vec::new();
        for choice in choices {
            specs.push(if is_plain {
                choice.fixed.clone()
            } else {
                settings::draw_workload_params(self.dice, space, choice, nodes, always_changed)?
            });
        }
        let mut spec = combine_workloads(specs).context("no workload applies")?;
        spec.nodes = Some(nodes);
        if let Some(Affected { setting, .. }) = affected
            && !spec.system_params.contains_key(setting)
        {
            let value = values::draw_end(self.dice, &space.base.system.ranges()[setting]);
            set_param(&mut spec.system_params, setting, value);
        }
        use Ranges::{AllExtreme, AllLow, FastFailover, Singly};
        let ways: &[Ranges] = match self.purpose {
            Purpose::Opening(..) => &[AllLow],
            Purpose::Functions(..) => &[FastFailover],
            Purpose::Affected(_) => &[FastFailover, AllExtreme],
            Purpose::Variation(_) => &[AllLow, AllLow, AllExtreme, Singly],
            _ => &[AllLow, AllExtreme, Singly, Singly],
        };
        let how = self.dice.pick(ways).copied().unwrap_or(Singly);
        settings::draw_system_params(self.dice, space, how, &mut spec.system_params);
        Ok(spec)
    }

    /// Prefers the median cluster, and then the smallest, which costs least.
    fn draw_nodes(&mut self) -> usize {
        let all = &self.space.nodes;
        let least = self.scenario().map_or(0, |it| it.servers);
        let median = (all.len() - 1) / 2;
        let indices = Vec::from_iter((0..all.len()).chain([0, median, median, median, median]));
        let index = match self.purpose {
            Purpose::Opening(..) | Purpose::Functions(..) => median,
            _ => self.fault_dice.pick(&indices).copied().unwrap_or(0),
        };
        let enough = all[index..].iter().find(|&&nodes| nodes >= least);
        *enough.unwrap_or(&all[index])
    }

    /// The faults of the trial's scenarios, varied by the cell's seed; none for a random plan.
    fn expand_scenarios(&mut self, cell: &Cell) -> anyhow::Result<Expansion> {
        let space = self.space;
        let mut expansion = Expansion::default();
        let add = |expansion: &mut Expansion,
                   scenario: &Scenario,
                   seed: Option<u64>,
                   aim: Option<&str>| {
            let mut dice = seed.map(|seed| Seed::new(seed).dice(&scenario.name));
            let milestone = aim.filter(|_| !scenario.aims_at_function());
            let mut choices = Choices {
                dice: dice.as_mut(),
                milestone,
                function: aim,
                ..space.scenario_choices()
            };
            match milestone {
                Some(_) => expansion.add_beside(scenario, cell, &mut choices),
                None => expansion.add(scenario, cell, &mut choices),
            }
        };
        let (milestone, earlier) = match self.purpose {
            Purpose::Functions(group, scenario) => {
                group
                    .functions
                    .iter()
                    .try_for_each(|it| add(&mut expansion, scenario, None, Some(it)))?;
                return Ok(expansion);
            }
            // The milestone may have needed that trial's scenario, so the two run side by side.
            Purpose::Milestone(name, trial) => (Some(name), scenario_of(space, trial)),
            Purpose::Affected(it) => (it.milestone.as_deref(), None),
            _ => (None, self.scenario()),
        };
        let aimed = Vec::from_iter(
            space
                .scenarios
                .iter()
                .filter(|it| milestone.is_some() && it.aims_at_milestone()),
        );
        if let Some(scenario) = self.dice.pick(&aimed) {
            let seed = self.dice.below(1 << 32);
            add(&mut expansion, scenario, Some(seed), milestone)?;
        }
        if let Some(scenario) = earlier {
            add(&mut expansion, scenario, cell.seed, milestone)?;
        }
        if let Purpose::Variation(scenario) = self.purpose {
            let other = self
                .dice
                .pick(&space.scenarios)
                .filter(|it| !it.aims_at_function());
            match (self.dice.below(3), other) {
                (0, Some(other)) => add(&mut expansion, other, cell.seed, None)?,
                (1, _) => {
                    for _ in 1..REPEAT_FOR_NS / expansion.end_ns(cell).max(SECOND) {
                        let seed = self.dice.below(1 << 32);
                        add(&mut expansion, scenario, Some(seed), None)?;
                    }
                }
                _ => {}
            }
            if self.dice.below(3) == 0 {
                expansion.add_lasting_condition(
                    cell,
                    &mut Choices {
                        dice: Some(self.dice),
                        ..space.scenario_choices()
                    },
                );
            }
        }
        Ok(expansion)
    }

    /// Sets the scenarios' workload parameters, except those that the user has set. A trial that is
    /// to reach a milestone again keeps its own.
    fn set_scenario_params(&self, spec: &mut CellSpec, expansion: &Expansion) {
        if matches!(self.purpose, Purpose::Milestone(..)) {
            return;
        }
        let is_pinned = |name: &str| {
            self.space
                .pinned
                .contains(&format!("{WORKLOAD_PARAMS}.{name}"))
        };
        let mut specs = Vec::new();
        for name in &spec.workloads {
            let mut added = params_of_workload(&expansion.workload_params, &spec.workloads, name);
            added.retain(|param, _| !is_pinned(param));
            let mut alone = with_only_workload(spec, name);
            alone.workload_params.extend(added);
            specs.push(alone);
        }
        if let Some(combined) = combine_workloads(specs) {
            *spec = combined;
        }
    }

    /// The names of the faults for the plan generator. Beside a scenario, they are only maintenance.
    fn draw_random_faults(
        &mut self,
        cell: &Cell,
        expansion: &Expansion,
    ) -> anyhow::Result<Vec<&'static str>> {
        let dice = &mut self.fault_dice;
        let space = self.space;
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
            Purpose::Functions(..) => Vec::new(),
            Purpose::Affected(it) if !expansion.faults.is_empty() => match it.workload {
                Some(_) => Vec::new(),
                None => faults::draw_maintenance(dice, space, cell, 1),
            },
            Purpose::FirstOf(_) | Purpose::Affected(_) => faults::draw_faults(dice, space, cell, 1),
            _ => faults::draw_faults(dice, space, cell, 0),
        };
        if let Purpose::Random(Some(fault)) = self.purpose
            && !names.contains(&fault.name())
        {
            if !cell.can_draw(fault) {
                bail!("{} does not apply", fault.name());
            }
            names.pop();
            names.push(fault.name());
        }
        Ok(names)
    }

    /// Resolves a cell that ends soon after its faults.
    fn resolve_short(&self, spec: &CellSpec, expansion: &Expansion) -> anyhow::Result<Cell> {
        let mut cell = self.space.resolve(spec)?;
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
    fn check_load(
        &self,
        spec: &CellSpec,
        drawn: &Cell,
        expansion: &Expansion,
    ) -> anyhow::Result<()> {
        let placement = drawn.placement();
        let mut plain = self.space.workloads.iter();
        let is_plain = plain.any(|choice| choice.fixed.workload_params == spec.workload_params);
        if !is_plain
            && (placement.client_nodes > CLIENT_NODES_MAX || placement.threads() > THREADS_MAX)
        {
            bail!("too many clients");
        }
        if drawn.may_avoid_isolated_read() {
            bail!("the clients would avoid the isolated server");
        }
        // All workloads share `op-timeout`. With a longer one, blocked requests would outlast a failover.
        for further in &drawn.further_workloads {
            let alone = self.resolve_short(&with_only_workload(spec, further.name()), expansion);
            let alone = alone
                .ok()
                .and_then(|it| it.with_drawn_plan(it.seed.unwrap_or(0)).ok());
            if alone.is_some_and(|alone| alone.times.op_timeout < drawn.times.op_timeout) {
                bail!("one workload would suppress another");
            }
        }
        Ok(())
    }
}
