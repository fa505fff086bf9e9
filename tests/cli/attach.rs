//! Tests `--attach` against a supervised etcd cluster with existing data, on hosts 2 to 4 of
//! `machines.sh`.

mod systems;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::assertions::{assert_contains, split_args, wait_until};
use crate::files::{read, write};
use crate::lifecycle::read_result;
use crate::machines::SshHosts;
use crate::support::{ProcessOutput, schism, suite_run_dir};

const ATTACH: &str = r#"
system = "etcd"
hosts = ["vm2", "vm3", "vm4"]
health = "! cat alert"
health-every = "200ms"
[services.etcd]
start = "sh /run/member start"
stop = "sh /run/member stop"
pid = "sh /run/member pid"
log = "/run/etcd/log"
"#;
const CTL: &str = "etcdctl --endpoints 10.77.0.2:2379,10.77.0.3:2379,10.77.0.4:2379";
const LASTING_FAULTS: &str = r#"faults = [
    { at = "1s", fault = "freeze", target = "n1", for = "5m" },
    { at = "1s", fault = "kill", target = "n2", for = "5m" },
    { at = "1s", fault = "cut", target = "c1-n3", for = "5m" },
]"#;

const PAUSE_N1: &str = "faults = [{ at = '1s', fault = 'freeze', target = 'n1', for = '5m' }]";

fn suite_with_cell(cell: &str) -> String {
    format!(
        "name = 't'\n[defaults]\nsystem = 'etcd'\nworkload = 'register'\n[[cell]]\nid = 'a'\n{cell}"
    )
}

#[track_caller]
fn assert_controller_exit(controller: Child, code: i32, message: &str) {
    let out = ProcessOutput::from_output(&controller.wait_with_output().unwrap());
    assert_output(&out, code, message);
}

#[track_caller]
fn assert_output(out: &ProcessOutput, code: i32, message: &str) {
    let output = format!("{}{}", out.stdout, out.stderr);
    let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        out.code == code && words.contains(message),
        "exit {}, expected {code} and `{message}`: {output}",
        out.code
    );
}

struct AttachedEtcd {
    lab: SshHosts,
    dir: TempDir,
    /// All keys with their values and revisions, before any run.
    data: Value,
}

impl AttachedEtcd {
    fn new() -> AttachedEtcd {
        let mut etcd = AttachedEtcd {
            lab: SshHosts::new(),
            dir: tempfile::tempdir().unwrap(),
            data: Value::Null,
        };
        let lab = &etcd.lab;
        let path = format!("/proc/{}/root/run/member", lab.init_pid());
        fs::write(path, include_str!("attach.sh")).unwrap();
        lab.exec(1, "for i in 1 2 3 4 5 6; do touch /run/m$i/allow-attach; done; mkdir /run/etcd; echo 'panic: last year' >/run/etcd/log");
        for host in 2..=4 {
            lab.exec(host, "sh /run/member start");
        }
        wait_until("etcd is healthy", || {
            lab.exec(1, &format!("{CTL} endpoint health >&2; echo $?")) == "0\n"
        });
        // The keys that the client uses without a prefix, and neighbours of the prefix.
        let keys = "register/0 register/1 register/default lock/0 lock/default set/default/1 ids compact schism/mine schism0";
        lab.exec(
            1,
            &format!("for key in {keys}; do {CTL} put $key precious; done"),
        );
        etcd.data = etcd.dump_keys()["kvs"].take();
        assert_eq!(etcd.data.as_array().unwrap().len(), 10);
        etcd
    }

    fn dump_keys(&self) -> Value {
        serde_json::from_str(&self.lab.exec(1, &format!("{CTL} get '' --prefix -w json"))).unwrap()
    }

