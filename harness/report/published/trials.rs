//! Trials: repeated runs of one cell with the same plan, whose results are pooled.
//!
//! Runs are pooled only if they differ in nothing but their seed and the start times of faults.

use crate::RunLines as _;
use std::collections::{BTreeMap, BTreeSet};

use checkers::Verdict;
use checkers::impact::Impact;

use super::document::{
    Block, Line, Span, collapsible_section, column_titles, failure_span, line, pass_span,
    passed_span, warning_span,
};
use super::layout::RUNS;
use super::report::{PublishedRun, Report};
use super::runs::{describe_faults, evidence_totals, plan_link, system_and_version};
use crate::{Label, impact, settings, text};
use records::night::RESULT;
use records::result::{HOST, PLANNED_TIME_LIMIT, Property, RunResult};

/// A pass with fewer runs, or a lock test with fewer handovers, is marked as weak.
const RUNS_MIN: usize = 5;
const HANDOVERS_MIN: u64 = 20;

/// The repeated runs of one cell with the same plan.
pub(super) struct Trial<'r> {
    pub(super) runs: Vec<&'r PublishedRun>,
}

/// The key that runs must share to be pooled.
pub(super) fn run_grouping_key(run: &RunResult) -> (&str, &str, BTreeMap<String, String>) {
    let mut settings = settings::parse_settings(&run.plan);
    settings.retain(|name, _| !name.ends_with("].at") && name != "workload-params.handovers");
    // Jitter and late triggers extend a derived time limit.
    if let Some(planned) = run.environment.get(PLANNED_TIME_LIMIT) {
        settings.insert(
            "time-limit".to_owned(),
            toml::Value::from(planned.as_str()).to_string(),
        );
    }
    (&run.cell, &run.system.version, settings)
}

impl Report {
    /// All trials, in the order of their first runs.
    pub(super) fn group_runs_into_trials(&self) -> Vec<Trial<'_>> {
        let mut trials: Vec<Trial<'_>> = Vec::new();
        let mut indices = BTreeMap::new();
        for entry in &self.runs {
            let index = *indices
                .entry(run_grouping_key(&entry.run))
                .or_insert(trials.len());
            match trials.get_mut(index) {
                Some(trial) => trial.runs.push(entry),
                None => trials.push(Trial { runs: vec![entry] }),
            }
        }
        trials
    }
}

