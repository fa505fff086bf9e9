//! Runs the cells of a suite concurrently and combines their outcomes into an exit code.
//!
//! Progress is emitted as [`events`](crate::events); the reporters that display or store them are
//! independent of the runs.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chrono::TimeDelta;
use cluster::Backend;
use report::night::identity::Identity;
use report::night::{Night, Run, Shard, SuitePlan, place};
use report::regressions::{ImpactTrends, Record};
use report::result::{Exit, RunResult};
use report::results::{self, Batch};
use report::trends::{NIGHTS_SHOWN, Trends};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::events::{CellEvent, Event, Events, SuiteOutcome};
use crate::exact::runner::ExactRunner;
use crate::power::{MutationScore, MutationScores};
use crate::run::{self, RunSpec};
use crate::suite::{Cell, Suite};

#[derive(Debug, Clone, Default)]
pub struct Options {
    pub results: PathBuf,
    /// Overrides the suite's `jobs`.
    pub jobs: Option<usize>,
    /// The seed of every cell that has none of its own.
    pub seed: Option<u64>,
    /// Whether to keep the nodes' data directories as well as their logs.
    pub keep_data: bool,
    /// The shard to run; `None` for all cells.
    pub shard: Option<Shard>,
    /// The number of runs of each cell.
    pub repeat: usize,
    /// Overrides the suite's `deadline`, in nanoseconds.
    pub deadline: Option<u64>,
    /// Overrides the suite's `follow-up`, in nanoseconds.
    pub follow_up: Option<u64>,
    /// Runs each cell in a guest, so that it replays exactly.
    pub exact: Option<Arc<ExactRunner>>,
}

impl Options {
    /// Runs each cell once as the suite defines it, without following up violations.
    pub fn without_follow_up(results: PathBuf) -> Options {
        Options {
            results,
            repeat: 1,
            follow_up: Some(0),
            ..Options::default()
        }
    }
}

/// Runs the cells of a suite. `interrupt` receives the exit code for a termination signal.
///
/// # Errors
/// If the results directory cannot be written. No event is emitted in that case.
pub async fn run(
    suite: &Suite,
    options: &Options,
    interrupt: watch::Receiver<Option<Exit>>,
    events: &Events,
) -> Result<Arc<SuiteOutcome>, results::Error> {
    let batch = Batch::create(&options.results, &suite.name)?;
    let is_on_machines = |cell: &Cell| {
        matches!(
            cell.cluster.backend,
            Backend::Machines(_) | Backend::Guests(_)
        )
    };
    let jobs = match suite.cells.iter().any(is_on_machines) {
        // Each cell needs exclusive use of the SSH hosts, or of this host for its VMs.
        true => 1,
        // An exact guest keeps one core busy.
        false if options.exact.is_some() => options.jobs.unwrap_or(suite.jobs.min(cores())).max(1),
        false => options.jobs.unwrap_or(suite.jobs).max(1),
    };
    let within = Duration::from_nanos(options.deadline.unwrap_or(suite.deadline));
    let planned = suite_plan(suite, options, within);
    let identity = Identity {
        repeat: options.repeat,
        ..suite.identity.clone()
    };
    identity.write(&planned, &batch.dir)?;
    if suite.fail_on_regression {
        Record::enable_failing(&batch.dir)?;
    }
    let is_own = |place| options.shard.is_none_or(|shard| shard.has(place));
    let own = (suite.cells.iter().enumerate()).filter(|(place, _)| is_own(*place));
    let own: Vec<&Cell> = own.map(|(_, cell)| cell).collect();
    events.emit(Event::SuiteBegan {
        name: suite.name.clone(),
        about: suite.about.clone(),
        cells: own.len(),
        jobs,
        dir: batch.dir.clone(),
        warnings: suite.warnings.clone(),
    });
    let (cancel_sink, cancel) = watch::channel(false);
    let mut runner = JobRunner {
        jobs,
        exact: options.exact.clone(),
        cancel: cancel_sink,
        interrupt: interrupt.clone(),
        deadline: Instant::now() + within,
        events: events.clone(),
    };
    let job_factory = JobFactory {
        options,
        dir: &batch.dir,
        power: MutationScores::load_for_suite(&options.results, &suite.name),
        cancel,
        events,
    };
    let rounds = (1..=options.repeat).flat_map(|round| own.iter().map(move |cell| (round, *cell)));
    let first =
        rounds.map(|(round, cell)| job_factory.create_job(cell, round, options.repeat, None));
    let runs = runner.run(first.collect()).await;
    let name = batch.dir.file_name().unwrap_or_default();
    let name = name.to_string_lossy().into_owned();
    let mut night = Night::of(name, planned, runs, Vec::new());
    for round in options.repeat + 1..=CONTROL_RUNS {
        let missed = reruns_for_missed_violations(&night, &own, &job_factory, round);
        night.extend(runner.run(missed).await);
    }
    let follow_up = options.follow_up.unwrap_or(suite.follow_up);
    let reruns = reruns_for_new_violations(&night, &own, &job_factory, follow_up);
    night.extend(runner.run(reruns).await);
    night.require_runs(options.repeat);
    let impact = ImpactTrends::until(&batch.dir, &night);
    // A violation outranks an interruption, which outranks everything else.
    let exit = match (impact.latest().exit(&night), *interrupt.borrow()) {
        (exit, Some(signal)) if exit != Exit::Violation => signal,
        (exit, _) => exit,
    };
    let dir = batch.dir;
    let outcome = Arc::new(SuiteOutcome {
        dir,
        night,
        impact,
        exit,
    });
    events.emit(Event::SuiteEnded(outcome.clone()));
    Ok(outcome)
}

