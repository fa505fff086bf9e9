//! Runs the cells of an assessment, or reads their runs if an earlier session has made them.

use std::fs;
use std::path::Path;

use report::result::Outcome;
use report::results::{read_result, short_id};

use super::record::EventResult;
use super::sample::Sample;
use super::subject::{Modification, Subject};
use crate::definitions::suite::Cell;
use crate::runner::{AtDeadline, Runner, store};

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
        let dir = self.dir.join(&place);
        if let Some(result) = read_result(&dir)?
            && !matches!(
                result.outcome,
                Outcome::Interrupted | Outcome::HarnessFailed
            )
        {
            return Ok(Sample::of(
                &place,
                &result,
                store::read_history(&dir).as_ref(),
                &cell.system,
            ));
        } else if self.runner.has_cancelled(AtDeadline::Cancel) {
            return Err(Stopped.into());
        } else if dir.exists() {
            let aside = self.dir.join(format!("unfinished/{name}-{}", short_id()));
            fs::create_dir_all(&aside).and_then(|()| fs::rename(&dir, &aside))?;
        }
        let (result, history) = self
            .runner
            .run_and_read(self.runner.spec(cell, dir, AtDeadline::Finish))
            .await?;
        anyhow::ensure!(result.outcome != Outcome::Interrupted, Stopped);
        Ok(Sample::of(&place, &result, history.as_ref(), &cell.system))
    }

    /// Adds a run of the unchanged cluster.
    pub async fn repeat(self, result: &mut EventResult) -> anyhow::Result<()> {
        let cell = self.subject.cell(&result.event, &Modification::default())?;
        result
            .runs
            .push(self.run(&cell, &result.event.id, result.runs.len()).await?);
        Ok(())
    }
}
