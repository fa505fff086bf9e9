//! Steps shared by the commands that run suites: resolve the arguments into cells that can run on
//! this host, then run them with progress output and a summary.

use std::path::Path;
use std::sync::Arc;

use cluster::Backend;
use report::result::Exit;
use tokio::sync::watch;

use crate::batch::{self, Options};
use crate::cli::BackendArgs;
use crate::events::{Events, SuiteOutcome};
use crate::preflight;
use crate::progress::Progress;
use crate::suite::{self, Cell, Suite};
use crate::summary::{GithubErrors, Summary};
use crate::{backend, machines, output};

/// What to do where something could not run.
pub(super) const HINT: &str = "hint: `schism doctor` checks this host's prerequisites";

/// Command-line options that select a suite's cells and override their backend.
#[derive(Debug, Default)]
pub(super) struct Selection<'a> {
    /// Parts of the ids of cells; empty for all cells.
    pub cells: &'a [String],
    /// What nodes are made of, if not as the suite says.
    pub backend: Option<&'a str>,
    /// The file of the machines that nodes are, if they are machines.
    pub machines: Option<&'a Path>,
    /// The file that describes running services on those machines.
    pub attach: Option<&'a Path>,
    /// Their image, if not as the suite says.
    pub image: Option<&'a str>,
    /// Whether cells are left out whose system is not installed.
    pub if_installed: bool,
}

impl Selection<'_> {
    /// All cells, on the backend that the flags name.
    pub(super) fn on(args: &BackendArgs) -> Selection<'_> {
        Selection {
            backend: args.backend.as_deref(),
            machines: args.machines.as_deref(),
            image: args.image.as_deref(),
            ..Selection::default()
        }
    }
}

/// The cells of a suite that are wanted, if this machine can run them; else why not is told.
pub(super) async fn load(
    spec: &Path,
    wanted: &Selection<'_>,
    interrupt: &watch::Receiver<Option<Exit>>,
) -> Result<Suite, Exit> {
    let suite = super::read_suite(spec)?;
    if wanted.backend.is_none() {
        refuse_unused_image(spec, &suite)?;
    }
    runnable(suite, wanted, interrupt).await
}

/// Assigns the cells to their backend, whose images must exist.
pub(super) async fn on_backend(suite: &mut Suite, wanted: &Selection<'_>) -> Result<(), Exit> {
    place(suite, wanted)?;
    if let Some((file, machines)) = wanted.attach.zip(wanted.machines) {
        crate::attach::prepare(suite, file, machines).await?;
    }
    backend::have_images(&suite.cells).await.map_err(|error| {
        output::error(error);
        Exit::Harness
    })
}

/// Like [`load`], for a suite that is already resolved.
pub(super) async fn runnable(
    mut suite: Suite,
    wanted: &Selection<'_>,
    interrupt: &watch::Receiver<Option<Exit>>,
) -> Result<Suite, Exit> {
    select(&mut suite, wanted.cells)?;
    on_backend(&mut suite, wanted).await?;
    let mut refusals = preflight::refuse(&suite).await;
    let unfit = preflight::try_systems(&suite).await;
    // What was tried has been cleared away by now.
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    if !unfit.errors.is_empty() {
        return Err(spec_errors(unfit.errors));
    }
    if wanted.if_installed {
        suite.cells.retain(|cell| !unfit.lacks(cell));
        let left_out = unfit.missing.iter();
        suite.warnings.extend(
            left_out.map(|(name, why)| format!("skipping {name}, which is not installed: {why}")),
        );
        if suite.cells.is_empty() {
            output::error("no system of the suite is installed");
            return Err(Exit::Nothing);
        }
    } else {
        let missing = unfit.missing.iter();
        refusals.extend(missing.map(|(name, why)| format!("{name}: {why}")));
    }
    refusals.extend(unfit.refusals);
    if refusals.is_empty() {
        return Ok(suite);
    }
    for refusal in refusals {
        output::error(refusal);
    }
    output::remark(HINT);
    if !wanted.if_installed && !unfit.missing.is_empty() {
        output::remark("hint: `--if-installed` skips systems that are not installed");
    }
    Err(Exit::Usage)
}

/// Prints the first error at each place, which the cells of a matrix may share.
pub(super) fn spec_errors(errors: Vec<params::SpecError>) -> Exit {
    let mut places = Vec::new();
    for error in errors {
        let place = (error.path.clone(), error.span.clone(), error.help.clone());
        if !places.contains(&place) {
            places.push(place);
            super::spec_error(error);
        }
    }
    Exit::Usage
}

/// Runs a suite, shows how it goes, and writes its summary.
pub(super) async fn run_suite(
    suite: &Suite,
    options: &Options,
    interrupt: &watch::Receiver<Option<Exit>>,
    progress: Progress,
    github: Option<GithubErrors>,
) -> Result<Arc<SuiteOutcome>, Exit> {
    let events = Events::default();
    let mut reporters = vec![events.report_to(Summary), events.report_to(progress)];
    reporters.extend(github.map(|github| events.report_to(github)));
    let ended = batch::run(suite, options, interrupt.clone(), &events).await;
    let ended = ended.map_err(|error| {
        output::error(error);
        Exit::Harness
    })?;
    for reporter in reporters {
        // One that broke is no reason to stop.
        let _ = reporter.await;
    }
    Ok(ended)
}

