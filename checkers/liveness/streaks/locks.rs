//! Finds locks that no client holds and that no client gets.

use std::collections::BTreeMap;

use history::{EventRef, History, Meaning, NONE, Op, Outcome, ValueRef};
use verdict::Subject;

use super::streak::Streak;
use crate::suspicion::Symptom;
use analysis::holds::{Holds, is_refused_as_held};
use verdict::words;

/// The function with which a candidate waits in an election queue.
const WAIT: &str = "wait";

/// For each lock that was free at `now`, the requests that it has refused since its last hold.
pub fn refusals_of_free_locks(history: &History, healed: u64, now: u64) -> Vec<Streak<'_>> {
    let meanings = history.meanings();
    if !meanings.contains(&Meaning::Acquire) {
        return Vec::new();
    }
    // When each lock was last held, and the event that ended that hold.
    let mut held: BTreeMap<u32, (u64, EventRef<'_>)> = BTreeMap::new();
    for hold in Holds::of(history).holds {
        let end = hold.end.map_or(hold.granted, |(event, _)| event);
        if hold.granted.time() <= now
            && (held.get(&hold.key)).is_none_or(|last| last.0 <= hold.end_time())
        {
            held.insert(hold.key, (hold.end_time(), end));
        }
    }
    let mut refused: BTreeMap<u32, Vec<Op<'_>>> = BTreeMap::new();
    for op in history.ops() {
        let (key, end) = (
            op.key_id().unwrap_or(NONE),
            op.completion.map(EventRef::time),
        );
        let is_free = (held.get(&key)).is_some_and(|last| last.0.max(healed) < op.start());
        let is_acquire = meanings[op.invoke.f_id() as usize] == Meaning::Acquire;
        if !is_free || end.is_none_or(|end| end > now) {
            continue;
        }
        if is_acquire && op.outcome() == Outcome::Info {
            // This request may hold the lock.
            refused.remove(&key);
        } else if is_acquire && is_refused_as_held(&op)
            || op.f() == WAIT && op.output().is_some_and(ValueRef::is_null)
        {
            refused.entry(key).or_default().push(op);
        }
    }
    let streaks = refused.into_iter().map(|(key, requests)| {
        let waits = requests.iter().filter(|op| op.f() == WAIT).count();
        let (symptom, outcome) = if waits * 2 > requests.len() {
            (Symptom::LostWakeUp, "its candidates kept waiting")
        } else {
            (Symptom::OrphanedLock, "every acquire was refused")
        };
        let on = words::on_key(history, key);
        Streak {
            symptom,
            subject: Subject::key(history, key),
            what: format!("no client held the lock{on}, but {outcome}"),
            cause: (held[&key].1, "the last hold ends"),
            requests,
        }
    });
    streaks.collect()
}
