//! Checks in the guest, before a suite runs, that its systems start their programs and that its faults
//! are supported. A success is cached.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use records::result::Exit;
use records::results::digest_of;

use super::error::{ExactError, error_at};
use super::heartbeat;
use super::host::cache_dir;
use super::image::Image;
use super::job::{CellJob, PackedJob, Task};
use super::machine::{Launch, Order};
use crate::definitions::suite::{Cell, fresh_seed};
use crate::run::guest::mailbox::{EXIT_CODE, LOG};
use crate::run::systems_with_copy_dirs;
use support::interrupt::Interrupt;
use support::output;

pub const UNDECLARED: &str = "the guest has only the programs of `packages` and `[software]`, and the files that \
    system parameters name; see `schism docs exact`";

/// `images` has the image of each cell, by its id.
pub fn check_cells(
    cells: &[Cell],
    images: &BTreeMap<String, Image>,
    interrupt: &Interrupt,
) -> Result<(), ExactError> {
    let mut by_system: BTreeMap<String, Vec<&Cell>> = BTreeMap::new();
    for cell in cells {
        let systems = Vec::from_iter(
            systems_with_copy_dirs(cell).map(|(system, _)| system.folder().digest()),
        );
        by_system
            .entry(format!("{} {systems:?}", images[&cell.id].id))
            .or_default()
            .push(cell);
    }
    for (system, cells) in by_system {
        let check =
            |cells: &[&Cell]| check_together(&system, cells, &images[&cells[0].id], interrupt);
        match check(&cells) {
            // Find the cell that is at fault.
            Err(ExactError::Refused(_)) if cells.len() > 1 => {
                cells.chunks(1).try_for_each(check)?
            }
            checked => checked?,
        }
    }
    Ok(())
}

/// Probes the system of the first cell, with the faults of all.
fn check_together(
    system: &str,
    cells: &[&Cell],
    image: &Image,
    interrupt: &Interrupt,
) -> Result<(), ExactError> {
    let faults = cells.iter().flat_map(|cell| cell.possible_faults());
    let faults = BTreeSet::from_iter(faults.map(|(fault, _)| fault.name().to_owned()));
    let passed = cache_dir("probes")?.join(digest_of(format!("{system} {faults:?}").as_bytes()));
    if passed.exists() {
        return Ok(());
    }
    let cell = cells[0];
    output::eprintln(format_args!(
        "exact: checking {} in the guest",
        cell.system.name()
    ));
    let with_faults = |mut job: CellJob| {
        job.further_faults = Vec::from_iter(faults);
        Task::Probe(job)
    };
    let job = PackedJob::of_cell(cell, cell.seed.unwrap_or_else(fresh_seed), with_faults)?;
    let status = || format!("still checking {} in the guest", cell.system.name());
    let output = heartbeat::during(&status, || {
        Launch::new(image, &job).run(|_| Order::cancel_if(interrupt.borrow().is_some()))
    })?;
    match output.text(EXIT_CODE).parse::<u8>() {
        Ok(0) => fs::write(&passed, "").map_err(error_at(&passed)),
        Ok(code) if code == Exit::Usage as u8 => Err(ExactError::Refused(format!(
            "{} cannot run in the guest\n{}",
            cell.id,
            output.text(LOG)
        ))),
        _ => Err(output.controller_error()),
    }
}
