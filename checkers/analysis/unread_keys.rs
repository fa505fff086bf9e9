//! Finds the keys whose loss in a fault no read could have shown.

use history::{Access, History, Meaning, Op, Operations};
use rustc_hash::FxHashSet;

use crate::error_codes::is_answered;

/// The first write of each key that was written before the last fault began and not read since, in a
/// workload that [reads its keys back](Operations::reads_back).
pub fn unread_writes(history: &History) -> Vec<Op<'_>> {
    let declared = Operations::of(&history.header).filter(|declared| declared.reads_back);
    let faults = history
        .faults()
        .into_iter()
        .filter(|fault| fault.is_verified());
    let (Some(declared), Some(fault_ns)) = (declared, faults.map(|it| it.begin.time()).max())
    else {
        return Vec::new();
    };
    let access = |op: &Op<'_>| Some(declared.functions.get(op.f())?.access);
    // No checker sees a refusal, so one such as `not-found` would hide the loss of a stored key.
    let stored = stored_keys(history, &declared);
    let shows_key = |op: &Op<'_>| op.is_ok() || is_answered(op) && !stored.contains(&op.key_id());
    let reads = history
        .ops()
        .filter(|op| op.start() >= fault_ns && shows_key(op));
    let reads = reads.filter(|op| access(op) == Some(Access::Read));
    let mut seen: FxHashSet<_> = reads.map(|op| op.key_id()).collect();
    // A read without a key may return all of them.
    if seen.contains(&None) {
        return Vec::new();
    }
    let writes = history
        .ops()
        .filter(|op| op.start() < fault_ns && op.is_ok());
    writes
        .filter(|op| access(op) == Some(Access::Write) && seen.insert(op.key_id()))
        .collect()
}

/// The keys that were written, and that no operation may have removed.
pub fn stored_keys(history: &History, declared: &Operations) -> FxHashSet<Option<u32>> {
    let (mut stored, mut doubtful) = (FxHashSet::default(), FxHashSet::default());
    let writes = |op: &Op<'_>| {
        declared
            .functions
            .get(op.f())
            .is_some_and(|it| it.writes(op.input()))
    };
    for op in history.ops().filter(writes) {
        match op.invoke.meaning() {
            Meaning::Write | Meaning::CompareAndSet | Meaning::Add => {
                stored.extend(op.is_ok().then(|| op.key_id()))
            }
            _ => drop(doubtful.insert(op.key_id())),
        }
    }
    stored.retain(|key| !doubtful.contains(key) && !doubtful.contains(&None));
    stored
}
