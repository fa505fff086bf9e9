//! Reduces the result of a run to its status in a sweep. The verdict is the run's own.

use checkers::{BROKEN_CALLS, LEASE_LIMITS, MISSED_GRANTS, Verdict};
use records::result::{Known, Outcome, Property, RunResult};

use super::record::{Case, CaseRun, Status, Violated};

/// A violation of one of these properties often causes violations of the later ones.
const PRECEDENCE: [&str; 4] = [
    "mutual-exclusion",
    "lease-early",
    "lease-stuck",
    "loss-notice",
];

/// The position of a fingerprint's property in [`PRECEDENCE`]; all others follow.
pub(super) fn precedence(fingerprint: &str) -> usize {
    let property = fingerprint.split(':').next();
    PRECEDENCE
        .iter()
        .position(|&it| Some(it) == property)
        .unwrap_or(PRECEDENCE.len())
}

/// Whether a run shows that the library fails without any fault, which no other run makes up for.
pub(super) fn has_broken_calls(result: &RunResult) -> bool {
    let mut properties = result.properties.iter();
    properties.any(|it| it.checked.counted(BROKEN_CALLS) > Some(0))
}

pub fn known_entry<'k>(known: &'k [Known], fingerprint: &str) -> Option<&'k Known> {
    known.iter().find(|it| it.covers_fingerprint(fingerprint))
}

impl Status {
    /// `documented` returns what the system's definition says about a fingerprint.
    pub fn of(result: &RunResult, documented: impl Fn(&str) -> Option<String>) -> Status {
        Status::beside_known(&[], result, documented)
    }

    /// Like [`Status::of`]. A known violation does not hide another one of the same run.
    pub fn beside_known(
        known: &[Known],
        result: &RunResult,
        documented: impl Fn(&str) -> Option<String>,
    ) -> Status {
        let violations = result
            .properties
            .iter()
            .filter(|it| it.is_red())
            .map(|property| {
                let fingerprint = property.fingerprint.as_ref().unwrap_or(&property.name);
                let counterexample = property.checked.counterexample.as_ref();
                Violated {
                    fingerprint: fingerprint.clone(),
                    summary: counterexample
                        .map_or(&result.sentence, |it| &it.summary)
                        .clone(),
                    documented: documented(fingerprint),
                }
            });
        if let Some(first) = violations.min_by_key(|it| {
            (
                it.documented.is_some(),
                known_entry(known, &it.fingerprint).is_some(),
                precedence(&it.fingerprint),
            )
        }) {
            return Status::Violated(first);
        }
        let hit_refusal = |it: &Property| it.checked.counted(MISSED_GRANTS) > Some(0);
        let is_valid =
            |it: &Property| !it.asserted || it.checked.verdict == Verdict::Valid || hit_refusal(it);
        let has_lease_limit = |it: &Property| it.checked.counted(LEASE_LIMITS) > Some(0);
        let missed_its_step = (result.faults.iter().any(|it| it.begin_ms.is_none())
            || result.properties.iter().any(hit_refusal))
            && result.harness.iter().all(|it| it.error.is_none())
            && result.properties.iter().all(is_valid);
        match result.outcome {
            Outcome::Passed | Outcome::Inconclusive if missed_its_step => Status::NotReached,
            Outcome::Passed if result.properties.iter().any(has_lease_limit) => Status::LeaseLimit,
            Outcome::Passed => Status::Passed,
            _ => Status::Undecided(result.sentence.clone()),
        }
    }

    pub fn is_pass(&self) -> bool {
        matches!(self, Status::Passed | Status::LeaseLimit)
    }

    /// The violation, unless it is documented behaviour.
    pub fn undocumented(&self) -> Option<&Violated> {
        match self {
            Status::Violated(violated) if violated.documented.is_none() => Some(violated),
            _ => None,
        }
    }

    /// The status in a few words, or the fingerprint of its violation.
    pub fn label(&self) -> &str {
        match self {
            Status::Passed => "passed",
            Status::LeaseLimit => "a limit of every lease",
            Status::NotReached => "not reached",
            Status::Undecided(_) => "undecided",
            Status::Violated(violated) => &violated.fingerprint,
        }
    }
}

impl Case {
    /// The first run and its repetitions.
    pub fn own_runs(&self) -> impl Iterator<Item = &CaseRun> {
        self.runs.iter().filter(|it| !it.is_control)
    }

