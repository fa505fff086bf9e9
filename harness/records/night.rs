//! Reads a suite run ([`Night`]) from its directory.
//!
//! ```text
//! <night>/night.json              the planned cells; written before the first cell begins
//! <night>/<cell>/result.json      the result of the cell
//! <night>/attempts/<n>/<cell>/    a further run of the cell, if any
//! ```
//!
//! Architecture invariant: every summary of a suite run is derived from these files.
//! They are untrusted input: unreadable files are listed in [`Night::skipped`], and
//! links are never followed out of the directory.

pub mod identity;
pub mod membership;
pub mod unfinished;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use checkers::impact::{Impact, Resumed};
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use crate::result::{Exit, Outcome, RunResult};
use crate::results::{Error, wall_clock};
use identity::Identity;

/// The file with the plan of a suite run, beside the cells' directories.
pub const NIGHT: &str = "night.json";
/// The directory for repeated runs of cells.
pub const ATTEMPTS: &str = "attempts";
/// The file with the result of a run.
pub const RESULT: &str = "result.json";
/// The file that lists the inputs that `merge` could not read, in JSON.
pub const SKIPPED: &str = "skipped.json";
/// The maximum size of a result file; larger files are rejected.
const BYTES_MAX: u64 = 64 << 20;
/// The most path components that a cell id can have.
const DEPTH_MAX: usize = 64;

/// A part of a suite run that runs independently: `2/3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Shard {
    number: usize,
    of: usize,
}

/// An invalid shard specification.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid shard `{0}`: use 2/3 for the second of three")]
pub struct NoShard(String);

impl Shard {
    /// The number of shards.
    pub fn count(self) -> usize {
        self.of
    }

    /// Whether the suite's cell at this index belongs to the shard. Adjacent cells, which often
    /// take equally long, go to different shards, and appending a cell moves no other.
    pub fn has(self, index: usize) -> bool {
        index % self.of == self.number - 1
    }
}

impl FromStr for Shard {
    type Err = NoShard;

    fn from_str(text: &str) -> Result<Shard, NoShard> {
        let numbers = text.split_once('/');
        let numbers = numbers.and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
        match numbers {
            Some((number, of)) if (1..=of).contains(&number) => Ok(Shard { number, of }),
            _ => Err(NoShard(text.to_owned())),
        }
    }
}

impl TryFrom<String> for Shard {
    type Error = NoShard;

    fn try_from(text: String) -> Result<Shard, NoShard> {
        text.parse()
    }
}

impl From<Shard> for String {
    fn from(shard: Shard) -> String {
        shard.to_string()
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

/// The plan of a suite run, stored in `night.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuitePlan {
    /// The suite's name.
    pub suite: String,
    /// When the suite run started.
    pub started: DateTime<Utc>,
    /// The ids of all cells, including those of other shards.
    pub cells: Vec<String>,
    /// The id prefixes of excluded matrix combinations, with the reasons.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub without: BTreeMap<String, String>,
    /// The shard that this directory holds, if the suite run was sharded.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub shard: Option<Shard>,
    /// The deadline of the suite run, if it has one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub deadline: Option<DateTime<Utc>>,
    /// What tells the tested cluster from others whose results share its directory. Figures are compared only
    /// with those of the same cluster, or of one that is not known.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cluster: Option<String>,
    /// The fewest runs of a fault that can show a regression.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub runs_for_regression: Option<usize>,
}

impl SuitePlan {
    /// Creates a plan that starts now.
    pub fn now(suite: &str, cells: Vec<String>, shard: Option<Shard>) -> SuitePlan {
        SuitePlan {
            shard,
            ..SuitePlan::starting_at(wall_clock(), suite, cells)
        }
    }

    /// Creates a plan without shards, exclusions or a deadline.
    pub fn starting_at(started: DateTime<Utc>, suite: &str, cells: Vec<String>) -> SuitePlan {
        SuitePlan {
            suite: suite.to_owned(),
            started,
            cells,
            without: BTreeMap::new(),
            shard: None,
            deadline: None,
            cluster: None,
            runs_for_regression: None,
        }
    }

