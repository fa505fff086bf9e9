//! The progress of a suite run without a summary, which is either still running or was killed.

use std::fs;
use std::path::{Component, Path};

use chrono::{DateTime, TimeDelta, Utc};

use super::Night;

/// The file that is written when a suite run ends.
pub const SUMMARY: &str = "summary.json";
/// The only file in the directory of a run whose other files are not yet masked.
pub const STAGED: &str = "not-yet-masked.txt";
/// A suite run that has written no file for this many minutes is considered dead.
const QUIET_MINUTES_MAX: i64 = 6;

/// The progress of a suite run that has no summary yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuiteProgress {
    /// The cells that started but have no result, with their start times.
    pub begun: Vec<(String, DateTime<Utc>)>,
    /// The time of the latest file modification.
    pub last_sign: DateTime<Utc>,
    /// Whether the suite run appears to be running, judging by its files.
    pub is_going_on: bool,
}

impl SuiteProgress {
    /// Reads the progress from the directory of a suite run; `None` if it has finished.
    pub fn of(dir: &Path, night: &Night, now: DateTime<Utc>) -> Option<SuiteProgress> {
        if dir.join(SUMMARY).exists() {
            return None;
        }
        let mut last_sign = night.finished();
        let mut begun = Vec::new();
        // The plan is untrusted: ignore cell ids that lead out of the directory.
        let is_inside = |cell: &&str| {
            let mut parts = Path::new(cell).components();
            parts.all(|part| matches!(part, Component::Normal(_)))
        };
        for cell in night.absent().into_iter().filter(is_inside) {
            let cell_dir = dir.join(cell);
            let Some(since) =
                modified_time(&cell_dir.join("nodes")).or_else(|| modified_time(&cell_dir))
            else {
                continue;
            };
            let files = fs::read_dir(&cell_dir).into_iter().flatten().flatten();
            let modified = files.filter_map(|file| modified_time(&file.path()));
            last_sign = modified.chain([since]).fold(last_sign, DateTime::max);
            begun.push((cell.to_owned(), since));
        }
        let is_going_on = now - last_sign < TimeDelta::minutes(QUIET_MINUTES_MAX);
        Some(SuiteProgress {
            begun,
            last_sign,
            is_going_on,
        })
    }
}

fn modified_time(path: &Path) -> Option<DateTime<Utc>> {
    let file = fs::symlink_metadata(path).ok()?;
    Some(file.modified().ok()?.into())
}
