//! Mutation testing: measures which of conclave's seeded bugs a plan detects, and so how strong the
//! evidence of a passing run is.
//!
//! A cell is run with one seeded bug at a time, keeping its faults, duration, rate and asserted
//! properties. The mutation score is stored with the suite's results and appears in the reports of
//! later passing runs of the same plan.

use std::collections::BTreeMap;
use std::path::Path;

use records::night::Run;
use records::result::{Outcome, RunResult};
use records::results;
use records::results::write_whole;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::definitions::suite::{Cell, Checks, Suite};
use crate::run::events::SuiteOutcome;

const FILE: &str = "power.json";

/// The mutation scores of a suite's plans, by plan digest.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct MutationScores(BTreeMap<String, MutationScore>);

/// The seeded bugs that a plan detects and misses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutationScore {
    /// The id of the cell when it was measured.
    pub cell: String,
    /// The detection statistics of each seeded bug.
    pub mistakes: BTreeMap<String, DetectionStats>,
}

/// How often a plan detects one seeded bug.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetectionStats {
    /// The number of runs that neither failed in the harness nor were interrupted.
    pub runs: u64,
    /// The number of runs that violated an asserted property.
    pub found: u64,
    /// The earliest time at which a counterexample was complete, in ms since the run began.
    pub after_ms: Option<u64>,
}

/// The suite that runs each cell with each seeded bug. It omits cells with `expect`, and observed
/// workloads.
pub fn with_seeded_bugs(suite: &Suite) -> Suite {
    let cells = suite
        .cells
        .iter()
        .filter(|cell| cell.checks.expect.is_none());
    let about = "the same plans on a system with seeded bugs";
    let cells = cells.flat_map(mutants_of).collect();
    suite.with_other_cells(format!("{}-power", suite.name), about, cells)
}

/// One variant of a cell for each seeded bug that it could detect.
fn mutants_of(cell: &Cell) -> Vec<Cell> {
    let Some(system) = systems::find("conclave").filter(|_| !cell.is_observed()) else {
        return Vec::new();
    };
    let mut given: Vec<(String, Value)> = Vec::new();
    if cell.system.name() == system.name() {
        let params = cell.system_params.iter();
        given.extend(params.map(|(name, value)| (name.to_owned(), value.clone())));
    }
    let mut cells = Vec::new();
    for switch in conclave::faults::SWITCHES {
        let mut mutant = Cell {
            id: format!("{}/{}", cell.id, switch.flag),
            suite: format!("{}-power", cell.suite),
            system: system.clone(),
            checks: Checks {
                // A seeded bug counts as detected even if its violation is listed in `known`.
                known: Vec::new(),
                ..cell.checks.clone()
            },
            ..cell.clone()
        };
        if switch.vault {
            // These bugs disable a check of the resource, so they apply only to cells that enable
            // one.
            let name = switch.flag.trim_start_matches("no-").to_owned();
            let checks = cell.resource_params.iter().any(|(_, on)| on == true);
            let unchecked = cell.resource.params([(name, false.into())]);
            let (Ok(params), Ok(system_params)) = (unchecked, system.params(given.clone())) else {
                continue;
            };
            if !cell.has_resource() || !checks {
                continue;
            }
            mutant.resource_params = params;
            mutant.system_params = system_params;
        } else {
            let switched = (switch.flag.to_owned(), true.into());
            let given = given.iter().cloned().chain([switched]);
            let Ok(params) = system.params(given) else {
                continue;
            };
            mutant.system_params = params;
        }
        cells.push(mutant);
    }
    cells
}

/// The digest of a cell's plan, independent of its name, seed and system: the seeded bugs are
/// always conclave's.
fn plan_digest(cell: &Cell) -> String {
    let mut on_conclave = cell.clone();
    if let Some(own) = systems::find("conclave")
        && own.name() != cell.system.name()
        && let Ok(params) = own.params([])
    {
        (on_conclave.system, on_conclave.system_params) = (own, params);
    }
    on_conclave.digest()
}

/// A cell's score from the runs of [`with_seeded_bugs`]; `None` if it had no runs.
fn mutation_score_from_runs(cell: &Cell, outcome: &SuiteOutcome) -> Option<MutationScore> {
    let mut mistakes: BTreeMap<String, DetectionStats> = BTreeMap::new();
    for Run { dir, result } in outcome.night.runs.iter().chain(&outcome.night.attempts) {
        let bug = result.cell.strip_prefix(&cell.id);
        let Some(bug) = bug.and_then(|rest| rest.strip_prefix('/')) else {
            continue;
        };
        let stats = mistakes.entry(bug.to_owned()).or_default();
        if matches!(
            result.outcome,
            Outcome::HarnessFailed | Outcome::Interrupted
        ) {
            continue;
        }
        stats.runs += 1;
        if result.outcome == Outcome::Violation {
            stats.found += 1;
            let soonest = [
                stats.after_ms,
                violation_time_ms(&outcome.dir.join(dir), result),
            ];
            stats.after_ms = soonest.into_iter().flatten().min();
        }
    }
    let cell = cell.id.clone();
    (!mistakes.is_empty()).then_some(MutationScore { cell, mistakes })
}

