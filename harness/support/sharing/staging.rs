//! Writes the listed files of an image to a directory, from which the image is made.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub enum Entry {
    /// A copy of this file of the host.
    Copy(PathBuf),
    Link(PathBuf),
    Text(String),
}

/// Writes an entry, and returns its size.
pub fn stage(entry: &Entry, to: &Path) -> io::Result<u64> {
    create_dirs(to.parent().unwrap_or(to))?;
    match entry {
        Entry::Link(_) if to.is_dir() => Ok(0),
        Entry::Link(target) => symlink(target, to).map(|()| 0),
        Entry::Text(text) => {
            fs::write(to, text)?;
            fs::set_permissions(to, Permissions::from_mode(0o644)).map(|()| text.len() as u64)
        }
        // A native run of this user could not read it either.
        Entry::Copy(from) if File::open(from).is_err() => Ok(0),
        Entry::Copy(from) => {
            let bytes = fs::copy(from, to)?;
            let metadata = from.metadata()?;
            // Python compares this time with that of the compiled module.
            File::open(to)?.set_modified(metadata.modified()?)?;
            // A service may run as another user than the file's owner.
            let mode = if metadata.mode() & 0o100 == 0 {
                0o644
            } else {
                0o755
            };
            fs::set_permissions(to, Permissions::from_mode(mode)).map(|()| bytes)
        }
    }
}

/// Creates a directory and its parents for all users of the image, whatever the umask is.
pub fn create_dirs(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    create_dirs(dir.parent().unwrap_or(dir))?;
    fs::create_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))
}
