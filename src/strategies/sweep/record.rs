//! What a sweep stores in `sweep.json`: its settings, and the plan and result of each run.

use std::collections::{BTreeSet, VecDeque};

use chrono::{DateTime, Utc};
use records::night::Shard;
use records::result::Known;
use serde::{Deserialize, Serialize};

pub const SCHEMA: u32 = 1;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Sweep {
    pub schema: u32,
    pub id: String,
    pub system: String,
    pub version: String,
    /// The options that narrow or change the sweep, such as `--nodes 3`.
    pub options: Vec<String>,
    /// The settings of `--control`.
    pub control: Vec<String>,
    pub started: DateTime<Utc>,
    pub duration_ms: u64,
    pub ttl_ms: u64,
    /// The client's ways of use, with the default first; empty if it declares none.
    pub variants: Vec<String>,
    /// What was not swept, each as a sentence with its reason.
    pub left_out: Vec<String>,
    /// Why the sweep ended before every case had run.
    pub unfinished: Option<String>,
    /// The planned cases, in the order of their conversations.
    pub cases: Vec<Case>,
    /// The digest of the system's files, and its installed version.
    #[serde(default)]
    pub definition: String,
    /// The known violations that had not expired when the sweep was last resumed.
    #[serde(default)]
    pub known: Vec<Known>,
    pub run_id: Option<String>,
    pub shard: Option<Shard>,
    /// Whether `schism merge` made it from shards.
    #[serde(default)]
    pub is_merged: bool,
    #[serde(default)]
    pub agenda: Agenda,
}

/// What a sweep has yet to do, and what it must remember for that.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Agenda {
    pub stage: Stage,
    /// The runs that wait or are in progress.
    pub runs: VecDeque<PlannedRun>,
    /// How many keys have been given to runs.
    pub keys: usize,
    /// The directories of the runs in which the library failed without any fault.
    pub broken: BTreeSet<String>,
    /// Whether the client stays in the queue after a refusal.
    pub is_persistent: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    FirstConversation,
    Recordings,
    Faults,
    Control,
    #[default]
    Done,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PlannedRun {
    /// An index into [`Sweep::cases`].
    pub case: usize,
    /// The name of its lock and of its directory.
    pub key: String,
    pub clients: Clients,
    #[serde(skip)]
    pub has_begun: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Clients {
    Any,
    /// Clients that no earlier run has used, as a replay of the plan has.
    New,
}

/// One conversation with at most one fault: an entry of the table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Case {
    /// Empty if the client declares no variants.
    pub variant: String,
    pub script: String,
    /// `None` in a quiet conversation.
    pub aim: Option<Aim>,
    /// The first run, its repetitions and its controls.
    pub runs: Vec<CaseRun>,
}

/// A fault at a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Aim {
    pub step: Step,
    /// The name of one of the [`COLUMNS`](super::columns::COLUMNS).
    pub column: String,
}

/// One message of a conversation, as a trigger names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// `acquire`, `handover`, `renew` or `release`.
    pub step: String,
    pub is_request: bool,
    /// Empty without a decoder.
    pub command: String,
    pub nth: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CaseRun {
    /// The run's directory, relative to the sweep's: `runs/L0042`.
    pub dir: String,
    /// Whether it ran with the settings of `--control`.
    pub is_control: bool,
    pub status: Status,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Passed,
    /// It passed, with an overlap of holders that every lease allows.
    LeaseLimit,
    /// The conversation did not meet the step.
    NotReached,
    /// It was inconclusive or the harness failed, for this reason.
    Undecided(String),
    Violated(Violated),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Violated {
    pub fingerprint: String,
    pub summary: String,
    /// What the system's definition says about it, with the URL, if it is documented behaviour.
    pub documented: Option<String>,
}
