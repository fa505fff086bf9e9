//! The time at which a fault is meant to begin, and whether a wait has made it miss that time.
//!
//! A late fault is still injected, because it may find a violation. Its events get the field
//! `late`, from which the verdict policy decides.

use serde::Serialize;

use crate::trigger::TriggerEvent;

/// How long another fault may delay one that is aimed at an event. The fault that caused the event
/// often still has to be verified.
pub(crate) const TOLERANCE_NS: u64 = 500_000_000;

/// What kept a fault from beginning when it was due.
#[derive(Debug, Clone)]
pub(crate) enum Obstacle {
    /// Another fault, with the description of the conflict.
    Fault(String),
    /// A target that matched nothing, with the reason.
    Target(String),
}

/// When a fault is meant to begin.
#[derive(Debug, Clone)]
pub(crate) struct Window {
    pub(crate) due_ns: u64,
    /// `None` for a fault at a fixed time, which is aimed at nothing and may wait.
    pub(crate) event: Option<TriggerEvent>,
    /// The ids of the faults whose start is the event.
    pub(crate) outer: Vec<u64>,
    /// Whether the fault's delay falls within an outer fault, unless a condition ends that early.
    pub(crate) may_end_early: bool,
    pub(crate) target_wait_ns: u64,
}

/// The field `late` of a fault's events.
#[derive(Debug, Serialize)]
pub(crate) struct Lateness {
    by_ns: u64,
    why: String,
    /// What the fault was aimed at, if it missed that.
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<String>,
}

impl Window {
    /// Judges a fault that begins now; `None` if it is on time. `closed_ns` is when the outer
    /// faults ended, if they have.
    pub(crate) fn lateness(
        &self,
        now_ns: u64,
        closed_ns: Option<u64>,
        obstacle: Option<&Obstacle>,
    ) -> Option<Lateness> {
        let by_ns = now_ns.saturating_sub(self.due_ns);
        let is_late = by_ns > TOLERANCE_NS;
        let is_blocked = matches!(obstacle, Some(Obstacle::Fault(_)));
        let missed = match (&self.event, closed_ns) {
            (None, _) | (Some(TriggerEvent::Start(_)), None) => None,
            (Some(TriggerEvent::Start(name)), Some(closed_ns))
                if self.due_ns <= closed_ns || self.may_end_early =>
            {
                (is_blocked || is_late || closed_ns < self.due_ns).then(|| format!("`{name}`"))
            }
            (Some(event), _) => {
                // After a step of the plan, the fault is aimed at the next leader or holder.
                let is_step =
                    event.fault().is_some() || matches!(event, TriggerEvent::PhaseStart(_));
                let lacked_target = obstacle.is_some() && !is_step && by_ns > self.target_wait_ns;
                (is_late && (is_blocked || lacked_target)).then(|| event.to_string())
            }
        };
        let is_notable = is_blocked && (is_late || self.event.is_some());
        let why = match obstacle {
            Some(Obstacle::Fault(conflict)) => conflict.clone(),
            Some(Obstacle::Target(why)) => format!("its target matched nothing: {why}"),
            None => "that fault had already ended".to_owned(),
        };
        (missed.is_some() || is_notable).then_some(Lateness { by_ns, why, missed })
    }
}

#[cfg(test)]
mod tests {
    use params::MS;

    use super::*;

    #[test]
    fn a_wait_is_a_miss_only_if_the_aim_has_passed() {
        let start = &Some(TriggerEvent::Start("a".to_owned()));
        let end = &Some(TriggerEvent::End("a".to_owned()));
        let grant = &Some(TriggerEvent::Grant);
        let fault = &Some(Obstacle::Fault(String::new()));
        let target = &Some(Obstacle::Target(String::new()));
        // Each fault is due at 1 s, and may wait 2 s for its target.
        for (event, now_ms, closed_ms, obstacle, expected) in [
            (start, 1100, Some(1050), fault, "missed"),
            (start, 2000, Some(1900), target, "missed"),
            (start, 4000, None, fault, "late"),
            (start, 1002, Some(1001), &None, "on time"),
            (start, 1000, Some(500), &None, "on time"),
            (grant, 1100, None, fault, "late"),
            (grant, 2000, None, fault, "missed"),
            (grant, 2000, None, target, "on time"),
            (grant, 4000, None, target, "missed"),
            (end, 4000, None, target, "on time"),
            (end, 4000, None, fault, "missed"),
            (&None, 1100, None, fault, "on time"),
            (&None, 4000, None, fault, "late"),
        ] {
            let window = Window {
                due_ns: 1000 * MS,
                event: event.clone(),
                outer: Vec::new(),
                may_end_early: false,
                target_wait_ns: 2000 * MS,
            };
            let closed_ns = closed_ms.map(|ms| ms * MS);
            let found = match window.lateness(now_ms * MS, closed_ns, obstacle.as_ref()) {
                None => "on time",
                Some(Lateness { missed: None, .. }) => "late",
                Some(_) => "missed",
            };
            assert_eq!(found, expected, "{event:?} at {now_ms} after {obstacle:?}");
        }
    }
}
