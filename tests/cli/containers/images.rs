//! Tests vendor-style images, which lack a shell, a C library or Python, and set their own user and
//! entrypoint.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use super::docker;
use super::fixtures::TestImage;
use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::{dir_with_suite, read, write, write_executable};
use crate::support::{ProcessOutput, program_command, run_to_exit, schism, suite_run_dir};

const NOBODY: u32 = 65534;
const SERVE: &str = "{{schism}} conclave serve --name n1 --data-dir {{dir}}/data \
    --peers n1={{ip}}:7101 --clients n1={{ip}}:7100";

/// A directory with a suite for one server and one client.
fn dir_with_image_suite(system: &str, image: &TestImage, faults: &str) -> TempDir {
    dir_with_suite(format!(
        "name = 't'\n[[cell]]\nid = 'a'\nworkload = 'register'\nworkload-params = {{ clients = 1 }}\n\
         nodes = 1\ntime-limit = '6s'\nasserts = ['crash', 'linearizable']\n\
         system = '{system}'\nimage = '{}'\nfaults = [{faults}]",
        image.name
    ))
}

fn write_system_definition(dir: &Path, client: &str, launcher: &str, more: &str) {
    let system = format!(
        "port = 7100\ndata = 'data'\nclient = '{client}'\nstart = '{launcher} {SERVE}'\n{more}"
    );
    write_executable(dir, "own/system.toml", system);
}

/// Asserts that the run passed with this many verified faults, and returns its result.
fn assert_passed(dir: &Path, out: &ProcessOutput, faults: usize) -> Value {
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let result = crate::lifecycle::read_result(&suite_run_dir(dir, "t").join("a"));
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
    let dir = dir_with_image_suite(
        "etcd",
        &image,
        "{ at = '1s', fault = 'compact', for = '1ms' }",
    );
    let out = schism(&dir, &["run", "s.toml"]);
    let result = assert_passed(dir.path(), &out, 1);
    assert_eq!(result["environment"]["image-id"], image.id);
    let programs = result["system"]["programs"].as_object().unwrap();
    assert_eq!(
        programs.keys().collect::<Vec<_>>(),
        ["container image", "etcd"]
    );
    let run = suite_run_dir(&dir, "t").join("a");
    assert!(read(run.join("nodes/n1/etcd.log")).contains("ETCD_MAX_WALS"));
    for report in ["report.html", "report.md"] {
        assert!(read(run.join(report)).contains(&image.id), "{report}");
    }
    let warning = r#"bypasses the image's ENTRYPOINT ["etcd"], WORKDIR /var/lib/etcd"#;
    assert_contains(&out.stderr, &[warning]);
}

