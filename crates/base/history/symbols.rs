//! String interning: each string is stored once and identified by a small integer.
//!
//! A history may have as many strings as events, so they share one buffer. Separate allocations
//! would cost several times the memory, and a cache miss per access.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rustc_hash::FxHasher;

/// A list of strings in one buffer, indexed by id.
#[derive(Debug, Clone, Default)]
pub struct Strings {
    text: String,
    /// The end offset of each string.
    ends: Vec<usize>,
}

impl Strings {
    /// The string with this id.
    #[inline]
    pub fn get(&self, id: u32) -> &str {
        self.at(self.place(id))
    }

    /// The byte range of a string. To read many strings, look up all ranges first, so that their
    /// cache misses overlap.
    #[inline]
    pub fn place(&self, id: u32) -> Range<usize> {
        let at = id as usize;
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        start..self.ends[at]
    }

    /// The string in a byte range that [`Strings::place`] returned.
    #[inline]
    pub fn at(&self, range: Range<usize>) -> &str {
        &self.text[range]
    }

    /// All strings, in order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        (0u32..).take(self.ends.len()).map(|id| self.get(id))
    }

    fn push(&mut self, string: &str) {
        self.text.push_str(string);
        self.ends.push(self.text.len());
    }
}

/// A table of distinct strings in order of first use.
#[derive(Debug, Clone, Default)]
pub struct Symbols {
    names: Arc<Strings>,
    /// A hash table with linear probing, at most half full.
    index: Vec<Slot>,
}

/// A hash table slot: the upper half of a string's hash, and its id plus one (0 if empty).
#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    hash: u32,
    id_plus_one: u32,
}

fn hash(name: &str) -> u64 {
    let mut hasher = FxHasher::default();
    hasher.write(name.as_bytes());
    hasher.finish()
}

impl Symbols {
    /// Returns the id of `name`, assigning one if it is new.
    pub fn intern(&mut self, name: &str) -> u32 {
        if 2 * self.len() >= self.index.len() {
            self.grow();
        }
        let hash = hash(name);
        let slot = self.find_slot(name, hash);
        if let Some(id) = self.index[slot].id_plus_one.checked_sub(1) {
            return id;
        }
        let id_plus_one = u32::try_from(self.len() + 1).expect("fewer than 2^32 distinct strings");
        self.index[slot] = Slot {
            hash: (hash >> 32) as u32,
            id_plus_one,
        };
        Arc::make_mut(&mut self.names).push(name);
        id_plus_one - 1
    }

    /// The id of `name`, if it is interned.
    pub fn find(&self, name: &str) -> Option<u32> {
        if self.index.is_empty() {
            return None;
        }
        let slot = self.find_slot(name, hash(name));
        self.index[slot].id_plus_one.checked_sub(1)
    }

    /// The slot that holds `name`, or the empty slot where it belongs.
    fn find_slot(&self, name: &str, hash: u64) -> usize {
        let most = self.index.len() - 1;
        let mut at = hash as usize & most;
        loop {
            let slot = self.index[at];
            let is_here = |id| slot.hash == (hash >> 32) as u32 && self.name(id) == name;
            if slot.id_plus_one.checked_sub(1).is_none_or(is_here) {
                return at;
            }
            at = (at + 1) & most;
        }
    }

    fn grow(&mut self) {
        let slots = (4 * self.len()).next_power_of_two().max(8);
        let mut index = vec![Slot::default(); slots];
        for (id_plus_one, name) in (1u32..).zip(self.iter()) {
            let hash = hash(name);
            let mut at = hash as usize & (slots - 1);
            while index[at].id_plus_one > 0 {
                at = (at + 1) & (slots - 1);
            }
            index[at] = Slot {
                hash: (hash >> 32) as u32,
                id_plus_one,
            };
        }
        self.index = index;
    }

    /// Whether `text` has this id. Most other strings are rejected by their length alone.
    #[inline(always)]
    pub(crate) fn is_id_of(&self, id: u32, text: &str) -> bool {
        let range = self.names.place(id);
        range.len() == text.len() && self.names.text.as_bytes()[range] == *text.as_bytes()
    }

    /// The string with this id.
    #[inline]
    pub fn name(&self, id: u32) -> &str {
        self.names.get(id)
    }

    /// A shared handle to all strings, without copying them.
    pub fn shared(&self) -> Arc<Strings> {
        self.names.clone()
    }

    /// The number of distinct strings.
    pub fn len(&self) -> usize {
        self.names.ends.len()
    }

    /// Whether no string is interned.
    pub fn is_empty(&self) -> bool {
        self.names.ends.is_empty()
    }

    /// All strings in order of first use.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.iter()
    }

    /// Releases unused capacity.
    pub fn shrink_to_fit(&mut self) {
        let names = Arc::make_mut(&mut self.names);
        names.text.shrink_to_fit();
        names.ends.shrink_to_fit();
    }

    /// The heap memory in use, in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.names.text.capacity()
            + self.names.ends.capacity() * size_of::<usize>()
            + self.index.capacity() * size_of::<Slot>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn interning_is_idempotent() {
        let mut symbols = Symbols::default();
        assert_eq!(symbols.find("read"), None);
        let read = symbols.intern("read");
        let write = symbols.intern("write");
        assert_ne!(read, write);
        assert_eq!(symbols.intern("read"), read);
        assert_eq!(symbols.find("write"), Some(write));
        assert_eq!(symbols.find("cas"), None);
        assert_eq!(symbols.name(read), "read");
        assert_eq!(symbols.len(), 2);
    }

    proptest! {
        #[test]
        fn ids_follow_the_order_of_first_use(names in prop::collection::vec("[aé]{0,5}", 0..200)) {
            let mut symbols = Symbols::default();
            let mut expected: Vec<&String> = Vec::new();
            for name in &names {
                let known = expected.iter().position(|other| *other == name);
                let id = known.unwrap_or_else(|| {
                    expected.push(name);
                    expected.len() - 1
                });
                prop_assert_eq!(symbols.intern(name) as usize, id);
            }
            prop_assert!(symbols.iter().eq(expected.iter().map(|name| name.as_str())));
            for (id, name) in expected.iter().enumerate() {
                prop_assert_eq!(symbols.find(name), Some(id as u32));
            }
        }
    }
}
