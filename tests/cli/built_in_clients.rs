//! How the built-in systems' clients classify replies, and which server versions they support.

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::{read, write, write_executable};
use crate::support::{program_command, run_to_exit, suite_run_dir};

/// Writes through a server that executes the write, and refuses the `WAIT` after it.
const REFUSED_WAIT: &str = r#"
import json, socket, subprocess, sys, threading
server = socket.create_server(("127.0.0.1", 0))
def serve():
    peer, _ = server.accept()
    while request := peer.recv(4096):
        peer.sendall(b"-LOADING\r\n" if b"WAIT" in request else b"+OK\r\n")
threading.Thread(target=serve, daemon=True).start()
nodes = [{"id": "n1", "addr": "127.0.0.1:%d" % server.getsockname()[1]}]
write = {"id": 1, "f": "write", "value": 1, "process": 0, "timeout_ms": 20000}
lines = map(json.dumps, [{"protocol": 1, "workload": "register", "nodes": nodes}, write])
subprocess.run([sys.executable, "db/client.py", "1"], input="\n".join(lines), text=True)
"#;

#[test]
#[ignore = "needs python3-redis: ./test all"]
fn a_redis_write_whose_wait_is_refused_is_unknown() {
    let dir = tempfile::tempdir().unwrap();
    assert_exits(0, &dir, &split_args("init db --from redis-cluster"));
    let mut python = program_command(&dir, "/usr/bin/python3", &["-c", REFUSED_WAIT]);
    let output = run_to_exit(&mut python).stdout;
    let reply: serde_json::Value = serde_json::from_str(output.lines().last().unwrap()).unwrap();
    assert_eq!(reply["x"], "info", "{output}");
}

#[test]
#[ignore = "needs ZooKeeper: ./test all"]
fn a_changed_version_is_no_mismatch() {
    let dir = tempfile::tempdir().unwrap();
    let suite = "name = 't'\n[[cell]]\nid = 'a'\nsystem = 'zookeeper'\nnodes = 1\nworkload = 'register'\n\
        time-limit = '5s'\nsystem-params.quorum-reads = true\nchecker-params.cas_fail = 'observation'\n\
        workload-params = { values = 'small', keys = 1, rate = 0, clients = 1, processes = 3 }";
    write(&dir, "s.toml", suite);
    assert_exits(0, &dir, &["run", "s.toml"]);
    let history = read(suite_run_dir(&dir, "t").join("a/history.jsonl"));
    assert!(history.contains("a concurrent write changed the version"));
}

#[test]
fn etcd_gets_the_flags_that_its_version_has() {
    for name in [
        "compaction-batch-limit",
        "experimental-compaction-batch-limit",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let etcd = format!(
            "#!/bin/sh\ncase $1 in --version) echo 3.7.0 ;; --help) echo '  --{name} 1000' ;; \
             *) echo \"$*\" | sed 's/.*pre-vote=false/got/'; exit 1 ;; esac"
        );
        write_executable(dir.path(), "etcd", etcd);
        let line = format!(
            "run --system etcd --nodes 1 --workload register --system-param bin={}/etcd \
             --system-param compaction-batch-limit=7",
            dir.path().display()
        );
        let out = assert_exits(4, &dir, &split_args(&line));
        assert_contains(&(out.stdout + &out.stderr), &[&format!("got --{name} 7")]);
    }
}

#[test]
#[ignore = "needs Maven and kazoo: ./test all"]
fn the_oldest_supported_zookeeper_installs_and_runs() {
    let dir = tempfile::tempdir().unwrap();
    assert_exits(0, &dir, &["install", "zookeeper@3.5.10"]);
    let line = "run --system zookeeper@3.5.10 --nodes 1 --workload register --time-limit 3s";
    assert_exits(0, &dir, &split_args(line));
}

/// A power loss would damage files that `initdb` has not synced, and the server would be blamed.
#[test]
fn no_definition_skips_the_sync_of_initdb() {
    let line = "-r --include=*.toml initdb systems examples suites";
    let mut grep = program_command(env!("CARGO_MANIFEST_DIR"), "grep", &split_args(line));
    let uses = run_to_exit(&mut grep).stdout;
    assert_contains(&uses, &["examples/postgres-schema/"]);
    for option in ["no-sync", "nosync", " -N"] {
        assert!(!uses.contains(option), "{uses}");
    }
}
