//! Runs a search until its time is up: starts trials and follow-ups as capacity allows, and records
//! each result.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use history::clock::Clock;
use params::MS;
use report::result::Outcome;

use super::capacity::{Capacity, FollowUpCredit};
use super::draw::draw_trial;
use super::follow_up::{FollowUp, describe_plan};
use super::progress::SearchProgress;
use super::publish;
use super::record::{Evidence, Search, Stage, Trial};
use super::runner::{Observation, Runner};
use super::space::Space;
use super::store::Store;
use crate::interrupt::Interrupt;
use crate::suite::Cell;

const TICK: Duration = Duration::from_millis(100);
/// How often the report is rewritten while the search runs.
const PUBLISH_EVERY_NS: u64 = 30_000 * MS;
/// One finding is minimized for at most this share of the search, and at least this long.
const MINIMIZE_SHARE: u64 = 8;
const MINIMIZE_FOR_MIN_NS: u64 = 180_000 * MS;
/// A search gives up if the harness fails in this many trials in a row.
const HARNESS_FAILURES_MAX: usize = 8;
/// It also gives up if that happens in the first this many trials of a workload.
const FIRST_FAILURES_MAX: usize = 3;
/// How many runs are kept of a finding before and after it is minimized, and of the trials that have
/// one of the outcomes without a verdict.
const KEPT_UNEXPLAINED: usize = 20;
const KEPT_EXPLAINED: usize = 3;
const KEPT_UNDECIDED: usize = 20;

/// The limits of one session of a search.
pub struct Limits {
    /// The time for the whole search, including earlier sessions.
    pub within_ns: u64,
    pub jobs: Option<usize>,
    pub fail_fast: bool,
}

/// What is known of a trial before it runs.
#[derive(Default)]
struct Planned {
    number: u64,
    features: BTreeSet<String>,
    settings: String,
    repeats: Option<u64>,
}

enum Finished {
    Trial(Planned, anyhow::Result<Box<Observation>>),
    FollowUp(u64, anyhow::Result<Box<(Stage, Evidence)>>),
}

struct Scheduler<'s> {
    space: &'s Space,
    /// Trials and follow-ups have a runner each, because they are cancelled at different times.
    runner: &'s Runner,
    follow_up_runner: &'s Runner,
    limits: &'s Limits,
    search: &'s mut Search,
    store: &'s mut Store,
    progress: SearchProgress,
    capacity: Capacity,
    credit: FollowUpCredit,
    tasks: FuturesUnordered<LocalBoxFuture<'s, Finished>>,
    /// The numbers of the findings that are being followed up.
    minimizing: Vec<u64>,
    /// The numbers of the trials that are being repeated.
    repeating: Vec<u64>,
    last_number: u64,
    /// The number of trials drawn so far, which leaves out repeats.
    drawn: usize,
    behaviours: BTreeSet<u32>,
    /// The time that earlier sessions spent.
    earlier_ns: u64,
}

/// Runs a search until its time is up or a signal arrives.
///
/// Trials that are running when the time is up go on to their end. Cancelling them would drop
/// mostly the slow ones, in which the system hangs, and leave those that pass. Those with a symptom
/// are still repeated.
///
/// # Errors
/// If the harness cannot go on. The search has the results up to then.
pub async fn run(
    space: &Space,
    search: &mut Search,
    store: &mut Store,
    (limits, first_run): (&Limits, Observation),
    interrupt: &Interrupt,
) -> anyhow::Result<()> {
    let clock = Clock::start();
    let (stop_trials, runner) = Runner::new(space, &store.dir, clock);
    let (stop_follow_ups, follow_up_runner) = Runner::new(space, &store.dir, clock);
    search.is_complete = false;
    let trials = || search.trials.iter();
    let mut scheduler = Scheduler {
        progress: SearchProgress::start(search, &store.dir, limits.within_ns),
        capacity: Capacity::new(limits.jobs),
        credit: FollowUpCredit::default(),
        tasks: FuturesUnordered::new(),
        minimizing: Vec::new(),
        repeating: Vec::new(),
        drawn: trials().filter(|trial| trial.repeats.is_none()).count(),
        last_number: trials().map(|trial| trial.number).max().unwrap_or(0),
        behaviours: trials().flat_map(|one| one.behaviours.clone()).collect(),
        earlier_ns: search.spent_ms * MS,
        runner: &runner,
        follow_up_runner: &follow_up_runner,
        space,
        limits,
        search,
        store,
    };
    let (mut result, mut published_ns) = (scheduler.record_first_run(first_run), 0);
    loop {
        if !runner.is_cancelled() {
            result = result.and_then(|()| scheduler.start_repeats());
        }
        if !follow_up_runner.is_cancelled() {
            result = result.and_then(|()| scheduler.start_runs());
        }
        let is_aborted = result.is_err() || interrupt.borrow().is_some();
        if (is_aborted || scheduler.has_failed_fast()) && !stop_trials.send_replace(true) {
            scheduler.progress.announce_stop();
        }
        if (runner.is_cancelled() || scheduler.left_ns() == 0)
            && !stop_follow_ups.send_replace(true)
            && !runner.is_cancelled()
        {
            let trials = scheduler.tasks.len() - scheduler.minimizing.len();
            scheduler.progress.announce_time_up(trials);
        }
        if follow_up_runner.is_cancelled() && scheduler.tasks.is_empty() {
            scheduler.search.is_complete = !is_aborted;
            break;
        }
        tokio::select! {
            Some(finished) = scheduler.tasks.next() => result = result.and(scheduler.record(finished)),
            () = tokio::time::sleep(TICK) => {}
        }
        scheduler.share_host();
        scheduler.search.spent_ms = scheduler.spent_ns() / MS;
        let (running, minimizing) = (scheduler.tasks.len(), scheduler.minimizing.len());
        scheduler
            .progress
            .show(scheduler.search, running, minimizing);
        if runner.clock.now() > published_ns + PUBLISH_EVERY_NS {
            published_ns = runner.clock.now();
            publish::write_reports(&scheduler.store.dir, scheduler.search);
        }
    }
    scheduler.describe_unminimized_findings();
    scheduler.store.remove_scratch();
    let saved = scheduler.store.save(scheduler.search);
    result?;
    Ok(saved?)
}

