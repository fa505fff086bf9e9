//! Cleanup and results after a run is interrupted, killed, out of disk space or unable to start.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use crate::assertions::{assert_contains, assert_exits, sleep_briefly, wait_until};
use crate::files::{dir_with_suite, install_mock_program, read, write};
use crate::support::{ProcessOutput, command, program_command, run_to_exit, schism, suite_run_dir};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use serde_json::Value;

/// A suite that pauses a follower for the rest of the run.
fn paused_follower_suite(time_limit: &str) -> String {
    format!(
        r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
system = "conclave"
time-limit = "{time_limit}"
faults = [{{ at = "500ms", fault = "freeze", target = "follower", for = "{time_limit}" }}]
checker-params = {{ max_terms = 9 }}
"#
    )
}

/// A background run, in its own process group as under a shell.
pub struct BackgroundRun {
    child: Child,
    dir: tempfile::TempDir,
}

impl BackgroundRun {
    /// Starts a run, and waits until its fault is verified.
    fn start(time_limit: &str) -> BackgroundRun {
        let running =
            BackgroundRun::start_until_step("running workload", &paused_follower_suite(time_limit));
        running.wait_for_text("faults.jsonl", "\"verified\"");
        running
    }

    /// Starts a run, and waits until it reports this step.
    pub fn start_until_step(step: &str, spec: &str) -> BackgroundRun {
        let dir = dir_with_suite(spec);
        let mut command = command(&dir, &["run", "s.toml"]);
        let mut child = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        // The rest of stderr is never read, which schism must tolerate.
        let shown = lines
            .map_while(Result::ok)
            .find(|line| line.ends_with(step));
        assert!(shown.is_some(), "the run ended before {step}");
        BackgroundRun { child, dir }
    }

    pub fn run_dir(&self) -> PathBuf {
        suite_run_dir(self.dir.path(), "t").join("a")
    }

    /// Waits until a file in the run directory contains `words`.
    pub fn wait_for_text(&self, file: &str, words: &str) {
        wait_until(&format!("{file} contains {words}"), || {
            std::fs::read_to_string(self.run_dir().join(file))
                .is_ok_and(|text| text.contains(words))
        });
    }

    /// Signals the whole process group, as Ctrl-C in a terminal does.
    fn signal(&self, signal: Signal) {
        killpg(Pid::from_raw(self.child.id().try_into().unwrap()), signal).unwrap();
    }

    /// Kills the controller with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits for the controller, and returns its exit code.
    pub fn wait_for_exit(&mut self) -> Option<i32> {
        self.child.wait().unwrap().code()
    }
}

/// Processes whose command line or environment names this directory.
pub fn processes_using_dir(dir: &Path) -> Vec<String> {
    let marker = dir.to_str().unwrap().as_bytes().to_vec();
    let names = |bytes: &[u8]| bytes.windows(marker.len()).any(|window| window == marker);
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let path = entry.path();
        let read = |file| std::fs::read(path.join(file)).unwrap_or_default();
        let cwd = std::fs::read_link(path.join("cwd")).unwrap_or_default();
        if names(&read("cmdline")) || names(&read("environ")) || cwd.starts_with(dir) {
            found.push(String::from_utf8_lossy(&read("cmdline")).replace('\0', " "));
        }
    }
    found
}

/// Asserts that no mount or process of the run remains.
fn assert_no_mounts_or_processes(dir: &Path) {
    let mounts = read("/proc/self/mountinfo");
    assert!(!mounts.contains(dir.to_str().unwrap()), "{mounts}");
    for _ in 0..200 {
        if processes_using_dir(dir).is_empty() {
            return;
        }
        sleep_briefly();
    }
    panic!("left behind: {:?}", processes_using_dir(dir));
}

/// Reads `result.json` from a run directory.
pub fn read_result(dir: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(dir.join("result.json")).unwrap()).unwrap()
}

fn assert_signal_heals_and_saves_results(signal: Signal, code: i32) {
    let mut running = BackgroundRun::start("60s");
    running.signal(signal);
    assert_eq!(running.wait_for_exit(), Some(code));
    let dir = running.run_dir();
    let result = read_result(&dir);
    assert_eq!(result["outcome"], "interrupted");
    assert_eq!(result["faults"][0]["landed"], true, "{}", result["faults"]);
    assert_eq!(result["faults"][0]["healed"], true, "{}", result["faults"]);
    let ledger = read(dir.join("faults.jsonl"));
    assert!(ledger.contains("\"verified-healed\"") && ledger.contains("\"healed-all\""));
    assert!(dir.join("report.html").exists() && dir.join("plan.toml").exists());
    assert_exits(0, &dir, &["check", ".", "--checker", "linearizable"]);
    assert_no_mounts_or_processes(running.dir.path());
}

#[test]
fn sigint_heals_and_saves_results() {
    assert_signal_heals_and_saves_results(Signal::SIGINT, 130);
}

#[test]
fn sigterm_heals_and_saves_results() {
    assert_signal_heals_and_saves_results(Signal::SIGTERM, 143);
}

