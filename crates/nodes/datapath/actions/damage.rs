//! The parameters of damage to the data directory of stopped services.

use std::path::Path;

use glob::{Pattern, PatternError};
use serde::{Deserialize, Serialize};

/// A kind of damage to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Damage {
    /// Changes every matching file that holds data.
    Corrupt {
        /// A glob pattern for file names or relative paths.
        files: String,
        /// The change to each file.
        change: Corruption,
    },
    /// Removes all files from the data directory.
    Wipe,
    /// Restores the copy that was taken at [`Stage::Arm`](super::Stage::Arm).
    Rollback,
}

/// A change to the data of a file. Preallocated zeros do not count as data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Corruption {
    /// Flips this many distinct bits.
    Flip(u64),
    /// Removes this many bytes from the end.
    Truncate(u64),
}

impl Damage {
    /// Builds a [`Damage::Corrupt`] after validating the glob pattern.
    ///
    /// # Errors
    /// Returns a message if the pattern is invalid.
    pub fn corrupt(files: &str, change: Corruption) -> Result<Damage, String> {
        parse_glob("files", files).map_err(|error| error.to_string())?;
        Ok(Damage::Corrupt {
            files: files.to_owned(),
            change,
        })
    }
}

/// Why the value of `key` is not a usable glob pattern.
#[derive(Debug, thiserror::Error)]
pub enum GlobError {
    #[error("`{key}` must be relative to the data directory, such as \"*.wal\"; found `{pattern}`")]
    NotRelative { key: &'static str, pattern: String },
    #[error("invalid pattern in `{key}`: {}", .error.msg)]
    Syntax {
        key: &'static str,
        error: PatternError,
    },
}

/// Parses the glob pattern that is the value of `key`.
pub fn parse_glob(key: &'static str, files: &str) -> Result<Pattern, GlobError> {
    // A file trigger may wait for a sync of the data directory itself.
    if (key, files) != ("file", ".") && files.split('/').any(|part| matches!(part, "" | "." | ".."))
    {
        return Err(GlobError::NotRelative {
            key,
            pattern: files.to_owned(),
        });
    }
    Pattern::new(files).map_err(|error| GlobError::Syntax { key, error })
}

/// Whether a pattern matches a relative path or its file name.
pub fn glob_matches(pattern: &Pattern, path: &Path) -> bool {
    let name = path.file_name();
    pattern.matches_path(path) || name.is_some_and(|name| pattern.matches_path(name.as_ref()))
}
