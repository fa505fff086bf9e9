//! File and directory names of a published report.

use std::path::{Path, PathBuf};

/// What people write of a report.
pub const ABOUT: &str = "about.toml";
/// What people write of a system.
pub const CLAIMS: &str = "claims.toml";
/// The file of a run that has the path of the user's system directory.
pub const SYSTEM_SOURCE: &str = "system.path";
/// The runs that a report rests on.
pub const RUNS: &str = "runs";
/// The digests of all files of a report.
pub const SUMS: &str = "SHA256SUMS";
/// A history as a run leaves it, and as a report keeps it.
pub const HISTORY: &str = "history.jsonl";
pub(super) const PACKED: &str = "history.jsonl.zst";

/// The history of a run, as the run left it or as a report keeps it.
pub fn history_of(run: &Path) -> Option<PathBuf> {
    let places = [PACKED, HISTORY].map(|name| run.join(name));
    places.into_iter().find(|path| path.is_file())
}
