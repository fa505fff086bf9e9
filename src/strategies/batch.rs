//! The strategy of a suite: its cells in order, then the cells that missed their expected violation, then
//! the repetitions of new violations. Its record is the directories of its runs.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chrono::TimeDelta;
use futures_util::FutureExt;
use records::night::identity::Identity;
use records::night::{NIGHT, Night, RESULT, Run, SuitePlan, place, unfinished};
use records::result::Outcome;
use records::results;
use records::results::Batch;
use report::regressions::{ImpactTrends, Record};
use report::trends::{NIGHTS_SHOWN, Trends};

use super::power::{MutationScore, MutationScores};
use crate::definitions::suite::{Cell, Suite};
use crate::exact::runner::ExactRunner;
use crate::run::events::{CellEvent, Event, Events, SuiteOutcome};
use crate::runner::shards::ShardArgs;
use crate::runner::store::{self, Head};
use crate::runner::{self, AtDeadline, Parallelism, Runner, Strategy, Task};
use support::cleanup;
use support::error::{Failure, error_text};
use support::interrupt::Interrupt;

/// The maximum number of runs of a cell whose expected violation has not occurred; a race may need
/// several.
const CONTROL_RUNS: usize = 3;
/// The maximum number of reruns of a plan that showed a new violation.
const RERUNS_MAX: usize = 9;

#[derive(Debug, Clone, Default)]
pub struct Options {
    pub results: PathBuf,
    /// Overrides the suite's `jobs`.
    pub jobs: Option<usize>,
    /// The seed of every cell that has none of its own.
    pub seed: Option<u64>,
    /// Whether to keep the nodes' data directories as well as their logs.
    pub keep_data: bool,
    pub shards: ShardArgs,
    /// The flags that change the runs without changing the cells. `--resume` must repeat them.
    pub flags: Vec<String>,
    /// The number of runs of each cell.
    pub repeat: usize,
    /// Overrides the suite's `deadline`.
    pub deadline: Option<Duration>,
    /// Overrides the suite's `follow-up`.
    pub follow_up: Option<Duration>,
    /// Runs each cell in a guest, so that it replays exactly.
    pub exact: Option<Arc<ExactRunner>>,
}

impl Options {
    /// Runs each cell once as the suite defines it, without following up violations.
    pub fn without_follow_up(results: PathBuf) -> Options {
        Options {
            results,
            repeat: 1,
            follow_up: Some(Duration::ZERO),
            ..Options::default()
        }
    }
}

/// One of the runs of a cell.
struct Round<'r> {
    cell: &'r Cell,
    number: usize,
    of: usize,
    seed: Option<u64>,
}

struct SuiteRun<'r> {
    runner: &'r Runner,
    options: &'r Options,
    events: &'r Events,
    dir: &'r Path,
    power: MutationScores,
    /// Cells start in the suite's order, so a deadline always cuts off the last ones.
    waiting: VecDeque<Round<'r>>,
    finished: Vec<Run>,
}