    /// Writes the plan into the suite run's directory.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, dir: &Path) -> Result<(), Error> {
        Identity::default().write(self, dir)
    }

    /// The cells that belong to other shards.
    pub fn of_other_shards(&self) -> impl Iterator<Item = &String> {
        let is_other = |index| self.shard.is_some_and(|shard| !shard.has(index));
        let cells = self.cells.iter().enumerate();
        cells
            .filter(move |(index, _)| is_other(*index))
            .map(|(_, cell)| cell)
    }

    /// The cells of this shard; all cells if there are no shards.
    fn cells_of_this_shard(&self) -> impl Iterator<Item = &String> {
        let is_own = |index| self.shard.is_none_or(|shard| shard.has(index));
        let cells = self.cells.iter().enumerate();
        cells
            .filter(move |(index, _)| is_own(*index))
            .map(|(_, cell)| cell)
    }
}

/// The directory of an attempt at a cell, relative to the suite run. Attempts count from 1.
pub fn place(cell: &str, attempt: usize) -> String {
    match attempt {
        ..=1 => cell.to_owned(),
        _ => format!("{ATTEMPTS}/{attempt}/{cell}"),
    }
}

/// One run of a cell.
#[derive(Debug, Clone)]
pub struct Run {
    /// The run's directory, relative to the suite run.
    pub dir: String,
    /// The run's result.
    pub result: RunResult,
}

impl Run {
    /// Whether it stands for several runs of a search or a sweep, and so has no seed or counts of its own.
    pub fn is_row(&self) -> bool {
        self.result.backend.is_empty()
    }

    /// The sort key that selects which of a cell's attempts determines its outcome; the greatest
    /// wins. A further run never hides a violation or an inconclusive run, but replaces a harness
    /// failure. An expected violation needs to occur only once. Among passes, one in which
    /// writes did not resume by themselves wins. Other ties go to the earliest run.
    fn attempt_precedence(&self) -> (u8, bool, Reverse<DateTime<Utc>>, &str) {
        let is_control = self.result.is_control();
        let precedence = match self.result.counts_as() {
            Outcome::Violation if is_control && self.result.missed_its_violation() => 3,
            Outcome::Violation => 7,
            Outcome::Inconclusive if !is_control => 6,
            Outcome::KnownViolation => 5,
            Outcome::Passed => 4,
            Outcome::Inconclusive => 2,
            Outcome::HarnessFailed => 1,
            Outcome::Interrupted => 0,
        };
        let outages = self
            .result
            .impact
            .iter()
            .flatten()
            .filter_map(Impact::worst_outage);
        let has_stoppage = self.result.outcome == Outcome::Passed
            && self.result.as_expected != Some(false)
            && outages.map(|outage| outage.resumed).max() >= Some(Resumed::AfterRepair);
        (
            precedence,
            has_stoppage,
            Reverse(self.result.started),
            &self.result.id,
        )
    }
}

/// A suite run, as read from its files.
#[derive(Debug, Clone)]
pub struct Night {
    /// The name of the suite run's directory.
    pub name: String,
    /// The plan from `night.json`.
    pub planned: SuitePlan,
    /// For each cell, the run that determines its outcome (the deciding run), in suite order.
    pub runs: Vec<Run>,
    /// The remaining runs of the cells: retries and repetitions.
    pub attempts: Vec<Run>,
    /// The unreadable files, with their errors.
    pub skipped: Vec<String>,
}

impl Night {
    /// Reads the directory of a suite run; `None` if it has neither a plan nor a result.
    pub fn read(dir: &Path) -> Option<Night> {
        Night::read_with_run_finder(dir, |dir, runs, skipped| {
            find_runs(dir, &mut Vec::new(), runs, skipped);
        })
    }

