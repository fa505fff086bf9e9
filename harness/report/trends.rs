//! A suite's results over time: the outcomes of each cell, and the first occurrence and frequency
//! of each violation. Everything is read from the result files, without a cache.

use std::collections::BTreeSet;
use std::path::Path;

use maud::{Html, html};

use crate::label::Label;
use crate::link;
use crate::night::rates::{Rate, is_decided};
use crate::settings::{ParameterUse, describe_changes};
use records::night::{Night, Run, folders, why_unreadable};
use records::result::{Outcome, RunResult};
use records::results::is_night;

/// How many suite runs a trend shows by default.
pub const NIGHTS_SHOWN: usize = 30;

/// The placeholder fingerprint for a run that missed its expected violation.
const NOT_AS_EXPECTED: &str = "not as expected";

/// The runs of a suite, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Trends {
    /// The complete suite runs; unmerged shards are excluded.
    pub nights: Vec<Night>,
    /// The unreadable files, with their errors.
    pub skipped: Vec<String>,
}

/// The first occurrence and frequency of a violation across suite runs.
#[derive(Debug, Clone, PartialEq)]
pub struct ViolationTrend<'a> {
    /// The cell with the violation.
    pub cell: &'a str,
    /// The violation's fingerprint.
    pub fingerprint: &'a str,
    /// The first suite run with the violation.
    pub first: Side<'a>,
    /// The last earlier suite run in which the cell was conclusive, if any.
    pub before: Option<Side<'a>>,
    /// How often the violation occurred since its first occurrence.
    pub rate: Rate,
}

/// A cell's run before or at the first occurrence of a violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Side<'a> {
    /// The name of the suite run.
    pub night: &'a str,
    /// The versions of the system and of schism.
    pub versions: String,
    /// The cell's plan, without its random parts.
    plan: String,
    usage: ParameterUse,
}

impl Trends {
    /// Reads the latest suite runs from a suite's results directory.
    pub fn read(suite: &Path, nights_max: usize) -> Trends {
        Trends::read_with(
            suite,
            nights_max,
            |dir| Night::read(dir).ok_or_else(|| why_unreadable(dir)),
            |night| night.planned.shard.is_none(),
        )
    }

    /// Reads a run's cell from the latest suite runs, including its own. Empty unless `dir` is the
    /// cell's directory in a suite run.
    pub fn of_run(dir: &Path, run: &RunResult, nights_max: usize) -> Trends {
        let Some((night, suite)) = suite_run_and_suite_dirs(dir) else {
            return Trends::default();
        };
        if !dir.ends_with(&run.cell) {
            return Trends::default();
        }
        let read = |dir: &Path| Night::read_cell(dir, &run.cell).ok_or_else(|| why_unreadable(dir));
        let mut trends = Trends::read_with(suite, nights_max, read, |_| true);
        // Add the run itself, whose report is written before its result.
        let mut nights = trends.nights.iter_mut();
        if let Some(own) = nights.find(|own| night.ends_with(&own.name)) {
            let inside = dir.strip_prefix(night).unwrap_or(dir);
            own.extend([Run {
                dir: inside.to_string_lossy().into_owned(),
                result: run.clone(),
            }]);
        }
        trends
    }

    /// Reads the latest wanted directories of any strategy.
    pub fn read_with(
        suite: &Path,
        nights_max: usize,
        read: impl Fn(&Path) -> Result<Night, String>,
        is_wanted: impl Fn(&Night) -> bool,
    ) -> Trends {
        let mut names = folders(suite);
        names.retain(|name| !name.starts_with('.'));
        let mut nights = Vec::new();
        let mut skipped = Vec::new();
        // Names start with a timestamp, so the newest sort last.
        for name in names.iter().rev() {
            if nights.len() == nights_max {
                break;
            }
            match read(&suite.join(name)) {
                Ok(night) if is_wanted(&night) => nights.push(night),
                Ok(_) => {}
                Err(why) => skipped.push(format!("{name}: {why}")),
            }
        }
        nights.sort_by(|a, b| (a.planned.started, &a.name).cmp(&(b.planned.started, &b.name)));
        skipped.extend(nights.iter().flat_map(|night| night.skipped.clone()));
        Trends { nights, skipped }
    }

    /// Every cell, in the order of the newest suite run that has it.
    pub fn cells(&self) -> Vec<&str> {
        let nights = self.nights.iter().rev();
        let cells = nights.flat_map(|night| night.planned.cells.iter().map(String::as_str));
        let mut seen = BTreeSet::new();
        cells.filter(|cell| seen.insert(*cell)).collect()
    }

