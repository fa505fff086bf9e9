//! A command as the workload, and faults that a test injects through `schism up`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::adhoc::BackgroundProcess;
use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits, split_args};
use crate::files::{dir_with_suite, read, read_json_lines, write};
use crate::support::{program_command, run_to_exit, suite_run_dir};

const CONNECT: &str = r#"bash -c ': >"/dev/tcp/${SCHISM_N1/://}"'"#;

/// A suite whose command reports one passed test, and then runs `later` in every execution but the
/// first.
fn suite_with_command(later: &str) -> String {
    format!(
        "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'conclave'\nnodes = 1\ntime-limit = '2s'\nsettle = '1s'\n\
         command = {{ timeout = '2s', artifacts = ['**/r.xml'], run = '''\
         echo '<testsuite><testcase name=\"t\"/></testsuite>' >r.xml; [ -e ran ] || exec touch ran; {later} ''' }}"
    )
}

#[test]
fn a_command_that_fails_without_faults_is_bad_input() {
    let dir = tempfile::tempdir().unwrap();
    let mut args = split_args("run --system conclave --nodes 1 --fault kill -- sh -c");
    args.push("echo \"at $SCHISM_N1\"; exit 7");
    let out = assert_exits(2, &dir, &args);
    assert_contains(
        &(out.stdout + &out.stderr),
        &["exit status 7", "at 10.9.0.1:"],
    );
}

#[test]
fn only_a_command_that_always_succeeds_passes() {
    const SKIPPED: &str = "<testsuite><testcase name=\"t\"><skipped/></testcase></testsuite>";
    for (code, later, message) in [
        (0, CONNECT.to_owned(), "passed"),
        (3, "true".to_owned(), "sent nothing to the cluster"),
        (1, "exit 3".to_owned(), "exit status 3"),
        (3, "sleep 600".to_owned(), "did not finish"),
        (
            3,
            format!("echo '{SKIPPED}' >r.xml; true"),
            "skipped after recovery (t)",
        ),
    ] {
        let dir = dir_with_suite(suite_with_command(&later));
        assert_exit_and_output(&dir, "run s.toml", code, message);
    }
}

#[test]
fn a_failure_in_a_junit_file_is_a_violation_and_the_report_links_the_file() {
    let junit = "<testsuite><testcase name=\"lost\"><failure/></testcase></testsuite>";
    let dir = dir_with_suite(suite_with_command("cp junit.txt r.xml; true"));
    write(&dir, "junit.txt", junit);
    assert_exit_and_output(&dir, "run s.toml", 1, "The command failed: `lost`");
    let (run, file) = (
        suite_run_dir(&dir, "s").join("c"),
        "artifacts/1/files/r.xml",
    );
    assert_contains(&read(run.join(file)), &["name=\"lost\"><failure/>"]);
    let report = read(run.join("report.html"));
    assert_contains(&report, &[file, "command:the-command-failed-lost"]);
}

fn control(dir: &Path, line: &str) -> Value {
    let out = assert_exits(0, dir, &split_args(&format!("{line} --json")));
    serde_json::from_str(&out.stdout).unwrap()
}

fn answers_status(endpoint: &str) -> bool {
    let (mut stream, mut answer) = (TcpStream::connect(endpoint).unwrap(), [0; 12]);
    let _ = stream.write_all(b"GET /status HTTP/1.1\r\nHost: n1\r\n\r\n");
    stream.read_exact(&mut answer).is_ok() && answer.ends_with(b"200")
}

#[test]
fn faults_on_demand_reach_a_published_port_and_are_healed_at_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let mut up = BackgroundProcess::spawn_until_ready(dir, &split_args("up conclave --publish"));
    let status = control(dir, "status");
    let endpoint = status["nodes"][0]["endpoint"].as_str().unwrap();
    assert!(answers_status(endpoint));
    assert_eq!(control(dir, "fault kill:n1")["landed"], true);
    assert!(!answers_status(endpoint));
    assert_eq!(control(dir, "heal 1")[0]["healed"], true);
    assert!(answers_status(endpoint));

    assert_exit_and_output(dir, "fault pause:n9", 2, "unknown target");
    assert_exit_and_output(dir, "fault wipe:n1", 2, "--allow wipe");
    assert_exit_and_output(dir, "heal 9", 2, "9");
    assert_eq!(control(dir, "fault pause:n2")["resolved"], "n2");
    kill(Pid::from_raw(up.0.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert!(up.0.wait().unwrap().success());
    let ledger = read_json_lines(status["ledger"].as_str().unwrap());
    assert!(ledger.iter().any(|entry| entry["fault"] == "freeze"));
    let last = ledger.last().unwrap();
    assert!(last["step"] == "healed-all" && last["ok"] == true);
}

#[test]
fn a_bad_restart_fails_heal_status_and_up() {
    for (restart, settle, property) in [
        ("sleep 0.5; exit 7", "1m", "crash"),
        ("echo 'panic: no state'", "1m", "log-pattern"),
        ("sleep 600", "300ms", "server-recovery"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert_exits(0, dir, &["init", "db"]);
        let start = format!("\nif [ -e ran ]; then {restart}; fi; touch ran\nexec ");
        write(
            dir,
            "db/system.toml",
            read(dir.join("db/system.toml")).replace("\nexec ", &start),
        );
        let line =
            format!("up ./db --nodes 1 --system-param election-timeout=300ms --settle {settle}");
        let mut up = BackgroundProcess::spawn_until_ready(dir, &split_args(&line));
        control(dir, "fault kill:n1");
        control(dir, "status");
        for command in ["heal", "status"] {
            assert_exit_and_output(dir, command, 1, &format!("violation of {property}"));
        }
        kill(Pid::from_raw(up.0.id().cast_signed()), Signal::SIGTERM).unwrap();
        assert_eq!(up.0.wait().unwrap().code(), Some(1));
    }
}

#[test]
#[ignore = "needs etcd and pytest: ./test all"]
fn the_pytest_fixture_partitions_a_leader() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/own-tests");
    let args = split_args("-B -m pytest -p no:cacheprovider -p pytest_schism test_partition.py");
    let mut command = program_command(dir, "/usr/bin/python3", &args);
    command.env("PYTHONPATH", "../../clients/python");
    let out = run_to_exit(command.env("SCHISM", env!("CARGO_BIN_EXE_schism")));
    assert_contains(&out.stdout, &["1 passed"]);
    assert_eq!(out.code, 0);
}

#[test]
fn a_secret_is_masked_where_long_output_is_cut() {
    // The last MiB of the output begins inside the password.
    let script = r#"printf %s "$PASSWORD"; head -c 1048566 /dev/zero | tr '\0' x; exit 3"#;
    let dir = dir_with_suite(suite_with_command(script).replace("'conclave'", "'./db'"));
    assert_exits(0, &dir, &split_args("init db --from conclave"));
    let system = read(dir.path().join("db/system.toml"));
    let secrets = "[secrets]\npassword = 'cat .password'";
    write(&dir, "db/.password", "the-first-and-the-last");
    write(&dir, "db/system.toml", format!("{system}\n{secrets}"));
    assert_exits(1, &dir, &["run", "s.toml"]);
    let history = read(suite_run_dir(&dir, "s").join("c/history.jsonl"));
    assert_contains(&history, &["**********xxx"]);
    assert!(!history.contains("the-last"));
}
