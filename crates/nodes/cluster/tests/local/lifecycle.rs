//! Tests of cluster creation and teardown, especially cleanup however the controller exits.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::clock::monotonic_ns;
use cluster::{Error, LinkPolicy, NodeEventKind};
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::support::{
    TestCluster, cluster_spec, helper_program_service, next_event, shell_service,
    start_shell_service, tail, wait_until,
};

/// How many times the test kills the controller.
const KILLS: u64 = 100;

/// Whether a process belongs to the cluster with this marker. The cluster's directory appears in
/// the arguments of the sandbox and its agents, in the working directory of services, and in their
/// environment and mounts.
fn belongs_to_cluster(pid: &str, marker: &str) -> bool {
    let has = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains(marker);
    let file = |name: &str| fs::read(format!("/proc/{pid}/{name}")).is_ok_and(has);
    let cwd = fs::read_link(format!("/proc/{pid}/cwd"));
    file("cmdline")
        || file("environ")
        || file("mountinfo")
        || cwd.is_ok_and(|cwd| cwd.to_string_lossy().contains(marker))
}

fn all_processes() -> Vec<String> {
    let entries = fs::read_dir("/proc").expect("/proc");
    let names = entries.flatten().map(|entry| entry.file_name());
    let pids = names.filter_map(|name| name.to_str()?.parse::<u32>().ok());
    pids.map(|pid| pid.to_string()).collect()
}

/// The living processes that belong to a cluster, this one excluded.
fn cluster_processes(marker: &str) -> Vec<String> {
    let own = std::process::id().to_string();
    let mut pids = all_processes();
    pids.retain(|pid| *pid != own && belongs_to_cluster(pid, marker));
    pids
}

/// The namespaces of a process, as `net:[4026531840]`.
fn namespaces(pid: &str) -> BTreeSet<String> {
    let entries = fs::read_dir(format!("/proc/{pid}/ns"))
        .into_iter()
        .flatten();
    let links = entries.flatten().flat_map(|ns| fs::read_link(ns.path()));
    links.map(|link| link.display().to_string()).collect()
}

/// Reaps the orphans of killed controllers, because the host's init may be slow to.
fn reap_orphans() {
    prctl::set_child_subreaper(true).expect("a subreaper");
    while let Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) =
        waitpid(None, Some(WaitPidFlag::WNOHANG))
    {}
}

/// The pid and start time of a process, which identify it uniquely.
fn process_identity(pid: &str) -> Option<(String, String)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The start time is the 22nd field; the second one, in brackets, may hold spaces.
    let start = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?;
    Some((pid.to_owned(), start.to_owned()))
}

fn live_processes() -> BTreeSet<(String, String)> {
    all_processes()
        .iter()
        .filter_map(|pid| process_identity(pid))
        .collect()
}

/// Lists the processes, namespaces, interfaces and mounts that a cluster has leaked. Only
/// `candidates` are searched for `cluster_namespaces`, because the kernel reuses namespace ids.
/// `initial_interfaces` are the interfaces that existed before the cluster.
fn find_leaks(
    marker: &str,
    cluster_namespaces: &BTreeSet<String>,
    candidates: &BTreeSet<(String, String)>,
    initial_interfaces: &BTreeSet<String>,
) -> Vec<String> {
    reap_orphans();
    let mounts = fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    let survivors = live_processes();
    let survivors = survivors.intersection(candidates);
    let held = survivors.flat_map(|(pid, _)| namespaces(pid)).collect();
    let mut leaks = cluster_processes(marker);
    leaks.extend(cluster_namespaces.intersection(&held).cloned());
    leaks.extend(network_interfaces().difference(initial_interfaces).cloned());
    let mounts = mounts.lines().filter(|line| line.contains(marker));
    leaks.extend(mounts.map(str::to_owned));
    leaks
}

fn network_interfaces() -> BTreeSet<String> {
    let devices = fs::read_to_string("/proc/self/net/dev").expect("interfaces");
    devices
        .lines()
        .filter_map(|line| Some(line.split_once(':')?.0.trim().to_owned()))
        .collect()
}

