//! Follows up a finding: repeats its plan, minimizes it, measures how often the smallest plan shows
//! it, and reruns that plan with the `--control` parameters.

use std::collections::BTreeSet;
use std::time::Duration;

use params::SECOND;

use super::record::{Anomaly, Evidence, Finding, Stage, Trial, Violation};
use super::space::Space;
use crate::definitions::suite::Cell;
use crate::definitions::suite::StoredPlan;
use crate::definitions::suite::settings::{CLIENTS, WORKLOAD_PARAMS};
use crate::runner::repetition::{Rate, Sample, Times, repeat};
use crate::strategies::explore::observation::{Observation, Observer};
use crate::strategies::shrink::{Reproduction, describe_size, minimize};

/// A plan that has not shown its finding again in this many runs is not minimized.
const REPEATS_MAX: u32 = 6;
/// A candidate gets this many times the runs that the original plan needed, up to `TRIES_MAX`.
const TRIES_FACTOR: u32 = 2;
const TRIES_MAX: u32 = 6;
/// The number of runs that measure a rate.
const RATE_RUNS: u32 = 5;

pub(super) struct FollowUp<'s> {
    space: &'s Space,
    observer: Observer<'s>,
    anomaly: Anomaly,
    /// The anomalies of other findings. Minimizing must not turn this finding into one of them.
    taken: BTreeSet<Anomaly>,
    /// How much longer its runs may take before minimizing stops.
    time_left: Duration,
    evidence: Evidence,
    /// The latest run that showed the finding.
    shown_by: Option<Observation>,
    /// The plans that have shown the finding, from the original to the smallest.
    plans: Vec<Cell>,
    number: u64,
    has_stopped: bool,
    /// Why a run could not be started.
    error: Option<anyhow::Error>,
}

