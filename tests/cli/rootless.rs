//! Runs work without root.

use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;

use serde_json::Value;

use crate::support::{Finished, program, results};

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
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), SPEC).unwrap();
    let exe = dir.path().join("schism");
    // The build directory may be readable only by root.
    std::fs::copy(env!("CARGO_BIN_EXE_schism"), &exe).unwrap();
    let mut command = program(dir.path(), exe.to_str().unwrap(), &["run", "s.toml"]);
    if nix::unistd::geteuid().is_root() {
        std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o700)).unwrap();
        chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        command.uid(NOBODY).gid(NOBODY);
        command.env("HOME", dir.path()).env("TMPDIR", dir.path());
    }
    let out = Finished::of(&command.output().unwrap());
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let result = results(dir.path(), "t").join("locked/result.json");
    let result: Value = serde_json::from_slice(&std::fs::read(result).unwrap()).unwrap();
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