fn cluster_marker(dir: &Path) -> String {
    dir.file_name().expect("a name").display().to_string()
}

fn namespaces_other_than_own(pids: &[String]) -> BTreeSet<String> {
    let own = namespaces("self");
    pids.iter()
        .flat_map(|pid| namespaces(pid))
        .filter(|link| !own.contains(link))
        .collect()
}

pub(crate) async fn nodes_have_separate_namespaces(env: &TestCluster) {
    let n2 = env.node("n2");
    let script = "hostname; echo $$; ls -d /proc/[0-9]* | wc -l; cat /proc/net/dev | grep -c :; \
                grep -c n1 /etc/hosts; cat /proc/sys/net/ipv6/conf/eth0/disable_ipv6";
    start_shell_service(n2, "look", script).await;
    wait_until("the last line", || async {
        n2.tail("look.log", 9)
            .await
            .is_ok_and(|output| output.lines().count() == 6)
    })
    .await;
    let output = tail(n2, "look.log", 9).await;
    let output: Vec<&str> = output.lines().collect();
    assert_eq!(output[0], "n2");
    let number = |line: usize| output[line].parse::<u32>().expect("a number");
    assert!(number(1) < 20, "its own process ids: {output:?}");
    assert!(number(2) < 8, "its own processes only: {output:?}");
    assert_eq!(
        output[3..],
        ["2", "1", "1"],
        "loopback and eth0, hosts, no IPv6 traffic"
    );

    let cluster_processes = cluster_processes(&cluster_marker(env.dir.path()));
    let net = |pid: &String| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    let nets: BTreeSet<Option<PathBuf>> = cluster_processes.iter().map(net).collect();
    assert!(nets.len() >= 3, "the sandbox and two nodes: {nets:?}");

    // The kernel removes this mount when the host replaces its file.
    let script =
        "umount -l /etc/hosts; until mountpoint -q /etc/hosts; do sleep 0.01; done; echo restored";
    start_shell_service(n2, "unmount", script).await;
    wait_until("the node's hosts file", || async {
        n2.tail("unmount.log", 1)
            .await
            .is_ok_and(|output| output.contains("restored"))
    })
    .await;
}

pub(crate) async fn no_resources_leak_after_destroy_or_drop() {
    for dropped in [false, true] {
        let before = network_interfaces();
        let env = TestCluster::new(3).await;
        let marker = cluster_marker(env.dir.path());
        start_shell_service(env.node("n1"), "forever", "sleep 1000").await;
        start_shell_service(env.node("n2"), "ice", "sleep 1000").await;
        env.node("n2").freeze("ice").await.expect("frozen");
        let pids = cluster_processes(&marker);
        let cluster_namespaces = namespaces_other_than_own(&pids);
        // Two sandbox processes, three agents, two shims with a shell or more below each.
        assert!(pids.len() >= 9, "{pids:?}");
        assert!(
            cluster_namespaces.len() >= 4 + 3 * 5 - 1,
            "{cluster_namespaces:?}"
        );
        let processes_then = live_processes();
        if dropped {
            drop(env);
            wait_until("the exit", || async {
                find_leaks(&marker, &cluster_namespaces, &processes_then, &before).is_empty()
            })
            .await;
        } else {
            let TestCluster { cluster, dir } = env;
            cluster.destroy().await.expect("a clean shutdown");
            let leaks = find_leaks(&marker, &cluster_namespaces, &processes_then, &before);
            assert!(leaks.is_empty(), "{leaks:?}");
            assert!(dir.path().join("n1/forever.log").exists(), "files stay");
        }
    }
}

