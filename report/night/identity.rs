//! What identifies a suite run across its shards. It is stored in `night.json` beside the plan.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{NIGHT, Shard, SuitePlan, read_file};
use crate::results::{Error, write_whole};

/// The identity and extent of a suite run. Earlier releases recorded none of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    /// The digest of the resolved suite.
    pub suite_digest: Option<String>,
    /// Its `--run-id`.
    pub run_id: Option<String>,
    /// How many runs of each cell were asked for.
    pub repeat: usize,
    /// Whether it ran only selected cells or a stored plan.
    pub partial: bool,
    /// Whether `merge` made the directory.
    pub merged: bool,
}

impl Identity {
    /// Reads it from the directory of a suite run.
    pub fn read(dir: &Path) -> Identity {
        parse(dir).unwrap_or_default()
    }

    /// Writes `night.json`.
    ///
    /// # Errors
    /// The file and what went wrong.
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

/// Whether a finished suite run takes the `latest` link from the one that has it. A part of a
/// suite never replaces a whole run, and merging an old run does not replace a newer one.
pub fn supersedes(dir: &Path, latest: &Path) -> bool {
    let is_whole = |dir, shard: Option<Shard>| {
        shard.is_none_or(|shard| shard.of == 1) && !Identity::read(dir).partial
    };
    match (parse::<SuitePlan>(dir), parse::<SuitePlan>(latest)) {
        (Some(new), Some(old)) if is_whole(latest, old.shard) => {
            is_whole(dir, new.shard) && new.started >= old.started
        }
        _ => true,
    }
}

/// Whether `night.json` is there and whole.
pub(super) fn is_readable(dir: &Path) -> bool {
    parse::<SuitePlan>(dir).is_some() && parse::<Identity>(dir).is_some()
}

fn parse<T: serde::de::DeserializeOwned>(dir: &Path) -> Option<T> {
    serde_json::from_slice(&read_file(&dir.join(NIGHT)).ok()??).ok()
}
