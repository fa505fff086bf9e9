//! The stored state of a search: `search.json`, and one line of `trials.jsonl` for each trial.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use records::night::Shard;
use records::result::{Known, Outcome};
use serde::{Deserialize, Serialize};

use crate::runner::repetition::Rate;
use crate::strategies::effects::Effect;

/// The version of the stored format.
pub const SCHEMA: u32 = 1;

/// The beginning of a feature that is a fault, which its name follows.
pub const FAULT_FEATURE: &str = "fault ";

/// A search, or several shards of one.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Search {
    pub schema: u32,
    /// A random id, which a resumed search keeps.
    pub id: String,
    pub settings: Settings,
    pub run_id: Option<String>,
    pub shard: Option<Shard>,
    pub seed: u64,
    pub started: DateTime<Utc>,
    /// The version that the system reported.
    pub version: String,
    /// The time spent so far, summed over all shards.
    pub spent_ms: u64,
    /// Whether the search ran until its time was up, or until `--fail-fast` stopped it.
    pub is_complete: bool,
    /// Whether `schism merge` made it from shards.
    pub is_merged: bool,
    /// The workloads and faults that trials are drawn from.
    pub workloads: Vec<String>,
    pub faults: Vec<String>,
    /// The scenarios that apply, the properties that trials assert, and the system's milestones.
    #[serde(default)]
    pub scenarios: Vec<String>,
    #[serde(default)]
    pub guarantees: Vec<String>,
    #[serde(default)]
    pub milestones: Vec<String>,
    /// The Go functions that a profile found to park.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub functions: BTreeSet<String>,
    /// The scenarios that do not apply, each with the reason.
    #[serde(default)]
    pub other_scenarios: Vec<(String, String)>,
    /// What the search leaves out, and why.
    pub left_out: Vec<String>,
    /// The faults among that which the host could not inject, and the user has not skipped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub refused_faults: BTreeSet<String>,
    /// The `--control` arguments.
    pub control: Vec<String>,
    /// The known violations when the search was last resumed. They replace those in its trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known: Option<Vec<Known>>,
    /// The sweep with which the search of a lock library opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sweep: Option<OpeningSweep>,
    /// The absolute path of a user-defined system.
    pub system_dir: Option<String>,
    /// The shards that a merge did not get, or got unfinished.
    pub missing: Vec<String>,
    /// The findings of every anomaly and plan. They are stored and shown grouped by their causes.
    #[serde(with = "super::causes")]
    pub findings: Vec<Finding>,
    /// The number of findings so far, including those that were merged into others.
    pub findings_opened: u64,
    #[serde(skip)]
    pub trials: Vec<Trial>,
}

impl Search {
    pub fn add_milestones<'n>(&mut self, names: impl IntoIterator<Item = &'n String>) {
        self.milestones.extend(names.into_iter().cloned());
        self.milestones.sort();
        self.milestones.dedup();
    }
}

/// What a search keeps of its sweep, besides the findings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OpeningSweep {
    /// Its directory, relative to `--results`.
    pub dir: String,
    /// Its numbers of findings and cases, as a sentence.
    pub totals: String,
    /// What it did not decide.
    pub gaps: Vec<String>,
}

/// The settings that define a search. A resumed search and all shards must agree on them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The system's name.
    pub system: String,
    /// The version that the system's programs report on this host; empty if they run on others.
    pub installed: String,
    /// The digest of the system's files.
    pub definition: String,
    /// The options that select or fix something, as they were given.
    pub options: Vec<String>,
}

