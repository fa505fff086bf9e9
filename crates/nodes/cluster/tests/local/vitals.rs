//! Tests that an agent detects when its node could not run, whatever the cause.

use std::time::Duration;

use cluster::clock::monotonic_ns;
use cluster::{Gap, Node};
use nix::sys::signal::Signal;

use crate::lifecycle::signal_matching_processes;
use crate::support::{TestCluster, start_shell_service, wait_until};

const STOPPED: Duration = Duration::from_secs(1);

/// The longest stall that ended after `after_ns`.
async fn longest_stall(node: &Node, after_ns: u64) -> Option<Gap> {
    let vitals = node.vitals(after_ns).await.expect("vitals");
    let length_ns = |gap: &Gap| gap.until_ns - gap.from_ns;
    vitals.gaps.into_iter().max_by_key(length_ns)
}

fn gap_covers(gap: Gap, from_ns: u64, until_ns: u64) -> bool {
    gap.from_ns <= from_ns && gap.until_ns >= until_ns
}

/// Stops the matching processes of a cluster for a second, and returns the start and end times.
async fn pause_processes(env: &TestCluster, command: &[u8]) -> (u64, u64) {
    signal_matching_processes(env, command, Signal::SIGSTOP);
    let stopped_ns = monotonic_ns();
    tokio::time::sleep(STOPPED).await;
    let continued_ns = monotonic_ns();
    signal_matching_processes(env, command, Signal::SIGCONT);
    (stopped_ns, continued_ns)
}

pub(crate) async fn only_paused_agents_report_a_stall(env: &TestCluster) {
    let (n1, n2) = (env.node("n1"), env.node("n2"));
    let (stopped_ns, continued_ns) = pause_processes(env, b"schism\0agent\0n1\0").await;
    let gap = longest_stall(n1, stopped_ns).await.expect("a gap");
    assert!(gap_covers(gap, stopped_ns, continued_ns), "{gap:?}");
    assert!(gap.suspended_ns < 1_000_000, "a host suspension: {gap:?}");
    let other = longest_stall(n2, stopped_ns).await;
    let is_covered = other.is_some_and(|gap| gap_covers(gap, stopped_ns, continued_ns));
    assert!(!is_covered, "n2 was not stopped: {other:?}");

    // Earlier gaps are not reported again.
    let (stopped_ns, continued_ns) = pause_processes(env, b"schism\0").await;
    for node in [n1, n2] {
        let gap = longest_stall(node, stopped_ns).await.expect("a gap");
        assert!(gap_covers(gap, stopped_ns, continued_ns), "{gap:?}");
    }
}

pub(crate) async fn run_queue_delay_is_counted(env: &TestCluster) {
    /// Starts one more busy loop than the host has CPUs.
    const BUSY: &str = "for i in $(seq $(nproc)) more; do while :; do :; done & done; wait";
    let n1 = env.node("n1");
    start_shell_service(n1, "idle", "sleep 1000").await;
    start_shell_service(n1, "busy", BUSY).await;
    let waited_ns = async |name: &str| n1.vitals(0).await.expect("vitals").waited_ns[name];
    wait_until("a wait", || async { waited_ns("busy").await > 200_000_000 }).await;
    let before_ns = waited_ns("busy").await;
    n1.kill("busy", libc::SIGKILL).await.expect("killed");
    assert!(
        waited_ns("busy").await >= before_ns,
        "the delay of exited processes was lost"
    );
    assert!(waited_ns("idle").await < before_ns);
    let vitals = n1.vitals(0).await.expect("vitals");
    assert!(vitals.since_ns < vitals.at_ns, "{vitals:?}");
    assert!(vitals.oom_kills.is_some(), "{vitals:?}");
}