/// The number of CPU cores that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The planned cells and the deadline of a suite run.
fn suite_plan(suite: &Suite, options: &Options, within: Duration) -> SuitePlan {
    let cells = suite.cells.iter().map(|cell| cell.id.clone());
    let planned = SuitePlan::now(&suite.name, cells.collect(), options.shard);
    let within = TimeDelta::from_std(within).ok();
    SuitePlan {
        without: suite.without.clone(),
        deadline: within.and_then(|within| planned.started.checked_add_signed(within)),
        ..planned
    }
}

/// The maximum number of runs of a cell whose expected violation has not occurred; a race may need
/// several.
const CONTROL_RUNS: usize = 3;

/// Jobs that rerun the cells whose expected violation did not occur.
fn reruns_for_missed_violations(
    night: &Night,
    cells: &[&Cell],
    job_factory: &JobFactory<'_>,
    round: usize,
) -> Vec<(String, RunSpec)> {
    if *job_factory.cancel.borrow() {
        return Vec::new();
    }
    let missed = (night.runs.iter()).filter(|run| run.result.missed_its_violation());
    let cells = missed.filter_map(|run| cells.iter().find(|cell| cell.id == run.result.cell));
    cells
        .map(|cell| job_factory.create_job(cell, round, CONTROL_RUNS, None))
        .collect()
}

/// The maximum number of reruns of a plan that showed a new violation.
const RERUNS_MAX: u64 = 9;

/// Jobs that rerun the plans with new violations, as often as fits in half of `follow_up`. The
/// other half is for shrinking.
fn reruns_for_new_violations(
    night: &Night,
    cells: &[&Cell],
    job_factory: &JobFactory<'_>,
    follow_up: u64,
) -> Vec<(String, RunSpec)> {
    if follow_up == 0 || *job_factory.cancel.borrow() {
        return Vec::new();
    }
    let new = new_violations(job_factory.dir, &night.runs);
    let each_ms = follow_up / 2_000_000 / (new.len() as u64).max(1);
    let jobs = new.iter().flat_map(|run| {
        let times = (each_ms / run.result.duration_ms.max(1)).min(RERUNS_MAX) as usize;
        let cell = cells.iter().find(|cell| cell.id == run.result.cell);
        let first = 2 + night.attempts_of(&run.result.cell).count();
        let last = first + times - 1;
        let seed = Some(run.result.seed);
        cell.into_iter().flat_map(move |cell| {
            (first..=last).map(move |round| job_factory.create_job(cell, round, last, seed))
        })
    });
    jobs.collect()
}

