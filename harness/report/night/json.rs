//! Renders `summary.json`, the machine-readable summary of a suite run. The full result of each run
//! is the `result.json` in its directory.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::rates::ViolationRate;
use crate::cell_impact::{self, FaultImpact};
use crate::label::Label;
use crate::regressions::{Record, Regression};
use records::night::{Night, Run, Shard};
use records::result::{Exit, Known, Outcome};
use records::results::Error;

/// The version of the `summary.json` format.
const SCHEMA: u32 = 1;

#[derive(Serialize)]
struct Summary<'a> {
    schema: u32,
    suite: &'a str,
    night: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<Shard>,
    /// The name of the exit code.
    verdict: &'static str,
    exit: u8,
    started: DateTime<Utc>,
    finished: DateTime<Utc>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<DateTime<Utc>>,
    /// How many expected violations occurred.
    controls: Controls,
    /// The number of cells by outcome, including zero counts.
    counts: BTreeMap<&'static str, usize>,
    /// Planned cells without a result.
    absent: Vec<&'a str>,
    cells: Vec<CellSummary<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    regressions: &'a [Regression],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    skipped: &'a [String],
}

#[derive(Serialize)]
struct Controls {
    found: usize,
    of: usize,
}

#[derive(Serialize)]
struct CellSummary<'a> {
    cell: &'a str,
    /// The run's directory, relative to `summary.json`.
    dir: &'a str,
    outcome: Outcome,
    /// The effective outcome for the suite, in which an expected violation is a pass.
    counts_as: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    expect: Option<&'a str>,
    label: String,
    /// The violated assertions, with their fingerprints.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    violations: Vec<Violation<'a>>,
    /// Known violations that did not occur.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    not_seen: Vec<&'a Known>,
    sentence: &'a str,
    /// What each fault cost, over all runs of the cell.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    impact: Vec<FaultImpact>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blind_spots: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    power: Option<&'a str>,
    workload: &'a str,
    system: &'a str,
    version: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<u64>,
    started: DateTime<Utc>,
    duration_ms: u64,
    /// Other runs of the same cell in this suite run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attempts: Vec<Attempt<'a>>,
    /// How often each violation occurred in all runs of the cell.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    shown: Vec<RateSummary<'a>>,
}

#[derive(Serialize)]
struct Violation<'a> {
    property: &'a str,
    fingerprint: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    known: Option<&'a Known>,
}

#[derive(Serialize)]
struct Attempt<'a> {
    dir: &'a str,
    outcome: Outcome,
    started: DateTime<Utc>,
}

/// How often a violation occurred among the conclusive runs, with its 95 % confidence interval.
#[derive(Serialize)]
struct RateSummary<'a> {
    /// The violation's fingerprint; `None` if no run had a violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    fingerprint: Option<&'a str>,
    times: u64,
    runs: u64,
    percent_min: f64,
    percent_max: f64,
    /// The total duration of the runs up to and including the first occurrence.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_after_ms: Option<u64>,
}

impl<'a> From<ViolationRate<'a>> for RateSummary<'a> {
    fn from(shown: ViolationRate<'a>) -> RateSummary<'a> {
        let (percent_min, percent_max) = shown.rate.interval();
        RateSummary {
            fingerprint: shown.fingerprint,
            times: shown.rate.times,
            runs: shown.rate.runs,
            percent_min,
            percent_max,
            first_after_ms: shown.first_after_ms,
        }
    }
}

/// Renders the summary. `exit` is the suite run's exit code.
/// `record` has its regressions.
///
/// # Errors
/// If serialization fails.
pub fn render(night: &Night, exit: Exit, record: &Record) -> Result<String, Error> {
    let (found, of) = night.controls();
    let summary = Summary {
        schema: SCHEMA,
        suite: &night.planned.suite,
        night: &night.name,
        shard: night.planned.shard,
        verdict: exit.word(),
        exit: exit as u8,
        started: night.planned.started,
        finished: night.finished(),
        deadline: night.planned.deadline,
        controls: Controls { found, of },
        counts: night.counts(),
        absent: night.absent(),
        cells: night
            .runs
            .iter()
            .map(|run| summarize_cell(night, run))
            .collect(),
        regressions: &record.regressions,
        skipped: &night.skipped,
    };
    Ok(serde_json::to_string_pretty(&summary)? + "\n")
}

fn summarize_cell<'a>(night: &'a Night, run: &'a Run) -> CellSummary<'a> {
    let Run { dir, result } = run;
    let attempts = night.attempts_of(&result.cell).map(|run| Attempt {
        dir: &run.dir,
        outcome: run.result.outcome,
        started: run.result.started,
    });
    let shown = crate::night::rates::shown_by(night, &result.cell).into_iter();
    let violations = result.violated_properties().map(|property| Violation {
        property: &property.name,
        fingerprint: property.fingerprint.as_deref(),
        known: property.known.as_ref(),
    });
    CellSummary {
        cell: &result.cell,
        dir,
        outcome: result.outcome,
        counts_as: result.counts_as(),
        expect: result.expect.as_deref(),
        label: Label::of(result).words,
        violations: violations.collect(),
        not_seen: result.not_seen().collect(),
        sentence: &result.sentence,
        impact: cell_impact::of_cell(night, &result.cell),
        blind_spots: Vec::from_iter(
            result
                .blind_spots()
                .into_iter()
                .map(|spot| spot.text.as_str()),
        ),
        power: result.power.as_deref(),
        workload: &result.workload,
        system: &result.system.name,
        version: &result.system.version,
        seed: (!run.is_row()).then_some(result.seed),
        started: result.started,
        duration_ms: result.duration_ms,
        attempts: attempts.collect(),
        shown: shown.map(RateSummary::from).collect(),
    }
}
