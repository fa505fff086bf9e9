//! Runs the cells of an assessment, or reads their runs if an earlier session has made them.

use std::path::Path;

use super::record::EventResult;
use super::sample::Sample;
use super::subject::{Modification, Subject};
use crate::definitions::suite::Cell;
use crate::runner::Runner;

/// The runner has stopped, or its time is up.
#[derive(Debug, thiserror::Error)]
#[error("the assessment has stopped")]
pub struct Stopped;

#[derive(Clone, Copy)]
pub(super) struct Experiments<'r> {
    pub runner: &'r Runner,
    pub subject: &'r Subject,
    pub dir: &'r Path,
}

impl Experiments<'_> {
    /// The run of a cell that follows `earlier` runs in the series `name`.
    pub async fn run(self, cell: &Cell, name: &str, earlier: usize) -> anyhow::Result<Sample> {
        let place = format!("runs/{name}-{}", earlier + 1);
        let (result, history) = self
            .runner
            .read_or_run(cell, self.dir, &place)
            .await?
            .ok_or(Stopped)?;
        Ok(Sample::of(&place, &result, history.as_ref(), &cell.system))
    }

    /// Adds a run of the unchanged cluster.
    pub async fn repeat(self, result: &mut EventResult) -> anyhow::Result<()> {
        let event = self.subject.targets.next_event(result);
        let cell = self.subject.cell(&event, &Modification::default())?;
        result
            .runs
            .push(self.run(&cell, &result.event.id, result.runs.len()).await?);
        Ok(())
    }
}