#[test]
#[ignore = "needs Docker, Redis and python3-redis: ./test all"]
fn the_redis_client_needs_no_python_in_the_image() {
    let image = TestImage::build(
        &["/usr/bin/redis-server"],
        &[],
        &["USER 999:999", "ENV PYTHONHOME=/nowhere"],
    );
    let dir = dir_with_image_suite("redis", &image, "");
    let result = assert_passed(dir.path(), &schism(&dir, &["run", "s.toml"]), 0);
    assert_eq!(result["environment"]["client-runtime"], "host");
    let line = format!(
        "client-test --workload=register --image {} redis",
        image.name
    );
    assert_exits(0, &dir, &split_args(&line));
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
    let dir = dir_with_image_suite("./own", &image, faults);
    let fault = "files.conf = ''\n[faults.edit]\neffect = 'none'\n\
        inject = '/usr/bin/python3 -c \"import os; print(os.getuid())\" >>conf'\nverify = 'grep -x 1001 conf'";
    write_system_definition(
        dir.path(),
        "{{schism}} client conclave",
        "entrypoint; exec entrypoint",
        fault,
    );

    let inspect = split_args("context inspect --format {{.Endpoints.docker.Host}}");
    let endpoint = docker(&inspect).unwrap();
    let socket = fs::metadata(endpoint.trim().trim_start_matches("unix://")).unwrap();
    let exe = dir.path().join("schism");
    fs::copy(env!("CARGO_BIN_EXE_schism"), &exe).unwrap();
    chown(dir.path(), Some(NOBODY), None).unwrap();
    let mut command = program_command(
        &dir,
        exe.to_str().unwrap(),
        &["run", "s.toml", "--keep-data"],
    );
    command
        .uid(NOBODY)
        .gid(socket.gid())
        .env("HOME", dir.path());
    let result = assert_passed(dir.path(), &run_to_exit(&mut command), 2);

    let notes = result["notes"].to_string();
    assert!(!notes.contains("bypasses"), "{notes}");
    let run = suite_run_dir(&dir, "t").join("a");
    let log = read(run.join("nodes/n1/own.log"));
    assert!(
        log.starts_with("1001 1002 1003 /home/app /srv strict it's $1\ndefault command\n"),
        "{log}"
    );
    let foreign = program_command(&run, "find", &[".", "!", "-uid", &NOBODY.to_string()]).output();
    assert_eq!(ProcessOutput::from_output(&foreign.unwrap()).stdout, "");
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn clock_skew_works_with_a_non_root_service_and_an_image_only_client_runtime() {
    let image = TestImage::build(
        &[],
        &[("usr/bin/vendor-runtime", "#!/bin/sh\nexec \"$@\"")],
        &[],
    );
    let dir = dir_with_image_suite(
        "./own",
        &image,
        "{ at = '1s', fault = 'clock', target = 'n1', for = '1s' }",
    );
    let launcher = "chown 999 .; exec setpriv --reuid 999 --regid 999 --clear-groups";
    write_system_definition(
        dir.path(),
        "vendor-runtime {{schism}} client conclave",
        launcher,
        "",
    );
    let result = assert_passed(dir.path(), &schism(&dir, &["run", "s.toml"]), 1);
    assert_eq!(result["environment"]["client-runtime"], "image");
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn a_server_binary_missing_from_the_image_does_not_fall_back_to_the_host() {
    let image = TestImage::empty();
    let dir = dir_with_image_suite("etcd", &image, "");
    let client_test = format!("client-test --backend=docker --image {} etcd", image.name);
    for (line, code) in [("run s.toml", 2), (client_test.as_str(), 4)] {
        let out = assert_exits(code, &dir, &split_args(line));
        assert_contains(&out.stderr, &[&format!("in the image {}", image.name)]);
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
    write(dir, "compose.yml", compose);
    write(dir, "db.env", "CACHE=the-cache\n");
    assert_exits(0, dir, &["init", "own", "--from", "compose.yml"]);
    let suite = format!(
        "name = 't'\n[[cell]]\nid = 'a'\nsystem = './own'\nworkload = 'register'\nimage = '{name}'\ntime-limit = '6s'\n\
         faults = [{{ fault = 'freeze', for = '500ms' }}, {{ at = '3s', fault = 'kill', for = '500ms' }}]"
    );
    write(dir, "s.toml", suite);
    let result = assert_passed(dir, &schism(dir, &["run", "s.toml"]), 2);
    let environment = &result["environment"];
    let cache_image = environment["image-of-thecache"].as_str().unwrap();
    assert_contains(cache_image, &[&cache.id]);
    let privileges = environment["container-privileges"].as_str().unwrap();
    assert!(
        !privileges.contains("seccomp") && !privileges.contains("PTRACE"),
        "{privileges}"
    );
    let log = read(suite_run_dir(dir, "t").join("a/nodes/n1/server.log"));
    assert!(log.contains("Seccomp:\t2") && log.contains("PONG"), "{log}");
    let out = assert_exits(
        0,
        dir,
        &split_args("assess compose.yml --event leader-restart"),
    );
    assert_contains(&out.stdout, &["✓ the leader restarts at once"]);
}
