//! The directory of a published report. Only files that schism wrote are replaced or deleted.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::layout::{ABOUT, COMPRESSED_HISTORY, DETAILS, EVIDENCE, PAGES, RUNS, SUMS, history_of};
use super::manifest::{MANIFEST, Manifest};
use super::pending::{PENDING, Pending};
use super::replay;
use super::report::{PublishedRun, Report};
use records::night::RESULT;
use records::result::PLAN;
use records::result::RunResult;
use records::results::{Error, digest, digest_of, read_result, write_whole};

/// Whether a `publish` was killed while it wrote this report.
pub fn is_unfinished(report: &Path) -> bool {
    report.join(PENDING).is_file()
}

/// The files that an earlier `publish` wrote and that are unchanged, also if it was killed.
fn unmodified_generated_files(report: &Path) -> BTreeSet<String> {
    let is_ours = |page: &&str| {
        fs::read_to_string(report.join(page)).is_ok_and(|text| text.contains("schism verify"))
    };
    let mut files = compare_with_list(report, PENDING).unwrap_or_default();
    if PAGES.iter().any(is_ours) || matches!(Manifest::read(report), Ok(Some(_))) {
        files.extend(compare_sums(report).unwrap_or_default());
        files.push((SUMS.to_owned(), FileStatus::Same));
    }
    let same = files
        .into_iter()
        .filter(|(_, status)| *status == FileStatus::Same);
    same.map(|(name, _)| name).collect()
}

/// Records that `publish` owns these unchanged files, and the new ones with these digests.
fn begin_writing<'a>(
    report: &'a Path,
    own: &BTreeSet<String>,
    new: impl Iterator<Item = (String, String)>,
) -> Result<Pending<'a>, Error> {
    let old = own
        .iter()
        .filter_map(|name| Some((name.clone(), digest(&report.join(name)).ok()?)));
    let sums = old
        .chain(new)
        .map(|(name, digest)| format!("{digest}  {name}\n"));
    Pending::begin(report, &String::from_iter(sums))
}

/// A file that publishing these runs would replace, but that schism did not write or that was edited.
pub fn foreign_file(report: &Path, runs: &[PublishedRun]) -> Option<PathBuf> {
    let mut own = unmodified_generated_files(report);
    // An earlier release wrote no manifest, and listed the user's files with its own.
    if Manifest::read(report).is_err() {
        own.remove(MANIFEST);
    }
    let of_runs = runs
        .iter()
        .flat_map(|kept| [RESULT, PLAN].map(|file| format!("{RUNS}/{}/{file}", kept.run.id)));
    let names = PAGES
        .into_iter()
        .chain([MANIFEST, SUMS])
        .map(str::to_owned)
        .chain(of_runs);
    names
        .filter(|name| !own.contains(name))
        .map(|name| report.join(name))
        .find(|path| path.symlink_metadata().is_ok())
}

impl Report {
    /// Writes the report into `dir`, with the `archive` of the directory `evidence`, and removes
    /// what remains of an earlier report. If that would replace a file that schism did not write,
    /// or that was edited, returns its path and writes nothing.
    ///
    /// # Errors
    /// If a file cannot be written or removed.
    pub fn write_with_archive(
        &self,
        dir: &Path,
        evidence: &Path,
        archive: &[u8],
    ) -> Result<Option<PathBuf>, Error> {
        let pages = self.pages_and_manifest(evidence)?;
        let files = pages.iter().map(|(name, text)| (&**name, text.as_bytes()));
        let files = Vec::from_iter([(EVIDENCE, archive)].into_iter().chain(files));
        let own = unmodified_generated_files(dir);
        let mut others = files
            .iter()
            .filter(|(name, _)| !own.contains(*name))
            .map(|(name, _)| dir.join(name));
        if let Some(foreign) =
            foreign_file(dir, &[]).or_else(|| others.find(|path| path.symlink_metadata().is_ok()))
        {
            return Ok(Some(foreign));
        }
        let digests = files
            .iter()
            .map(|(name, content)| ((*name).to_owned(), digest_of(content)));
        let pending = begin_writing(dir, &own, digests)?;
        let details = dir.join(DETAILS);
        fs::create_dir_all(&details).map_err(Error::io_at(&details))?;
        for (name, content) in &files {
            pending.write(name, content)?;
        }
        if own.iter().any(|name| Path::new(name).starts_with(RUNS)) {
            forget_others(dir, &[])?;
            replay::Definitions::default().write(dir)?;
            // A directory stays if a user has added a file.
            let _ = [RUNS, replay::SYSTEMS].map(|name| fs::remove_dir(dir.join(name)));
        }
        let mut names = Vec::from_iter(files.iter().map(|(name, _)| (*name).to_owned()));
        for stale in own
            .iter()
            .filter(|name| Path::new(name).starts_with(DETAILS) && !names.contains(name))
        {
            fs::remove_file(dir.join(stale)).map_err(Error::io_at(&details))?;
        }
        names.extend(dir.join(ABOUT).is_file().then(|| ABOUT.to_owned()));
        pending.write(SUMS, sums_of(dir, names)?.as_bytes())?;
        pending.finish().map(|()| None)
    }
}

