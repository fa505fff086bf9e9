//! The directories in which strategies keep their records: `results/<command>-<system>/<noun>-<UTC time>-<id>/`.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use chrono::{DateTime, Utc};
use history::History;
use records::night::{Shard, find_dirs};
use records::results::{is_suite, write_whole};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const LOCK: &str = ".lock";

/// What resuming and merging need to know of a suite run, a search or a sweep.
#[derive(Debug, Clone, Default)]
pub struct Head {
    pub id: String,
    /// The name of the system or suite.
    pub subject: String,
    /// The options that select or fix something, as they were given.
    pub options: Vec<String>,
    /// Changes whenever the tested files or versions do.
    pub inputs: String,
    pub run_id: Option<String>,
    pub shard: Option<Shard>,
    pub started: DateTime<Utc>,
    pub spent_ms: u64,
    pub is_complete: bool,
    pub is_merged: bool,
}

/// The options of a record as readers see them.
pub fn shown_options(options: &[String]) -> String {
    let shown = options.iter().map(|option| {
        let option = params::encrypted::masked(option);
        match option.split_once('=') {
            Some((name, value)) if value.contains(' ') && !name.contains(' ') => {
                format!("{name}={}", params::shell::quote(value))
            }
            _ => option.into_owned(),
        }
    });
    Vec::from_iter(shown).join(" ")
}

/// The state of a strategy, stored as JSON with a field `schema`.
pub trait Record: Serialize + DeserializeOwned {
    const COMMAND: &str;
    const NOUN: &str;
    /// The record's own file, and any other by which its directory is recognized.
    const FILES: &[&str];
    const SCHEMA: u32;

    fn head(&self) -> Head;

    /// Checks a record that was read from `dir`, and adds what is stored beside it.
    fn complete(&mut self, dir: &Path) -> anyhow::Result<()>;
}

/// The directory that holds all records of this kind and system.
pub fn parent<R: Record>(results: &Path, record: &R) -> PathBuf {
    results.join(format!("{}-{}", R::COMMAND, record.head().subject))
}

/// Stores a record in a new directory, and returns its absolute path.
pub fn create<R: Record>(results: &Path, record: &R) -> anyhow::Result<PathBuf> {
    let Head { id, started, .. } = record.head();
    let parent = parent(results, record);
    let dir = parent.join(format!(
        "{}-{}-{id}",
        R::NOUN,
        started.format("%Y%m%dT%H%M%SZ")
    ));
    let created = fs::create_dir_all(parent).and_then(|()| fs::create_dir(&dir));
    created.context(dir.display().to_string())?;
    save(&dir, record)?;
    Ok(fs::canonicalize(dir)?)
}

pub fn save<R: Record>(dir: &Path, record: &R) -> anyhow::Result<()> {
    let text = serde_json::to_string_pretty(record)? + "\n";
    Ok(write_whole(&dir.join(R::FILES[0]), text.as_bytes())?)
}

/// Reads a record. No name in its head leads out of its directory.
pub fn read<R: Record>(dir: &Path) -> anyhow::Result<R> {
    let mut record: R = read_own_file(dir)?;
    record.complete(dir)?;
    Ok(record)
}

/// Reads a record without what is stored beside it.
pub fn read_own_file<R: Record>(dir: &Path) -> anyhow::Result<R> {
    #[derive(Deserialize)]
    struct Versioned {
        schema: u32,
    }
    let path = dir.join(R::FILES[0]);
    let read = || {
        let text = fs::read(&path)?;
        let Versioned { schema } = serde_json::from_slice(&text)?;
        ensure!(schema <= R::SCHEMA, "written by a newer schism; upgrade");
        let record: R = serde_json::from_slice(&text)?;
        let Head { id, subject, .. } = record.head();
        ensure!(is_suite(&subject), "invalid system name `{subject}`");
        ensure!(id.chars().all(char::is_alphanumeric), "invalid id `{id}`");
        Ok(record)
    };
    read().context(path.display().to_string())
}

/// The directories with such a record in and below these directories.
pub fn find<R: Record>(dirs: &[PathBuf]) -> Vec<PathBuf> {
    find_dirs(dirs, &|dir| {
        R::FILES.iter().any(|name| dir.join(name).is_file())
    })
}

/// Keeps other processes from resuming in this directory until the returned file is closed.
pub fn lock(dir: &Path) -> anyhow::Result<File> {
    let path = dir.join(LOCK);
    let file = File::options().create(true).append(true).open(&path);
    let file = file.context(path.display().to_string())?;
    // `is_locked` in another process holds a shared lock for a moment.
    while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
        ensure!(
            !is_locked(dir),
            "{}: another process is still running it",
            dir.display()
        );
    }
    Ok(file)
}

/// Whether a process is running in this directory.
pub fn is_locked(dir: &Path) -> bool {
    let path = dir.join(LOCK);
    let is_held = |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    path.is_file() && File::open(path).is_ok_and(is_held)
}

pub fn read_history(run: &Path) -> Option<History> {
    Some(history::read_path(&run.join("history.jsonl")).ok()?.history)
}

/// Copies the directories and regular files below `from`, if it exists. Links are not followed.
pub fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(from).is_ok_and(|found| found.is_dir()) {
        return Ok(());
    }
    records::inventory::copy_tree_with(from, to, |from, to| fs::copy(from, to).map(drop))
}
