//! Records the duration and error of each stage of a run, and notes for its result.

use chrono::{DateTime, Utc};
use history::clock::Clock;
use records::result::Stage;

use super::context::RunContext;
use crate::run::events::{CellEvent, CellEvents};
use support::error::error_text;

/// Why a run skips to its teardown.
pub enum Abort {
    /// The name of the failed stage, and its error message.
    Failed(&'static str, String),
    Interrupted,
}

/// Converts an error into the failure of the named stage.
pub(super) fn abort_in_stage<E: Into<anyhow::Error>>(stage: &'static str) -> impl Fn(E) -> Abort {
    move |error| Abort::Failed(stage, error_text(error))
}

/// The stage timings, errors and notes of a run so far.
pub(super) struct Journal {
    cell_id: String,
    events: CellEvents,
    stage_clock: Clock,
    pub stages: Vec<Stage>,
    pub notes: Vec<String>,
    pub interrupted: bool,
    /// The property whose violation stopped the workload early.
    pub stopped_by: Option<&'static str>,
    pub started: DateTime<Utc>,
    /// The wall-clock time at time zero of the history.
    pub clock_zero: Option<DateTime<Utc>>,
}

impl Journal {
    pub fn new(run: &RunContext) -> Journal {
        Journal {
            cell_id: run.cell.id.clone(),
            events: run.events.clone(),
            stage_clock: Clock::start(),
            stages: Vec::new(),
            notes: Vec::new(),
            interrupted: false,
            stopped_by: None,
            started: records::results::wall_clock(),
            clock_zero: None,
        }
    }

    /// Reports the start of a stage to the progress display.
    pub fn announce_stage(&self, stage: &'static str) {
        self.events.emit(CellEvent::Stage(stage));
    }

    /// Times the next stage from now, instead of from the end of the previous one.
    pub fn restart_clock(&mut self) {
        self.stage_clock = Clock::start();
    }

    pub fn note(&mut self, note: impl ToString) {
        self.notes.push(note.to_string());
    }

    pub fn record_success(&mut self, stage: &str) {
        self.record_stage(stage, None);
    }

    pub fn record_failure(&mut self, stage: &str, error: String) {
        self.record_stage(stage, Some(error));
    }

    pub fn record_result(&mut self, stage: &str, result: &anyhow::Result<()>) {
        self.record_stage(stage, result.as_ref().err().map(ToString::to_string));
    }

    pub fn record_abort(&mut self, abort: Abort) {
        match abort {
            Abort::Failed(stage, error) => self.record_failure(stage, error),
            Abort::Interrupted => self.interrupted = true,
        }
    }

    fn record_stage(&mut self, stage: &str, error: Option<String>) {
        let took_ms = self.stage_clock.now() / 1_000_000;
        match error {
            None => tracing::info!(cell = self.cell_id, stage, took_ms, "stage finished"),
            Some(_) => tracing::warn!(cell = self.cell_id, stage, took_ms, "stage failed"),
        }
        self.stages.push(Stage {
            name: stage.to_owned(),
            took_ms,
            error,
        });
        self.restart_clock();
    }
}
