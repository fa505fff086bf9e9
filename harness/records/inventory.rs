//! Records the files of a run, to distinguish them from files that a user added later.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use walkdir::WalkDir;

use crate::night::{ATTEMPTS, Night, RESULT, folders, read_file};
use crate::results::{Error, write_whole};

/// A JSON list of the paths that a run wrote, relative to its directory.
const INVENTORY: &str = "files.json";
const SUITE_RUN_FILES: &str =
    "night.json summary.json summary.md index.html junit.xml metrics.prom regressions.json .lock";
const RUN_FILES: &str = "result.json plan.toml smallest.toml history.jsonl history.jsonl.zst faults.jsonl \
    full-history.jsonl full-history.jsonl.zst report.html report.md system.path files.json not-yet-masked.txt";
/// The tolerance for modification times, which differ slightly after a run is copied.
const COPY_SLACK: Duration = Duration::from_secs(2);

/// Records the files in the directory of a run that has ended.
///
/// # Errors
/// If the directory cannot be listed or the record cannot be written.
pub fn record(run: &Path) -> Result<(), Error> {
    let files = files_below(run).map_err(Error::io_at(run))?;
    let names: BTreeSet<_> = files.iter().map(|file| file.to_string_lossy()).collect();
    write_whole(&run.join(INVENTORY), &serde_json::to_vec(&names)?)
}

/// The files in a run's directory that the run wrote, as sorted relative paths.
pub fn generated_files(run: &Path) -> io::Result<Vec<PathBuf>> {
    let own = GeneratedRunFiles::read_inventory(run.to_owned());
    let mut files = files_below(run)?;
    files.retain(|file| own.contains(file));
    Ok(files)
}

/// The directories in which the runs of a suite run may be, relative to it.
pub fn planned_runs(dir: &Path, night: &Night) -> BTreeSet<PathBuf> {
    let attempts = folders(&dir.join(ATTEMPTS)).into_iter();
    let attempts = attempts.map(|number| Path::new(ATTEMPTS).join(number));
    let roots = attempts.chain([PathBuf::new()]);
    roots
        .flat_map(|root| night.planned.cells.iter().map(move |cell| root.join(cell)))
        .collect()
}

/// The directories of a search or a sweep that list their files, relative to it.
pub fn recorded_runs(dir: &Path) -> BTreeSet<PathBuf> {
    let below = |root| {
        folders(&dir.join(root))
            .into_iter()
            .map(move |it| Path::new(root).join(it))
    };
    let all = below("").chain(below("runs"));
    all.filter(|it| dir.join(it).join(INVENTORY).is_file())
        .collect()
}

/// Whether every file below a directory is a summary, is part of the `record`, or was written by one of
/// the `runs`. False if one cannot be listed.
pub fn has_only_generated_files(dir: &Path, runs: &BTreeSet<PathBuf>, record: &[&str]) -> bool {
    let Ok(files) = files_below(dir) else {
        return false;
    };
    let mut current: Option<(&Path, GeneratedRunFiles)> = None;
    files.iter().all(|file| {
        let Some(run) = file
            .ancestors()
            .skip(1)
            .find(|parent| runs.contains(*parent))
        else {
            return is_listed_in(file, SUITE_RUN_FILES)
                || record.iter().any(|it| file == Path::new(it));
        };
        current.take_if(|(other, _)| *other != run);
        let (_, own) =
            current.get_or_insert_with(|| (run, GeneratedRunFiles::read_inventory(dir.join(run))));
        file.strip_prefix(run).is_ok_and(|file| own.contains(file))
    })
}

struct GeneratedRunFiles {
    dir: PathBuf,
    /// The recorded file list; `None` for a run that was killed or made by schism 0.1.
    recorded: Option<BTreeSet<PathBuf>>,
}

impl GeneratedRunFiles {
    fn read_inventory(dir: PathBuf) -> GeneratedRunFiles {
        let text = read_file(&dir.join(INVENTORY)).ok().flatten();
        let recorded = text.map(|text| serde_json::from_slice(&text).unwrap_or_default());
        GeneratedRunFiles { dir, recorded }
    }

