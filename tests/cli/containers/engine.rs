//! The container engine: remote engines, cleanup, image builds and the startup benchmark.

use std::io::ErrorKind;
use std::net::TcpListener;

use super::fixtures::TestImage;
use super::{container_ids, docker};
use crate::assertions::{assert_contains, assert_exits, wait_until};
use crate::files::{dir_with_suite, install_mock_program, read};
use crate::lifecycle::BackgroundRun;
use crate::support::{command, program_command, run_to_exit, schism};

fn long_running_suite(image: &TestImage) -> String {
    format!(
        "name = 't'\n[[cell]]\nid = 'a'\nworkload = 'register'\nworkload-params = {{ clients = 1 }}\n\
         nodes = 1\nsystem = 'conclave'\ntime-limit = '2m'\nimage = '{}'",
        image.name
    )
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn a_controller_that_is_killed_during_creation_leaves_no_container() {
    let image = TestImage::empty();
    let dir = dir_with_suite(long_running_suite(&image));
    // The controller asks for process ids when the containers run and have no network yet.
    let script = "PATH=${PATH#*:}\ncase $* in *State.Pid*) kill -KILL $PPID ;; *) exec docker \"$@\" ;; esac";
    let mut run = command(&dir, &["run", "s.toml"]);
    let mut run = run
        .env("PATH", install_mock_program(dir.path(), "docker", script))
        .spawn()
        .unwrap();
    assert_eq!(run.wait().unwrap().code(), None);
    wait_until("the containers are gone", || {
        container_ids(run.id()).is_empty()
    });
}

#[test]
#[ignore = "needs root and Docker: ./test all"]
fn cleanup_removes_only_the_containers_of_dead_controllers() {
    let image = TestImage::empty();
    let mut running =
        BackgroundRun::start_until_step("running workload", &long_running_suite(&image));
    let live = container_ids(running.pid());
    let first = live.lines().next().unwrap();
    let inspect = |format| docker(&["inspect", "--format", format, first]).unwrap();
    // The same process id with another start time is a controller that has exited.
    let labels =
        inspect("{{range $name, $value := .Config.Labels}}--label={{$name}}={{$value}} {{end}}");
    let dead = format!("--label=schism.controller={}.0", running.pid());
    let create = |name: &str| {
        let args = ["create", "--name", name]
            .into_iter()
            .chain(labels.split_whitespace());
        docker(&args.chain([&dead, &image.name, "none"]).collect::<Vec<_>>()).unwrap()
    };
    let orphan = create(&format!("schism-{}.0-0-n1", running.pid()));
    // It has the labels, as if its image had been committed from a node.
    let users = create(&format!("mine-{}", running.pid()));

    let mut unshare = program_command("/", "unshare", &["--pid", "--fork", "--mount-proc"]);
    let elsewhere = run_to_exit(unshare.args([env!("CARGO_BIN_EXE_schism"), "clean"]));
    let here = schism("/", &["clean"]);
    wait_until("the orphan is gone", || {
        docker(&["inspect", orphan.trim()]).is_none()
    });
    let remaining = container_ids(running.pid());
    running.kill();
    assert_eq!(elsewhere.code, 0, "{}", elsewhere.stderr);
    assert_eq!(here.code, 0, "{}", here.stderr);
    assert_eq!(remaining, live);
    assert!(
        docker(&["rm", users.trim()]).is_some(),
        "the user's container is gone"
    );
    wait_until("the containers are gone", || {
        container_ids(running.pid()).is_empty()
    });
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn a_remote_engine_is_refused_and_not_contacted() {
    let engine = TcpListener::bind("127.0.0.2:0").unwrap();
    let url = format!("tcp://{}", engine.local_addr().unwrap());
    let dir = tempfile::tempdir().unwrap();
    engine.set_nonblocking(true).unwrap();
    for args in [&["clean"][..], &["run", "first", "--backend", "docker"]] {
        let out = run_to_exit(command(&dir, args).env("DOCKER_HOST", &url));
        assert_eq!(out.code, 4);
        assert_contains(&out.stderr, &["remote engines are not supported"]);
    }
    assert_eq!(engine.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn an_engine_in_a_virtual_machine_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = install_mock_program(
        dir.path(),
        "docker",
        "[ $1 != version ] || echo 6.6.0-guest",
    );
    let out = run_to_exit(command(&dir, &["clean"]).env("PATH", path));
    assert_eq!(out.code, 4);
    assert_contains(&out.stderr, &["its kernel is 6.6.0-guest"]);
}

#[test]
fn an_image_is_tagged_with_its_release_and_a_failed_build_is_not_imported() {
    let dir = tempfile::tempdir().unwrap();
    install_mock_program(
        dir.path(),
        "mmdebstrap",
        "case $* in *' trixie -'*) echo files ;; *) exit 1 ;; esac",
    );
    let path = install_mock_program(
        dir.path(),
        "docker",
        "[ $1 != import ] || echo $3 $(cat) >>imported",
    );
    for (release, code) in [("trixie", 0), ("misspelled", 4), ("13", 2)] {
        let mut build = command(&dir, &["image", "build", "etcd", "--release", release]);
        let out = run_to_exit(build.env("PATH", &path));
        assert_eq!(out.code, code, "{}", out.stderr);
    }
    let imported = read(dir.path().join("imported"));
    assert_eq!(imported, "schism/etcd:trixie files\n");
}

#[test]
#[ignore = "needs Docker: ./test all"]
fn the_startup_benchmark_runs_on_the_given_image() {
    let image = TestImage::empty();
    let out = assert_exits(
        0,
        "/",
        &["bench", "startup", "--repeat=1", "--image", &image.name],
    );
    assert_contains(
        &out.stdout,
        &[
            "run 1 on docker, 6 nodes",
            "time to first operation: median",
        ],
    );
}
