//! The order of `deploy` and `destroy` in an attach file, with a stand-in for `kubectl`.

use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::assertions::{split_args, wait_until};
use crate::files::{install_mock_program, read, write};
use crate::support::{command, run_to_exit};

/// A run whose namespace is created by the script `create`. Its steps are listed in the file `calls`.
fn run_with(dir: &TempDir, create: &str, deploy: &str) -> Command {
    let kubectl = format!(
        r#"case "$*" in
        *"config view"*) echo '{{"contexts":[{{"context":{{}}}}]}}' ;;
        *"create namespace"*) {create} ;;
        *"delete namespace"*) echo delete >>calls ;;
        *create*) cat >/dev/null; yes '{{"status":{{"allowed":true}}}}' | head -n 50 ;;
        esac"#
    );
    let path = install_mock_program(dir.path(), "kubectl", &kubectl);
    let file = format!(
        "system = 'etcd'\n[kubernetes]\ncontext = 'mock'\nnamespace = 'test'\nstateful-set = 'etcd'\n\
         agent-image = 'agent'\ndestroy = 'echo destroy >>calls'\ndeploy = \"{deploy}\""
    );
    write(dir, "k8s.toml", file);
    write(dir, "calls", "");
    let args = "run --system etcd --workload register --attach k8s.toml";
    let mut run = command(dir, &split_args(args));
    run.env("PATH", path);
    run
}

#[test]
fn only_what_has_begun_is_undone() {
    for (create, calls) in [
        ("echo '(AlreadyExists)' >&2; exit 1", ""),
        ("exit 1", "delete\n"),
        ("true", "deploy\ndestroy\ndelete\n"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let out = run_to_exit(&mut run_with(&dir, create, "echo deploy >>calls; false"));
        assert_eq!(out.code, 4, "{}", out.stderr);
        assert_eq!(read(dir.path().join("calls")), calls);
    }
}

#[test]
fn deploy_ends_before_destroy_if_the_controller_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let deploy = "trap 'sleep 1; echo stopped >>calls' TERM; echo started >>calls; sleep 60 & wait";
    let mut run = run_with(&dir, "true", deploy);
    let mut controller = run.stderr(Stdio::null()).spawn().unwrap();
    let calls = || read(dir.path().join("calls"));
    wait_until("deploy starts", || calls().contains("started"));
    controller.kill().unwrap();
    controller.wait().unwrap();
    wait_until("the namespace is deleted", || calls().contains("delete"));
    assert_eq!(calls(), "started\nstopped\ndestroy\ndelete\n");
}
