//! A system's directory: its definition, client and supporting files.
//!
//! A run uses a copy, so that it can be replayed from its results. Hidden entries (a virtual
//! environment, a repository) are linked instead of copied. The Python module `schism` is added
//! next to any client that lacks its own.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use sha2::{Digest as _, Sha256};

/// The description.
pub(crate) const DESCRIPTION: &str = "system.toml";

/// What the Python module that speaks the protocol is called, and its text.
pub(crate) const MODULE: (&str, &str) = ("schism.py", include_str!("../systems/init/schism.py"));

/// Every run has a copy: what is larger belongs elsewhere.
const BYTES_MAX: u64 = 64 << 20;

/// What is made anew wherever it is missing, and must not be copied into itself.
const LEFT_OUT: &[&str] = &["__pycache__", "results"];

/// Private keys have no place in what a run leaves.
const SECRET: &[u8] = b"PRIVATE KEY-----";

/// Why a folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// It cannot be read or copied.
    #[error("{}: {error}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
    /// It is too large.
    #[error(
        "the directory exceeds {} MiB and is copied for every run: move large files out \
         and pass their paths as parameters",
        BYTES_MAX >> 20
    )]
    TooLarge,
    /// It holds what must not be copied.
    #[error(
        "`{0}` contains a private key, which every run would copy: move it out and pass \
         its path as a parameter"
    )]
    Secret(String),
}

/// The files of a system.
#[derive(Debug, Clone, Default)]
pub struct Folder {
    files: BTreeMap<PathBuf, Entry>,
    /// Hidden entries, and where they are.
    links: BTreeMap<PathBuf, PathBuf>,
}

#[derive(Debug, Clone)]
struct Entry {
    bytes: Vec<u8>,
    mode: u32,
    modified: Option<SystemTime>,
}

/// Removes carriage returns and the byte order mark from scripts and TOML files: a shell would
/// take them for parts of its commands. Other files stay as they are.
fn with_unix_newlines(name: &str, content: Vec<u8>) -> Vec<u8> {
    let text = str::from_utf8(&content).map(|text| text.trim_start_matches('\u{feff}'));
    match text {
        Ok(text) if text.starts_with("#!") || name.ends_with(".sh") || name.ends_with(".toml") => {
            text.replace("\r\n", "\n").into_bytes()
        }
        _ => content,
    }
}

impl Folder {
    /// One that the program brings along.
    pub(crate) fn built_in(files: &[(&str, &str)]) -> Folder {
        let files = files.iter().map(|(name, text)| {
            let entry = Entry {
                bytes: text.as_bytes().to_vec(),
                mode: 0o644,
                modified: None,
            };
            (PathBuf::from(name), entry)
        });
        Folder {
            files: files.collect(),
            links: BTreeMap::new(),
        }
    }

    /// Reads one from the disk.
    ///
    /// # Errors
    /// [`FolderError`].
    pub(crate) fn read(dir: &Path) -> Result<Folder, FolderError> {
        let mut folder = Folder::default();
        let mut bytes = 0;
        folder.take(dir, Path::new(""), &mut bytes)?;
        Ok(folder)
    }

    fn take(&mut self, root: &Path, below: &Path, bytes: &mut u64) -> Result<(), FolderError> {
        let dir = root.join(below);
        for entry in fs::read_dir(&dir).map_err(failed(&dir))? {
            let entry = entry.map_err(failed(&dir))?;
            let (name, path) = (entry.file_name(), entry.path());
            let name = name.to_string_lossy();
            let place = below.join(&*name);
            if LEFT_OUT.contains(&&*name) {
                continue;
            }
            if name.starts_with('.') {
                let whole = fs::canonicalize(&path).map_err(failed(&path))?;
                self.links.insert(place, whole);
                continue;
            }
            let facts = fs::metadata(&path).map_err(failed(&path))?;
            if facts.is_dir() {
                self.take(root, &place, bytes)?;
                continue;
            }
            if !facts.is_file() {
                continue;
            }
            *bytes += facts.len();
            if *bytes > BYTES_MAX {
                return Err(FolderError::TooLarge);
            }
            let content = fs::read(&path).map_err(failed(&path))?;
            if memchr::memmem::find(&content, SECRET).is_some() {
                return Err(FolderError::Secret(place.display().to_string()));
            }
            let entry = Entry {
                bytes: with_unix_newlines(&name, content),
                mode: facts.permissions().mode() & 0o777,
                modified: facts.modified().ok(),
            };
            self.files.insert(place, entry);
        }
        Ok(())
    }

