//! Rewrites `put-if-absent` operations as `cas` from null.

use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Value, json};

use crate::{History, Kind, Op, Outcome, is_grant};

pub(super) fn rewrite_as_cas(history: &mut History, claims: &[usize]) {
    if claims.is_empty() {
        return;
    }
    let unexplained = reads_of_unwritten_values(history, claims);
    for &invoke in claims {
        let op = history.event(invoke).op();
        // A `put-if-absent` without a recorded value may have written an otherwise unexplained one.
        let inferred = || {
            let reads = unexplained.get(&op.key_id())?;
            let next = reads.partition_point(|(read, _)| *read < invoke);
            reads.get(next).map(|(_, value)| value.clone())
        };
        let value = proposed_value(op).or_else(inferred);
        let value = value.unwrap_or_else(|| format!("value of event {invoke}").into());
        let is_refused = op
            .output()
            .is_some_and(|result| !is_grant(result) && result != op.input());
        if is_refused && let Some(event) = op.completion.map(|event| event.index()) {
            history.kinds[event] = Kind::Fail;
        }
        history.rename_function(invoke, "cas");
        for event in history.events_of_operation(invoke) {
            history.set_value(event, &json!([null, value]));
        }
    }
}

/// The value that an operation tried to write, taken from the invocation or else from the
/// completion.
fn proposed_value(op: Op<'_>) -> Option<Value> {
    op.invoke.field(".value").or_else(|| {
        let completion = op.completion?;
        if op.outcome() != Outcome::Info {
            return completion
                .field(".value")
                .filter(|value| !value.is_boolean());
        }
        // Only a pair with the same key is certainly a value and not an error such as `:timeout`.
        let recorded = completion
            .history()
            .fields
            .get(completion.index(), "value")?;
        match recorded.as_array()?.as_slice() {
            [key, value] if *key == op.invoke.key()?.to_json() && !value.is_null() => {
                Some(value.clone())
            }
            _ => None,
        }
    })
}

/// By key, the completion index and result of each read whose value no known write explains.
fn reads_of_unwritten_values(
    history: &History,
    claims: &[usize],
) -> FxHashMap<Option<u32>, Vec<(usize, Value)>> {
    let claims = claims.iter().map(|&invoke| history.event(invoke).op());
    let writes = claims.chain(history.ops_of(&["write"]));
    // A refused `put-if-absent` may return the winner's value.
    let writes = writes.filter(|op| op.outcome() != Outcome::Fail);
    let writes = writes.map(|op| (op.key_id(), proposed_value(op)));
    let swaps = history
        .ops_of(&["cas"])
        .map(|op| (op.key_id(), op.invoke.field(".value.1")));
    let written: FxHashSet<_> = writes
        .chain(swaps)
        .filter_map(|(key, value)| Some((key, value?.to_string())))
        .collect();
    let mut reads: FxHashMap<_, Vec<_>> = FxHashMap::default();
    for read in history
        .events()
        .filter(|event| event.kind() == Kind::Ok && event.f() == "read")
    {
        if let Some(value) = read.field(".value")
            && !written.contains(&(read.key_id(), value.to_string()))
        {
            reads
                .entry(read.key_id())
                .or_default()
                .push((read.index(), value));
        }
    }
    reads
}
