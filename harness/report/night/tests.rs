//! Tests for reading and merging complete, partial and corrupt suite runs.

use std::os::unix::fs::symlink;

use std::fs;

use chrono::{DateTime, Utc};

use records::night::*;
use records::result::{Exit, Outcome, RunResult};

use super::*;
use crate::fixtures;
use records::results::write_result;

fn run_result(cell: &str, outcome: Outcome, id: &str) -> RunResult {
    let (mut run, _) = fixtures::passing_register_run();
    run.cell = cell.to_owned();
    run.outcome = outcome;
    run.id = id.to_owned();
    run
}

fn suite_run_dir(runs: &[RunResult]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for run in runs {
        fs::create_dir_all(dir.path().join(&run.cell)).unwrap();
        write_result(&dir.path().join(&run.cell), run).unwrap();
    }
    dir
}

fn suite_plan(cells: &[&str], shard: Option<&str>) -> SuitePlan {
    let cells = cells.iter().map(|&cell| cell.to_owned()).collect();
    SuitePlan {
        shard: shard.map(|shard| shard.parse().unwrap()),
        ..SuitePlan::now("s", cells, None)
    }
}

#[test]
fn each_cell_belongs_to_exactly_one_shard() {
    let shards: Vec<Shard> = (1..=3).map(|n| format!("{n}/3").parse().unwrap()).collect();
    for index in 0..20 {
        assert_eq!(shards.iter().filter(|shard| shard.has(index)).count(), 1);
    }
    for bad in ["", "1", "0/3", "4/3", "1/0", "-1/2", "a/b", "1/2/3"] {
        assert!(bad.parse::<Shard>().is_err(), "{bad}");
    }
}

#[test]
fn a_planned_cell_without_a_result_is_a_harness_failure() {
    let dir = suite_run_dir(&[
        run_result("a", Outcome::Passed, "1"),
        run_result("b/x", Outcome::Passed, "2"),
    ]);
    suite_plan(&["a", "b/x"], None).write(dir.path()).unwrap();
    let night = Night::read(dir.path()).unwrap();
    assert_eq!((night.exit(), night.absent()), (Exit::Passed, Vec::new()));
    assert_eq!(night.runs[1].dir, "b/x");
    suite_plan(&["a", "c", "b/x", "d"], None)
        .write(dir.path())
        .unwrap();
    let night = Night::read(dir.path()).unwrap();
    assert_eq!(
        (night.exit(), night.absent()),
        (Exit::Harness, vec!["c", "d"])
    );
    // Cells of other shards do not count as absent.
    suite_plan(&["a", "c", "b/x", "d"], Some("1/2"))
        .write(dir.path())
        .unwrap();
    assert_eq!(Night::read(dir.path()).unwrap().exit(), Exit::Passed);
}

#[test]
fn a_retry_overrides_a_harness_failure_but_not_a_violation() {
    use Outcome::{HarnessFailed, Inconclusive, Passed, Violation};
    for (outcomes, exit) in [
        ([HarnessFailed, Passed], Exit::Passed),
        ([Passed, Violation], Exit::Violation),
        ([Violation, Passed], Exit::Violation),
        ([Inconclusive, HarnessFailed], Exit::Inconclusive),
    ] {
        let runs = outcomes
            .map(|outcome| run_result("a", outcome, outcome.id()))
            .to_vec();
        let night = fixtures::suite_run_of(runs);
        assert_eq!(
            (night.exit(), night.runs.len(), night.attempts.len()),
            (exit, 1, 1)
        );
    }
}

#[test]
fn repetitions_give_their_worst_outcome() {
    use Outcome::{HarnessFailed, Inconclusive, KnownViolation, Passed, Violation};
    for (outcomes, exit) in [
        (&[Passed, Inconclusive][..], Exit::Inconclusive),
        (&[KnownViolation, Inconclusive], Exit::Inconclusive),
        (&[Passed, HarnessFailed], Exit::Harness),
        (&[Inconclusive, HarnessFailed], Exit::Harness),
        (&[Violation, HarnessFailed], Exit::Violation),
        // Merged with a retry.
        (&[Passed, HarnessFailed, Passed, Passed], Exit::Passed),
        (
            &[Inconclusive, HarnessFailed, Passed, Passed],
            Exit::Inconclusive,
        ),
    ] {
        let runs = outcomes.iter().enumerate();
        let runs = runs.map(|(id, &outcome)| run_result("a", outcome, &id.to_string()));
        let mut night = fixtures::suite_run_of(runs.collect());
        night.require_runs(2);
        assert_eq!((night.exit(), night.runs.len()), (exit, 1), "{outcomes:?}");
    }
}

#[test]
fn an_expected_violation_needs_to_occur_only_once() {
    let attempt = |id: &str, outcome, as_expected| RunResult {
        expect: Some("invalid:linearizable".to_owned()),
        as_expected: Some(as_expected),
        ..run_result("a", outcome, id)
    };
    let missed = attempt("1", Outcome::Passed, false);
    let found = attempt("2", Outcome::Violation, true);
    let surprise = attempt("3", Outcome::Violation, false);
    for (runs, exit) in [
        (vec![missed.clone()], Exit::Violation),
        (vec![missed.clone(), found.clone()], Exit::Passed),
        (vec![missed, found, surprise], Exit::Violation),
    ] {
        let night = fixtures::suite_run_of(runs);
        assert_eq!(night.exit(), exit);
        // A missed violation is reported only for the deciding run.
        let missed = night
            .reportable_runs()
            .filter(|run| run.result.missed_its_violation());
        assert_eq!(missed.count(), usize::from(night.attempts.is_empty()));
    }
}

