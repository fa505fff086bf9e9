//! End-to-end tests from suite file to verdict, on cells whose correct outcome is known.

#[path = "../cli/support.rs"]
mod support;

use policy::{Exit, Outcome};

/// Text that the summary sentence of each cell must contain.
const REASONS: &[(&str, &str)] = &[
    ("violation/final-read-shows-stale-write", "Stale write"),
    ("violation/late-reply", "Stale write"),
    (
        "violation/lease-longer-than-default-time-limit",
        "Stale write",
    ),
    ("passed/control-fenced-holder", "1 of 1 fault"),
    ("inconclusive/second-fault-never-strikes", "fault 2"),
    (
        "inconclusive/required-adds-to-the-faults",
        "`server` is not running",
    ),
    (
        "inconclusive/fault-that-did-not-hold",
        "did not take effect",
    ),
    ("violation/holder-after-failover", "Stale write"),
    ("violation/resource-bad-log", "is corrupt"),
    ("harness-failed/resource-exits-in-a-control", "vault"),
    (
        "violation/second-kind-beside-a-known-one",
        "Also violated: stale-writes:",
    ),
    ("violation/crash-after-another-restart", "backup"),
    (
        "violation/lock-service-never-recovers",
        "never became ready",
    ),
    ("violation/server-never-starts", "n2 is not ready"),
    ("violation/crash-loop", "Crash loop"),
    ("violation/stuck-replica", "Stuck replica: n2"),
    ("violation/stalled-consumers", "Consumers stalled"),
    ("harness-failed/clients-die", "client"),
    ("violation/two-locks", "Stale write"),
    ("violation/isolated-leader", "Stale read: "),
    (
        "violation/lost-write-beside-a-known-stale-read",
        "Lost write: ",
    ),
    ("violation/partition-until-end", "read"),
    ("inconclusive/status-unreadable-midway", "split-brain"),
    ("inconclusive/inapplicable-assertion", "no accounts"),
    (
        "inconclusive/time-limit-before-the-lease-ends",
        "raise or remove `time-limit`",
    ),
    ("violation/watch-falls-silent", "Silent watch"),
    ("violation/watch-has-wrong-values", "Unwritten event"),
    ("violation/watch-reuses-revisions", "Reused revision"),
];

#[test]
fn cells_get_their_known_outcome_from_run_and_from_check() {
    let suite = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts/suite.toml");
    let dir = tempfile::tempdir().unwrap();
    let out = support::schism(dir.path(), &["run", suite]);
    assert_eq!(out.code, 1, "{}{}", out.stdout, out.stderr);
    let results = support::suite_run_dir(dir.path(), "verdicts");
    let result = |id: &str| {
        report::results::read_result(&results.join(id))
            .unwrap()
            .unwrap()
    };
    let cells: toml::Table = include_str!("suite.toml").parse().unwrap();
    let mut wrong = Vec::new();
    for cell in cells["cell"].as_array().unwrap() {
        let id = cell["id"].as_str().unwrap();
        let expected = *Outcome::ALL
            .iter()
            .find(|outcome| id.starts_with(outcome.id()))
            .unwrap();
        let (run, checked) = (result(id), support::schism(&results, &["check", id]).code);
        if (run.counts_as(), checked) != (expected, Exit::of([expected]) as i32) {
            wrong.push(format!("{id}: `check` exits {checked}; {}", run.sentence));
        }
    }
    for (id, reason) in REASONS {
        let sentence = result(id).sentence;
        if !sentence.contains(reason) {
            wrong.push(format!("{id}: no \"{reason}\" in: {sentence}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(
        results
            .join("passed/system-named-vault/vault/client.py")
            .exists()
    );
    assert!(
        result("passed/resource-faults").faults[1]
            .resolved
            .contains("c1-vault")
    );
}
