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

#[test]
#[ignore = "needs /dev/fuse: ./test all"]
fn a_failed_write_shows_in_neither_a_mapping_nor_a_read() {
    const SERVER: &str = "import itertools, mmap, os, sys, time
file, log = (os.open(name, os.O_RDWR | os.O_CREAT) for name in ('data/file', 'data/log'))
stored, failed = bytearray(3 * 4096), 0
os.write(file, stored)
view = mmap.mmap(file, 0, prot=mmap.PROT_READ)
for number in itertools.count(1):
    at, size = [(0, 8192), (100, 9), (4000, 5000)][number % 3]
    try:
        if number % 4 == 0:
            os.write(log, b'an append to a page that is not cached')
        os.pwrite(file, data := os.urandom(size), at)
        stored[at : at + size] = data
    except OSError:
        failed += 1
    if view[:] != stored or os.pread(file, len(stored), 0) != stored:
        print('visible', flush=True)
    if failed == 8:
        print('tested', flush=True)
    time.sleep(0.02)
";
    let dir = dir_with_suite(
        "name = 't'\n[[cell]]\nid = 'a'\nsystem = './db'\ntime-limit = '7s'\n\
         faults = [{ at = '1s', fault = 'disk-error', for = '2s', params.operations = 'write' }]",
    );
    assert_eq!(schism(&dir, &["init", "db"]).code, 0);
    let client = "import schism\nschism.serve(type('C', (), {'__init__': lambda *_: None, 'status': lambda *_: {'leader': 'n1', 'term': 1}}))";
    let system = "nodes = 1\ndata = 'data'\nclient = 'python3 client.py'\nstart = 'exec python3 {{folder}}/server.py'";
    for (name, text) in [
        ("server.py", SERVER),
        ("client.py", client),
        ("system.toml", system),
    ] {
        fs::write(dir.path().join("db").join(name), text).unwrap();
    }
    let out = schism(&dir, &["run", "s.toml"]);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let log = fs::read_to_string(suite_run_dir(&dir, "t").join("a/nodes/n1/db.log")).unwrap();
    assert!(log.contains("tested") && !log.contains("visible"), "{log}");
}
