//! Tells a result from the directories around it. Read as a suite run, such a directory would look like a damaged one.

use std::path::{Path, PathBuf};

use anyhow::bail;
use records::night::{NIGHT, Night, RESULT, find_dirs, folders};
use records::results::{LATEST, is_night};

use crate::publish::CENSUS;
use crate::runner::progress::display_path;
use crate::strategies::kinds::Kind;
use support::output;

/// Whether it is the directory of a suite run, a search, a sweep or an assessment.
fn has_record(dir: &Path) -> bool {
    dir.join(NIGHT).is_file() || Kind::of(dir).is_some()
}

/// Whether it has the name that schism gave it in a results directory, which a published report has not.
fn has_own_name(dir: &Path) -> bool {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    is_night(&name) || Kind::is_own_name(&name)
}

/// The result that serves best as an example in a hint.
fn example(results: &[PathBuf]) -> Option<&PathBuf> {
    results.iter().max_by_key(|dir| has_own_name(dir))
}

/// The result that an argument means: the `latest` of a directory such as `results/first`, or else the path itself.
///
/// # Errors
/// If it is a directory above results, or a part of one that is not a run.
pub fn one_result(path: PathBuf) -> anyhow::Result<PathBuf> {
    let is_run_or_report = [RESULT, CENSUS, report::published::EVIDENCE]
        .iter()
        .any(|name| path.join(name).is_file());
    if !path.is_dir() || is_run_or_report || has_record(&path) {
        return Ok(path);
    }
    let latest = path.join(LATEST);
    if latest.is_symlink() && latest.is_dir() {
        return Ok(latest);
    }
    // The suite runs of the first releases have no record.
    if Night::read(&path).is_some_and(|night| night.skipped.is_empty()) {
        return Ok(path);
    }
    if let Some(result) = example(&find_dirs(std::slice::from_ref(&path), &has_record)) {
        bail!(
            "it is not a result, but contains some: name one, such as {}",
            result.display()
        );
    }
    let absolute = path.canonicalize()?;
    if let Some(whole) = absolute.ancestors().find(|dir| has_record(dir))
        && !find_dirs(std::slice::from_ref(&path), &|dir| {
            dir.join(RESULT).is_file()
        })
        .is_empty()
    {
        bail!(
            "it is only a part of {}: name that directory, or one of its runs",
            display_path(whole)
        );
    }
    Ok(path)
}

/// Warns if a command that needs the results directory got one inside it, where it would silently find nothing.
pub fn warn_unless_root(dir: &Path) {
    let is_series = folders(dir)
        .iter()
        .any(|name| has_own_name(Path::new(name)));
    if is_series || has_record(dir) {
        output::warning(format_args!(
            "{} has the results of only one suite or system: pass the directory that `--results` names, `results` by default",
            dir.display()
        ));
    }
}

/// A directory whose results have trends, if `dir` is instead one result or lies further above them.
pub fn series_meant_by(dir: &Path) -> Option<PathBuf> {
    let dir = dir.canonicalize().ok()?;
    let results = find_dirs(std::slice::from_ref(&dir), &has_record);
    if results.iter().any(|result| result.parent() == Some(&dir)) {
        return None;
    }
    Some(example(&results)?.parent()?.to_owned())
}
