//! Runs work without root.

use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;

use crate::files::dir_with_suite;
use crate::support::{program_command, run_to_exit, suite_run_dir};

/// The uid and gid of `nobody`.
const NOBODY: u32 = 65534;

const SPEC: &str = r#"
name = "t"
[[cell]]
id = "locked"
workload = "lock"
workload-params = { holder = "fenced", ttl = "2s" }
system = "conclave"
time-limit = "9s"
faults = [
    { at = "1s", fault = "freeze", target = "holder", for = "3s" },
    { at = "5s", fault = "kill", target = "follower", for = "1s" },
    { at = "6500ms", fault = "cut", target = "partial", for = "1s" },
]
asserts = ["stale-writes", "mutual-exclusion"]
"#;

#[test]
fn an_unprivileged_user_injects_and_heals_faults() {
    let dir = dir_with_suite(SPEC);
    let exe = dir.path().join("schism");
    // The build directory may be readable only by root.
    std::fs::copy(env!("CARGO_BIN_EXE_schism"), &exe).unwrap();
    let mut command = program_command(&dir, exe.to_str().unwrap(), &["run", "s.toml"]);
    if nix::unistd::geteuid().is_root() {
        std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o700)).unwrap();
        chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        command.uid(NOBODY).gid(NOBODY);
        command.env("HOME", dir.path()).env("TMPDIR", dir.path());
    }
    let out = run_to_exit(&mut command);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let result = crate::lifecycle::read_result(&suite_run_dir(&dir, "t").join("locked"));
    assert_ne!(result["environment"]["user"], "root");
    let faults = result["faults"].as_array().unwrap();
    assert_eq!(faults.len(), 3);
    for fault in faults {
        assert!(
            fault["landed"] == true && fault["healed"] == true,
            "{fault}"
        );
    }
}
