//! Mutation testing: measures which of conclave's seeded bugs a plan detects, which shows how much
//! a pass is worth.
//!
//! A cell is run with one seeded bug at a time, keeping its faults, duration, rate and asserted
//! properties. The mutation score is stored with the suite's results and appears in the reports of
//! later passing runs of the same plan.

use std::collections::BTreeMap;
use std::path::Path;

use params::Params;
use report::night::Run;
use report::result::{Outcome, RunResult};
use report::results::{self, write_whole};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::events::SuiteOutcome;
use crate::suite::{Cell, Suite};

const FILE: &str = "power.json";

/// The mutation scores of a suite's plans, by plan digest.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct MutationScores(BTreeMap<String, MutationScore>);

/// The seeded bugs that a plan detects and misses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutationScore {
    /// The cell, as it was called then.
    pub cell: String,
    /// Each mistake that was tried.
    pub mistakes: BTreeMap<String, DetectionStats>,
}

/// How often a plan detects one seeded bug.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetectionStats {
    /// How many runs there were in which the harness did its work.
    pub runs: u64,
    /// In how many an asserted property was violated.
    pub found: u64,
    /// The soonest that everything had happened which shows it, in ms since the run began.
    pub after_ms: Option<u64>,
}

/// The suite in which each cell is run with each mistake. Left out are negative controls, and
/// workloads that conclave does not serve.
pub fn with_mistakes(suite: &Suite) -> Suite {
    let cells = suite.cells.iter().filter(|cell| cell.expect.is_none());
    Suite {
        identity: Default::default(),
        origins: Default::default(),
        name: format!("{}-power", suite.name),
        about: "the same plans on a system with seeded bugs".to_owned(),
        jobs: suite.jobs,
        deadline: suite.deadline,
        follow_up: 0,
        cells: cells.flat_map(mistaken).collect(),
        without: BTreeMap::new(),
        warnings: Vec::new(),
    }
}

/// A cell with each mistake that it could show.
fn mistaken(cell: &Cell) -> Vec<Cell> {
    let Some(system) = systems::find("conclave").filter(|_| !cell.is_observed()) else {
        return Vec::new();
    };
    let given: Vec<(String, Value)> = if cell.system.name() == system.name() {
        owned(&cell.system_params)
    } else {
        Vec::new()
    };
    let mut cells = Vec::new();
    for switch in conclave::faults::SWITCHES {
        let mut mistaken = Cell {
            id: format!("{}/{}", cell.id, switch.flag),
            suite: format!("{}-power", cell.suite),
            system: system.clone(),
            // What is planted is to be found, known or not.
            known: Vec::new(),
            ..cell.clone()
        };
        if switch.vault {
            // The vault checks no tokens: that is what a holder is left with who trusts nobody
            // else.
            let name = switch.flag.trim_start_matches("no-").to_owned();
            let checks = cell.resource_params.iter().any(|(_, on)| on == true);
            let unchecked = cell.resource.params([(name, false.into())]);
            let Ok(params) = unchecked else {
                continue;
            };
            if !cell.has_vault() || !checks {
                continue;
            }
            let Ok(system_params) = system.params(given.clone()) else {
                continue;
            };
            mistaken.resource_params = params;
            mistaken.system_params = system_params;
        } else {
            let switched = (switch.flag.to_owned(), true.into());
            let given = given.iter().cloned().chain([switched]);
            let Ok(params) = system.params(given) else {
                continue;
            };
            mistaken.system_params = params;
        }
        cells.push(mistaken);
    }
    cells
}

fn owned(params: &Params) -> Vec<(String, Value)> {
    let all = params.iter();
    all.map(|(name, value)| (name.to_owned(), value.clone()))
        .collect()
}

/// What makes two plans the same, whatever they are called, whichever seed they have and whatever
/// they test: the mistakes are conclave's.
fn digest(cell: &Cell) -> String {
    let mut planted = cell.clone();
    if let Some(own) = systems::find("conclave")
        && own.name() != cell.system.name()
        && let Ok(params) = own.params([])
    {
        (planted.system, planted.system_params) = (own, params);
    }
    planted.digest()
}

/// What the runs of [`with_mistakes`] say of a cell; `None` if nothing was tried.
fn of_cell(cell: &Cell, ended: &SuiteOutcome) -> Option<MutationScore> {
    let mut mistakes: BTreeMap<String, DetectionStats> = BTreeMap::new();
    for Run { dir, result } in ended.night.runs.iter().chain(&ended.night.attempts) {
        let mistake = result.cell.strip_prefix(&cell.id);
        let Some(mistake) = mistake.and_then(|rest| rest.strip_prefix('/')) else {
            continue;
        };
        let tried = mistakes.entry(mistake.to_owned()).or_default();
        if matches!(
            result.outcome,
            Outcome::HarnessFailed | Outcome::Interrupted
        ) {
            continue;
        }
        tried.runs += 1;
        if result.outcome == Outcome::Violation {
            tried.found += 1;
            let soonest = [tried.after_ms, shown_after_ms(&ended.dir.join(dir), result)];
            tried.after_ms = soonest.into_iter().flatten().min();
        }
    }
    let cell = cell.id.clone();
    (!mistakes.is_empty()).then_some(MutationScore { cell, mistakes })
}

