//! Runs the cells of an assessment, or reads their runs if an earlier command has made them.

use std::path::Path;

use super::sample::Sample;
use super::subject::Subject;
use super::{application, causes};
use crate::definitions::events::Writes;
use crate::definitions::suite::Cell;
use crate::runner::Runner;
use crate::runner::logs::workload_log_lines;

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
    /// The run of a cell whose directory is `place` below that of the assessment.
    pub async fn run(self, cell: &Cell, writes: Writes, place: &str) -> anyhow::Result<Sample> {
        let (result, history) = self
            .runner
            .read_or_run(cell, self.dir, place)
            .await?
            .ok_or(Stopped)?;
        let mut sample = Sample::of(place, &result, history.as_ref(), &cell.system, writes);
        if sample.is_of_application {
            if let Some(history) = &history {
                sample.logged = application::quotes(history, &sample);
                sample.observed.early_lines = application::early_quotes(history);
            }
            return Ok(sample);
        }
        if let Some(error) = &sample.failed_start {
            sample.logged = causes::quotes_of_failed_start(error);
        }
        if let Some(history) = history.as_ref().filter(|_| sample.logged.is_empty()) {
            let lines = workload_log_lines(&self.dir.join(place), history);
            sample.logged = causes::quotes(&cell.system, &lines);
        }
        Ok(sample)
    }
}
