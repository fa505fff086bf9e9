//! Finds values that registers held before any operation of an imported history could write them.

use history::{Event, History, Kind, Outcome};
use rustc_hash::FxHashSet;
use serde_json::Value;

/// A value that was observed before it was written.
pub(crate) struct Unwritten {
    /// The key of the operation.
    pub key: Option<Value>,
    /// The micro-operation's key within a transaction; null for other operations.
    pub part: Value,
    pub value: Value,
}

/// The values that were read before any write of them was invoked, in history order.
pub(crate) fn unwritten_values(history: &History) -> Vec<Unwritten> {
    let (mut known, mut found) = (FxHashSet::default(), Vec::new());
    for event in history.events() {
        let is_ok = event.kind() == Kind::Ok;
        let may_take_effect = event.kind() == Kind::Invoke && event.op().outcome() != Outcome::Fail;
        if !is_ok && !may_take_effect {
            continue;
        }
        let invoke = event
            .partner()
            .filter(|_| is_ok)
            .unwrap_or(event)
            .to_event();
        for (part, value, is_write) in register_accesses(&event.to_event(), &invoke) {
            let counts = if is_write {
                may_take_effect
            } else {
                is_ok && !value.is_null()
            };
            if counts && known.insert(format!("{:?} {part} {value}", invoke.key)) && !is_write {
                let key = invoke.key.clone();
                found.push(Unwritten { key, part, value });
            }
        }
    }
    found
}

/// The register, the value and whether it is a write, for each access of an event.
fn register_accesses(event: &Event, invoke: &Event) -> Vec<(Value, Value, bool)> {
    let item = |value: &Value, at: usize| value.get(at).cloned().unwrap_or_default();
    match event.f.as_str() {
        "read" => vec![(Value::Null, event.value.clone(), false)],
        "write" => vec![(Value::Null, invoke.value.clone(), true)],
        "cas" => vec![
            (Value::Null, item(&invoke.value, 0), false),
            (Value::Null, item(&invoke.value, 1), true),
        ],
        "txn" => {
            let parts = event.value.as_array().into_iter().flatten();
            let access = |part: &Value| {
                let is_write = matches!(part.get(0)?.as_str()?, "w" | "write");
                Some((item(part, 1), item(part, 2), is_write))
            };
            parts.filter_map(access).collect()
        }
        _ => Vec::new(),
    }
}