/// Signals the processes of a cluster whose command line starts with `args`.
pub(crate) fn signal_matching_processes(env: &TestCluster, args: &[u8], signal: Signal) {
    let matches_args = |pid: &String| {
        fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|all| all.starts_with(args))
    };
    let mut pids = cluster_processes(&cluster_marker(env.dir.path()));
    pids.retain(matches_args);
    assert!(!pids.is_empty(), "no such process");
    for pid in pids {
        kill(Pid::from_raw(pid.parse().expect("a pid")), signal).expect("signalled");
    }
}

pub(crate) async fn an_agent_that_dies_is_reported(env: &TestCluster) {
    let mut events = env.cluster.events();
    // Nothing inside the node can kill its pid 1, so it is done from outside.
    signal_matching_processes(env, b"schism\0agent\0n2\0", Signal::SIGKILL);
    let event = next_event(&mut events).await;
    assert_eq!(event.node, "n2");
    assert!(
        matches!(event.kind, NodeEventKind::AgentLost { .. }),
        "{event:?}"
    );
    let refused = env.node("n2").probe_count(0).await;
    assert!(
        matches!(refused, Err(Error::Closed(ref node)) if node == "n2"),
        "{refused:?}"
    );
    env.node("n1")
        .probe_count(0)
        .await
        .expect("a running second node");
}

pub(crate) async fn invalid_sandbox_executable_is_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut spec = cluster_spec(2, dir.path());
    spec.exe = Some("/no/such/program".into());
    let missing = cluster::create(&spec, &cluster::NodeNeeds::unconfined())
        .await
        .expect_err("an error");
    assert!(matches!(missing, Error::Io { .. }), "{missing}");
    spec.exe = Some("/bin/true".into());
    let wrong = cluster::create(&spec, &cluster::NodeNeeds::unconfined())
        .await
        .expect_err("an error");
    assert!(matches!(wrong, Error::Sandbox { .. }), "{wrong}");
}

pub(crate) async fn capability_probes_succeed_or_have_a_remedy() {
    let found = cluster::capabilities(None).await.expect("capabilities");
    let names: Vec<&str> = found.iter().map(|found| found.name.as_str()).collect();
    assert_eq!(names.first(), Some(&"user-namespaces"));
    assert_eq!(names.last(), Some(&"local-cluster"));
    for capability in &found {
        // These tests run clusters, so whatever a cluster needs must be found to work.
        assert!(capability.works || capability.optional, "{capability:#?}");
        assert_eq!(
            capability.works,
            capability.remedy.is_none(),
            "{capability:#?}"
        );
        if cfg!(target_arch = "x86_64") && capability.name == cluster::WALL_CLOCKS {
            assert!(capability.works, "{capability:#?}");
        }
        println!(
            "{}: {} ({})",
            capability.name, capability.found, capability.tried
        );
    }
}

/// The line that the test controller prints when its cluster is up.
const UP: &str = "up";

/// Creates a cluster and keeps it busy until killed.
pub(crate) async fn run_controller(dir: &str) {
    let cluster = cluster::create(
        &cluster_spec(3, Path::new(dir)),
        &cluster::NodeNeeds::unconfined(),
    )
    .await
    .expect("a cluster");
    let (n1, n2) = (&cluster.nodes()[0], &cluster.nodes()[1]);
    let _client = n2
        .spawn(&shell_service("client", "exec cat"))
        .await
        .expect("spawned");
    println!("{UP}");
    loop {
        start_shell_service(n1, "service", "sleep 1000 & sleep 1000").await;
        n1.skew("service", 60_000_000_000).await.expect("skewed");
        n1.freeze("service").await.expect("frozen");
        let mut matrix = cluster.network().clear_matrix();
        matrix.set("n1", "n2", LinkPolicy::CUT).expect("a link");
        cluster.network().apply(&matrix).await.expect("applied");
        n1.kill("service", libc::SIGKILL).await.expect("killed");
    }
}

