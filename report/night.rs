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

pub mod github;
pub mod identity;
pub mod json;
pub mod junit;
mod membership;
pub mod merge;
pub mod prometheus;
pub mod rates;
pub mod unfinished;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use crate::Cell;
use crate::result::{Exit, Outcome, RunResult};
use crate::results::{Error, wall_clock};
use identity::Identity;

/// What was planned, beside the folders of the cells.
pub const NIGHT: &str = "night.json";
/// Where the runs of cells lie that were run again.
pub const ATTEMPTS: &str = "attempts";
/// The result of a run.
pub const RESULT: &str = "result.json";
/// What `merge` could not read in its inputs, as a JSON list.
pub(crate) const SKIPPED: &str = "skipped.json";
/// A result that is larger is no result.
const BYTES_MAX: u64 = 64 << 20;
/// An id has at most so many parts.
const DEPTH_MAX: usize = 64;

/// A part of a night that runs somewhere by itself: `2/3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Shard {
    number: usize,
    of: usize,
}

/// Text that names no shard.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid shard `{0}`: use 2/3 for the second of three")]
pub struct NoShard(String);

impl Shard {
    /// Whether the cell at this place of the suite is its own. Neighbours, which often take equally
    /// long, go to different shards, and a cell that is added at the end moves no other.
    pub fn has(self, place: usize) -> bool {
        place % self.of == self.number - 1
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
    /// The suite.
    pub suite: String,
    /// When it began.
    pub started: DateTime<Utc>,
    /// The cells of the whole night, those of other shards included.
    pub cells: Vec<String>,
    /// What ids begin with of which there are no cells, and why.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub without: BTreeMap<String, String>,
    /// Which part of them ran here, if not all.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub shard: Option<Shard>,
    /// When it was to be over at the latest.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub deadline: Option<DateTime<Utc>>,
}

/// The former name of [`SuitePlan`].
#[deprecated(note = "use `SuitePlan`")]
pub type Planned = SuitePlan;

impl SuitePlan {
    /// A plan that begins now.
    pub fn now(suite: &str, cells: Vec<String>, shard: Option<Shard>) -> SuitePlan {
        SuitePlan {
            suite: suite.to_owned(),
            started: wall_clock(),
            cells,
            without: BTreeMap::new(),
            shard,
            deadline: None,
        }
    }

    /// Writes it into the folder of the night.
    ///
    /// # Errors
    /// The file and what went wrong.
    pub fn write(&self, dir: &Path) -> Result<(), Error> {
        Identity::default().write(self, dir)
    }

    /// The cells that belong to other shards.
    pub fn of_other_shards(&self) -> impl Iterator<Item = &String> {
        let is_other = |place| self.shard.is_some_and(|shard| !shard.has(place));
        let cells = self.cells.iter().enumerate();
        cells
            .filter(move |(place, _)| is_other(*place))
            .map(|(_, cell)| cell)
    }

    /// The cells that were to run here.
    fn own(&self) -> impl Iterator<Item = &String> {
        let is_own = |place| self.shard.is_none_or(|shard| shard.has(place));
        let cells = self.cells.iter().enumerate();
        cells
            .filter(move |(place, _)| is_own(*place))
            .map(|(_, cell)| cell)
    }
}

/// Where a run of a cell lies in its night, by whether it is the first, the second or a later one.
pub fn place(cell: &str, attempt: usize) -> String {
    match attempt {
        ..=1 => cell.to_owned(),
        _ => format!("{ATTEMPTS}/{attempt}/{cell}"),
    }
}

/// One run of a cell.
#[derive(Debug, Clone)]
pub struct Run {
    /// Where it lies, relative to the night.
    pub dir: String,
    /// What it left.
    pub result: RunResult,
}

impl Run {
    /// What decides between several runs of a cell. A violation is never retried away; what was not
    /// decided, or broke, says nothing beside a run that was, and a negative control needs to show
    /// its violation once. Of equal ones the first counts.
    fn weight(&self) -> (u8, Reverse<DateTime<Utc>>, &str) {
        let weight = match self.result.counts_as() {
            Outcome::Violation if self.result.missed_its_violation() => 3,
            Outcome::Violation => 6,
            Outcome::KnownViolation => 5,
            Outcome::Passed => 4,
            Outcome::Inconclusive => 2,
            Outcome::HarnessFailed => 1,
            Outcome::Interrupted => 0,
        };
        (weight, Reverse(self.result.started), &self.result.id)
    }
}

/// A night as its files tell it.
#[derive(Debug, Clone)]
pub struct Night {
    /// The name of its folder.
    pub name: String,
    /// What was planned.
    pub planned: SuitePlan,
    /// The run of each cell that counts, in the order of the suite.
    pub runs: Vec<Run>,
    /// Other runs of the same cells.
    pub attempts: Vec<Run>,
    /// What lies there and could not be read, and why.
    pub skipped: Vec<String>,
}

impl Night {
    /// Reads the folder of a night; `None` if nothing in it tells of one.
    pub fn read(dir: &Path) -> Option<Night> {
        Night::read_with(dir, |dir, runs, skipped| {
            find_runs(dir, &mut Vec::new(), runs, skipped);
        })
    }

