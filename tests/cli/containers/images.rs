//! Tests vendor-style images, which lack a shell, a C library or Python, and set their own user and
//! entrypoint.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use super::docker;
use super::fixtures::{TestImage, write_executable};
use crate::support::{Finished, program, results, schism};

const NOBODY: u32 = 65534;
const SERVE: &str = "{{schism}} conclave serve --name n1 --data-dir {{dir}}/data \
    --peers n1={{ip}}:7101 --clients n1={{ip}}:7100";

/// A directory with a suite for one server and one client.
fn suite(system: &str, image: &TestImage, faults: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let suite = format!(
        "name = 't'\n[[cell]]\nid = 'a'\nworkload = 'register'\nworkload-params = {{ clients = 1 }}\n\
         nodes = 1\ntime-limit = '6s'\nasserts = ['crash', 'linearizable']\n\
         system = '{system}'\nimage = '{}'\nfaults = [{faults}]",
        image.name
    );
    fs::write(dir.path().join("s.toml"), suite).unwrap();
    dir
}

fn define_system(dir: &Path, client: &str, launcher: &str, more: &str) {
    let system = format!(
        "port = 7100\ndata = 'data'\nclient = '{client}'\nstart = '{launcher} {SERVE}'\n{more}"
    );
    write_executable(&dir.join("own/system.toml"), system);
}

/// Asserts that the run passed with this many verified faults, and returns its result.
fn assert_passed(dir: &Path, out: &Finished, faults: usize) -> Value {
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let result = fs::read(results(dir, "t").join("a/result.json")).unwrap();
    let result: Value = serde_json::from_slice(&result).unwrap();
    let all = result["faults"].as_array().unwrap().iter();
    assert_eq!(all.filter(|fault| fault["landed"] == true).count(), faults);
    result
}

#[test]
#[ignore = "needs Docker and etcd: ./test all"]
fn distroless_etcd_runs_with_the_shipped_definition() {
    let settings = [
        "USER 1001",
        "ENV ETCD_MAX_WALS=7",
        "WORKDIR /var/lib/etcd",
        r#"ENTRYPOINT ["etcd"]"#,
    ];
    let image = TestImage::build(&["/usr/bin/etcd", "/usr/bin/etcdctl"], &[], &settings);
    let dir = suite(
        "etcd",
        &image,
        "{ at = '1s', fault = 'compact', for = '1ms' }",
    );
    let out = schism(dir.path(), &["run", "s.toml"]);
    let result = assert_passed(dir.path(), &out, 1);
    assert_eq!(result["environment"]["image-id"], image.id);
    let programs = result["system"]["programs"].as_object().unwrap();
    assert_eq!(
        programs.keys().collect::<Vec<_>>(),
        ["container image", "etcd"]
    );
    let read = |file| fs::read_to_string(results(dir.path(), "t").join("a").join(file)).unwrap();
    assert!(read("nodes/n1/etcd.log").contains("ETCD_MAX_WALS"));
    for report in ["report.html", "report.md"] {
        assert!(read(report).contains(&image.id), "{report}");
    }
    let warning = r#"bypasses the image's ENTRYPOINT ["etcd"], WORKDIR /var/lib/etcd"#;
    assert!(out.stderr.contains(warning), "{}", out.stderr);
}

#[test]
#[ignore = "needs Docker, Redis and python3-redis: ./test all"]
fn the_redis_client_needs_no_python_in_the_image() {
    let image = TestImage::build(
        &["/usr/bin/redis-server"],
        &[],
        &["USER 999:999", "ENV PYTHONHOME=/nowhere"],
    );
    let dir = suite("redis", &image, "");
    let result = assert_passed(dir.path(), &schism(dir.path(), &["run", "s.toml"]), 0);
    assert_eq!(result["environment"]["client-runtime"], "host");
    let out = schism(
        dir.path(),
        &[
            "client-test",
            "--workload=register",
            "--image",
            &image.name,
            "redis",
        ],
    );
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
}

