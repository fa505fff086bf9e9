//! Removes files that are no longer needed. A failure changes no verdict, but the user should learn
//! what is left behind, from a warning or a note.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// A file or directory that is left behind.
#[derive(Debug, thiserror::Error)]
#[error("cannot remove {}: {error}", .path.display())]
pub struct RemovalError {
    path: PathBuf,
    error: io::Error,
}

/// Removes a directory with its content, if it exists.
pub fn remove_dir(path: &Path) -> Result<(), RemovalError> {
    check_removal(path, fs::remove_dir_all(path))
}

/// Removes a file, if it exists.
pub fn remove_file(path: &Path) -> Result<(), RemovalError> {
    check_removal(path, fs::remove_file(path))
}

fn check_removal(path: &Path, removal: io::Result<()>) -> Result<(), RemovalError> {
    match removal {
        // The path may never have existed, or another process may have removed it meanwhile.
        Err(error) if path.symlink_metadata().is_ok() => Err(RemovalError {
            path: path.to_owned(),
            error,
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{remove_dir, remove_file};

    #[test]
    fn only_a_path_that_remains_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let absent = dir.path().join("absent");
        assert!(remove_dir(&absent).is_ok() && remove_file(&absent).is_ok());

        let error = remove_file(dir.path()).unwrap_err().to_string();
        let expected = format!("cannot remove {}: ", dir.path().display());
        assert!(error.starts_with(&expected), "{error}");
    }
}
