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
use report::result::{Exit, RunResult};
use report::results::{self, Batch};
use report::trends::{NIGHTS_SHOWN, Trends};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::events::{CellEvent, Event, Events, SuiteOutcome};
use crate::power::{MutationScore, MutationScores};
use crate::run::{self, RunSpec};
use crate::suite::{Cell, Suite};

/// How a suite is to be run.
#[derive(Debug, Clone)]
pub struct Options {
    /// Where results go.
    pub results: PathBuf,
    /// How many cells may run at once, if not as the suite says.
    pub jobs: Option<usize>,
    /// The seed of every cell that has none of its own.
    pub seed: Option<u64>,
    /// Whether the systems' data is kept with the logs.
    pub keep_data: bool,
    /// The part of the suite that runs here, if not all of it.
    pub shard: Option<Shard>,
    /// How often each cell runs.
    pub repeat: usize,
    /// How long it may take in all, in nanoseconds, if not as the suite says.
    pub deadline: Option<u64>,
    /// How long it may take to follow up new violations, in nanoseconds, if not as the suite says.
    pub follow_up: Option<u64>,
}

/// Runs the cells of a suite. `interrupt` carries the exit code of the signal that came.
///
/// # Errors
/// If the results cannot be written: the folder and what the system said. No event is emitted then.
pub async fn run(
    suite: &Suite,
    options: &Options,
    interrupt: watch::Receiver<Option<Exit>>,
    events: &Events,
) -> Result<Arc<SuiteOutcome>, results::Error> {
    let batch = Batch::create(&options.results, &suite.name)?;
    let is_on_machines =
        |cell: &Cell| matches!(cell.backend, Backend::Machines(_) | Backend::Guests(_));
    let jobs = match suite.cells.iter().any(is_on_machines) {
        // They are there once, or need this machine for themselves.
        true => 1,
        false => options.jobs.unwrap_or(suite.jobs).max(1),
    };
    let within = Duration::from_nanos(options.deadline.unwrap_or(suite.deadline));
    let planned = planned(suite, options, within);
    let identity = Identity {
        repeat: options.repeat,
        ..suite.identity.clone()
    };
    identity.write(&planned, &batch.dir)?;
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
    let mut runner = Runner {
        jobs,
        cancel: cancel_sink,
        interrupt: interrupt.clone(),
        deadline: Instant::now() + within,
        events: events.clone(),
    };
    let jobs_of = Jobs {
        options,
        dir: &batch.dir,
        power: MutationScores::of_suite(&options.results, &suite.name),
        cancel,
        events,
    };
    let rounds = (1..=options.repeat).flat_map(|round| own.iter().map(move |cell| (round, *cell)));
    let first = rounds.map(|(round, cell)| jobs_of.job(cell, round, options.repeat, None));
    let runs = runner.run(first.collect()).await;
    let name = batch.dir.file_name().unwrap_or_default();
    let name = name.to_string_lossy().into_owned();
    let mut night = Night::of(name, planned, runs, Vec::new());
    for round in options.repeat + 1..=CONTROL_RUNS {
        let missed = missed(&night, &own, &jobs_of, round);
        night.extend(runner.run(missed).await);
    }
    let follow_up = options.follow_up.unwrap_or(suite.follow_up);
    let again = again(&night, &own, &jobs_of, follow_up);
    night.extend(runner.run(again).await);
    night.require_runs(options.repeat);
    // A violation outranks an interruption, which outranks everything else.
    let exit = match (night.exit(), *interrupt.borrow()) {
        (exit, Some(signal)) if exit != Exit::Violation => signal,
        (exit, _) => exit,
    };
    let dir = batch.dir;
    let ended = Arc::new(SuiteOutcome { dir, night, exit });
    events.emit(Event::SuiteEnded(ended.clone()));
    Ok(ended)
}

/// What is to run, and until when.
fn planned(suite: &Suite, options: &Options, within: Duration) -> SuitePlan {
    let cells = suite.cells.iter().map(|cell| cell.id.clone());
    let planned = SuitePlan::now(&suite.name, cells.collect(), options.shard);
    let within = TimeDelta::from_std(within).ok();
    SuitePlan {
        without: suite.without.clone(),
        deadline: within.and_then(|within| planned.started.checked_add_signed(within)),
        ..planned
    }
}

/// A negative control has so many runs to show its violation: a race may need some.
const CONTROL_RUNS: usize = 3;

/// The negative controls that did not show their violation, once more.
fn missed(
    night: &Night,
    cells: &[&Cell],
    jobs_of: &Jobs<'_>,
    round: usize,
) -> Vec<(String, RunSpec)> {
    if *jobs_of.cancel.borrow() {
        return Vec::new();
    }
    let missed = (night.runs.iter()).filter(|run| run.result.missed_its_violation());
    let cells = missed.filter_map(|run| cells.iter().find(|cell| cell.id == run.result.cell));
    cells
        .map(|cell| jobs_of.job(cell, round, CONTROL_RUNS, None))
        .collect()
}

