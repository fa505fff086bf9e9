//! The Docker backend, with a locally built image.

mod engine;
mod fixtures;
mod images;

use std::fs::File;

use crate::assertions::{assert_contains, assert_exits, split_args, wait_until};
use crate::files::{dir_with_suite, read};
use crate::lifecycle::BackgroundRun;
use crate::support::{program_command, suite_run_dir};

const SPEC: &str = r#"
name = "t"
[[cell]]
id = "a"
workload = "lock"
workload-params = { holder = "naive", ttl = "2s" }
system = "conclave"
backend = "docker"
time-limit = "12s"
faults = [{ at = "2s", fault = "freeze", target = "holder", for = "5s" }]
asserts = ["crash", "log-pattern", "stale-writes", "mutual-exclusion"]
expect = "invalid:stale-writes"
"#;

/// The output of a Docker command, or `None` if it fails.
fn docker(args: &[&str]) -> Option<String> {
    let output = program_command("/", "docker", args).output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Builds the image `schism/conclave`, unless another test has.
pub fn ensure_image() {
    assert!(docker(&["version"]).is_some(), "Docker is not running");
    let lock = File::create(concat!(env!("CARGO_TARGET_TMPDIR"), "/image.lock")).unwrap();
    lock.lock().unwrap();
    if docker(&["image", "inspect", "schism/conclave"]).is_none() {
        assert_exits(0, "/", &["image", "build", "conclave"]);
    }
}

/// The ids of the containers that the controller with this process id created.
fn container_ids(controller: u32) -> String {
    let filter = format!("name=schism-{controller}.");
    docker(&["ps", "--all", "--quiet", "--filter", &filter]).unwrap()
}

#[test]
#[ignore = "needs Docker and mmdebstrap: ./test all"]
fn a_paused_holder_in_a_container_makes_a_stale_write() {
    ensure_image();
    let dir = dir_with_suite(SPEC);
    assert_exits(0, &dir, &["run", "s.toml"]);
    let run = suite_run_dir(&dir, "t").join("a");
    let plan = read(run.join("plan.toml"));
    assert!(plan.contains("image = \"schism/conclave\""), "{plan}");
}

#[test]
#[ignore = "needs Docker and mmdebstrap: ./test all"]
fn a_search_gives_its_containers_the_privileges_for_file_triggers() {
    ensure_image();
    let dir = tempfile::tempdir().unwrap();
    let line = "explore conclave --backend docker --workload set --nodes 1 --fault kill \
        --within 1s --jobs 3 --seed 1";
    let out = assert_exits(0, &dir, &split_args(line));
    assert_contains(&out.stdout, &["Runs: passed 3."]);
}

#[test]
#[ignore = "needs Docker and mmdebstrap: ./test all"]
fn containers_are_removed_when_their_controller_is_killed() {
    ensure_image();
    let mut running = BackgroundRun::start_until_step("running workload", SPEC);
    let pid = running.pid();
    assert_ne!(container_ids(pid), "");
    running.kill();
    wait_until("the containers are gone", || container_ids(pid).is_empty());
}

#[test]
#[ignore = "needs Docker and mmdebstrap: ./test all"]
fn a_missing_image_is_reported_with_a_remedy() {
    assert!(docker(&["version"]).is_some(), "Docker is not running");
    let dir = dir_with_suite(SPEC);
    let out = assert_exits(4, &dir, &["run", "s.toml", "--image", "schism/nowhere:1"]);
    assert_contains(
        &out.stderr,
        &[
            "cannot find or pull image `schism/nowhere:1`",
            "never pulled",
            "schism image build",
        ],
    );
}

#[test]
#[ignore = "needs Docker and mmdebstrap: ./test all"]
fn a_user_defined_fault_is_healed_when_the_controller_is_killed() {
    ensure_image();
    let system = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/faults/systems/scripted");
    let spec = format!(
        "name = 't'\n[[cell]]\nid = 'a'\nworkload = 'register'\nsystem = '{system}'\nimage = 'schism/conclave'\n\
         faults = [{{ fault = 'mark', target = 'n1', for = '10m' }}]"
    );
    let mut running = BackgroundRun::start_until_step("running workload", &spec);
    running.wait_for_text("faults.jsonl", "\"verified\"");
    let (mark, pid) = (running.run_dir().join("nodes/n1/mark"), running.pid());
    assert!(mark.exists());
    running.kill();
    wait_until("the containers are gone", || container_ids(pid).is_empty());
    assert!(!mark.exists());
}
