//! The directory of an isolated program, which its replicas share.
//!
//! The program sees its directory at the usual path, but writes to a scratch directory with copies of the
//! small entries. Overlays would need no copies, but two of them cannot share their changes or file locks.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context, Result, ensure};
use regex::Regex;

/// An entry is copied if it has no more than this, and read-only otherwise, like `node_modules`.
const ENTRY_BYTES_MAX: u64 = 10 << 20;
const ENTRY_FILES_MAX: u64 = 1000;
const COPIED_BYTES_MAX: u64 = 64 << 20;
/// The name of the directory of a suite run or an assessment.
static RUN_DIR: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\d{8}T\d{6}Z-[0-9a-z]{8}$").expect("a valid pattern"));

pub(super) struct Workspace {
    pub original: PathBuf,
    pub scratch: PathBuf,
    /// The entries of the original that were not copied.
    pub read_only: Vec<PathBuf>,
}

#[derive(Default)]
struct Size {
    bytes: u64,
    files: u64,
}

impl Workspace {
    /// Fills the scratch directory, unless another replica or an earlier start has.
    pub fn open(original: &Path, scratch: &Path) -> Result<Workspace> {
        let original = original.canonicalize().with_context(|| {
            format!("cannot find the program's directory {}", original.display())
        })?;
        ensure!(
            original.parent().is_some(),
            "the program's directory is /; change to the one that has its files"
        );
        let list = scratch.with_extension("json");
        let lock = File::create(scratch.with_extension("lock"))
            .with_context(|| format!("cannot write beside {}", scratch.display()))?;
        lock.lock()?;
        if !list.exists() {
            fs::create_dir_all(scratch)?;
            let mut filling = Filling {
                scratch: scratch.canonicalize()?,
                copied_bytes: 0,
                read_only: Vec::new(),
            };
            let filled = filling.fill(&original, scratch);
            filled.with_context(|| format!("cannot copy the files of {}", original.display()))?;
            // A name need not be UTF-8.
            let paths = Vec::from_iter(filling.read_only.iter().map(|path| path.as_os_str()));
            fs::write(&list, serde_json::to_vec(&paths)?)?;
        }
        let paths: Vec<OsString> = serde_json::from_slice(&fs::read(&list)?)?;
        Ok(Workspace {
            read_only: paths.into_iter().map(PathBuf::from).collect(),
            scratch: scratch.canonicalize()?,
            original,
        })
    }
}

/// The state of copying a directory.
struct Filling {
    /// The canonical scratch directory, which may be below the original.
    scratch: PathBuf,
    copied_bytes: u64,
    read_only: Vec<PathBuf>,
}

impl Filling {
    fn fill(&mut self, original: &Path, copy: &Path) -> io::Result<()> {
        fs::create_dir_all(copy)?;
        let mut names = Vec::new();
        for entry in original.read_dir()? {
            names.push(entry?.file_name());
        }
        names.sort();
        // Other runs change the results all the time, and have mounts in them.
        if names
            .iter()
            .any(|name| RUN_DIR.is_match(&name.to_string_lossy()))
        {
            return Ok(());
        }
        // The smallest entries come first, so that large ones cannot use up what may be copied.
        names.sort_by_cached_key(|name| {
            let (path, mut size) = (original.join(name), Size::default());
            let is_measured = name != "results" && !self.scratch.starts_with(&path);
            (is_measured && is_small(&path, &mut size)).then_some(size.bytes)
        });
        for name in names {
            let (from, to) = (original.join(&name), copy.join(&name));
            // A hidden entry may be a secret, which must not get into the results.
            let is_hidden = name.as_encoded_bytes().starts_with(b".");
            let mut size = Size::default();
            if from.is_symlink() {
                copy_entry(&from, &to)?;
            } else if from == self.scratch {
                continue;
            } else if self.scratch.starts_with(&from) || name == "results" && from.is_dir() {
                self.fill(&from, &to)?;
            } else if !is_hidden
                && is_small(&from, &mut size)
                && self.copied_bytes < COPIED_BYTES_MAX
            {
                copy_entry(&from, &to)?;
                self.copied_bytes += size.bytes;
            } else if from.is_dir() {
                // The replicas would race for the mount points.
                fs::create_dir_all(to)?;
                self.read_only.push(from);
            } else if from.is_file() {
                File::create(to)?;
                self.read_only.push(from);
            }
        }
        Ok(())
    }
}

/// Adds up the files at a path, and stops at the limits or at what cannot be read.
fn is_small(path: &Path, size: &mut Size) -> bool {
    let Ok(metadata) = path.symlink_metadata() else {
        return false;
    };
    size.files += 1;
    size.bytes += metadata.len();
    if size.files > ENTRY_FILES_MAX || size.bytes > ENTRY_BYTES_MAX {
        return false;
    }
    if !metadata.is_dir() {
        return !metadata.is_file() || File::open(path).is_ok();
    }
    let Ok(mut entries) = path.read_dir() else {
        return false;
    };
    entries.all(|entry| entry.is_ok_and(|entry| is_small(&entry.path(), size)))
}

/// Sockets, FIFOs and devices are left out, because they would lead to the host's processes.
fn copy_entry(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = from.symlink_metadata()?;
    if metadata.is_symlink() {
        symlink(from.read_link()?, to)?;
    } else if metadata.is_file() {
        fs::copy(from, to)?;
        // Otherwise a runtime would take its compiled files for outdated.
        File::open(to)?.set_modified(metadata.modified()?)?;
    } else if metadata.is_dir() {
        fs::create_dir_all(to)?;
        for entry in from.read_dir()? {
            let name = entry?.file_name();
            copy_entry(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_entries_are_copied_once_and_the_others_are_read_only() {
        let dir = tempfile::tempdir().unwrap();
        let original = dir.path().canonicalize().unwrap();
        fs::create_dir_all(original.join("data")).unwrap();
        let run = original.join("out/assessment-20270101T000000Z-abcdefgh");
        fs::create_dir_all(&run).unwrap();
        fs::write(original.join("data/state"), "old").unwrap();
        fs::write(original.join(".env"), "secret").unwrap();
        let large = File::create(original.join("large")).unwrap();
        large.set_len(2 * ENTRY_BYTES_MAX).unwrap();
        let scratch = run.join("scratch");
        let first = Workspace::open(&original, &scratch).unwrap();
        let expected = ["large", ".env"].map(|name| original.join(name));
        assert_eq!(first.read_only, expected);
        assert_eq!(scratch.join("out").read_dir().unwrap().count(), 0);
        assert_eq!(fs::read(scratch.join(".env")).unwrap(), b"");
        assert_eq!(fs::read(scratch.join("data/state")).unwrap(), b"old");
        fs::write(scratch.join("data/state"), "new").unwrap();
        let second = Workspace::open(&original, &scratch).unwrap();
        assert_eq!(second.read_only, expected);
        assert_eq!(fs::read(scratch.join("data/state")).unwrap(), b"new");
        assert_eq!(fs::read(original.join("data/state")).unwrap(), b"old");
    }
}