/// What showed a new violation is run again so many times at most.
const AGAIN_MAX: u64 = 9;

/// The plans that showed a new violation once more, as often as there is time for in half of what
/// there is to follow it up. The rest is for making them smaller.
fn again(
    night: &Night,
    cells: &[&Cell],
    jobs_of: &Jobs<'_>,
    follow_up: u64,
) -> Vec<(String, RunSpec)> {
    if follow_up == 0 || *jobs_of.cancel.borrow() {
        return Vec::new();
    }
    let new = new_violations(jobs_of.dir, &night.runs);
    let each_ms = follow_up / 2_000_000 / (new.len() as u64).max(1);
    let jobs = new.iter().flat_map(|run| {
        let times = (each_ms / run.result.duration_ms.max(1)).min(AGAIN_MAX) as usize;
        let cell = cells.iter().find(|cell| cell.id == run.result.cell);
        let first = 2 + night.attempts_of(&run.result.cell).count();
        let last = first + times - 1;
        let seed = Some(run.result.seed);
        cell.into_iter().flat_map(move |cell| {
            (first..=last).map(move |round| jobs_of.job(cell, round, last, seed))
        })
    });
    jobs.collect()
}

/// The runs of a night that show a violation which no other night of the suite has shown, one of
/// each cell.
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

/// Where runs take place: so many at once, until somebody or the deadline ends them.
struct Runner {
    /// How many runs may be active at once.
    jobs: usize,
    cancel: watch::Sender<bool>,
    interrupt: watch::Receiver<Option<Exit>>,
    deadline: Instant,
    events: Events,
}

impl Runner {
    /// Runs them all; those that left a result are returned with their places in the night.
    async fn run(&mut self, jobs: Vec<(String, RunSpec)>) -> Vec<Run> {
        let mut tasks = JoinSet::new();
        let mut begun = HashMap::new();
        let mut waiting = jobs.into_iter();
        let mut runs = Vec::new();
        loop {
            // Cells start in the suite's order, so a deadline always cuts off the last ones.
            for (place, job) in waiting.by_ref().take(self.jobs - tasks.len()) {
                let events = job.events.clone();
                begun.insert(tasks.spawn(run_job(job)).id(), (place, events));
            }
            tokio::select! {
                joined = tasks.join_next_with_id() => match joined {
                    None => return runs,
                    Some(Ok((task, result))) => runs.extend(result.map(|result| Run {
                        dir: begun[&task].0.clone(),
                        result: Arc::unwrap_or_clone(result),
                    })),
                    Some(Err(error)) => {
                        let why = format!("the run panicked: {error}");
                        begun[&error.id()].1.emit(CellEvent::Trouble(why));
                    }
                },
                // If its sender is gone, no signal can come any more.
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

/// What all jobs of a night have in common.
struct Jobs<'n> {
    options: &'n Options,
    dir: &'n Path,
    power: MutationScores,
    cancel: watch::Receiver<bool>,
    events: &'n Events,
}

impl Jobs<'_> {
    /// One run of a cell with its place in the night.
    fn job(
        &self,
        cell: &Cell,
        round: usize,
        rounds: usize,
        seed: Option<u64>,
    ) -> (String, RunSpec) {
        let place = place(&cell.id, round);
        let name = match rounds {
            1 => cell.id.clone(),
            _ => format!("{} ({round} of {rounds})", cell.id),
        };
        let seed = seed.or(cell.seed).or(self.options.seed);
        let job = RunSpec {
            cell: cell.clone(),
            dir: self.dir.join(&place),
            seed: seed.unwrap_or_else(crate::suite::fresh_seed),
            keep_data: self.options.keep_data,
            mutation_score: self.power.of_cell(cell).map(MutationScore::sentence),
            cancel: self.cancel.clone(),
            events: self.events.of_cell(&name),
        };
        (place, job)
    }
}

/// Runs a cell; `None` if it was cancelled before it began or its directory cannot be created.
async fn run_job(spec: RunSpec) -> Option<Arc<RunResult>> {
    if *spec.cancel.borrow() {
        return None;
    }
    let events = spec.events.clone();
    events.emit(CellEvent::Began {
        time_limit: spec.cell.time_limit,
    });
    if let Err(error) = run::make_dir(&spec.dir) {
        events.emit(CellEvent::Trouble(error.to_string()));
        return None;
    }
    let result = Arc::new(run::run(spec).await);
    events.emit(CellEvent::Finished(result.clone()));
    Some(result)
}
