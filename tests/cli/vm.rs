//! The `vm` backend: boots guests under QEMU, suspends one and sets its system clock.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{read_json_lines, write};
use crate::support::{command, run_to_exit, suite_run_dir};

const SUITE: &str = include_str!("vm.toml");

/// A stopped QEMU process whose disk is in `dir`.
fn find_stopped_qemu(dir: &Path) -> Option<Pid> {
    let disk = format!("file={}/", dir.display());
    fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let read = |name| fs::read_to_string(entry.path().join(name)).ok();
        (read("status")?.contains("State:\tT") && read("cmdline")?.contains(&disk))
            .then(|| Pid::from_raw(pid))
    })
}

#[test]
fn suspend_is_refused_on_the_local_backend() {
    let dir = tempfile::tempdir().unwrap();
    let suite = SUITE
        .replace("\"vm\"", "\"local\"")
        .replace("machine-clock", "clock");
    write(&dir, "guests.toml", suite);
    let out = assert_exits(2, &dir, &["run", "guests.toml"]);
    assert_contains(&out.stderr, &["cannot inject `suspend`", "--backend vm"]);
}

#[test]
#[ignore = "needs root, QEMU and mmdebstrap: ./test all"]
fn a_guest_is_suspended_and_its_clock_is_stepped() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "guests.toml", SUITE);
    let run = |args: &[&str], code| {
        let out = run_to_exit(command(dir, args).env("XDG_CACHE_HOME", dir));
        assert_eq!(out.code, code, "{}{}", out.stdout, out.stderr);
    };
    run(&["image", "build", "conclave", "--backend", "vm"], 0);
    thread::scope(|scope| {
        // The run is inconclusive because the first suspension is cut short.
        let running = scope.spawn(|| run(&["run", "guests.toml"], 3));
        while !running.is_finished() {
            if let Some(guest) = find_stopped_qemu(dir) {
                kill(guest, Signal::SIGCONT).unwrap();
                break;
            }
            #[expect(clippy::disallowed_methods, reason = "polls /proc")]
            thread::sleep(Duration::from_millis(100));
        }
    });

    let events = read_json_lines(suite_run_dir(dir, "guests").join("faults/history.jsonl"));
    let fault = |id: u64, phase: &str| {
        let mut faults = events.iter().filter(|event| event["p"] == "nemesis");
        faults
            .find(|event| event["value"]["id"] == id && event["value"]["phase"] == phase)
            .unwrap()
    };
    for id in 1..=4 {
        let end = fault(id, "end");
        assert_eq!(end["value"]["verified"], id != 1, "{end}");
    }
    let ns = |value: &Value| value.as_u64().unwrap();
    let (begin, end) = (ns(&fault(2, "begin")["t"]), ns(&fault(2, "end")["t"]));
    for event in events
        .iter()
        .filter(|event| event["node"] == "n1" && event["f"] == "host")
    {
        let stall = ns(&event["value"]["from_ns"])..ns(&event["value"]["until_ns"]);
        assert!(!stall.contains(&begin.midpoint(end)), "{event}");
    }
}
