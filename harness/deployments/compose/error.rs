//! The error of a conversion.

use std::path::Path;

use params::SpecError;

/// The advice for Compose features that span several files.
pub(super) const FLATTEN: &str =
    "convert the output of `docker compose config --no-interpolate --no-env-resolution` instead";

/// An error on a line of the Compose file; line 0 is the whole file.
#[derive(Debug)]
pub struct ComposeError {
    pub line: usize,
    pub message: String,
}

impl ComposeError {
    pub fn new(line: usize, message: impl Into<String>) -> ComposeError {
        ComposeError {
            line,
            message: message.into(),
        }
    }

    /// The snippet shows only the key of the line, because its value may be a secret.
    pub(super) fn in_file(self, path: &Path, source: &str) -> SpecError {
        let path = path.to_string_lossy();
        let Some(index) = self.line.checked_sub(1) else {
            return SpecError::at(&path, "", 0..0, self.message);
        };
        let line = source.lines().nth(index).unwrap_or_default();
        let before = "\n".repeat(index);
        let text = match key_of(line) {
            Some(key) => format!("{before}{key}: ..."),
            None => format!("{before}..."),
        };
        SpecError::at(&path, &text, before.len()..text.len(), self.message)
    }
}

fn key_of(line: &str) -> Option<&str> {
    let (key, _value) = line.trim_start().split_once(": ")?;
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    key.chars().all(is_in_name).then_some(key)
}
