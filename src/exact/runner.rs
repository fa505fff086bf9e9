//! Runs the cells of a suite in guests, after building their images and checking that they work there.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::sync::Arc;

use cluster::Backend;
use history::clock::Clock;
use records::result::{Outcome, RunResult};

use super::capture::{Attempt, Capture};
use super::error::{ExactError, error_at};
use super::host;
use super::image::Image;
use super::job::{CellJob, PackedJob, Task};
use super::machine::{Launch, Order};
use super::needs::Needs;
use super::probe::{self, UNDECLARED};
use super::record::{self, ExactRun};
use crate::definitions::backend;
use crate::definitions::suite::Suite;
use crate::run::events::CellEvent;
use crate::run::guest::mailbox::LOG;
use crate::run::{self, Abort, RunSpec, systems_with_copy_dirs};
use support::interrupt::Interrupt;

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
        let mut by_needs = BTreeMap::new();
        let mut images = BTreeMap::new();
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
            images.insert(cell.id.clone(), image.clone());
        }
        probe::check_cells(&suite.cells, &images, interrupt)?;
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
            Ok(result) => result,
            Err(ExactError::Cancelled) => run::abort(spec, Abort::Interrupted).await,
            Err(error) => run::abort(spec, Abort::Failed("guest", error.to_string())).await,
        }
    }

    fn run_in_guest(&self, spec: &RunSpec) -> Result<RunResult, ExactError> {
        let cell = &spec.cell;
        let image = &self.images[&spec.cell.id];
        let clock = Clock::start();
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
        for (system, name) in systems_with_copy_dirs(cell) {
            // The guest listed its own copies of the hidden files.
            let listed = system
                .folder()
                .replace_links_with_list(&spec.dir.join(name));
            result
                .notes
                .extend(listed.err().map(|error| error.to_string()));
        }
        // Deadlines and the budget for reruns are in the host's time.
        result.duration_ms = clock.now() / 1_000_000;
        if result.outcome == Outcome::HarnessFailed {
            result.notes.push(UNDECLARED.to_owned());
        }
        Ok(record::conclude(&spec.dir, result))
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
