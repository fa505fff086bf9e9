//! The disk layer on each backend: prerequisites and cleanup.

use std::fs;
use std::path::Path;

use crate::assertions::{assert_contains, wait_until};
use crate::containers::ensure_image;
use crate::files::dir_with_suite;
use crate::lifecycle::{BackgroundRun, processes_using_dir};
use crate::support::{ProcessOutput, program_command, run_to_exit, schism, suite_run_dir};

const LOSES_WRITES: &str = r#"
name = "t"
[[cell]]
id = "a"
workload = "set"
system = "conclave"
system-params = { no-fsync = true }
time-limit = "6s"
faults = [{ at = "2s", fault = "power-loss", target = "all", for = "500ms" }]
asserts = ["lost-writes"]
expect = "invalid:lost-writes"
"#;

const STALLS: &str = r#"
name = "t"
[[cell]]
id = "a"
workload = "set"
system = "conclave"
time-limit = "5m"
faults = [{ at = "500ms", fault = "disk-slow", target = "all", for = "4m", params = { delay = "1h" } }]
"#;

fn assert_success_and_data_files_saved(dir: &Path, out: &ProcessOutput) {
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let mut data = fs::read_dir(suite_run_dir(dir, "t").join("a/nodes/n1/conclave")).unwrap();
    assert!(data.any(|file| file.unwrap().metadata().unwrap().len() > 0));
}

#[test]
#[ignore = "needs Docker, mmdebstrap and /dev/fuse: ./test all"]
fn power_loss_works_in_containers() {
    ensure_image();
    let dir = dir_with_suite(format!("{LOSES_WRITES}backend = \"docker\"\n"));
    let out = schism(&dir, &["run", "s.toml", "--keep-data"]);
    assert_success_and_data_files_saved(dir.path(), &out);
}

#[cfg(feature = "ssh")]
#[test]
#[ignore = "needs root, sshd and /dev/fuse: ./test all"]
fn power_loss_works_over_ssh() {
    let (lab, dir) = (
        crate::machines::SshHosts::new(),
        tempfile::tempdir().unwrap(),
    );
    let mut run = lab.suite_command(dir.path(), LOSES_WRITES, &[]);
    let out = run_to_exit(run.arg("--keep-data"));
    assert_success_and_data_files_saved(dir.path(), &out);
    lab.wait_until_clean();
}

#[test]
#[ignore = "needs /dev/fuse: ./test all"]
fn a_killed_controller_leaves_no_process_in_a_stalled_fsync() {
    let mut running = BackgroundRun::start_until_step("running workload", STALLS);
    running.wait_for_text("faults.jsonl", "\"verified\"");
    let dir = running.run_dir();
    assert!(!processes_using_dir(&dir).is_empty());
    running.kill();
    wait_until("no process is left", || {
        processes_using_dir(&dir).is_empty()
    });
}

#[test]
#[ignore = "needs root and /dev/fuse: ./test all"]
fn disk_faults_are_refused_without_access_to_dev_fuse() {
    let dir = dir_with_suite(LOSES_WRITES);
    let script = "mount --bind -o nodev /dev/fuse /dev/fuse && exec \"$0\" run s.toml";
    let args = ["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_schism")];
    let out = run_to_exit(&mut program_command(&dir, "unshare", &args));
    assert_ne!(out.code, 0);
    assert_contains(
        &out.stderr,
        &["cannot inject `power-loss`", "chmod 666 /dev/fuse"],
    );
}
