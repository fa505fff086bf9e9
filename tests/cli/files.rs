//! File helpers that panic on I/O errors.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

#[track_caller]
pub fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap()
}

#[track_caller]
pub fn read_json_lines(path: impl AsRef<Path>) -> Vec<Value> {
    let parse = |line| serde_json::from_str(line).unwrap();
    read(path).lines().map(parse).collect()
}

/// Writes `dir/file`, and creates its parent directories.
#[track_caller]
pub fn write(dir: impl AsRef<Path>, file: &str, content: impl AsRef<[u8]>) {
    let path = dir.as_ref().join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

pub fn write_executable(dir: &Path, file: &str, content: impl AsRef<[u8]>) {
    write(dir, file, content);
    fs::set_permissions(dir.join(file), PermissionsExt::from_mode(0o755)).unwrap();
}

/// Writes a mock program to `dir/bin`, and returns a `PATH` that finds it first.
pub fn install_mock_program(dir: &Path, name: &str, script: &str) -> String {
    write_executable(&dir.join("bin"), name, format!("#!/bin/sh\n{script}\n"));
    format!("{}/bin:{}", dir.display(), std::env::var("PATH").unwrap())
}

/// Creates a temporary directory with this suite as `s.toml`.
pub fn dir_with_suite(suite: impl AsRef<[u8]>) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "s.toml", suite);
    dir
}
