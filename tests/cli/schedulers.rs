//! Job files from `schism render`, run by a local Slurm or validated against a schema.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::assertions::{assert_contains, assert_exits, wait_until};
use crate::files::{write, write_executable};
use crate::suite_runs::{SUITE, read_summary, run_python};
use crate::support::{program_command, run_to_exit, schism, suite_run_dir};

/// A single-node Slurm cluster in a temporary directory, stopped when dropped.
struct Slurm {
    dir: tempfile::TempDir,
    daemons: Vec<Child>,
}

impl Slurm {
    fn start() -> Slurm {
        assert!(nix::unistd::geteuid().is_root(), "Slurm needs root");
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name).display().to_string();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(at("key"), [7; 1024]).unwrap();
        fs::set_permissions(at("key"), fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(at("slurm.conf"), slurm_conf(&at)).unwrap();
        let mut slurm = Slurm {
            dir,
            daemons: Vec::new(),
        };
        let file = |option: &str, name: &str| {
            format!("--{option}={}", slurm.dir.path().join(name).display())
        };
        let munge = [
            "--foreground".to_owned(),
            "--force".to_owned(),
            file("key-file", "key"),
            file("socket", "munge"),
            file("pid-file", "munged.pid"),
            file("log-file", "munged.log"),
            file("seed-file", "seed"),
        ];
        let munge: Vec<&str> = munge.iter().map(String::as_str).collect();
        slurm.spawn_daemon("/usr/sbin/munged", &munge);
        wait_until("munge is there", || slurm.dir.path().join("munge").exists());
        slurm.spawn_daemon("/usr/sbin/slurmctld", &["-D"]);
        slurm.spawn_daemon("/usr/sbin/slurmd", &["-D"]);
        wait_until("the node is idle", || {
            let nodes = slurm
                .command("sinfo", &["--noheader", "--format=%T"])
                .output();
            nodes.is_ok_and(|nodes| nodes.stdout.starts_with(b"idle"))
        });
        slurm
    }

    fn command(&self, name: &str, args: &[&str]) -> std::process::Command {
        let mut command = program_command(self.dir.path(), name, args);
        command.env("SLURM_CONF", self.dir.path().join("slurm.conf"));
        command
    }

    fn spawn_daemon(&mut self, name: &str, args: &[&str]) {
        let mut command = self.command(name, args);
        let daemon = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        self.daemons.push(daemon.spawn().unwrap());
    }
}

impl Drop for Slurm {
    fn drop(&mut self) {
        // Stop the node daemon before its controller.
        for daemon in self.daemons.iter_mut().rev() {
            let pid = i32::try_from(daemon.id()).unwrap();
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
            let _ = daemon.wait();
        }
    }
}

fn slurm_conf(at: &dyn Fn(&str) -> String) -> String {
    let host = nix::unistd::gethostname().unwrap().into_string().unwrap();
    let host = host.split('.').next().unwrap_or_default();
    let free = [0; 2].map(|port| TcpListener::bind(("127.0.0.1", port)).unwrap());
    let [controller, node] = free.map(|listener| listener.local_addr().unwrap().port());
    fs::create_dir(at("state")).unwrap();
    fs::create_dir(at("spool")).unwrap();
    // A requeued job waits until its credentials have expired.
    format!(
        "ClusterName=test\nSlurmctldHost={host}(127.0.0.1)\nSlurmUser=root\n\
         AuthInfo=socket={},cred_expire=5\nSlurmctldPort={controller}\nSlurmdPort={node}\n\
         StateSaveLocation={}\nSlurmdSpoolDir={}\nSlurmctldPidFile={}\nSlurmdPidFile={}\n\
         SlurmctldLogFile={}\nSlurmdLogFile={}\nProctrackType=proctrack/linuxproc\nTaskPlugin=task/none\n\
         MpiDefault=none\nReturnToService=2\nKillWait=2\n\
         SchedulerParameters=sched_interval=1,bf_interval=1,batch_sched_delay=0\n\
         NodeName={host} NodeAddr=127.0.0.1 CPUs=1\nPartitionName=all Nodes=ALL Default=YES\n",
        at("munge"),
        at("state"),
        at("spool"),
        at("slurmctld.pid"),
        at("slurmd.pid"),
        at("slurmctld.log"),
        at("slurmd.log"),
    )
}

/// A wrapper under which the first attempt of the second shard cannot write its results, as on a
/// host that lost its disk.
const BREAKS_ONCE: &str = r#"#!/bin/sh
case "$*" in
*"--shard 2/2"*)
    if mkdir broken 2>/dev/null; then
        exec @SCHISM@ run s.toml --shard 2/2 --results /dev/null/lost
    fi
    ;;
esac
exec @SCHISM@ "$@"
"#;

