//! `schism init --from`: copies of built-in systems, and conversions of Compose and configuration files.

use std::path::Path;

use ::systems::{Server, System};

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{read, write, write_executable};
use crate::support::{program_command, run_to_exit};

const ETCD: &str = include_str!("compose/etcd.yml");

fn convert_compose_file(dir: &Path, compose: impl AsRef<[u8]>, code: i32) -> String {
    write(dir, "compose.yml", compose);
    assert_exits(code, dir, &["init", "db", "--from", "compose.yml"]).stderr
}

/// Runs a node's start script with an `entrypoint` that prints its arguments and environment.
fn run_start_script(dir: &Path, number: usize) -> String {
    // `$SCHISM` would be this test.
    for file in ["db/system.toml", "db/.withheld"] {
        if let Ok(text) = std::fs::read_to_string(dir.join(file)) {
            write(
                dir,
                file,
                text.replace("$SCHISM", env!("CARGO_BIN_EXE_schism")),
            );
        }
    }
    let system = System::load(&dir.join("db")).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let secrets = runtime.block_on(system.ask_secrets()).unwrap();
    let server = |n| Server {
        name: format!("n{n}"),
        addr: [10, 9, 0, n].into(),
        dir: "/node".into(),
    };
    let servers = [1, 2, 3].map(server);
    let services = system
        .services(&servers[number - 1], &servers, system.defaults(), "schism")
        .unwrap();
    let entrypoint = "#!/bin/sh\nprintf '[%s]' \"$@\"; echo; env";
    write_executable(dir, "entrypoint", entrypoint);
    let mut shell = program_command(dir, "/bin/sh", &["-c", &services[0].script]);
    let stderr = run_to_exit(&mut shell).stderr;
    assert_contains(&stderr, &["needs its image"]);
    shell.env("PATH", ".:/usr/bin:/bin");
    shell.envs(secrets.env().iter().cloned());
    run_to_exit(&mut shell).stdout
}

#[test]
fn every_built_in_system_is_copied_with_a_suite_that_uses_the_copy() {
    let dir = tempfile::tempdir().unwrap();
    for system in ::systems::SYSTEMS
        .iter()
        .chain(&::systems::find("redis-py"))
    {
        let (dir, args) = (dir.path(), ["init", "--from", system.name()]);
        assert_exits(0, dir, &args);
        let copy = dir.join(format!("my-{}", system.name()));
        assert_exits(0, &copy, &["plan", "suite.toml"]);
        write(&copy, "system.toml", "edited = 1");
        assert_contains(&assert_exits(2, dir, &args).stderr, &["already exists"]);
        let stderr = assert_exits(2, &copy, &["plan", "suite.toml"]).stderr;
        assert_contains(&stderr, &["`edited`"]);
    }
}

#[test]
fn etcd_members_become_nodes_and_unsupported_keys_are_listed() {
    let windows = format!("\u{feff}{}", ETCD.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1 = [b"# caf\xe9\n", ETCD.as_bytes()].concat();
    for compose in [ETCD.as_bytes(), windows.as_bytes(), &utf16, &latin1] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let summary = convert_compose_file(dir, compose, 0);
        assert_contains(
            &summary,
            &[
                "n3 = etcd-3\n",
                "Role dashboard",
                "seed: the whole",
                "etcd-2: `mem_limit`",
                "`restart`",
                "`healthcheck`",
                "`ports`",
                "volume /tmp/etcd-data",
            ],
        );
        let output = run_start_script(dir, 1);
        assert_contains(
            &output,
            &[
                "[etcd][--name][n1]",
                "=n1=http://n1:2380,n2=http://n2:2380,n3=http://10.9.0.3:2380\n",
            ],
        );
        let output = run_start_script(dir, 3);
        assert_contains(&output, &["ETCD_NAME=n3\n", "TOKEN=staging\n"]);
    }
}

#[test]
fn zookeeper_server_ids_are_preserved() {
    let dir = tempfile::tempdir().unwrap();
    convert_compose_file(dir.path(), include_str!("compose/zookeeper.yml"), 0);
    let output = run_start_script(dir.path(), 2);
    assert_contains(
        &output,
        &["[]\n", "ZOO_MY_ID=2\n", "=n1:2888:3888;2181 server.2=n2:"],
    );
}

