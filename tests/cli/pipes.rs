//! A closed pipe, as in `schism ... | head -1`, changes no exit code and prints no error.

use std::path::Path;
use std::process::Command;

use crate::files::{dir_with_suite, read};
use crate::support::{ProcessOutput, command, run_to_exit, suite_run_dir};

/// Runs schism with a closed stdout pipe, and optionally a closed stderr pipe.
fn run_with_closed_pipes(mut command: Command, close_stderr: bool) -> ProcessOutput {
    let closed = || std::io::pipe().unwrap().1;
    command.stdout(closed());
    if close_stderr {
        command.stderr(closed());
    }
    run_to_exit(&mut command)
}

#[test]
fn closed_pipes_change_neither_exit_code_nor_stderr() {
    let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/cases");
    let exe = env!("CARGO_BIN_EXE_schism");
    let own_client = ["client-test", "--protocol-only", exe];
    let commands: &[&[&str]] = &[
        &["list", "checkers"],
        &["list", "exit-codes", "--markdown"],
        &["doctor"],
        &["doctor", "--json"],
        &["check", "u01-good.jsonl"],
        &["check", "u01-bad.jsonl"],
        &["check", "u01-bad.jsonl", "--json"],
        &["completions", "bash"],
        &[&own_client[..], &["client", "--system", "conclave"]].concat(),
        &["--help"],
    ];
    // With the host's programs, `doctor` would start containers and every installed client.
    let no_programs = tempfile::tempdir().unwrap();
    for args in commands {
        let schism = || {
            let mut command = command(&cases, args);
            if args[0] == "doctor" {
                command.env("PATH", no_programs.path());
            }
            command
        };
        let normal = run_to_exit(&mut schism());
        assert!(!normal.stdout.is_empty(), "{args:?}: {}", normal.stderr);
        let out = run_with_closed_pipes(schism(), false);
        assert_eq!(out.code, normal.code, "{args:?}");
        assert_eq!(out.stderr, normal.stderr, "{args:?}");
        let out = run_with_closed_pipes(schism(), true);
        assert_eq!(out.code, normal.code, "{args:?}");
    }
}

#[test]
fn a_suite_finishes_with_closed_pipes() {
    let spec = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
system = "conclave"
nodes = 1
time-limit = "2s"
settle = "2s"
"#;
    let dir = dir_with_suite(spec);
    let out = run_with_closed_pipes(command(dir.path(), &["run", "s.toml"]), true);
    let summary = read(suite_run_dir(&dir, "t").join("summary.json"));
    assert!(summary.contains("\"outcome\": \"passed\""), "{summary}");
    assert_eq!(out.code, 0);
}
