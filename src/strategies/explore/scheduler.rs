//! The strategy of a search: draws cells until its time is up, repeats those with a symptom, and follows up
//! its findings.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures_util::FutureExt;
use records::night::folders;
use records::result::Outcome;
use records::results::short_id;
use report::plural;
use serde::{Deserialize, Serialize};

use super::draw::draw_trial;
use super::follow_up::{FollowUp, describe_plan};
use super::observation::{Observation, Observer, SCRATCH};
use super::record::{Evidence, Search, Stage, Trial};
use super::space::Space;
use super::store::RunLog;
use super::{progress, publish};
use crate::definitions::suite::Cell;
use crate::runner::progress::format_minutes;
use crate::runner::{AtDeadline, Parallelism, Runner, Strategy, Task, store};
use support::interrupt::Interrupt;
use support::{cleanup, output};

/// One finding is minimized for at most this share of the search, and at least this long.
const MINIMIZE_SHARE: u32 = 8;
const MINIMIZE_FOR_MIN: Duration = Duration::from_secs(180);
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
    pub within: Duration,
    pub jobs: Option<usize>,
    pub fail_fast: bool,
}

/// What is known of a trial before it runs. It is stored beside the run, so that a resumed search can record it.
#[derive(Default, Serialize, Deserialize)]
struct Planned {
    number: u64,
    features: BTreeSet<String>,
    settings: String,
    repeats: Option<u64>,
}

enum Finished {
    Trial(Planned, Box<Observation>),
    FollowUp(u64, Box<(Stage, Evidence)>),
}

struct Scheduler<'s> {
    space: &'s Space,
    observer: Observer<'s>,
    limits: &'s Limits,
    search: &'s mut Search,
    log: RunLog,
    /// The number of drawn or repeated cells in progress.
    running: usize,
    /// The numbers of the findings that are being followed up.
    minimizing: Vec<u64>,
    /// The numbers of the trials that are being repeated.
    repeating: Vec<u64>,
    last_number: u64,
    /// The number of trials drawn so far, which leaves out repeats.
    drawn: usize,
    behaviours: BTreeSet<u32>,
    /// The time that earlier sessions spent.
    earlier: Duration,
}

/// Runs a search until its time is up or a signal arrives. `first_run` counts only if it has a violation.
///
/// # Errors
/// If the harness cannot go on. The search has the results up to then.
pub async fn run(
    space: &Space,
    search: &mut Search,
    dir: &Path,
    limits: &Limits,
    first_run: Observation,
    interrupt: &Interrupt,
) -> anyhow::Result<()> {
    let earlier = Duration::from_millis(search.spent_ms);
    let parallelism =
        Parallelism::Adaptive.or_fixed(limits.jobs, std::slice::from_ref(&space.base));
    let runner = Runner::new(
        parallelism,
        Some(limits.within.saturating_sub(earlier)),
        interrupt,
    );
    progress::announce_start(search, dir, runner.time_left());
    search.is_complete = false;
    let trials = || search.trials.iter();
    let mut scheduler = Scheduler {
        observer: Observer {
            runner: &runner,
            dir,
            is_library: space.is_library(),
            at_deadline: AtDeadline::Finish,
        },
        log: RunLog::open(dir)?,
        running: 0,
        minimizing: Vec::new(),
        repeating: Vec::new(),
        drawn: trials().filter(|trial| trial.repeats.is_none()).count(),
        last_number: trials().map(|trial| trial.number).max().unwrap_or(0),
        behaviours: trials().flat_map(|one| one.behaviours.clone()).collect(),
        earlier,
        space,
        limits,
        search,
    };
    scheduler.adopt_finished_runs()?;
    if !first_run.trial.violations.is_empty() {
        let planned = scheduler.numbered(Planned::default());
        scheduler.record(Finished::Trial(planned, first_run.into()))?;
    }
    let result = runner.drive(&mut scheduler).await;
    scheduler.search.is_complete = result.is_ok() && !runner.is_interrupted();
    scheduler.describe_unminimized_findings();
    cleanup::remove_dir(&dir.join(SCRATCH)).unwrap_or_else(output::warning);
    result.and(scheduler.save())
}

impl<'s> Strategy<'s> for Scheduler<'s> {
    type Done = Finished;

    fn next(&mut self) -> anyhow::Result<Option<Task<'s, Finished>>> {
        if self.has_failed_fast() {
            return Ok(None);
        } else if let Some(task) = self.next_repeat()?.or_else(|| self.next_follow_up()) {
            return Ok(Some(task));
        }
        let trial = draw_trial(self.space, self.search, self.last_number + 1, self.drawn)
            .context("no valid cell could be drawn")?;
        self.drawn += 1;
        let planned = Planned {
            features: trial.features,
            settings: trial.settings,
            ..Planned::default()
        };
        self.task_of(trial.cell, planned).map(Some)
    }

    /// A symptom is still repeated, unless a finding has decided the search.
    fn next_after_deadline(&mut self) -> anyhow::Result<Option<Task<'s, Finished>>> {
        match self.search.new_findings().count() {
            0 => self.next_repeat(),
            _ => Ok(None),
        }
    }

    fn record(&mut self, finished: Finished) -> anyhow::Result<()> {
        let announced = self.search.findings_opened;
        match finished {
            Finished::Trial(planned, run) => {
                self.running -= 1;
                self.repeating.retain(|&it| Some(it) != planned.repeats);
                self.record_trial(planned, &run)?;
            }
            Finished::FollowUp(number, result) => {
                self.minimizing.retain(|&other| other != number);
                let stage = result.0;
                let into = self
                    .search
                    .conclude_finding(number, *result, &self.minimizing);
                progress::announce_follow_up(self.search, number, stage, into);
            }
        }
        progress::announce_findings_after(self.search, announced);
        if self.has_failed_fast() {
            self.observer.runner.stop();
        }
        self.check_harness()
    }

    fn save(&mut self) -> anyhow::Result<()> {
        self.search.spent_ms = self.spent_ms();
        store::save(self.observer.dir, self.search)
    }

    fn write_reports(&self) {
        publish::write_reports(self.observer.dir, self.search);
    }

    fn status(&self) -> Option<String> {
        let runs = self.search.trials.len();
        Some(format!(
            "{}/{} · {}, {} undecided · {} · {} running, {} minimizing",
            format_minutes(self.spent_ms()),
            format_minutes(self.limits.within.as_millis() as u64),
            plural(runs as u64, "run"),
            runs - self.search.decided().count(),
            plural(self.search.causes().len() as u64, "finding"),
            self.running,
            self.minimizing.len(),
        ))
    }

    fn follow_ups(&self) -> usize {
        self.minimizing.len() * usize::from(!self.is_late())
    }
}

