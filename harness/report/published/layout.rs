//! File and directory names of a published report.

pub use records::results::{COMPRESSED_HISTORY, HISTORY, history_of};

/// The file with the author's description of a report.
pub const ABOUT: &str = "about.toml";
/// The file with the public claims and findings of a system.
pub const CLAIMS: &str = "claims.toml";
/// The suite that `schism init` writes, which earlier releases copied with its system.
pub const SUITE: &str = "suite.toml";
/// The file in a run's directory that holds the path of the user's system directory.
pub const SYSTEM_SOURCE: &str = "system.path";
/// The directory with a report's runs.
pub const RUNS: &str = "runs";
/// The pages of a report: HTML and Markdown.
pub const PAGES: [&str; 2] = ["index.html", "report.md"];
/// The directory with the pages of each system.
pub(super) const DETAILS: &str = "details";
/// The archive with a report's runs and systems.
pub const EVIDENCE: &str = "evidence.tar.zst";

/// The command that unpacks the archive into `unpacked`. `dir` is empty, or leads to the archive and ends with `/`.
pub fn unpacking_command(dir: &str) -> String {
    format!("mkdir -p unpacked && tar -xf {dir}{EVIDENCE} -C unpacked")
}
/// The file with the digests of a report's files.
pub const SUMS: &str = "SHA256SUMS";
