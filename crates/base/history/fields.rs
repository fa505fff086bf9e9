//! Fields that another tool recorded next to the value of an operation, such as `:token`.
//!
//! Readers keep only the [well-known](WELL_KNOWN) fields and those that a [`crate::Mapping`] names.

use serde_json::Value;

use crate::history::{EventRef, History};

/// Fields that are always kept, because the verdict on a lock may depend on them.
pub(crate) const WELL_KNOWN: &[&str] = &[
    "token",
    "fence",
    "fencing-token",
    "key",
    "lock",
    "name",
    "resource",
    "ttl",
    "ttl-ms",
    "ttl_ms",
];

#[derive(Debug, Clone, Default)]
pub(crate) struct ExtraFields {
    /// The names of the fields to keep.
    pub(crate) names: Vec<String>,
    /// Event, index into `names`, and value; sorted by event.
    entries: Vec<(usize, usize, Value)>,
    value_bytes: usize,
    /// The indices of the events that are marked as final reads.
    pub(crate) finals: Vec<usize>,
    /// The field paths that a `--map` rule has assigned a role, such as key or token.
    pub(crate) mapped: Vec<String>,
}

impl ExtraFields {
    /// The index of a field in `names`; `None` if the field is not retained.
    pub(crate) fn field_index(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|kept| kept == name)
    }

    pub(crate) fn push(&mut self, event: usize, name: usize, value: Value) {
        self.value_bytes += heap_bytes(&value);
        self.entries.push((event, name, value));
    }

    pub(crate) fn get(&self, event: usize, name: &str) -> Option<&Value> {
        let first = self.entries.partition_point(|entry| entry.0 < event);
        let mut entries = self.entries[first..]
            .iter()
            .take_while(|entry| entry.0 == event);
        entries.find_map(|(_, at, value)| (self.names[*at] == name).then_some(value))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<(usize, usize, Value)>() + self.value_bytes
    }
}

fn heap_bytes(value: &Value) -> usize {
    let nested = |item| size_of::<Value>() + heap_bytes(item);
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(nested).sum(),
        Value::Object(map) => map
            .iter()
            .map(|(name, item)| name.len() + nested(item))
            .sum(),
        _ => 0,
    }
}

impl EventRef<'_> {
    /// The field at a path such as `.token` or `.value.0`; `None` if it is absent or null.
    pub fn field(self, path: &str) -> Option<Value> {
        let mut steps = path.split('.').skip(1);
        let kept = |name| self.history().fields.get(self.recorded(), name);
        let found = match steps.next()? {
            "value" => steps
                .try_fold(self.value(), |value, step| match value.as_list() {
                    Some(mut items) => items.nth(step.parse().ok()?),
                    None => value.get(step),
                })?
                .to_json(),
            "key" if self.key().is_some() => value_at_path(&self.key()?.to_json(), steps)?,
            name => value_at_path(kept(name)?, steps)?,
        };
        (!found.is_null()).then_some(found)
    }
}

fn value_at_path<'p>(value: &Value, mut steps: impl Iterator<Item = &'p str>) -> Option<Value> {
    let found = steps.try_fold(value, |value, step| match value {
        Value::Array(items) => items.get(step.parse::<usize>().ok()?),
        _ => value.get(step),
    });
    found.cloned()
}

impl History {
    /// Whether a [`crate::Mapping`] rule covers this field path or one of its parents.
    pub fn is_mapped(&self, path: &str) -> bool {
        let mut rests = self
            .fields
            .mapped
            .iter()
            .filter_map(|mapped| path.strip_prefix(mapped));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}
