//! The obligation that a run completes every step of its `phases`.

use history::History;
use params::format_ns;
use serde::{Deserialize, Serialize};

use crate::Observation;

/// How far a run came in its steps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PhaseProgress {
    /// The number of steps.
    pub planned: usize,
    /// How many of them were completed.
    pub completed: usize,
    /// The last step that began, as it was written.
    pub step: String,
    /// The time limit of that step, if it was exceeded.
    pub timed_out_ns: Option<u64>,
    /// Why its last attempt failed, if that is known.
    pub reason: Option<String>,
}

impl PhaseProgress {
    /// The progress before the first of this many steps.
    pub fn new(planned: usize) -> PhaseProgress {
        PhaseProgress {
            planned,
            ..PhaseProgress::default()
        }
    }
}

impl Observation for PhaseProgress {
    const FUNCTION: &'static str = "phases";
}

pub(crate) fn unmet_obligation(history: &History) -> Option<String> {
    let progress = match PhaseProgress::read(history) {
        Ok(mut all) => all.pop().filter(|it| it.completed < it.planned)?,
        Err(error) => return Some(format!("the recorded phases are malformed: {error}")),
    };
    let when = match progress.timed_out_ns {
        Some(ns) => format!("within {}: see the logs, or raise `within`", format_ns(ns)),
        None => "before the workload stopped: raise or remove `time-limit`".to_owned(),
    };
    let reason = progress.reason.map(|why| format!(" ({why})"));
    Some(format!(
        "step {} of {}, {}{}, was not completed {when}",
        progress.completed + 1,
        progress.planned,
        progress.step,
        reason.unwrap_or_default()
    ))
}
