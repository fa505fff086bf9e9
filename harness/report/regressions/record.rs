//! `regressions.json`: how a suite run compared with the earlier ones when it ended.
//!
//! The file keeps the exit code of a suite run from changing when others are deleted, and names the
//! suite runs that a lasting regression needs as its baseline. A shard's file only tells `schism merge`
//! that the suite fails on a regression.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::cell_impact::{Figure, Spread};
use records::night::{Night, read_file};
use records::result::Exit;
use records::results::{Error, write_whole};

const FILE: &str = "regressions.json";

/// One figure of one fault that exceeds the spread of earlier suite runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Regression {
    /// The id of the cell.
    pub cell: String,
    pub(crate) fault: String,
    pub(crate) figure: Figure,
    pub(crate) before: Spread,
    pub(crate) now: Spread,
    /// Whether only samples from a busy host show it. It is then undecided, and not marked.
    pub(crate) busy_host: bool,
    /// The first marked suite run.
    pub(crate) since: String,
    /// The suite runs that `before` describes.
    pub(crate) baseline: Vec<String>,
    /// What differs between the last of them and `since`.
    pub(crate) changes: Vec<String>,
}

impl Regression {
    /// `new leader: 1.3 s (1.0 s to 1.9 s) → 4.1 s (3.4 s to 4.7 s)`.
    pub(crate) fn describe_figure(&self) -> String {
        let before = self.before.describe(self.figure);
        format!(
            "{}: {before} → {}",
            self.figure.title(),
            self.now.describe(self.figure)
        )
    }
}

/// The regressions of one fault that began together, in words.
#[derive(Debug)]
pub struct Finding<'a> {
    /// The first of the regressions.
    pub first: &'a Regression,
    pub(crate) heading: String,
    pub(crate) details: Vec<String>,
}

impl fmt::Display for Finding<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n    {}", self.heading, self.details.join("\n    "))
    }
}

/// The comparison of one suite run with the earlier ones.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub(crate) fail_on_regression: bool,
    /// Whether the user has accepted the regressions as the baseline of later suite runs.
    pub(crate) accepted: bool,
    pub(crate) regressions: Vec<Regression>,
    /// What could not be compared, and why.
    pub warnings: Vec<String>,
}

impl Record {
    /// Reads the record of a suite run; an empty one if there is no file.
    pub(crate) fn read(dir: &Path) -> Result<Record, String> {
        let path = dir.join(FILE);
        let Some(text) = read_file(&path)? else {
            return Ok(Record::default());
        };
        serde_json::from_slice(&text).map_err(|error| format!("{}: {error}", path.display()))
    }

    pub(crate) fn write(&self, dir: &Path) -> Result<(), Error> {
        let path = dir.join(FILE);
        if *self == Record::default() && !path.exists() {
            return Ok(());
        }
        write_whole(
            &path,
            (serde_json::to_string_pretty(self)? + "\n").as_bytes(),
        )
    }

    /// Records that the suite run in `dir` fails on a regression.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn enable_failing(dir: &Path) -> Result<(), Error> {
        let mut record = Record::read(dir).unwrap_or_default();
        record.fail_on_regression = true;
        record.write(dir)
    }

    /// Whether the suite run in `dir` fails on a regression.
    pub fn is_failing_enabled(dir: &Path) -> bool {
        Record::read(dir).is_ok_and(|record| record.fail_on_regression)
    }

    /// The exit code that the suite run in `dir` had.
    pub fn stored_exit(dir: &Path, night: &Night) -> Exit {
        Record::read(dir).map_or_else(
            |_| Exit::worst([night.exit(), Exit::Harness]),
            |record| record.exit(night),
        )
    }

    /// The exit code of the suite run, given its regressions.
    pub fn exit(&self, night: &Night) -> Exit {
        self.worsen(night.exit())
    }

    /// The exit code of a command that would have `exit` without its regressions.
    pub fn worsen(&self, exit: Exit) -> Exit {
        let exits = self.failures().into_iter().map(|it| {
            if it.first.busy_host {
                Exit::Inconclusive
            } else {
                Exit::Violation
            }
        });
        Exit::worst(exits.chain([exit]))
    }

    /// The regressions, except those that only a busy host showed.
    pub fn marked(&self) -> impl Iterator<Item = &Regression> {
        self.regressions.iter().filter(|it| !it.busy_host)
    }

    /// The suite runs without which the regressions could not be found again.
    pub(crate) fn cited_nights(&self) -> impl Iterator<Item = &String> {
        self.regressions
            .iter()
            .flat_map(|it| it.baseline.iter().chain([&it.since]))
    }

    /// The findings that keep the suite run from passing.
    pub fn failures(&self) -> Vec<Finding<'_>> {
        if self.fail_on_regression {
            self.findings()
        } else {
            Vec::new()
        }
    }

    /// The regressions, grouped by fault.
    pub fn findings(&self) -> Vec<Finding<'_>> {
        let groups = self.regressions.chunk_by(|a, b| {
            (&a.cell, &a.fault, &a.since, a.busy_host) == (&b.cell, &b.fault, &b.since, b.busy_host)
        });
        groups.map(describe_group).collect()
    }
}

fn describe_group(group: &[Regression]) -> Finding<'_> {
    let first = &group[0];
    let Regression {
        cell, fault, since, ..
    } = first;
    let heading = if first.busy_host {
        format!("{cell}: {fault} cost more than usual, but on a busy host; run it again")
    } else {
        format!("{cell}: regression of {fault}, first marked in {since}")
    };
    let mut details = Vec::from_iter(group.iter().map(Regression::describe_figure));
    details.extend(
        first
            .changes
            .iter()
            .map(|change| format!("changed: {change}")),
    );
    if first.changes.is_empty() {
        details.push("no recorded setting, version, program or file changed".to_owned());
    }
    Finding {
        first,
        heading,
        details,
    }
}