/// Copies the files below `staged` into `report`, lists their digests, and removes what remains of an
/// earlier report. If that would replace a file that schism did not write, or that was edited, returns
/// its path and writes nothing.
///
/// # Errors
/// If a file cannot be read, written or removed.
pub fn replace_files(report: &Path, staged: &Path) -> Result<Option<PathBuf>, Error> {
    let mut names = Vec::new();
    collect_files(staged, &mut names)?;
    let sums = sums_of(staged, names)?;
    let path = staged.join(SUMS);
    fs::write(&path, sums).map_err(Error::io_at(&path))?;
    write_files(report, staged)
}

/// Like [`replace_files`], but adds no list of digests.
///
/// # Errors
/// If a file cannot be read, written or removed.
pub fn write_files(report: &Path, staged: &Path) -> Result<Option<PathBuf>, Error> {
    let mut names = Vec::new();
    collect_files(staged, &mut names)?;
    // The digests come last, because they mark a complete report.
    names.extend(staged.join(SUMS).exists().then(|| SUMS.to_owned()));
    let mut own = unmodified_generated_files(report);
    own.remove(ABOUT);
    let written = Vec::from_iter(names.iter().filter(|name| *name != ABOUT));
    let foreign = written
        .iter()
        .map(|name| name.as_str())
        .filter(|name| !own.contains(*name))
        .map(|name| report.join(name))
        .find(|path| path.symlink_metadata().is_ok());
    if foreign.is_some() {
        return Ok(foreign);
    }
    let digests = written
        .iter()
        .filter_map(|&name| Some((name.clone(), digest(&staged.join(name)).ok()?)));
    let pending = begin_writing(report, &own, digests)?;
    for name in &written {
        let [source, path] = [staged, report].map(|dir| dir.join(name));
        pending.write(name, &fs::read(&source).map_err(Error::io_at(&source))?)?;
        // A plan may run a script of its system.
        let mode = source.metadata().map(|file| file.permissions());
        mode.and_then(|mode| fs::set_permissions(&path, mode))
            .map_err(Error::io_at(&path))?;
    }
    // Only files that are found without following a link are below the report.
    let mut present = Vec::new();
    collect_files(report, &mut present)?;
    for stale in present
        .iter()
        .filter(|name| own.contains(*name) && !names.contains(name))
    {
        let path = report.join(stale);
        fs::remove_file(&path).map_err(Error::io_at(&path))?;
        // A directory stays if it has another file.
        let parents = path.ancestors().skip(1).take_while(|dir| *dir != report);
        parents.for_each(|dir| drop(fs::remove_dir(dir)));
    }
    pending.finish().map(|()| None)
}

/// Removes the previously published runs that are not in `runs`.
///
/// # Errors
/// If a file cannot be removed.
pub fn forget_others(report: &Path, runs: &[PublishedRun]) -> Result<(), Error> {
    let own = unmodified_generated_files(report);
    for dir in kept(report) {
        let Ok(Some(run)) = read_result(&dir) else {
            continue;
        };
        let is_own = |file| own.contains(&format!("{RUNS}/{}/{file}", run.id));
        if !dir.ends_with(&run.id)
            || !is_own(RESULT)
            || runs.iter().any(|kept| kept.run.id == run.id)
        {
            continue;
        }
        // A history may have been recompressed since.
        for file in [COMPRESSED_HISTORY, PLAN, RESULT]
            .into_iter()
            .filter(|&file| file == COMPRESSED_HISTORY || is_own(file))
        {
            let path = dir.join(file);
            if path.exists() {
                fs::remove_file(&path).map_err(Error::io_at(&path))?;
            }
        }
        // The directory stays if a user has added a file.
        let _ = fs::remove_dir(&dir);
    }
    Ok(())
}

