//! Publishing a suite run, and verifying the report.

use std::fs;
use std::path::{Path, PathBuf};

use report::published::EVIDENCE;

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{dir_with_suite, read};
use crate::support::{ProcessOutput, program_command};

const SUITE: &str = r#"
name = "t"
jobs = 2
[defaults]
workload = "register"
nodes = 1
time-limit = "2s"
settle = "2s"
[without]
"old/loud" = "it has no voice"
[[matrix]]
new = { system = "conclave" }
old = { system = "conclave" }
[[matrix]]
calm = {}
loud = { checker-params = { log_must = ["never said"] }, expect = "invalid:log-pattern" }
"#;

/// The path of the file `name` in the run whose `result.json` contains `text`.
fn find_run_file(report: &Path, text: &str, name: &str) -> PathBuf {
    let runs = fs::read_dir(report.join("runs")).unwrap();
    let mut runs = runs.map(|run| run.unwrap().path());
    let matches = |run: &PathBuf| read(run.join("result.json")).contains(text);
    runs.find(matches).expect(text).join(name)
}

/// Modifies a file, asserts that the report no longer verifies, and restores the file.
fn assert_tampering_detected(report: &Path, file: &Path, change: impl Fn(Vec<u8>) -> Vec<u8>) {
    let before = fs::read(file).unwrap();
    fs::write(file, change(before.clone())).unwrap();
    assert_exits(1, report, &["verify", "."]);
    fs::write(file, before).unwrap();
}

/// Changes the content of a report's archive, and recomputes the digests.
pub(crate) fn forge_evidence(report: &Path, change: impl Fn(&Path)) {
    let (path, dir) = (report.join(EVIDENCE), tempfile::tempdir().unwrap());
    let packed = zstd::decode_all(fs::File::open(&path).unwrap()).unwrap();
    tar::Archive::new(&*packed).unpack(&dir).unwrap();
    change(dir.path());
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_dir_all(".", &dir).unwrap();
    fs::write(
        path,
        zstd::encode_all(&*archive.into_inner().unwrap(), 1).unwrap(),
    )
    .unwrap();
    let forge = "find . -type f ! -name SHA256SUMS -printf '%P\\n' | xargs sha256sum >SHA256SUMS";
    assert!(
        program_command(report, "sh", &["-c", forge])
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn a_report_verifies_until_it_is_modified() {
    let dir = dir_with_suite(SUITE);
    assert_exits(0, &dir, &["run", "s.toml"]);
    let out = assert_exits(0, &dir, &["publish", "results/t/latest"]);
    assert_eq!(out.stdout.trim(), "results/published/t");
    let report = dir.path().join("results/published/t");
    let front = read(report.join("report.md"));
    assert_contains(
        &front,
        &["| [conclave](<details/conclave.md>) |", "| 2 of 3 | 3 |"],
    );
    let page = read(report.join("details/conclave.md"));
    for part in [
        "3 runs of 1 system",
        "it has no voice",
        "| new/loud | log-pattern | **✓ found**",
    ] {
        assert!(page.contains(part), "{part} is not in\n{page}");
    }

    assert_exits(0, &report, &["verify", "."]);
    let sums =
        program_command(&report, "sha256sum", &["--check", "--quiet", "SHA256SUMS"]).output();
    assert_eq!(ProcessOutput::from_output(&sums.unwrap()).code, 0);

    // Publishing a report again changes nothing.
    let sums = read(report.join("SHA256SUMS"));
    assert_exits(0, &report, &["publish", ".", "--out", "."]);
    assert_eq!(read(report.join("SHA256SUMS")), sums);

    // Flip a bit of the archive.
    assert_tampering_detected(&report, &report.join(EVIDENCE), |mut bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        bytes
    });

    // Forge a verdict, and recompute the digests.
    let archive = fs::read(report.join(EVIDENCE)).unwrap();
    forge_evidence(&report, |dir| {
        let result = find_run_file(dir, "new/loud", "result.json");
        let forged = read(&result).replace(r#""verdict":"invalid""#, r#""verdict":"valid""#);
        fs::write(&result, forged).unwrap();
    });
    let out = assert_exits(1, &report, &["verify", "."]);
    let mismatch = "log-pattern is reported as valid, but is violated";
    assert_contains(&out.stdout, &["new/loud", mismatch]);
    fs::write(report.join(EVIDENCE), archive).unwrap();
    fs::write(report.join("SHA256SUMS"), sums).unwrap();

    // Edit the page.
    assert_tampering_detected(&report, &report.join("index.html"), |bytes| {
        String::from_utf8(bytes)
            .unwrap()
            .replace("✗", "✓")
            .into_bytes()
    });

    // Without its history, a run cannot be verified.
    forge_evidence(&report, |dir| {
        fs::remove_file(find_run_file(dir, "new/calm", "history.jsonl.zst")).unwrap();
    });
    let out = assert_exits(3, &report, &["verify", "."]);
    assert_contains(&out.stdout, &["its history is missing (SHA-256 "]);
}

#[test]
fn a_directory_without_a_report_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    assert_exits(2, &dir, &["verify", "."]);
    assert_exits(5, &dir, &["publish", "nowhere"]);
}