/// When the last event had happened that a violation needs.
pub fn shown_after_ms(dir: &Path, run: &RunResult) -> Option<u64> {
    let history = history::read_path(&dir.join("history.jsonl")).ok()?.history;
    let asserted = run.properties.iter().filter(|property| property.asserted);
    let shown = asserted.filter_map(|property| property.checked.counterexample.as_ref());
    let last = shown.filter_map(|shown| {
        let events = shown.rows.iter().filter(|row| row.event < history.len());
        events.map(|row| history.event(row.event).time()).max()
    });
    last.min().map(|ns| ns / 1_000_000)
}

impl MutationScores {
    /// What was found out before about the suite of this name.
    pub fn of_suite(results: &Path, suite: &str) -> MutationScores {
        let text = std::fs::read(results.join(suite).join(FILE));
        // It is derived data: what cannot be read is not known.
        text.ok()
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default()
    }

    /// Adds what the runs of [`with_mistakes`] say.
    pub fn learn(&mut self, suite: &Suite, ended: &SuiteOutcome) -> Vec<MutationScore> {
        let mut learnt = Vec::new();
        for cell in &suite.cells {
            if let Some(power) = of_cell(cell, ended) {
                self.0.insert(digest(cell), power.clone());
                learnt.push(power);
            }
        }
        learnt
    }

    /// Keeps it beside the results of the suite.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(&self, results: &Path, suite: &str) -> Result<(), results::Error> {
        let text = serde_json::to_vec_pretty(self).unwrap_or_default();
        write_whole(&results.join(suite).join(FILE), &text)
    }

    /// What is known of a cell's plan.
    pub fn of_cell(&self, cell: &Cell) -> Option<&MutationScore> {
        self.0.get(&digest(cell))
    }
}

impl MutationScore {
    /// The mistakes that were found at least once, or those that never were.
    pub fn names(&self, found: bool) -> Vec<&str> {
        let tried = self.mistakes.iter().filter(|(_, tried)| tried.runs > 0);
        let those = tried.filter(|(_, tried)| (tried.found > 0) == found);
        those.map(|(name, _)| name.as_str()).collect()
    }

    /// `this plan detects 9 of 12 seeded bugs; missed: dup-ids, forget-vote, watch-gap`.
    pub fn sentence(&self) -> String {
        let (found, missed) = (self.names(true), self.names(false));
        let (some, all) = (found.len(), found.len() + missed.len());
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
    fn every_mistake_is_tried_with_the_same_plan() {
        let suite = crate::suite::parse("s.toml", SUITE).unwrap();
        let all = with_mistakes(&suite);
        let of = |cell: &str| all.cells.iter().filter(|c| c.id.starts_with(cell)).count();
        let switches = conclave::faults::SWITCHES;
        let of_nodes = switches.iter().filter(|switch| !switch.vault).count();
        assert_eq!(
            (of("fenced/"), of("control/"), of("ids/")),
            (switches.len(), 0, of_nodes)
        );
        let mistaken = all
            .cells
            .iter()
            .find(|cell| cell.id == "fenced/dup-ids")
            .unwrap();
        assert!(mistaken.system_params.bool("dup-ids"));
        assert_eq!(mistaken.asserts, suite.cells[0].asserts);
        let unfenced = all
            .cells
            .iter()
            .find(|cell| cell.id == "fenced/no-fencing")
            .unwrap();
        assert!(!unfenced.resource_params.bool("fencing"));
    }

    #[test]
    fn a_plan_is_known_again_whatever_it_is_called() {
        let suite = crate::suite::parse("s.toml", SUITE).unwrap();
        let cell = &suite.cells[0];
        let other = |change: &dyn Fn(&mut Cell)| {
            let mut other = cell.clone();
            change(&mut other);
            digest(&other)
        };
        assert_eq!(other(&|cell| cell.id = "x".to_owned()), digest(cell));
        assert_ne!(other(&|cell| cell.time_limit += 1_000_000), digest(cell));
        let on_etcd = |cell: &mut Cell| {
            cell.system = systems::find("etcd").unwrap();
            cell.system_params = cell.system.params([]).unwrap();
        };
        assert_eq!(other(&on_etcd), digest(cell));
    }

    #[test]
    fn the_sentence_counts_what_was_tried() {
        let tried = |runs, found| DetectionStats {
            runs,
            found,
            after_ms: None,
        };
        let mistakes = [("a", tried(2, 1)), ("b", tried(2, 0)), ("c", tried(0, 0))];
        let power = MutationScore {
            cell: "x".to_owned(),
            mistakes: mistakes
                .map(|(name, tried)| (name.to_owned(), tried))
                .into(),
        };
        assert_eq!(
            power.sentence(),
            "this plan detects 1 of 2 seeded bugs; missed: b"
        );
    }
}
