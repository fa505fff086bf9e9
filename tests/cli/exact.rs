//! Exact runs: capturing, replaying, inspecting and exporting them.

mod sharing;

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::assertions::{assert_contains, assert_exit_and_output, split_args, wait_until};
use crate::files::{dir_with_suite, read, read_json_lines, write};
use crate::support::{ProcessOutput, command, program_command, run_to_exit, suite_run_dir};

const NOBODY: u32 = 65534;

const SUITE: &str = r#"
name = "t"
[[cell]]
id = "ids"
system = "conclave"
system-params = { dup-ids = true }
nodes = 1
workload = "ids"
workload-params = { rate = 20, clients = 1 }
time-limit = "3s"
faults = [{ at = "1200ms", fault = "kill", target = "n1", for = "200ms" }]
"#;

/// A command whose cache is in `dir`.
fn with_cache(dir: &Path, args: &[&str]) -> Command {
    let mut command = command(dir, args);
    command.env("XDG_CACHE_HOME", dir.join("cache"));
    command
}

#[track_caller]
fn expect(command: &mut Command, code: i32, parts: &[&str]) -> ProcessOutput {
    let out = run_to_exit(command);
    let text = format!("{}{}", out.stdout, out.stderr);
    assert_eq!(out.code, code, "{command:?}: {text}");
    assert_contains(&text, parts);
    out
}

#[track_caller]
fn schism(dir: &Path, line: &str, code: i32, parts: &[&str]) -> ProcessOutput {
    expect(&mut with_cache(dir, &split_args(line)), code, parts)
}