impl<'r> Trial<'r> {
    pub(super) fn first_run(&self) -> &'r RunResult {
        &self.runs[0].run
    }

    pub(super) fn conclusive_runs(&self) -> impl Iterator<Item = &'r PublishedRun> {
        self.runs
            .iter()
            .copied()
            .filter(|entry| entry.is_conclusive())
    }

    pub(super) fn violations(&self) -> impl Iterator<Item = &'r Property> {
        self.conclusive_runs()
            .flat_map(PublishedRun::violated_properties)
    }

    /// Whether the trial passed. Voiding a run that found a violation does not make it pass, and
    /// neither does missing an expected violation.
    pub(super) fn passed(&self) -> bool {
        self.conclusive_runs().next().is_some()
            && !self.first_run().is_control()
            && !self.runs.iter().any(|entry| entry.is_violated())
    }

    /// Whether the only violations are stale writes, after a correct lease expiry, to a resource
    /// that checks no fencing token.
    pub(super) fn has_only_unfenced_stale_writes(&self) -> bool {
        let settings = settings::parse_settings(&self.first_run().plan);
        let is_unfenced = settings
            .get("resource-params.fencing")
            .is_some_and(|fencing| fencing == "false");
        let kinds: BTreeSet<_> = self
            .violations()
            .map(|property| property.fingerprint.as_deref())
            .collect();
        let mut all = self
            .conclusive_runs()
            .flat_map(|entry| &entry.run.properties);
        let had_two_holders = all.any(|property| {
            property.name == "mutual-exclusion" && property.checked.verdict == Verdict::Invalid
        });
        is_unfenced
            && !had_two_holders
            && kinds == [Some("stale-writes:stale-write-accepted")].into()
    }

    /// The impacts of all conclusive runs. Reports of earlier releases have none.
    pub(super) fn impacts(&self) -> Vec<Impact> {
        self.conclusive_runs()
            .flat_map(|entry| entry.run.impacts())
            .collect()
    }

    pub(super) fn describe_worst_impact(&self) -> Option<String> {
        let (faults, cost) = impact::worst(&self.impacts())?;
        Some(text::truncate_long(&format!("{faults}: {cost}")))
    }

    pub(super) fn has_weak_evidence(&self) -> bool {
        self.conclusive_runs().count() < RUNS_MIN
            || self
                .lock_handover_count()
                .is_some_and(|count| count < HANDOVERS_MIN)
    }

    pub(super) fn details_link(&self, text: impl Into<String>) -> Span {
        Span::Link(text.into(), format!("#run-{}", self.first_run().id))
    }

    /// The trial's verdict and the number of runs that support it.
    pub(super) fn verdict_summary(&self) -> Line {
        let names: BTreeSet<&str> = self
            .violations()
            .map(|property| property.name.as_str())
            .collect();
        let decided = self.conclusive_runs().count();
        let runs = text::plural(decided as u64, "run");
        let violated = format!(
            "{} of {runs}",
            self.conclusive_runs()
                .filter(|entry| entry.is_violated())
                .count()
        );
        if self.has_only_unfenced_stale_writes() {
            vec![
                Span::Verdict("warn", "✗ unfenced".to_owned()),
                self.details_link(violated),
            ]
        } else if !names.is_empty() {
            vec![
                failure_span(Vec::from_iter(names).join(", ")),
                self.details_link(violated),
            ]
        } else if self.passed() {
            let weak = self
                .has_weak_evidence()
                .then(|| Span::Below("weak evidence".to_owned()));
            [
                passed_span(impact::stoppage(&self.impacts())),
                self.details_link(runs),
            ]
            .into_iter()
            .chain(weak)
            .collect()
        } else {
            vec![warning_span("not settled"), self.details_link("why")]
        }
    }

    /// The section with the trial's counts, properties, runs and plan.
    pub(super) fn details_section(&self) -> Block {
        let first = self.first_run();
        let runs = self.runs.iter().map(|entry| {
            let run = &entry.run;
            let mut links = vec![
                Span::Link(run.id.clone(), format!("{RUNS}/{}/{RESULT}", run.id)),
                plan_link(run),
            ];
            let start = run.faults.first().and_then(|fault| fault.begin_ms);
            links.extend(
                start.map(|ms| {
                    Span::Below(format!("first fault at {}", text::format_duration_ms(ms)))
                }),
            );
            let mut result = if entry.is_violated() || !entry.is_conclusive() || run.is_control() {
                line(text::truncate_long(&run.sentence))
            } else {
                line(format!("Passed{}.", Label::of(run).caveat()))
            };
            if entry.exclusion_reason().is_none() {
                result.extend(run.impact_lines().into_iter().map(Span::Below));
            }
            let notes = entry
                .exclusion_reason()
                .into_iter()
                .chain(run.coverage.notes.iter())
                .chain(&run.power)
                .chain(run.environment.get(HOST));
            let notes = run.blind_spot_lines().chain(notes.cloned());
            result.extend(notes.map(Span::Below));
            vec![links, result]
        });
        let blocks = vec![
            Block::Text(line(format!(
                "{} on {}; {}. {}.",
                first.workload,
                system_and_version(first),
                describe_faults(first),
                self.describe_counts()
            ))),
            Block::Table(column_titles(&["property", "result"]), self.property_rows()),
            Block::Table(column_titles(&["run", "result"]), runs.collect()),
            collapsible_section(
                "Plan of the first run",
                format!("plan-{}", first.id),
                vec![Block::Code(first.plan.trim_end().to_owned())],
            ),
        ];
        collapsible_section(&first.cell, format!("run-{}", first.id), blocks)
    }

    fn sum_coverage_count(&self, name: &str) -> u64 {
        self.conclusive_runs()
            .filter_map(|entry| entry.run.coverage.counted(name))
            .sum()
    }

    fn lock_operation_count(&self) -> u64 {
        let counts = self
            .conclusive_runs()
            .flat_map(|entry| &entry.run.coverage.counts);
        let of_lock = counts
            .filter(|count| matches!(count.of.as_deref(), Some("acquire" | "renew" | "release")));
        of_lock.map(|count| count.number).sum()
    }

    /// The total number of handovers; `None` unless the trial tests a lock.
    pub(super) fn lock_handover_count(&self) -> Option<u64> {
        (self.lock_operation_count() > 0).then(|| self.sum_coverage_count("handovers"))
    }

    /// Describes the total operations, handovers and leader changes of the conclusive runs.
    pub(super) fn describe_counts(&self) -> String {
        let (ok, on_lock) = (self.sum_coverage_count("ok"), self.lock_operation_count());
        let changes = text::plural(self.sum_coverage_count("leader_changes"), "leader change");
        match self.lock_handover_count() {
            Some(handovers) => format!(
                "{}, {} on the lock service and {} on the resource, {changes}",
                text::plural(handovers, "handover"),
                text::plural(on_lock, "successful operation"),
                text::format_thousands(ok.saturating_sub(on_lock))
            ),
            None => format!("{}, {changes}", text::plural(ok, "successful operation")),
        }
    }

    fn property_rows(&self) -> Vec<Vec<Line>> {
        let mut by_name: BTreeMap<&str, Vec<&Property>> = BTreeMap::new();
        for entry in self.conclusive_runs() {
            let mut seen = BTreeSet::new();
            let properties = entry.run.properties.iter();
            for property in properties.filter(|property| seen.insert(&property.name)) {
                by_name.entry(&property.name).or_default().push(property);
            }
        }
        let rows = by_name.into_iter().filter_map(|(name, results)| {
            let with = |verdict: Verdict| {
                results
                    .iter()
                    .map(|result| &result.checked)
                    .filter(move |checked| checked.verdict == verdict)
            };
            let runs = text::plural(results.len() as u64, "run");
            let is_asserted = results.iter().any(|result| result.asserted);
            let result = match (with(Verdict::Invalid).count(), with(Verdict::Valid).count()) {
                (0, _) if !is_asserted => return None,
                (0, 0) => vec![warning_span("not settled")],
                (0, held) => vec![
                    pass_span(format!("passed in {held} of {runs}")),
                    Span::Below(evidence_totals(name, with(Verdict::Valid))),
                ],
                (violated, _) if is_asserted => {
                    vec![failure_span(format!("violated in {violated} of {runs}"))]
                }
                (violated, _) => line(format!("not asserted; violated in {violated} of {runs}")),
            };
            Some(vec![line(name), result])
        });
        rows.collect()
    }
}
