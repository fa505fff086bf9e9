//! Derives the summary of a search or a sweep from its record. It is a [`Night`], like that of a suite run,
//! so every consumer has one implementation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use checkers::impact::Impact;
use checkers::{CheckResult, Verdict};
use chrono::DateTime;
use records::night::{Night, Run, SuitePlan};
use records::result::{Exit, Outcome, Property, RESULT_SCHEMA, RunResult, SystemInfo};

use crate::runner::store::Record;
use support::error::Failure;

/// What the commands on stored results need from a strategy.
pub trait Summarized: Record {
    /// Whether another strategy may leave a whole one beside its own shards.
    const MAY_ACCOMPANY: bool = false;

    /// The exit code, and its reason in a sentence.
    fn verdict(&self) -> (Exit, String);

    /// The version that the system reported.
    fn version(&self) -> &str;

    /// The parts of the verdict. None may be worse than the verdict.
    fn rows(&self) -> Vec<Row<'_>>;

    /// Says with which earlier records, and from how many runs on, the figures of its rows are compared.
    fn describe_series(&self, _plan: &mut SuitePlan) {}

    /// Merges the shards in `dirs` into a new directory below `results`, prints the results, and returns them.
    fn merge(
        dirs: &[PathBuf],
        results: &Path,
        run_id: Option<&str>,
    ) -> Result<(PathBuf, Self), Failure>;
}

/// What a summary shows in the place of a suite's cell.
pub struct Row<'a> {
    /// It must be the same every night, because trends and CI systems follow it.
    pub name: String,
    pub workload: &'a str,
    pub outcome: Outcome,
    pub sentence: String,
    pub fingerprints: Vec<String>,
    /// The directory of a run that shows the outcome, relative to the record.
    pub run: Option<&'a str>,
    /// What its fault cost in each run, if that fault is the same every night.
    pub impact: Vec<Impact>,
}

/// The summary of the record in `dir`, which ended with `exit`. Its first row is the verdict.
pub fn summarize<R: Summarized>(dir: &Path, record: &R, exit: Exit) -> Night {
    let head = record.head();
    let verdict = Row {
        name: "verdict".to_owned(),
        workload: "",
        outcome: match exit {
            Exit::Passed => Outcome::Passed,
            Exit::Violation => Outcome::Violation,
            Exit::Inconclusive => Outcome::Inconclusive,
            Exit::Interrupted | Exit::Terminated => Outcome::Interrupted,
            Exit::Harness | Exit::Usage | Exit::Nothing => Outcome::HarnessFailed,
        },
        sentence: record.verdict().1,
        fingerprints: Vec::new(),
        run: None,
        impact: Vec::new(),
    };
    let suite = format!("{}-{}", R::COMMAND, head.subject);
    // `trends` and `compare` name what changed between two plans.
    let options = toml::Value::from(head.options.join(" "));
    let inputs = records::results::digest_of(params::encrypted::masked(&head.inputs).as_bytes());
    let plan = format!("[[cell]]\noptions = {options}\ndigest-of-inputs = '{inputs:.8}'");
    let as_run = |row: Row<'_>| Run {
        dir: row.run.unwrap_or(".").to_owned(),
        result: RunResult {
            schema: RESULT_SCHEMA,
            id: head.id.clone(),
            suite: suite.clone(),
            cell: row.name,
            workload: row.workload.to_owned(),
            system: SystemInfo {
                name: head.subject.clone(),
                version: record.version().to_owned(),
                programs: BTreeMap::new(),
                params: params::Params::default(),
            },
            started: head.started,
            outcome: row.outcome,
            sentence: row.sentence,
            properties: BTreeSet::from_iter(row.fingerprints)
                .into_iter()
                .map(violated)
                .collect(),
            plan: plan.clone(),
            // Only a single run has the rest. Reports recognize a row by its lack of a backend.
            backend: String::new(),
            seed: 0,
            clock_zero: None,
            duration_ms: 0,
            expect: None,
            as_expected: None,
            known: Vec::new(),
            coverage: CheckResult::valid(),
            harness: Vec::new(),
            faults: Vec::new(),
            nodes: Vec::new(),
            environment: BTreeMap::new(),
            impact: None,
            random_faults: Vec::new(),
            changed_settings: Vec::new(),
            reported_settings: Default::default(),
            has_unused_probe: false,
            withholds_values: true,
            argv: Vec::new(),
            replay: String::new(),
            digests: BTreeMap::new(),
            power: None,
            notes: Vec::new(),
        },
    };
    let with_impact = |mut row: Row<'_>| {
        let impact = std::mem::take(&mut row.impact);
        let mut run = as_run(row);
        if !impact.is_empty() {
            run.result.impact = Some(impact.to_vec());
        }
        run
    };
    let mut runs = Vec::from_iter([verdict].into_iter().chain(record.rows()).map(with_impact));
    // The time spent does not tell the end: it adds up shards, and leaves out the pause before a resumption.
    let saved = dir
        .join(R::FILES[0])
        .metadata()
        .and_then(|it| it.modified());
    let took = saved.map_or(head.started, DateTime::from) - head.started;
    runs[0].result.duration_ms = took.num_milliseconds().try_into().unwrap_or(0);
    let cells = runs.iter().map(|it| it.result.cell.clone()).collect();
    let mut planned = SuitePlan::now(&suite, cells, head.shard);
    planned.started = head.started;
    record.describe_series(&mut planned);
    let dir = dir.canonicalize().unwrap_or_default();
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    Night::of(name.into_owned(), planned, runs, Vec::new())
}

fn violated(fingerprint: String) -> Property {
    let mut checked = CheckResult::valid();
    checked.verdict = Verdict::Invalid;
    Property {
        name: fingerprint.split(':').take(1).collect(),
        asserted: true,
        took_ms: 0,
        fingerprint: Some(fingerprint),
        known: None,
        checked,
    }
}
