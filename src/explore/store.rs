//! The directory of a search.
//!
//! ```text
//! results/explore-<system>/search-<UTC time>-<id>/
//!     search.json      the settings and the findings; replaced after every step
//!     trials.jsonl     one line for each trial
//!     runs/<name>/     the runs that are kept as evidence
//!     index.html, summary.md, findings.toml
//! ```

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use report::night::folders;
use report::results::write_whole;

use super::record::{SCHEMA, Search, Trial};
use super::runner::SCRATCH;
use crate::{cleanup, output};

pub const SEARCH: &str = "search.json";
const TRIALS: &str = "trials.jsonl";
/// The maximum directory depth at which searches are found.
const DEPTH_MAX: usize = 6;

/// A search's directory, locked against other processes.
pub struct Store {
    pub dir: PathBuf,
    trials: File,
}

/// Why a search cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("{}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
    #[error("{}: {}", .0.display(), .1)]
    Malformed(PathBuf, serde_json::Error),
    #[error("{}: another process is running this search", .0.display())]
    Locked(PathBuf),
    #[error("{}: invalid system name", .0.display())]
    SystemName(PathBuf),
    #[error("{}: written by a newer schism; upgrade", .0.display())]
    NewerSchema(PathBuf),
    #[error(transparent)]
    Serialize(serde_json::Error),
    #[error(transparent)]
    Write(report::results::Error),
}

fn error_at(path: &Path) -> impl Fn(io::Error) -> StoreError {
    move |error| StoreError::Io(path.to_owned(), error)
}

/// The directory that holds the searches of a system.
pub fn searches_dir(results: &Path, system: &str) -> PathBuf {
    results.join(format!("explore-{system}"))
}

impl Store {
    /// Creates the directory of a new search, with the trials that it has.
    pub fn create(results: &Path, search: &Search) -> Result<Store, StoreError> {
        let stamp = search.started.format("%Y%m%dT%H%M%SZ");
        let name = format!("search-{stamp}-{}", search.id);
        let dir = searches_dir(results, &search.settings.system).join(name);
        Store::create_in(&dir, search)
    }

    /// Stores a search in a directory that has none.
    pub fn create_in(dir: &Path, search: &Search) -> Result<Store, StoreError> {
        fs::create_dir_all(dir).map_err(error_at(dir))?;
        let mut store = Store::open(dir)?;
        for trial in &search.trials {
            store.append(trial)?;
        }
        store.save(search)?;
        Ok(store)
    }

    /// Opens a directory to continue its search, and removes what a killed session left unfinished.
    pub fn open(dir: &Path) -> Result<Store, StoreError> {
        let dir = fs::canonicalize(dir).map_err(error_at(dir))?;
        let path = dir.join(TRIALS);
        let trials = OpenOptions::new().append(true).create(true).open(&path);
        let trials = trials.map_err(error_at(&path))?;
        if matches!(trials.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(StoreError::Locked(dir));
        }
        let text = fs::read(&path).map_err(error_at(&path))?;
        let complete = trials.set_len(complete_lines(&text).len() as u64);
        complete.map_err(error_at(&path))?;
        let store = Store { dir, trials };
        store.remove_scratch();
        Ok(store)
    }

    pub fn remove_scratch(&self) {
        cleanup::remove_dir(&self.dir.join(SCRATCH)).unwrap_or_else(output::warning);
    }

    pub(super) fn append(&mut self, trial: &Trial) -> Result<(), StoreError> {
        let line = serde_json::to_string(trial).map_err(StoreError::Serialize)? + "\n";
        let written = self.trials.write_all(line.as_bytes());
        written.map_err(error_at(&self.dir.join(TRIALS)))
    }

    pub(super) fn save(&self, search: &Search) -> Result<(), StoreError> {
        let text = serde_json::to_string_pretty(search).map_err(StoreError::Serialize)? + "\n";
        write_whole(&self.dir.join(SEARCH), text.as_bytes()).map_err(StoreError::Write)
    }
}

/// The text without a last line that is only partly written.
fn complete_lines(text: &[u8]) -> &[u8] {
    let end = text.iter().rposition(|&byte| byte == b'\n');
    &text[..end.map_or(0, |at| at + 1)]
}

/// Reads the settings and findings of a search, without its trials.
pub fn read_head(dir: &Path) -> Result<Search, StoreError> {
    let path = dir.join(SEARCH);
    let text = fs::read(&path).map_err(error_at(&path))?;

    let search: Search = serde_json::from_slice(&text)
        .map_err(|error| StoreError::Malformed(path.clone(), error))?;
    match search.schema {
        ..=SCHEMA if report::results::is_suite(&search.settings.system) => Ok(search),
        ..=SCHEMA => Err(StoreError::SystemName(path)),
        _ => Err(StoreError::NewerSchema(path)),
    }
}

/// Reads a search with its trials.
pub fn read(dir: &Path) -> Result<Search, StoreError> {
    let mut search = read_head(dir)?;
    let path = dir.join(TRIALS);
    let text = fs::read(&path).map_err(error_at(&path))?;
    for trial in serde_json::Deserializer::from_slice(complete_lines(&text)).into_iter() {
        let mut trial: Trial = trial.map_err(|error| StoreError::Malformed(path.clone(), error))?;
        if let Some(known) = &search.known {
            trial.apply_known(known);
        }
        search.trials.push(trial.clone());
        // A session may have been killed between writing a trial and its finding.
        let mut findings = search.findings.iter();
        if !findings.any(|finding| finding.trials.contains(&trial.number)) {
            search.assign_violations(&trial);
        }
    }
    Ok(search)
}

/// The directories of the searches in and below these directories.
pub fn find(dirs: &[PathBuf]) -> Vec<PathBuf> {
    fn collect(dir: &Path, depth: usize, found: &mut Vec<PathBuf>) {
        if dir.join(SEARCH).is_file() || dir.join(TRIALS).is_file() {
            found.push(dir.to_owned());
        } else if depth > 0 {
            for name in folders(dir) {
                collect(&dir.join(name), depth - 1, found);
            }
        }
    }
    let mut found = Vec::new();
    for dir in dirs {
        collect(dir, DEPTH_MAX, &mut found);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explore::findings::tests::add_trial;

    #[test]
    fn a_killed_search_is_read_with_every_complete_trial_and_its_violation() {
        let results = tempfile::tempdir().unwrap();
        let mut search = Search::default();
        search.settings.system = "db".to_owned();
        let mut store = Store::create(results.path(), &search).unwrap();
        assert!(Store::open(&store.dir).is_err(), "it is locked");
        add_trial(&mut search, &["kill"], &["gap/a"]);
        store.append(&search.trials[0]).unwrap();
        store.trials.write_all(b"{\"number\":2,").unwrap();
        let dir = store.dir.clone();
        drop(store);
        assert_eq!(read(&dir).unwrap().new_findings().count(), 1);
        add_trial(&mut search, &[], &[]);
        let mut store = Store::open(&dir).unwrap();
        store.append(&search.trials[1]).unwrap();
        assert_eq!(read(&dir).unwrap().trials.len(), 2);
    }
}