#[test]
fn corrupt_files_are_listed_and_skipped() {
    let dir = suite_run_dir(
        &["good", "torn", "foreign", "moved", "binary"]
            .map(|cell| run_result(cell, Outcome::Passed, cell)),
    );
    let at = |cell: &str| dir.path().join(cell).join(RESULT);
    let whole = fs::read(at("good")).unwrap();
    fs::write(at("torn"), &whole[..whole.len() / 2]).unwrap();
    fs::write(at("foreign"), "{\"tests\": []}").unwrap();
    fs::write(at("moved"), &whole).unwrap();
    fs::write(at("binary"), [0xff, 0, 0x80]).unwrap();
    // Reading a FIFO would block, and a symlink could lead out of the directory.
    fs::create_dir(dir.path().join("pipe")).unwrap();
    nix::unistd::mkfifo(&at("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    symlink("/", dir.path().join("root")).unwrap();
    symlink(dir.path(), dir.path().join("round")).unwrap();
    fs::create_dir(dir.path().join("linked")).unwrap();
    symlink(at("good"), at("linked")).unwrap();
    fs::write(dir.path().join(NIGHT), "{").unwrap();
    let night = Night::read(dir.path()).unwrap();
    assert_eq!(night.runs.len(), 1);
    assert_eq!(night.skipped.len(), 7, "{:#?}", night.skipped);
    assert!(Night::read(&dir.path().join("nowhere")).is_none());
}

#[test]
fn summaries_render_with_overflowing_times() {
    let mut result = run_result("a", Outcome::Passed, "1");
    result.duration_ms = u64::MAX;
    result.started = DateTime::<Utc>::MAX_UTC;
    let night = fixtures::suite_run_of(vec![result]);
    assert!(json::render(&night, night.exit(), &Default::default()).is_ok());
    assert!(junit::render(&night, &Default::default()).is_ok());
}

fn replace_random_value(value: &mut serde_json::Value, by: &serde_json::Value) {
    let inner: Vec<&mut serde_json::Value> = match value {
        serde_json::Value::Array(items) => items.iter_mut().collect(),
        serde_json::Value::Object(map) => map.values_mut().collect(),
        _ => Vec::new(),
    };
    let chosen = rand::random_range(0..=inner.len());
    match inner.into_iter().nth(chosen) {
        Some(inner) => replace_random_value(inner, by),
        None => *value = by.clone(),
    }
}

#[test]
fn summaries_render_from_randomly_corrupted_results() {
    let odd = [
        serde_json::json!(u64::MAX),
        serde_json::json!(0),
        serde_json::json!("é\u{0}\u{1b}[31m]]>\n|`<x>&\"'\\ 2026-12-18"),
        serde_json::json!(""),
        serde_json::json!([]),
        serde_json::json!("+262142-12-31T23:59:59Z"),
        serde_json::json!("violation"),
    ];
    let (good, _) = fixtures::stale_write_run();
    let good = RunResult {
        cell: "a".to_owned(),
        ..good
    };
    let dir = tempfile::tempdir().unwrap();
    let night = dir.path().join("20261218T030000Z-x");
    fs::create_dir_all(night.join("a")).unwrap();
    let mut read = 0;
    for round in 0..3000 {
        let mut value = serde_json::to_value(&good).unwrap();
        for _ in 0..=round % 3 {
            replace_random_value(&mut value, &odd[rand::random_range(0..odd.len())]);
        }
        fs::write(night.join("a").join(RESULT), value.to_string()).unwrap();
        let Some(night) = Night::read(&night) else {
            continue;
        };
        read += night.runs.len();
        let exit = night.exit();
        let trends = crate::trends::Trends::read(dir.path(), 9);
        let rendered = std::panic::catch_unwind(|| {
            json::render(&night, exit, &Default::default()).unwrap();
            junit::render(&night, &Default::default()).unwrap();
            prometheus::render(&night, exit, &Default::default());
            crate::index::markdown(&night, exit, &Default::default());
            crate::index::render(&night, exit, &trends, &Default::default(), None);
            crate::compare::cells(&night, &night, None);
        });
        assert!(rendered.is_ok(), "{value:#}");
    }
    assert!(read > 300, "only {read} of them were results");
}

#[test]
fn merge_skips_names_that_escape_the_results_directory() {
    let dir = tempfile::tempdir().unwrap();
    let at = |path: &str| dir.path().join(path);
    let plan = |night: &str, suite: &str| {
        fs::create_dir_all(at(night)).unwrap();
        let planned = SuitePlan {
            suite: suite.to_owned(),
            ..suite_plan(&["a"], None)
        };
        planned.write(&at(night)).unwrap();
    };
    plan("in/20261218T030000Z-good", "s");
    plan("in/20261218T030000Z-evil", "../../x");
    plan("in/20261218T030000Z-worse", "published");
    plan("in/report", "s");
    fs::create_dir_all(at("in/torn")).unwrap();
    fs::write(at("in/torn/night.json"), "{\"suite\":").unwrap();
    let (merged, night) = merge::merge(&[at("in")], &at("results"), None).unwrap();
    assert_eq!(merged, at("results/s/20261218T030000Z-good"));
    assert_eq!(
        (night.exit(), night.skipped.len()),
        (Exit::Harness, 4),
        "{:?}",
        night.skipped
    );
    assert!(
        junit::render(&night, &Default::default())
            .unwrap()
            .contains(r#"type="damaged""#)
    );
    assert_eq!(folders(dir.path()), ["in", "results"]);
    assert_eq!(folders(&at("results")), ["s"]);
    assert!(merge::merge(&[at("in/torn")], &at("results"), None).is_err());
}
