//! `schism assess --app`: a user's program beside a cluster.

use std::path::Path;

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits};
use crate::files::{read, write};
use crate::support::ProcessOutput;

const EXAMPLE: &str = include_str!("../../examples/leader-service/numberer.py");

fn assess_example(dir: &Path, command: &str, code: i32) -> ProcessOutput {
    // A shorter lease makes the four pauses quicker.
    let program = EXAMPLE.replace("LEASE_S = 5", "LEASE_S = 3");
    write(
        dir,
        "numberer.py",
        program.replace("RENEWAL = 15", "RENEWAL = 12"),
    );
    let patterns = [
        "--leads",
        "became leader",
        "--works",
        r"numbered order (\d+)",
    ];
    let arguments = ["assess", "etcd", "--event", "app-pause", "--app", command];
    assert_exits(code, dir, &[&arguments[..], &patterns].concat())
}

#[test]
#[ignore = "needs etcd"]
fn a_frozen_leader_is_quoted_and_its_assessment_can_be_published() {
    let dir = tempfile::tempdir().unwrap();
    let out = assess_example(dir.path(), "python3 numberer.py", 1);
    let expected = [
        "✗ a working copy freezes",
        "work is done twice",
        " s  numbered order ",
        "fencing token",
    ];
    assert_contains(&out.stdout, &expected);
    assert!(!dir.path().join("orders.log").exists());
    let history = read(
        dir.path()
            .join("results/assess-numberer/latest/runs/app-pause-1/history.jsonl"),
    );
    assert_contains(&history, &[r#""aimed":"at reply 1 before its work""#]);
    assert_exit_and_output(
        dir.path(),
        "publish results/assess-numberer --out site",
        0,
        "",
    );
    assert_exit_and_output(dir.path(), "verify site", 0, "");
}

#[test]
#[ignore = "needs etcd"]
fn a_fenced_leader_is_not_accused() {
    let dir = tempfile::tempdir().unwrap();
    let out = assess_example(dir.path(), "python3 numberer.py --fenced", 0);
    assert_contains(&out.stdout, &["✓ a working copy freezes"]);
}

#[test]
fn a_program_that_does_not_work_shows_its_output_and_changes_no_file() {
    let [dir, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    write(dir.path(), "state", "mine");
    write(dir.path(), ".hidden", "mine");
    write(elsewhere.path(), "production", "mine");
    let production = elsewhere.path().join("production");
    let command = format!(
        "for file in state .hidden {}; do echo new >$file; done; echo \"state $(cat state) at $SCHISM_ENDPOINTS\"; exit 3",
        production.display()
    );
    let out = assert_exits(
        3,
        dir.path(),
        &["assess", "conclave", "--app", &command, "--works", "done"],
    );
    assert_contains(
        &out.stdout,
        &[
            "did not work",
            "keeps exiting",
            "Read-only",
            "state new at 10.",
        ],
    );
    for file in [
        dir.path().join("state"),
        dir.path().join(".hidden"),
        production,
    ] {
        assert_eq!(read(file), "mine");
    }
}

#[test]
fn a_saved_system_finds_copies_that_elect_no_leader() {
    let dir = tempfile::tempdir().unwrap();
    write(
        dir.path(),
        "service.sh",
        "echo leading; while sleep 0.1; do echo worked; done",
    );
    let program = [
        "--app",
        "sh service.sh",
        "--leads",
        "leading",
        "--works",
        "worked",
    ];
    assert_exits(
        0,
        dir.path(),
        &[&["init", "saved", "--from", "conclave"][..], &program].concat(),
    );
    let risk = "Without any failure, two copies work as leaders";
    assert_exit_and_output(dir.path(), "assess saved", 1, risk);
}

#[test]
fn copies_that_work_side_by_side_pass_only_if_that_could_show_harm() {
    let dir = tempfile::tempdir().unwrap();
    let work = "while sleep 0.1; do echo job $(date +%s%N); done";
    write(dir.path(), "queue.sh", work);
    write(dir.path(), "lead.sh", format!("echo became leader; {work}"));
    for (command, pattern, code, text) in [
        ("sh queue.sh", r"job (\d+)", 0, "The copies share the work"),
        ("sh queue.sh", "job", 3, "their units have no names"),
        (
            "sh lead.sh",
            r"job (\d+)",
            3,
            "Several copies say that they lead",
        ),
    ] {
        let arguments = [
            "assess", "conclave", "--event", "app-loss", "--app", command,
        ];
        let out = assert_exits(
            code,
            dir.path(),
            &[&arguments[..], &["--works", pattern]].concat(),
        );
        assert_contains(&out.stdout, &[text]);
    }
}

#[test]
fn bad_arguments_are_refused_before_any_run() {
    let dir = tempfile::tempdir().unwrap();
    for (arguments, message) in [
        ("--works done", "--app"),
        ("--app true --works done(", "unclosed group"),
        ("--app true --works .*", "matches every line"),
        (
            "--app true --works done --backend docker",
            "only on the local backend",
        ),
        (
            "--app true --works done --max-loss 0",
            "about the cluster itself",
        ),
        ("--app true --works done --event freeze", "app-pause"),
    ] {
        assert_exit_and_output(
            dir.path(),
            &format!("assess conclave {arguments}"),
            2,
            message,
        );
    }
    assert!(!dir.path().join("results").exists());
}