    /// The run that determines a cell's outcome in each suite run.
    pub fn of_cell<'a>(
        &'a self,
        cell: &'a str,
    ) -> impl Iterator<Item = (&'a Night, Option<&'a Run>)> {
        self.nights.iter().map(move |night| {
            let mut runs = night.runs.iter();
            (night, runs.find(|run| run.result.cell == cell))
        })
    }

    /// Whether a run has a violation that no other suite run has.
    pub fn is_new(&self, night: &str, run: &RunResult) -> bool {
        let others = self.nights.iter().filter(|other| other.name != night);
        let runs = others.flat_map(|other| other.runs.iter().chain(&other.attempts));
        let runs = runs.filter(|other| other.result.cell == run.cell);
        let known: BTreeSet<&str> = runs.flat_map(|other| other.result.violated()).collect();
        let shown = run.properties.iter().filter(|property| property.is_red());
        let mut shown = shown.filter_map(|property| property.fingerprint.as_deref());
        run.counts_as() == Outcome::Violation
            && shown.any(|shown| !known.iter().any(|known| policy::covers(known, shown)))
    }

    /// The first occurrence and frequency of each violation that is not expected.
    pub fn seen(&self) -> Vec<ViolationTrend<'_>> {
        let mut all = Vec::new();
        for cell in self.cells() {
            let mut of_cell: Vec<ViolationTrend<'_>> = Vec::new();
            let mut before: Option<Side<'_>> = None;
            for night in &self.nights {
                let runs = night.reportable_runs().map(|run| &run.result);
                let decided: Vec<&RunResult> = runs
                    .filter(|run| run.cell == cell && is_decided(run))
                    .collect();
                let Some(last) = decided.last() else { continue };
                let side = |run: &RunResult| Side {
                    night: &night.name,
                    versions: versions(run),
                    plan: run.plan_without_seed(),
                    usage: ParameterUse::of(run),
                };
                for &run in &decided {
                    for fingerprint in unexpected_fingerprints(run) {
                        if !of_cell.iter().any(|seen| seen.fingerprint == fingerprint) {
                            of_cell.push(ViolationTrend {
                                cell,
                                fingerprint,
                                first: side(run),
                                before: before.clone(),
                                rate: Rate::default(),
                            });
                        }
                    }
                }
                for seen in &mut of_cell {
                    seen.rate.runs += decided.len() as u64;
                    let shows = |run: &&&RunResult| {
                        unexpected_fingerprints(run).contains(&seen.fingerprint)
                    };
                    seen.rate.times += decided.iter().filter(shows).count() as u64;
                }
                before = Some(side(last));
            }
            all.extend(of_cell);
        }
        all
    }
}

impl ViolationTrend<'_> {
    /// Describes what changed between the first occurrence and the preceding suite run.
    pub fn change(&self) -> String {
        match &self.before {
            None => format!("unknown: no earlier suite run ({})", self.first.versions),
            Some(before) => {
                let (old, new) = (&before.versions, &self.first.versions);
                let changes =
                    describe_changes(&before.plan, &self.first.plan, &self.first.usage).join(", ");
                match (old == new, changes.is_empty()) {
                    (true, true) => format!("nothing ({new})"),
                    (true, false) => format!("the plan ({new}): {changes}"),
                    (false, true) => format!("{old} → {new}"),
                    (false, false) => format!("{old} → {new}, and the plan: {changes}"),
                }
            }
        }
    }
}

/// The directories of the suite run and the suite that contain a run.
pub(crate) fn suite_run_and_suite_dirs(run: &Path) -> Option<(&Path, &Path)> {
    let is_one = |dir: &&Path| {
        dir.file_name()
            .is_some_and(|name| is_night(&name.to_string_lossy()))
    };
    let night = run.ancestors().find(is_one)?;
    Some((night, night.parent()?))
}

/// The date in a suite run's name: `2026-12-18` for `20261218T031500Z-3vc94ss6`. Other names are
/// returned unchanged.
pub(crate) fn date_of_suite_run(night: &str) -> String {
    if is_night(night) {
        format!("{}-{}-{}", &night[..4], &night[4..6], &night[6..8])
    } else {
        night.to_owned()
    }
}

/// The fingerprints of a run's violations, known or not, unless they were expected.
pub(crate) fn unexpected_fingerprints(run: &RunResult) -> Vec<&str> {
    if !matches!(
        run.counts_as(),
        Outcome::Violation | Outcome::KnownViolation
    ) {
        return Vec::new();
    }
    if run.missed_its_violation() {
        return vec![NOT_AS_EXPECTED];
    }
    run.violated().collect()
}