/// The time in ms of the last event of a run's earliest counterexample.
pub fn violation_time_ms(dir: &Path, run: &RunResult) -> Option<u64> {
    let history = history::read_path(dir).ok()?.history;
    let asserted = run.properties.iter().filter(|property| property.asserted);
    let shown = asserted.filter_map(|property| property.checked.counterexample.as_ref());
    let last = shown.filter_map(|shown| {
        let events = shown.rows.iter().filter(|row| row.event < history.len());
        events.map(|row| history.event(row.event).time()).max()
    });
    last.min().map(|ns| ns / 1_000_000)
}

impl MutationScores {
    /// Reads the stored scores of a suite.
    pub fn load_for_suite(results: &Path, suite: &str) -> MutationScores {
        let text = std::fs::read(results.join(suite).join(FILE));
        // The scores are derived data, so an unreadable file counts as empty.
        text.ok()
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default()
    }

    /// Adds and returns the scores from the runs of [`with_seeded_bugs`].
    pub fn record_scores(&mut self, suite: &Suite, outcome: &SuiteOutcome) -> Vec<MutationScore> {
        let mut scores = Vec::new();
        for cell in &suite.cells {
            if let Some(power) = mutation_score_from_runs(cell, outcome) {
                self.0.insert(plan_digest(cell), power.clone());
                scores.push(power);
            }
        }
        scores
    }

    /// Stores the scores in the suite's results directory.
    pub fn write(&self, results: &Path, suite: &str) -> Result<(), results::Error> {
        let text = serde_json::to_vec_pretty(self).unwrap_or_default();
        write_whole(&results.join(suite).join(FILE), &text)
    }

    /// The stored score of a cell's plan.
    pub fn of_cell(&self, cell: &Cell) -> Option<&MutationScore> {
        self.0.get(&plan_digest(cell))
    }
}

impl MutationScore {
    /// The names of the bugs that were detected at least once if `found`, or else of the bugs that
    /// were never detected.
    pub fn bug_names_by_detection(&self, found: bool) -> Vec<&str> {
        let stats = self.mistakes.iter().filter(|(_, stats)| stats.runs > 0);
        let those = stats.filter(|(_, stats)| (stats.found > 0) == found);
        those.map(|(name, _)| name.as_str()).collect()
    }

    /// The score as a sentence: `this plan detects 9 of 12 seeded bugs; missed: dup-ids,
    /// forget-vote, watch-gap`.
    pub fn summary_sentence(&self) -> String {
        let found = self.bug_names_by_detection(true);
        let missed = self.bug_names_by_detection(false);
        let some = found.len();
        let all = found.len() + missed.len();
        let not = match missed.as_slice() {
            [] => String::new(),
            missed => format!("; missed: {}", missed.join(", ")),
        };
        format!("this plan detects {some} of {all} seeded bugs{not}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUITE: &str = r#"
        name = "s"
        [defaults]
        system = "conclave"
        [[cell]]
        id = "fenced"
        workload = "lock"
        workload-params = { holder = "fenced" }
        [[cell]]
        id = "control"
        workload = "register"
        system-params = { stale-reads = true }
        expect = "invalid:linearizable"
        [[cell]]
        id = "ids"
        workload = "ids"
    "#;

    #[test]
    fn every_seeded_bug_runs_with_the_same_plan() {
        let suite = crate::definitions::suite::parse("s.toml", SUITE).unwrap();
        let all = with_seeded_bugs(&suite);
        let of = |cell: &str| all.cells.iter().filter(|c| c.id.starts_with(cell)).count();
        let switches = conclave::faults::SWITCHES;
        let of_nodes = switches.iter().filter(|switch| !switch.vault).count();
        assert_eq!(
            (of("fenced/"), of("control/"), of("ids/")),
            (switches.len(), 0, of_nodes)
        );
        let mutant = |id| all.cells.iter().find(|cell| cell.id == id).unwrap();
        assert!(mutant("fenced/dup-ids").system_params.bool("dup-ids"));
        assert_eq!(
            mutant("fenced/dup-ids").checks.asserts,
            suite.cells[0].checks.asserts
        );
        assert!(!mutant("fenced/no-fencing").resource_params.bool("fencing"));
    }

    #[test]
    fn plan_digest_ignores_the_id_and_the_system() {
        let suite = crate::definitions::suite::parse("s.toml", SUITE).unwrap();
        let cell = &suite.cells[0];
        let other = |change: &dyn Fn(&mut Cell)| {
            let mut other = cell.clone();
            change(&mut other);
            plan_digest(&other)
        };
        assert_eq!(other(&|cell| cell.id = "x".to_owned()), plan_digest(cell));
        assert_ne!(
            other(&|cell| cell.times.time_limit += 1_000_000),
            plan_digest(cell)
        );
        let on_etcd = |cell: &mut Cell| {
            cell.system = systems::find("etcd").unwrap();
            cell.system_params = cell.system.params([]).unwrap();
        };
        assert_eq!(other(&on_etcd), plan_digest(cell));
    }

    #[test]
    fn score_sentence_counts_only_bugs_with_runs() {
        let stats = |runs, found| DetectionStats {
            runs,
            found,
            after_ms: None,
        };
        let mistakes = [("a", stats(2, 1)), ("b", stats(2, 0)), ("c", stats(0, 0))];
        let power = MutationScore {
            cell: "x".to_owned(),
            mistakes: mistakes
                .map(|(name, stats)| (name.to_owned(), stats))
                .into(),
        };
        assert_eq!(
            power.summary_sentence(),
            "this plan detects 1 of 2 seeded bugs; missed: b"
        );
    }
}
