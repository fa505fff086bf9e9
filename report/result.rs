//! The schema of `result.json`: the results of a run and how to reproduce it.
//!
//! Three results are kept separate: *properties* (whether each guarantee held), *coverage* (whether
//! the run exercised enough) and *harness* (whether every stage succeeded). [`Exit`] combines them
//! into the exit code. Runs are executed in `src/run/`; this crate presents them.

mod migration;

use std::collections::BTreeMap;

use checkers::Checked;
use chrono::{DateTime, TimeDelta, Utc};
pub use policy::{Exit, Known, Outcome, Property, Stage};
use serde::{Deserialize, Serialize};

/// Version of `result.json`.
pub const RESULT_SCHEMA: u32 = 2;

/// The entry of [`RunResult::environment`] that says how well the machine let the run work.
pub const HOST: &str = "host";

/// Everything that is known about one run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunResult {
    /// Version of this format, [`RESULT_SCHEMA`].
    pub schema: u32,
    /// Short id of the run, unique among results.
    pub id: String,
    /// The suite that it belongs to.
    pub suite: String,
    /// Stable id of the cell of the suite: `frozen-holder/naive`.
    pub cell: String,
    /// The workload.
    pub workload: String,
    /// The system under test.
    pub system: SystemInfo,
    /// What the nodes were made of: `local`.
    pub backend: String,
    /// The seed of everything random in this run.
    pub seed: u64,
    /// When it began, by the wall clock of the controller.
    pub started: DateTime<Utc>,
    /// The wall clock when the clock of the history read 0: what logs say finds its place by that.
    /// `None` if no client was driven.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub clock_zero: Option<DateTime<Utc>>,
    /// How long it took, checks included.
    pub duration_ms: u64,
    /// What came out, by the precedence of [`Exit`].
    pub outcome: Outcome,
    /// What the cell was expected to give, if it said so: `invalid:stale-writes`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expect: Option<String>,
    /// Whether it came out as expected; only with `expect`, and where that is known.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub as_expected: Option<bool>,
    /// Violations that the cell knows of.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub known: Vec<Known>,
    /// What came out, in one plain sentence.
    pub sentence: String,
    /// Each property that was checked.
    pub properties: Vec<Property>,
    /// Whether enough happened for a verdict to mean something.
    pub coverage: Checked,
    /// Each stage of the run.
    pub harness: Vec<Stage>,
    /// What was done to the cluster.
    pub faults: Vec<FaultOutcome>,
    /// The nodes.
    pub nodes: Vec<NodeInfo>,
    /// Where it ran: kernel, processors, versions.
    pub environment: BTreeMap<String, String>,
    /// How schism was called.
    pub argv: Vec<String>,
    /// The command that runs the same plan again, where that is `plan.toml`.
    pub replay: String,
    /// That file: the cell with everything explicit, its seed and its faults.
    #[serde(skip_serializing_if = "String::is_empty", default)]
    pub plan: String,
    /// SHA-256 of the files beside this one, by name.
    pub digests: BTreeMap<String, String>,
    /// Which planted mistakes the plan finds, beside a pass and where it was tried out.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub power: Option<String>,
    /// What else a reader should know.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub notes: Vec<String>,
}

impl RunResult {
    /// How it counts for its suite: an expected violation is a pass, and one that did not come,
    /// though enough happened, is a violation of the harness's own promise. A harness failure or an
    /// interruption is what it is, whatever was expected.
    pub fn counts_as(&self) -> Outcome {
        self.outcome.against(self.as_expected)
    }

    /// What there is to say besides the three answers: what a pass is worth, and notes.
    pub fn remarks(&self) -> impl Iterator<Item = &String> {
        self.power.iter().chain(&self.notes)
    }

    /// What its verdict does not cover: excused failures, suspended bounds, and properties that were
    /// not checked.
    pub fn blind_spots(&self) -> Vec<&str> {
        let checked = self.properties.iter().filter(|property| property.asserted);
        let results = checked
            .map(|property| &property.checked)
            .chain([&self.coverage]);
        let mut all: Vec<&str> = Vec::new();
        for spot in results.flat_map(Checked::blind_spots) {
            if !all.contains(&spot) {
                all.push(spot);
            }
        }
        all
    }

