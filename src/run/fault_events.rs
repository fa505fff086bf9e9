//! Turns the events of the nemesis into events of the history.

use std::collections::{BTreeMap, BTreeSet};

use cluster::service_and_program;
use history::{Event, Kind, Process};
use nemeses::{Effect, NemesisEvent, Phase};
use serde_json::{Map, Value, json};

use crate::definitions::suite::VAULT;

/// Converts nemesis events to history events, adding the targeted services, and tracks which
/// services the faults killed.
#[derive(Debug, Default)]
pub struct FaultEvents {
    /// The processes that each fault targets, as node and process name, by fault id.
    pub victims: BTreeMap<u64, Vec<(String, String)>>,
    /// Further fields of the events of each fault.
    pub fields: BTreeMap<u64, Map<String, Value>>,
    /// The nodes whose synced data a fault destroyed and did not restore.
    pub damaged: BTreeSet<String>,
    /// The `end` events of faults whose target processes stay down. They are recorded last.
    pub deferred: Vec<Event>,
    /// The nodes that stay down after healing.
    pub down: Vec<String>,
    /// Services of the protected resource, once for each fault that killed them.
    pub killed_resources: Vec<String>,
}

impl FaultEvents {
    /// Converts a nemesis event to a history event; `None` if its recording is deferred.
    pub fn convert_for_history(&mut self, event: &NemesisEvent) -> Option<Event> {
        let victims = self.victims.get(&event.id).map_or(&[][..], Vec::as_slice);
        let mut value = event.value();
        if !victims.is_empty() {
            value["services"] = json!(
                victims
                    .iter()
                    .map(|(_, name)| name)
                    .collect::<BTreeSet<_>>()
            );
        }
        for (field, content) in self.fields.get(&event.id).into_iter().flatten() {
            value[field] = content.clone();
        }
        if let Some(fields) = self.fields.get_mut(&event.id)
            && event.phase == Phase::End
        {
            // The next occurrence of a periodic fault has its own evidence.
            fields.clear();
        }
        if value["data"] == "damaged" && event.phase == Phase::End {
            let nodes = victims.iter().map(|(node, _)| node.clone());
            self.damaged
                .extend(nodes.filter(|node| value["restored_ns"].get(node).is_none()));
        }
        let recorded = Event::new(0, Process::nemesis(), Kind::Info, event.fault, value);
        if event.phase == Phase::Begin
            && matches!(
                event.effect,
                Effect::Ended { .. } | Effect::Degraded { exits: [_, ..] }
            )
        {
            let resources = victims.iter().filter(|(node, _)| node == VAULT);
            self.killed_resources
                .extend(resources.map(|(_, name)| service_and_program(name).0.to_owned()));
        }
        if event.phase == Phase::End && event.effect.stays() && !victims.is_empty() {
            self.down
                .extend(victims.iter().map(|(node, _)| node.clone()));
            self.deferred.push(recorded);
            return None;
        }
        Some(recorded)
    }
}

#[cfg(test)]
mod tests {
    use dispatcher::recorded::{FaultPhase, FaultRecord, Programs};

    use super::*;

    #[test]
    fn a_recorded_fault_is_read_back() {
        let killed = Effect::Ended {
            exits: &["signal 9"],
            restarted: true,
        };
        for (effect, programs) in [
            (Effect::Frozen, Programs::Frozen),
            (killed, Programs::Ended),
            (Effect::Outage, Programs::Other),
            (Effect::Cut, Programs::Other),
        ] {
            let event = FaultEvents::default().convert_for_history(&NemesisEvent {
                id: 3,
                fault: "f",
                effect,
                phase: Phase::Begin,
                target: "n1,c2".to_owned(),
                since_ns: Some(7),
                majority: true,
                verified: true,
            });
            let read = FaultRecord::of(&event.unwrap()).unwrap();
            assert_eq!(
                (read.id, read.phase, read.programs),
                (3, Some(FaultPhase::Begin), programs)
            );
            assert!(read.verified && read.since_ns == Some(7) && read.nodes().eq(["n1", "c2"]));
        }
    }
}
