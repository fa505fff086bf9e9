//! Runs the cells of a suite in guests, after building their images and checking that they work there.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::sync::Arc;

use cluster::Backend;
use report::result::{Exit, Outcome, RunResult};
use report::results::digest_of;

use super::capture::{Attempt, Capture};
use super::error::{ExactError, error_at};
use super::host::{self, cache_dir};
use super::image::Image;
use super::job::{CellJob, PackedJob, Task};
use super::machine::{Launch, Order};
use super::mailbox::{EXIT_CODE, LOG};
use super::needs::Needs;
use super::record::ExactRun;
use crate::events::CellEvent;
use crate::interrupt::Interrupt;
use crate::run::{self, Abort, RunSpec, systems_with_copy_dirs};
use crate::suite::{Cell, Suite};
use crate::{backend, output};

const UNDECLARED: &str = "the guest has only the programs of `packages` and `[software]`, and the files that system \
    parameters name; see `schism docs exact`";

#[derive(Debug)]
pub struct ExactRunner {
    qemu: String,
    /// The image of each cell, by the cell's id.
    images: BTreeMap<String, Image>,
    capture: Option<Capture>,
}

/// Refuses the cells that need more than a guest has.
pub fn refuse_unsupported_cells(suite: &Suite) -> Result<(), ExactError> {
    for cell in &suite.cells {
        let why = if cell.cluster.backend != Backend::Local {
            format!(
                "the backend {}: add `--backend local`",
                backend::name_of(&cell.cluster.backend)
            )
        } else if cell.command.is_some() {
            "a command, which needs this host's files and programs: leave the cell out with `--cell`".to_owned()
        } else {
            continue;
        };
        return Err(ExactError::Refused(format!(
            "{}: an exact run cannot use {why}",
            cell.id
        )));
    }
    host::check_prerequisites().map(drop)
}

impl ExactRunner {
    pub async fn prepare(suite: &Suite, interrupt: &Interrupt) -> Result<ExactRunner, ExactError> {
        let qemu = host::check_prerequisites()?;
        let (mut by_needs, mut images) = (BTreeMap::new(), BTreeMap::new());
        for cell in &suite.cells {
            for (system, _) in systems_with_copy_dirs(cell) {
                let fetched = system.ask_secrets().await;
                fetched
                    .map_err(|error| ExactError::Refused(format!("{}: {error}", system.name())))?;
            }
            let image = match by_needs.entry(Needs::of(cell)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let image = Image::for_needs(new.key(), cell.system.name())?;
                    new.insert(image)
                }
            };
            probe(cell, image, interrupt)?;
            images.insert(cell.id.clone(), image.clone());
        }
        Ok(ExactRunner {
            qemu,
            images,
            capture: None,
        })
    }

    /// Makes each run a search for this violation.
    pub fn capturing(self, capture: Capture) -> ExactRunner {
        ExactRunner {
            capture: Some(capture),
            ..self
        }
    }

    /// Runs a cell and writes its result directory.
    pub async fn run(self: Arc<Self>, spec: RunSpec) -> RunResult {
        let task = tokio::task::spawn_blocking(move || (self.run_in_guest(&spec), spec));
        let (result, spec) = task
            .await
            .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        match result {
            Ok(result) => run::store_result(&spec.dir, result),
            Err(ExactError::Cancelled) => run::abort(spec, Abort::Interrupted).await,
            Err(error) => run::abort(spec, Abort::Failed("guest", error.to_string())).await,
        }
    }

    fn run_in_guest(&self, spec: &RunSpec) -> Result<RunResult, ExactError> {
        let (cell, image) = (&spec.cell, &self.images[&spec.cell.id]);
        spec.events.emit(CellEvent::Stage("cluster"));
        let Attempt {
            job,
            branch,
            output,
        } = match &self.capture {
            Some(capture) => capture.search(spec, image)?,
            None => run_once(spec, image)?,
        };
        for warning in output.text(LOG).lines() {
            spec.events.emit(CellEvent::Warning(warning.to_owned()));
        }
        let has_secrets =
            systems_with_copy_dirs(cell).any(|(system, _)| !system.secrets().is_empty());
        let launch = Launch {
            branch,
            ..Launch::new(image, &job)
        };
        let mut result =
            ExactRun::of(&launch, &output, &self.qemu, has_secrets)?.store(&output, &spec.dir)?;
        if let Some(source) = cell.system.directory() {
            let path = spec.dir.join(report::published::SYSTEM_SOURCE);
            fs::write(&path, source.as_os_str().as_encoded_bytes()).map_err(error_at(&path))?;
        }
        if result.outcome == Outcome::HarnessFailed {
            result.notes.push(UNDECLARED.to_owned());
        }
        Ok(result)
    }
}

fn run_once(spec: &RunSpec, image: &Image) -> Result<Attempt, ExactError> {
    let with_options = |mut job: CellJob| {
        job.keep_data = spec.keep_data;
        Task::Run(job)
    };
    let job = PackedJob::of_cell(&spec.cell, spec.seed, with_options)?;
    let mut shown_ns = None;
    let output = Launch::new(image, &job).run(|status| {
        if let Some(elapsed) = status.now_ns.filter(|_| status.now_ns != shown_ns) {
            if shown_ns.replace(elapsed).is_none() {
                spec.events.emit(CellEvent::Stage("drive"));
            }
            spec.events.emit(CellEvent::Driving {
                elapsed,
                ok: status.successful_operations,
            });
        }
        Order::cancel_if(*spec.cancel.borrow())
    })?;
    Ok(Attempt {
        job,
        branch: None,
        output,
    })
}

/// Checks in the guest that the cell's system starts its programs, and that its faults are supported.
/// A success is cached.
fn probe(cell: &Cell, image: &Image, interrupt: &Interrupt) -> Result<(), ExactError> {
    let systems = systems_with_copy_dirs(cell).map(|(system, _)| system.folder().digest());
    let faults = cell
        .possible_faults()
        .map(|(fault, params)| format!("{} {params:?}", fault.name()));
    let inputs = (
        &image.id,
        Vec::from_iter(systems),
        cell.all_system_params(),
        std::collections::BTreeSet::from_iter(faults),
    );
    let passed = cache_dir("probes")?.join(digest_of(format!("{inputs:?}").as_bytes()));
    if passed.exists() {
        return Ok(());
    }
    output::eprintln(format_args!("exact: checking {} in the guest", cell.id));
    let job = PackedJob::of_cell(
        cell,
        cell.seed.unwrap_or_else(crate::suite::fresh_seed),
        Task::Probe,
    )?;
    let output =
        Launch::new(image, &job).run(|_| Order::cancel_if(interrupt.borrow().is_some()))?;
    match output.text(EXIT_CODE).parse::<u8>() {
        Ok(0) => fs::write(&passed, "").map_err(error_at(&passed)),
        Ok(code) if code == Exit::Usage as u8 => Err(ExactError::Refused(format!(
            "{} cannot run in the guest\n{}\nhint: {UNDECLARED}",
            cell.id,
            output.text(LOG)
        ))),
        _ => Err(output.controller_error()),
    }
}
