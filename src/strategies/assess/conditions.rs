//! Decides on which events a difference between the test and the original bears, and which defects of the
//! files are risks. These are pure functions of the record.
//!
//! Architecture Invariant: no note qualifies a row without changing its status. A condition that the user
//! has not waived leaves the row undecided, and a defect makes it a risk.

use deployments::configuration::{Condition, Defect, Note, NoteKind, Risk};
use records::result::Known;

use super::record::{Assessment, EventResult, Targets};
use crate::definitions::events::{Event, Fitted};

/// PostgreSQL syncs an asynchronous commit within three times `wal_writer_delay`.
const ASYNCHRONOUS_COMMIT_MS: u64 = 600;

/// The name by which `--known` waives a condition: `condition:version`.
pub fn fingerprint(condition: Condition) -> String {
    format!("condition:{}", condition.name())
}

/// Whether the event may cost the original more than its test shows.
fn is_kinder(condition: Condition, event: &Event) -> bool {
    let mut faults = event.faults.iter();
    match condition {
        Condition::Settings
        | Condition::Version
        | Condition::Members
        | Condition::DynamicConfiguration
        | Condition::Jetstream
        | Condition::SharedWork
        | Condition::Replicas => !event.faults.is_empty(),
        Condition::SharedHost => faults.any(Fitted::takes_a_host_by_role),
        Condition::TemporaryData { on_restart, .. } => {
            faults.any(|fault| fault.reboots() || on_restart && fault.restarts_a_server())
        }
        Condition::DataSize { .. } => faults.any(Fitted::needs_full_sync),
        // Without its fencing, the copy is harsher than the original.
        Condition::Fencing => false,
        // Their notes name their events.
        Condition::Faults | Condition::HostLoss => false,
    }
}

/// Whether the test may show this risk although the original does not have it.
fn may_cause(condition: Condition, risk: Risk) -> bool {
    condition == Condition::Fencing && risk == Risk::TwoLeaders
}

impl Targets {
    fn tolerates(self, defect: Defect) -> bool {
        defect == Defect::AsynchronousCommit && self.lost_ms_max >= Some(ASYNCHRONOUS_COMMIT_MS)
    }
}

impl Assessment {
    /// The entry of `--known` that waives the note's condition.
    pub fn waiver(&self, note: &Note) -> Option<&Known> {
        let name = fingerprint(note.kind.condition()?);
        self.known.iter().find(|known| known.fingerprint == name)
    }

    /// The notes whose conditions bear on the event, waived or not.
    pub fn conditions<'a>(&'a self, result: &'a EventResult) -> Vec<(&'a Note, Condition)> {
        let event = &result.event;
        let is_untried = result.obstacle.is_some() && result.runs.is_empty();
        let shows = |condition| {
            let mut signs = result
                .runs
                .iter()
                .flat_map(|run| self.targets.signs(event, run));
            signs.any(|(risk, _)| may_cause(condition, risk))
        };
        let mut all = Vec::new();
        for note in self.notes.iter().filter(|_| !result.is_elsewhere) {
            if let Some(condition) = note.kind.condition()
                && (note.events.contains(&event.id)
                    || !is_untried && note.events.is_empty() && is_kinder(condition, event)
                    || shows(condition))
            {
                all.push((note, condition));
            }
        }
        all
    }

    /// The conditions that keep the event from a tick.
    pub fn unmet(&self, result: &EventResult) -> Vec<Condition> {
        let mut conditions = self.conditions(result);
        conditions.retain(|(note, _)| self.waiver(note).is_none());
        conditions.into_iter().map(|(_, unmet)| unmet).collect()
    }

    /// Whether a difference that the user has not waived may be the cause of the risk.
    pub fn doubts(&self, risk: Risk) -> bool {
        let mut notes = self.notes.iter().filter(|note| self.waiver(note).is_none());
        notes.any(|note| note.kind.condition().is_some_and(|it| may_cause(it, risk)))
    }

    /// The defects that do harm in the event, unless its changes correct them.
    pub fn defects<'a>(&'a self, result: &EventResult) -> Vec<(&'a Note, Risk)> {
        let mut all = Vec::new();
        for note in self.notes.iter().filter(|_| !result.is_elsewhere) {
            let NoteKind::Defect(defect) = note.kind else {
                continue;
            };
            let (event, risk) = defect.harm();
            let mut corrections = note.correction.iter();
            let is_corrected = corrections.any(|about| result.made_changes.contains(about));
            if event == result.event.id && !is_corrected && !self.targets.tolerates(defect) {
                all.push((note, risk));
            }
        }
        all
    }

    /// Whether a change is the correction of a defect, and so needs no run to justify it.
    pub fn is_correction(&self, about: &str) -> bool {
        let mut notes = self.notes.iter();
        notes.any(|note| note.correction.as_deref() == Some(about))
    }
}

#[cfg(test)]
mod tests;
