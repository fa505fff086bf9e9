//! Merges the shards of one suite run, and their retries, into one directory.
//!
//! The result does not depend on the order of the inputs, which may include an earlier merge.
//! Merging only adds runs: it changes no shard and deletes nothing. It uses plain renames, which
//! NFS supports.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::regressions::Record;
use records::night::identity;
use records::night::identity::Identity;
use records::night::membership;
use records::night::membership::MergeInput;
use records::night::unfinished::SUMMARY;
use records::night::{NIGHT, Night, SKIPPED, SuitePlan, place};
use records::results::{Error, is_night, is_suite, short_id, write_whole};

/// An error that prevents a merge.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// An input path does not exist, or no input has results.
    #[error("no suite results found in {0}")]
    NoNight(String),
    /// The inputs belong to different suites or runs.
    #[error("{0}")]
    Suites(String),
    /// A file could not be read or written.
    #[error(transparent)]
    Files(#[from] Error),
}

/// Finds the directories of suite runs in and below these directories.
pub fn find(dirs: &[PathBuf]) -> Vec<PathBuf> {
    records::night::find_dirs(dirs, &|dir| {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        dir.join(NIGHT).is_file() || is_night(&name) && dir.join(SUMMARY).is_file()
    })
}

/// Merges the suite runs in these directories into one below `results`, and returns its path.
/// With a `run_id`, only the shards of that run are merged.
///
/// # Errors
/// See [`MergeError`].
pub fn merge(
    dirs: &[PathBuf],
    results: &Path,
    run_id: Option<&str>,
) -> Result<(PathBuf, Night), MergeError> {
    if let Some(missing) = dirs.iter().find(|dir| !dir.is_dir()) {
        let message = format!("{}: no such directory", missing.display());
        return Err(MergeError::NoNight(message));
    }
    let (mut found, unidentified): (Vec<_>, Vec<_>) = find(dirs)
        .into_iter()
        .partition(|dir| identity::has_readable_plan(dir));
    let describe = |dir: &PathBuf| {
        let path = dir.join(NIGHT).display().to_string();
        format!("{path}: missing or damaged, so its shard cannot be merged")
    };
    let mut skipped: Vec<String> = unidentified.iter().map(describe).collect();
    found.retain(|dir| run_id.is_none() || Identity::read(dir).run_id.as_deref() == run_id);
    let mut parts = read_merge_inputs(found, &mut skipped);
    parts.sort_by_key(|part| (part.night.planned.started, part.night.name.clone()));
    let Some(first) = parts.first() else {
        let dirs = dirs.iter().map(|dir| dir.display().to_string());
        let searched: Vec<String> = dirs
            .chain(run_id.map(|id| format!("with run id {id}")))
            .chain(skipped)
            .collect();
        return Err(MergeError::NoNight(searched.join(", ")));
    };
    let mut target = results
        .join(&first.night.planned.suite)
        .join(&first.night.name);
    while target.join(NIGHT).exists() && !Identity::read(&target).merged {
        // The first shard itself is stored there.
        target.as_mut_os_string().push("m");
    }
    check_same_suite_run(&parts)?;
    let _lock = lock_directory(&target).map_err(Error::io_at(&target))?;
    let earlier_merge = find(std::slice::from_ref(&target));
    parts.extend(read_merge_inputs(earlier_merge, &mut skipped));
    check_same_suite_run(&parts)?;
    let (planned, identity) = merged_plan(&parts);
    identity.write(&planned, &target)?;
    for part in &parts {
        match Record::read(&part.dir) {
            Ok(record) if record.fail_on_regression => Record::enable_failing(&target)?,
            Ok(_) => {}
            Err(why) => skipped.push(why),
        }
    }
    copy_missing_runs(&target, &parts)
        .and_then(|()| move_decisive_attempts_to_cell_dirs(&target))
        .map_err(Error::io_at(&target))?;
    if !skipped.is_empty() {
        // Record the errors, so that reading or merging the result again cannot yield a pass.
        let text = serde_json::to_vec_pretty(&BTreeSet::from_iter(skipped)).map_err(Error::from)?;
        write_whole(&target.join(SKIPPED), &text)?;
    }
    let night =
        Night::read(&target).ok_or_else(|| MergeError::NoNight(target.display().to_string()))?;
    Ok((target, night))
}

fn check_same_suite_run(parts: &[MergeInput]) -> Result<(), MergeError> {
    membership::check_same_suite_run(parts).map_err(|error| MergeError::Suites(error.to_string()))
}