#[test]
#[ignore = "needs root, slurm-wlm and munge: ./test all"]
fn slurm_runs_a_suite_and_requeues_a_failed_shard() {
    let slurm = Slurm::start();
    let dir = slurm.dir.path();
    write(dir, "s.toml", SUITE);
    let wrapper = dir.join("schism");
    let script = BREAKS_ONCE.replace("@SCHISM@", env!("CARGO_BIN_EXE_schism"));
    write_executable(dir, "schism", script);
    let script = assert_exits(0, dir, &["render", "slurm", "s.toml", "--shards", "2"]);
    write(dir, "night.sh", script.stdout);

    let night = run_to_exit(slurm.command("sh", &["night.sh"]).env("SCHISM", &wrapper));
    assert_eq!(night.code, 1, "{}\n{}", night.stdout, night.stderr);
    assert!(dir.join("broken").is_dir(), "nothing broke");
    let merged = read_summary(&suite_run_dir(dir, "t"));

    let alone = schism(dir, &["run", "s.toml", "--results", "alone"]);
    let latest = read_summary(&dir.join("alone/t/latest"));
    assert_eq!(alone.code, night.code);
    for part in ["verdict", "exit", "counts", "absent"] {
        assert_eq!(merged[part], latest[part], "{part}");
    }
    let printed = |summary: &Value| -> Vec<(Value, Value)> {
        let cells = summary["cells"].as_array().unwrap().iter();
        cells
            .map(|cell| (cell["cell"].clone(), cell["label"].clone()))
            .collect()
    };
    assert_eq!(printed(&merged), printed(&latest));
}

#[test]
fn a_github_job_installs_the_server_and_keeps_earlier_nights() {
    let dir = tempfile::tempdir().unwrap();
    let line = "render github --shards 1 -- assess etcd@3.5";
    let out = assert_exits(0, &dir, &Vec::from_iter(line.split(' ')));
    let steps = [
        "etcd-client etcd-server",
        "schism install etcd@3.5",
        "actions/cache/restore",
    ];
    assert_contains(&out.stdout, &steps);
}

#[test]
fn a_github_job_installs_the_version_of_the_deployment() {
    let dir = tempfile::tempdir().unwrap();
    let compose = "services: {etcd: {image: 'quay.io/coreos/etcd:v3.5.16', command: etcd}}";
    std::fs::write(dir.path().join("compose.yaml"), compose).unwrap();
    for (arguments, version) in [
        ("compose.yaml", "3.5.16"),
        ("compose.yaml --server-version 3.5.30", "3.5.30"),
        ("etcd --server-version 3.5.30", "3.5.30"),
    ] {
        let line = format!("render github --shards 1 -- assess {arguments}");
        let out = assert_exits(0, &dir, &Vec::from_iter(line.split_whitespace()));
        assert_contains(&out.stdout, &[&format!("schism install etcd@{version}\n")]);
    }
    let line = "render github --shards 1 -- assess missing.yaml";
    let out = assert_exits(2, &dir, &Vec::from_iter(line.split(' ')));
    assert_contains(&out.stderr, &["missing.yaml: no such file"]);
}

#[test]
fn a_search_that_outlasts_a_github_job_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    for (within, is_too_long) in [("5h30m", false), ("6h", true)] {
        let line = format!("render github --shards 2 -- explore conclave --within {within}");
        let out = assert_exits(0, &dir, &Vec::from_iter(line.split(' ')));
        assert_eq!(out.stderr.contains("six hours"), is_too_long);
    }
}

#[test]
#[ignore = "needs python3-jsonschema and python3-yaml: ./test all"]
fn the_rendered_github_workflow_matches_its_schema() {
    let dir = tempfile::tempdir().unwrap();
    // The suite's file name must be quoted in the workflow.
    let name = "it's: \"x\" #1.toml";
    write(&dir, name, SUITE);
    assert_exits(2, &dir, &["render", "github", name, "--shards", "9"]);
    let file = assert_exits(0, &dir, &["render", "github", name, "--shards", "3"]);
    assert_contains(&file.stdout, &["never run"]);
    write(&dir, "night.yml", file.stdout);
    write(&dir, "schema.json", WORKFLOW);
    let read = run_python(dir.path(), VALIDATE);
    assert_eq!(
        (read.stdout.as_str(), read.stderr.as_str()),
        ("[1, 2, 3] it's: \"x\" #1.toml\n", "")
    );
}

/// The JSON schema of GitHub workflows, from <https://www.schemastore.org> under the Apache License
/// 2.0.
const WORKFLOW: &str = include_str!("schemas/github-workflow.json");

const VALIDATE: &str = r#"
import json, jsonschema, yaml
class Loader(yaml.SafeLoader): pass
# GitHub reads YAML 1.2, in which `on` is a text.
Loader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if tag != "tag:yaml.org,2002:bool" or first in "tTfF"]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()}
night = yaml.load(open("night.yml"), Loader)
schema = json.load(open("schema.json"))
jsonschema.validators.validator_for(schema)(schema).validate(night)
shard = night["jobs"]["shard"]
print(shard["strategy"]["matrix"]["shard"], *[s["env"]["SUITE"] for s in shard["steps"] if "SUITE" in s.get("env", {})])
"#;