#[test]
fn an_interrupt_during_startup_still_writes_a_result() {
    let mut running = BackgroundRun::start_until_step("starting", &paused_follower_suite("60s"));
    running.signal(Signal::SIGINT);
    assert_eq!(running.wait_for_exit(), Some(130));
    let result = read_result(&running.run_dir());
    assert_eq!(result["outcome"], "interrupted");
    assert!(running.run_dir().join("report.html").exists());
    assert_no_mounts_or_processes(running.dir.path());
}

#[test]
fn a_second_interrupt_exits_immediately_without_leaking_processes() {
    let mut running = BackgroundRun::start("60s");
    running.signal(Signal::SIGINT);
    running.signal(Signal::SIGINT);
    // The kernel may coalesce the two signals; the exit code is the same.
    assert_eq!(running.wait_for_exit(), Some(130));
    assert_no_mounts_or_processes(running.dir.path());
}

#[test]
fn a_killed_controller_leaves_a_readable_history_and_no_processes() {
    let mut running = BackgroundRun::start("60s");
    running.signal(Signal::SIGKILL);
    assert_eq!(running.wait_for_exit(), None);
    assert_no_mounts_or_processes(running.dir.path());
    // A truncated history cannot pass.
    let checked = assert_exits(
        3,
        running.run_dir(),
        &["check", ".", "--checker", "linearizable"],
    );
    assert_contains(&checked.stdout, &["has no end"]);
}

/// Finds a node's agent among the descendants of a controller.
fn agent_pid(controller: u32, node: &str) -> Pid {
    let parent = |pid: u32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let (_, rest) = stat.rsplit_once(')')?;
        rest.split(' ').nth(2)?.parse::<u32>().ok()
    };
    let is_agent = |&pid: &u32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let mut args = line.split(|&byte| byte == 0).skip(1);
        args.next() == Some(b"agent") && args.next() == Some(node.as_bytes()) && {
            let mut above = std::iter::successors(Some(pid), |&pid| parent(pid));
            above.any(|pid| pid == controller)
        }
    };
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    let mut all = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Pid::from_raw(all.find(is_agent).unwrap().cast_signed())
}