/// Reads the suite runs to merge, skipping any whose name or suite name would escape the results
/// directory.
fn read_merge_inputs(dirs: Vec<PathBuf>, skipped: &mut Vec<String>) -> Vec<MergeInput> {
    let mut parts = Vec::new();
    for dir in dirs {
        match Night::read(&dir) {
            Some(mut night) if is_night(&night.name) && is_suite(&night.planned.suite) => {
                skipped.append(&mut night.skipped);
                parts.push(MergeInput {
                    identity: Identity::read(&dir),
                    dir,
                    night,
                });
            }
            _ => skipped.push(format!("{}: not a suite run", dir.display())),
        }
    }
    parts
}

/// Creates the merged directory, and locks out other merges until the returned file is closed.
fn lock_directory(target: &Path) -> io::Result<fs::File> {
    fs::create_dir_all(target)?;
    let file = fs::File::options()
        .create(true)
        .append(true)
        .open(target.join(".lock"))?;
    // A file system without locks can still do one merge at a time.
    if let Err(error) = file.lock() {
        let _ = writeln!(
            io::stderr(),
            "warning: cannot lock {}: {error}; run only one merge into it at a time",
            crate::printable(&target.display().to_string())
        );
    }
    Ok(file)
}

fn merged_plan(parts: &[MergeInput]) -> (SuitePlan, Identity) {
    let plans = || parts.iter().map(|part| &part.night.planned);
    let mut seen = BTreeSet::new();
    let cells = plans().flat_map(|planned| &planned.cells);
    let planned = SuitePlan {
        shard: None,
        deadline: plans().filter_map(|planned| planned.deadline).max(),
        cells: cells.filter(|cell| seen.insert(*cell)).cloned().collect(),
        ..parts[0].night.planned.clone()
    };
    let repeats = parts.iter().map(|part| part.identity.repeat);
    let identity = Identity {
        repeat: repeats.max().unwrap_or(0),
        partial: parts.iter().all(|part| part.identity.partial),
        merged: true,
        ..parts[0].identity.clone()
    };
    (planned, identity)
}

/// Copies the runs that the target lacks. Each run appears atomically.
fn copy_missing_runs(target: &Path, parts: &[MergeInput]) -> io::Result<()> {
    let present = Night::read(target)
        .into_iter()
        .flat_map(|night| night.runs.into_iter().chain(night.attempts));
    let mut present: BTreeSet<_> = present
        .map(|run| (run.result.cell, run.result.id))
        .collect();
    for part in parts {
        for run in part.night.runs.iter().chain(&part.night.attempts) {
            if present.insert((run.result.cell.clone(), run.result.id.clone())) {
                let staged = target.with_file_name(format!(".merge-{}", short_id()));
                link_or_copy_tree(&part.dir.join(&run.dir), &staged)
                    .and_then(|()| move_to_free_attempt_dir(&staged, target, &run.result.cell))
                    .inspect_err(|_| drop(fs::remove_dir_all(&staged)))?;
            }
        }
    }
    Ok(())
}

/// Moves the run that determines each cell's outcome to `<cell>/`, swapping it with the run stored
/// there.
fn move_decisive_attempts_to_cell_dirs(target: &Path) -> io::Result<()> {
    let runs = Night::read(target).into_iter().flat_map(|night| night.runs);
    for run in runs.filter(|run| run.dir != run.result.cell) {
        let (first, attempt) = (target.join(&run.result.cell), target.join(&run.dir));
        if first.join(records::night::RESULT).exists() {
            let parked = move_to_free_attempt_dir(&first, target, &run.result.cell)?;
            fs::rename(&attempt, &first)?;
            fs::rename(parked, attempt)?;
        }
    }
    Ok(())
}

fn move_to_free_attempt_dir(run: &Path, target: &Path, cell: &str) -> io::Result<PathBuf> {
    let mut attempt = 1;
    while target.join(place(cell, attempt)).exists() {
        attempt += 1;
    }
    let free = target.join(place(cell, attempt));
    fs::create_dir_all(free.parent().unwrap_or(target))?;
    fs::rename(run, &free)?;
    Ok(free)
}

/// Copies directories and regular files, as hard links where possible.
fn link_or_copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    records::inventory::copy_tree_with(from, to, |from, to| {
        fs::hard_link(from, to).or_else(|_| fs::copy(from, to).map(drop))
    })
}
