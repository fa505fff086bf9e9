//! The fields of a pause's nemesis events that affect timeouts and barriers.

use history::Event;
use serde_json::Value;

use crate::recorded::{FaultPhase, FaultRecord, Programs};

const BARRIER: &str = "barrier";

/// The beginning or end of a fault that pauses processes.
pub(super) enum PauseEvent {
    Begin(Pause),
    End { fault: u64 },
}

pub(super) struct Pause {
    pub fault: u64,
    pub nodes: Vec<String>,
    pub is_verified: bool,
    /// Whether the event already records that the client was paused while waiting at a barrier.
    pub is_at_barrier: bool,
}

impl PauseEvent {
    /// `None` if the event is not a pause.
    pub fn of(event: &Event) -> Option<PauseEvent> {
        let record = FaultRecord::of(event).filter(|it| it.programs == Programs::Frozen)?;
        Some(match record.phase? {
            FaultPhase::End => PauseEvent::End { fault: record.id },
            FaultPhase::Begin => PauseEvent::Begin(Pause {
                fault: record.id,
                nodes: record.nodes().map(str::to_owned).collect(),
                is_verified: record.verified,
                is_at_barrier: record.barrier,
            }),
        })
    }
}

/// Records in a pause's `begin` event whether the client was waiting at a barrier.
pub(super) fn mark_pause_at_barrier(value: &mut Value, is_at_barrier: bool) {
    value[BARRIER] = is_at_barrier.into();
}
