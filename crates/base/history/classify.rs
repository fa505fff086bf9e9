//! Infers the workload and the final reads of an imported history from its operations.

use crate::builder::TXN;
use crate::{History, ValueRef};

/// Renames the final reads of a counter or set to `final-read`.
pub(crate) fn rename_final_reads(history: &mut History) {
    if !history.fields.finals.is_empty() && history.ops_of(&["add"]).next().is_some() {
        // The mark may be on the invocation, the completion, or both.
        for event in std::mem::take(&mut history.fields.finals) {
            if history.event(event).f() == "read" {
                history.rename_function(event, "final-read");
            }
        }
    }
}

fn as_pair(value: ValueRef<'_>) -> Option<(ValueRef<'_>, ValueRef<'_>)> {
    let mut items = value.as_list()?;
    let pair = (items.next()?, items.next()?);
    items.next().is_none().then_some(pair)
}

/// Whether register values are `[version, value]` pairs, as in Jepsen's etcd test, where the
/// version is null until the operation completes.
fn has_versioned_values(history: &History) -> bool {
    let is_unversioned =
        |value: ValueRef<'_>| as_pair(value).is_some_and(|(version, _)| version.is_null());
    let is_versioned = |value: ValueRef<'_>| {
        as_pair(value).is_some_and(|(version, _)| version.is_null() || version.as_u64().is_some())
    };
    let mut any = false;
    let all = history.ops().all(|op| {
        let is_read = op.f() == "read";
        // A plain `cas` from null is such a pair too.
        any |= op
            .output()
            .and_then(as_pair)
            .is_some_and(|(version, _)| op.f() != "cas" || !version.is_null());
        (is_unversioned(op.input()) || is_read && op.input().is_null())
            && op
                .output()
                .is_none_or(|value| is_versioned(value) || is_read && value.is_null())
    });
    any && all
}

/// Whether successful acquires return a fencing token in the field `fence`, as in Hazelcast.
fn has_fencing_tokens(history: &History) -> bool {
    let mut results = history.ops_of(&["acquire"]).filter_map(crate::Op::output);
    results.any(|result| result.get("fence").is_some())
}

/// Infers the workload name from the functions called; empty if they are ambiguous.
pub(crate) fn infer_workload(history: &History) -> &'static str {
    let mut is_called = vec![false; history.function_names.len()];
    for op in history.ops() {
        is_called[history.fs.get(op.invoke.index()) as usize] = true;
    }
    let names = history.functions().zip(is_called);
    let functions: Vec<&str> = names
        .filter(|&(_, called)| called)
        .map(|(name, _)| name)
        .collect();
    let only = |known: &[&str]| functions.iter().all(|name| known.contains(name));
    let any = |known: &[&str]| functions.iter().any(|name| known.contains(name));
    match () {
        () if functions.is_empty() => "",
        () if only(&[TXN]) => "txn",
        () if only(&["read", "write", "cas"]) && any(&["write", "cas"]) => {
            if has_versioned_values(history) {
                "versioned-register"
            } else {
                "register"
            }
        }
        () if only(&["get", "put", "append", "delete"]) && any(&["put", "append"]) => "kv",
        () if only(&["acquire", "release"]) && any(&["acquire"]) => {
            if has_fencing_tokens(history) {
                "fenced-mutex"
            } else {
                "mutex"
            }
        }
        () if only(&["acquire", "renew", "release"]) && any(&["acquire"]) => "lease",
        () if only(&["enqueue", "dequeue", "drain"]) => "queue",
        () if only(&["read", "transfer"]) && any(&["transfer"]) => "bank",
        () => "",
    }
}