    /// Like [`Night::read`], but reads the results of one cell only.
    pub fn read_cell(dir: &Path, cell: &str) -> Option<Night> {
        let night = Night::read_with_run_finder(dir, |dir, runs, skipped| {
            match read_run(&dir.join(cell), cell) {
                Ok(result) => runs.extend(result.map(|result| Run {
                    dir: cell.to_owned(),
                    result,
                })),
                Err(error) => skipped.push(error.to_string()),
            }
        });
        night.map(|mut night| {
            night.planned.cells.retain(|planned| planned == cell);
            night
        })
    }

    fn read_with_run_finder(
        dir: &Path,
        find: impl Fn(&Path, &mut Vec<Run>, &mut Vec<String>),
    ) -> Option<Night> {
        let mut skipped = Vec::new();
        let mut runs = Vec::new();
        find(dir, &mut runs, &mut skipped);
        let attempts = dir.join(ATTEMPTS);
        for number in folders(&attempts) {
            let mut repeated = Vec::new();
            find(&attempts.join(&number), &mut repeated, &mut skipped);
            let place = |run: Run| Run {
                dir: format!("{ATTEMPTS}/{number}/{}", run.dir),
                ..run
            };
            runs.extend(repeated.into_iter().map(place));
        }
        let planned = match read_file(&dir.join(NIGHT)) {
            Ok(None) => None,
            Ok(Some(text)) => serde_json::from_slice::<SuitePlan>(&text)
                .map_err(|error| skipped.push(format!("{}: {error}", dir.join(NIGHT).display())))
                .ok(),
            Err(why) => {
                skipped.push(why);
                None
            }
        };
        match read_file(&dir.join(SKIPPED)) {
            Ok(None) => {}
            Ok(Some(text)) => {
                skipped.extend(serde_json::from_slice(&text).unwrap_or_else(|error| {
                    vec![format!("{}: {error}", dir.join(SKIPPED).display())]
                }))
            }
            Err(why) => skipped.push(why),
        }
        // Without `night.json`, as in earlier releases, the plan is the cells that have results.
        let planned = planned.or_else(|| {
            let first = runs.iter().min_by_key(|run| run.result.started)?;
            Some(SuitePlan::starting_at(
                first.result.started,
                &first.result.suite,
                runs.iter().map(|run| run.result.cell.clone()).collect(),
            ))
        });
        // Resolve `.` and `latest` to the directory's real name.
        let name = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
        let name = name.file_name().unwrap_or_default().to_string_lossy();
        let mut night = Night::of(name.into_owned(), planned?, runs, skipped);
        night.require_runs(Identity::read(dir).repeat);
        Some(night)
    }

    /// Like [`Night::read`], but also accepts the directory of a single run.
    pub fn read_or_run(dir: &Path) -> Option<Night> {
        let Ok(Some(text)) = read_file(&dir.join(RESULT)) else {
            return Night::read(dir);
        };
        let result = RunResult::from_json(&text).ok()?;
        let planned =
            SuitePlan::starting_at(result.started, &result.suite, vec![result.cell.clone()]);
        let dir = String::new();
        let (name, run) = (result.id.clone(), Run { dir, result });
        Some(Night::of(name, planned, vec![run], Vec::new()))
    }

    /// Creates a suite run from runs in any order.
    pub fn of(name: String, planned: SuitePlan, runs: Vec<Run>, skipped: Vec<String>) -> Night {
        let index: BTreeMap<&str, usize> = (planned.cells.iter().enumerate())
            .map(|(index, cell)| (cell.as_str(), index))
            .collect();
        let mut by_cell: BTreeMap<(usize, String), Vec<Run>> = BTreeMap::new();
        for run in runs {
            let cell = run.result.cell.clone();
            let index = index.get(cell.as_str()).copied().unwrap_or(usize::MAX);
            by_cell.entry((index, cell)).or_default().push(run);
        }
        let (mut deciding, mut attempts) = (Vec::new(), Vec::new());
        for mut runs in by_cell.into_values() {
            runs.sort_by(|a, b| b.attempt_precedence().cmp(&a.attempt_precedence()));
            runs.dedup_by(|a, b| a.result.id == b.result.id);
            let mut runs = runs.into_iter();
            deciding.extend(runs.next());
            attempts.extend(runs);
        }
        Night {
            name,
            planned,
            runs: deciding,
            attempts,
            skipped,
        }
    }

