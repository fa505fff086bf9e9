//! A closed pipe, as in `schism ... | head -1`, changes no exit code and prints no error.

use std::path::Path;

use crate::support::{Finished, command, results, schism};

/// Runs schism with a closed stdout pipe, and optionally a closed stderr pipe.
fn run_with_closed_pipes(dir: &Path, args: &[&str], close_stderr: bool) -> Finished {
    let closed = || std::io::pipe().unwrap().1;
    let mut command = command(dir, args);
    command.stdout(closed());
    if close_stderr {
        command.stderr(closed());
    }
    Finished::of(&command.output().unwrap())
}

#[test]
fn closed_pipes_change_neither_exit_code_nor_stderr() {
    let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/cases");
    let own_client = [
        "client-test",
        "--protocol-only",
        env!("CARGO_BIN_EXE_schism"),
    ];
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
    for args in commands {
        let normal = schism(&cases, args);
        let out = run_with_closed_pipes(&cases, args, false);
        assert_eq!(
            (out.code, &out.stderr),
            (normal.code, &normal.stderr),
            "{args:?}"
        );
        assert_eq!(
            run_with_closed_pipes(&cases, args, true).code,
            normal.code,
            "{args:?}"
        );
    }
}

#[test]
fn a_suite_finishes_with_closed_pipes() {
    let dir = tempfile::tempdir().unwrap();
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
    std::fs::write(dir.path().join("s.toml"), spec).unwrap();
    let out = run_with_closed_pipes(dir.path(), &["run", "s.toml"], true);
    let summary = std::fs::read_to_string(results(dir.path(), "t").join("summary.json")).unwrap();
    assert!(summary.contains("\"outcome\": \"passed\""), "{summary}");
    assert_eq!(out.code, 0);
}
