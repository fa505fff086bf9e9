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
//! results/<suite>/latest                    a link to the newest whole run
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use chrono::{DateTime, Utc};
use sha2::{Digest, Sha256};

use crate::result::RunResult;

/// Why something could not be written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The system refused it.
    #[error("{}: {error}", .path.display())]
    Io {
        /// The file or the folder.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
    /// The result has no JSON, or the JSON is no result.
    #[error("JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// There is no XML for it.
    #[error("junit.xml: {0}")]
    Xml(#[from] quick_junit::SerializeError),
}

impl Error {
    pub(crate) fn of(path: &Path) -> impl Fn(io::Error) -> Error {
        move |error| Error::Io {
            path: path.to_owned(),
            error,
        }
    }
}

/// The wall clock, for people. The only place where it is read.
#[expect(
    clippy::disallowed_methods,
    reason = "this is the module that the rule points to"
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

/// The folder of reports that others rely on, beside those of the suites.
pub const PUBLISHED: &str = "published";

/// Whether the nights of a suite may lie in a folder of this name.
pub fn is_suite(name: &str) -> bool {
    let bad = |c: char| c.is_control() || matches!(c, '/' | '\\');
    !(name.is_empty() || name.contains(bad) || name.starts_with('.') || name == PUBLISHED)
}

/// `20261218T031500Z-3vc94ss6`: a folder of any other name is somebody else's.
pub fn is_night(name: &str) -> bool {
    let form = |(place, c): (usize, char)| match place {
        8 => c == 'T',
        15 => c == 'Z',
        16 => c == '-',
        0..16 => c.is_ascii_digit(),
        _ => c.is_ascii_alphanumeric(),
    };
    name.len() > 17 && name.chars().enumerate().all(form)
}

/// The folder of one call of `schism run`.
#[derive(Debug, Clone)]
pub struct Batch {
    /// Where it is.
    pub dir: PathBuf,
}

impl Batch {
    /// Makes the folder, and proves that it can be written to.
    ///
    /// # Errors
    /// The folder and what the system said.
    pub fn create(root: &Path, suite: &str) -> Result<Batch, Error> {
        let started = wall_clock();
        let stamp = started.format("%Y%m%dT%H%M%SZ");
        let dir = root.join(suite).join(format!("{stamp}-{}", short_id()));
        fs::create_dir_all(&dir).map_err(Error::of(&dir))?;
        let dir = fs::canonicalize(&dir).map_err(Error::of(&dir))?;
        let probe = dir.join(".probe");
        fs::write(&probe, b"schism").map_err(Error::of(&dir))?;
        fs::remove_file(&probe).map_err(Error::of(&dir))?;
        Ok(Batch { dir })
    }
}

/// The name of the link beside the nights of a suite.
pub const LATEST: &str = "latest";

/// Makes the link `latest` beside a night point to it, in one step.
///
/// # Errors
/// The link and what the system said.
pub fn link_latest(night: &Path) -> Result<(), Error> {
    let (Some(suite), Some(name)) = (night.parent(), night.file_name()) else {
        return Ok(());
    };
    let beside = suite.join(format!(".{LATEST}-{}", short_id()));
    let link = suite.join(LATEST);
    if link.exists() && !link.is_symlink() {
        return Err(Error::of(&link)(io::ErrorKind::AlreadyExists.into()));
    }
    std::os::unix::fs::symlink(name, &beside).map_err(Error::of(&link))?;
    fs::rename(&beside, &link).map_err(|error| {
        // Something else has that name; it stays.
        let _ = fs::remove_file(&beside);
        Error::of(&link)(error)
    })
}

/// SHA-256 of a file, in hexadecimal.
///
/// # Errors
/// What the system said.
pub fn digest(path: &Path) -> io::Result<String> {
    let mut hash = Sha256::new();
    io::copy(&mut fs::File::open(path)?, &mut hash)?;
    Ok(hexadecimal(&hash.finalize()))
}

/// The same of a text.
pub fn digest_of(text: &[u8]) -> String {
    hexadecimal(&Sha256::digest(text))
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Writes a file whole or not at all: beside it first, then renamed.
///
/// # Errors
/// The file and what the system said.
pub fn write_whole(path: &Path, content: &[u8]) -> Result<(), Error> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(format!(".{}.part", short_id()));
    let beside = PathBuf::from(beside);
    let written = fs::write(&beside, content).and_then(|()| fs::rename(&beside, path));
    written
        .inspect_err(|_| drop(fs::remove_file(&beside)))
        .map_err(Error::of(path))
}

/// Writes `result.json`.
///
/// # Errors
/// The file and what went wrong.
pub fn write_result(dir: &Path, result: &RunResult) -> Result<(), Error> {
    let path = dir.join("result.json");
    let mut text = serde_json::to_vec_pretty(result)?;
    text.push(b'\n');
    write_whole(&path, &text)
}

/// Reads the `result.json` of a run's folder; `None` if there is none, as where a history
/// is no run's.
///
/// # Errors
/// The file and what went wrong.
pub fn read_result(dir: &Path) -> Result<Option<RunResult>, Error> {
    let path = dir.join("result.json");
    match fs::read(&path) {
        Ok(text) => Ok(Some(RunResult::from_json(&text)?)),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(Error::of(&path)(error)),
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_written_whole_and_its_digest_is_known() {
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
    fn a_folder_that_cannot_be_made_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, b"").unwrap();
        let error = Batch::create(&file, "suite").unwrap_err().to_string();
        assert!(error.contains("file"), "{error}");
    }
}