#[test]
fn the_redis_primary_becomes_n1_and_its_config_file_is_copied() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "redis.conf", include_str!("compose/redis.conf"));
    let summary = convert_compose_file(dir, include_str!("compose/redis.yml"), 0);
    assert_contains(
        &summary,
        &[
            "n1 = redis, n2 = replica, n3 = replica\n",
            "sentinel = sentinel",
        ],
    );
    assert_contains(&run_start_script(dir, 1), &["[--save][]"]);
    let output = run_start_script(dir, 3);
    assert_contains(
        &output,
        &["[redis-server][/node/mount1-redis.conf][--replicaof][n1][6380]"],
    );
    assert_eq!(System::load(&dir.join("db")).unwrap().port(), 6380);
}

#[test]
fn compose_variables_are_substituted_without_shell_expansion_or_stored_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(
        dir,
        ".env",
        "\u{feff}V_A=a # note\r\nexport V_B=\"$V_A b\"\r\nV_C='$V_A'\r\nV_E=\r\nDB_PASSWORD=hunter2hunter2\r\n",
    );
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
    let summary = convert_compose_file(dir, compose, 0);
    assert_contains(
        &summary,
        &[
            "V_UNSET: not set",
            "results mask them: app auth",
            "scaffold",
        ],
    );
    let output = run_start_script(dir, 1);
    assert_contains(
        &output,
        &[r"[a b $V_A a y][$(id) `id` {{{name}}} {% x {# ''' \ é][~/x][--auth=hunter2hunter2]"],
    );
    assert!(!read(dir.join("db/system.toml")).contains("hunter2"));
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
        let error = convert_compose_file(
            dir.path(),
            format!("services:\n  a:\n    image: x\n    {line} # canary\n"),
            2,
        );
        assert_contains(&error, &["compose.yml:4:", message]);
        assert!(!error.contains("canary"), "{error}");
        assert!(!dir.path().join("db").exists());
    }
}

#[test]
fn env_file_values_are_not_copied_into_the_definition() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(
        dir,
        ".env",
        "V_TAG=7\nV_FLAGS=--mode Marmalade0\nV_RP=Marmalade4\n",
    );
    write(
        dir,
        "a.env",
        "DB_PWD=Marmalade1\nODD=Marmalade2\nTZ=Marmalade$V_TAG\n",
    );
    write(dir, "b.env", "ODD=Marmalade3\n");
    let compose = r#"
services:
  a: { image: "app:${V_TAG}", env_file: a.env, command: "app ${V_FLAGS} '${V_FLAGS}'" }
  b: { image: "app:${V_TAG}", env_file: b.env, command: "app --requirepass ${V_RP} --password literal-one; id" }
"#;
    let summary = convert_compose_file(dir, compose, 0);
    assert_contains(
        &summary,
        &[
            "V_RP: each run reads the value again",
            "b password, b requirepass",
            "first unquoted",
        ],
    );
    let written = read(dir.join("db/system.toml"));
    assert!(!written.contains("literal-one") && !(written + &summary).contains("Marmalade"));
    let output = run_start_script(dir, 1);
    assert_contains(
        &output,
        &[
            "[app][--mode][Marmalade0][--mode Marmalade0]",
            "\nODD=Marmalade2\n",
            "\nTZ=Marmalade7\n",
        ],
    );
    let output = run_start_script(dir, 2);
    assert_contains(&output, &["[literal-one]\n", "\nODD=Marmalade3\n"]);
    let output = read(dir.join("db/suite.toml"));
    assert_contains(&output, &["app:7"]);
}

#[test]
fn services_with_another_image_or_command_become_roles() {
    let dir = tempfile::tempdir().unwrap();
    let compose = r#"
services:
  cache: { image: "redis:7", networks: [lab] }
  store1: { image: all, command: etcd --name store1 }
  store2: { image: all, command: etcd --name store2 }
  worker: { image: all, command: python -m app.worker, volumes: [{ type: tmpfs, target: /w }] }
  api-1: &api
    image: all
    command: python -m app.api
    expose: [81]
    environment: { STORE: "store1:2379", CACHE: "redis://cache.lab:6379", MODE: 0755, ON: True }
    depends_on: [cache]
  api-2: { <<: *api, expose: [82] }
"#;
    let summary = convert_compose_file(dir.path(), compose, 0);
    assert_contains(
        &summary,
        &[
            "Nodes: n1 = api-1, n2 = api-2\n",
            "Role store: store1",
            "Role worker",
            "/w: its content would survive",
        ],
    );
    let output = run_start_script(dir.path(), 2);
    assert_contains(
        &output,
        &["CACHE=redis://cache:6379\n", "MODE=493\n", "ON=true\n"],
    );
    let system = System::load(&dir.path().join("db")).unwrap();
    let [cache, worker] = ["cache", "worker"].map(|node| system.role_of(node).unwrap());
    assert_eq!(
        (cache.image.as_deref(), &cache.ports[..], cache.quorum),
        (Some("redis:7"), &[6379][..], 1)
    );
    assert_eq!((worker.quorum, system.port_of("n2")), (0, 82));
    assert!(system.start_stage("cache") < system.start_stage("n1"));
}

