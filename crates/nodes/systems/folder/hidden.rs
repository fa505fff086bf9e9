//! The hidden entries of a system's directory. They may be large or secret, so no result or
//! installation keeps them: a run has links while it lasts, and a build has copies.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use super::{BYTES_MAX, Folder, FolderError, io_error_at};
use crate::scratch::Scratch;

/// The file in a stored copy that maps the names of the hidden entries to their originals.
pub(super) const LIST: &str = ".schism-hidden.json";

/// The copies of hidden entries in the directory of a build.
#[derive(Debug, Default)]
pub struct HiddenCopies {
    /// The entries that were left out, because they exceed the size limit of a directory.
    pub too_large: Vec<PathBuf>,
    /// Each copied file, with the time at which it was modified.
    files: Vec<(PathBuf, SystemTime)>,
}

impl HiddenCopies {
    /// Removes the copies that the build has not changed, since an installation may end up in an
    /// image.
    ///
    /// # Errors
    /// If a copy remains.
    pub fn remove_unchanged(self) -> io::Result<()> {
        for (path, copied) in self.files {
            let modified = fs::symlink_metadata(&path).and_then(|it| it.modified());
            if modified.is_ok_and(|modified| modified == copied) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Copies a file or directory. No link in the copy leads out of it.
    fn copy(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        if from.is_file() {
            fs::create_dir_all(to.parent().unwrap_or(to))?;
            fs::copy(from, to)?;
            // With the original's time, any write by the build shows as a change.
            let modified = from.metadata()?.modified()?;
            fs::File::open(to)?.set_modified(modified)?;
            self.files.push((to.to_owned(), to.metadata()?.modified()?));
        } else if let Ok(target) = fs::read_link(from) {
            if is_below(&target) {
                symlink(target, to)?;
            }
        } else if from.is_dir() {
            fs::create_dir_all(to)?;
            for entry in fs::read_dir(from)? {
                let name = entry?.file_name();
                self.copy(&from.join(&name), &to.join(&name))?;
            }
        }
        Ok(())
    }
}

/// Whether a path stays below the directory from which it is resolved.
fn is_below(path: &Path) -> bool {
    (path.components()).all(|part| matches!(part, Component::Normal(_)))
}

/// Takes the size of the files at a path from a budget. False as soon as that is exceeded.
fn fits(path: &Path, budget: &mut u64) -> bool {
    match path.metadata() {
        Ok(file) if file.is_file() => budget
            .checked_sub(file.len())
            .map(|left| *budget = left)
            .is_some(),
        _ if path.is_symlink() => true,
        _ => (fs::read_dir(path).into_iter().flatten().flatten())
            .all(|entry| fits(&entry.path(), budget)),
    }
}

impl Folder {
    /// Writes a copy to `dir` in which nothing leads to the originals, so a build may change it.
    ///
    /// # Errors
    /// [`FolderError::Io`].
    pub fn write_for_build(&self, dir: &Path) -> Result<HiddenCopies, FolderError> {
        self.write_visible_files(dir)?;
        let mut copies = HiddenCopies::default();
        for (name, original) in &self.links {
            if fits(original, &mut { BYTES_MAX }) {
                (copies.copy(original, &dir.join(name))).map_err(io_error_at(original))?
            } else {
                copies.too_large.push(name.clone())
            }
        }
        Ok(copies)
    }

    /// Writes a copy to `dir` that only lists its hidden entries.
    ///
    /// # Errors
    /// [`FolderError::Io`].
    pub fn write_for_results(&self, dir: &Path) -> Result<(), FolderError> {
        self.write_visible_files(dir)?;
        self.replace_links_with_list(dir)
    }

    /// Replaces the links that [`Folder::write_to`] made in `dir` with a list, so that an archive of
    /// the results cannot contain their targets.
    ///
    /// # Errors
    /// [`FolderError::Io`].
    pub fn replace_links_with_list(&self, dir: &Path) -> Result<(), FolderError> {
        if self.links.is_empty() || !dir.is_dir() {
            return Ok(());
        }
        for link in self.links.keys().map(|name| dir.join(name)) {
            if link.is_symlink() {
                fs::remove_file(&link).map_err(io_error_at(&link))?;
            }
        }
        let as_text = |(name, original): (&PathBuf, &PathBuf)| {
            (name.display().to_string(), original.display().to_string())
        };
        let list = serde_json::json!(BTreeMap::from_iter(self.links.iter().map(as_text)));
        let path = dir.join(LIST);
        fs::write(&path, format!("{list:#}\n")).map_err(io_error_at(&path))
    }

    /// Adds the entries in a stored copy's list that exist on this host.
    pub(super) fn read_hidden_list(&mut self, path: &Path) -> Result<(), FolderError> {
        let list = fs::read(path).and_then(|json| Ok(serde_json::from_slice(&json)?));
        let list: BTreeMap<PathBuf, PathBuf> = list.map_err(io_error_at(path))?;
        for (name, original) in list {
            if is_below(&name) && original.exists() {
                self.links.entry(name).or_insert(original);
            }
        }
        self.is_stored = true;
        Ok(())
    }

    /// A copy with links, if the directory only lists its hidden entries and can be copied.
    pub(crate) fn temporary_copy_if_stored(&self) -> Option<Scratch> {
        let copy = self.is_stored.then(Scratch::new)?.ok()?;
        self.write_to(copy.path()).ok().map(|()| copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory_with_hidden_files() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("lib/.cache")).unwrap();
        for name in ["run", ".password", ".env", "lib/.cache/notes"] {
            fs::write(dir.path().join(name), "mine").unwrap();
        }
        let link = dir.path().join("lib/.cache/link");
        symlink(dir.path().join(".env"), link).unwrap();
        dir
    }

    #[test]
    fn a_build_cannot_change_the_originals_and_keeps_only_its_own_files() {
        let (own, build) = (directory_with_hidden_files(), tempfile::tempdir().unwrap());
        let folder = Folder::read(own.path()).unwrap();
        let copies = folder.write_for_build(build.path()).unwrap();
        assert_eq!(fs::read(build.path().join(".password")).unwrap(), b"mine");
        for name in [".env", "lib/.cache/link"] {
            fs::write(build.path().join(name), "built").unwrap();
            let file = fs::File::open(build.path().join(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        fs::remove_file(build.path().join("lib/.cache/notes")).unwrap();
        copies.remove_unchanged().unwrap();
        for name in [".env", ".password", "lib/.cache/notes"] {
            assert_eq!(fs::read(own.path().join(name)).unwrap(), b"mine");
        }
        assert_eq!(fs::read(build.path().join(".env")).unwrap(), b"built");
        assert!(!build.path().join(".password").exists());
    }

    #[test]
    fn a_stored_copy_has_no_links_and_can_be_used_again() {
        let (own, stored) = (directory_with_hidden_files(), tempfile::tempdir().unwrap());
        let folder = Folder::read(own.path()).unwrap();
        folder.write_to(stored.path()).unwrap();
        folder.replace_links_with_list(stored.path()).unwrap();
        for name in [".password", "lib/.cache"] {
            assert!(stored.path().join(name).symlink_metadata().is_err());
        }
        fs::remove_file(own.path().join(".env")).unwrap();
        let replay = Folder::read(stored.path()).unwrap();
        let copy = replay.temporary_copy_if_stored().unwrap();
        assert_eq!(fs::read(copy.path().join(".password")).unwrap(), b"mine");
        assert!(copy.path().join("lib/.cache/notes").exists());
        assert!(!copy.path().join(".env").is_symlink());
    }
}
