//! Reduces a run to what an assessment needs of it.

use checkers::impact::Impact;
use history::History;
use report::result::{Outcome, RunResult};
use serde::{Deserialize, Serialize};
use systems::System;

use crate::strategies::explore::effects::has_misplaced_fault;
use crate::strategies::explore::set_aside::LEADER_CHANGE;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The run's directory, relative to the assessment.
    pub dir: String,
    pub outcome: Outcome,
    pub sentence: String,
    pub version: String,
    pub impact: Option<Impact>,
    pub violations: Vec<Violation>,
    /// What the servers said, if they did not start.
    pub failed_start: Option<String>,
    pub has_failed_recovery: bool,
    pub had_leader: bool,
    /// Whether the system did not use what the fault affected, such as its disk.
    pub was_untouched: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    pub property: String,
    pub fingerprint: String,
    /// What the system's definition says, if this is documented behaviour.
    pub documented: Option<String>,
}

impl Sample {
    pub fn of(dir: &str, result: &RunResult, history: Option<&History>, system: &System) -> Sample {
        let impacts = history.map(checkers::impact::measure).unwrap_or_default();
        let impact = report::impact::worst_first(&impacts)
            .first()
            .copied()
            .cloned();
        let mut causes = Vec::from_iter(result.faults.iter().map(|it| it.fault.as_str()));
        causes.extend(
            impact
                .as_ref()
                .and_then(|it| it.new_leader_ms)
                .map(|_| LEADER_CHANGE),
        );
        let violations = result
            .properties
            .iter()
            .filter(|it| it.is_violated())
            .map(|it| {
                let fingerprint = it.fingerprint.as_ref().unwrap_or(&it.name);
                Violation {
                    property: it.name.clone(),
                    fingerprint: fingerprint.clone(),
                    documented: system.documented_behaviour_with(
                        fingerprint,
                        &causes,
                        &result.system.params,
                    ),
                }
            });
        let start = result.harness.iter().filter(|it| it.name == "system");
        Sample {
            dir: dir.to_owned(),
            outcome: result.outcome,
            sentence: result.sentence.clone(),
            version: result.system.version.clone(),
            violations: violations.collect(),
            impact,
            failed_start: start.filter_map(|it| it.error.clone()).next(),
            has_failed_recovery: history.is_some_and(policy::has_failed_recovery),
            had_leader: history
                .is_some_and(|it| checkers::leaders::views(it).any(|view| view.is_claim())),
            was_untouched: result.outcome == Outcome::Inconclusive
                && history.is_some_and(has_misplaced_fault),
        }
    }

    pub fn has_verdict(&self) -> bool {
        matches!(self.outcome, Outcome::Passed | Outcome::Violation)
    }
}