    /// See [`Night::fill_impact`].
    pub fn with_impact(mut self, dir: &Path) -> Night {
        self.fill_impact(dir);
        self
    }

    /// Measures the impact of the runs that have none, from their histories below `dir`.
    pub fn fill_impact(&mut self, dir: &Path) {
        let runs = self.runs.iter_mut().chain(&mut self.attempts);
        for run in runs.filter(|run| !run.is_row()) {
            crate::results::fill_impact(&mut run.result, &dir.join(&run.dir));
        }
    }

    /// Adds runs, ignoring any that are already present.
    pub fn extend(&mut self, more: impl IntoIterator<Item = Run>) {
        let known = self.runs.drain(..).chain(self.attempts.drain(..));
        let runs = known.chain(more).collect();
        let (name, planned) = (self.name.clone(), self.planned.clone());
        *self = Night::of(name, planned, runs, std::mem::take(&mut self.skipped));
    }

    /// Requires `repeat` runs with a verdict of each cell that has no violation. With fewer, a
    /// harness failure among its runs decides the cell; without one, a passing cell has no result.
    pub fn require_runs(&mut self, repeat: usize) {
        if repeat < 2 {
            return;
        }
        for run in std::mem::take(&mut self.runs) {
            let (cell, exit) = (&run.result.cell, Exit::of([run.result.counts_as()]));
            let is_short = matches!(exit, Exit::Passed | Exit::Inconclusive)
                && 1 + self.finished_attempt_count(cell) < repeat;
            let failed = self.attempts.iter_mut().find(|other| {
                other.result.cell == *cell && other.result.outcome == Outcome::HarnessFailed
            });
            match failed {
                Some(failed) if is_short => self.runs.push(std::mem::replace(failed, run)),
                None if is_short && exit == Exit::Passed => self.attempts.push(run),
                _ => self.runs.push(run),
            }
        }
    }

    fn finished_attempt_count(&self, cell: &str) -> usize {
        self.attempts_of(cell)
            .filter(|run| {
                !matches!(
                    run.result.outcome,
                    Outcome::Interrupted | Outcome::HarnessFailed
                )
            })
            .count()
    }

    /// Explains why a planned cell has no result; see [`Night::absent`].
    pub fn why_absent(&self, cell: &str) -> String {
        match self.finished_attempt_count(cell) {
            0 => "it was planned, but has no result".to_owned(),
            finished => {
                format!("it finished only {finished} of the runs that `--repeat` asked for")
            }
        }
    }

