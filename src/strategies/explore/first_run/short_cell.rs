//! The cell of a run before the trials, which lasts until a few operations have succeeded.

use nemeses::Requirement;
pub(super) use params::SECOND;

use crate::definitions::suite::settings::WORKLOAD_PARAMS;
use crate::definitions::suite::{Cell, FaultEntry, Profiling, set_param};
use crate::strategies::explore::space::Space;
use crate::strategies::workload_choice::WorkloadChoice;

/// The run goes on until this many operations have succeeded.
const MIN_OK: u64 = 10;

impl WorkloadChoice {
    /// Switches to the setting for locks without fencing tokens, unless the user has chosen one.
    pub(super) fn do_without_tokens(&mut self, pinned: &[String]) {
        if let Some((name, value)) = self.declaration().without_tokens
            && !pinned.contains(&format!("{WORKLOAD_PARAMS}.{name}"))
        {
            set_param(&mut self.fixed.workload_params, name, value);
        }
    }
}

pub(super) fn can_park(space: &Space) -> bool {
    space
        .faults
        .iter()
        .any(|it| it.requirements().contains(&Requirement::Function))
}

pub(super) fn short_cell(
    space: &Space,
    chosen: &WorkloadChoice,
    faults: &[FaultEntry],
) -> anyhow::Result<Cell> {
    let mut choice = WorkloadChoice {
        workload: chosen.workload,
        fixed: chosen.fixed.clone(),
    };
    choice.do_without_tokens(&space.pinned);
    let nodes = space.nodes[(space.nodes.len() - 1) / 2];
    choice.fixed.nodes = Some(nodes);
    choice.fixed.faults = faults.to_vec();
    let mut cell = space.resolve(&choice.fixed)?;
    cell.prepare_for_dense_plan();
    cell.schedule.profiling = can_park(space).then_some(Profiling::FindPrograms);
    (cell.times.time_limit, cell.checks.min_ok) = (SECOND, MIN_OK);
    Ok(cell)
}
