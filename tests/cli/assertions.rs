//! Assertions on the program's exit code and output.

use std::path::Path;

use crate::support::{Ran, schism};

/// Runs `schism` and asserts its exit code.
#[track_caller]
pub fn exits(code: i32, dir: &Path, args: &[&str]) -> Ran {
    let ran = schism(dir, args);
    assert_eq!(ran.code, code, "{args:?}: {}{}", ran.stdout, ran.stderr);
    ran
}

/// Asserts that a text contains each of these parts.
#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}