    fn spawn_controller(&self, attach: &str, cell: &str, flags: &[&str]) -> Child {
        let dir = self.dir.path();
        let _ = fs::remove_dir_all(dir.join("results"));
        write(dir, "attach.toml", attach);
        let mut command = self.lab.suite_command(dir, &suite_with_cell(cell), &[]);
        command.args(["--attach", "attach.toml"]).args(flags);
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// Starts a run, and waits until `faults` faults are in effect.
    fn spawn_until_faults_verified(&self, cell: &str, faults: usize) -> Child {
        let mut controller = self.spawn_controller(ATTACH, cell, &[]);
        let verified = |batch: &Path| {
            fs::read_to_string(batch.join("a/faults.jsonl"))
                .unwrap_or_default()
                .matches(r#""verified""#)
                .count()
        };
        wait_until("the faults are verified", || {
            let mut batches = fs::read_dir(self.dir.path().join("results/t"))
                .into_iter()
                .flatten();
            batches.any(|batch| verified(&batch.unwrap().path()) >= faults)
                || controller.try_wait().unwrap().is_some()
        });
        if controller.try_wait().unwrap().is_some() {
            panic!("the run ended early: {:?}", controller.wait_with_output());
        }
        controller
    }

    fn cell_dir(&self, id: &str) -> PathBuf {
        suite_run_dir(self.dir.path(), "t").join(id)
    }

    fn assert_cluster_restored(&self) {
        self.lab.wait_until_clean();
        self.lab.exec(
            1,
            &format!(
                "{CTL} endpoint health && ! ls /run/schism-attach-* && ! cat /run/m*/attach.log"
            ),
        );
        let store = self.dump_keys();
        assert_eq!(store["kvs"], self.data);
        let revision = store["header"]["revision"].as_u64().unwrap();
        assert!(revision > 11, "the run wrote nothing");
    }
}

#[test]
fn unsafe_cells_and_bad_files_are_refused_before_connecting() {
    let dir = tempfile::tempdir().unwrap();
    let hosts =
        (1..=6).map(|at| format!("[[machine]]\nname = 'vm{at}'\nhost = '127.0.0.1'\nport = 0\n"));
    write(&dir, "m.toml", hosts.collect::<String>());
    let refused = |attach: &str, cell: &str, message: &str| {
        write(&dir, "a.toml", attach);
        write(&dir, "s.toml", suite_with_cell(cell));
        let args = split_args("run s.toml --machines m.toml --attach a.toml");
        assert_output(&schism(&dir, &args), 2, message);
    };
    for (cell, message) in [
        ("faults = [{ fault = 'wipe' }]", "`wipe` destroys data"),
        (
            "phases = [{ workload = [] }, { wait = '1s' }, { workload = 'register' }, { wait = '5s' }]",
            "put a `wait` before `workload = []`",
        ),
        (
            "random-faults = { faults = ['kill', 'corrupt'] }",
            "`corrupt` destroys data",
        ),
        (
            "faults = [{ fault = 'power-loss' }]",
            "`power-loss` needs control",
        ),
        (
            "faults = [{ fault = 'remove-member' }]",
            "`remove-member` needs control",
        ),
        ("faults = [{ fault = 'compact' }]", "`compact` is a script"),
        ("faults = [{ fault = 'clock' }]", "add it to `allow-faults`"),
        (
            "faults = [{ fault = 'rolling-restart', system-params = { pre-vote = true } }]",
            "cannot reconfigure",
        ),
        (
            "system-params = { pre-vote = true }",
            "assumes `pre-vote = true`",
        ),
        (
            "phases = [{ wait = { command = 'true' } }]",
            "may change any data",
        ),
        ("nodes = 5", "`hosts` lists 3"),
        ("system = 'conclave'", "the attached cluster is etcd"),
    ] {
        refused(ATTACH, cell, message);
    }
    for (from, to, message) in [
        (
            "hosts =",
            "allow-faults = ['compact']\nhosts =",
            "cannot be allowed",
        ),
        ("vm4", "vm9", "unknown host"),
        ("vm4", "vm3", "listed twice"),
        ("services.etcd", "services.db", "unknown service"),
        ("services.etcd", "overrides.vm2.etcd", "not defined for vm3"),
        ("stop =", "unit =", "set either"),
        ("200ms", "0s", "above zero"),
    ] {
        refused(&ATTACH.replace(from, to), "", message);
    }
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn dry_and_refused_runs_change_nothing() {
    let etcd = AttachedEtcd::new();
    let pids = || etcd.lab.exec(1, "cat /run/etcd/*/pid");
    let before = pids();
    let controller = etcd.spawn_controller(ATTACH, LASTING_FAULTS, &["--dry-run"]);
    assert_controller_exit(controller, 0, "kill n2 for");
    let other = ATTACH
        .replace("\"etcd\"", "\"conclave\"")
        .replace(".etcd]", ".conclave]");
    let controller = etcd.spawn_controller(&other, "system = 'conclave'", &[]);
    assert_controller_exit(controller, 2, "does not support `delete-prefix`");
    let wrong = ATTACH.replace("sh /run/member pid", "sleep 5 >/dev/null 2>&1 & echo $!");
    let controller = etcd.spawn_controller(&wrong, "", &["--dry-run"]);
    assert_controller_exit(controller, 2, "belongs to another process");
    let other_port = ATTACH.replace("[services.etcd]", "[services.etcd]\nport = 2479");
    let controller = etcd.spawn_controller(&other_port, "", &["--dry-run"]);
    assert_controller_exit(controller, 2, "does not listen on port 2479");
    let with_helper = "extends = 'etcd'\n[services.helper]\nstart = 'exec sleep 60'";
    write(&etcd.dir, "own/system.toml", with_helper);
    let helper = "[services.helper]\nstart = 'true'\nstop = 'true'\nlog = '/run/etcd/log'\n\
        pid = 'sleep 5 >/dev/null 2>&1 & echo $!'\n";
    let unknown = ATTACH.replace("\"etcd\"", "\"own\"") + helper;
    let controller = etcd.spawn_controller(&unknown, "system = './own'", &[]);
    assert_controller_exit(controller, 2, "may belong to another cluster");
    let vouched = unknown + "port = false";
    let controller = etcd.spawn_controller(&vouched, "system = './own'", &["--dry-run"]);
    assert_controller_exit(controller, 0, "helper is process");
    let stopped = ATTACH.replace("sh /run/member pid", "echo 0");
    let controller = etcd.spawn_controller(&stopped, "", &[]);
    assert_controller_exit(controller, 4, "n1, on vm2: etcd: not running");
    etcd.lab.exec(1, "rm /run/m5/allow-attach");
    let controller = etcd.spawn_controller(ATTACH, "", &[]);
    assert_controller_exit(controller, 4, "does not allow `--attach`");
    etcd.lab.wait_until_clean();
    assert_eq!(etcd.dump_keys()["header"]["revision"], 11);
    assert_eq!(pids(), before);
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn an_attached_run_ignores_old_log_lines_and_preserves_existing_keys() {
    let etcd = AttachedEtcd::new();
    let cell = r#"asserts = ["crash", "log-pattern", "linearizable"]
    faults = [
        { at = "1s", fault = "restart", target = "follower", for = "500ms" },
        { at = "4s", fault = "kill", target = "leader", params = { restart = false } },
    ]"#;
    assert_controller_exit(etcd.spawn_controller(ATTACH, cell, &[]), 0, "");
    let history = read(etcd.cell_dir("a").join("history.jsonl"));
    assert_eq!(history.matches(r#""f":"exit""#).count(), 2);
    let log = read(etcd.cell_dir("a").join("nodes/n1/etcd.log"));
    assert!(log.contains("became leader"), "{log}");
    etcd.assert_cluster_restored();
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn hosts_restore_the_cluster_after_the_controller_is_killed() {
    let etcd = AttachedEtcd::new();
    let mut controller = etcd.spawn_until_faults_verified(LASTING_FAULTS, 3);
    controller.kill().unwrap();
    controller.wait().unwrap();
    etcd.assert_cluster_restored();
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn a_failed_health_check_heals_and_stops_the_suite() {
    let etcd = AttachedEtcd::new();
    let controller =
        etcd.spawn_until_faults_verified(&format!("{LASTING_FAULTS}\n[[cell]]\nid = 'b'"), 3);
    write(&etcd.dir, "alert", "checkout is down");
    assert_controller_exit(controller, 4, "the health command failed");
    let stages = read_result(&etcd.cell_dir("b"))["harness"].to_string();
    assert_contains(&stages, &["not started"]);
    assert!(!etcd.cell_dir("b").join("nodes").exists());
    etcd.assert_cluster_restored();
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn a_supervisor_neither_causes_nor_hides_a_crash() {
    let etcd = AttachedEtcd::new();
    let unstoppable = ATTACH.replace("sh /run/member stop", "true");
    let kill = "faults = [{ at = '1s', fault = 'kill', target = 'follower', for = '2s' }]";
    let controller = etcd.spawn_controller(&unstoppable, kill, &[]);
    assert_controller_exit(controller, 4, "restarted while a fault kept it down");
    for (host, code, message) in [
        (2, 4, "terminated while paused"),
        (3, 1, "Unexpected exit of etcd on n2"),
    ] {
        let controller = etcd.spawn_until_faults_verified(PAUSE_N1, 1);
        etcd.lab.exec(host, "kill -KILL $(sh /run/member pid)");
        assert_controller_exit(controller, code, message);
    }
    etcd.assert_cluster_restored();
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn the_cleanup_of_a_lost_host_is_not_reported_as_data_loss() {
    let etcd = AttachedEtcd::new();
    let controller = etcd.spawn_until_faults_verified(PAUSE_N1, 1);
    // The agent is the only child of the process that the restore plan is named after.
    etcd.lab.exec(2, "for pid in $(ip netns pids m2); do ! ls /run/schism-attach-$pid-* || kill -KILL $(cat /proc/$pid/task/$pid/children); done");
    assert_controller_exit(controller, 4, "n1");
    let run = etcd.cell_dir("a");
    assert!(run.join("history.unchecked.jsonl").exists());
    etcd.assert_cluster_restored();
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn a_workload_without_clients_gets_its_faults() {
    let cell = "workload = 'status'\nfaults = [{ at = '1s', fault = 'freeze', target = 'follower', for = '500ms' }]\ntime-limit = '6s'";
    let etcd = AttachedEtcd::new();
    assert_controller_exit(etcd.spawn_controller(ATTACH, cell, &[]), 0, "1/1 fault");
}

#[test]
#[ignore = "needs root, sshd and etcd: ./test nightly backends"]
fn an_assessment_tries_only_the_allowed_events_and_restores_the_cluster() {
    let etcd = AttachedEtcd::new();
    write(&etcd.dir, "attach.toml", ATTACH);
    let args = split_args("assess etcd --attach attach.toml --event leader-pause,power-loss");
    let mut command = etcd.lab.command_on_hosts(6, etcd.dir.path(), &args, &[]);
    let out = ProcessOutput::from_output(&command.output().unwrap());
    assert_output(&out, 0, "✓ the leader freezes");
    assert_output(&out, 0, "not tried: all lose power");
    etcd.assert_cluster_restored();
}
