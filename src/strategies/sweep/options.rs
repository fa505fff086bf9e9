//! What a caller can choose about a sweep.

use std::path::PathBuf;
use std::time::Duration;

use records::result::Known;

use crate::definitions::suite::Cell;
use crate::runner::shards::ShardArgs;

#[derive(Default)]
pub struct Options {
    pub results: PathBuf,
    /// The time after which no further case starts.
    pub within: Option<Duration>,
    /// The settings of `--control`, and the system with them.
    pub control: Option<(Vec<String>, Cell)>,
    pub ttl: Option<Duration>,
    pub shards: ShardArgs,
    pub known: Vec<Known>,
    /// These three narrow the sweep, unless they are empty.
    pub variants: Vec<String>,
    pub scripts: Vec<String>,
    pub columns: Vec<String>,
    pub jobs: Option<usize>,
    /// The flags that the reports show.
    pub flags: Vec<String>,
}

/// Whether a list of [`Options`] lets this name through.
pub(super) fn selects(names: &[String], name: &str) -> bool {
    names.is_empty() || names.iter().any(|it| it == name)
}