/// Refuses an `image` that no cell would run.
fn refuse_unused_image(spec: &Path, suite: &Suite) -> Result<(), Exit> {
    for cell in &suite.cells {
        let runs_it = |other: &Cell| {
            other.image == cell.image && backend::uses_image(backend::name(&other.backend))
        };
        if let Some(image) = &cell.image
            && !suite.cells.iter().any(runs_it)
        {
            let (spec, id, name) = (spec.display(), &cell.id, backend::name(&cell.backend));
            output::error(format_args!(
                "{spec}: cell `{id}`: the backend {name} cannot run the image {image}: remove `backend` or `image`"
            ));
            return Err(Exit::Usage);
        }
    }
    Ok(())
}

/// Puts the cells where they are wanted.
fn place(suite: &mut Suite, wanted: &Selection<'_>) -> Result<(), Exit> {
    let wanted_backend = wanted.backend.or(wanted.machines.map(|_| backend::SSH));
    for cell in &mut suite.cells {
        let own = backend::name(&cell.backend);
        let implied = wanted
            .image
            .filter(|_| own == backend::LOCAL)
            .map(backend::for_image);
        let name = wanted_backend.or(implied).unwrap_or(own);
        if wanted.image.is_some() && !backend::uses_image(name) {
            output::error(format_args!(
                "the backend {name} cannot run `--image`: use `--backend docker`, `podman` or `vm`"
            ));
            return Err(Exit::Usage);
        }
        if wanted.machines.is_some() && name != backend::SSH {
            output::error(format_args!(
                "`--machines` needs the backend ssh: remove it or `--backend {name}`"
            ));
            return Err(Exit::Usage);
        }
        let image = wanted.image.or(cell.image.as_deref());
        if let Some(image) = image.filter(|_| !backend::uses_image(name)) {
            let id = &cell.id;
            suite.warnings.push(format!(
                "{id}: the backend {name} tests the installed programs, not the image {image}"
            ));
        }
        let Some(backend) = backend::backend(name, image, &cell.system) else {
            let known = backend::BACKENDS.iter().copied();
            output::error(params::Error::unknown("backend", name, known));
            return Err(Exit::Usage);
        };
        cell.backend = backend;
    }
    put_on_machines(suite, wanted.machines)
}

/// Gives the nodes of cells their machines, where they are machines.
fn put_on_machines(suite: &mut Suite, file: Option<&Path>) -> Result<(), Exit> {
    let mut listed = None;
    for cell in &mut suite.cells {
        if !matches!(cell.backend, Backend::Machines(_)) {
            continue;
        }
        let Some(file) = file else {
            output::error("the ssh backend needs hosts: list them with `--machines FILE`");
            return Err(Exit::Usage);
        };
        if listed.is_none() {
            listed = Some(machines::load(file).map_err(|error| {
                suite::print_error(&error);
                Exit::Usage
            })?);
        }
        let assigned = machines::assign(
            listed.as_deref().unwrap_or_default(),
            &cell.roster_with_spares(),
        );
        cell.backend = Backend::Machines(assigned.map_err(|why| {
            output::error(format_args!("{}: {why}", file.display()));
            Exit::Usage
        })?);
    }
    Ok(())
}

/// Keeps the cells whose id contains one of the texts; each must be in one.
fn select(suite: &mut Suite, wanted: &[String]) -> Result<(), Exit> {
    let has = |cell: &Cell, text: &String| cell.id.contains(text.as_str());
    let is_nowhere = |text: &&String| !suite.cells.iter().any(|cell| has(cell, text));
    if let Some(text) = wanted.iter().find(is_nowhere) {
        let ids: Vec<&str> = suite.cells.iter().map(|cell| cell.id.as_str()).collect();
        output::error(format_args!("no cell's id contains {text}"));
        output::remark(format_args!(
            "hint: the cells of {} are {}",
            suite.name,
            ids.join(", ")
        ));
        return Err(Exit::Nothing);
    }
    if wanted.is_empty() {
        return Ok(());
    }
    let is_wanted = |cell: &Cell| wanted.iter().any(|text| has(cell, text));
    suite.identity.partial |= !suite.cells.iter().all(is_wanted);
    suite.cells.retain(is_wanted);
    let is_of = |warning: &String, cell: &Cell| {
        let rest = warning.strip_prefix(cell.id.as_str());
        rest.is_some_and(|rest| rest.starts_with(": "))
    };
    let cells = &suite.cells;
    suite
        .warnings
        .retain(|warning| cells.iter().any(|cell| is_of(warning, cell)));
    Ok(())
}
