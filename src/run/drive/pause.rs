//! The fields of a pause's nemesis events that affect timeouts and barriers.

use serde_json::Value;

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
    /// Parses the value of a history event; `None` if it is not a pause.
    pub fn parse(value: &Value) -> Option<PauseEvent> {
        let fault = value["id"]
            .as_u64()
            .filter(|_| value["programs"] == "frozen")?;
        if value["phase"] == "end" {
            return Some(PauseEvent::End { fault });
        }
        let target = value["target"].as_str().unwrap_or_default();
        Some(PauseEvent::Begin(Pause {
            fault,
            nodes: target.split(',').map(str::to_owned).collect(),
            is_verified: value["verified"] == true,
            is_at_barrier: value[BARRIER] == true,
        }))
    }
}

/// Records in a pause's `begin` event whether the client was waiting at a barrier.
pub(super) fn mark_pause_at_barrier(value: &mut Value, is_at_barrier: bool) {
    value[BARRIER] = is_at_barrier.into();
}
