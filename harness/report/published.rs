//! Published reports that others can verify and cite: claims, findings and histories.
//!
//! ```text
//! <report>/about.toml                        the author's text; never written by schism
//! <report>/index.html, report.md             the front page
//! <report>/details/<system>.html, .md        the details
//! <report>/report.json                       the other inputs of the pages, for `schism verify`
//! <report>/evidence.tar.zst                  an archive; earlier releases have its files in <report>
//!     systems/<digest>/<name>/               the custom systems that the plans need
//!     runs/<id>/plan.toml                    the plan of each run
//!     runs/<id>/result.json                  the result of each run
//!     runs/<id>/history.jsonl.zst            its history; for a large one, only the digest is kept
//! <report>/SHA256SUMS                        for `sha256sum -c`, and for `schism verify`
//! ```
//!
//! Architecture invariant: a report states only what its runs show. The author's text
//! (claims, causes, what was not tested) is stored separately, in `claims.toml` of a system and
//! `about.toml`.

mod by_system;
mod claims;
mod conclusions;
pub mod document;
mod facts;
mod files;
mod findings;
mod grid;
mod layout;
mod manifest;
mod pending;
mod replay;
mod report;
mod runs;
mod sections;
#[cfg(test)]
mod tests;
mod trials;
mod versions;

use std::path::{Path, PathBuf};

use checkers::Verdict;

pub use facts::{About, Claim, Facts, Finding, Setting};
pub use files::{FileStatus, compare_sums, foreign_file, forget_others, keep, kept};
pub use files::{is_unfinished, replace_files, write_files};
pub use layout::{
    ABOUT, CLAIMS, EVIDENCE, HISTORY, PAGES, RUNS, SUITE, SUMS, SYSTEM_SOURCE, history_of,
    unpacking_command,
};
pub use manifest::page_difference;
pub use manifest::{MANIFEST, Manifest, cited_runs};
pub use replay::Definitions;
pub use replay::rewrite_definition_paths;
pub use report::{NO_RESULT, OTHER_SHARD, PublishedRun, Report};

use records::night::Night;
use records::result::{Property, RunResult};

/// All runs of a suite run, with their directories.
pub fn runs_of(dir: &Path, night: Night) -> Vec<(PathBuf, RunResult)> {
    let runs = night.runs.into_iter().chain(night.attempts);
    runs.map(|run| (dir.join(&run.dir), run.result)).collect()
}

/// Describes each stored verdict of a run that differs from the recomputed one in `checked`.
pub fn differences(run: &RunResult, checked: &[Property]) -> Vec<String> {
    let word = |verdict: &Verdict| match verdict {
        Verdict::Valid => "valid",
        Verdict::Invalid => "violated",
        Verdict::Unknown(_) => "unknown",
    };
    // The report says nothing about an unasserted property that did not apply; a later release may
    // be able to check it.
    let stated = run
        .properties
        .iter()
        .filter(|stored| stored.asserted || stored.not_applicable().is_none());
    let properties = stated.filter_map(|stored| {
        let now = checked.iter().find(|property| property.name == stored.name);
        let (name, stored_word) = (&stored.name, word(&stored.checked.verdict));
        let actual = match now.map(|now| word(&now.checked.verdict)) {
            Some(now) if now == stored_word => return None,
            Some(now) => format!("is {now}"),
            None => "was not checked".to_owned(),
        };
        Some(format!("{name} is reported as {stored_word}, but {actual}"))
    });
    properties.collect()
}
