//! Finds the write that a former leader's driver has sent again on a new connection, as Curator does after a pause.
//!
//! Its sender has just heard from the store, so it does not look late. But it was decided before the fault, and
//! it is the only one of its sender in the middle of the successor's work.

use std::collections::BTreeMap;

use super::ledger::Effect;

/// The successor's term must go on for this many writes, or the sender might have become the leader again.
const LATER_WRITES: usize = 2;

/// Dates what each such write knew back to its sender's previous write. The replicas must not share their work.
pub(super) fn backdate(effects: &mut [Effect]) {
    let mut by_form: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for (index, effect) in effects.iter().enumerate() {
        let indices = by_form.entry(effect.statement.form).or_default();
        // One request may change several rows.
        if (indices.last()).is_none_or(|&last| effects[last].statement != effect.statement) {
            indices.push(index);
        }
    }
    by_form.remove(&0);
    for indices in by_form.values() {
        for (at, &index) in indices.iter().enumerate() {
            if let Some(known_ns) = decided_ns(effects, indices, at) {
                let retry = effects[index].statement;
                for effect in effects[index..].iter_mut() {
                    if effect.statement == retry {
                        effect.statement.known_ns = known_ns;
                    }
                }
            }
        }
    }
}

/// The time of the sender's previous write, if the one at `indices[at]` is a retry.
fn decided_ns(effects: &[Effect], indices: &[usize], at: usize) -> Option<i64> {
    let write = &effects[indices[at]];
    let is_own = |index: &usize| effects[*index].by == write.by;
    let later = indices.get(at + 1..=at + LATER_WRITES)?;
    if later.iter().any(is_own) {
        return None;
    }
    let previous = indices[..at].iter().rposition(is_own)?;
    let (before, successor) = (&effects[indices[previous]], indices[previous + 1]);
    // A replica that takes turns under a lock changes that lock's row first, which the others change too.
    let is_shared_lock = |own: &Effect| {
        let is_same_row = |it: &Effect| it.object == own.object && it.row == own.row;
        own.row.is_some()
            && !is_same_row(write)
            && effects.iter().any(|it| it.by != own.by && is_same_row(it))
    };
    let mut meanwhile = effects[successor..indices[at]].iter();
    let is_retry = previous + 1 < at
        && before.statement.port != write.statement.port
        && !meanwhile.any(|it| it.by == write.by && is_shared_lock(it));
    is_retry.then_some(before.made_ns)
}
