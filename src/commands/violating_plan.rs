//! Loads the plan of a run with a violation, for commands that reproduce that violation.

use std::path::Path;

use records::night::Night;
use records::result::Exit;

use super::prepare::{SuiteSelection, load_runnable_suite};
use super::usage_error;
use crate::commands::cli::CustomCheckerArgs;
use crate::definitions::suite::{Cell, Checks, Suite};
use support::interrupt::Interrupt;
use support::output;

pub(super) struct ViolatingPlan {
    /// The suite's settings, without cells.
    pub suite: Suite,
    /// The run's cell, which asserts only the violated property.
    pub cell: Cell,
    pub fingerprint: String,
}

impl ViolatingPlan {
    /// Loads the plan of a run, and appends `suffix` to its suite's name. Prints any error.
    pub async fn load(
        run: &Path,
        wanted: &SuiteSelection<'_>,
        custom: CustomCheckerArgs,
        suffix: &str,
        interrupt: &Interrupt,
    ) -> Result<ViolatingPlan, Exit> {
        let (fingerprint, property) = read_violation(run).ok_or(Exit::Nothing)?;
        let mut suite = load_runnable_suite(&run.join("plan.toml"), wanted, interrupt).await?;
        suite.name = format!("{}-{suffix}", suite.name);
        let mut cell = suite.cells.pop().ok_or(Exit::Nothing)?;
        cell.checks
            .custom_checkers
            .retain(|name, _| *name == property);
        if !cell.checks.custom_checkers.is_empty() && !custom.run_custom_checkers {
            return Err(usage_error(format_args!(
                "`{property}` is a custom checker: pass --run-custom-checkers to execute it"
            )));
        }
        let mut workloads = cell.workload_names().into_iter();
        if let Some(command) = workloads.find_map(|name| cell.generator_program(name))
            && !custom.run_custom_checkers
        {
            return Err(usage_error(format_args!(
                "the generator `{command}` runs on this host: pass --run-custom-checkers to execute it"
            )));
        }
        // Only this violation may stop a run early or fail it.
        let cell = Cell {
            suite: suite.name.clone(),
            checks: Checks {
                asserts: vec![property],
                asserts_all: false,
                expect: None,
                known: Vec::new(),
                ..cell.checks
            },
            ..cell
        };
        Ok(ViolatingPlan {
            suite,
            cell,
            fingerprint,
        })
    }
}

/// The fingerprint and property of a run's violation, preferring one that is not listed in `known`.
fn read_violation(dir: &Path) -> Option<(String, String)> {
    let night = Night::read_or_run(dir);
    let runs = night.as_ref().map_or(&[][..], |night| &night.runs);
    let [run] = runs else {
        output::error(format_args!(
            "{}: not the directory of a single run",
            dir.display()
        ));
        output::eprintln("hint: a run directory contains a `result.json` and a `plan.toml`");
        return None;
    };
    let violated = run.result.properties.iter();
    let violated = violated.filter(|property| property.is_violated());
    let first = violated.min_by_key(|property| !property.is_red());
    let found = first.and_then(|first| Some((first.fingerprint.clone()?, first.name.clone())));
    if found.is_none() {
        output::error(format_args!("{}: the run has no violation", dir.display()));
    }
    found
}
