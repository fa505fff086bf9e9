//! A system's directory: its definition, client and supporting files.
//!
//! A run uses a copy, so that it can be replayed from its results. Hidden entries (a virtual
//! environment, a repository, a password) are not part of it; see `hidden.rs`. The modules that
//! implement the client protocol are added next to any client that lacks its own.

mod hidden;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::SystemTime;

use regex::Regex;
use sha2::{Digest as _, Sha256};

pub use self::hidden::HiddenCopies;

pub(crate) const DEFINITION_FILE: &str = "system.toml";

/// The file name and source of the Python module that implements the protocol.
pub const PYTHON_MODULE: (&str, &str) = (
    "schism.py",
    include_str!("../../../clients/python/schism.py"),
);

/// The size limit of a system's directory, which every run copies.
const BYTES_MAX: u64 = 64 << 20;

/// Generated entries that are not copied; `results` may contain the copy itself.
const EXCLUDED: &[&str] = &["__pycache__", "results"];

/// The files of a base system that say nothing about a system that extends it.
const NOT_INHERITED: &[&str] = &[DEFINITION_FILE, "claims.toml", "suite.toml"];

/// The PEM marker of private keys, which must not be copied into results.
const PRIVATE_KEY_MARKER: &[u8] = b"PRIVATE KEY-----";

/// An error in reading or copying a system's directory.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// A file cannot be read or written.
    #[error("{}: {error}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// The directory exceeds the size limit.
    #[error(
        "the directory exceeds {} MiB and is copied for every run: move large files out \
         and pass their paths as parameters",
        BYTES_MAX >> 20
    )]
    TooLarge,
    /// The named file contains a private key.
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
    /// Hidden entries, with their absolute paths.
    links: BTreeMap<PathBuf, PathBuf>,
    /// Whether the directory lacks some hidden entries: it is a stored copy, or inherits them.
    is_stored: bool,
}

#[derive(Debug, Clone)]
struct Entry {
    bytes: Vec<u8>,
    mode: u32,
    modified: Option<SystemTime>,
}

/// Removes carriage returns and the byte order mark from scripts and TOML files, because a shell
/// would treat them as part of a command. Other files are unchanged.
fn with_unix_newlines(name: &str, content: Vec<u8>) -> Vec<u8> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&content);
    if !is_malformed && (text.starts_with("#!") || name.ends_with(".sh") || name.ends_with(".toml"))
    {
        return text.replace("\r\n", "\n").into_bytes();
    }
    content
}

/// A suite is no part of its system. Its parameters may be private, and a run's plan takes its place.
fn is_suite(name: &str, content: &[u8]) -> bool {
    static CELLS: LazyLock<regex::bytes::Regex> = LazyLock::new(|| {
        regex::bytes::Regex::new(r"(?m)^[ \t]*\[(\[cell\]|\[?matrix\]?)\]")
            .expect("a valid pattern")
    });
    name == "suite.toml"
        || name != DEFINITION_FILE && name.ends_with(".toml") && CELLS.is_match(content)
}

/// Whether this is the directory of a suite run or a search, such as `20261218T031500Z-3vc94ss6`.
fn is_results_dir(path: &Path) -> bool {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^(search-)?\d{8}T\d{6}Z-[0-9a-z]{8}$").expect("a valid pattern")
    });
    let target = fs::read_link(path).unwrap_or_else(|_| path.to_owned());
    (target.file_name()).is_some_and(|name| NAME.is_match(&name.to_string_lossy()))
}

