//! The schema of `result.json`: the results of a run and how to reproduce it.
//!
//! Three results are kept separate: *properties* (whether each guarantee held), *coverage* (whether
//! the run exercised enough) and *harness* (whether every stage succeeded). [`Exit`] combines them
//! into the exit code. Runs are executed in `src/run/`.

mod migrate;

use std::collections::{BTreeMap, BTreeSet};

use checkers::impact::Impact;
use checkers::{BlindSpot, CheckResult};
use chrono::{DateTime, TimeDelta, Utc};
pub use policy::{Exit, Known, Outcome, Property, Stage};
use serde::{Deserialize, Serialize};

/// The checker that accounts for gaps in service.
const AVAILABILITY: &str = "availability";

/// Version of `result.json`.
pub const RESULT_SCHEMA: u32 = 3;

/// The key in [`RunResult::environment`] that describes stalls and CPU starvation during the run.
pub const HOST: &str = "host";

/// The key in [`RunResult::environment`] for the suite's time limit, if the run had another.
pub const PLANNED_TIME_LIMIT: &str = "planned time limit";

/// The key in [`RunResult::environment`] that describes the guest of a run that replays exactly.
pub const EXACT: &str = "exact";

/// The key in [`RunResult::environment`] for the system parameters that nothing read, with `, ` between them.
pub const UNUSED_PARAMETERS: &str = "unused parameters";

/// Like [`UNUSED_PARAMETERS`], for those that only schism read, to derive its bounds.
pub const DECLARED_PARAMETERS: &str = "declared parameters";

/// The stage in which a cell's command runs without faults. Its failure is a usage error.
pub const BASELINE: &str = "baseline";

/// The directory of a run with the output and the files of its command.
pub const ARTIFACTS: &str = "artifacts";

/// The file with the plan of a run.
pub const PLAN: &str = "plan.toml";

/// The file with every event of a run whose `history.jsonl` is condensed.
pub const FULL_HISTORY: &str = "full-history.jsonl";

pub type ReportedSettings = BTreeMap<String, Vec<(String, String)>>;

/// The complete result of one run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunResult {
    /// Version of this format, [`RESULT_SCHEMA`].
    pub schema: u32,
    /// Short id of the run, unique among results.
    pub id: String,
    /// The suite's name.
    pub suite: String,
    /// Stable id of the cell of the suite: `frozen-holder/naive`.
    pub cell: String,
    /// The workload's name.
    pub workload: String,
    /// The system under test.
    pub system: SystemInfo,
    /// The backend that ran the nodes, such as `local`.
    pub backend: String,
    /// The random seed of the run.
    pub seed: u64,
    /// When the run started, by the controller's wall clock.
    pub started: DateTime<Utc>,
    /// The wall-clock time at which the history's clock read 0, for aligning logs. `None` if the
    /// workload never started.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub clock_zero: Option<DateTime<Utc>>,
    /// The run's duration, including the checks.
    pub duration_ms: u64,
    /// The overall outcome; see [`Exit`] for the order of precedence.
    pub outcome: Outcome,
    /// The cell's `expect`, if it has one: `invalid:stale-writes`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expect: Option<String>,
    /// Whether `expect` was met; `None` without `expect`, or if that is undecided.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub as_expected: Option<bool>,
    /// The cell's known violations.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub known: Vec<Known>,
    /// The outcome in one sentence.
    pub sentence: String,
    /// Each property that was checked.
    pub properties: Vec<Property>,
    /// Whether the run exercised enough to support a verdict.
    pub coverage: CheckResult,
    /// Each stage of the run.
    pub harness: Vec<Stage>,
    /// The planned faults and their results.
    pub faults: Vec<FaultOutcome>,
    /// The nodes of the cluster.
    pub nodes: Vec<NodeInfo>,
    /// Facts about the host: kernel, processors and versions.
    pub environment: BTreeMap<String, String>,
    /// What each fault cost; `None` if it has not been measured.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub impact: Option<Vec<Impact>>,
    /// The ids of the faults that were drawn at random.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub random_faults: Vec<u64>,
    /// The dotted keys of the plan's parameters that are not at their defaults.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub changed_settings: Vec<String>,
    /// The keys and values that each server reported as its settings, by node. A key may have several values.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub reported_settings: ReportedSettings,
    /// Whether the run sent no probe writes, although its cell accepts `probe = true`.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub has_unused_probe: bool,
    /// Whether its parameters and commands have only harmless text.
    #[serde(default)]
    pub withholds_values: bool,
    /// The command line.
    pub argv: Vec<String>,
    /// The command that replays the run from its `plan.toml`.
    pub replay: String,
    /// The text of `plan.toml`: the cell with its defaults, seed and faults made explicit.
    #[serde(skip_serializing_if = "String::is_empty", default)]
    pub plan: String,
    /// The SHA-256 of the run's other files, by name.
    pub digests: BTreeMap<String, String>,
    /// The plan's mutation score as text, for a passing run whose plan was mutation-tested.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub power: Option<String>,
    /// Further notes for the reader.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub notes: Vec<String>,
}