    /// The run that stands for the case in the table; `None` if it has not run.
    pub fn entry(&self) -> Option<&CaseRun> {
        most_decisive(self.own_runs())
    }

    /// Likewise for the control.
    pub(super) fn control_entry(&self) -> Option<&CaseRun> {
        most_decisive(self.runs.iter().filter(|it| it.is_control))
    }
}

fn most_decisive<'a>(runs: impl Iterator<Item = &'a CaseRun>) -> Option<&'a CaseRun> {
    runs.max_by_key(|run| match &run.status {
        Status::NotReached => 0,
        Status::Undecided(_) => 1,
        Status::Passed => 2,
        Status::LeaseLimit => 3,
        Status::Violated(violated) => 4 + u8::from(violated.documented.is_none()),
    })
}

#[cfg(test)]
pub mod tests {
    use serde_json::{Value, json};

    use super::*;

    pub fn result_of(outcome: &str, properties: Value, begin_ms: Option<u64>) -> RunResult {
        let fault = json!({
            "id": 1, "fault": "kill", "target": "trigger", "resolved": "c1", "begin_ms": begin_ms,
            "landed": true, "healed": true, "evidence": "",
        });
        let result = json!({
            "schema": 2, "id": "a", "suite": "sweep", "cell": "L1", "workload": "conversation",
            "system": {"name": "db", "version": "1.0", "params": {}}, "backend": "local", "seed": 1,
            "started": "2026-01-01T00:00:00Z", "duration_ms": 1, "outcome": outcome,
            "sentence": "Why.", "properties": properties, "coverage": checkers::CheckResult::valid(),
            "harness": [], "faults": [fault], "nodes": [], "environment": {}, "argv": [],
            "replay": "", "digests": {},
        });
        serde_json::from_value(result).unwrap()
    }

    fn property(name: &str, verdict: &str, lease_limits: u64) -> Value {
        let counts = [checkers::Count::number("lease_limits", lease_limits)];
        json!({"name": name, "asserted": true, "took_ms": 0, "verdict": verdict, "counts": counts})
    }

    #[test]
    fn a_fault_that_never_began_is_no_pass() {
        let undecided = Status::Undecided("Why.".to_owned());
        for (outcome, lease_limits, begin_ms, expected) in [
            ("passed", 0, Some(1), Status::Passed),
            ("passed", 1, Some(1), Status::LeaseLimit),
            ("passed", 0, None, Status::NotReached),
            ("inconclusive", 0, None, Status::NotReached),
            ("inconclusive", 0, Some(1), undecided.clone()),
            ("harness-failed", 0, None, undecided.clone()),
            ("interrupted", 0, None, undecided),
        ] {
            let properties = json!([property("mutual-exclusion", "valid", lease_limits)]);
            assert_eq!(
                Status::of(&result_of(outcome, properties, begin_ms), |_| None),
                expected
            );
        }
    }

    #[test]
    fn a_fault_that_hit_a_refusal_has_not_reached_its_step() {
        let mut stuck = property("lease-stuck", "unknown", 0);
        stuck["reason"] = json!(checkers::Reason::Coverage(String::new()));
        stuck["counts"] = json!([checkers::Count::number("missed_grants", 1)]);
        let result = result_of("inconclusive", json!([stuck]), Some(1));
        assert_eq!(Status::of(&result, |_| None), Status::NotReached);
    }

    #[test]
    fn a_missed_step_hides_no_undecided_run() {
        let statuses = [Status::Undecided(String::new()), Status::NotReached];
        let runs = statuses.map(|status| CaseRun {
            dir: String::new(),
            is_control: false,
            status,
        });
        assert_eq!(
            most_decisive(runs.iter()).unwrap().status.label(),
            "undecided"
        );
    }

    #[test]
    fn a_documented_violation_hides_no_other() {
        let properties =
            ["crash", "lease-stuck", "mutual-exclusion"].map(|it| property(it, "invalid", 0));
        let result = result_of("violation", json!(properties), None);
        assert_eq!(Status::of(&result, |_| None).label(), "mutual-exclusion");
        let documented = |it: &str| (it == "mutual-exclusion").then(String::new);
        assert_eq!(Status::of(&result, documented).label(), "lease-stuck");
    }
}
