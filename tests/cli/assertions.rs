//! Assertions on the program's exit code and output.

use std::path::Path;

use crate::support::{Finished, schism};

/// Runs `schism` and asserts its exit code.
#[track_caller]
pub fn exits(code: i32, dir: &Path, args: &[&str]) -> Finished {
    let out = schism(dir, args);
    assert_eq!(out.code, code, "{args:?}: {}{}", out.stdout, out.stderr);
    out
}

/// Asserts that a text contains each of these parts.
#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}