    /// The blind spots, each as a line for a report.
    pub(crate) fn blind_spot_lines(&self) -> impl Iterator<Item = String> {
        let spots = self.blind_spots().into_iter();
        spots.map(|spot| format!("blind spot: {}", crate::text::clip(spot)))
    }

    /// The notes of `coverage` that are not blind spots.
    pub(crate) fn coverage_notes(&self) -> impl Iterator<Item = &String> {
        let is_spot = |note: &String| self.coverage.blind_spots().any(|spot| note.ends_with(spot));
        self.coverage
            .notes
            .iter()
            .filter(move |note| !is_spot(note))
    }

    /// The notes that ask for a change of the suite.
    pub fn warnings(&self) -> impl Iterator<Item = &String> {
        let properties = self.properties.iter();
        properties
            .flat_map(|property| &property.checked.notes)
            .chain(&self.coverage.notes)
            .filter(|note| note.starts_with("warning: "))
    }

    /// Whether a mistake was planted that it had to show.
    pub fn is_control(&self) -> bool {
        self.expect
            .as_deref()
            .is_some_and(|expect| expect != "valid")
    }

    /// Whether it had to show a violation and did not, though enough happened.
    pub fn missed_its_violation(&self) -> bool {
        self.counts_as() == Outcome::Violation && self.outcome != Outcome::Violation
    }

    /// What was asserted and violated, expected or not, each as it is called in every run that
    /// shows it.
    pub fn violated(&self) -> impl Iterator<Item = &str> {
        let violated = self
            .properties
            .iter()
            .filter(|property| property.is_violated());
        violated.map(|property| property.fingerprint.as_deref().unwrap_or(&property.name))
    }

    /// When it was over. A file may claim any duration.
    pub fn ended(&self) -> DateTime<Utc> {
        let took = i64::try_from(self.duration_ms).ok();
        let took = took.and_then(TimeDelta::try_milliseconds);
        took.and_then(|took| self.started.checked_add_signed(took))
            .unwrap_or(self.started)
    }

    /// The plan but for what the dice decide: the seed, and whom the faults hit.
    pub fn plan_without_seed(&self) -> String {
        let lines = self.plan.lines().map(str::trim_start);
        let by_dice = |line: &&str| line.starts_with("seed =") || line.starts_with("hit =");
        lines
            .filter(|line| !by_dice(line))
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// The known violations that would have turned the run red, and did not show: a reason to look
    /// whether they are mended. Nothing follows from a run that decided nothing.
    pub fn not_seen(&self) -> impl Iterator<Item = &Known> {
        let decided = matches!(self.outcome, Outcome::Passed | Outcome::KnownViolation);
        let seen = |known: &Known| {
            let mut properties = self.properties.iter();
            properties.any(|property| known.covers(property))
        };
        self.known
            .iter()
            .filter(move |known| decided && !seen(known))
    }
}

/// The system under test.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SystemInfo {
    /// Its name.
    pub name: String,
    /// Its version as it says it.
    pub version: String,
    /// SHA-256 of the programs that ran on its first server, by their names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub programs: BTreeMap<String, String>,
    /// The parameters that it ran with.
    pub params: params::Params,
}

/// One fault of the plan and what became of it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FaultOutcome {
    /// Its number in the plan.
    pub id: u64,
    /// The fault: `freeze`.
    pub fault: String,
    /// The target as the plan names it: `holder`.
    pub target: String,
    /// What the target was when the fault struck: `c2`.
    pub resolved: String,
    /// When it was installed, ms since the run began.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub begin_ms: Option<u64>,
    /// When it was healed, ms since the run began.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub end_ms: Option<u64>,
    /// Whether the evidence says that it landed.
    pub landed: bool,
    /// Whether the evidence says that it is gone.
    pub healed: bool,
    /// The evidence, or why it did not land, in words.
    pub evidence: String,
}

/// One node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Its name: `n1`, `c1`, `vault`.
    pub name: String,
    /// `server`, `client` or `vault`.
    pub role: String,
    /// Its address in the test network.
    pub addr: String,
}