/// The runs with a violation that no other run of the suite has shown, at most one per cell.
pub fn new_violations<'r>(dir: &Path, runs: &'r [Run]) -> Vec<&'r Run> {
    let suite = dir.parent().unwrap_or(dir);
    let trends = Trends::read(suite, NIGHTS_SHOWN);
    let night = dir.file_name().unwrap_or_default().to_string_lossy();
    let mut new: Vec<&Run> = Vec::new();
    for run in runs {
        let is_there = new.iter().any(|other| other.result.cell == run.result.cell);
        if !is_there && trends.is_new(&night, &run.result) {
            new.push(run);
        }
    }
    new
}

/// Executes runs in parallel, and cancels them on a signal or at the deadline.
struct JobRunner {
    /// How many runs may be active at once.
    jobs: usize,
    exact: Option<Arc<ExactRunner>>,
    cancel: watch::Sender<bool>,
    interrupt: watch::Receiver<Option<Exit>>,
    deadline: Instant,
    events: Events,
}

impl JobRunner {
    /// Runs all jobs, and returns each result with its directory in the suite run.
    async fn run(&mut self, jobs: Vec<(String, RunSpec)>) -> Vec<Run> {
        let mut tasks = JoinSet::new();
        let mut started = HashMap::new();
        let mut waiting = jobs.into_iter();
        let mut runs = Vec::new();
        loop {
            // Cells start in the suite's order, so a deadline always cuts off the last ones.
            for (place, job) in waiting.by_ref().take(self.jobs - tasks.len()) {
                let events = job.events.clone();
                let task = tasks.spawn(run_job(job, self.exact.clone()));
                started.insert(task.id(), (place, events));
            }
            tokio::select! {
                joined = tasks.join_next_with_id() => match joined {
                    None => return runs,
                    Some(Ok((task, result))) => runs.extend(result.map(|result| Run {
                        dir: started[&task].0.clone(),
                        result: Arc::unwrap_or_clone(result),
                    })),
                    Some(Err(error)) => {
                        let why = format!("the run panicked: {error}");
                        started[&error.id()].1.emit(CellEvent::NoResult(why));
                    }
                },
                // This fails once the sender is dropped, after which no signal can arrive.
                Ok(()) = self.interrupt.changed() => {
                    self.events.emit(Event::Interrupted);
                    let _ = self.cancel.send(true);
                },
                () = tokio::time::sleep_until(self.deadline), if !*self.cancel.borrow() => {
                    self.events.emit(Event::DeadlineReached);
                    let _ = self.cancel.send(true);
                },
            }
        }
    }
}

/// The settings that all jobs of a suite run share.
struct JobFactory<'n> {
    options: &'n Options,
    dir: &'n Path,
    power: MutationScores,
    cancel: watch::Receiver<bool>,
    events: &'n Events,
}

impl JobFactory<'_> {
    /// One run of a cell, with its directory relative to the suite run.
    fn create_job(
        &self,
        cell: &Cell,
        round: usize,
        rounds: usize,
        seed: Option<u64>,
    ) -> (String, RunSpec) {
        let relative_dir = place(&cell.id, round);
        let name = match rounds {
            1 => cell.id.clone(),
            _ => format!("{} ({round} of {rounds})", cell.id),
        };
        let seed = seed.or(cell.seed).or(self.options.seed);
        let job = RunSpec {
            cell: cell.clone(),
            dir: self.dir.join(&relative_dir),
            seed: seed.unwrap_or_else(crate::suite::fresh_seed),
            keep_data: self.options.keep_data,
            mutation_score: self
                .power
                .of_cell(cell)
                .map(MutationScore::summary_sentence),
            cancel: self.cancel.clone(),
            events: self.events.of_cell(&name),
        };
        (relative_dir, job)
    }
}

/// Runs a cell; `None` if it was cancelled before it began or its directory cannot be created.
async fn run_job(spec: RunSpec, exact: Option<Arc<ExactRunner>>) -> Option<Arc<RunResult>> {
    if *spec.cancel.borrow() {
        return None;
    }
    let events = spec.events.clone();
    events.emit(CellEvent::Began {
        time_limit: spec.cell.times.time_limit,
    });
    if let Err(error) = run::make_dir(&spec.dir) {
        events.emit(CellEvent::NoResult(error.to_string()));
        return None;
    }
    let result = Arc::new(match exact {
        Some(exact) => exact.run(spec).await,
        None => run::run(spec).await,
    });
    events.emit(CellEvent::Finished(result.clone()));
    Some(result)
}
