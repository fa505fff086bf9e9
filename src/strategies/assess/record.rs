//! What an assessment stores in `assessment.json`. Its risks and its verdict are derived from that.

use std::path::Path;

use anyhow::ensure;
use chrono::{DateTime, Utc};
use report::night::Shard;
use report::result::Known;
use report::results::is_suite;
use serde::{Deserialize, Serialize};

use super::sample::Sample;
use crate::definitions::configuration::{Note, ShownChange};
use crate::definitions::events::Event;
use crate::runner::store::{Head, Record};

pub const ASSESSMENT: &str = "assessment.json";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Assessment {
    pub schema: u32,
    pub id: String,
    pub system: String,
    pub version: String,
    /// What the user calls `n1`, `n2` and so on.
    pub members: Vec<String>,
    pub options: Vec<String>,
    /// The digest of the system's files, and its installed version.
    pub definition: String,
    pub run_id: Option<String>,
    pub shard: Option<Shard>,
    pub is_merged: bool,
    /// Whether its runs are in an archive, where no page can link to them.
    #[serde(default)]
    pub is_published: bool,
    pub started: DateTime<Utc>,
    pub spent_ms: u64,
    pub unfinished: Option<String>,
    pub targets: Targets,
    pub known: Vec<Known>,
    /// How the tested copy differs from the user's files.
    pub notes: Vec<Note>,
    /// Whether its copy and its diffs have only the harmless text of the user's files. Those of 0.5.0
    /// may have any text.
    #[serde(default)]
    pub withholds_values: bool,
    /// Whether its pages mark and count warnings. Those of 0.5.0 do not, and `verify` renders them again.
    #[serde(default)]
    pub counts_warnings: bool,
    /// The first has no fault, and shows whether the cluster works at all.
    pub events: Vec<EventResult>,
    pub margins: Vec<Margin>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Targets {
    pub outage_ms_max: Option<u64>,
    pub lost_writes_max: Option<u64>,
    /// The longest time whose acknowledged writes an event may lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_ms_max: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct EventResult {
    pub event: Event,
    /// Why the event cannot be tried here.
    pub obstacle: Option<String>,
    /// Whether another shard has it.
    pub is_elsewhere: bool,
    pub runs: Vec<Sample>,
    /// The changes that were tried against its risks; `None` until that search has ended.
    pub changes: Option<Vec<TriedChange>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TriedChange {
    pub advice: Advice,
    pub runs: Vec<Sample>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Advice {
    pub about: String,
    pub cost: String,
    /// The files and lines.
    pub places: Vec<String>,
    /// The changed parameters, or the changed lines of the files that are harmless as a whole.
    pub diff: String,
    #[serde(default)]
    pub changes: Vec<ShownChange>,
    /// Where its changes are among [`Subject::possible_changes`](super::subject::Subject::possible_changes).
    #[serde(default)]
    pub change_numbers: Vec<usize>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Margin {
    pub delay: Delay,
    pub obstacle: Option<String>,
    /// Each run, with its delay in milliseconds.
    pub runs: Vec<(u64, Sample)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delay {
    Pause,
    RoundTrip,
    DiskSync,
}

impl Assessment {
    pub fn samples(&self) -> impl Iterator<Item = &Sample> {
        let changes = self
            .events
            .iter()
            .flat_map(|it| it.changes.iter().flatten());
        let margins = self.margins.iter().flat_map(|it| &it.runs).map(|it| &it.1);
        let own = self.events.iter().flat_map(|it| &it.runs);
        own.chain(changes.flat_map(|it| &it.runs)).chain(margins)
    }
}

impl Record for Assessment {
    const COMMAND: &str = "assess";
    const NOUN: &str = "assessment";
    const FILES: &[&str] = &[ASSESSMENT];
    const SCHEMA: u32 = 1;

    fn head(&self) -> Head {
        Head {
            id: self.id.clone(),
            subject: self.system.clone(),
            options: self.options.clone(),
            inputs: self.definition.clone(),
            run_id: self.run_id.clone(),
            shard: self.shard,
            started: self.started,
            spent_ms: self.spent_ms,
            is_complete: self.unfinished.is_none(),
            is_merged: self.is_merged,
        }
    }

    fn complete(&mut self, dir: &Path) -> anyhow::Result<()> {
        let path = dir.join(ASSESSMENT);
        ensure!(
            !self.events.is_empty(),
            "{}: it has no events",
            path.display()
        );
        for run in self.samples().map(|it| &it.dir) {
            let is_inside = run.strip_prefix("runs/").is_some_and(is_suite);
            ensure!(
                is_inside,
                "{}: invalid run directory `{run}`",
                path.display()
            );
        }
        Ok(())
    }
}
