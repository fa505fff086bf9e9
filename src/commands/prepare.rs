//! Steps shared by the commands that run suites: resolve the arguments into cells that can run on
//! this host, then run them with progress output and a summary.

use std::path::Path;
use std::sync::Arc;

use cluster::Backend;
use records::result::Exit;

use super::{harness_error, usage_error};
use crate::commands::cli::BackendArgs;
use crate::definitions::suite::{self, Cell, Suite};
use crate::definitions::{backend, machines};
use crate::exact::runner::refuse_unsupported_cells;
use crate::run::events::{Events, SuiteOutcome};
use crate::run::preflight;
use crate::runner::progress::Progress;
use crate::strategies::batch::{self, Options};
use crate::strategies::summary::{GithubErrors, Summary};
use support::error::Failure;
use support::interrupt::Interrupt;
use support::output;

/// The hint for a run that could not start.
pub(super) const HINT: &str = "hint: `schism doctor` checks this host's prerequisites";

/// Command-line options that select a suite's cells and override their backend.
#[derive(Debug, Default)]
pub(super) struct SuiteSelection<'a> {
    /// Substrings of the ids of the selected cells; empty for all cells.
    pub cells: &'a [String],
    /// Overrides the suite's backend.
    pub backend: Option<&'a str>,
    /// The file that lists the SSH hosts.
    pub machines: Option<&'a Path>,
    /// The file that describes running services on those hosts.
    pub attach: Option<&'a Path>,
    /// Overrides the suite's system parameters, each as `NAME=VALUE`.
    pub system_params: &'a [String],
    /// Overrides the suite's image.
    pub image: Option<&'a str>,
    /// Whether to skip cells whose system is not installed; `None` if the command has no such flag.
    pub if_installed: Option<bool>,
    /// Whether the cells run in an exact guest, whose support for their faults counts.
    pub is_exact: bool,
}

impl SuiteSelection<'_> {
    /// All cells, on the backend that the flags name.
    pub(super) fn from_backend_args(args: &BackendArgs) -> SuiteSelection<'_> {
        SuiteSelection {
            backend: args.backend.as_deref(),
            machines: args.machines.as_deref(),
            image: args.image.as_deref(),
            ..SuiteSelection::default()
        }
    }
}

/// Reads a suite and keeps the selected cells. If this host cannot run them, prints the reasons.
pub(super) async fn load_runnable_suite(
    spec: &Path,
    selection: &SuiteSelection<'_>,
    interrupt: &Interrupt,
) -> Result<Suite, Exit> {
    let overrides = super::parse_params(selection.system_params, "--system-param")?;
    let suite = suite::load_with_overrides(spec, &overrides).map_err(super::spec_error)?;
    if selection.backend.is_none() {
        refuse_unused_image(spec, &suite)?;
    }
    let suite = select_runnable_cells(suite, selection, interrupt).await?;
    suite
        .check_overrides(&overrides)
        .map_err(super::spec_error)?;
    Ok(suite)
}

/// Assigns the cells to their backend, whose images must exist.
pub(super) async fn assign_and_check_backends(
    suite: &mut Suite,
    selection: &SuiteSelection<'_>,
) -> Result<(), Exit> {
    assign_backends(suite, selection)?;
    if let Some(file) = selection.attach {
        if selection.machines.is_none() && selection.backend.or(selection.image).is_some() {
            return Err(usage_error(
                "`--attach` tests running services: remove `--backend` and `--image`",
            ));
        }
        crate::run::attach::retarget_suite(suite, file, selection.machines).await?;
    }
    backend::check_images_exist(&suite.cells)
        .await
        .map_err(harness_error)
}

/// Keeps the selected cells of a resolved suite. If this host cannot run them, prints the reasons.
pub(super) async fn select_runnable_cells(
    mut suite: Suite,
    selection: &SuiteSelection<'_>,
    interrupt: &Interrupt,
) -> Result<Suite, Exit> {
    select_cells(&mut suite, selection.cells)?;
    if selection.is_exact {
        assign_backends(&mut suite, selection)?;
        refuse_unsupported_cells(&suite).map_err(super::exact_error)?;
    }
    assign_and_check_backends(&mut suite, selection).await?;
    let mut refusals = if selection.is_exact {
        Vec::new()
    } else {
        Vec::from_iter(
            preflight::unsupported_faults(&suite)
                .await
                .iter()
                .map(ToString::to_string),
        )
    };
    let problems = preflight::probe_systems(&suite).await;
    // The probes have cleaned up by now.
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    if !problems.errors.is_empty() {
        return Err(print_spec_errors(problems.errors));
    }
    let skips_uninstalled = selection.if_installed == Some(true);
    let is_optional = |cell: &Cell| skips_uninstalled || cell.if_installed;
    (suite.cells).retain(|cell| !is_optional(cell) || !problems.is_uninstalled(cell));
    let lacks_system = suite.cells.iter().any(|cell| problems.is_uninstalled(cell));
    for (name, why) in &problems.missing {
        if lacks_system {
            refusals.push(format!("{name}: {why}"))
        } else {
            suite.warn(format!("skipping {name}, which is not installed: {why}"))
        }
    }
    if suite.cells.is_empty() {
        for (name, why) in &problems.missing {
            output::error(format_args!("{name}: {why}"));
        }
        output::error("no system of the suite is installed");
        return Err(if skips_uninstalled {
            Exit::Nothing
        } else {
            Exit::Usage
        });
    }
    refusals.extend(problems.refusals);
    if refusals.is_empty() {
        return Ok(suite);
    }
    for refusal in refusals {
        output::error(refusal);
    }
    output::eprintln(HINT);
    if lacks_system && selection.if_installed.is_some() {
        output::eprintln("hint: `--if-installed` skips systems that are not installed");
    }
    Err(Exit::Usage)
}