    /// The same, but of one cell: the results of the others are not looked at.
    pub fn read_cell(dir: &Path, cell: &str) -> Option<Night> {
        let night = Night::read_with(dir, |dir, runs, skipped| {
            match read_run(&dir.join(cell), cell) {
                Ok(result) => runs.extend(result.map(|result| Run {
                    dir: cell.to_owned(),
                    result,
                })),
                Err(why) => skipped.push(why),
            }
        });
        night.map(|mut night| {
            night.planned.cells.retain(|planned| planned == cell);
            night
        })
    }

    fn read_with(
        dir: &Path,
        find: impl Fn(&Path, &mut Vec<Run>, &mut Vec<String>),
    ) -> Option<Night> {
        let mut skipped = Vec::new();
        let mut runs = Vec::new();
        find(dir, &mut runs, &mut skipped);
        let attempts = dir.join(ATTEMPTS);
        for number in folders(&attempts) {
            let mut again = Vec::new();
            find(&attempts.join(&number), &mut again, &mut skipped);
            let place = |run: Run| Run {
                dir: format!("{ATTEMPTS}/{number}/{}", run.dir),
                ..run
            };
            runs.extend(again.into_iter().map(place));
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
        // Nights of before there were plans have as many cells as results.
        let planned = planned.or_else(|| {
            let first = runs.iter().min_by_key(|run| run.result.started)?;
            Some(SuitePlan {
                suite: first.result.suite.clone(),
                started: first.result.started,
                cells: runs.iter().map(|run| run.result.cell.clone()).collect(),
                without: BTreeMap::new(),
                shard: None,
                deadline: None,
            })
        });
        // `.` and `latest` are no names.
        let name = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
        let name = name
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let mut night = Night::of(name, planned?, runs, skipped);
        night.require_runs(Identity::read(dir).repeat);
        Some(night)
    }

    /// The same, or the folder of a single run as a night of its own.
    pub fn read_or_run(dir: &Path) -> Option<Night> {
        let Ok(Some(text)) = read_file(&dir.join(RESULT)) else {
            return Night::read(dir);
        };
        let result = RunResult::from_json(&text).ok()?;
        let planned = SuitePlan {
            suite: result.suite.clone(),
            started: result.started,
            cells: vec![result.cell.clone()],
            without: BTreeMap::new(),
            shard: None,
            deadline: None,
        };
        let dir = String::new();
        Some(Night::of(
            result.id.clone(),
            planned,
            vec![Run { dir, result }],
            Vec::new(),
        ))
    }

    /// A night of these runs, in any order.
    pub fn of(name: String, planned: SuitePlan, runs: Vec<Run>, skipped: Vec<String>) -> Night {
        let place: BTreeMap<&str, usize> = (planned.cells.iter().enumerate())
            .map(|(place, cell)| (cell.as_str(), place))
            .collect();
        let mut by_cell: BTreeMap<(usize, String), Vec<Run>> = BTreeMap::new();
        for run in runs {
            let cell = run.result.cell.clone();
            let place = place.get(cell.as_str()).copied().unwrap_or(usize::MAX);
            by_cell.entry((place, cell)).or_default().push(run);
        }
        let (mut deciding, mut attempts) = (Vec::new(), Vec::new());
        for mut runs in by_cell.into_values() {
            runs.sort_by(|a, b| b.weight().cmp(&a.weight()));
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

    /// Adds runs that lie here; what is known already is not added again.
    pub fn extend(&mut self, more: impl IntoIterator<Item = Run>) {
        let known = self.runs.drain(..).chain(self.attempts.drain(..));
        let runs = known.chain(more).collect();
        let (name, planned) = (self.name.clone(), self.planned.clone());
        *self = Night::of(name, planned, runs, std::mem::take(&mut self.skipped));
    }

    /// Counts a cell as absent if it would pass on fewer finished runs than were asked for.
    pub fn require_runs(&mut self, repeat: usize) {
        if repeat < 2 {
            return;
        }
        let (short, complete): (Vec<Run>, Vec<Run>) =
            std::mem::take(&mut self.runs).into_iter().partition(|run| {
                Exit::of([run.result.counts_as()]) == Exit::Passed
                    && 1 + self.finished_attempts(&run.result.cell) < repeat
            });
        self.runs = complete;
        self.attempts.extend(short);
    }

    fn finished_attempts(&self, cell: &str) -> usize {
        self.attempts_of(cell)
            .filter(|run| run.result.outcome != Outcome::Interrupted)
            .count()
    }

    /// Why a cell is [absent](Night::absent).
    pub fn why_absent(&self, cell: &str) -> String {
        match self.finished_attempts(cell) {
            0 => "it was planned, but has no result".to_owned(),
            finished => {
                format!("it finished only {finished} of the runs that `--repeat` asked for")
            }
        }
    }

    /// The runs that count, for tables.
    pub fn cells(&self) -> Vec<Cell<'_>> {
        let runs = self.runs.iter();
        runs.map(|Run { dir, result }| Cell { run: result, dir })
            .collect()
    }

    /// The cells that were to run and left nothing.
    pub fn absent(&self) -> Vec<&str> {
        let ran: BTreeSet<&str> = (self.runs.iter())
            .map(|run| run.result.cell.as_str())
            .collect();
        let own = self.planned.own().map(String::as_str);
        own.filter(|cell| !ran.contains(cell)).collect()
    }

    /// How many negative controls showed their violation, and how many there are. Each that did not
    /// makes the night red.
    pub fn controls(&self) -> (usize, usize) {
        let controls = self.runs.iter().map(|run| &run.result);
        let controls = controls.filter(|run| run.is_control());
        let found = controls
            .clone()
            .filter(|run| run.counts_as() == Outcome::Passed);
        (found.count(), controls.count())
    }

    /// Whether it was stopped because its time was over: something did not run to its end.
    pub fn was_stopped(&self) -> bool {
        let was_cut = |run: &Run| run.result.outcome == Outcome::Interrupted;
        let is_late = (self.planned.deadline).is_some_and(|deadline| self.finished() >= deadline);
        is_late && (!self.absent().is_empty() || self.runs.iter().any(was_cut))
    }

    /// The runs that may show a violation: not those of a negative control that showed its own in
    /// another run, or is red by another one.
    pub(crate) fn telling(&self) -> impl Iterator<Item = &Run> {
        let attempts = self.attempts.iter();
        let attempts = attempts.filter(|run| !run.result.missed_its_violation());
        self.runs.iter().chain(attempts)
    }

    /// How often a cell was run besides the run that counts.
    pub fn attempts_of<'a>(&'a self, cell: &'a str) -> impl Iterator<Item = &'a Run> {
        let attempts = self.attempts.iter();
        attempts.filter(move |run| run.result.cell == cell)
    }

    /// The verdict. An interrupted or absent cell must run again, and an unreadable file may have
    /// held a violation.
    pub fn exit(&self) -> Exit {
        let outcomes = self.runs.iter().map(|run| match run.result.counts_as() {
            Outcome::Interrupted => Outcome::HarnessFailed,
            outcome => outcome,
        });
        let absent = self.absent().into_iter().map(|_| Outcome::HarnessFailed);
        let damaged = self.skipped.iter().map(|_| Outcome::HarnessFailed);
        Exit::of(outcomes.chain(absent).chain(damaged))
    }

    /// How many cells count as what, those that are absent included; 0 is said, too.
    pub fn counts(&self) -> BTreeMap<&'static str, usize> {
        let all = Outcome::ALL.iter().map(|outcome| (outcome.id(), 0));
        let mut counts: BTreeMap<&str, usize> = all.collect();
        counts.insert("absent", self.absent().len());
        for run in &self.runs {
            *counts.entry(run.result.counts_as().id()).or_default() += 1;
        }
        counts
    }

    /// When its last run was over.
    pub fn finished(&self) -> DateTime<Utc> {
        let runs = self.runs.iter().chain(&self.attempts);
        let ends = runs.map(|run| run.result.ended());
        ends.max()
            .unwrap_or(self.planned.started)
            .max(self.planned.started)
    }

    /// From its begin to its end, in ms.
    pub fn duration_ms(&self) -> u64 {
        let took = self.finished() - self.planned.started;
        took.num_milliseconds().try_into().unwrap_or(0)
    }
}

/// Why [`Night::read`] or [`Night::read_or_run`] found nothing in a directory.
pub fn why_unreadable(dir: &Path) -> String {
    let mut errors = Vec::new();
    find_runs(dir, &mut Vec::new(), &mut Vec::new(), &mut errors);
    let own = read_file(&dir.join(RESULT)).ok().flatten();
    errors.extend(own.and_then(|text| Some(RunResult::from_json(&text).err()?.to_string())));
    errors
        .pop()
        .unwrap_or_else(|| "no results found".to_owned())
}

/// The folders in a folder, by name. Links are not followed.
pub fn folders(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let mut names: Vec<String> = folders
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort();
    names
}

/// Collects the runs below a folder. Each lies in the folder that has the name of its cell.
fn find_runs(dir: &Path, cell: &mut Vec<String>, runs: &mut Vec<Run>, skipped: &mut Vec<String>) {
    let own: PathBuf = std::iter::once(dir.to_owned())
        .chain(cell.iter().map(PathBuf::from))
        .collect();
    let id = cell.join("/");
    if !cell.is_empty() {
        match read_run(&own, &id) {
            Ok(None) => {}
            Ok(Some(result)) => return runs.push(Run { dir: id, result }),
            Err(why) => return skipped.push(why),
        }
    }
    if cell.len() >= DEPTH_MAX {
        return;
    }
    for name in folders(&own) {
        if cell.is_empty() && name == ATTEMPTS {
            continue;
        }
        cell.push(name);
        find_runs(dir, cell, runs, skipped);
        cell.pop();
    }
}

/// Reads the result of a cell from its folder; `None` if there is none.
fn read_run(dir: &Path, cell: &str) -> Result<Option<RunResult>, String> {
    let path = dir.join(RESULT);
    let Some(text) = read_file(&path)? else {
        // Only a run that reached a verdict has a report.
        return match ["report.md", "report.html"].map(|report| dir.join(report).is_file()) {
            [true, true] => Err(format!(
                "{}: missing, although the run has reports",
                path.display()
            )),
            _ => Ok(None),
        };
    };
    let why = |why: &dyn fmt::Display| format!("{}: {why}", path.display());
    let result = RunResult::from_json(&text).map_err(|error| why(&error))?;
    if result.cell != cell {
        return Err(why(&format_args!(
            "expected a result of cell `{cell}`, found `{}`",
            result.cell
        )));
    }
    Ok(Some(result))
}

/// Reads a file; `None` if there is none. What is no plain file could block for ever.
///
/// # Errors
/// Why it was not read, with its path.
pub fn read_file(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let why = |why: &dyn fmt::Display| format!("{}: {why}", path.display());
    match fs::symlink_metadata(path) {
        Err(_) => Ok(None),
        Ok(file) if !file.is_file() => Err(why(&"not a regular file")),
        Ok(file) if file.len() > BYTES_MAX => Err(why(&"file is too large")),
        Ok(_) => fs::read(path).map(Some).map_err(|error| why(&error)),
    }
}

#[cfg(test)]
mod tests;
