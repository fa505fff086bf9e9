//! Pairs the nemesis events of a history into faults. Checkers, the policy and reports all read
//! faults through this module.
//!
//! A run records a fault as two events, `{"id":3,"phase":"begin","target":"c1","verified":true}`
//! and the same with `end`. Other tools record only a name and perhaps a target. There a fault
//! lasts until a healing event (`resume`, `heal`, ...) of its target, or one without a target.

use rustc_hash::FxHashMap;

use crate::{EventRef, FaultEvent, History, ValueRef};

/// The nemesis functions that end a fault, in histories without a `phase` field.
const HEALING: &[&str] = &[
    "resume", "heal", "start", "restart", "thaw", "restore", "recover",
];

/// One fault, as the nemesis recorded it.
#[derive(Clone, Copy)]
pub struct RecordedFault<'h> {
    /// The event that began the fault.
    pub begin: EventRef<'h>,
    /// The event that ended the fault; `None` if it lasted to the end of the history.
    pub end: Option<EventRef<'h>>,
}

impl<'h> RecordedFault<'h> {
    /// The fault's id in the plan; `None` in histories from other tools.
    pub fn id(&self) -> Option<u64> {
        FaultEvent::begin(self).id()
    }

    /// A string field of the `begin` event, such as `programs` or `links`.
    pub fn text(&self, field: &str) -> Option<&'h str> {
        self.begin.value().get(field)?.as_str()
    }

    /// The earliest time at which the fault can have had an effect. The `begin` event is later,
    /// because it is recorded after verification.
    pub fn begin_time(&self) -> u64 {
        let since = FaultEvent::begin(self).since_ns().unwrap_or(u64::MAX);
        self.begin.time().min(since)
    }

    /// The time at which the fault was healed; `u64::MAX` if it never was.
    pub fn end_time(&self) -> u64 {
        self.end.map_or(u64::MAX, EventRef::time)
    }

    /// Whether the injection was verified. Faults from other tools, which do not verify, count as
    /// verified.
    pub fn is_verified(&self) -> bool {
        is_verified(self.begin)
    }

    /// Whether the fault was verified both after injection and before healing.
    pub fn held(&self) -> bool {
        self.is_verified() && self.end.is_some_and(is_verified)
    }

    /// The nodes or links that the fault targeted.
    pub fn targets(&self) -> Vec<&'h str> {
        let Some(target) = FaultEvent::begin(self).target() else {
            return Vec::new();
        };
        if let Some(items) = target.as_list() {
            return items.filter_map(ValueRef::as_str).collect();
        }
        let names = target.as_str().into_iter().flat_map(|all| all.split(','));
        names.map(str::trim).collect()
    }
}

fn is_verified(event: EventRef<'_>) -> bool {
    !FaultEvent::of(event).is_unverified()
}

impl History {
    /// All faults, in the order in which they began.
    pub fn faults(&self) -> Vec<RecordedFault<'_>> {
        let mut faults: Vec<RecordedFault<'_>> = Vec::new();
        let mut open_by_id: FxHashMap<String, usize> = FxHashMap::default();
        let mut open_by_target: FxHashMap<Option<String>, Vec<usize>> = FxHashMap::default();
        for event in self.harness_events().filter(|event| event.is_nemesis()) {
            let value = event.value();
            let field = |name| {
                let json = value.get(name)?.to_json();
                (!json.is_null()).then(|| json.to_string())
            };
            let ended: Vec<usize> = match value.get("phase").and_then(ValueRef::as_str) {
                Some("end") => Vec::from_iter(field("id").and_then(|id| open_by_id.remove(&id))),
                None if HEALING.contains(&event.f()) => match field("target") {
                    None => open_by_target.drain().flat_map(|(_, open)| open).collect(),
                    target => open_by_target.remove(&target).unwrap_or_default(),
                },
                phase => {
                    let at = faults.len();
                    match phase {
                        Some(_) => open_by_id.extend(field("id").map(|id| (id, at))),
                        None => open_by_target.entry(field("target")).or_default().push(at),
                    }
                    faults.push(RecordedFault {
                        begin: event,
                        end: None,
                    });
                    continue;
                }
            };
            for at in ended {
                faults[at].end = Some(event);
            }
        }
        faults
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::{Event, History, Kind, Process};

    #[test]
    fn fault_is_verified_unless_recorded_otherwise() {
        let event = |value: Value| Event::new(1, Process::nemesis(), Kind::Info, "cut", value);
        let history: History = [
            json!({"id": 1, "phase": "begin"}),
            json!({"id": 2, "phase": "begin", "verified": true}),
            json!({"id": 3, "phase": "begin", "verified": false}),
            json!({"id": 4, "phase": "begin", "verified": true}),
            json!({"id": 2, "phase": "end", "verified": false}),
            json!({"id": 1, "phase": "end"}),
        ]
        .into_iter()
        .map(event)
        .collect();
        let faults = history.faults();
        let states = faults.iter().map(|f| (f.is_verified(), f.held()));
        let expected = [(true, true), (true, false), (false, false), (true, false)];
        assert_eq!(states.collect::<Vec<_>>(), expected);
    }
}
