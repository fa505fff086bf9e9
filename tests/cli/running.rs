//! Copies of running clusters, which `running.sh` starts on hosts 2 to 4 of `machines.sh`.

use std::fs;

use regex::Regex;
use tempfile::TempDir;

use crate::assertions::{assert_contains, assert_exits, split_args, wait_until};
use crate::files::read;
use crate::machines::SshHosts;
use crate::support::{ProcessOutput, program_command, run_to_exit};

const HOSTS: &str = "ssh://eve@10.77.0.2 ssh://eve@10.77.0.3 ssh://eve@10.77.0.4";
const PASSWORD: &str = "canary-password";
/// Records what a host's later logins do to files and processes.
const TRACE_LOGINS: &str = r#"sshd=$(for pid in $(ip netns pids m2); do grep -qx sshd /proc/$pid/comm && echo $pid; done | sort -n | head -n 1)
setsid strace -f -o /run/trace -e trace=%file,kill,tkill,tgkill -e signal=none -p "$sshd" </dev/null >/dev/null 2>&1 &
while grep -q 'TracerPid:.0$' /proc/$sshd/status; do sleep 0.1; done"#;

struct Original {
    lab: SshHosts,
    dir: TempDir,
}

impl Original {
    fn start(product: &str) -> Original {
        let lab = SshHosts::new();
        let path = format!("/proc/{}/root/run/member", lab.init_pid());
        fs::write(path, include_str!("running.sh")).unwrap();
        for host in 2..=4 {
            lab.exec(host, &format!("sh /run/member {product}"));
        }
        Original {
            lab,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Repeats a command on the hosts 2 to 4 until its output has a text.
    fn wait_for(&self, command: &str, text: &str) {
        for host in 2..=4 {
            let line = format!("ip=10.77.0.{host}; {command} 2>&1 || true");
            wait_until(command, || self.lab.exec(host, &line).contains(text));
        }
    }

    fn schism(&self, line: &str) -> ProcessOutput {
        let mut command = self
            .lab
            .command_with_ssh(self.dir.path(), &split_args(line));
        run_to_exit(&mut command)
    }

    /// The definition of a copy, which has no password and lacks nothing.
    fn copy(&self) -> String {
        self.lab.exec(2, TRACE_LOGINS);
        let out = self.schism(&format!("init copy --from {HOSTS}"));
        assert_eq!(out.code, 0, "{}", out.stderr);
        self.assert_logins_only_read();
        let definition = read(self.dir.path().join("copy/system.toml"));
        assert!(!definition.contains(PASSWORD), "{definition}");
        assert!(!definition.contains("no pass:"), "{definition}");
        definition
    }

    fn assert_logins_only_read(&self) {
        let trace = self.lab.exec(2, "cat /run/trace");
        assert_contains(&trace, &["/environ"]);
        let changes = Regex::new(r"O_WRONLY|O_RDWR|O_CREAT|^\d+ +(unlink|rename|mkdir|mknod|link|symlink|f?ch(mod|own)|truncate|utime|t?g?kill)").unwrap();
        // sshd adjusts its own process, and scripts discard output.
        let is_own = Regex::new(r#""/dev/(null|tty)"|"/proc/self/"#).unwrap();
        // `timeout` ends its own child and group.
        let signal = Regex::new(r"kill\((\d+),").unwrap();
        let is_traced = |pid: &str| pid == "0" || trace.contains(&format!("\n{pid} "));
        for line in trace.lines().filter(|line| changes.is_match(line)) {
            let ends_child = signal.captures(line).is_some_and(|pid| is_traced(&pid[1]));
            assert!(ends_child || is_own.is_match(line), "{line}");
        }
    }

    /// `reported` has settings as the copy's first server prints them.
    fn assert_copy_fails_over(&self, reported: &[&str]) {
        let out = self.schism(&format!(
            "assess {HOSTS} --event leader-crash --no-remedies"
        ));
        let output = out.stdout + &out.stderr;
        assert!(out.code <= 1, "{output}");
        assert_contains(&output, &["only read", "the leader crashes"]);
        assert!(!output.contains("no pass:"), "{output}");
        let results = self.dir.path().join("results");
        let system = fs::read_dir(results)
            .unwrap()
            .flatten()
            .find(|entry| entry.path().join("latest").exists());
        let result = read(
            system
                .unwrap()
                .path()
                .join("latest/runs/start-1/result.json"),
        );
        let result: serde_json::Value = serde_json::from_str(&result).unwrap();
        assert_contains(
            &result["reported_settings"]["n1"]
                .to_string()
                .replace("\",\"", " "),
            reported,
        );
        let leaks = run_to_exit(&mut program_command(
            &self.dir,
            "grep",
            &["-rl", PASSWORD, "."],
        ));
        assert_eq!(leaks.stdout, "");
    }
}

#[test]
#[ignore = "needs root, sshd, nftables, strace and etcd: ./test all"]
fn etcd_has_its_flags_variables_and_current_members() {
    let etcd = Original::start("etcd");
    etcd.wait_for("etcdctl --endpoints $ip:2379 endpoint health", "is healthy");
    let add = "etcdctl --endpoints 10.77.0.2:2379 member add late --learner --peer-urls http://10.77.0.5:2380";
    etcd.wait_for(&format!("{{ {add}; {add}; }}"), "already exists");
    let pids = || etcd.lab.exec(2, "pgrep -x etcd");
    let before = pids();
    assert_contains(&etcd.copy(), &["nodes = 3", "1700", "170", "learner"]);
    etcd.assert_copy_fails_over(&["heartbeat-interval 170ms"]);
    assert_eq!(pids(), before);

    let out = etcd.schism("init other --from ssh://eve@10.77.0.2 ssh://eve@10.77.0.5");
    assert_eq!(out.code, 2);
    assert_contains(&out.stderr, &["10.77.0.5", "no server"]);
    let out = etcd.schism(&format!("init other --from {HOSTS}#2479"));
    assert_eq!(out.code, 2);
    assert_contains(&out.stderr, &["no cluster on these hosts", "2379"]);
    // Another user cannot read the variables, which have the election timeout.
    let out = etcd.schism(&format!(
        "init other --from {}",
        HOSTS.replace("eve", "ada")
    ));
    assert_contains(&(out.stdout + &out.stderr), &["no pass:", "environment"]);
}

#[test]
#[ignore = "needs root, sshd, nftables and etcd: ./test all"]
fn two_clusters_on_the_same_hosts_are_listed_and_a_port_selects_one() {
    let etcd = Original::start("two-etcds");
    for port in [2379, 2479] {
        let health = format!("etcdctl --endpoints $ip:{port} endpoint health");
        etcd.wait_for(&health, "is healthy");
    }
    for selector in ["", "#2579"] {
        let out = etcd.schism(&format!("init copy --from {HOSTS}{selector}"));
        assert_eq!(out.code, 2);
        assert_contains(&out.stderr, &["2 separate clusters", "2379", "2479"]);
    }
    let out = etcd.schism(&format!("init copy --from {HOSTS}#2479"));
    assert_eq!(out.code, 0, "{}", out.stderr);
    let definition = read(etcd.dir.path().join("copy/system.toml"));
    assert_contains(&definition, &["nodes = 3", "2900"]);
    assert!(!definition.contains("1700"), "{definition}");
}

#[test]
#[ignore = "needs root, sshd, nftables, strace and Redis: ./test nightly backends"]
fn sentinel_has_its_flags_and_what_was_set_at_run_time() {
    let redis = Original::start("sentinel");
    let set = format!("redis-cli -a {PASSWORD} config set min-replicas-to-write 1");
    redis.wait_for(&set, "OK");
    redis.wait_for(
        "redis-cli -p 26379 sentinel set cart down-after-milliseconds 1700",
        "OK",
    );
    redis.wait_for("redis-cli -p 26379 info sentinel", "slaves=2,sentinels=3");
    let settings = [
        "nodes = 3",
        "appendonly yes",
        "min-replicas-to-write 1",
        "down-after-milliseconds cart 1700",
    ];
    assert_contains(&redis.copy(), &settings);
    redis.assert_copy_fails_over(&["min-replicas-to-write 1", "down-after-milliseconds 1700"]);

    let edit = "echo 'sentinel announce-port 7777' >>/var/lib/db/2/sentinel.conf";
    redis.lab.exec(2, edit);
    let add_password = format!("redis-cli -a {PASSWORD} acl setuser default '>second'");
    redis.wait_for(&add_password, "OK");
    let out = redis.schism(&format!("init changed --from {HOSTS}"));
    assert_contains(&(out.stdout + &out.stderr), &["no pass:", "ACL SETUSER"]);
    assert!(!read(redis.dir.path().join("changed/system.toml")).contains("7777"));
}

#[test]
#[ignore = "needs root, sshd, nftables and Redis: ./test nightly backends"]
fn sentinel_gives_the_password_of_servers_without_a_file_and_their_renamed_command_gets_no_pass() {
    let redis = Original::start("sentinel-with-flags");
    redis.wait_for("redis-cli -p 26379 info sentinel", "slaves=2,sentinels=3");
    let out = redis.schism(&format!("init copy --from {HOSTS}"));
    assert_eq!(out.code, 0, "{}", out.stderr);
    assert_contains(&(out.stdout + &out.stderr), &["no pass:", "list SLAVEOF,"]);
}

#[test]
#[ignore = "needs root, sshd, nftables, strace and NATS: ./test nightly backends"]
fn nats_has_its_flags_and_variables() {
    let nats = Original::start("nats");
    nats.wait_for("curl -s $ip:8222/jsz", "\"streams\": 1");
    assert_contains(&nats.copy(), &["nodes = 3", "7s"]);
    nats.assert_copy_fails_over(&["ping_interval 7000000000ns"]);
}

#[test]
#[ignore = "needs root, sshd, nftables and NATS: ./test nightly backends"]
fn nats_that_cannot_tell_its_streams_gets_no_pass() {
    let nats = Original::start("nats-unmonitored");
    nats.wait_for("cat /var/lib/db/${ip##*.}.log", "Server is ready");
    let out = nats.schism(&format!("init copy --from {HOSTS}"));
    assert_contains(&(out.stdout + &out.stderr), &["no pass:", "http_port"]);
    assert_contains(
        &read(nats.dir.path().join("copy/original.toml")),
        &["versions"],
    );
}

#[test]
#[ignore = "needs root, Docker, etcd and Redis: ./test nightly backends"]
fn containers_are_copied_and_a_compose_file_keeps_its_sentinels() {
    let dir = tempfile::tempdir().unwrap();
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
    let (daemon, script) = (
        format!("{tests}/with-docker.sh"),
        format!("{tests}/cli/running-in-docker.sh"),
    );
    // The daemon's networks must not touch this host's.
    let mut command = program_command(
        &dir,
        "unshare",
        &["--net", &daemon, &script, env!("CARGO_BIN_EXE_schism")],
    );
    let out = run_to_exit(command.env("DOCKER_HOST", "unix:///nonexistent"));
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let printed = |name: &str| read(dir.path().join(name));
    assert_eq!(printed("changes-before"), printed("changes-after"));
    let of_service = ["worker, 3 copies on queue", "0 risks in 2 events"];
    assert_contains(&printed("service.log"), &of_service);
    assert_contains(
        &printed("kv.log"),
        &[
            "✓ the leader crashes",
            "learner",
            "\"heartbeat-interval\",\"170ms\"",
        ],
    );
    let expected = [
        "the leader crashes",
        "\"min-replicas-to-write\",\"1\"",
        "\"down-after-milliseconds\",\"1700\"",
    ];
    assert_contains(&printed("shop.log"), &expected);
    assert_contains(&printed("images.log"), &["the leader crashes", "sentinel3"]);
    assert!(
        !printed("images.log").contains("until repair"),
        "{}",
        printed("images.log")
    );
}

#[test]
#[ignore = "needs root, sshd, nftables, strace and ZooKeeper: ./test nightly backends"]
fn zookeeper_keeps_the_timeouts_with_which_it_started() {
    let zookeeper = Original::start("zookeeper");
    let status = "bash -c 'exec 3<>/dev/tcp/127.0.0.1/2181; echo srvr >&3; cat <&3'";
    zookeeper.wait_for(status, "Mode:");
    assert_contains(&zookeeper.copy(), &["nodes = 3", "1700", "forceSync=no"]);
    zookeeper.assert_copy_fails_over(&["tickTime 1700"]);

    let edit = "sed -i s/1700/9000/ /var/lib/db/*/zoo.cfg";
    zookeeper.lab.exec(2, edit);
    let out = zookeeper.schism(&format!("init edited --from {HOSTS}"));
    assert_contains(
        &(out.stdout + &out.stderr),
        &["no pass:", "was changed after"],
    );
    let definition = read(zookeeper.dir.path().join("edited/system.toml"));
    assert_contains(&definition, &["tickTime=1700"]);
}

#[test]
#[ignore = "needs root, sshd, nftables, strace and Patroni: ./test nightly backends"]
fn patroni_has_its_dynamic_configuration_and_its_store() {
    let patroni = Original::start("patroni");
    patroni.wait_for("curl -s $ip:8008/patroni", "\"running\"");
    let change = r#"curl -s -X PATCH -d '{"ttl": 23, "loop_wait": 3}' $ip:8008/config"#;
    patroni.wait_for(change, "23");
    patroni.wait_for("curl -s $ip:8008/config", "23");
    assert_contains(&patroni.copy(), &["nodes = 3", "ttl: 23", "1700"]);
    patroni.assert_copy_fails_over(&["ttl 23", "loop_wait 3"]);
}

#[test]
fn a_dry_run_prints_the_commands_and_a_bad_address_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let run = |code, line| assert_exits(code, dir.path(), &split_args(line));
    let commands = run(
        0,
        "assess ssh://ops@db.invalid:2222 docker://shop k8s://data/statefulset/zk --dry-run",
    );
    let expected = [
        "-p 2222 -l ops -- db.invalid sh",
        "com.docker.compose.project=shop",
        "--namespace data get -o json statefulset/zk",
        "/environ",
    ];
    assert_contains(&commands.stdout, &expected);
    for line in [
        "assess ssh://-oProxyCommand=x --dry-run",
        "assess ssh://ops:canary-password@db.invalid --dry-run",
        "assess k8s://data --dry-run",
        "assess etcd.env --dry-run",
    ] {
        let error = run(2, line).stderr;
        assert_contains(&error, &["ssh://[USER@]HOST"]);
        assert!(!error.contains(PASSWORD));
    }
}
