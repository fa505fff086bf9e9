//! Shared test utilities: creating clusters, waiting for conditions, and running as another user.

use std::future::Future;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use cluster::{
    Backend, Cluster, ClusterSpec, Error, Events, Node, NodeEvent, PipeReader, ProcessState,
    RefusalKind, ServiceSpec,
};
use libtest_mimic::{Arguments, Failed, Trial};
use tempfile::TempDir;

/// A test's name and function, which panics on failure.
pub(crate) type Test = (&'static str, fn());

/// The uid and gid of the unprivileged user `nobody`.
const NOBODY: u32 = 65534;

/// Runs the tests that the command line selects.
pub(crate) fn main(tests: &'static [Test]) -> ExitCode {
    let mut args = Arguments::from_args();
    // Concurrent clusters would distort each other's timings, and reap each other's orphans.
    args.test_threads = Some(1);
    let root = nix::unistd::geteuid().is_root();
    let mut trials = Vec::new();
    for &(name, test) in tests {
        let run_here = move || {
            test();
            Ok(())
        };
        let rootless = format!("rootless::{name}");
        if root {
            trials.push(Trial::test(format!("root::{name}"), run_here));
            trials.push(Trial::test(rootless.clone(), move || {
                run_as_nobody(&rootless)
            }));
        } else {
            trials.push(Trial::test(rootless, run_here));
        }
    }
    libtest_mimic::run(&args, trials).exit_code()
}

/// Runs one test of this program again, in a child without privileges.
fn run_as_nobody(name: &str) -> Result<(), Failed> {
    // The test executable may be in a directory that `nobody` cannot access.
    let dir = tempfile::tempdir()?;
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755))?;
    let copy = dir.path().join("test");
    std::fs::copy(std::env::current_exe()?, &copy)?;
    std::fs::set_permissions(&copy, std::fs::Permissions::from_mode(0o755))?;
    #[expect(
        clippy::disallowed_methods,
        reason = "a test's own child, not a node's process"
    )]
    let output = std::process::Command::new(&copy)
        .args(["--exact", name])
        .uid(NOBODY)
        .gid(NOBODY)
        .current_dir("/")
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    let text = [output.stdout, output.stderr].concat();
    Err(String::from_utf8_lossy(&text).into_owned().into())
}

pub(crate) fn block_on_test(test: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(test);
}

/// A cluster in a directory that is removed with it.
pub(crate) struct TestCluster {
    pub cluster: Cluster,
    pub dir: TempDir,
}

impl TestCluster {
    pub(crate) async fn new(nodes: usize) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let spec = cluster_spec(nodes, dir.path());
        let cluster = match cluster::create(&spec, &cluster::NodeNeeds::unconfined()).await {
            Ok(cluster) => cluster,
            Err(error) => {
                let log = std::fs::read_to_string(dir.path().join("sandbox.log"));
                panic!("{error}\n{}", log.unwrap_or_default());
            }
        };
        Self { cluster, dir }
    }

    pub(crate) fn node(&self, name: &str) -> &Node {
        self.cluster.node(name).expect("a node of this name")
    }

    pub(crate) async fn destroy(self) {
        self.cluster.destroy().await.expect("a clean shutdown");
    }
}

/// Runs a test on a new cluster, and asserts that the cluster shuts down cleanly.
pub(crate) async fn with_cluster(nodes: usize, test: impl AsyncFnOnce(&TestCluster)) {
    let env = TestCluster::new(nodes).await;
    test(&env).await;
    env.destroy().await;
}

pub(crate) fn cluster_spec(nodes: usize, dir: &Path) -> ClusterSpec {
    let nodes = (1..=nodes).map(|number| format!("n{number}")).collect();
    ClusterSpec {
        nodes,
        seed: 7,
        dir: PathBuf::from(dir),
        exe: None,
        backend: Backend::Local,
        shared: Vec::new(),
    }
}

pub(crate) fn shell_service(name: &str, command: &str) -> ServiceSpec {
    ServiceSpec {
        name: name.to_owned(),
        argv: ["sh", "-c", command].map(str::to_owned).to_vec(),
        env: Vec::new(),
        log: format!("{name}.log"),
    }
}

/// A service that runs the helper program `argv[0]` from `programs.rs`, and is named after it.
pub(crate) fn helper_program_service(argv: &[&str]) -> ServiceSpec {
    let exe = std::env::current_exe().expect("this program");
    let mut spec = shell_service(argv[0], "");
    spec.argv = vec![exe.display().to_string()];
    spec.argv.extend(argv.iter().map(|&arg| arg.to_owned()));
    spec
}

/// Awaits a future, and panics after ten seconds.
pub(crate) async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(Duration::from_secs(10), future).await;
    result.unwrap_or_else(|_| panic!("{what} timed out after 10 s"))
}

/// Polls a condition until it holds, and panics after ten seconds.
pub(crate) async fn wait_until<F: Future<Output = bool>>(
    what: &str,
    mut condition: impl FnMut() -> F,
) {
    with_timeout(what, async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

/// Starts a shell command as a service, and returns its pid.
pub(crate) async fn start_shell_service(node: &Node, name: &str, command: &str) -> i32 {
    node.start(&shell_service(name, command))
        .await
        .expect("started")
}

pub(crate) async fn processes(node: &Node, service: &str) -> Vec<ProcessState> {
    node.processes(service).await.expect("a list")
}

pub(crate) async fn tail(node: &Node, log: &str, lines: usize) -> String {
    node.tail(log, lines).await.expect("a log")
}

pub(crate) async fn read_to_end(mut reader: PipeReader) -> String {
    let mut output = Vec::new();
    while let Some(chunk) = reader.read().await {
        output.extend_from_slice(&chunk);
    }
    String::from_utf8(output).expect("text")
}

pub(crate) async fn next_event(events: &mut Events) -> NodeEvent {
    let event = with_timeout("an event", events.next()).await;
    event.expect("an event")
}

pub(crate) async fn wait_for_exit(node: &Node, service: &str) {
    let has_exited = || async { processes(node, service).await.is_empty() };
    wait_until("the exit", has_exited).await;
}

/// Waits until the last line of a log is `line`.
pub(crate) async fn wait_for_log(node: &Node, log: &str, line: &str) {
    let has_line = || async { node.tail(log, 1).await.is_ok_and(|last| last == line) };
    wait_until(line, has_line).await;
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>, kind: RefusalKind) {
    let error = result.expect_err("a refusal");
    assert_eq!(error.refusal().map(|refusal| refusal.kind), Some(kind));
}