/// One run of a drawn cell.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Trial {
    pub number: u64,
    pub workload: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_workloads: Vec<String>,
    /// The servers, workloads and parameters as TOML, if the trial reached a milestone.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub settings: String,
    /// The trial without a verdict whose plan this one repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<u64>,
    /// The scenarios whose faults all took effect or, after a violation, the last that had begun.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub scenarios: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub milestones: BTreeSet<String>,
    /// The functions at which a goroutine was parked.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub parked: BTreeSet<String>,
    /// What the faults did to the system, up to the first violation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub effects: BTreeSet<Effect>,
    /// The asserted properties that held, if the trial met its obligations and had no new violation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub held: BTreeSet<String>,
    /// The planned faults, the changed settings and the size of the cluster.
    pub features: BTreeSet<String>,
    /// The faults that were verified and affected the system.
    pub faults: BTreeSet<String>,
    pub outcome: Outcome,
    /// The outcome in one sentence, unless the trial passed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sentence: String,
    /// The verdict's blind spots, except those about faults that did not take effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blind_spots: Vec<String>,
    /// Whether the trial is inconclusive, and its system had not recovered when it ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unrecovered: bool,
    /// Whether the trial is inconclusive because of that, or because a host problem may explain a violation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_symptom: bool,
    /// The time of the search at which the trial ended.
    pub at_ms: u64,
    pub duration_ms: u64,
    /// The time in which a fault other than background maintenance was active.
    pub faulty_ms: u64,
    pub had_leader: bool,
    /// The hashes of the log templates, errors and leader patterns that no earlier trial showed.
    pub behaviours: Vec<u32>,
    /// The violations, most specific first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<Violation>,
    /// The text of `plan.toml`, unless the trial passed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub plan: String,
    /// The run's directory relative to the search, if it was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
}

impl Trial {
    pub fn workloads(&self) -> impl Iterator<Item = &String> {
        [&self.workload].into_iter().chain(&self.further_workloads)
    }

    pub fn has_verdict(&self) -> bool {
        matches!(
            self.outcome,
            Outcome::Passed | Outcome::Violation | Outcome::KnownViolation
        )
    }
}

/// One violated property of a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Violation {
    pub anomaly: Anomaly,
    pub summary: String,
    /// The time of the run's first violation, since its workload began.
    pub after_ms: u64,
    /// The issue of the `known` entry that matches.
    pub known: Option<String>,
    /// The limit of leases or the documented behaviour that explains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
}

impl Violation {
    pub fn is_new(&self) -> bool {
        self.known.is_none() && self.set_aside.is_none()
    }
}

/// A kind of violation. Different bugs may share a fingerprint, but often not a wording.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Anomaly {
    pub fingerprint: String,
    /// A digest of the counterexample's words, without numbers and names.
    pub wording: String,
}

/// The violations that have one anomaly and one smallest plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Finding {
    pub number: u64,
    pub anomaly: Anomaly,
    /// The issue of the `known` entry that matches.
    pub known: Option<String>,
    /// The limit of leases or the documented behaviour that explains its violations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
    /// What the sweep says about it, as pairs of label and text, if it comes from there and has no trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sweep_facts: Option<Vec<(String, String)>>,
    pub stage: Stage,
    /// The trials that showed it.
    pub trials: Vec<u64>,
    /// The trial that the smallest plan descends from.
    pub origin: u64,
    /// The workloads of those trials.
    pub workloads: BTreeSet<String>,
    /// How often a trial of it was repeated without showing it again.
    pub failed_attempts: u32,
    pub evidence: Evidence,
    /// The other findings with its cause. Only grouped findings have any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub variants: Vec<Finding>,
}

impl Finding {
    /// Whether it fails the search.
    pub fn is_new(&self) -> bool {
        self.known.is_none() && self.set_aside.is_none()
    }

    /// Whether it is neither minimized nor grouped with other findings.
    pub fn stands_alone(&self) -> bool {
        !self.is_new() || self.sweep_facts.is_some()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// Its plan is still to be minimized.
    #[default]
    Found,
    /// Its plan did not show it again.
    NotReproduced,
    /// Its plan was minimized until the time for one finding was up.
    PartlyMinimized,
    Minimized,
}

/// The smallest plan that has shown a finding, and what its runs showed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Evidence {
    pub summary: String,
    pub after_ms: u64,
    /// The text of `plan.toml`.
    pub plan: String,
    /// The plan as a `[[cell]]` to paste into a suite, and its size in words.
    pub cell: String,
    pub size: String,
    pub features: BTreeSet<String>,
    /// What the plan's faults did in the run that showed the finding.
    #[serde(default)]
    pub effects: BTreeSet<Effect>,
    /// The directory of a run of the plan, relative to the search.
    pub run: Option<String>,
    /// All anomalies of the runs that showed the finding.
    pub anomalies: BTreeSet<Anomaly>,
    /// Whether the wording differs from run to run, so that only the fingerprint identifies it.
    pub any_wording: bool,
    pub rate: Rate,
    /// The runs of the plan without its faults.
    pub without_faults: Rate,
    /// The runs of the plan with `--control`.
    pub control: Rate,
}
