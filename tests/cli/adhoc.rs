//! Commands that need no suite file: `run --system`, `up` and `exec`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::write;
use crate::support::{command, suite_run_dir};

#[test]
fn a_run_defined_by_flags_stores_a_replayable_plan() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run --system conclave --workload lock --fault freeze:holder";
    let out = assert_exits(1, &dir, &split_args(line));
    assert_contains(&out.stdout, &["stale-writes"]);
    let run = suite_run_dir(&dir, "adhoc").join("conclave-lock-freeze-holder");
    let stdout = assert_exits(1, &run, &["run", "plan.toml"]).stdout;
    assert_contains(&stdout, &["stale-writes"]);
}

#[test]
fn errors_point_at_the_flag() {
    const VALID: &str = "--system conclave --workload register";
    let dir = tempfile::tempdir().unwrap();
    for (flag, message) in [
        ("--fault freze:leader", "did you mean `freeze`"),
        ("--fault freeze:holder", "no lock holders"),
        ("--fault kill:n1:5s", "NAME=VALUE"),
        ("--fault kill:n1:for=5", "needs a unit"),
        ("--workload-param raet=5", "`rate`"),
        ("--asserts linearisable", "unknown property"),
    ] {
        let error = assert_exits(2, &dir, &split_args(&format!("run {VALID} {flag}"))).stderr;
        let underline = format!("| {} {}\n", " ".repeat(VALID.len()), "^".repeat(flag.len()));
        assert_contains(&error, &[message, &underline]);
    }
    for (line, message) in [
        ("run --system conclave", "needs `--workload`"),
        ("run --workload lock", "--system"),
        ("run first --fault kill:n1", "cannot be used with"),
    ] {
        assert_contains(&assert_exits(2, &dir, &split_args(line)).stderr, &[message]);
    }
}

/// A process that is killed when dropped.
pub struct BackgroundProcess(pub Child);

impl BackgroundProcess {
    pub fn spawn_until_ready(dir: &Path, args: &[&str]) -> BackgroundProcess {
        let mut command = command(dir, args);
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = BackgroundProcess(command.spawn().unwrap());
        let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("ready")));
        process
    }
}

impl Drop for BackgroundProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn exec_runs_commands_in_a_cluster_started_by_up() {
    let dir = tempfile::tempdir().unwrap();
    // Longer than a socket address.
    let dir = &dir.path().join("d".repeat(120));
    fs::create_dir(dir).unwrap();
    let mut up = BackgroundProcess::spawn_until_ready(dir, &["up", "conclave"]);
    let stderr = assert_exits(2, dir, &["up", "conclave"]).stderr;
    assert_contains(&stderr, &["already running"]);

    let script = "uname -n; echo \"$0\" >&2; exit 7";
    let args = ["exec", "n2", "--", "sh", "-c", script, "it's $HOME"];
    let out = assert_exits(7, dir, &args);
    assert_eq!((&*out.stdout, &*out.stderr), ("n2\n", "it's $HOME\n"));
    assert_exits(127, dir, &split_args("exec c1 -- no-such-program"));
    let stderr = assert_exits(125, dir, &split_args("exec n9 -- true")).stderr;
    assert_contains(&stderr, &["n1, n2, n3, c1"]);
    let bytes: Vec<u8> = (0..=250).cycle().take(3 << 20).collect();
    write(dir, "input", &bytes);
    let output = command(dir, &split_args("exec n1 -- cat"))
        .stdin(File::open(dir.join("input")).unwrap())
        .output()
        .unwrap();
    assert!(output.stdout == bytes);

    // A command dies with its client, and so releases the lock.
    let script = "echo ready; sleep 600";
    let args = ["exec", "n1", "--", "flock", "held", "-c", script];
    drop(BackgroundProcess::spawn_until_ready(dir, &args));
    assert_exits(0, dir, &split_args("exec n1 -- flock -w 60 held true"));

    kill(Pid::from_raw(up.0.id().cast_signed()), Signal::SIGINT).unwrap();
    assert!(up.0.wait().unwrap().success());
    // The second cluster finds the socket of a killed one.
    for _ in 0..2 {
        let stderr = assert_exits(125, dir, &split_args("exec n1 -- true")).stderr;
        assert_contains(&stderr, &["no cluster is running"]);
        let _up = BackgroundProcess::spawn_until_ready(dir, &split_args("up conclave --nodes 1"));
        assert_exits(0, dir, &split_args("exec n1 -- true"));
    }
}

#[test]
#[ignore = "needs Redis and redis-py: ./test all"]
fn unused_servers_are_no_quorum_and_a_fault_on_them_is_no_test() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run --system redis --nodes 3 --workload set --checker-param availability-bound=2s \
                --fault pause:n1:at=1s:for=3s --fault kill:n2:at=5s:for=500ms --time-limit 7s";
    let out = assert_exits(3, &dir, &split_args(line));
    assert_contains(&out.stderr, &["no client or server talked to n2 or n3"]);
}

#[test]
fn a_default_fault_lasts_until_a_missing_failover_is_a_violation() {
    let dir = tempfile::tempdir().unwrap();
    // Only n1 starts an election within an hour.
    let slow = include_str!("../failover/conclave/system.toml");
    let never = slow.replace("10 * election_timeout.ms", "500 if index == 1 else 3600000");
    fs::create_dir(dir.path().join("never")).unwrap();
    fs::write(dir.path().join("never/system.toml"), never).unwrap();
    let line =
        "run --system ./never --workload register --fault pause:leader --probe --time-limit 6s";
    assert_exits(1, &dir, &split_args(line));
    let run = suite_run_dir(&dir, "adhoc").join("never-register-pause-leader");
    let result = records::results::read_result(&run).unwrap().unwrap();
    let impact = result.impact.clone().unwrap().remove(0);
    let outage = impact.outage.unwrap();
    assert_eq!(
        Vec::from_iter(result.violated()),
        ["availability:no-write-completed"]
    );
    assert_eq!((impact.failover, outage.probed), (Some(false), true));
    assert_eq!(outage.resumed, checkers::impact::Resumed::AfterRepair);
}