/// Runs the cells of a suite. Its progress goes to `events`.
///
/// # Errors
/// If there is nothing to resume, or the results directory cannot be written.
pub async fn run(
    suite: &Suite,
    options: &Options,
    interrupt: &Interrupt,
    events: &Events,
) -> Result<Arc<SuiteOutcome>, Failure> {
    let within = options.deadline.unwrap_or(suite.deadline);
    let (mut night, dir, _lock) = open(suite, options, within)?;
    // An exact guest keeps one core busy.
    let jobs = options
        .exact
        .as_ref()
        .map_or(suite.jobs, |_| suite.jobs.min(runner::cores()));
    let parallelism = Parallelism::AtMost(jobs).or_fixed(options.jobs, &suite.cells);
    let mut runner = Runner::new(parallelism, Some(within), interrupt);
    runner.exact.clone_from(&options.exact);
    let is_own = |index| options.shards.shard.is_none_or(|shard| shard.has(index));
    let own = Vec::from_iter(
        (0..)
            .zip(&suite.cells)
            .filter(|&(index, _)| is_own(index))
            .map(|(_, cell)| cell),
    );
    events.emit(Event::SuiteBegan {
        name: suite.name.clone(),
        about: suite.about.clone(),
        cells: own.len(),
        jobs: runner.jobs(),
        dir: dir.clone(),
        warnings: suite.warnings.iter().map(ToString::to_string).collect(),
    });
    let mut strategy = SuiteRun {
        runner: &runner,
        options,
        events,
        dir: &dir,
        power: MutationScores::load_for_suite(&options.results, &suite.name),
        waiting: VecDeque::new(),
        finished: Vec::new(),
    };
    let cell_of = |run: &Run| own.iter().copied().find(|it| it.id == run.result.cell);
    for number in 1..=options.repeat {
        strategy.queue(own.iter().copied(), number, options.repeat, None);
    }
    night.extend(strategy.run_queue().await?);
    for number in options.repeat + 1..=CONTROL_RUNS {
        let missed = night
            .runs
            .iter()
            .filter(|run| run.result.missed_its_violation());
        strategy.queue(missed.filter_map(cell_of), number, CONTROL_RUNS, None);
        night.extend(strategy.run_queue().await?);
    }
    let follow_up = options.follow_up.unwrap_or(suite.follow_up);
    let new = if !follow_up.is_zero() {
        new_violations(&dir, &night.runs)
    } else {
        Default::default()
    };
    for run in &new {
        // The other half of the time is for shrinking.
        let each_ms = follow_up.as_millis() as usize / 2 / new.len();
        let last =
            options.repeat + RERUNS_MAX.min(each_ms / run.result.duration_ms.max(1) as usize);
        for number in options.repeat + 1..=last {
            strategy.queue(cell_of(run), number, last, Some(run.result.seed));
        }
    }
    night.extend(strategy.run_queue().await?);
    night.require_runs(options.repeat);
    let impact = ImpactTrends::until(&dir, &night);
    let exit = runner::exit_code(impact.latest().exit(&night), interrupt);
    let outcome = Arc::new(SuiteOutcome {
        dir,
        night,
        impact,
        exit,
    });
    events.emit(Event::SuiteEnded(outcome.clone()));
    Ok(outcome)
}

/// Creates the directory of a suite run, or opens the one that is resumed, and locks it.
fn open(
    suite: &Suite,
    options: &Options,
    within: Duration,
) -> Result<(Night, PathBuf, fs::File), Failure> {
    let cells = suite.cells.iter().map(|cell| cell.id.clone());
    let mut planned = SuitePlan::now(&suite.name, cells.collect(), options.shards.shard);
    planned.without.clone_from(&suite.without);
    planned.deadline = TimeDelta::from_std(within)
        .ok()
        .and_then(|it| planned.started.checked_add_signed(it));
    let identity = Identity {
        repeat: options.repeat,
        run_id: options.shards.run_id.clone(),
        ..suite.identity.clone()
    };
    let mut new = StoredPlan {
        planned,
        identity,
        options: options.flags.clone(),
        withheld: suite.cells.iter().map(Cell::encrypted_values).collect(),
    };
    // Without `--resume`, a suite run under a known run id is a retry, which `merge` adds to the first.
    let shards = &options.shards;
    let read_head = |dir: &Path| {
        let text = shards.resume.then(|| fs::read(dir.join(NIGHT)))?.ok()?;
        Some(serde_json::from_slice::<StoredPlan>(&text).ok()?.head())
    };
    let parent = options.results.join(&suite.name);
    let dir = match shards.find_earlier("suite run", &parent, &new.head(), read_head)? {
        Some(dir) => dir,
        None => Batch::create(&options.results, &suite.name)?.dir,
    };
    let lock = store::lock(&dir).map_err(Failure::usage)?;
    if let Some(earlier) = read_head(&dir) {
        new.planned.started = earlier.started;
        set_aside_unfinished_runs(&dir, &new.planned.cells, options.repeat + RERUNS_MAX)?;
    }
    results::write_whole(&dir.join(NIGHT), &serde_json::to_vec_pretty(&new)?)?;
    if suite.fail_on_regression {
        Record::enable_failing(&dir)?;
    }
    let night =
        Night::read(&dir).ok_or_else(|| anyhow::anyhow!("cannot read {}", dir.display()))?;
    Ok((night, dir, lock))
}