impl RunResult {
    /// The effective outcome for the suite. An expected violation is a pass, and missing one
    /// despite sufficient coverage is a violation. A harness failure or an interruption is
    /// unaffected by `expect`.
    pub fn counts_as(&self) -> Outcome {
        self.outcome.against(self.as_expected)
    }

    /// The command that replays an exact run from its directory, up to an event if one is given.
    pub fn exact_replay(&self, event: Option<usize>) -> Option<String> {
        let at = event.map(|event| format!(" --at {event}"));
        (self.environment.contains_key(EXACT))
            .then(|| format!("schism replay .{}", at.unwrap_or_default()))
    }

    /// The mutation score, if any, followed by the notes.
    pub fn remarks(&self) -> impl Iterator<Item = &String> {
        self.power.iter().chain(&self.notes)
    }

    /// The caveats of the verdict: tolerated failures, suspended time bounds and unchecked
    /// properties.
    pub fn blind_spots(&self) -> Vec<&BlindSpot> {
        let checked = self.properties.iter().filter(|property| property.asserted);
        let results = checked
            .map(|property| &property.checked)
            .chain([&self.coverage]);
        let mut seen = BTreeSet::new();
        let spots = results.flat_map(|checked| &checked.blind_spots);
        spots.filter(|spot| seen.insert(&spot.text)).collect()
    }

    /// The results of `availability`: one, or one for each violation.
    pub fn availability(&self) -> impl Iterator<Item = &CheckResult> {
        let all = self.properties.iter();
        all.filter(|it| it.name == AVAILABILITY)
            .map(|it| &it.checked)
    }

    /// The impacts to show; none if they were not measured.
    pub fn impacts(&self) -> Vec<checkers::impact::Impact> {
        self.impact.clone().unwrap_or_default()
    }

    /// Whether the cell expects a violation.
    pub fn is_control(&self) -> bool {
        self.expect
            .as_deref()
            .is_some_and(|expect| expect != "valid")
    }

    /// Whether an expected violation did not occur, despite sufficient coverage.
    pub fn missed_its_violation(&self) -> bool {
        self.counts_as() == Outcome::Violation && self.outcome != Outcome::Violation
    }

    pub fn violated_properties(&self) -> impl Iterator<Item = &Property> {
        let properties = self.properties.iter();
        properties.filter(|property| property.is_violated())
    }

    /// The fingerprints of the violated assertions, expected or not.
    pub fn violated(&self) -> impl Iterator<Item = &str> {
        let violated = self.violated_properties();
        violated.map(|property| property.fingerprint.as_deref().unwrap_or(&property.name))
    }

    /// When the run ended; the start time if the stored duration overflows.
    pub fn ended(&self) -> DateTime<Utc> {
        let took = i64::try_from(self.duration_ms).ok();
        let took = took.and_then(TimeDelta::try_milliseconds);
        took.and_then(|took| self.started.checked_add_signed(took))
            .unwrap_or(self.started)
    }

    /// The plan without its random parts: the seed and the faults' resolved targets.
    pub fn plan_without_seed(&self) -> String {
        let lines = self.plan.lines().map(str::trim_start);
        let is_random = |line: &&str| line.starts_with("seed =") || line.starts_with("hit =");
        lines
            .filter(|line| !is_random(line))
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// The known violations that did not occur, and so may be fixed. Empty unless the run passed or
    /// had only known violations.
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
    /// The system's name.
    pub name: String,
    /// The version that the system reports.
    pub version: String,
    /// The SHA-256 of the programs on the first server, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub programs: BTreeMap<String, String>,
    /// The system parameters of the run.
    pub params: params::Params,
}

/// One planned fault and its result.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FaultOutcome {
    /// The fault's number in the plan.
    pub id: u64,
    /// The fault's name, such as `freeze`.
    pub fault: String,
    /// The target as the plan names it: `holder`.
    pub target: String,
    /// The target as resolved at injection: `c2`.
    pub resolved: String,
    /// When the fault was injected, in ms since the run began.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub begin_ms: Option<u64>,
    /// When the fault was healed, in ms since the run began.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub end_ms: Option<u64>,
    /// Whether the fault was verified to have taken effect.
    pub landed: bool,
    /// Whether the fault was verified to be healed.
    pub healed: bool,
    /// The evidence as text, or why the fault could not be verified.
    pub evidence: String,
}

/// The name, role and address of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The node's name, such as `n1` or `c1`.
    pub name: String,
    /// The node's role, such as `server`, `client` or `vault` (the lock-protected resource).
    pub role: String,
    /// The node's address in the test network.
    pub addr: String,
}
