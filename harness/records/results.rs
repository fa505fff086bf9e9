//! The layout of the results directory, and functions to read and write its files.
//!
//! ```text
//! results/<suite>/<UTC time>-<id>/          one call of `schism run`
//!     <cell>/                               one run: result.json, plan.toml, history.jsonl,
//!                                           faults.jsonl, nodes/<node>/*.log, report.html, report.md,
//!                                           files.json (the list of these files)
//!     night.json                            the planned cells
//!     index.html, summary.md                human-readable summaries
//!     summary.json, junit.xml, metrics.prom machine-readable summaries
//! results/<suite>/latest                    a link to the newest complete run
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use chrono::{DateTime, Utc};
use sha2::{Digest, Sha256};

use crate::result::RunResult;

/// The file name of an uncompressed history.
pub const HISTORY: &str = "history.jsonl";
pub const COMPRESSED_HISTORY: &str = "history.jsonl.zst";

/// The path of a run's history, compressed or not.
pub fn history_of(run: &Path) -> Option<PathBuf> {
    let candidates = [COMPRESSED_HISTORY, HISTORY].map(|name| run.join(name));
    candidates.into_iter().find(|path| path.is_file())
}

/// An error in reading or writing results.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file system operation failed.
    #[error("{}: {error}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// JSON could not be serialized or parsed.
    #[error("JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// XML could not be serialized.
    #[error("junit.xml: {0}")]
    Xml(#[from] quick_junit::SerializeError),
}

impl Error {
    pub fn io_at(path: &Path) -> impl Fn(io::Error) -> Error {
        move |error| Error::Io {
            path: path.to_owned(),
            error,
        }
    }
}

/// The wall-clock time, for display. This is the only place that reads it.
#[expect(
    clippy::disallowed_methods,
    reason = "the one permitted use of the wall clock"
)]
pub fn wall_clock() -> DateTime<Utc> {
    DateTime::from(std::time::SystemTime::now())
}

/// A short random name: eight characters that are easy to type.
pub fn short_id() -> String {
    const LETTERS: &[u8] = b"0123456789abcdefghjkmnpqrstvwxyz";
    (0..8)
        .map(|_| char::from(LETTERS[rand::random_range(0..LETTERS.len())]))
        .collect()
}

/// The directory for published reports, beside the suites' directories.
pub const PUBLISHED: &str = "published";

/// Whether this name is valid for a suite's results directory.
pub fn is_suite(name: &str) -> bool {
    let bad = |c: char| c.is_control() || matches!(c, '/' | '\\');
    !(name.is_empty() || name.contains(bad) || name.starts_with('.') || name == PUBLISHED)
}

/// Whether this is the name of a suite run's directory, such as `20261218T031500Z-3vc94ss6`.
pub fn is_night(name: &str) -> bool {
    let form = |(index, c): (usize, char)| match index {
        8 => c == 'T',
        15 => c == 'Z',
        16 => c == '-',
        0..16 => c.is_ascii_digit(),
        _ => c.is_ascii_alphanumeric(),
    };
    name.len() > 17 && name.chars().enumerate().all(form)
}

/// The results directory of one invocation of `schism run`.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The absolute path.
    pub dir: PathBuf,
}

impl Batch {
    /// Creates the directory, and checks that it is writable.
    ///
    /// # Errors
    /// If the directory cannot be created or written to.
    pub fn create(root: &Path, suite: &str) -> Result<Batch, Error> {
        let started = wall_clock();
        let stamp = started.format("%Y%m%dT%H%M%SZ");
        let dir = root.join(suite).join(format!("{stamp}-{}", short_id()));
        fs::create_dir_all(&dir).map_err(Error::io_at(&dir))?;
        let dir = fs::canonicalize(&dir).map_err(Error::io_at(&dir))?;
        let probe = dir.join(".probe");
        fs::write(&probe, b"schism").map_err(Error::io_at(&dir))?;
        fs::remove_file(&probe).map_err(Error::io_at(&dir))?;
        Ok(Batch { dir })
    }
}

/// The name of the symlink to a suite's latest run.
pub const LATEST: &str = "latest";