/// Prints only the first error at each location, because the cells of a matrix share locations.
pub(super) fn print_spec_errors(errors: Vec<params::SpecError>) -> Exit {
    let mut locations = Vec::new();
    for error in errors {
        let location = (error.path.clone(), error.span.clone(), error.help.clone());
        if !locations.contains(&location) {
            locations.push(location);
            super::spec_error(error);
        }
    }
    Exit::Usage
}

/// Runs a suite, shows its progress, and writes its summary.
pub(super) async fn run_suite(
    suite: &Suite,
    options: &Options,
    interrupt: &Interrupt,
    progress: Progress,
    github: Option<GithubErrors>,
) -> Result<Arc<SuiteOutcome>, Exit> {
    let events = Events::default();
    let mut reporters = vec![events.add_reporter(Summary), events.add_reporter(progress)];
    reporters.extend(github.map(|github| events.add_reporter(github)));
    let outcome = batch::run(suite, options, interrupt, &events).await;
    let outcome = outcome.map_err(Failure::print)?;
    for reporter in reporters {
        // A reporter that panicked does not fail the suite.
        let _ = reporter.await;
    }
    Ok(outcome)
}

/// Refuses an `image` that no cell would run.
fn refuse_unused_image(spec: &Path, suite: &Suite) -> Result<(), Exit> {
    for cell in &suite.cells {
        let runs_it = |other: &Cell| {
            other.cluster.image == cell.cluster.image
                && backend::uses_image(backend::name_of(&other.cluster.backend))
        };
        if let Some(image) = &cell.cluster.image
            && !suite.cells.iter().any(runs_it)
        {
            let spec = spec.display();
            let id = &cell.id;
            let name = backend::name_of(&cell.cluster.backend);
            return Err(usage_error(format_args!(
                "{spec}: cell `{id}`: the backend {name} cannot run the image {image}: remove `backend` or `image`"
            )));
        }
    }
    Ok(())
}

/// Applies `--backend`, `--image` and `--machines` to the cells.
fn assign_backends(suite: &mut Suite, selection: &SuiteSelection<'_>) -> Result<(), Exit> {
    let wanted_backend = selection
        .backend
        .or(selection.machines.map(|_| backend::SSH));
    for cell in &mut suite.cells {
        let own = backend::name_of(&cell.cluster.backend);
        let implied = selection
            .image
            .filter(|_| own == backend::LOCAL)
            .map(backend::name_implied_by_image);
        let name = wanted_backend.or(implied).unwrap_or(own);
        if selection.image.is_some() && !backend::uses_image(name) {
            return Err(usage_error(format_args!(
                "the backend {name} cannot run `--image`: use `--backend docker`, `podman` or `vm`"
            )));
        }
        if selection.machines.is_some() && name != backend::SSH {
            return Err(usage_error(format_args!(
                "`--machines` needs the backend ssh: remove it or `--backend {name}`"
            )));
        }
        let image = selection.image.or(cell.cluster.image.as_deref());
        if let Some(image) = image.filter(|_| !backend::uses_image(name)) {
            suite.warnings.push(cell.warning(format!(
                "the backend {name} tests the installed programs, not the image {image}"
            )));
        }
        let Some(backend) = backend::by_name(name, image, &cell.system) else {
            let known = backend::BACKENDS.iter().copied();
            return Err(usage_error(params::Error::unknown("backend", name, known)));
        };
        cell.cluster.backend = backend;
    }
    assign_hosts(suite, selection.machines)
}

/// Assigns hosts to the nodes of the cells on the SSH backend.
fn assign_hosts(suite: &mut Suite, file: Option<&Path>) -> Result<(), Exit> {
    let is_remote = |cell: &Cell| matches!(cell.cluster.backend, Backend::Machines(_));
    if !suite.cells.iter().any(is_remote) {
        return Ok(());
    }
    let missing = || usage_error("the ssh backend needs hosts: list them with `--machines FILE`");
    let file = file.ok_or_else(missing)?;
    let listed = machines::load(file).map_err(suite::print_error)?;
    for cell in suite.cells.iter_mut().filter(|cell| is_remote(cell)) {
        let assigned = machines::assign_to_nodes(&listed, &cell.roster_with_spares())
            .map_err(|why| usage_error(format_args!("{}: {why}", file.display())))?;
        cell.cluster.backend = Backend::Machines(assigned);
    }
    Ok(())
}

/// Keeps the cells whose id contains one of the strings. Each string must match a cell.
pub(super) fn select_cells(suite: &mut Suite, selection: &[String]) -> Result<(), Exit> {
    let has = |cell: &Cell, text: &String| cell.id.contains(text.as_str());
    let is_nowhere = |text: &&String| !suite.cells.iter().any(|cell| has(cell, text));
    if let Some(text) = selection.iter().find(is_nowhere) {
        let ids: Vec<&str> = suite.cells.iter().map(|cell| cell.id.as_str()).collect();
        output::error(format_args!("no cell's id contains {text}"));
        output::eprintln(format_args!(
            "hint: the cells of {} are {}",
            suite.name,
            ids.join(", ")
        ));
        return Err(Exit::Nothing);
    }
    if selection.is_empty() {
        return Ok(());
    }
    let is_wanted = |cell: &Cell| selection.iter().any(|text| has(cell, text));
    suite.identity.partial |= !suite.cells.iter().all(is_wanted);
    suite.cells.retain(is_wanted);
    let is_kept = |id: &String| suite.cells.iter().any(|cell| cell.id == *id);
    suite
        .warnings
        .retain(|it| it.cell.as_ref().is_some_and(is_kept));
    Ok(())
}
