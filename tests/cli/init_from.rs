//! `schism init --from`: copies of built-in systems, and conversions of Compose files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use ::systems::{Server, System};

use crate::assertions::{assert_contains, exits};
use crate::support::{Ran, program};

const ETCD: &str = include_str!("compose/etcd.yml");

fn convert(dir: &Path, compose: impl AsRef<[u8]>, code: i32) -> String {
    fs::write(dir.join("compose.yml"), compose).unwrap();
    exits(code, dir, &["init", "db", "--from", "compose.yml"]).stderr
}

/// Runs a node's start script with an `entrypoint` that prints its arguments and environment.
fn started(dir: &Path, number: usize) -> String {
    let system = System::load(&dir.join("db")).unwrap();
    let server = |n| Server {
        name: format!("n{n}"),
        addr: [10, 9, 0, n].into(),
        dir: "/node".into(),
    };
    let servers = [1, 2, 3].map(server);
    let services = system
        .services(&servers[number - 1], &servers, system.defaults(), "schism")
        .unwrap();
    fs::write(
        dir.join("entrypoint"),
        "#!/bin/sh\nprintf '[%s]' \"$@\"; echo; env",
    )
    .unwrap();
    fs::set_permissions(dir.join("entrypoint"), fs::Permissions::from_mode(0o755)).unwrap();
    let mut shell = program(dir, "/bin/sh", &["-c", &services[0].script]);
    assert_contains(
        &Ran::of(&shell.output().unwrap()).stderr,
        &["needs its image"],
    );
    shell
        .env("PATH", ".:/usr/bin:/bin")
        .env("DB_PASSWORD", "at run time");
    Ran::of(&shell.output().unwrap()).stdout
}

#[test]
fn every_built_in_system_is_copied_with_a_suite_that_uses_the_copy() {
    let dir = tempfile::tempdir().unwrap();
    for system in ::systems::SYSTEMS.iter() {
        let (dir, args) = (dir.path(), ["init", "--from", system.name()]);
        exits(0, dir, &args);
        let copy = dir.join(format!("my-{}", system.name()));
        exits(0, &copy, &["plan", "suite.toml"]);
        fs::write(copy.join("system.toml"), "edited = 1").unwrap();
        assert_contains(&exits(2, dir, &args).stderr, &["already exists"]);
        assert_contains(
            &exits(2, &copy, &["plan", "suite.toml"]).stderr,
            &["`edited`"],
        );
    }
}

#[test]
fn etcd_members_become_nodes_and_the_rest_is_listed() {
    let windows = format!("\u{feff}{}", ETCD.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for compose in [ETCD.as_bytes(), windows.as_bytes(), &utf16] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert_contains(
            &convert(dir, compose, 0),
            &[
                "n3 = etcd-3\n",
                "dashboard: the whole",
                "seed: the whole",
                "etcd-2: `mem_limit`",
                "`restart`",
                "`healthcheck`",
                "`ports`",
                "volume /tmp/etcd-data",
            ],
        );
        assert_contains(
            &started(dir, 1),
            &[
                "[etcd][--name][n1]",
                "=n1=http://n1:2380,n2=http://n2:2380,n3=http://10.9.0.3:2380\n",
            ],
        );
        assert_contains(&started(dir, 3), &["ETCD_NAME=n3\n", "TOKEN=staging\n"]);
    }
}

#[test]
fn zookeeper_keeps_its_ids() {
    let dir = tempfile::tempdir().unwrap();
    convert(dir.path(), include_str!("compose/zookeeper.yml"), 0);
    assert_contains(
        &started(dir.path(), 2),
        &["[]\n", "ZOO_MY_ID=2\n", "=n1:2888:3888;2181 server.2=n2:"],
    );
}

#[test]
fn the_redis_primary_is_the_first_node_and_its_file_is_copied() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::write(dir.join("redis.conf"), include_str!("compose/redis.conf")).unwrap();
    assert_contains(
        &convert(dir, include_str!("compose/redis.yml"), 0),
        &[
            "n1 = redis, n2 = replica, n3 = replica\n",
            "sentinel: the whole",
        ],
    );
    assert_contains(&started(dir, 1), &["[--save][]"]);
    assert_contains(
        &started(dir, 3),
        &["[redis-server][/node/mount1-redis.conf][--replicaof][n1][6380]"],
    );
    assert_eq!(System::load(&dir.join("db")).unwrap().port(), 6380);
}

#[test]
fn variables_are_substituted_text_stays_text_and_secrets_are_not_written() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::write(dir.join(".env"), "\u{feff}V_A=a # note\r\nexport V_B=\"$V_A b\"\r\nV_C='$V_A'\r\nV_E=\r\nDB_PASSWORD=hunter2hunter2\r\n").unwrap();
    let compose = r#"
services:
  app:
    image: app
    command:
      - $V_B ${V_C} ${V_E:-${V_A}} ${V_E-x}${V_A:+y}${V_UNSET}
      - "$$(id) `id` {{{name}}} {% x {# ''' \\ é"
      - ~/x
      - --auth=${DB_PASSWORD}
"#;
    assert_contains(
        &convert(dir, compose, 0),
        &[
            "V_UNSET: not set",
            "DB_PASSWORD: the value is a secret",
            "scaffold",
        ],
    );
    assert_contains(
        &started(dir, 1),
        &[r"[a b $V_A a y][$(id) `id` {{{name}}} {% x {# ''' \ é][~/x][--auth=at run time]"],
    );
    assert!(
        !fs::read_to_string(dir.join("db/system.toml"))
            .unwrap()
            .contains("hunter2")
    );
}

#[test]
fn a_bad_compose_file_is_refused_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    for (line, message) in [
        ("command: *nowhere", "invalid YAML"),
        ("command: a 'b", "closing quote"),
        ("command: ${V_UNSET:?say why}", "say why"),
        ("command: ${V/a/b}", "invalid substitution"),
        ("image: again", "duplicate key"),
        ("extends: other", "docker compose config"),
        ("env_file: missing.env", "no such file"),
        ("environment: [A: b]", "expected a string"),
        ("scale: 0", "replicas"),
    ] {
        let error = convert(
            dir.path(),
            format!("services:\n  a:\n    image: x\n    {line}\n"),
            2,
        );
        assert_contains(&error, &["compose.yml:4:", message]);
        assert!(!dir.path().join("db").exists());
    }
}