impl<'s> FollowUp<'s> {
    pub fn new(
        space: &'s Space,
        observer: Observer<'s>,
        finding: &Finding,
        others: &[Finding],
        time_left: Duration,
    ) -> FollowUp<'s> {
        let others = others.iter().filter(|other| other.is_minimized());
        let anomalies = |one: &Finding| {
            let all = one.evidence.anomalies.clone().into_iter();
            all.chain([one.anomaly.clone()])
        };
        FollowUp {
            space,
            observer,
            anomaly: finding.anomaly.clone(),
            taken: others.flat_map(anomalies).collect(),
            time_left,
            evidence: finding.evidence.clone(),
            shown_by: None,
            plans: Vec::new(),
            number: finding.number,
            has_stopped: false,
            error: None,
        }
    }

    /// Returns the finding's new stage and evidence. If the search stops first, the stage is
    /// [`Stage::Found`], with the smallest plan so far.
    ///
    /// # Errors
    /// If the plan cannot be run. That says nothing about the finding.
    pub async fn run(mut self) -> anyhow::Result<(Stage, Evidence)> {
        let mut cell = self.space.resolve_plan(&self.evidence.plan)?;
        cell.id = format!("finding-{}", self.number);
        let repeats = self.repeat_until_shown(&cell).await;
        self.evidence.rate = repeats;
        let stage = if repeats.hits > 0 {
            let tries = (TRIES_FACTOR * repeats.total()).min(TRIES_MAX);
            cell = self.with_one_workload(cell, tries).await;
            cell = self.minimize(cell, tries).await;
            let stage = match self.has_stopped {
                _ if self.observer.is_cancelled() => Stage::Found,
                true => Stage::PartlyMinimized,
                false => Stage::Minimized,
            };
            self.evidence.features = self.space.features(&cell);
            let complete = |plan| self.space.with_failover(with_time_to_pass(plan));
            cell = complete(cell)?;
            let plans: Vec<Cell> = self
                .plans
                .drain(..)
                .map(complete)
                .collect::<Result<_, _>>()?;
            let measure =
                async |plan: &Cell| self.measure_rate(plan, Times::Exactly(RATE_RUNS)).await;
            (cell, self.evidence.rate) = choose_reproducer(cell, &plans, measure).await;
            self.measure_control(&cell).await;
            stage
        } else if self.observer.is_cancelled() {
            Stage::Found
        } else {
            Stage::NotReproduced
        };
        self.evidence.plan = cell.to_toml(cell.seed.unwrap_or(0), &[]);
        describe_plan(self.space, &cell, &mut self.evidence);
        let kept = self.shown_by.as_ref();
        let kept = kept.and_then(|run| self.observer.keep(run, &cell.id));
        self.evidence.run = kept.or(self.evidence.run.take());
        self.error.map_or(Ok((stage, self.evidence)), Err)
    }

    /// Runs the original plan until it shows the finding. If it shows the fingerprint twice with
    /// other words instead, the wording is taken to vary.
    async fn repeat_until_shown(&mut self, cell: &Cell) -> Rate {
        let mut reworded = 0;
        let run = async || {
            let run = self.run_cell(cell).await?;
            let mut violations = run.trial.violations.iter();
            reworded += u32::from(violations.any(|one| self.is_reworded(&one.anomaly)));
            self.evidence.any_wording |= reworded >= 2;
            Some(self.examine(run, &mut BTreeSet::new()))
        };
        repeat(
            Times::UntilShown {
                at_most: REPEATS_MAX,
            },
            run,
        )
        .await
    }

    /// The plan with the first of its workloads that shows the finding alone, or else with all.
    async fn with_one_workload(&mut self, cell: Cell, tries: u32) -> Cell {
        let Ok(plan) = StoredPlan::parse(&self.evidence.plan) else {
            return cell;
        };
        let property = self
            .anomaly
            .fingerprint
            .split(':')
            .next()
            .unwrap_or_default()
            .to_owned();
        for name in cell
            .workload_names()
            .into_iter()
            .filter(|_| !cell.further_workloads.is_empty())
        {
            let alone = self
                .space
                .resolve_stored(plan.clone().with_only_workload(name));
            let Some(mut alone) = alone.ok().filter(|it| it.is_asserted(&property)) else {
                continue;
            };
            alone.id.clone_from(&cell.id);
            let rate = self
                .measure_rate(&alone, Times::UntilShown { at_most: tries })
                .await;
            if rate.hits > 0 {
                return alone;
            }
        }
        cell
    }

    async fn minimize(&mut self, cell: Cell, tries: u32) -> Cell {
        let after_ns = self.evidence.after_ms * 1_000_000;
        let space = self.space;
        self.plans.push(cell.clone());
        let try_plan = async |_: &str, candidate: &Cell| {
            let run = async || {
                let candidate = (!self.time_left.is_zero()).then_some(candidate)?;
                let run = self.run_cell(candidate).await?;
                Some(self.examine(run, &mut BTreeSet::new()))
            };
            let rate = repeat(Times::UntilShown { at_most: tries }, run).await;
            if rate.hits == 0 && rate.total() < tries {
                self.has_stopped = true;
                return Reproduction::Stopped;
            }
            if candidate.nemesis.faults.is_empty() && self.evidence.without_faults.hits == 0 {
                self.evidence.without_faults = rate;
            }
            if rate.hits == 0 {
                return Reproduction::NotReproduced;
            }
            self.plans.push(candidate.clone());
            Reproduction::Reproduced(self.evidence.after_ms * 1_000_000)
        };
        // Fewer clients make a race rarer, and tell nothing about its cause.
        let clients = CLIENTS
            .iter()
            .map(|name| format!("{WORKLOAD_PARAMS}.{name}"));
        let pinned = Vec::from_iter(clients.chain(space.pinned.iter().cloned()));
        minimize(cell, after_ns, &pinned, try_plan).await
    }

    async fn measure_rate(&mut self, cell: &Cell, times: Times) -> Rate {
        let mut anomalies = BTreeSet::new();
        let run = async || {
            let run = self.run_cell(cell).await?;
            Some(self.examine(run, &mut anomalies))
        };
        repeat(times, run).await
    }

    async fn measure_control(&mut self, cell: &Cell) {
        if self.space.control.iter().next().is_none() {
            return;
        }
        let control = Cell {
            system_params: cell.system_params.merged(&self.space.control),
            ..cell.clone()
        };
        let run = async || {
            let trial = self.run_cell(&control).await?.trial;
            let mut found = trial.violations.iter();
            let shown = found.find(|one| one.anomaly.fingerprint == self.anomaly.fingerprint);
            Some(sample_of(&trial, shown))
        };
        self.evidence.control = repeat(Times::Exactly(RATE_RUNS), run).await;
    }

    /// Runs a cell; `None` if the search stops first, or cannot run cells.
    async fn run_cell(&mut self, cell: &Cell) -> Option<Observation> {
        self.observer.runner.follow_up_turn().await;
        if self.observer.is_cancelled() {
            return None;
        }
        let run = self.observer.run(cell).await;
        let mut run = run.map_err(|why| self.error = Some(why)).ok()?;
        // Minimizing must not turn a finding into a violation that is set aside.
        run.trial.violations.retain(|it| it.set_aside.is_none());
        self.time_left = self
            .time_left
            .saturating_sub(Duration::from_millis(run.trial.duration_ms));
        (!self.observer.is_cancelled()).then_some(run)
    }

    fn is_reworded(&self, anomaly: &Anomaly) -> bool {
        anomaly.fingerprint == self.anomaly.fingerprint
            && *anomaly != self.anomaly
            && !self.taken.contains(anomaly)
    }

    /// Keeps a run as evidence if it shows the finding. `anomalies` has those of its plan alone, because a
    /// larger plan may have had other bugs too.
    fn examine(&mut self, run: Observation, anomalies: &mut BTreeSet<Anomaly>) -> Sample {
        let shows = |one: &&Violation| {
            one.anomaly == self.anomaly
                || (self.evidence.any_wording && self.is_reworded(&one.anomaly))
        };
        let shown = run.trial.violations.iter().find(shows);
        let sample = sample_of(&run.trial, shown);
        if let Some(violation) = shown {
            self.evidence.summary.clone_from(&violation.summary);
            self.evidence.after_ms = violation.after_ms;
            self.evidence.effects.clone_from(&run.trial.effects);
            anomalies.extend(run.trial.violations.iter().map(|one| one.anomaly.clone()));
            self.evidence.anomalies.clone_from(anomalies);
            self.shown_by = Some(run);
        }
        sample
    }
}

