//! The controller's files that backends need: its executable, the shared directories and logs.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The path of the running program, which is also what nodes execute.
///
/// # Errors
/// What the system said.
pub fn own_program() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    // When a newer build took its place, the kernel says so at the end of the name.
    let name = path.to_string_lossy();
    Ok(name
        .strip_suffix(" (deleted)")
        .map_or_else(|| path.clone(), PathBuf::from))
}

/// What is shared, under its paths without the first slash.
pub(super) fn archive(shared: &[PathBuf]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for folder in shared {
        archive.append_dir_all(folder.strip_prefix("/").unwrap_or(folder), folder)?;
    }
    archive.into_inner()
}

/// The end of a log, to be told beside a failure.
pub(super) fn said(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let tail: Vec<&str> = text.lines().rev().take(5).collect();
    let lines = tail.into_iter().rev().map(|line| format!("\n  {line}"));
    lines.collect()
}
