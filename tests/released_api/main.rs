//! Guards the Rust API of the latest release. See `docs/internals/releases.md`.

#[rustfmt::skip]
mod uses;

use serde_json::Value;

/// The library crates that no release has offered to users.
const UNRELEASED: &[&str] = &[
    "analysis",
    "benches",
    "client_protocol",
    "datapath",
    "dispatcher",
    "legacy",
    "liveness",
    "quorum",
];

#[test]
fn every_library_crate_is_guarded() {
    #[expect(clippy::disallowed_methods, reason = "Cargo is no process of a node")]
    let output = std::process::Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
        .output()
        .unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let mut libraries: Vec<&str> = packages
        .flat_map(|package| package["targets"].as_array().unwrap())
        .filter(|target| target["kind"][0] == "lib")
        .map(|target| target["name"].as_str().unwrap())
        .filter(|name| !UNRELEASED.contains(name))
        .collect();
    libraries.sort_unstable();
    let guarded: Vec<&str> = (include_str!("uses.rs").lines())
        .filter_map(|line| line.strip_prefix("mod of_")?.strip_suffix(" {"))
        .collect();
    assert_eq!(guarded, libraries);
}