/// Copies a run into a report's directory. The history is included only if its compressed size is
/// at most `bytes_max`.
///
/// # Errors
/// If a file cannot be read or written.
pub fn keep(from: &Path, run: &RunResult, report: &Path, bytes_max: u64) -> Result<(), Error> {
    let dir = report.join(RUNS).join(&run.id);
    fs::create_dir_all(&dir).map_err(Error::io_at(&dir))?;
    // The command line contains private paths of the host.
    let run = RunResult {
        argv: Vec::new(),
        ..run.clone()
    };
    write_whole(&dir.join(RESULT), &serde_json::to_vec(&run)?)?;
    write_whole(
        &dir.join(PLAN),
        replay::make_paths_relative_to_run(&run.plan).as_bytes(),
    )?;
    let Some(history) = history_of(from) else {
        return Ok(());
    };
    let text = history::read_unpacked(&history).map_err(Error::io_at(&history))?;
    let packed = dir.join(COMPRESSED_HISTORY);
    // Keep an existing copy, which may be compressed better.
    if !history::read_unpacked(&packed).is_ok_and(|kept| kept == text) {
        write_whole(&packed, &history::pack(&text))?;
    }
    let size = fs::metadata(&packed).map_err(Error::io_at(&packed))?.len();
    if size > bytes_max {
        fs::remove_file(&packed).map_err(Error::io_at(&packed))?;
    }
    Ok(())
}

fn sums_of(report: &Path, mut files: Vec<String>) -> Result<String, Error> {
    files.sort();
    let mut sums = String::new();
    for name in files {
        let path = report.join(&name);
        let digest = digest(&path).map_err(Error::io_at(&path))?;
        sums.push_str(&format!("{digest}  {name}\n"));
    }
    Ok(sums)
}

/// Collects the regular files below a directory, except its digests.
pub(super) fn collect_files(report: &Path, files: &mut Vec<String>) -> Result<(), Error> {
    for name in records::inventory::files_below(report).map_err(Error::io_at(report))? {
        let is_regular = fs::symlink_metadata(report.join(&name)).is_ok_and(|file| file.is_file());
        if is_regular && name != Path::new(SUMS) {
            files.push(name.to_string_lossy().into_owned());
        }
    }
    Ok(())
}

/// The result of comparing a file with its recorded digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileStatus {
    /// The file matches its digest.
    Same,
    /// The file does not match its digest.
    Changed,
    /// The file is missing or unreadable.
    Gone,
}

/// Compares the files of a report with their digests. Paths outside the report are ignored.
///
/// # Errors
/// If `SHA256SUMS` cannot be read.
pub fn compare_sums(report: &Path) -> Result<Vec<(String, FileStatus)>, Error> {
    compare_with_list(report, SUMS)
}

fn compare_with_list(report: &Path, list: &str) -> Result<Vec<(String, FileStatus)>, Error> {
    let path = report.join(list);
    let sums = fs::read_to_string(&path).map_err(Error::io_at(&path))?;
    let lines = sums.lines().filter_map(|line| line.split_once("  "));
    let is_here = |name: &str| !name.split('/').any(|part| part == "..") && !name.starts_with('/');
    let files = lines.filter(|(_, name)| is_here(name)).map(|(sum, name)| {
        let status = match digest(&report.join(name)) {
            Ok(digest) if digest == sum => FileStatus::Same,
            Ok(_) => FileStatus::Changed,
            Err(_) => FileStatus::Gone,
        };
        (name.to_owned(), status)
    });
    Ok(files.collect())
}

/// The directories of the runs in a published report.
pub fn kept(report: &Path) -> Vec<PathBuf> {
    let runs = report.join(RUNS);
    let names = records::night::folders(&runs).into_iter();
    names
        .map(|name| runs.join(name))
        .filter(|dir| dir.join(RESULT).exists())
        .collect()
}
