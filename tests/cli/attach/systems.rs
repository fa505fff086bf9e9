//! Attaches ZooKeeper, Redis with Sentinel and etcd with TLS over SSH. Each keeps the data that it had.

use std::fs;
use std::process::Stdio;

use super::assert_controller_exit;
use crate::assertions::wait_until;
use crate::files::write;
use crate::machines::SshHosts;

/// Starts the services on three hosts, and returns their tables of an attach file.
fn start(lab: &SshHosts, services: &[&str]) -> String {
    let script = format!("/proc/{}/root/run/systems.sh", lab.init_pid());
    fs::write(script, include_str!("systems.sh")).unwrap();
    lab.exec(
        1,
        "for i in 1 2 3 4 5 6; do touch /run/m$i/allow-attach; done",
    );
    let mut tables = String::new();
    for service in services {
        for host in 2..=4 {
            lab.exec(host, &format!("sh /run/systems.sh {service} start"));
        }
        tables += &format!("[services.{service}]\nlog = '/run/{service}/log'\n");
        for key in ["start", "stop", "pid"] {
            tables += &format!("{key} = 'sh /run/systems.sh {service} {key}'\n");
        }
    }
    tables
}

fn wait_for_success(lab: &SshHosts, command: &str) {
    wait_until(command, || {
        lab.exec(1, &format!("({command}) >&2; echo $?")) == "0\n"
    });
}

#[track_caller]
fn assert_passes(lab: &SshHosts, system: &str, tables: &str) {
    let dir = tempfile::tempdir().unwrap();
    let head = format!("system = '{system}'\nhosts = ['vm2', 'vm3', 'vm4']\nhealth = 'true'");
    write(&dir, "attach.toml", format!("{head}\n{tables}"));
    let cell = "workload = 'set'\ntime-limit = '6s'\nstart-within = '20s'\nfaults = [{ at = '1s', fault = 'freeze', target = 'follower', for = '500ms' }]";
    let suite = format!("name = 't'\n[[cell]]\nid = 'a'\nsystem = '{system}'\n{cell}");
    let mut command = lab.suite_command(dir.path(), &suite, &[]);
    command
        .args(["--attach", "attach.toml"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    assert_controller_exit(command.spawn().unwrap(), 0, "1 of 1 fault verified");
}

#[test]
#[ignore = "needs root, sshd and ZooKeeper: ./test all"]
fn zookeeper_keeps_its_znodes() {
    let lab = SshHosts::new();
    let tables = start(&lab, &["zookeeper"]);
    let python = |code: &str| {
        format!(
            "/usr/bin/python3 -c \"from kazoo.client import KazooClient as C; c = C('10.77.0.2'); c.start(3); {code}\""
        )
    };
    wait_for_success(&lab, &python("c.ensure_path('/set')"));
    assert_passes(&lab, "zookeeper", &tables);
    let listing =
        python("c.sync('/'); print([sorted(c.get_children(p)) for p in ('/', '/set', '/schism')])");
    assert_eq!(
        lab.exec(1, &listing),
        "[['schism', 'set', 'zookeeper'], [], []]\n"
    );
}

#[test]
#[ignore = "needs root, sshd and Redis: ./test all"]
fn redis_with_sentinel_keeps_its_keys() {
    let lab = SshHosts::new();
    let tables = start(&lab, &["redis", "sentinel"]);
    let cli = "redis-cli -e -h 10.77.0.2 -a test-password --no-auth-warning";
    wait_for_success(&lab, &format!("{cli} set 0 precious"));
    let tables = tables + "[secrets]\nredis-password = 'echo test-password'";
    assert_passes(&lab, "redis-sentinel", &tables);
    assert_eq!(
        lab.exec(1, &format!("{cli} keys '*'; {cli} get 0")),
        "0\nprecious\n"
    );
}

#[test]
#[ignore = "needs root, sshd, OpenSSL and etcd: ./test all"]
fn etcd_with_tls_must_be_signed_by_the_authority() {
    let lab = SshHosts::new();
    let script = include_str!("../../../examples/certificates.sh");
    let root = format!("/proc/{}/root/run", lab.init_pid());
    let script = script.replace("IP:10.9.0.", "IP:10.77.0.");
    fs::write(format!("{root}/certificates.sh"), script).unwrap();
    lab.exec(
        1,
        "for dir in tls other; do sh /run/certificates.sh /run/$dir; done",
    );
    let tables = start(&lab, &["etcd"]);
    let ctl = "etcdctl --endpoints https://10.77.0.2:2379 --cacert /run/tls/ca.crt --cert /run/tls/client.crt --key /run/tls/client.key";
    wait_for_success(&lab, &format!("{ctl} put set/0/1 precious"));
    let secrets = [
        ("ca", "ca.crt"),
        ("cert", "client.crt"),
        ("key", "client.key"),
    ]
    .map(|(name, file)| format!("tls-{name} = 'cat {root}/tls/{file}'\n"));
    assert_passes(
        &lab,
        "etcd",
        &format!("{tables}[secrets]\n{}", secrets.concat()),
    );
    assert_eq!(
        lab.exec(1, &format!("{ctl} get --prefix ''")),
        "set/0/1\nprecious\n"
    );
    let hello = r#"{"x":"hello","protocol":1,"system":"etcd","workload":"register","seed":0,"params":{},"nodes":[{"id":"n1","addr":"10.77.0.2:2379"}]}"#;
    let read = r#"{"x":"invoke","id":1,"process":0,"thread":0,"f":"read","key":0,"value":null,"timeout_ms":20000}"#;
    let client = format!(
        "TLS_CA=$(cat /run/other/ca.crt) '{}' client etcd",
        env!("CARGO_BIN_EXE_schism")
    );
    let replies = lab.exec(1, &format!("printf '%s\\n' '{hello}' '{read}' | {client}"));
    assert!(replies.contains("invalid peer certificate"), "{replies}");
}