impl Folder {
    /// Creates a directory from the embedded files of a built-in system.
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
            ..Folder::default()
        }
    }

    /// Reads a system's directory from disk.
    pub(crate) fn read(dir: &Path) -> Result<Folder, FolderError> {
        let mut folder = Folder::default();
        let mut bytes = 0;
        folder.add_directory(dir, Path::new(""), &mut bytes)?;
        Ok(folder)
    }

    fn add_directory(
        &mut self,
        root: &Path,
        subdirectory: &Path,
        bytes: &mut u64,
    ) -> Result<(), FolderError> {
        let dir = root.join(subdirectory);
        for entry in fs::read_dir(&dir).map_err(io_error_at(&dir))? {
            let entry = entry.map_err(io_error_at(&dir))?;
            let (name, path) = (entry.file_name(), entry.path());
            let name = name.to_string_lossy();
            let relative = subdirectory.join(&*name);
            if EXCLUDED.contains(&&*name) || is_results_dir(&path) {
                continue;
            }
            if relative == Path::new(hidden::LIST) {
                self.read_hidden_list(&path)?;
                continue;
            }
            if name.starts_with('.') {
                let absolute = fs::canonicalize(&path).map_err(io_error_at(&path))?;
                self.links.insert(relative, absolute);
                continue;
            }
            let metadata = fs::metadata(&path).map_err(io_error_at(&path))?;
            if metadata.is_dir() {
                self.add_directory(root, &relative, bytes)?;
                continue;
            }
            if !metadata.is_file() {
                continue;
            }
            *bytes += metadata.len();
            if *bytes > BYTES_MAX {
                return Err(FolderError::TooLarge);
            }
            let content = fs::read(&path).map_err(io_error_at(&path))?;
            if is_suite(&name, &content) {
                continue;
            }
            if memchr::memmem::find(&content, PRIVATE_KEY_MARKER).is_some() {
                return Err(FolderError::Secret(relative.display().to_string()));
            }
            let entry = Entry {
                bytes: with_unix_newlines(&name, content),
                mode: metadata.permissions().mode() & 0o777,
                modified: metadata.modified().ok(),
            };
            self.files.insert(relative, entry);
        }
        Ok(())
    }

    /// Adds the files of a base system to a subdirectory. Returns whether one of them is replaced
    /// by a file of this system.
    pub(crate) fn inherit(&mut self, base: &Folder, subdirectory: &str) -> bool {
        let mut is_replaced = false;
        for (name, entry) in &base.files {
            if !NOT_INHERITED.iter().any(|other| name == Path::new(other)) {
                let own = self.files.entry(Path::new(subdirectory).join(name));
                is_replaced |= own.or_insert_with(|| entry.clone()).bytes != entry.bytes;
            }
        }
        for (name, original) in &base.links {
            let own = self.links.entry(Path::new(subdirectory).join(name));
            own.or_insert_with(|| original.clone());
        }
        self.is_stored |= !base.links.is_empty();
        is_replaced
    }

    /// The entries below a subdirectory.
    pub(crate) fn subdirectory(&self, dir: &Path) -> Folder {
        fn below<T: Clone>(all: &BTreeMap<PathBuf, T>, dir: &Path) -> BTreeMap<PathBuf, T> {
            let strip = |(name, entry): (&PathBuf, &T)| {
                Some((name.strip_prefix(dir).ok()?.to_owned(), entry.clone()))
            };
            all.iter().filter_map(strip).collect()
        }
        Folder {
            files: below(&self.files, dir),
            links: below(&self.links, dir),
            is_stored: self.is_stored,
        }
    }

    /// Puts all entries of another folder into a subdirectory, with the modules that its client lacks.
    pub(crate) fn replace_subdirectory(&mut self, dir: &Path, other: &Folder) {
        let modules = Folder::built_in(&Vec::from_iter(
            other.missing_modules().chain([PYTHON_MODULE]),
        ));
        for (name, entry) in modules.files.iter().chain(&other.files) {
            self.files.insert(dir.join(name), entry.clone());
        }
        for (name, original) in &other.links {
            self.links.insert(dir.join(name), original.clone());
        }
    }

    /// Replaces the content of an existing file.
    pub(crate) fn set_text(&mut self, name: &str, text: String) {
        if let Some(entry) = self.files.get_mut(Path::new(name)) {
            entry.bytes = text.into_bytes();
        }
    }

    /// The text of a file.
    pub fn text(&self, name: &str) -> Option<String> {
        let entry = self.files.get(Path::new(name))?;
        Some(String::from_utf8_lossy(&entry.bytes).into_owned())
    }

    /// The name and content of each visible file.
    pub fn files(&self) -> impl Iterator<Item = (&Path, &[u8])> {
        let files = self.files.iter();
        files.map(|(name, entry)| (name.as_path(), entry.bytes.as_slice()))
    }

    /// The name of each hidden entry, and the absolute path of its original.
    pub fn hidden_entries(&self) -> impl Iterator<Item = (&Path, &Path)> {
        let links = self.links.iter();
        links.map(|(name, original)| (name.as_path(), original.as_path()))
    }

    /// The modules that the files use and lack.
    pub(crate) fn missing_modules(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        crate::modules::missing(&Vec::from_iter(self.files())).into_iter()
    }

    /// A digest of the files that a build may read. It is the same for a copy.
    pub(crate) fn digest_of_sources(&self, is_unused: impl Fn(&Path) -> bool) -> String {
        let mut sources = Folder::built_in(&Vec::from_iter(self.missing_modules()));
        let is_source = |name: &Path| {
            let extension = name.extension().and_then(|it| it.to_str());
            !matches!(extension, Some("toml" | "md" | "py")) || name.ends_with("Cargo.toml")
        };
        let own = self
            .files
            .iter()
            .filter(|(name, _)| is_source(name) && !is_unused(name));
        sources
            .files
            .extend(own.map(|(name, entry)| (name.clone(), entry.clone())));
        sources.digest()
    }

    /// Writes a copy to `dir`, with the client modules that are missing, and links to the hidden
    /// entries.
    ///
    /// # Errors
    /// [`FolderError::Io`].
    pub fn write_to(&self, dir: &Path) -> Result<(), FolderError> {
        self.write_visible_files(dir)?;
        for (name, target) in &self.links {
            let path = dir.join(name);
            if !path.exists() {
                let parent = path.parent().unwrap_or(dir);
                let linked = fs::create_dir_all(parent).and_then(|()| symlink(target, &path));
                linked.map_err(io_error_at(&path))?;
            }
        }
        Ok(())
    }

    fn write_visible_files(&self, dir: &Path) -> Result<(), FolderError> {
        fs::create_dir_all(dir).map_err(io_error_at(dir))?;
        for (name, entry) in &self.files {
            let path = dir.join(name);
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent).map_err(io_error_at(parent))?;
            }
            entry.write(&path).map_err(io_error_at(&path))?;
        }
        for (name, text) in self.missing_modules().chain([PYTHON_MODULE]) {
            let module = dir.join(name);
            if !module.exists() {
                fs::create_dir_all(module.parent().unwrap_or(dir))
                    .and_then(|()| fs::write(&module, text))
                    .map_err(io_error_at(&module))?;
            }
        }
        Ok(())
    }

    /// A SHA-256 digest of the file names and contents, in hexadecimal. It ignores encrypted values, which
    /// differ between hosts.
    pub fn digest(&self) -> String {
        let mut hash = Sha256::new();
        for (name, entry) in &self.files {
            hash.update(name.as_os_str().as_encoded_bytes());
            let text = str::from_utf8(&entry.bytes).map(params::encrypted::masked);
            let bytes = text.as_deref().map_or(&*entry.bytes, str::as_bytes);
            hash.update((bytes.len() as u64).to_le_bytes());
            hash.update(bytes);
        }
        let hash = hash.finalize();
        hex::encode(hash)
    }
}

impl Entry {
    fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(&self.bytes)?;
        file.set_permissions(Permissions::from_mode(self.mode))?;
        // Preserve the modification time, so that an up-to-date client is not recompiled.
        match self.modified {
            Some(modified) => file.set_modified(modified),
            None => Ok(()),
        }
    }
}

fn io_error_at(path: &Path) -> impl FnOnce(io::Error) -> FolderError {
    let path = path.to_owned();
    |error| FolderError::Io { path, error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_contents_modes_and_digest() {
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
    fn results_under_any_name_do_not_change_the_digest() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("run"), "a").unwrap();
        let digest = Folder::read(dir.path()).unwrap().digest();
        for (parent, name) in [
            ("shards/explore-db", "search-20261218T031500Z-3vc94ss6"),
            ("night", "20261218T031500Z-3vc94ss6"),
        ] {
            let parent = dir.path().join(parent);
            fs::create_dir_all(parent.join(name)).unwrap();
            fs::write(parent.join(name).join("index.html"), "b").unwrap();
            symlink(name, parent.join("latest")).unwrap();
        }
        assert_eq!(Folder::read(dir.path()).unwrap().digest(), digest);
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
