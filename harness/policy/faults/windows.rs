//! Checks that each fault began when it was meant to, by the field `late` of its events.

use checkers::BlindSpot;
use params::{MS, format_ns};
use serde::Deserialize;

use super::contact::IneffectiveFaults;
use crate::evidence::Evidence;

#[derive(Deserialize)]
struct Lateness {
    by_ns: u64,
    why: String,
    missed: Option<String>,
}

/// A required fault that missed what it was aimed at is an unmet obligation. Any other late fault
/// is a blind spot, except that an optional one may wait.
pub(super) fn find_late_faults(evidence: &Evidence<'_>) -> IneffectiveFaults {
    let mut found = IneffectiveFaults::default();
    for fault in &evidence.obligations.faults {
        let late = evidence.occurrences(fault).find_map(|recorded| {
            serde_json::from_value(recorded.begin.value().get("late")?.to_json()).ok()
        });
        let Some(Lateness { by_ns, why, missed }) = late else {
            continue;
        };
        let label = &fault.label;
        let waited = match by_ns - by_ns % MS {
            0 => why,
            ns => format!("it began {} late ({why})", format_ns(ns)),
        };
        let spot = |details: String| BlindSpot::weak_fault(fault.id, &details);
        match (missed, evidence.optional.contains(&fault.id)) {
            (Some(aim), false) => found.unmet.push(format!(
                "fault {} ({label}) missed {aim}, at which it was aimed: {waited}; change its \
                 `target`, `on` or `delay`, or set `optional = true`",
                fault.id
            )),
            (Some(aim), true) => found
                .blind_spots
                .push(spot(format!("({label}) missed {aim}: {waited}"))),
            (None, false) => found
                .blind_spots
                .push(spot(format!("({label}) had to wait: {waited}"))),
            (None, true) => {}
        }
    }
    found
}