/// The content of `night.json`.
#[derive(serde::Serialize, serde::Deserialize)]
struct StoredPlan {
    #[serde(flatten)]
    planned: SuitePlan,
    #[serde(flatten)]
    identity: Identity,
    #[serde(default)]
    options: Vec<String>,
    /// The encrypted values of the cells, which the suite's digest ignores.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    withheld: String,
}

impl StoredPlan {
    fn head(&self) -> Head {
        Head {
            options: self.options.clone(),
            inputs: format!(
                "{:?} {:?} {}",
                self.identity.suite_digest, self.planned.cells, self.withheld
            ),
            run_id: self.identity.run_id.clone(),
            shard: self.planned.shard,
            started: self.planned.started,
            is_merged: self.identity.merged,
            ..Head::default()
        }
    }
}

/// Moves each run that was killed, interrupted or failed by the harness to an attempt after `rounds`,
/// so that it runs again and its history and logs are kept.
fn set_aside_unfinished_runs(dir: &Path, cells: &[String], rounds: usize) -> anyhow::Result<()> {
    cleanup::remove_file(&dir.join(unfinished::SUMMARY))?;
    for cell in cells {
        let path = |round| dir.join(place(cell, round));
        for run in (1..=rounds).map(path).filter(|it| it.exists()) {
            match results::read_result(&run).map(|it| Some(it?.outcome)) {
                Ok(Some(Outcome::HarnessFailed)) => {}
                // Such a run is no sample of its cell. With both reports, it would count as damaged.
                Ok(None | Some(Outcome::Interrupted)) => {
                    cleanup::remove_file(&run.join("report.md"))?;
                    cleanup::remove_file(&run.join(RESULT))?;
                }
                _ => continue,
            }
            let free = (rounds + 1..)
                .map(path)
                .find(|it| !it.exists())
                .unwrap_or_default();
            fs::create_dir_all(&free)?;
            fs::rename(run, free)?;
        }
    }
    Ok(())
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

impl<'r> SuiteRun<'r> {
    /// Adds a round of each cell, unless it has run already.
    fn queue(
        &mut self,
        cells: impl IntoIterator<Item = &'r Cell>,
        number: usize,
        of: usize,
        seed: Option<u64>,
    ) {
        let due = cells
            .into_iter()
            .filter(|it| !self.dir.join(place(&it.id, number)).exists());
        self.waiting.extend(due.map(|cell| Round {
            cell,
            number,
            of,
            seed,
        }));
    }

    async fn run_queue(&mut self) -> anyhow::Result<Vec<Run>> {
        self.runner.drive(self).await?;
        Ok(std::mem::take(&mut self.finished))
    }
}

impl<'r> Strategy<'r> for SuiteRun<'r> {
    /// A run without a result does not stop the other cells.
    type Done = Option<Run>;

    fn next(&mut self) -> anyhow::Result<Option<Task<'r, Option<Run>>>> {
        let Some(round) = self.waiting.pop_front() else {
            return Ok(None);
        };
        let cell = round.cell;
        let dir = place(&cell.id, round.number);
        let events = self.events.of_cell(&match round.of {
            1 => cell.id.clone(),
            of => format!("{} ({} of {of})", cell.id, round.number),
        });
        let mut spec = self
            .runner
            .spec(cell, self.dir.join(&dir), AtDeadline::Cancel);
        spec.seed = round
            .seed
            .or(cell.seed)
            .or(self.options.seed)
            .unwrap_or(spec.seed);
        spec.keep_data = self.options.keep_data;
        spec.mutation_score = self
            .power
            .of_cell(cell)
            .map(MutationScore::summary_sentence);
        spec.events = events.clone();
        let task = self.runner.run(spec).map(move |result| {
            let result =
                result.map_err(|error| events.emit(CellEvent::NoResult(error_text(error))));
            let result = result.inspect(|it| events.emit(CellEvent::Finished(it.clone().into())));
            Ok(result.ok().map(|result| Run { dir, result }))
        });
        Ok(Some(task.boxed_local()))
    }

    fn record(&mut self, run: Option<Run>) -> anyhow::Result<()> {
        self.finished.extend(run);
        Ok(())
    }
}