/// Atomically points the suite's `latest` symlink at a suite run.
///
/// # Errors
/// If the link cannot be created, or `latest` exists and is not a symlink.
pub fn link_latest(night: &Path) -> Result<(), Error> {
    let (Some(suite), Some(name)) = (night.parent(), night.file_name()) else {
        return Ok(());
    };
    let temporary = suite.join(format!(".{LATEST}-{}", short_id()));
    let link = suite.join(LATEST);
    if link.exists() && !link.is_symlink() {
        return Err(Error::io_at(&link)(io::ErrorKind::AlreadyExists.into()));
    }
    std::os::unix::fs::symlink(name, &temporary).map_err(Error::io_at(&link))?;
    fs::rename(&temporary, &link).map_err(|error| {
        // Remove the temporary link, and leave the existing entry.
        let _ = fs::remove_file(&temporary);
        Error::io_at(&link)(error)
    })
}

/// SHA-256 of a file, in hexadecimal.
///
/// # Errors
/// If the file cannot be read.
pub fn digest(path: &Path) -> io::Result<String> {
    digest_of_stream(fs::File::open(path)?)
}

/// SHA-256 of the rest of a stream, in hexadecimal.
pub fn digest_of_stream(mut stream: impl io::Read) -> io::Result<String> {
    let mut hash = digest_io::IoWrapper(Sha256::new());
    io::copy(&mut stream, &mut hash)?;
    Ok(hex::encode(hash.0.finalize()))
}

/// SHA-256 of bytes, in hexadecimal.
pub fn digest_of(text: &[u8]) -> String {
    hex::encode(Sha256::digest(text))
}

/// Writes a file atomically, by renaming a temporary file.
///
/// # Errors
/// If the file cannot be written.
pub fn write_whole(path: &Path, content: &[u8]) -> Result<(), Error> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}.part", short_id()));
    let temporary = PathBuf::from(temporary);
    let written = fs::write(&temporary, content).and_then(|()| fs::rename(&temporary, path));
    written
        .inspect_err(|_| drop(fs::remove_file(&temporary)))
        .map_err(Error::io_at(path))
}

/// Writes `result.json`.
///
/// # Errors
/// If the file cannot be written.
pub fn write_result(dir: &Path, result: &RunResult) -> Result<(), Error> {
    let path = dir.join("result.json");
    let mut text = serde_json::to_vec_pretty(result)?;
    text.push(b'\n');
    write_whole(&path, &text)
}

/// Reads the `result.json` in a directory; `None` if there is none, as for an imported history.
///
/// # Errors
/// If the file is unreadable or malformed.
pub fn read_result(dir: &Path) -> Result<Option<RunResult>, Error> {
    let path = dir.join("result.json");
    match fs::read(&path) {
        Ok(text) => Ok(Some(RunResult::from_json(&text)?)),
        Err(error) if is_not_found(&error) => Ok(None),
        Err(error) => Err(Error::io_at(&path)(error)),
    }
}

/// Like [`read_result`], but measures the impact from the run's history if the result has none, as
/// that of an earlier release. Without a readable history, the impact stays unmeasured.
///
/// # Errors
/// The errors of [`read_result`].
pub fn read_measured_result(dir: &Path) -> Result<Option<RunResult>, Error> {
    let mut result = read_result(dir)?;
    if let Some(run) = &mut result {
        fill_impact(run, dir);
    }
    Ok(result)
}

/// Measures a missing impact from the history in the run's directory, and notes which faults were random.
pub fn fill_impact(run: &mut RunResult, dir: &Path) {
    // Results are untrusted input: a link may lead out of them, and a small file may unpack to any size.
    let options = history::Options {
        bytes_max: Some(1 << 30),
        ..history::Options::default()
    };
    if run.impact.is_none()
        && !run.faults.is_empty()
        && let Some(path) = history_of(dir).filter(|path| !path.is_symlink())
        && let Ok(read) = history::read_path_with(&path, &options)
    {
        run.impact = Some(checkers::impact::measure(&read.history));
        if let Some(ids) = read
            .history
            .header
            .params
            .get(policy::Obligations::RANDOM_FAULTS)
        {
            run.random_faults = serde_json::from_value(ids.clone()).unwrap_or_default();
        }
    }
}

fn is_not_found(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_atomic_write_leaves_one_file_with_the_right_digest() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        write_whole(&path, b"abc").unwrap();
        assert_eq!(
            digest(&path).unwrap(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn the_error_names_a_directory_that_cannot_be_created() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, b"").unwrap();
        let error = Batch::create(&file, "suite").unwrap_err().to_string();
        assert!(error.contains("file"), "{error}");
    }
}