#[test]
#[ignore = "needs root, Docker and /dev/fuse: ./test all"]
fn a_member_of_the_docker_group_runs_an_image_without_libc_through_its_entrypoint() {
    let entrypoint = "#!/bin/sh\necho \"$(id -u) $(id -G) $HOME $PWD $MODE $1\" >>/dev/stdout\nshift\nexec \"$@\"";
    let files = [
        ("usr/bin/entrypoint", entrypoint),
        ("etc/passwd", "app:x:1001:1002::/home/app:\n"),
        ("etc/group", "tls:x:1003:app\n"),
    ];
    let settings = [
        "USER app",
        "ENV MODE=strict",
        "WORKDIR /srv",
        r#"ENTRYPOINT ["entrypoint", "it's $1"]"#,
        r#"CMD ["echo", "default command"]"#,
    ];
    let image = TestImage::build(&[], &files, &settings);
    let faults = "{ at = '500ms', fault = 'edit', target = 'n1', for = '1ms' }, \
        { at = '2s', fault = 'power-loss', target = 'n1', for = '100ms' }";
    let dir = suite("./own", &image, faults);
    let fault = "files.conf = ''\n[faults.edit]\neffect = 'none'\n\
        inject = '/usr/bin/python3 -c \"import os; print(os.getuid())\" >>conf'\nverify = 'grep -x 1001 conf'";
    define_system(
        dir.path(),
        "{{schism}} client conclave",
        "entrypoint; exec entrypoint",
        fault,
    );

    let endpoint = docker(&[
        "context",
        "inspect",
        "--format",
        "{{.Endpoints.docker.Host}}",
    ])
    .unwrap();
    let socket = fs::metadata(endpoint.trim().trim_start_matches("unix://")).unwrap();
    let exe = dir.path().join("schism");
    fs::copy(env!("CARGO_BIN_EXE_schism"), &exe).unwrap();
    chown(dir.path(), Some(NOBODY), None).unwrap();
    let mut command = program(
        dir.path(),
        exe.to_str().unwrap(),
        &["run", "s.toml", "--keep-data"],
    );
    command
        .uid(NOBODY)
        .gid(socket.gid())
        .env("HOME", dir.path());
    let result = assert_passed(dir.path(), &Finished::of(&command.output().unwrap()), 2);

    assert!(
        !result["notes"].to_string().contains("bypasses"),
        "{}",
        result["notes"]
    );
    let run = results(dir.path(), "t").join("a");
    let log = fs::read_to_string(run.join("nodes/n1/own.log")).unwrap();
    assert!(
        log.starts_with("1001 1002 1003 /home/app /srv strict it's $1\ndefault command\n"),
        "{log}"
    );
    let foreign = program(&run, "find", &[".", "!", "-uid", &NOBODY.to_string()]).output();
    assert_eq!(Finished::of(&foreign.unwrap()).stdout, "");
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn clock_skew_works_with_a_non_root_service_and_an_image_only_client_runtime() {
    let image = TestImage::build(
        &[],
        &[("usr/bin/vendor-runtime", "#!/bin/sh\nexec \"$@\"")],
        &[],
    );
    let dir = suite(
        "./own",
        &image,
        "{ at = '1s', fault = 'clock', target = 'n1', for = '1s' }",
    );
    let launcher = "chown 999 .; exec setpriv --reuid 999 --regid 999 --clear-groups";
    define_system(
        dir.path(),
        "vendor-runtime {{schism}} client conclave",
        launcher,
        "",
    );
    let result = assert_passed(dir.path(), &schism(dir.path(), &["run", "s.toml"]), 1);
    assert_eq!(result["environment"]["client-runtime"], "image");
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn a_server_binary_missing_from_the_image_does_not_fall_back_to_the_host() {
    let image = TestImage::empty();
    let dir = suite("etcd", &image, "");
    let client_test = [
        "client-test",
        "--backend=docker",
        "--image",
        &image.name,
        "etcd",
    ];
    for (args, code) in [(&["run", "s.toml"][..], 2), (&client_test[..], 4)] {
        let out = schism(dir.path(), args);
        assert_eq!(out.code, code, "{}{}", out.stdout, out.stderr);
        assert!(
            out.stderr.contains(&format!("in the image {}", image.name)),
            "{}",
            out.stderr
        );
        assert!(!out.stderr.contains("apt install"), "{}", out.stderr);
    }
}

#[test]
#[ignore = "needs Docker and Redis: ./test all"]
fn a_compose_file_runs_confined_with_an_image_for_each_role() {
    let cache = TestImage::build(
        &["/usr/bin/redis-server"],
        &[],
        &[r#"CMD ["redis-server", "--protected-mode", "no"]"#],
    );
    let start = "#!/bin/sh\ngrep -E '^(Seccomp|CapBnd):' /proc/1/status\nredis-cli -h $CACHE ping && exec schism conclave \"$@\"\n";
    let server = TestImage::build(
        &["/usr/bin/redis-cli"],
        &[("start", start)],
        &[r#"ENTRYPOINT ["/start"]"#],
    );
    let name = format!("test/{}-conclave", std::process::id());
    docker(&["tag", &server.name, &name]).unwrap();
    let compose = format!(
        "services:\n  db:\n    image: {name}\n    env_file: db.env\n    depends_on: [the-cache]\n    \
         command: serve --name n1 --data-dir /tmp/data --peers n1=0.0.0.0:7101 --clients n1=0.0.0.0:7100\n  \
         the-cache: {{ image: '{}', expose: [6379] }}\n",
        cache.name
    );
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::write(dir.join("compose.yml"), compose).unwrap();
    fs::write(dir.join("db.env"), "CACHE=the-cache\n").unwrap();
    assert_eq!(
        schism(dir, &["init", "own", "--from", "compose.yml"]).code,
        0
    );
    let suite = format!(
        "name = 't'\n[[cell]]\nid = 'a'\nsystem = './own'\nworkload = 'register'\nimage = '{name}'\ntime-limit = '6s'\n\
         faults = [{{ fault = 'freeze', for = '500ms' }}, {{ at = '3s', fault = 'kill', for = '500ms' }}]"
    );
    fs::write(dir.join("s.toml"), suite).unwrap();
    let result = assert_passed(dir, &schism(dir, &["run", "s.toml"]), 2);
    let environment = &result["environment"];
    assert!(
        environment["image-of-thecache"]
            .as_str()
            .unwrap()
            .contains(&cache.id)
    );
    let privileges = environment["container-privileges"].as_str().unwrap();
    assert!(
        !privileges.contains("seccomp") && !privileges.contains("PTRACE"),
        "{privileges}"
    );
    let log = fs::read_to_string(results(dir, "t").join("a/nodes/n1/server.log")).unwrap();
    assert!(log.contains("Seccomp:\t2") && log.contains("PONG"), "{log}");
}