    fn contains(&self, file: &Path) -> bool {
        is_listed_in(file, RUN_FILES)
            || match &self.recorded {
                Some(recorded) => recorded.contains(file),
                None => self.is_probably_generated(file),
            }
    }

    /// Guesses whether a run without a file list wrote this file: true for node logs and copied
    /// system definitions that are not newer than the run's end. Retained node data cannot be
    /// distinguished from a user's files.
    fn is_probably_generated(&self, file: &Path) -> bool {
        let is_expected = if file.starts_with("nodes") {
            file.extension().is_some_and(|extension| extension == "log")
        } else {
            let parents = file.ancestors().skip(1);
            parents
                .filter(|parent| *parent != Path::new(""))
                .any(|parent| self.dir.join(parent).join("system.toml").is_file())
        };
        let end = [RESULT, "history.jsonl"]
            .into_iter()
            .find_map(|name| self.modified_time(name.as_ref()));
        let times = self.modified_time(file).zip(end);
        is_expected && times.is_some_and(|(written, end)| written <= end + COPY_SLACK)
    }

    fn modified_time(&self, file: &Path) -> Option<SystemTime> {
        fs::symlink_metadata(self.dir.join(file))
            .ok()?
            .modified()
            .ok()
    }
}

fn is_listed_in(file: &Path, names: &str) -> bool {
    names.split_whitespace().any(|name| file == Path::new(name))
}

/// Lists all non-directories below a directory, as sorted relative paths. Links are not followed.
pub fn files_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in WalkDir::new(dir).min_depth(1) {
        let entry = entry?;
        if !entry.file_type().is_dir() {
            files.extend(entry.path().strip_prefix(dir).map(Path::to_owned));
        }
    }
    files.sort();
    Ok(files)
}

/// Copies the directories and regular files below `from`, each file with `copy`. Links are not followed.
pub fn copy_tree_with(
    from: &Path,
    to: &Path,
    copy: impl Fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    for entry in WalkDir::new(from) {
        let entry = entry?;
        let target = to.join(entry.path().strip_prefix(from).map_err(io::Error::other)?);
        if entry.depth() == 0 || entry.file_type().is_dir() {
            fs::create_dir_all(target)?;
        } else if entry.file_type().is_file() {
            copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::night::SuitePlan;

    #[test]
    fn user_files_are_detected_with_or_without_an_inventory() {
        for is_recorded in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            let create = |file: &str| {
                fs::create_dir_all(dir.join(file).parent().unwrap()).unwrap();
                fs::File::create(dir.join(file)).unwrap()
            };
            for run in ["a/b", "attempts/2/a/b"] {
                for file in ["nodes/n1/db.log", "db/system.toml", "db/client.py", RESULT] {
                    create(&format!("{run}/{file}"));
                }
                if is_recorded {
                    record(&dir.join(run)).unwrap();
                }
            }
            create("summary.json");
            let planned = SuitePlan::now("s", vec!["a/b".to_owned()], None);
            let night = Night::of(String::new(), planned, Vec::new(), Vec::new());
            assert!(has_only_generated_files(
                dir,
                &planned_runs(dir, &night),
                &[]
            ));
            let later = SystemTime::from(crate::results::wall_clock()) + 5 * COPY_SLACK;
            for file in [
                "notes.md",
                "a/notes.md",
                "a/report.md",
                "a/b/analysis/notes.md",
                "a/b/nodes/n1/capture.pcap",
                "a/b/nodes/n1/mine.log",
                "a/b/db/patched.py",
                "attempts/2/a/b/notes.md",
            ] {
                create(file).set_modified(later).unwrap();
                assert!(
                    !has_only_generated_files(dir, &planned_runs(dir, &night), &[]),
                    "{file}"
                );
                fs::remove_file(dir.join(file)).unwrap();
            }
        }
    }
}