    /// The text of a file.
    pub fn text(&self, name: &str) -> Option<String> {
        let entry = self.files.get(Path::new(name))?;
        Some(String::from_utf8_lossy(&entry.bytes).into_owned())
    }

    /// All files with what they hold.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&Path, &[u8])> {
        let files = self.files.iter();
        files.map(|(name, entry)| (name.as_path(), entry.bytes.as_slice()))
    }

    /// Writes a copy, with the module for clients in Python.
    ///
    /// # Errors
    /// [`FolderError::Io`].
    pub fn write_to(&self, dir: &Path) -> Result<(), FolderError> {
        fs::create_dir_all(dir).map_err(failed(dir))?;
        for (name, entry) in &self.files {
            let path = dir.join(name);
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent).map_err(failed(parent))?;
            }
            entry.write(&path).map_err(failed(&path))?;
        }
        for (name, target) in &self.links {
            let path = dir.join(name);
            if !path.exists() {
                symlink(target, &path).map_err(failed(&path))?;
            }
        }
        let (name, text) = MODULE;
        let module = dir.join(name);
        if !module.exists() {
            fs::write(&module, text).map_err(failed(&module))?;
        }
        Ok(())
    }

    /// What makes two folders the same.
    pub fn digest(&self) -> String {
        let mut hash = Sha256::new();
        for (name, entry) in &self.files {
            hash.update(name.as_os_str().as_encoded_bytes());
            hash.update((entry.bytes.len() as u64).to_le_bytes());
            hash.update(&entry.bytes);
        }
        let hash = hash.finalize();
        hash.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

impl Entry {
    fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(&self.bytes)?;
        file.set_permissions(Permissions::from_mode(self.mode))?;
        // A client that is compiled when it is older than its source must not be, once more.
        match self.modified {
            Some(modified) => file.set_modified(modified),
            None => Ok(()),
        }
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> FolderError {
    let path = path.to_owned();
    |error| FolderError::Io { path, error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_the_same_folder() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let source = from.path();
        fs::create_dir_all(source.join("lib")).unwrap();
        fs::create_dir_all(source.join(".venv/bin")).unwrap();
        fs::create_dir_all(source.join("results/old")).unwrap();
        fs::write(source.join("lib/a.py"), "a").unwrap();
        fs::write(source.join("run"), "b").unwrap();
        fs::set_permissions(source.join("run"), Permissions::from_mode(0o755)).unwrap();
        let folder = Folder::read(source).unwrap();
        let copy = to.path().join("copy");
        folder.write_to(&copy).unwrap();
        assert_eq!(fs::read(copy.join("lib/a.py")).unwrap(), b"a");
        let mode = fs::metadata(copy.join("run")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        assert!(copy.join(".venv/bin").is_dir() && copy.join("schism.py").exists());
        assert!(!copy.join("results").exists());
        fs::remove_file(copy.join("schism.py")).unwrap();
        assert_eq!(Folder::read(&copy).unwrap().digest(), folder.digest());
        fs::write(source.join("run"), "c").unwrap();
        assert_ne!(Folder::read(source).unwrap().digest(), folder.digest());
    }

    #[test]
    fn private_keys_are_not_copied() {
        let dir = tempfile::tempdir().unwrap();
        let key = "-----BEGIN EC PRIVATE KEY-----\nMHcCAQ\n";
        fs::write(dir.path().join("server.key"), key).unwrap();
        let error = Folder::read(dir.path()).unwrap_err().to_string();
        assert!(
            error.contains("`server.key` contains a private key"),
            "{error}"
        );
    }
}
