//! Cells whose correct outcome is known, from the suite file to the verdict.
//!
//! Each cell of `tests/faults` and `tests/verdicts` gives two tests: `run::SUITE::ID` runs it on a
//! cluster, and `corpus::SUITE::ID` judges its stored history.

mod cell;
mod corpus;
mod details;
mod outages;
#[path = "../cli/support.rs"]
mod support;

use libtest_mimic::{Arguments, Trial};
use policy::Outcome;

use cell::Cell;
use details::Run;
use support::schism;

fn main() {
    let mut trials = vec![trial("details_and_histories_belong_to_cells", || {
        let cells = Cell::all();
        for id in details::ids() {
            assert_eq!(cells.iter().filter(|it| it.id == id).count(), 1, "{id}");
        }
        corpus::assert_no_strays(&cells);
    })];
    trials.push(trial(
        "corpus::an_edited_outage_is_a_violation",
        corpus::assert_outages_are_reported,
    ));
    for cell in Cell::all() {
        let name = format!("{}::{}", cell.suite, cell.id);
        let (stored, is_ignored) = (cell.clone(), cell.needs_packages());
        trials.push(trial(&format!("corpus::{name}"), move || {
            corpus::judge(&stored)
        }));
        let masked = cell.clone();
        trials.push(trial(&format!("corpus::masked::{name}"), move || {
            corpus::assert_masking_keeps_the_outcome(&masked)
        }));
        trials
            .push(trial(&format!("run::{name}"), move || run(&cell)).with_ignored_flag(is_ignored));
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit();
}

fn trial(name: &str, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, || {
        test();
        Ok(())
    })
}

/// Runs a cell, and asserts its outcome from `run` and from `check`, and that its plan is valid.
fn run(cell: &Cell) {
    let dir = tempfile::tempdir().unwrap();
    let out = schism(
        &dir,
        &["run", cell.file.to_str().unwrap(), "--cell", &cell.id],
    );
    assert_eq!(out.code, cell.exit_code(), "{}{}", out.stdout, out.stderr);
    let dir = support::suite_run_dir(&dir, &cell.suite).join(&cell.id);
    let result = records::results::read_result(&dir).unwrap().unwrap();
    let outcome = match (result.counts_as(), cell.outcome()) {
        // A known violation may need a race, and does not fail the cell.
        (Outcome::KnownViolation, Outcome::Passed) => Outcome::Passed,
        (outcome, _) => outcome,
    };
    assert_eq!(outcome, cell.outcome(), "{}", result.sentence);
    if cell.has_broken_fault() {
        let is_verified = result.faults.iter().all(|fault| fault.landed);
        assert!(!is_verified, "{}", result.sentence);
    }
    for (args, code) in [
        (["check", "."], cell.exit_code()),
        (["plan", "plan.toml"], 0),
    ] {
        let out = schism(&dir, &args);
        assert_eq!(out.code, code, "{args:?}: {}{}", out.stdout, out.stderr);
    }
    let history = history::read_path(&dir.join("history.jsonl"))
        .unwrap()
        .history;
    for fault in history.faults().iter().filter(|it| it.is_verified()) {
        assert!(
            fault.begin.value().get("effects").is_some(),
            "{}",
            fault.begin.f()
        );
    }
    let run = Run { dir, result };
    run.assert_details();
    if std::env::var_os("SCHISM_BLESS").is_some() {
        corpus::record_if_missing(cell, &run);
    }
}
