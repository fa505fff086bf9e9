//! The `command` of a cell, as a suite or plan writes it.

use std::path::PathBuf;

use params::parse_duration;
use serde::{Deserialize, Serialize};

/// A user's command that runs as the workload.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a command, or a table with `run`")]
pub struct UserCommand {
    /// The shell command. Once it is resolved, its private parts are encrypted.
    pub run: String,
    /// The working directory; absolute once resolved.
    #[serde(default)]
    pub dir: PathBuf,
    /// Shell patterns of the files to keep, relative to `dir`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub artifacts: Vec<String>,
    /// The time limit of one execution.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
}

impl UserCommand {
    pub fn timeout_ns(&self) -> Option<u64> {
        parse_duration(self.timeout.as_ref()?).ok()
    }
}
