//! Files and commands of earlier releases keep working. Those releases wrote the fixtures in
//! `tests/released`: never regenerate them.

use std::fs;
use std::path::{Path, PathBuf};

use checkers::Count;
use records::result::Outcome;

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::write;

fn fixtures_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

/// The fixture directory with the stored runs `naive` and `fenced` of a result schema version.
fn stored_runs_dir(schema: u32) -> PathBuf {
    let mut entries = fs::read_dir(fixtures_dir().join(format!("result-{schema}"))).unwrap();
    let suite_run = entries.next().unwrap().unwrap();
    suite_run.path().join("frozen-holder")
}

#[test]
fn results_plans_and_reports_of_earlier_releases_are_readable() {
    for schema in [1, 2] {
        for (code, args) in [
            (1, &["check", "naive/history.jsonl.zst"][..]),
            (0, &["check", "fenced"]),
            (0, &["plan", "naive/plan.toml"]),
            (0, &["compare", "naive", "fenced"]),
            (0, &["trends", "../.."]),
        ] {
            let errors = assert_exits(code, stored_runs_dir(schema), args).stderr;
            assert!(
                !errors.contains("skipped") && !errors.contains("JSON"),
                "{errors}"
            );
        }
    }
    assert_exits(0, fixtures_dir(), &["verify", "published"]);
}

#[test]
fn a_stored_run_gets_its_impact_and_verify_recomputes_it() {
    let runs = stored_runs_dir(2);
    let checked = assert_exits(0, &runs, &["check", "fenced"]).stdout;
    assert!(checked.starts_with("✓ passed  pause of c"), "{checked}");
    let json = assert_exits(0, &runs, &["check", "fenced", "--json"]).stdout;
    assert_contains(&json, &[r#""impact":[{"#]);

    let dir = tempfile::tempdir().unwrap();
    let night = runs.parent().unwrap().to_str().unwrap();
    assert_exits(0, &dir, &["publish", night, "--out", "report"]);
    let report = dir.path().join("report");
    assert_contains(
        &crate::files::read(report.join("report.md")),
        &["pause of c"],
    );
    assert_exits(0, &report, &["verify", "."]);
    crate::published::forge_evidence(&report, |evidence| {
        let run = &report::published::kept(evidence)[0];
        let mut result = records::results::read_result(run).unwrap().unwrap();
        result.impact = Some(vec![]);
        records::results::write_result(run, &result).unwrap();
    });
    let refusal = assert_exits(1, &report, &["verify", "."]).stdout;
    assert_contains(&refusal, &["its recorded impact differs"]);
}

#[test]
fn schema_1_keeps_its_assertions_counts_and_parameters() {
    let read = |cell| {
        records::results::read_result(&stored_runs_dir(1).join(cell))
            .unwrap()
            .unwrap()
    };
    assert_eq!(read("fenced").outcome, Outcome::Passed);
    let naive = read("naive");
    assert!(naive.violated().eq(["stale-writes"]));
    let checked = &naive.properties[0].checked;
    assert!(checked.counts.contains(&Count::ms("damage_window", 3881)));
    assert_eq!(checked.checked_with.len(), 4);
    assert_eq!(naive.coverage.counted("ok"), Some(201));
}

#[test]
fn a_result_from_a_newer_version_asks_for_an_upgrade() {
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "result.json", r#"{"schema": 99}"#);
    let errors = assert_exits(2, &dir, &["compare", ".", "."]).stderr;
    assert!(errors.contains("upgrade schism"), "{errors}");
}

#[test]
fn a_client_command_is_tested_against_mock_servers_and_a_real_node() {
    let program = env!("CARGO_BIN_EXE_schism");
    let mut args = split_args("client-test --workload register --");
    args.extend([program, "client", "conclave"]);
    let table = assert_exits(0, fixtures_dir(), &args).stdout;
    assert_contains(&table, &["does not retry", "read by another"]);

    let misreports = r#""$0" client conclave | sed -u 's/"info"/"fail"/'"#;
    let mut args = split_args("client-test --protocol-only -- sh -c");
    args.extend([misreports, program]);
    let table = assert_exits(1, fixtures_dir(), &args).stdout;
    assert!(table.contains("expected `info`"), "{table}");
    assert_exits(2, fixtures_dir(), &["client-test", "conclave", "register"]);
}