/// The files of a directory and of its subdirectories.
fn files_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files_in(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

fn has_qemu_with_image_in(dir: &Path) -> bool {
    let image = format!("mem-path={}/", dir.display());
    let mut processes = fs::read_dir("/proc").unwrap().flatten();
    processes.any(|it| {
        fs::read_to_string(it.path().join("cmdline")).is_ok_and(|line| line.contains(&image))
    })
}

#[test]
fn what_cannot_be_exact_is_refused_before_anything_is_built() {
    let dir = dir_with_suite(SUITE);
    for (line, text) in [
        (
            "run s.toml --exact --backend docker",
            "cannot use the backend docker",
        ),
        (
            "run --exact --system conclave -- true",
            "cannot use a command",
        ),
        ("run s.toml --exact --attach a.toml", "cannot be used with"),
        ("replay nowhere", "not the directory of a run"),
        ("replay s.toml", "not a complete bundle"),
        ("replay . --export s.toml", "s.toml exists"),
        ("replay . --dry-run", "--export <FILE>"),
        ("capture . --within 0s", "needs time"),
    ] {
        schism(dir.path(), line, 2, &[text]);
    }
    assert!(!dir.path().join("cache").exists());
    assert_exit_and_output(&dir, "exact-guest init", 2, "internal command");
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_distribution_without_debians_kernel_is_not_told_to_update() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for name in ["qemu-system-x86_64", "apt-get", "dpkg-query"] {
        crate::files::install_mock_program(dir, name, "");
    }
    let path = crate::files::install_mock_program(
        dir,
        "apt-cache",
        "[ $1 = madison ] && echo 'dpkg | 1ubuntu6 | noble'",
    );
    expect(
        with_cache(dir, &["doctor", "--exact"]).env("PATH", path),
        4,
        &["make the run on Debian"],
    );
}

#[test]
#[ignore = "needs QEMU and Debian's packages: ./test all"]
fn a_violation_is_captured_inspected_and_replayed_by_another_user() {
    let dir = dir_with_suite(SUITE);
    let dir = dir.path();
    schism(dir, "doctor --exact", 0, &["is deterministic"]);
    schism(dir, "run s.toml", 1, &[]);
    schism(
        dir,
        "replay results/t/latest",
        2,
        &["not an exact run", "schism capture"],
    );
    let captured = schism(
        dir,
        "capture results/t/latest/ids -j1",
        0,
        &["captured: schism replay"],
    );
    assert_eq!(captured.stdout.lines().count(), 1, "{}", captured.stdout);
    fs::rename(
        suite_run_dir(dir, "t-captured").join("ids"),
        dir.join("run"),
    )
    .unwrap();
    let contents = || {
        Vec::from_iter(
            files_in(&dir.join("run"))
                .iter()
                .map(|it| fs::read(it).unwrap()),
        )
    };
    let before = contents();
    schism(dir, "check run", 1, &["unique-ids"]);

    commands_see_the_moment_of_an_event(dir);
    another_user_replays_the_bundle(dir);
    assert!(before == contents(), "the stored run has changed");
    a_killed_replay_leaves_no_process(dir);
    changed_inputs_are_errors(dir);
}

fn commands_see_the_moment_of_an_event(dir: &Path) {
    let events = read_json_lines(dir.join("run/history.jsonl"));
    let kill = events.iter().find(|event| event["p"] == "nemesis").unwrap();
    let (number, seconds) = (&kill["i"], kill["t"].as_f64().unwrap() / 1e9);
    assert_contains(
        &read(dir.join("run/report.html")),
        &["schism replay . --at "],
    );
    let stopped = format!("stopped at {seconds:.6}s");
    let dumps = ["== n1: no process is running", "== c1: ", &stopped];
    schism(dir, &format!("replay run --at {number}"), 0, &dumps);
    // This one starts from a snapshot.
    let script = "hostname; ps | grep -c '[c]onclave serve'; exit 7";
    let args = ["replay", "run", "--at", "1s", "--", "sh", "-c", script];
    let out = expect(&mut with_cache(dir, &args), 7, &["stopped at 1.0"]);
    assert_eq!(out.stdout, "n1\n1\n");
    schism(dir, "replay run --at 1h", 2, &["the history ends at"]);
    schism(
        dir,
        "replay run --at 1 --node n9 -- true",
        125,
        &["the nodes are n1"],
    );
}

/// That user has no snapshot, so this also shows that a boot gives the same run.
fn another_user_replays_the_bundle(dir: &Path) {
    let home = tempfile::tempdir().unwrap();
    let (home, bundle) = (home.path(), home.path().join("bundle"));
    schism(
        dir,
        &format!("replay run --export {}", bundle.display()),
        0,
        &["Debian packages"],
    );
    let exe = home.join("schism");
    fs::copy(env!("CARGO_BIN_EXE_schism"), &exe).unwrap();
    let mut replay = program_command(
        home,
        exe.to_str().unwrap(),
        &["replay", "bundle", "--out", "out"],
    );
    replay
        .env("HOME", home)
        .env_remove("XDG_CACHE_HOME")
        .env_remove("TMPDIR");
    if nix::unistd::geteuid().is_root() {
        chown(home, Some(NOBODY), Some(NOBODY)).unwrap();
        replay.uid(NOBODY).gid(NOBODY);
    }
    expect(&mut replay, 0, &["identical: "]);
    for file in ["history.jsonl", "faults.jsonl", "nodes/n1/conclave.log"] {
        assert_eq!(
            read(home.join("out").join(file)),
            read(dir.join("run").join(file)),
            "{file}"
        );
    }
}

fn a_killed_replay_leaves_no_process(dir: &Path) {
    let mut replay = with_cache(dir, &["replay", "run"]);
    let mut replay = replay.stdout(Stdio::null()).spawn().unwrap();
    wait_until("QEMU runs", || has_qemu_with_image_in(dir));
    replay.kill().unwrap();
    replay.wait().unwrap();
    wait_until("QEMU is gone", || !has_qemu_with_image_in(dir));
}

fn changed_inputs_are_errors(dir: &Path) {
    let cache = dir.join("cache/schism/exact");
    for snapshot in files_in(&cache.join("snapshots")) {
        let mut bytes = fs::read(&snapshot).unwrap();
        bytes[100_000] ^= 1;
        fs::write(snapshot, bytes).unwrap();
    }
    schism(
        dir,
        "replay run --at 1s",
        4,
        &["the snapshot", "is damaged"],
    );
    let record: Value = serde_json::from_str(&read(dir.join("run/exact.json"))).unwrap();
    let (export, branch) = (
        "replay run --export new",
        serde_json::json!({ "at_ns": 1, "seed": 9 }),
    );
    for (field, value, line, code, text) in [
        (
            "qemu",
            "1.0".into(),
            "replay run",
            4,
            "recorded with QEMU 1.0",
        ),
        ("format", 99.into(), "replay run", 2, "upgrade schism"),
        (
            "image",
            "00".into(),
            "replay run",
            4,
            "images/00 is missing",
        ),
        ("job", "00".into(), "replay run", 4, "exact-job.tar differs"),
        ("has_secrets", true.into(), export, 2, "cannot be masked"),
        (
            "branch",
            branch,
            "replay run --at 300ms",
            4,
            "diverges at event",
        ),
    ] {
        let mut changed = record.clone();
        changed[field] = value;
        write(dir, "run/exact.json", changed.to_string());
        schism(dir, line, code, &[text]);
    }
}
