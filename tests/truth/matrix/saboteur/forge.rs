//! Forges plausible results from the real ones seen so far, for any workload.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::order::Request;

/// Recorded successful writes, used as templates for forging the acknowledgements of dropped
/// writes.
#[derive(Debug, Default)]
pub struct WriteExamples {
    /// The functions that have returned their argument.
    echoing: BTreeSet<String>,
    /// The latest argument and result, by [`request_group_key`].
    latest: BTreeMap<(String, bool), (Value, Value)>,
}

/// Groups requests by function and by whether the argument is null, which often means a delete.
fn request_group_key(request: &Request) -> (String, bool) {
    (request.f.clone(), request.value.is_null())
}

impl WriteExamples {
    pub fn record_write(&mut self, request: &Request, result: &Value) {
        if !result.is_null() && *result == request.value {
            self.echoing.insert(request.f.clone());
        }
        let example = (request.value.clone(), result.clone());
        self.latest.insert(request_group_key(request), example);
    }

    /// Forges the result of a dropped write. `None` without an example, or if the write also reads.
    pub fn forge_acknowledgement(&self, request: &Request) -> Option<Value> {
        if self.echoing.contains(&request.f) {
            return (!has_read_placeholders(&request.value)).then(|| request.value.clone());
        }
        let (argument, result) = self.latest.get(&request_group_key(request))?;
        let replacements: Vec<_> = scalars(argument).zip(scalars(&request.value)).collect();
        Some(replace_scalars(result, &replacements))
    }
}

/// Forges an empty read result with the same shape as the real `result`.
pub fn empty_read_result(argument: &Value, result: &Value) -> Value {
    match result {
        _ if has_read_placeholders(argument) => argument.clone(),
        Value::Array(items) => items.iter().map(clear_nested_lists).collect(),
        _ => Value::Null,
    }
}

/// Empties every list that is an entry of a map.
fn clear_nested_lists(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(clear_nested_lists).collect(),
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

/// Whether an argument contains nulls that the result replaces with the values read.
fn has_read_placeholders(argument: &Value) -> bool {
    argument.is_array() && scalars(argument).any(Value::is_null)
}

fn scalars(value: &Value) -> Box<dyn Iterator<Item = &Value> + '_> {
    match value {
        Value::Array(items) => Box::new(items.iter().flat_map(scalars)),
        Value::Object(entries) => Box::new(entries.values().flat_map(scalars)),
        scalar => Box::new(std::iter::once(scalar)),
    }
}

/// Replaces the scalars in lists. Named fields, such as a revision, are kept.
fn replace_scalars(value: &Value, replacements: &[(&Value, &Value)]) -> Value {
    let Value::Array(items) = value else {
        return value.clone();
    };
    let replace = |item: &Value| match replacements.iter().find(|(old, _)| *old == item) {
        Some((_, new)) => (*new).clone(),
        None => replace_scalars(item, replacements),
    };
    items.iter().map(replace).collect()
}
