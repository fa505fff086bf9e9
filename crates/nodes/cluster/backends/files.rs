//! The controller's files that backends need: its executable, the shared directories and logs.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The path of the running program, which is also what nodes execute.
///
/// # Errors
/// If the path cannot be read from `/proc`.
pub fn own_program() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    // The kernel appends this suffix if a newer build has replaced the file.
    let name = path.to_string_lossy();
    Ok(name
        .strip_suffix(" (deleted)")
        .map_or_else(|| path.clone(), PathBuf::from))
}

/// A tar archive of the shared directories, with their paths relative to `/`.
pub(super) fn archive_shared_dirs(shared: &[PathBuf]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for dir in shared {
        archive.append_dir_all(dir.strip_prefix("/").unwrap_or(dir), dir)?;
    }
    archive.into_inner()
}

/// The last five lines of a log, indented for an error message.
pub(super) fn log_tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let tail: Vec<&str> = text.lines().rev().take(5).collect();
    let lines = tail.into_iter().rev().map(|line| format!("\n  {line}"));
    lines.collect()
}