fn start_controller(dir: &Path) -> std::process::Child {
    let argv = helper_program_service(&["controller", &dir.display().to_string()]).argv;
    let output = fs::File::create(dir.join("controller.out")).expect("a file");
    #[expect(
        clippy::disallowed_methods,
        reason = "a test's own child, not a node's process"
    )]
    std::process::Command::new(&argv[0])
        .args(&argv[1..])
        .env("SCHISM_TEST_MARKER", dir)
        .stdout(output)
        .process_group(0)
        .spawn()
        .expect("a controller")
}

async fn measure_cluster_startup() -> Duration {
    let dir = tempfile::tempdir().expect("a directory");
    let began_ns = monotonic_ns();
    let mut controller = start_controller(dir.path());
    wait_until("the cluster", || async { is_cluster_up(dir.path()) }).await;
    let took = Duration::from_nanos(monotonic_ns() - began_ns);
    controller.kill().expect("killed");
    controller.wait().expect("the exit");
    took
}

fn is_cluster_up(dir: &Path) -> bool {
    fs::read_to_string(dir.join("controller.out")).is_ok_and(|output| output.contains(UP))
}

pub(crate) async fn sandbox_is_outside_the_controllers_process_group() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut controller = start_controller(dir.path());
    wait_until("the cluster", || async { is_cluster_up(dir.path()) }).await;
    let group = Pid::from_raw(controller.id() as i32);
    let mut inside = cluster_processes(&cluster_marker(dir.path()));
    inside.retain(|pid| *pid != controller.id().to_string());
    assert!(inside.len() >= 5, "{inside:?}");
    for pid in &inside {
        let pid = Pid::from_raw(pid.parse().expect("a pid"));
        // A process that has exited meanwhile is in no group.
        assert_ne!(nix::unistd::getpgid(Some(pid)).ok(), Some(group));
    }
    killpg(group, Signal::SIGKILL).expect("killed");
    controller.wait().expect("the exit");
    wait_until("the exit", || async {
        cluster_processes(&cluster_marker(dir.path())).is_empty()
    })
    .await;
}

pub(crate) async fn no_resources_leak_after_controller_sigkill() {
    let mut random = ChaCha8Rng::seed_from_u64(20);
    reap_orphans();
    let before = network_interfaces();
    // Warm up: the first start also reads the executable from disk.
    measure_cluster_startup().await;
    let until_up = measure_cluster_startup().await;
    let (mut up, mut early, mut slowest) = (0, 0, Duration::ZERO);
    for number in 0..KILLS {
        let dir = tempfile::tempdir().expect("a directory");
        let marker = cluster_marker(dir.path());
        let mut controller = start_controller(dir.path());
        // Squared, so that more kills hit the early stages of startup.
        let fraction: f64 = random.random();
        // The latest kills hit a running, busy cluster.
        tokio::time::sleep(until_up.mul_f64(2.0 * fraction * fraction)).await;
        // The scan is as slow as creating a cluster, so it precedes only every other kill.
        let scans = number % 2 == 0;
        let cluster_namespaces = if scans {
            namespaces_other_than_own(&cluster_processes(&marker))
        } else {
            Default::default()
        };
        let processes_then = live_processes();
        controller.kill().expect("killed");
        controller.wait().expect("the exit");
        let killed_ns = monotonic_ns();
        // An exiting process loses its command line before its namespaces.
        wait_until("the exit", || async {
            find_leaks(&marker, &cluster_namespaces, &processes_then, &before).is_empty()
        })
        .await;
        let took = Duration::from_nanos(monotonic_ns() - killed_ns);
        slowest = slowest.max(took);
        up += u32::from(is_cluster_up(dir.path()));
        early += u32::from(scans && cluster_namespaces.is_empty());
    }
    println!(
        "{KILLS} kills within {:?}, {up} after the cluster was up",
        2 * until_up
    );
    println!("{early} of every other one before any namespace");
    println!("everything was gone after {slowest:?} at most");
    assert!(
        up >= 5 && u64::from(up) <= KILLS - 5,
        "the kill times are not spread: {up} were up"
    );
    assert!(
        u64::from(early) < KILLS / 2 - 5,
        "the kill times are not spread: {early} were early"
    );
}
