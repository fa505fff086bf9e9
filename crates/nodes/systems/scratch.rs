//! Private temporary directories, which a later command removes if this one is killed.
//!
//! Each has a record that its process keeps locked. The kernel releases the lock however the process
//! ends, so a record that can be locked marks a directory that schism made and no longer uses.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// The start of each directory's name.
pub const PREFIX: &str = "schism-scratch-";
/// The subdirectory that callers get, so that they never meet the record.
pub const CONTENT: &str = "files";
const RECORD: &str = "made-by-schism";

/// A temporary directory that only this user can open. Dropping it removes it.
#[derive(Debug)]
pub struct Scratch {
    root: PathBuf,
    content: PathBuf,
    _record: File,
}

/// The place for large files. `/tmp` is often in memory, where a server's syncs would cost nothing.
fn temp_dir_on_disk() -> PathBuf {
    let chosen = std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty());
    chosen.map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

impl Scratch {
    /// Creates a directory for small files.
    ///
    /// # Errors
    /// If it cannot be created. The error names the place and a remedy.
    pub fn new() -> io::Result<Scratch> {
        Scratch::below(&std::env::temp_dir())
    }

    /// Creates a directory for the files of servers.
    ///
    /// # Errors
    /// The same as for [`Scratch::new`].
    pub fn on_disk() -> io::Result<Scratch> {
        Scratch::below(&temp_dir_on_disk())
    }

    fn below(parent: &Path) -> io::Result<Scratch> {
        let create = || {
            let root = tempfile::Builder::new()
                .prefix(PREFIX)
                .permissions(Permissions::from_mode(0o700))
                .tempdir_in(parent)?;
            // Another command must never find the record unlocked.
            let record = tempfile::NamedTempFile::new_in(&root)?;
            record.as_file().lock()?;
            let record = record.persist(root.path().join(RECORD))?;
            let content = root.path().join(CONTENT);
            fs::create_dir(&content)?;
            Ok(Scratch {
                root: root.keep(),
                content,
                _record: record,
            })
        };
        create().map_err(|error: io::Error| {
            let why = format!(
                "cannot create a temporary directory in {}: {}; set TMPDIR to another place",
                parent.display(),
                error.kind()
            );
            io::Error::new(error.kind(), why)
        })
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.content
    }

    /// Lets a service that runs as another user reach its files.
    ///
    /// # Errors
    /// If the permissions cannot be changed.
    pub fn admit_other_users(&self) -> io::Result<()> {
        fs::set_permissions(&self.root, Permissions::from_mode(0o711))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next command tries again, and reports a failure.
        let _ = remove(&self.root);
    }
}

/// The record goes last, so that an interrupted removal is continued.
fn remove(root: &Path) -> io::Result<()> {
    let content = root.join(CONTENT);
    if content.exists() {
        fs::remove_dir_all(content)?;
    }
    fs::remove_file(root.join(RECORD))?;
    fs::remove_dir(root)
}

/// Removes the directories that this user's killed commands left. Returns those that remain, with the reason.
pub fn remove_abandoned() -> Vec<(PathBuf, io::Error)> {
    let mut parents = vec![std::env::temp_dir(), temp_dir_on_disk()];
    parents.dedup();
    let failures = parents
        .iter()
        .flat_map(|parent| remove_abandoned_below(parent));
    failures.collect()
}

fn remove_abandoned_below(parent: &Path) -> Vec<(PathBuf, io::Error)> {
    let user = rustix::process::geteuid().as_raw();
    let mut failures = Vec::new();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        // `DirEntry::metadata` does not follow a link, which another user could have made.
        let is_own = entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry
                .metadata()
                .is_ok_and(|dir| dir.is_dir() && dir.uid() == user);
        let root = entry.path();
        if is_own
            && let Ok(record) = File::open(root.join(RECORD))
            && record.try_lock().is_ok()
            && let Err(error) = remove(&root)
            // Its own process, or another command, may have removed it meanwhile.
            && error.kind() != io::ErrorKind::NotFound
        {
            failures.push((root, error));
        }
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_with_an_unlocked_record_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        let live = Scratch::below(parent).unwrap();
        let [killed, foreign] =
            ["killed", "mine"].map(|name| parent.join(format!("{PREFIX}{name}")));
        for dir in [&killed, &foreign] {
            fs::create_dir_all(dir.join(CONTENT).join("nodes")).unwrap();
        }
        fs::write(killed.join(RECORD), "").unwrap();
        assert!(remove_abandoned_below(parent).is_empty());
        assert!(live.path().exists() && foreign.join(CONTENT).exists() && !killed.exists());
        assert_eq!(live.root.metadata().unwrap().mode() & 0o077, 0);
        drop(live);
        assert_eq!(fs::read_dir(parent).unwrap().count(), 1);
    }
}