impl<'s> Scheduler<'s> {
    fn spent_ms(&self) -> u64 {
        (self.earlier + self.observer.runner.elapsed()).as_millis() as u64
    }

    fn has_failed_fast(&self) -> bool {
        self.limits.fail_fast && self.search.new_findings().count() > 0
    }

    /// Whether a new finding could no longer be minimized, so that follow-ups come first.
    fn is_late(&self) -> bool {
        self.observer.runner.time_left() < (self.limits.within / 4).min(2 * MINIMIZE_FOR_MIN)
    }

    fn next_follow_up(&mut self) -> Option<Task<'s, Finished>> {
        let has_room = self.minimizing.len() < self.running.max(1)
            && self.observer.runner.waiting_follow_ups() == 0;
        let finding = self
            .search
            .next_to_minimize(&self.minimizing, self.is_late());
        let finding = finding.filter(|_| has_room || self.is_late())?;
        let number = finding.number;
        let time = (self.limits.within / MINIMIZE_SHARE).max(MINIMIZE_FOR_MIN);
        let observer = Observer {
            at_deadline: AtDeadline::Cancel,
            ..self.observer
        };
        let follow_up = FollowUp::new(self.space, observer, finding, &self.search.findings, time);
        self.minimizing.push(number);
        let task = follow_up.run().map(move |result| {
            let result = result.with_context(|| format!("cannot repeat finding {number}"))?;
            Ok(Finished::FollowUp(number, result.into()))
        });
        Some(task.boxed_local())
    }

    fn next_repeat(&mut self) -> anyhow::Result<Option<Task<'s, Finished>>> {
        let Some(trial) = self.search.next_to_repeat(&self.repeating) else {
            return Ok(None);
        };
        let cell = self.space.resolve_plan(&trial.plan);
        let cell = cell.with_context(|| format!("cannot repeat run {}", trial.number))?;
        let planned = Planned {
            features: trial.features.clone(),
            repeats: Some(trial.number),
            ..Planned::default()
        };
        self.repeating.push(trial.number);
        self.task_of(cell, planned).map(Some)
    }

    fn numbered(&mut self, mut planned: Planned) -> Planned {
        self.running += 1;
        self.last_number += 1;
        planned.number = self.last_number;
        planned
    }

    fn task_of(&mut self, cell: Cell, planned: Planned) -> anyhow::Result<Task<'s, Finished>> {
        let planned = self.numbered(planned);
        let observer = self.observer;
        let dir = observer.dir.join(SCRATCH).join(short_id());
        crate::run::make_dir(&dir)?;
        fs::write(dir.with_extension("json"), serde_json::to_vec(&planned)?)?;
        let task = async move {
            Ok(Finished::Trial(
                planned,
                observer.run_in(dir, &cell).await?.into(),
            ))
        };
        Ok(task.boxed_local())
    }

    /// Records the runs that had ended when an earlier session was killed.
    fn adopt_finished_runs(&mut self) -> anyhow::Result<()> {
        let scratch = self.observer.dir.join(SCRATCH);
        for dir in folders(&scratch).iter().map(|name| scratch.join(name)) {
            if let Ok(text) = fs::read(dir.with_extension("json"))
                && let Ok(planned) = serde_json::from_slice::<Planned>(&text)
                && self.search.trial(planned.number).is_none()
                && let Some(run) = self.observer.adopt(dir, self.space)
            {
                self.last_number = self.last_number.max(planned.number);
                self.record_trial(planned, &run)?;
            }
        }
        Ok(())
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
            format!("{HARNESS_FAILURES_MAX} runs in a row")
        } else if alike.clone().count() >= FIRST_FAILURES_MAX && alike.all(|it| has_failed(&it)) {
            format!("every run of `{}`", last.workload)
        } else {
            return Ok(());
        };
        Err(anyhow!("the harness failed in {which}. {}", last.sentence))
    }

    fn record_trial(&mut self, planned: Planned, run: &Observation) -> anyhow::Result<()> {
        // A trial that a signal or `--fail-fast` cut short shows nothing, unless it has a violation.
        if self.observer.is_cancelled() && !run.trial.has_verdict() {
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
            settings: if run.trial.milestones.is_empty() {
                String::new()
            } else {
                planned.settings
            },
            at_ms: self.spent_ms(),
            ..run.trial.clone()
        };
        trial.behaviours.retain(|&one| self.behaviours.insert(one));
        if self.is_worth_keeping(&trial) || self.search.lacks_evidence_from(&trial) {
            trial.run = self.observer.keep(run, &format!("trial-{number}"));
        }
        self.log.append(&trial)?;
        progress::announce_run(&trial);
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