#[test]
fn a_run_ends_when_a_node_is_lost() {
    let mut running = BackgroundRun::start("10m");
    kill(agent_pid(running.pid(), "n2"), Signal::SIGKILL).unwrap();
    assert_eq!(running.wait_for_exit(), Some(4));
    let dir = running.run_dir();
    let result = read_result(&dir);
    assert_eq!(result["outcome"], "harness-failed", "{result}");
    let stages = result["harness"].as_array().unwrap();
    let drive = stages.iter().find(|stage| stage["name"] == "drive");
    let why = drive.unwrap()["error"].as_str().unwrap();
    assert!(why.starts_with("n2 was lost"), "{why}");
    // The loss is recorded as a host problem, so that `schism check` excuses it too.
    let history = read(dir.join("history.jsonl"));
    let stopped = |line: &str| line.contains(r#""node":"n2""#) && line.contains(r#""stopped""#);
    assert!(history.lines().any(stopped));
    assert_no_mounts_or_processes(running.dir.path());
}

#[test]
fn a_stored_plan_replays_unchanged() {
    let spec = paused_follower_suite("8s").replace("faults = [", "# faults = [")
        + "random-faults = { faults = [\"freeze\", \"cut\"] }\ncoverage = { required = [] }\n";
    let dir = dir_with_suite(spec);
    let plan = |spec: &str, seed: &[&str]| {
        let results = tempfile::tempdir_in(dir.path()).unwrap();
        let mut args = vec!["run", spec, "--results", results.path().to_str().unwrap()];
        args.extend(seed);
        let out = assert_exits(0, &dir, &args);
        assert!(
            !out.stdout.contains('\u{1b}') && !out.stderr.contains('\u{1b}'),
            "colour"
        );
        let mut batches = std::fs::read_dir(results.path().join("t")).unwrap();
        let batch = batches.next().unwrap().unwrap();
        let plan = read(batch.path().join("a/plan.toml"));
        // `hit` records the resolved target, which differs between runs with the leader.
        let (hits, plan): (Vec<&str>, Vec<&str>) =
            plan.lines().partition(|line| line.starts_with("hit = "));
        assert!(!hits.is_empty(), "{plan:?}");
        plan.join("\n")
    };
    let first = plan("s.toml", &["--seed", "7"]);
    assert_contains(&first, &["seed = 7", "fault = "]);
    write(&dir, "plan.toml", &first);
    assert_eq!(plan("plan.toml", &[]), first);
    assert_eq!(plan("s.toml", &["--seed", "7"]), first);
}

#[test]
fn an_interrupted_doctor_removes_its_temporary_files() {
    let dir = tempfile::tempdir().unwrap();
    let is_clear = || std::fs::read_dir(dir.path()).unwrap().next().is_none();
    let mut doctor = command(Path::new("/"), &["doctor"])
        .env("TMPDIR", dir.path())
        .stdout(Stdio::null())
        .process_group(0)
        .spawn()
        .unwrap();
    // Wait until there is something to clean up.
    while is_clear() && doctor.try_wait().unwrap().is_none() {
        std::thread::yield_now();
    }
    kill(Pid::from_raw(doctor.id().cast_signed()), Signal::SIGTERM).unwrap();
    let ended = doctor.wait().unwrap();
    assert!(is_clear(), "a folder is left");
    assert_eq!(ended.code(), Some(143));
}

#[test]
fn a_full_disk_exits_4_and_keeps_the_history() {
    let dir = dir_with_suite(paused_follower_suite("6s"));
    std::fs::create_dir(dir.path().join("small")).unwrap();
    // The small file system exists only in this mount namespace, so the history is copied out.
    let script = "mount -t tmpfs -o size=4m none small || exit 99
        \"$0\" run s.toml --results small & pid=$!
        until grep -q verified small/t/*/a/faults.jsonl 2>/dev/null; do sleep 0.1; done
        dd if=/dev/zero of=small/filler bs=4k 2>/dev/null
        wait $pid; code=$?
        cp small/t/2*/a/history.jsonl kept.jsonl; exit $code";
    let exe = env!("CARGO_BIN_EXE_schism");
    let mut unshare = program_command(&dir, "unshare", &["-rm", "sh", "-c", script, exe]);
    let out = run_to_exit(&mut unshare);
    assert_eq!(out.code, 4, "{}", out.stderr);
    assert_contains(&out.stderr, &["No space left", "history.jsonl"]);
    assert_exits(
        3,
        &dir,
        &["check", "kept.jsonl", "--checker", "linearizable"],
    );
}

/// Runs a cell without faults, with a script in place of `etcd`.
fn run_with_fake_etcd(script: &str, dir: &Path) -> ProcessOutput {
    let path = install_mock_program(dir, "etcd", script);
    let spec = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
system = "etcd"
time-limit = "6s"
settle = "2s"
asserts = ["linearizable"]
"#;
    write(dir, "s.toml", spec);
    run_to_exit(command(dir, &["run", "s.toml"]).env("PATH", path))
}

#[test]
fn a_startup_failure_is_reported_with_its_node_and_log() {
    // Only n2 fails, while the controller waits for n1.
    let script = "[ \"$1\" = --version ] && { echo 'etcd Version: 0.0'; exit 0; }
        [ \"$2\" = n2 ] || exec sleep 60
        echo 'the disk is on fire' >&2; exit 7";
    let dir = tempfile::tempdir().unwrap();
    let out = run_with_fake_etcd(script, dir.path());
    assert_eq!(out.code, 4, "{}{}", out.stdout, out.stderr);
    assert_contains(
        &out.stderr,
        &["n2", "system", "status 7", "the disk is on fire"],
    );
    assert_no_mounts_or_processes(dir.path());
}

/// Runs a cell without faults, sends SIGTERM to the process whose command line contains `args`
/// after the first successful operation, and waits for the run to end.
fn run_and_terminate_process(args: &str, workload: &str) -> (BackgroundRun, Option<i32>) {
    let spec = paused_follower_suite("5s")
        .replace("register", workload)
        .replace("faults = ", "settle = \"1s\" # ");
    let mut running = BackgroundRun::start_until_step("running workload", &spec);
    running.wait_for_text("history.jsonl", "\"type\":\"ok\"");
    let dir = running.run_dir().to_str().unwrap().to_owned();
    let matches_args = |pid: &String| {
        let own = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let cwd = std::fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
        cwd.starts_with(&dir) && own.replace('\0', " ").contains(args)
    };
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    let mut names = all.filter_map(|entry| entry.file_name().into_string().ok());
    let pid = names.find(matches_args).expect("the program runs");
    kill(Pid::from_raw(pid.parse().unwrap()), Signal::SIGTERM).unwrap();
    let code = running.wait_for_exit();
    assert_no_mounts_or_processes(running.dir.path());
    (running, code)
}

#[test]
fn an_externally_terminated_server_is_a_crash() {
    let (running, code) = run_and_terminate_process("--name n3", "register");
    assert_eq!(code, Some(1));
    let dir = running.run_dir();
    let result = read_result(&dir);
    assert_eq!(result["outcome"], "violation");
    let sentence = result["sentence"].to_string();
    assert!(sentence.contains("on n3 at"), "{sentence}");
    // The crash is the only violation.
    let checked = schism(&dir, &["check", "."]);
    let violations = checked.stdout.matches("✗ VIOLATED").count();
    assert_eq!((checked.code, violations), (1, 1), "{}", checked.stdout);
}

#[test]
fn a_terminated_protected_resource_is_a_harness_failure() {
    let (running, code) = run_and_terminate_process("conclave vault", "lock");
    assert_eq!(code, Some(4));
    let sentence = read_result(&running.run_dir())["sentence"].to_string();
    assert!(sentence.contains("vault exited (signal 15)"), "{sentence}");
}