    /// The run that determines each cell's outcome, with its directory.
    pub fn cells(&self) -> Vec<Cell<'_>> {
        let runs = self.runs.iter();
        runs.map(|Run { dir, result }| Cell { run: result, dir })
            .collect()
    }

    /// The planned cells that have no result.
    pub fn absent(&self) -> Vec<&str> {
        let ran: BTreeSet<&str> = (self.runs.iter())
            .map(|run| run.result.cell.as_str())
            .collect();
        let planned = self.planned.cells_of_this_shard().map(String::as_str);
        planned.filter(|cell| !ran.contains(cell)).collect()
    }

    /// How many cells produced their expected violation, and how many expect one. A missed expected
    /// violation fails the suite run.
    pub fn controls(&self) -> (usize, usize) {
        let controls = self.runs.iter().map(|run| &run.result);
        let controls = controls.filter(|run| run.is_control());
        let found = controls
            .clone()
            .filter(|run| run.counts_as() == Outcome::Passed);
        (found.count(), controls.count())
    }

    /// Whether the deadline passed before every cell had finished.
    pub fn was_stopped(&self) -> bool {
        let was_interrupted = |run: &Run| run.result.outcome == Outcome::Interrupted;
        let is_late = (self.planned.deadline).is_some_and(|deadline| self.finished() >= deadline);
        is_late && (!self.absent().is_empty() || self.runs.iter().any(was_interrupted))
    }

    /// All runs, except superseded attempts that missed their expected violation.
    pub fn reportable_runs(&self) -> impl Iterator<Item = &Run> {
        let attempts = self.attempts.iter();
        let attempts = attempts.filter(|run| !run.result.missed_its_violation());
        self.runs.iter().chain(attempts)
    }

    /// The runs of a cell other than the one that determines its outcome.
    pub fn attempts_of<'a>(&'a self, cell: &'a str) -> impl Iterator<Item = &'a Run> {
        let attempts = self.attempts.iter();
        attempts.filter(move |run| run.result.cell == cell)
    }

    /// The exit code of the suite run. Interrupted cells, missing results and unreadable files
    /// count as harness failures, because they may hide a violation.
    pub fn exit(&self) -> Exit {
        let exits = self.runs.iter().map(|run| {
            let mut failed = (run.result.harness.iter()).filter(|stage| stage.error.is_some());
            match run.result.counts_as() {
                _ if failed
                    .next()
                    .is_some_and(|it| it.name == crate::result::BASELINE) =>
                {
                    Exit::Usage
                }
                Outcome::Interrupted => Exit::Harness,
                outcome => Exit::of([outcome]),
            }
        });
        let absent = self.absent().into_iter().map(|_| Exit::Harness);
        let damaged = self.skipped.iter().map(|_| Exit::Harness);
        Exit::worst(exits.chain(absent).chain(damaged))
    }

    /// The number of cells by outcome, including absent cells and zero counts.
    pub fn counts(&self) -> BTreeMap<&'static str, usize> {
        let all = Outcome::ALL.iter().map(|outcome| (outcome.id(), 0));
        let mut counts: BTreeMap<&str, usize> = all.collect();
        counts.insert("absent", self.absent().len());
        for run in &self.runs {
            *counts.entry(run.result.counts_as().id()).or_default() += 1;
        }
        counts
    }

    /// When the last run ended.
    pub fn finished(&self) -> DateTime<Utc> {
        let runs = self.runs.iter().chain(&self.attempts);
        let ends = runs.map(|run| run.result.ended());
        ends.fold(self.planned.started, DateTime::max)
    }

    /// The time from the start to the end of the last run, in ms.
    pub fn duration_ms(&self) -> u64 {
        let took = self.finished() - self.planned.started;
        took.num_milliseconds().try_into().unwrap_or(0)
    }
}

/// Why [`Night::read`] or [`Night::read_or_run`] found nothing in a directory.
pub fn why_unreadable(dir: &Path) -> String {
    let mut errors = Vec::new();
    find_runs(dir, &mut Vec::new(), &mut Vec::new(), &mut errors);
    let text = read_file(&dir.join(RESULT)).ok().flatten();
    errors.extend(text.and_then(|text| Some(RunResult::from_json(&text).err()?.to_string())));
    errors
        .pop()
        .unwrap_or_else(|| "no results found".to_owned())
}

/// The sorted names of a directory's subdirectories. Links are not followed.
pub fn folders(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let mut names: Vec<String> = folders
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort();
    names
}

/// The wanted directories in and below these, without those inside a wanted one.
pub fn find_dirs(dirs: &[PathBuf], is_wanted: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    const LEVELS_MAX: usize = 6;
    let mut found = Vec::new();
    let mut pending = Vec::from_iter(dirs.iter().rev().map(|dir| (dir.clone(), 0)));
    while let Some((dir, level)) = pending.pop() {
        if is_wanted(&dir) {
            found.push(dir);
        } else if level < LEVELS_MAX {
            let names = folders(&dir).into_iter().rev();
            pending.extend(names.map(|name| (dir.join(name), level + 1)));
        }
    }
    found
}

