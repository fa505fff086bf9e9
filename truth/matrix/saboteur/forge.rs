//! Forges plausible results from the real ones seen so far, without knowing any function.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::order::Request;

/// Successful writes, as models for the acknowledgements of dropped ones.
#[derive(Debug, Default)]
pub struct Examples {
    /// The functions that have returned their argument.
    echoing: BTreeSet<String>,
    /// The latest argument and result, by [`similarity`].
    latest: BTreeMap<(String, bool), (Value, Value)>,
}

/// A null argument often means another operation, such as a delete.
fn similarity(request: &Request) -> (String, bool) {
    (request.f.clone(), request.value.is_null())
}

impl Examples {
    pub fn learn(&mut self, request: &Request, result: &Value) {
        if !result.is_null() && *result == request.value {
            self.echoing.insert(request.f.clone());
        }
        let example = (request.value.clone(), result.clone());
        self.latest.insert(similarity(request), example);
    }

    /// The result of a system that acknowledges a write without changing its state. `None` if there
    /// is no example yet, or if the write also reads.
    pub fn acknowledge(&self, request: &Request) -> Option<Value> {
        if self.echoing.contains(&request.f) {
            return (!has_gaps(&request.value)).then(|| request.value.clone());
        }
        let (argument, result) = self.latest.get(&similarity(request))?;
        let replacements: Vec<_> = scalars(argument).zip(scalars(&request.value)).collect();
        Some(replaced(result, &replacements))
    }
}

/// The result of a read that finds nothing, in the form of a real `result`.
pub fn nothing_found(argument: &Value, result: &Value) -> Value {
    match result {
        _ if has_gaps(argument) => argument.clone(),
        Value::Array(items) => items.iter().map(emptied).collect(),
        _ => Value::Null,
    }
}

/// Empties every list that is an entry of a map.
fn emptied(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(emptied).collect(),
        Value::Object(entries) => {
            let entries = entries.iter().map(|(name, entry)| match entry {
                Value::Array(_) => (name.clone(), Value::Array(Vec::new())),
                other => (name.clone(), other.clone()),
            });
            entries.collect()
        }
        scalar => scalar.clone(),
    }
}

/// Whether an argument contains nulls, in whose place the result has the values that were read.
fn has_gaps(argument: &Value) -> bool {
    argument.is_array() && scalars(argument).any(Value::is_null)
}

fn scalars(value: &Value) -> Box<dyn Iterator<Item = &Value> + '_> {
    match value {
        Value::Array(items) => Box::new(items.iter().flat_map(scalars)),
        Value::Object(entries) => Box::new(entries.values().flat_map(scalars)),
        scalar => Box::new(std::iter::once(scalar)),
    }
}

/// Replaces the scalars in lists. Named fields, such as a revision, are the system's own.
fn replaced(value: &Value, replacements: &[(&Value, &Value)]) -> Value {
    let Value::Array(items) = value else {
        return value.clone();
    };
    let replace = |item: &Value| match replacements.iter().find(|(old, _)| *old == item) {
        Some((_, new)) => (*new).clone(),
        None => replaced(item, replacements),
    };
    items.iter().map(replace).collect()
}