impl Scheduler<'_> {
    fn spent_ns(&self) -> u64 {
        self.earlier_ns + self.runner.clock.now()
    }

    fn left_ns(&self) -> u64 {
        self.limits.within_ns.saturating_sub(self.spent_ns())
    }

    fn has_failed_fast(&self) -> bool {
        self.limits.fail_fast && self.search.new_findings().count() > 0
    }

    /// Whether a new finding could no longer be minimized, so that follow-ups come first.
    fn is_late(&self) -> bool {
        self.left_ns() < (self.limits.within_ns / 4).min(2 * MINIMIZE_FOR_MIN_NS)
    }

    fn running(&self) -> usize {
        self.tasks.len() - self.follow_up_runner.waiting()
    }

    /// Adjusts the capacity to the runs that have ended, and pauses follow-ups that have had their share.
    fn share_host(&mut self) {
        let follow_ups = self.follow_up_runner;
        for load in [self.runner, follow_ups].map(Runner::take_loads).concat() {
            self.capacity.record_run(load);
        }
        let trials = self.tasks.len() - self.minimizing.len();
        let now_ns = self.runner.clock.now();
        self.credit.update(trials, self.running() - trials, now_ns);
        // A fixed number of jobs leaves no room for a follow-up that resumes.
        let may_pause = self.limits.jobs.is_none() && !self.is_late() && !follow_ups.is_cancelled();
        follow_ups.set_paused(may_pause && self.credit.is_used_up());
    }

    fn start_runs(&mut self) -> anyhow::Result<()> {
        let (space, runner) = (self.space, self.runner);
        while self.left_ns() > 0
            && !self.has_failed_fast()
            && self.capacity.admits(self.running(), runner.clock.now())
        {
            let is_late = self.is_late();
            let may_follow_up = is_late
                || 2 * self.minimizing.len() < self.tasks.len().max(1)
                    && self.follow_up_runner.waiting() == 0;
            let next = self.search.next_to_minimize(&self.minimizing, is_late);
            if let Some(finding) = next.filter(|_| may_follow_up) {
                let for_ns = (self.limits.within_ns / MINIMIZE_SHARE).max(MINIMIZE_FOR_MIN_NS);
                let number = finding.number;
                let task = FollowUp::new(
                    space,
                    self.follow_up_runner,
                    finding,
                    &self.search.findings,
                    for_ns,
                );
                let task = task.run();
                let task = task.map(move |result| Finished::FollowUp(number, result.map(Box::new)));
                self.tasks.push(task.boxed_local());
                self.minimizing.push(number);
                continue;
            }
            let trial = draw_trial(space, self.search, self.last_number + 1, self.drawn)
                .context("no valid trial could be drawn")?;
            self.drawn += 1;
            let planned = Planned {
                features: trial.features,
                settings: trial.settings,
                ..Planned::default()
            };
            self.start_trial(trial.cell, planned);
        }
        Ok(())
    }

    /// Repeats trials with a symptom. Once the time is up, a finding has decided the search already.
    fn start_repeats(&mut self) -> anyhow::Result<()> {
        while !self.has_failed_fast()
            && (self.left_ns() > 0 || self.search.new_findings().count() == 0)
            && let Some(trial) = self.search.next_to_repeat(&self.repeating)
            && self
                .capacity
                .admits(self.running(), self.runner.clock.now())
        {
            let cell = self.space.resolve_plan(&trial.plan);
            let cell = cell.with_context(|| format!("cannot repeat trial {}", trial.number))?;
            let planned = Planned {
                features: trial.features.clone(),
                repeats: Some(trial.number),
                ..Planned::default()
            };
            self.repeating.push(trial.number);
            self.start_trial(cell, planned);
        }
        Ok(())
    }

    fn start_trial(&mut self, cell: Cell, planned: Planned) {
        self.last_number += 1;
        let (number, runner) = (self.last_number, self.runner);
        let task = async move {
            let run = runner.run(&cell).await;
            Finished::Trial(Planned { number, ..planned }, run.map(Box::new))
        };
        self.tasks.push(task.boxed_local());
    }

    /// The run before the search is a trial only if it has a violation.
    fn record_first_run(&mut self, run: Observation) -> anyhow::Result<()> {
        if run.trial.violations.is_empty() {
            return Ok(());
        }
        self.last_number += 1;
        let planned = Planned {
            number: self.last_number,
            ..Planned::default()
        };
        self.record(Finished::Trial(planned, Ok(Box::new(run))))
    }

    fn record(&mut self, finished: Finished) -> anyhow::Result<()> {
        match finished {
            Finished::Trial(planned, run) => {
                self.repeating
                    .retain(|&other| Some(other) != planned.repeats);
                self.record_trial(planned, &*run?)?
            }
            Finished::FollowUp(number, result) => {
                self.minimizing.retain(|&other| other != number);
                let result = result.with_context(|| format!("cannot repeat finding {number}"))?;
                let stage = result.0;
                let into = self
                    .search
                    .conclude_finding(number, *result, &self.minimizing);
                self.progress
                    .announce_follow_up(self.search, number, stage, into);
            }
        }
        self.progress.announce_new_findings(self.search);
        self.store.save(self.search)?;
        self.check_harness()
    }

    /// Gives up if the harness keeps failing, or has failed in all trials of one workload.
    fn check_harness(&self) -> anyhow::Result<()> {
        let has_failed = |trial: &&Trial| trial.outcome == Outcome::HarnessFailed;
        let trials = self.search.trials.iter().rev();
        let Some(last) = trials.clone().next().filter(has_failed) else {
            return Ok(());
        };
        let mut alike = trials
            .clone()
            .filter(|it| it.workloads().any(|name| *name == last.workload));
        let which = if trials.take_while(has_failed).count() >= HARNESS_FAILURES_MAX {
            format!("{HARNESS_FAILURES_MAX} trials in a row")
        } else if alike.clone().count() >= FIRST_FAILURES_MAX && alike.all(|it| has_failed(&it)) {
            format!("every trial of `{}`", last.workload)
        } else {
            return Ok(());
        };
        Err(anyhow!("the harness failed in {which}. {}", last.sentence))
    }

    fn record_trial(&mut self, planned: Planned, run: &Observation) -> anyhow::Result<()> {
        // A trial that a signal or `--fail-fast` cut short shows nothing, unless it has a violation.
        if self.runner.is_cancelled() && !run.trial.has_verdict() {
            return Ok(());
        }
        if self.search.version.is_empty() {
            self.search.version.clone_from(&run.version);
        }
        self.search.add_milestones(&run.goals);
        let number = planned.number;
        let mut trial = Trial {
            number,
            features: planned.features,
            repeats: planned.repeats,
            settings: match run.trial.milestones.is_empty() {
                true => String::new(),
                false => planned.settings,
            },
            at_ms: self.spent_ns() / MS,
            ..run.trial.clone()
        };
        trial.behaviours.retain(|&one| self.behaviours.insert(one));
        if self.is_worth_keeping(&trial) || self.search.lacks_evidence_from(&trial) {
            trial.run = self.runner.keep(run, &format!("trial-{number}"));
        }
        self.store.append(&trial)?;
        self.progress.announce_trial(&trial);
        self.search.assign_violations(&trial);
        self.search.trials.push(trial);
        Ok(())
    }

    fn is_worth_keeping(&self, trial: &Trial) -> bool {
        let unexplained = self.search.unexplained(trial);
        let kept = self.search.trials.iter().filter(|one| one.run.is_some());
        match unexplained.or(trial.violations.first()) {
            Some(violation) => {
                let has_anomaly = |one: &&Trial| {
                    let mut violations = one.violations.iter();
                    violations.any(|other| {
                        other.anomaly == violation.anomaly && other.set_aside == violation.set_aside
                    })
                };
                let alike = kept.filter(has_anomaly);
                match unexplained {
                    Some(_) => {
                        let open = alike.filter(|one| self.search.unexplained(one).is_some());
                        open.count() < KEPT_UNEXPLAINED
                    }
                    None => alike.count() < KEPT_EXPLAINED,
                }
            }
            None if trial.has_verdict() => false,
            None => kept.filter(|one| one.outcome == trial.outcome).count() < KEPT_UNDECIDED,
        }
    }

    /// Gives each finding that no follow-up has reached its original plan as a cell, unless it is set aside.
    fn describe_unminimized_findings(&mut self) {
        for finding in &mut self.search.findings {
            if finding.evidence.cell.is_empty()
                && finding.set_aside.is_none()
                && let Ok(mut cell) = self.space.resolve_plan(&finding.evidence.plan)
            {
                cell.id = format!("finding-{}", finding.number);
                describe_plan(self.space, &cell, &mut finding.evidence);
            }
        }
    }
}