fn sample_of(trial: &Trial, shown: Option<&Violation>) -> Sample {
    match shown {
        Some(_) => Sample::Shown,
        None if trial.has_verdict() => Sample::NotShown,
        None => Sample::Undecided,
    }
}

/// Extends a plan so that it can pass on a system without the bug.
fn with_time_to_pass(mut cell: Cell) -> Cell {
    let ends = cell.nemesis.faults.iter().map(|fault| {
        let delay_ns = fault.trigger.as_ref().map_or(0, |trigger| trigger.delay_ns);
        let for_ns = fault.for_ns.filter(|_| fault.until.is_none());
        fault.at_ns + delay_ns + for_ns.unwrap_or(0) + fault.overhead_ns() + SECOND
    });
    let needed_ns = ends.max().unwrap_or(0).next_multiple_of(SECOND);
    cell.times.time_limit = cell.times.time_limit.max(needed_ns);
    cell
}

/// Measures the rate of the smallest plan. If it never shows the finding, minimizing has kept a
/// reduction for one lucky run, so an earlier one of `plans` that does show it takes its place.
async fn choose_reproducer<Plan: Clone>(
    smallest: Plan,
    plans: &[Plan],
    mut measure: impl AsyncFnMut(&Plan) -> Rate,
) -> (Plan, Rate) {
    let smallest_rate = measure(&smallest).await;
    if smallest_rate.hits == 0 {
        for index in fallback_indices(plans.len()) {
            let rate = measure(&plans[index]).await;
            if rate.hits > 0 {
                return (plans[index].clone(), rate);
            }
        }
    }
    (smallest, smallest_rate)
}

/// Which of this many plans to try if the last does not repeat: the middle one, then the first.
fn fallback_indices(plans: usize) -> Vec<usize> {
    let last = plans.saturating_sub(1);
    let mut indices = vec![last / 2, 0];
    indices.dedup();
    indices.retain(|&index| index < last);
    indices
}

/// Sets the fields of `evidence` that show a plan to the user.
pub(super) fn describe_plan(space: &Space, cell: &Cell, evidence: &mut Evidence) {
    evidence.cell = cell.to_brief_toml(&space.system);
    evidence.size = describe_size(cell);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_earlier_plan_replaces_the_smallest_only_if_it_alone_repeats() {
        let plans = [0, 1, 2, 3, 4];
        for (hits_by_plan, expected) in [
            ([5, 5, 5, 5, 1], (4, 1)),
            ([5, 5, 3, 5, 0], (2, 3)),
            ([2, 5, 0, 5, 0], (0, 2)),
            ([0; 5], (4, 0)),
        ] {
            let measure = async |&plan: &usize| Rate {
                hits: hits_by_plan[plan],
                ..Rate::default()
            };
            let (plan, rate) = choose_reproducer(4, &plans, measure).await;
            assert_eq!((plan, rate.hits), expected);
        }
    }

    #[test]
    fn fallback_plans_are_distinct_and_earlier_than_the_smallest() {
        let indices = [1, 2, 3, 8].map(fallback_indices);
        assert_eq!(indices, [vec![], vec![0], vec![1, 0], vec![3, 0]]);
    }
}
