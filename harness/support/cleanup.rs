//! Removes files that are no longer needed. A failure changes no verdict, but the user should learn
//! what is left behind, from a warning or a note.

use std::path::Path;
use std::{fs, io};

use anyhow::bail;

/// Removes a directory with its content, if it exists.
pub fn remove_dir(path: &Path) -> anyhow::Result<()> {
    check_removal(path, fs::remove_dir_all(path))
}

/// Removes a file, if it exists.
pub fn remove_file(path: &Path) -> anyhow::Result<()> {
    check_removal(path, fs::remove_file(path))
}

fn check_removal(path: &Path, removal: io::Result<()>) -> anyhow::Result<()> {
    match removal {
        // The path may never have existed, or another process may have removed it meanwhile.
        Err(error) if path.symlink_metadata().is_ok() => {
            bail!("cannot remove {}: {error}", path.display())
        }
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
