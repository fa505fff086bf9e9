//! Host stalls and resource exhaustion never cause a false positive.

use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::assertions::assert_contains;
use crate::files::{dir_with_suite, read, write};
use crate::lifecycle::{BackgroundRun, read_result};
use crate::support::{program_command, schism};

const WITHOUT_FAULTS: &str = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
system = "conclave"
time-limit = "7s"
settle = "3s"
checker-params = { max_terms = 3 }
"#;

/// The node and duration in ms of each host problem with this reason in a run's history.
fn recorded_host_problems(running: &BackgroundRun, why: &str) -> Vec<(Value, u64)> {
    let history = read(running.run_dir().join("history.jsonl"));
    let events = history.lines().filter(|line| line.contains("\"host\""));
    let events = events.map(|line| serde_json::from_str::<Value>(line).unwrap());
    events
        .filter(|event| event["f"] == "host" && event["value"]["why"] == why)
        .map(|event| {
            let ns = |name: &str| event["value"][name].as_u64().unwrap();
            (
                event["node"].clone(),
                (ns("until_ns") - ns("from_ns")) / 1_000_000,
            )
        })
        .collect()
}

/// A process and its descendants.
fn process_tree(root: u32) -> Vec<Pid> {
    let mut pids = vec![root];
    let mut visited = 0;
    while let Some(&next) = pids.get(visited) {
        visited += 1;
        let tasks = std::fs::read_dir(format!("/proc/{next}/task")).into_iter();
        for task in tasks.flatten().flatten() {
            let children = std::fs::read_to_string(task.path().join("children"));
            for child in children.unwrap_or_default().split_whitespace() {
                pids.push(child.parse().unwrap());
            }
        }
    }
    let to_pid = |pid: u32| Pid::from_raw(pid.cast_signed());
    pids.into_iter().map(to_pid).collect()
}

#[expect(clippy::disallowed_methods, reason = "other processes stand still")]
fn pause_processes(pids: &[Pid], ms: u64) {
    for &pid in pids {
        let _ = kill(pid, Signal::SIGSTOP);
    }
    std::thread::sleep(Duration::from_millis(ms));
    for &pid in pids.iter().rev() {
        let _ = kill(pid, Signal::SIGCONT);
    }
}

#[test]
fn a_stalled_harness_causes_no_false_positive() {
    let mut running = BackgroundRun::start_until_step("running workload", WITHOUT_FAULTS);
    running.wait_for_text("history.jsonl", "\"type\":\"ok\"");
    let all = process_tree(running.pid());
    assert!(all.len() > 5, "{all:?}");
    pause_processes(&all[..1], 2_500);
    running.wait_for_text("history.jsonl", "\"why\":\"stopped\"");
    pause_processes(&all, 2_500);
    let code = running.wait_for_exit();
    let result = read_result(&running.run_dir());
    assert!(matches!(code, Some(0 | 3)), "{}", result["sentence"]);
    let stopped = recorded_host_problems(&running, "stopped");
    let long = |of_harness: bool| {
        let is_long = |one: &&(Value, u64)| one.0.is_null() == of_harness && one.1 >= 2_400;
        stopped.iter().filter(is_long).count()
    };
    assert!(long(true) >= 2 && long(false) >= 3, "{stopped:?}");
    let host = result["environment"]["host"].as_str().unwrap();
    assert!(host.contains("stalled for 2"), "{host}");
}

#[test]
fn time_after_the_workload_stops_does_not_count_as_an_outage() {
    let spec = WITHOUT_FAULTS.replace("7s", "4s")
        + "faults = [{ at = \"2500ms\", fault = \"freeze\", target = \"follower\", for = \"5s\" }]";
    let mut running = BackgroundRun::start_until_step("running workload", &spec);
    let code = running.wait_for_exit();
    let result = read_result(&running.run_dir());
    assert!(matches!(code, Some(0 | 3)), "{}", result["sentence"]);
    running.wait_for_text("history.jsonl", "\"asked\"");
}

#[test]
fn a_briefly_full_disk_exits_4() {
    let dir = dir_with_suite(WITHOUT_FAULTS);
    std::fs::create_dir(dir.path().join("small")).unwrap();
    // The small file system exists only in this mount namespace.
    let script = "mount -t tmpfs -o size=8m none small || exit 99
        \"$0\" run s.toml --results small & pid=$!
        until grep -q '\"ok\"' small/t/*/a/history.jsonl 2>/dev/null; do sleep 0.1; done
        dd if=/dev/zero of=small/filler bs=4k 2>/dev/null
        sleep 1; rm small/filler
        wait $pid";
    let exe = env!("CARGO_BIN_EXE_schism");
    let output = program_command(&dir, "unshare", &["-rm", "sh", "-c", script, exe]).output();
    let output = output.unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(4), "{printed}");
}

#[test]
fn cpu_starvation_causes_no_false_positive() {
    let dir = dir_with_suite(WITHOUT_FAULTS);
    // Everything shares one CPU with busy loops of a higher priority.
    let script = "for i in 1 2 3; do while :; do :; done & busy=\"$busy $!\"; done
        nice -n 15 \"$0\" run s.toml; code=$?
        kill $busy; exit $code";
    let exe = env!("CARGO_BIN_EXE_schism");
    let args = ["-c", "0", "sh", "-c", script, exe];
    let output = program_command(&dir, "taskset", &args).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    // Startup or healing may time out.
    let code = output.status.code();
    assert!(matches!(code, Some(0 | 3 | 4)), "{code:?}: {printed}");
}

#[test]
fn an_out_of_memory_kill_is_not_reported_as_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let history = r#"{"schism":1,"kind":"history","workload":"register","nodes":["n1"],"checkers":["crash"],"params":{}}
{"i":0,"t":0,"p":"observer","node":"n1","type":"info","f":"start","value":{"service":"db"}}
{"i":1,"t":700,"p":"observer","node":"n1","type":"info","f":"exit","value":{"service":"db","how":"signal 9"}}
"#;
    let check = |history: &str| {
        write(&dir, "h.jsonl", history);
        schism(&dir, &["check", "h.jsonl", "--checker", "crash"])
    };
    assert_eq!(check(history).code, 1);
    let killed = r#"{"i":2,"t":900,"p":"observer","node":"n1","type":"info","f":"host","value":{"why":"out-of-memory","from_ns":500,"until_ns":900}}"#;
    let out = check(&format!("{history}{killed}\n"));
    assert_eq!(out.code, 3, "{}{}", out.stdout, out.stderr);
    assert_contains(&out.stdout, &["ran out of memory"]);
}
