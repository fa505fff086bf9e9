//! Nemesis events in the history: a `begin` and an `end` for each fault.

use serde::Serialize;
use serde_json::{Value, json};

use crate::effect::Effect;

/// Whether an event marks the start or the end of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The fault was installed and its verification has finished.
    Begin,
    /// The fault was healed and the verification of healing has finished.
    End,
}

/// A nemesis event, as recorded in the history.
#[derive(Debug, Clone, PartialEq)]
pub struct NemesisEvent {
    /// The fault's number in the plan.
    pub id: u64,
    /// The fault's name, which is recorded as the event's `f`.
    pub fault: &'static str,
    /// The fault's effect on its target.
    pub effect: Effect,
    /// Whether the fault begins or ends.
    pub phase: Phase,
    /// The resolved target, or the planned target if it did not resolve.
    pub target: String,
    /// In a `begin` event: the earliest time at which the fault may have had an effect, in
    /// nanoseconds since the run began. The event itself is recorded later, after verification.
    pub since_ns: Option<u64>,
    /// In a `begin` event: whether clients can reach a connected majority of healthy servers under
    /// the fault. In an `end` event: whether they could throughout the fault.
    pub majority: bool,
    /// In a `begin` event: whether the fault was verified. In an `end` event: whether it was still
    /// in effect at every later check.
    pub verified: bool,
}

impl NemesisEvent {
    /// The event's value in the history.
    pub fn value(&self) -> Value {
        let mut value = json!({
            "id": self.id,
            "phase": self.phase,
            "target": self.target,
            "majority": self.majority,
            "verified": self.verified,
        });
        for (name, what) in effect_fields(self.effect) {
            value[name] = what;
        }
        if let Some(since_ns) = self.since_ns {
            value["since_ns"] = since_ns.into();
        }
        value
    }
}

/// The fields that describe an effect in a history event.
pub(crate) fn effect_fields(effect: Effect) -> Vec<(&'static str, Value)> {
    match effect {
        Effect::Frozen => vec![("programs", "frozen".into())],
        Effect::Ended { exits, .. } => {
            vec![("programs", "ended".into()), ("exits", json!(exits))]
        }
        Effect::ClockMoved { .. } | Effect::MachineClockMoved { .. } => {
            vec![("clock", "moved".into())]
        }
        Effect::Degraded { exits } => {
            vec![("programs", "degraded".into()), ("exits", json!(exits))]
        }
        Effect::Outage => effect_fields(Effect::Degraded { exits: &[] }),
        Effect::Transparent => vec![("programs", "running".into())],
        Effect::Cut => vec![("links", "cut".into())],
        Effect::Impaired(_) => vec![("links", "impaired".into())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_includes_the_effect_fields() {
        let event = NemesisEvent {
            id: 3,
            fault: "kill",
            effect: Effect::Ended {
                exits: &["signal 9"],
                restarted: true,
            },
            phase: Phase::Begin,
            target: "n1".to_owned(),
            since_ns: Some(7),
            majority: true,
            verified: true,
        };
        assert_eq!(
            event.value(),
            json!({
                "id": 3, "phase": "begin", "target": "n1", "majority": true, "verified": true,
                "programs": "ended", "exits": ["signal 9"], "since_ns": 7,
            })
        );
        let fields = |effect| serde_json::to_string(&effect_fields(effect)).unwrap();
        assert_eq!(fields(Effect::Frozen), r#"[["programs","frozen"]]"#);
        assert_eq!(fields(Effect::Cut), r#"[["links","cut"]]"#);
        assert_eq!(
            fields(Effect::Impaired(cluster::LinkPolicy::CLEAR)),
            r#"[["links","impaired"]]"#
        );
        let moved = Effect::ClockMoved { ahead_ns: 1 };
        assert_eq!(fields(moved), r#"[["clock","moved"]]"#);
    }
}