/// Collects the runs below a directory. The path of each run must equal its cell id.
fn find_runs(dir: &Path, cell: &mut Vec<String>, runs: &mut Vec<Run>, skipped: &mut Vec<String>) {
    let path: PathBuf = std::iter::once(dir.to_owned())
        .chain(cell.iter().map(PathBuf::from))
        .collect();
    let id = cell.join("/");
    if !cell.is_empty() {
        match read_run(&path, &id) {
            Ok(None) => {}
            Ok(Some(result)) => return runs.push(Run { dir: id, result }),
            Err(error) => return skipped.push(error.to_string()),
        }
    }
    if cell.len() >= DEPTH_MAX {
        return;
    }
    for name in folders(&path) {
        if cell.is_empty() && name == ATTEMPTS {
            continue;
        }
        cell.push(name);
        find_runs(dir, cell, runs, skipped);
        cell.pop();
    }
}

/// A file of a suite run that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", .path.display())]
struct UnreadableFile {
    path: PathBuf,
    problem: FileProblem,
}

#[derive(Debug, thiserror::Error)]
enum FileProblem {
    #[error("not a regular file")]
    NotRegular,
    #[error("file is too large")]
    TooLarge,
    #[error(transparent)]
    Io(io::Error),
    #[error("missing, although the run has reports")]
    MissingResult,
    #[error(transparent)]
    InvalidResult(serde_json::Error),
    #[error("expected a result of cell `{expected}`, found `{found}`")]
    OtherCell { expected: String, found: String },
}

/// Reads the result of a cell from its directory; `None` if there is none.
fn read_run(dir: &Path, cell: &str) -> Result<Option<RunResult>, UnreadableFile> {
    let path = dir.join(RESULT);
    let unreadable = |problem| UnreadableFile {
        path: path.clone(),
        problem,
    };
    let Some(text) = read_regular_file(&path)? else {
        // Only a run that reached a verdict has a report.
        return match ["report.md", "report.html"].map(|report| dir.join(report).is_file()) {
            [true, true] => Err(unreadable(FileProblem::MissingResult)),
            _ => Ok(None),
        };
    };
    let result = RunResult::from_json(&text)
        .map_err(|error| unreadable(FileProblem::InvalidResult(error)))?;
    if result.cell != cell {
        return Err(unreadable(FileProblem::OtherCell {
            expected: cell.to_owned(),
            found: result.cell,
        }));
    }
    Ok(Some(result))
}

/// Reads a regular file; `None` if it is missing. Other file types are rejected because reading
/// them could block forever.
///
/// # Errors
/// A message with the path, if the file is not regular, too large or unreadable.
pub fn read_file(path: &Path) -> Result<Option<Vec<u8>>, String> {
    read_regular_file(path).map_err(|error| error.to_string())
}

fn read_regular_file(path: &Path) -> Result<Option<Vec<u8>>, UnreadableFile> {
    let read = match fs::symlink_metadata(path) {
        Err(_) => Ok(None),
        Ok(file) if !file.is_file() => Err(FileProblem::NotRegular),
        Ok(file) if file.len() > BYTES_MAX => Err(FileProblem::TooLarge),
        Ok(_) => fs::read(path).map(Some).map_err(FileProblem::Io),
    };
    read.map_err(|problem| UnreadableFile {
        path: path.to_owned(),
        problem,
    })
}

/// The run of one test case (cell) of a suite, and its directory.
#[derive(Clone, Copy)]
pub struct Cell<'a> {
    /// The run's result.
    pub run: &'a RunResult,
    /// The run's directory: relative to the page in HTML, and as a user would type it in a
    /// terminal.
    pub dir: &'a str,
}