/// The versions of the system and of schism: `etcd 3.4.23, schism 0.1.0`.
pub fn versions(run: &RunResult) -> String {
    let schism = run.environment.get("schism").map_or("?", String::as_str);
    let system = &run.system;
    format!("{} {}, schism {schism}", system.name, system.version)
}

/// Renders the outcomes and violations of the suite runs; empty if `own` is the only one. `up` is
/// the path from the page to the suite's directory.
pub(crate) fn render_outcome_grid(trends: &Trends, up: &str, own: &str) -> Html {
    let nights = &trends.nights;
    let seen = trends.seen();
    if nights.iter().all(|night| night.name == own) {
        return html! {};
    }
    let link =
        |night: &str, file: &str| format!("{up}{}", link::to_path(&format!("{night}/{file}")));
    html! {
        h2 { "Suite runs" small { "the last " (nights.len()) ", oldest first" } }
        div.scroll { table.nights {
            thead { tr {
                th scope="col" { "cell" }
                @for night in nights {
                    th scope="col" aria-current=[(night.name == own).then_some("page")] {
                        a href=(link(&night.name, "index.html")) title=(night.name) {
                            (night.planned.started.format("%m-%d")) br; (night.planned.started.format("%H:%M"))
                        }
                    }
                }
            } }
            tbody { @for cell in trends.cells() { tr {
                th scope="row" { (cell) }
                @for (night, run) in trends.of_cell(cell) {
                    td { @match run {
                        None => span.v.none title={ (night.name) ": not run" } { "·" },
                        Some(run) => {
                            @let label = Label::of(&run.result);
                            @let page = if run.dir == "." { "index.html".to_owned() } else { format!("{}/report.html", run.dir) };
                            a.v.(label.style) href=(link(&night.name, &page))
                                title={ (night.name) ": " (label.words) (label.caveat()) } { (label.sign) }
                        },
                    } }
                }
            } } }
        } }
        p.muted { "✓ passed or expected, ✗ violation, ~ known violation, ? inconclusive, ! harness failed, · not run" }
        @if !seen.is_empty() {
            h2 { "Violations" small { "in these suite runs" } }
            div.scroll { table.wide {
                thead { tr {
                    th scope="col" { "violation" } th scope="col" { "first seen" }
                    th scope="col" { "changes at first occurrence" } th scope="col" { "frequency since" }
                } }
                tbody { @for seen in &seen { tr {
                    th scope="row" { (seen.cell) br; small { code { (seen.fingerprint) } } }
                    td { a href=(link(seen.first.night, "index.html")) { (date_of_suite_run(seen.first.night)) } }
                    td.any { (seen.change()) }
                    td { (seen.rate) }
                } } }
            } }
        }
    }
}

/// A cell's outcomes, as one symbol per suite run.
pub fn signs(trends: &Trends, cell: &str) -> String {
    let signs = trends
        .of_cell(cell)
        .map(|(_, run)| run.map_or("·", |run| Label::of(&run.result).sign));
    signs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    fn suite_run_with_outcome(day: u32, version: &str, outcome: Outcome) -> Night {
        let (mut run, _) = match outcome {
            Outcome::Violation => fixtures::stale_write_run(),
            _ => fixtures::passing_register_run(),
        };
        run.cell = "a".to_owned();
        run.outcome = outcome;
        run.system.version = version.to_owned();
        let mut night = fixtures::suite_run_of(vec![run]);
        night.name = format!("2026120{day}");
        night
    }

    #[test]
    fn a_first_violation_is_reported_with_the_versions_before_and_after() {
        use Outcome::{HarnessFailed, Passed, Violation};
        let nights = vec![
            suite_run_with_outcome(1, "1.0", Passed),
            suite_run_with_outcome(2, "1.0", Passed),
            suite_run_with_outcome(3, "1.1", HarnessFailed),
            suite_run_with_outcome(4, "1.1", Violation),
            suite_run_with_outcome(5, "1.1", Passed),
            suite_run_with_outcome(6, "1.1", Violation),
        ];
        let trends = Trends {
            nights,
            skipped: Vec::new(),
        };
        assert_eq!(signs(&trends, "a"), "✓✓!✗✓✗");
        let seen = trends.seen();
        assert_eq!(seen.len(), 1);
        assert_eq!(
            (seen[0].first.night, seen[0].rate),
            ("20261204", Rate { times: 2, runs: 3 })
        );
        assert_eq!(seen[0].before.as_ref().unwrap().night, "20261202");
        assert_eq!(
            seen[0].change(),
            "conclave 1.0, schism 0.1.0 → conclave 1.1, schism 0.1.0"
        );
    }
}
