//! When the effects of a fault that damaged data were over.
//!
//! Such a fault restarts its targets at once, and then only waits to be healed. The damage itself
//! outlasts the healing, unless the data is put back.

use history::{EventRef, Kind as EventKind, ValueRef};
use quorum::{Effect, Kind};

use super::Fault;
use crate::fields::bool_field;

/// Splits the effects by node, and ends each one when the history shows that it was over.
pub(super) fn with_ends(fault: &Fault<'_>, effects: Vec<Effect>) -> Vec<Effect> {
    let mut ended = Vec::new();
    for effect in effects {
        if !matches!(effect.kind, Kind::Degraded | Kind::Damaged) {
            ended.push(effect);
            continue;
        }
        for node in &effect.nodes {
            let until_ns = if effect.kind == Kind::Degraded {
                fault.rejoin_time(node, fault.end_time())
            } else {
                restoration_time(fault, node)
            };
            ended.push(Effect {
                nodes: vec![node.clone()],
                until_ns,
                ..effect.clone()
            });
        }
    }
    ended
}

/// When a node was restarted on its undamaged data, which is the last step of healing.
fn restoration_time(fault: &Fault<'_>, node: &str) -> Option<u64> {
    let end = fault.end?;
    let restored = end.value().get("restored_ns")?.get(node);
    restored.and_then(ValueRef::as_u64).map(|_| end.time())
}

impl Fault<'_> {
    /// When a node that this fault restarted first served a request or named a leader, if it did so
    /// before `until`.
    pub fn rejoin_time(&self, node: &str, until: u64) -> Option<u64> {
        let history = self.begin.history();
        let restarted = self.begin.time();
        (self.begin.index()..history.len())
            .map(|index| history.event(index))
            .take_while(|event| event.time() < until)
            .find(|&event| event.node() == Some(node) && shows_work_since(event, restarted))
            .map(EventRef::time)
    }
}

/// Whether an event is a working server's reply to a request that was sent at this time or later.
fn shows_work_since(event: EventRef<'_>, since: u64) -> bool {
    if event.is_observer() && event.f() == "leader" {
        let status = event.value();
        let asked = status.get("asked_ns").and_then(ValueRef::as_u64);
        let names_leader = status.get("leader").is_some_and(|name| !name.is_null());
        let is_ready = event.error().is_none() && bool_field(event, "ready") != Some(false);
        return asked.unwrap_or(event.time()) >= since && is_ready && names_leader;
    }
    event.kind() == EventKind::Ok && event.partner().is_some_and(|sent| sent.time() >= since)
}
