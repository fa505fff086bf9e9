//! Publishing a suite run, and verifying the report.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{Finished, program, schism};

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

fn verify(report: &Path) -> Finished {
    schism(report, &["verify", "."])
}

/// The path of the file `name` in the run whose `result.json` contains `text`.
fn find_run_file(report: &Path, text: &str, name: &str) -> PathBuf {
    let runs = fs::read_dir(report.join("runs")).unwrap();
    let mut runs = runs.map(|run| run.unwrap().path());
    let matches = |run: &PathBuf| {
        fs::read_to_string(run.join("result.json"))
            .unwrap()
            .contains(text)
    };
    runs.find(matches).expect(text).join(name)
}

/// Modifies a file, verifies the report, and restores the file.
fn verify_modified(report: &Path, file: &Path, change: impl Fn(Vec<u8>) -> Vec<u8>) -> Finished {
    let before = fs::read(file).unwrap();
    fs::write(file, change(before.clone())).unwrap();
    let out = verify(report);
    fs::write(file, before).unwrap();
    out
}

#[test]
fn a_report_verifies_until_it_is_modified() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("s.toml"), SUITE).unwrap();
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, 0, "{}", out.stderr);
    let out = schism(dir.path(), &["publish", "results/t/latest"]);
    assert_eq!(
        (out.code, out.stdout.trim()),
        (0, "results/published/t"),
        "{}",
        out.stderr
    );
    let report = dir.path().join("results/published/t");
    let page = fs::read_to_string(report.join("report.md")).unwrap();
    for part in [
        "3 runs of 1 system",
        "it has no voice",
        "| new/loud | log-pattern | **✓ found**",
    ] {
        assert!(page.contains(part), "{part} is not in\n{page}");
    }

    let out = verify(&report);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    let sums = program(&report, "sha256sum", &["--check", "--quiet", "SHA256SUMS"]).output();
    assert_eq!(Finished::of(&sums.unwrap()).code, 0);

    // Flip a bit of a history.
    let history = find_run_file(&report, "new/calm", "history.jsonl.zst");
    let out = verify_modified(&report, &history, |mut bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        bytes
    });
    assert_eq!(out.code, 1, "{}", out.stdout);

    // Forge a verdict, and recompute the digests.
    let result = find_run_file(&report, "new/loud", "result.json");
    let sums = report.join("SHA256SUMS");
    let (old_result, old_sums) = (fs::read(&result).unwrap(), fs::read(&sums).unwrap());
    let text = String::from_utf8(old_result.clone()).unwrap();
    assert!(text.contains(r#""verdict":"invalid""#), "{text}");
    fs::write(
        &result,
        text.replace(r#""verdict":"invalid""#, r#""verdict":"valid""#),
    )
    .unwrap();
    let forge = "find . -type f ! -name SHA256SUMS -printf '%P\\n' | xargs sha256sum >SHA256SUMS";
    program(&report, "sh", &["-c", forge]).output().unwrap();
    let out = verify(&report);
    assert_eq!(out.code, 1, "{}", out.stdout);
    let cell = "new/loud";
    assert!(
        out.stdout.contains(cell)
            && out
                .stdout
                .contains("log-pattern is reported as valid, but is violated"),
        "{}",
        out.stdout
    );
    fs::write(&result, old_result).unwrap();
    fs::write(&sums, old_sums).unwrap();

    // Edit the page.
    let out = verify_modified(&report, &report.join("index.html"), |bytes| {
        String::from_utf8(bytes)
            .unwrap()
            .replace("✗", "✓")
            .into_bytes()
    });
    assert_eq!(out.code, 1, "{}", out.stdout);

    // Without its history, a run cannot be verified.
    fs::remove_file(&history).unwrap();
    let out = verify(&report);
    assert_eq!(out.code, 3, "{}", out.stdout);
    assert!(
        out.stdout.contains("its history is missing (SHA-256 "),
        "{}",
        out.stdout
    );
}

#[test]
fn a_directory_without_a_report_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(schism(dir.path(), &["verify", "."]).code, 2);
    assert_eq!(schism(dir.path(), &["publish", "nowhere"]).code, 5);
}