#[test]
fn a_conversion_moves_with_its_repository_and_follows_an_edited_password() {
    let dir = tempfile::tempdir().unwrap();
    let [first, moved] = ["first", "moved"].map(|name| dir.path().join(name));
    let compose = "services: { a: { image: nats, command: --pass first-word --store_dir /data } }";
    convert_compose_file(&first, compose, 0);
    std::fs::rename(first, &moved).unwrap();
    write(
        &moved,
        "compose.yml",
        compose.replace("--pass first", "--user new --pass second"),
    );
    assert_contains(
        &run_start_script(&moved, 1),
        &["[--pass][second-word][--store_dir][/data]"],
    );
}

#[test]
fn a_port_for_tls_is_not_given_to_a_plaintext_client() {
    let dir = tempfile::tempdir().unwrap();
    let compose =
        "services: { a: { image: zookeeper, environment: [ZOO_CFG_EXTRA=secureClientPort=2281] } }";
    let summary = convert_compose_file(dir.path(), compose, 0);
    assert_contains(&summary, &["neither TLS"]);
    assert_eq!(System::load(&dir.path().join("db")).unwrap().port(), 2181);
}

#[test]
fn sidecars_do_not_become_the_servers() {
    for (other, first) in [
        ("image: alpine, command: sleep infinity", "db"),
        ("image: alpine", "db"),
        ("image: redis, entrypoint: tail -f /dev/null", "db"),
        (
            "image: a, command: [sh, -c, 'while :; do nc -z db 1; sleep 1; done']",
            "db",
        ),
        ("image: a/redis_exporter", "db"),
        (
            "image: alpine, command: [sh, -c, 'sleep 1; exec /app']",
            "other",
        ),
        ("image: app, command: --fast", "other"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let compose =
            format!("services:\n  other: {{ scale: 3, {other} }}\n  db: {{ image: redis }}");
        let summary = convert_compose_file(dir.path(), compose, 0);
        assert_contains(&summary, &[&format!("Nodes: n1 = {first}")]);
    }
}

#[test]
fn only_named_files_are_copied_from_a_mounted_directory() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    std::fs::create_dir_all(dir.join("s/more")).unwrap();
    write(
        dir,
        "s/main.conf",
        "include ./part.conf\n# include old.conf",
    );
    write(dir, "s/part.conf", "by-include");
    write(dir, "s/variable.conf", "by-variable");
    write(dir, "s/more/a.json", "by-directory");
    for file in ["s/old.conf", "s/more/state", "s/pw", "s/a.log", "beside"] {
        write(dir, file, "Marmalade");
    }
    let compose = "
services:
  a:
    image: app
    command: -c /s/main.conf --config-dir=/s/more --password-file /s/pw --data /s /s/a.log /s/../beside
    environment: [OPTIONS=-Dfile=/s/variable.conf]
    volumes: ['./s:/s/:ro']
";
    let summary = convert_compose_file(dir, compose, 0);
    assert_contains(&summary, &["/s/pw: it may be a credential"]);
    let withheld = assert_exits(0, dir, &["withheld", "--compose", "compose.yml"]).stdout;
    let written = read(dir.join("db/system.toml")) + &withheld;
    assert_contains(
        &written,
        &[
            "by-include",
            "by-variable",
            "by-directory",
            "-c /s/main.conf",
        ],
    );
    assert!(!written.contains("Marmalade"));
}

#[test]
fn configuration_files_become_a_system_with_notes_and_ordinary_failures() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "redis.conf", "appendonly yes\ndir /var/lib/redis\n");
    write(
        dir,
        "sentinel.conf",
        "sentinel monitor m 192.0.2.1 6379 3\n",
    );
    let args = [
        "init",
        "--servers",
        "5",
        "--from",
        "redis.conf",
        "sentinel.conf",
        "db",
    ];
    assert_contains(
        &assert_exits(0, dir, &args).stderr,
        &["n5 = ", "Replaced: "],
    );
    assert_contains(&read(dir.join("db/system.toml")), &["# Replaced: "]);
    assert_contains(&read(dir.join("db/suite.toml")), &["server-n5"]);
    assert_exits(0, dir, &["init", "--from", "etcd", "copy"]);
    assert_contains(&read(dir.join("copy/suite.toml")), &["leader-crash"]);
}
