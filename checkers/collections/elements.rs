//! Assigns dense indices to the elements of sets and queues.
//!
//! A history may contain several collections, distinguished by key; an element is a value in one of
//! them.

use history::{EventRef, History, Kind, NONE, ValueRef};
use rustc_hash::FxHashMap;

use verdict::numbers::Numbers;

/// Interns elements as nearly dense indices from 0, in order of first use.
pub(crate) struct Elements {
    values: Numbers,
    /// Indices for (collection, value) pairs, needed only if there are several collections.
    keyed: Option<KeyedIndices>,
}

/// Assigns numbers to pairs of collection and value.
#[derive(Default)]
struct KeyedIndices {
    count: u32,
    /// For each value: the key of the first collection that held it, plus one, and its element
    /// number there.
    first: Vec<(u64, u32)>,
    /// The element numbers of values in further collections.
    others: FxHashMap<(u32, u32), u32>,
}

impl Elements {
    /// An empty numbering for the collections that these functions operate on.
    pub(crate) fn of(history: &History, functions: &[&str]) -> Elements {
        let mut keys = history.ops_of(functions).map(|op| op.key_id());
        let first = keys.next();
        let are_several = keys.any(|key| Some(key) != first);
        Elements {
            values: Numbers::default(),
            keyed: are_several.then(KeyedIndices::default),
        }
    }

    /// Interns a value of the collection `key`; [`history::NONE`] is the unkeyed collection.
    pub(crate) fn intern(&mut self, key: u32, value: ValueRef<'_>) -> usize {
        let value = self.values.of(value);
        let number = match &mut self.keyed {
            None => value,
            Some(keyed) => keyed.intern(key, value),
        };
        number as usize
    }
}

impl KeyedIndices {
    fn intern(&mut self, key: u32, value: u32) -> u32 {
        let next = self.count;
        let collection = u64::from(key) + 1;
        let first = entry_mut(&mut self.first, value as usize);
        let number = match first.0 {
            0 => {
                *first = (collection, next);
                next
            }
            known if known == collection => first.1,
            _ => *self.others.entry((key, value)).or_insert(next),
        };
        self.count += u32::from(number == next);
        number
    }
}

/// The table's entry at this index. The table grows as needed.
pub(crate) fn entry_mut<T: Clone + Default>(table: &mut Vec<T>, number: usize) -> &mut T {
    if number >= table.len() {
        table.resize(number + 1, T::default());
    }
    &mut table[number]
}

/// The key of an event's operation. A completion need not repeat the key of its invocation.
pub(crate) fn op_key_id(event: EventRef<'_>) -> Option<u32> {
    match event.kind() {
        Kind::Invoke => event.key_id(),
        _ => event.partner().unwrap_or(event).key_id(),
    }
}

/// The index of a key in per-key tables; 0 for operations without a key.
pub(crate) fn key_index(key: Option<u32>) -> usize {
    key.map_or(0, |key| key as usize + 1)
}

/// The index of an event, narrowed for compact tables.
pub(crate) fn event_index(event: EventRef<'_>) -> u32 {
    u32::try_from(event.index()).unwrap_or(NONE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script;

    #[test]
    fn equal_values_in_different_collections_are_different_elements() {
        let text = "0-1 A add x 7 -> 7\n2-3 A add x 8 -> 8\n4-5 A add x 7 -> 7";
        let numbers = |text: &str| -> Vec<usize> {
            let history = script::history("set", text);
            let mut elements = Elements::of(&history, &["add"]);
            let adds = history.ops_of(&["add"]);
            adds.map(|op| elements.intern(op.key_id().unwrap_or(NONE), op.input()))
                .collect()
        };
        let one = numbers(text);
        assert_eq!(one[0], one[2]);
        assert_ne!(one[0], one[1]);
        let two = numbers(&text.replace("4-5 A add x", "4-5 A add y"));
        assert_eq!(two, [0, 1, 2]);
    }
}
