//! Assertions on the program's exit code and output.

use std::path::Path;

use crate::support::{ProcessOutput, schism};

/// Runs `schism` and asserts its exit code.
#[track_caller]
pub fn assert_exits(code: i32, dir: impl AsRef<Path>, args: &[&str]) -> ProcessOutput {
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

/// Runs a `schism` command line, and asserts its exit code and a part of its output.
#[track_caller]
pub fn assert_exit_and_output(
    dir: impl AsRef<Path>,
    line: &str,
    code: i32,
    text: &str,
) -> ProcessOutput {
    let out = assert_exits(code, dir, &split_args(line));
    assert_contains(&format!("{}{}", out.stdout, out.stderr), &[text]);
    out
}

/// Splits a command line at its spaces.
pub fn split_args(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Polls a condition for up to two minutes.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..2400 {
        if condition() {
            return;
        }
        sleep_briefly();
    }
    panic!("timed out waiting until {what}");
}

#[expect(clippy::disallowed_methods, reason = "waits for another process")]
pub fn sleep_briefly() {
    std::thread::sleep(std::time::Duration::from_millis(50));
}
