//! Checks the history of a stored run again, which tests a change of the checkers without a cluster.
//!
//! It cannot show how that change affects a live run, which for example stops at a violation.

use std::path::Path;
use std::time::Duration;

use history::clock::Clock;
use records::result::Property;
use serde::Deserialize;

use crate::error::Result;
use crate::order;
use crate::run::{Case, Runner, run_dir};
use crate::summary::Report;

/// The output of `schism check --json`.
#[derive(Deserialize)]
struct CheckOutput {
    properties: Vec<Property>,
}

/// Whether the case has a run that ended by itself.
pub fn exists(runner: &Runner, case: &Case) -> bool {
    let Some(run) = run_dir(&runner.out.join(&case.id)) else {
        return false;
    };
    match records::results::read_result(&run) {
        Ok(Some(result)) => result.outcome != records::result::Outcome::Interrupted,
        Ok(None) | Err(_) => false,
    }
}

pub async fn check(runner: &Runner, case: &Case) -> Report {
    let mut report = case.empty_report(&runner.out);
    let clock = Clock::start();
    if let Err(error) = check_and_fill_report(&runner.schism, &mut report).await {
        report.exit = None;
        report.sentence = error.to_string();
    }
    report.took = Duration::from_nanos(clock.now());
    report
}

async fn check_and_fill_report(schism: &Path, report: &mut Report) -> Result<()> {
    let run = run_dir(&report.dir).ok_or("the run is gone")?;
    #[expect(clippy::disallowed_methods, reason = "starts the binary under test")]
    let output = tokio::process::Command::new(schism)
        .args(["check", "--json", "--run-custom-checkers"])
        .arg(std::path::absolute(&run)?)
        .current_dir(&report.dir)
        .kill_on_drop(true)
        .output()
        .await?;
    let Ok(checked) = serde_json::from_slice::<CheckOutput>(&output.stdout) else {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    };
    report.exit = output.status.code();
    report.effect = order::first_defect_effect(&report.dir);
    let violated = checked.properties.into_iter().filter(Property::is_red);
    report.violated = violated.map(|property| property.name).collect();
    report.violated.dedup();
    report.sentence = format!("checked again: {}", run.display());
    Ok(())
}
