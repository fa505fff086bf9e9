//! The identity of a suite run across its shards. It is stored in `night.json` beside the plan.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{NIGHT, Shard, SuitePlan, read_file};
use crate::results::{Error, write_whole};

/// Identifies a suite run and records its scope. Earlier releases did not store these fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    /// The digest of the resolved suite.
    pub suite_digest: Option<String>,
    /// The value of `--run-id`.
    pub run_id: Option<String>,
    /// The requested number of runs per cell.
    pub repeat: usize,
    /// Whether the run was limited to selected cells or replayed a stored plan.
    pub partial: bool,
    /// Whether `schism merge` created the directory.
    pub merged: bool,
}

impl Identity {
    /// Reads the identity from the directory of a suite run.
    pub fn read(dir: &Path) -> Identity {
        read_plan_file(dir).unwrap_or_default()
    }

    /// Writes `night.json`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, planned: &SuitePlan, dir: &Path) -> Result<(), Error> {
        #[derive(Serialize)]
        struct File<'a> {
            #[serde(flatten)]
            planned: &'a SuitePlan,
            #[serde(flatten)]
            identity: &'a Identity,
        }
        let text = serde_json::to_string_pretty(&File {
            planned,
            identity: self,
        })? + "\n";
        write_whole(&dir.join(NIGHT), text.as_bytes())
    }
}

/// Whether a finished suite run should replace the target of the `latest` link. A partial run never
/// replaces a complete one, and merging an old run does not replace a newer one.
pub fn supersedes(dir: &Path, latest: &Path) -> bool {
    let is_complete = |dir, shard: Option<Shard>| {
        shard.is_none_or(|shard| shard.of == 1) && !Identity::read(dir).partial
    };
    match (
        read_plan_file::<SuitePlan>(dir),
        read_plan_file::<SuitePlan>(latest),
    ) {
        (Some(new), Some(old)) if is_complete(latest, old.shard) => {
            is_complete(dir, new.shard) && new.started >= old.started
        }
        _ => true,
    }
}

pub fn has_readable_plan(dir: &Path) -> bool {
    read_plan_file::<SuitePlan>(dir).is_some() && read_plan_file::<Identity>(dir).is_some()
}

fn read_plan_file<T: serde::de::DeserializeOwned>(dir: &Path) -> Option<T> {
    serde_json::from_slice(&read_file(&dir.join(NIGHT)).ok()??).ok()
}
