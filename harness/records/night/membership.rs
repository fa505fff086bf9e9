//! Checks that shards belong to the same suite run, so that an old passing result cannot replace a
//! missing one.

use std::collections::BTreeSet;
use std::path::PathBuf;

use chrono::TimeDelta;

use super::Night;
use super::identity::Identity;
use crate::result::Exit;

/// The maximum difference between the start times of one run's shards, if they have no run id.
const SPREAD_MAX: TimeDelta = TimeDelta::hours(12);

/// One input of a merge: a shard, a retry or an earlier merge.
pub struct MergeInput {
    pub dir: PathBuf,
    pub night: Night,
    pub identity: Identity,
}

/// Two inputs of a merge that belong to different suite runs.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} and {} {mismatch}\nhint: give all shards of a run the same `schism run --run-id ID`, and \
     select them with `schism merge --run-id ID`",
    .first.display(),
    .second.display()
)]
pub struct DifferentRuns {
    first: PathBuf,
    second: PathBuf,
    mismatch: Mismatch,
}

#[derive(Debug, thiserror::Error)]
enum Mismatch {
    #[error("are runs of different suites")]
    Suite,
    #[error("have different run ids")]
    RunId,
    #[error("ran different versions of the suite")]
    SuiteVersion,
    #[error("belong to different runs: they started more than 12 hours apart")]
    StartTime,
    #[error(
        "belong to different runs: the second repeats cells after the first had completed them"
    )]
    RepeatedCells,
}

/// Checks that all parts belong to one run.
pub fn check_same_suite_run(parts: &[MergeInput]) -> Result<(), DifferentRuns> {
    for (a, b) in parts.iter().flat_map(|a| parts.iter().map(move |b| (a, b))) {
        if let Some(mismatch) = find_mismatch(a, b) {
            return Err(DifferentRuns {
                first: a.dir.clone(),
                second: b.dir.clone(),
                mismatch,
            });
        }
    }
    Ok(())
}

fn find_mismatch(a: &MergeInput, b: &MergeInput) -> Option<Mismatch> {
    let [digest_a, digest_b] = [a, b].map(|input| input.identity.suite_digest.as_ref());
    if a.night.planned.suite != b.night.planned.suite {
        Some(Mismatch::Suite)
    } else if a.identity.run_id != b.identity.run_id {
        Some(Mismatch::RunId)
    } else if digest_a.zip(digest_b).is_some_and(|(a, b)| a != b) {
        Some(Mismatch::SuiteVersion)
    } else if a.identity.run_id.is_some() {
        None
    } else if b.night.planned.started - a.night.planned.started > SPREAD_MAX {
        Some(Mismatch::StartTime)
    } else {
        reruns_completed_cells(&a.night, &b.night).then_some(Mismatch::RepeatedCells)
    }
}

/// Whether `later` repeats cells although `earlier` gave no reason to retry them. Repeating them
/// after a violation is harmless, because the violation is kept.
fn reruns_completed_cells(earlier: &Night, later: &Night) -> bool {
    if later.planned.started <= earlier.finished()
        || !matches!(earlier.exit(), Exit::Passed | Exit::Inconclusive)
    {
        return false;
    }
    let cells: BTreeSet<&String> = earlier.planned.cells_of_this_shard().collect();
    later
        .planned
        .cells_of_this_shard()
        .any(|cell| cells.contains(cell))
}
