//! A Rust test that starts a cluster with `schism up`, partitions its leader, and asserts on its own
//! client. Copy it into the `tests` of a crate that depends on `serde_json` and `tempfile`, and set [`SCHISM`].
#![expect(
    clippy::disallowed_methods,
    reason = "this test controls schism from outside"
)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

/// The path of the executable.
const SCHISM: &str = env!("CARGO_BIN_EXE_schism");

/// A running `schism up`. Dropping it heals the faults and stops the cluster.
struct Cluster<'a> {
    up: Child,
    dir: &'a Path,
}

impl Cluster<'_> {
    fn start<'a>(system: &str, dir: &'a Path) -> Cluster<'a> {
        let mut command = Command::new(SCHISM);
        command.args(["up", system, "--publish", "--dir"]).arg(dir);
        let mut up = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(up.stdout.take().unwrap()).lines();
        let cluster = Cluster { up, dir };
        assert!(lines.any(|line| line.unwrap().contains("is ready")));
        cluster
    }

    /// Runs `fault`, `heal` or `status`, each of which returns once its effect is verified.
    fn run(&self, arguments: &[&str]) -> Value {
        let mut command = Command::new(SCHISM);
        command
            .args(arguments)
            .args(["--json", "--dir"])
            .arg(self.dir);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.up.id().to_string()).status();
        let _ = self.up.wait();
    }
}

/// The client under test: whether etcd acknowledges a write within a second.
fn write_succeeds(endpoint: &str) -> bool {
    let body = r#"{"key":"aw==","value":"dg=="}"#;
    let mut stream = TcpStream::connect(endpoint).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    let head = format!("POST /v3/kv/put HTTP/1.0\r\nContent-Length: {}", body.len());
    let mut response = String::new();
    write!(stream, "{head}\r\n\r\n{body}").is_ok()
        && stream.read_to_string(&mut response).is_ok()
        && response.contains("revision")
}

fn eventually<T>(attempt: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(Instant::now() < deadline, "no success within 30 s");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
#[ignore = "needs etcd"]
fn only_the_majority_accepts_writes_during_a_partition() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start("etcd", dir.path());
    let status =
        eventually(|| Some(cluster.run(&["status"])).filter(|it| it["leader"].is_string()));
    let endpoint = |is_leader: bool| {
        let mut nodes = status["nodes"].as_array().unwrap().iter();
        let node = nodes.find(|node| (node["name"] == status["leader"]) == is_leader);
        node.unwrap()["endpoint"].as_str().unwrap()
    };

    let leader = status["leader"].as_str().unwrap();
    cluster.run(&["fault", &format!("cut:{leader}")]);
    assert!(!write_succeeds(endpoint(true)));
    eventually(|| write_succeeds(endpoint(false)).then_some(()));

    cluster.run(&["heal"]);
    eventually(|| write_succeeds(endpoint(true)).then_some(()));
}
