//! Network faults between nodes that share hosts, and lost connections.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::Signal;

use super::{SshHosts, signal, spawn_until_faults_verified};
use crate::assertions::{assert_contains, wait_until};
use crate::lifecycle::read_result;
use crate::support::{run_to_exit, suite_run_dir};

const CUTS: &str = r#"
name = "t"
[[cell]]
id = "a"
system = "conclave"
workload = "lock"
workload-params = { clients = 3 }
time-limit = "60s"
faults = [
    { at = "100ms", fault = "cut", target = "n1-n2,c1-n1,c2>n3,c3-vault", for = "50s" },
    { at = "200ms", fault = "cut", target = "c3-n2,n1-n3", for = "50s", params = { port = "7100" } },
]
"#;

/// The network namespace and the address of a running node.
fn node_namespace_and_address(lab: &SshHosts, node: &str) -> (String, String) {
    let processes = fs::read_dir(format!("/proc/{}/root/proc", lab.init_pid()));
    let found = processes.unwrap().flatten().find_map(|process| {
        let line = fs::read_to_string(process.path().join("cmdline")).ok()?;
        let rest = line.strip_prefix(&format!("schism\0agent\0{node}\0"))?;
        let namespace = format!("{}/ns/net", process.path().display());
        Some((namespace, rest.split('\0').next()?.to_owned()))
    });
    found.unwrap()
}

fn spawn_connection_probe(namespace: String, to: &str) -> JoinHandle<bool> {
    let to: SocketAddr = to.parse().unwrap();
    thread::spawn(move || {
        setns(fs::File::open(namespace).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
        TcpStream::connect_timeout(&to, Duration::from_secs(2)).is_ok()
    })
}

/// Connects from every node to every port of the test, and lists the attempts that fail.
fn blocked_links(lab: &SshHosts) -> Vec<String> {
    let ports = ["n1", "n2", "n3"].map(|node| [(node, 7100), (node, 7101)]);
    let mut attempts = Vec::new();
    for from in ["n1", "n2", "n3", "c1", "c2", "c3", "vault"] {
        for (to, port) in ports.into_iter().flatten().chain([("vault", 7200)]) {
            let addr = format!("{}:{port}", node_namespace_and_address(lab, to).1);
            attempts.push((
                format!("{from}>{to}:{port}"),
                spawn_connection_probe(node_namespace_and_address(lab, from).0, &addr),
            ));
        }
    }
    let failed =
        |(link, attempt): (_, JoinHandle<bool>)| (!attempt.join().unwrap()).then_some(link);
    attempts.into_iter().filter_map(failed).collect()
}

#[test]
#[ignore = "needs root, sshd and nftables: ./test all"]
fn partitions_block_exactly_their_links_and_ports() {
    let lab = SshHosts::new();
    // With three hosts all nodes are isolated; with four, the servers use their hosts' addresses.
    for (hosts, stop) in [(3, Signal::SIGINT), (4, Signal::SIGKILL)] {
        let dir = tempfile::tempdir().unwrap();
        let mut controller = spawn_until_faults_verified(
            lab.suite_command_on_hosts(hosts, dir.path(), CUTS, &[]),
            dir.path(),
            2,
        );
        let blocked_links = blocked_links(&lab).join(" ");
        let _other_server = lab.listen(1, 9000);
        let probe = spawn_connection_probe(lab.network_namespace(2), "10.77.0.1:9000");
        let other_traffic_passes = probe.join().unwrap();
        signal(&controller, stop);
        controller.wait().unwrap();
        assert_eq!(
            blocked_links,
            "n1>n2:7100 n1>n2:7101 n1>n3:7100 n2>n1:7100 n2>n1:7101 n3>n1:7100 \
             c1>n1:7100 c1>n1:7101 c2>n3:7100 c2>n3:7101 c3>n2:7100 c3>vault:7200",
            "{hosts} hosts"
        );
        assert_eq!(other_traffic_passes, hosts == 3);
        lab.wait_until_clean();
    }
}

const PARTITION: &str = r#"
name = "t"
[[cell]]
id = "a"
system = "conclave"
workload = "register"
time-limit = "4s"
faults = [{ at = "500ms", fault = "cut", target = "partial", for = "2s" }]
checker-params = { max_terms = 9 }
"#;

#[test]
#[ignore = "needs root, sshd and nftables: ./test all"]
fn a_partition_on_three_hosts_works_unless_a_firewall_blocks_the_tunnel() {
    let lab = SshHosts::new();
    let run = |dir: &Path| run_to_exit(&mut lab.suite_command_on_hosts(3, dir, PARTITION, &[]));
    lab.exec(1, "rm -rf /run/m1/logs");
    let out = run(tempfile::tempdir().unwrap().path());
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    lab.exec(1, "test ! -e /run/m1/logs");

    let dir = tempfile::tempdir().unwrap();
    drop_incoming_packets(&lab, 2, "udp dport 7789");
    let out = run(dir.path());
    lab.exec(2, "nft delete table inet firewall");
    assert_eq!(out.code, 4, "{}{}", out.stdout, out.stderr);
    let error = read_result(&suite_run_dir(&dir, "t").join("a"))["harness"].to_string();
    assert_contains(&error, &["on 10.77.0.2: no packet", "allow UDP port 7789"]);
    lab.wait_until_clean();
}

fn drop_incoming_packets(lab: &SshHosts, host: u32, packets: &str) {
    let chain = format!("type filter hook input priority 0; {packets} drop;");
    lab.exec(
        host,
        &format!("nft 'table inet firewall {{ chain input {{ {chain} }}; }}'"),
    );
}

#[test]
#[ignore = "needs root, sshd and nftables: ./test all"]
fn logs_survive_a_lost_connection() {
    let (lab, dir) = (SshHosts::new(), tempfile::tempdir().unwrap());
    let mut controller = spawn_until_faults_verified(
        lab.suite_command_on_hosts(3, dir.path(), CUTS, &[]),
        dir.path(),
        2,
    );
    let copy = suite_run_dir(&dir, "t").join("a/nodes/n1/conclave.log");
    let is_copied = || fs::read_to_string(&copy).is_ok_and(|log| log.contains("before the loss"));
    lab.exec(1, "echo before the loss >>/run/m1/run/n1/node/conclave.log");
    wait_until("the log is copied", is_copied);
    drop_incoming_packets(&lab, 1, "tcp dport 22");
    lab.exec(1, "echo after the loss >>/run/m1/run/n1/node/conclave.log");
    let status = controller.wait().unwrap();
    lab.exec(1, "nft delete table inet firewall");
    lab.wait_until_clean();
    assert_eq!(status.code(), Some(4));
    assert!(is_copied());
    let log = lab.exec(1, "cat /run/m1/logs/n1/conclave.log");
    assert_contains(&log, &["after the loss"]);
}
