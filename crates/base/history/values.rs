//! JSON values packed into eight bytes each, with an arena for larger values.
//!
//! A history holds two values per operation, nearly all of them small integers, `null`, or a short
//! list or map of those. A tree of JSON would cost a few hundred bytes each. Here a value is one
//! word: a three-bit type tag, and either the integer itself or an offset into the arena.
//!
//! ```text
//! bits 63..3            bits 2..0
//! ---------------------+---------
//! 0                    | null
//! 0 or 1               | bool
//! signed integer       | int        (61 bits; larger ones go to the table of numbers)
//! index                | number     (a JSON number that is not such an integer)
//! symbol               | string
//! offset << 24 | length| list       (items follow each other in the arena)
//! offset << 24 | length| map        (key symbol and value alternate in the arena)
//! offset << 24 | length| transaction (micro-operations in columns of their own: `txn`); the
//!                      | highest bit of the length marks an invocation
//! ```

use serde_json::{Number, Value};

use crate::symbols::Symbols;
use crate::txn::{Txn, TxnColumns};

const NULL: u64 = 0;
const BOOL: u64 = 1;
const INT: u64 = 2;
const NUMBER: u64 = 3;
const STRING: u64 = 4;
const LIST: u64 = 5;
const MAP: u64 = 6;
const TXN: u64 = 7;

const LENGTH_BITS: u32 = 24;
/// A flag in the length of a transaction: it is an invocation, so its reads have no results.
const INVOCATION: u64 = 1 << (LENGTH_BITS - 1);
const INT_MAX: i64 = (1 << 60) - 1;
const INT_MIN: i64 = -(1 << 60);

/// A value packed into one word, which only the [`Values`] that created it can decode.
///
/// Within one arena, equal bits imply equal values. The converse holds except for lists, maps and
/// numbers that are not 61-bit integers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Packed(u64);

impl Packed {
    /// The value `null`.
    pub const NULL: Packed = Packed(NULL);

    /// The integer, if this is an inline integer of up to 61 bits.
    #[inline]
    pub fn as_int(self) -> Option<i64> {
        (self.tag() == INT).then_some((self.0 as i64) >> 3)
    }

    /// The id in [`crate::History::strings`], if this is a string. Equal strings have equal ids.
    #[inline]
    pub fn as_string(self) -> Option<u32> {
        (self.tag() == STRING).then_some(self.payload() as u32)
    }

    /// Packs an integer of up to 61 bits.
    pub(crate) fn int(int: i64) -> Packed {
        debug_assert!(
            (INT_MIN..=INT_MAX).contains(&int),
            "{int} has more than 61 bits"
        );
        Packed((int as u64) << 3 | INT)
    }

    pub(crate) fn txn(start: usize, len: usize) -> Packed {
        assert!(
            (len as u64) < INVOCATION,
            "a transaction of more than 8 million micro-operations"
        );
        Packed::from_range_and_tag(start, len, TXN)
    }

    /// The same transaction as an invocation, without read results.
    pub(crate) fn to_invocation(self) -> Packed {
        debug_assert_eq!(self.tag(), TXN);
        Packed(self.0 | INVOCATION << 3)
    }

    /// A placeholder for a transaction that is buffered in `slot`.
    pub(crate) fn placeholder(slot: usize) -> Packed {
        Packed::from_range_and_tag(slot, (INVOCATION - 1) as usize, TXN)
    }

    /// The buffer slot, if this is a placeholder for a transaction.
    pub(crate) fn as_placeholder(self) -> Option<usize> {
        let is_placeholder = self.tag() == TXN && self.range().len() as u64 == INVOCATION - 1;
        is_placeholder.then(|| self.range().start)
    }

    pub(crate) fn from_bits(bits: u64) -> Packed {
        Packed(bits)
    }

    fn from_range_and_tag(start: usize, len: usize, tag: u64) -> Packed {
        assert!(
            len < 1 << LENGTH_BITS,
            "a value of more than 16 million parts"
        );
        Packed(((start as u64) << LENGTH_BITS | len as u64) << 3 | tag)
    }

    pub(crate) fn bool(value: bool) -> Packed {
        Packed(u64::from(value) << 3 | BOOL)
    }

    /// Whether this is `null`.
    #[inline]
    pub fn is_null(self) -> bool {
        self.0 == NULL
    }

    /// Whether the value is null, a boolean, an inline integer or a string, so that equal values
    /// have equal bits.
    pub(crate) fn is_scalar(self) -> bool {
        matches!(self.tag(), NULL | BOOL | INT | STRING)
    }

    /// The raw bits; equal bits mean equal values within one history.
    #[inline]
    pub fn bits(self) -> u64 {
        self.0
    }

    fn tag(self) -> u64 {
        self.0 & 7
    }

    fn payload(self) -> u64 {
        self.0 >> 3
    }

    fn range(self) -> std::ops::Range<usize> {
        let start = (self.payload() >> LENGTH_BITS) as usize;
        let most = if self.tag() == TXN {
            INVOCATION
        } else {
            INVOCATION << 1
        };
        start..start + (self.payload() & (most - 1)) as usize
    }

    pub(crate) fn is_invocation(self) -> bool {
        self.tag() == TXN && self.payload() & INVOCATION != 0
    }

    pub(crate) fn is_list(self) -> bool {
        self.tag() == LIST
    }

    pub(crate) fn is_txn(self) -> bool {
        self.tag() == TXN
    }
}

/// The arena and tables behind a history's packed values.
#[derive(Debug, Clone, Default)]
pub struct Values {
    arena: Vec<Packed>,
    numbers: Vec<Number>,
    pub(crate) strings: Symbols,
    pub(crate) txns: TxnColumns,
}

impl Values {
    /// Packs a JSON value.
    pub fn pack(&mut self, value: &Value) -> Packed {
        match value {
            Value::Null => Packed::NULL,
            Value::Bool(b) => Packed::bool(*b),
            Value::Number(n) => self.pack_number(n),
            Value::String(s) => self.pack_str(s),
            Value::Array(items) => {
                let packed: Vec<Packed> = items.iter().map(|item| self.pack(item)).collect();
                self.pack_list(&packed)
            }
            Value::Object(map) => {
                let mut packed = Vec::with_capacity(map.len() * 2);
                for (key, item) in map {
                    packed.push(self.pack_str(key));
                    packed.push(self.pack(item));
                }
                self.pack_slice(&packed, MAP)
            }
        }
    }

    pub(crate) fn pack_str(&mut self, text: &str) -> Packed {
        Packed(u64::from(self.strings.intern(text)) << 3 | STRING)
    }

    /// Packs an integer; one beyond 64 bits is kept as the text of its digits.
    pub(crate) fn pack_integer(&mut self, integer: i128) -> Packed {
        if let Ok(int) = i64::try_from(integer) {
            if (INT_MIN..=INT_MAX).contains(&int) {
                return Packed::int(int);
            }
            return self.pack_number(&Number::from(int));
        }
        match u64::try_from(integer) {
            Ok(large) => self.pack_number(&Number::from(large)),
            Err(_) => self.pack_str(&integer.to_string()),
        }
    }

    pub(crate) fn pack_list(&mut self, items: &[Packed]) -> Packed {
        self.pack_slice(items, LIST)
    }

    /// Packs a map from alternating packed keys and values. The last entry with a key wins.
    pub(crate) fn pack_map(&mut self, items: &[Packed]) -> Packed {
        let mut entries: Vec<(Packed, Packed)> = items
            .as_chunks::<2>()
            .0
            .iter()
            .map(|entry| (entry[0], entry[1]))
            .collect();
        let name = |entry: &(Packed, Packed)| self.strings.name(entry.0.payload() as u32);
        entries.sort_by(|a, b| name(a).cmp(name(b)));
        entries.reverse();
        entries.dedup_by_key(|entry| entry.0);
        let flat: Vec<Packed> = entries
            .iter()
            .rev()
            .flat_map(|&(key, value)| [key, value])
            .collect();
        self.pack_slice(&flat, MAP)
    }

    /// A checkpoint for [`Values::rewind_to`].
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            arena: self.arena.len(),
            numbers: self.numbers.len(),
            mops: self.txns.mops.len(),
            elements: self.txns.elements.len(),
            words: self.txns.interned_count(),
        }
    }

    /// Discards the values packed since `mark`. Interned strings and transaction values stay valid.
    pub(crate) fn rewind_to(&mut self, mark: Checkpoint) {
        self.discard_lists_since(mark);
        self.txns.mops.truncate(mark.mops);
        self.txns.elements.truncate(mark.elements);
    }

    /// Discards the lists, maps and numbers packed since `mark`, but keeps transactions. Does
    /// nothing if a transaction value was interned since then, because it may refer to them.
    pub(crate) fn discard_lists_since(&mut self, mark: Checkpoint) {
        if self.txns.interned_count() == mark.words {
            self.arena.truncate(mark.arena);
            self.numbers.truncate(mark.numbers);
        }
    }

    pub(crate) fn items(&self, list: Packed) -> &[Packed] {
        debug_assert!(list.is_list());
        &self.arena[list.range()]
    }

    pub(crate) fn mops_of(&self, txn: Packed) -> &[crate::txn::Mop] {
        debug_assert!(txn.is_txn());
        &self.txns.mops[txn.range()]
    }

    pub(crate) fn pack_number(&mut self, number: &Number) -> Packed {
        if let Some(int) = number.as_i64()
            && (INT_MIN..=INT_MAX).contains(&int)
        {
            return Packed::int(int);
        }
        self.numbers.push(number.clone());
        Packed((self.numbers.len() as u64 - 1) << 3 | NUMBER)
    }

    fn pack_slice(&mut self, items: &[Packed], tag: u64) -> Packed {
        let start = self.arena.len();
        self.arena.extend_from_slice(items);
        Packed::from_range_and_tag(start, items.len(), tag)
    }

    /// A readable view of a packed value.
    pub fn view(&self, packed: Packed) -> ValueRef<'_> {
        ValueRef {
            values: self,
            packed,
        }
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.arena.shrink_to_fit();
        self.numbers.shrink_to_fit();
        self.strings.shrink_to_fit();
        self.txns.shrink_to_fit();
    }

    /// An estimate of the heap memory in use, in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.arena.capacity() * size_of::<Packed>()
            + self.numbers.capacity() * size_of::<Number>()
            + self.strings.heap_bytes()
            + self.txns.heap_bytes()
    }
}

/// A checkpoint of the lengths of the arena and its tables.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Checkpoint {
    arena: usize,
    numbers: usize,
    mops: usize,
    elements: usize,
    words: usize,
}

/// A packed value together with the arena that stores it.
#[derive(Clone, Copy)]
pub struct ValueRef<'a> {
    values: &'a Values,
    packed: Packed,
}

impl<'a> ValueRef<'a> {
    /// The packed value.
    #[inline]
    pub fn packed(self) -> Packed {
        self.packed
    }

    /// Whether this is `null`.
    #[inline]
    pub fn is_null(self) -> bool {
        self.packed.is_null()
    }

    /// The value as a signed integer.
    #[inline]
    pub fn as_i64(self) -> Option<i64> {
        match self.packed.tag() {
            INT => self.packed.as_int(),
            NUMBER => self.values.numbers[self.packed.payload() as usize].as_i64(),
            _ => None,
        }
    }

    /// The value as an unsigned integer.
    #[inline]
    pub fn as_u64(self) -> Option<u64> {
        match self.packed.tag() {
            INT => self.packed.as_int().and_then(|int| u64::try_from(int).ok()),
            NUMBER => self.values.numbers[self.packed.payload() as usize].as_u64(),
            _ => None,
        }
    }

    /// The value as a string.
    #[inline]
    pub fn as_str(self) -> Option<&'a str> {
        (self.packed.tag() == STRING)
            .then(|| self.values.strings.name(self.packed.payload() as u32))
    }

    /// The value as a boolean.
    pub fn as_bool(self) -> Option<bool> {
        (self.packed.tag() == BOOL).then_some(self.packed.payload() == 1)
    }

    /// The items of a list.
    pub fn as_list(self) -> Option<impl ExactSizeIterator<Item = ValueRef<'a>> + use<'a>> {
        let values = self.values;
        (self.packed.tag() == LIST).then(|| {
            values.arena[self.packed.range()]
                .iter()
                .map(move |&packed| values.view(packed))
        })
    }

    /// The entries of a map, in the order of their keys.
    #[inline]
    pub fn as_map(self) -> Option<impl Iterator<Item = (&'a str, ValueRef<'a>)> + use<'a>> {
        let values = self.values;
        let name = |key: Packed| values.strings.name(key.payload() as u32);
        (self.packed.tag() == MAP).then(|| {
            let entries = values.arena[self.packed.range()].as_chunks::<2>().0.iter();
            entries.map(move |entry| (name(entry[0]), values.view(entry[1])))
        })
    }

    /// The entry of a map with this key.
    #[inline]
    pub fn get(self, key: &str) -> Option<ValueRef<'a>> {
        let values = self.values;
        let entries = (self.packed.tag() == MAP).then(|| &values.arena[self.packed.range()])?;
        let has_key =
            |entry: &&[Packed; 2]| values.strings.is_id_of(entry[0].payload() as u32, key);
        Some(values.view(entries.as_chunks::<2>().0.iter().find(has_key)?[1]))
    }

    /// The value as a transaction.
    pub fn as_txn(self) -> Option<Txn<'a>> {
        (self.packed.tag() == TXN).then(|| Txn {
            values: self.values,
            mops: &self.values.txns.mops[self.packed.range()],
            is_invocation: self.packed.is_invocation(),
        })
    }

    /// The range of the transaction's micro-operations in [`crate::History::mops`].
    pub fn txn_range(self) -> Option<std::ops::Range<usize>> {
        (self.packed.tag() == TXN).then(|| self.packed.range())
    }

    /// Converts the value to JSON.
    pub fn to_json(self) -> Value {
        match self.packed.tag() {
            NULL => Value::Null,
            BOOL => Value::Bool(self.packed.payload() == 1),
            INT => Value::from(self.packed.as_int()),
            NUMBER => Value::Number(self.values.numbers[self.packed.payload() as usize].clone()),
            STRING => Value::from(self.as_str()),
            LIST => {
                let items = self.as_list().into_iter().flatten();
                items.map(ValueRef::to_json).collect()
            }
            TXN => self.as_txn().map_or(Value::Null, Txn::to_json),
            _ => {
                let entries = self.as_map().into_iter().flatten();
                entries.map(|(key, item)| (key, item.to_json())).collect()
            }
        }
    }
}

impl PartialEq for ValueRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        if std::ptr::eq(self.values, other.values) && self.packed == other.packed {
            return true;
        }
        match (self.packed.tag(), other.packed.tag()) {
            (INT, INT) | (NULL, NULL) | (BOOL, BOOL) => self.packed == other.packed,
            (STRING, STRING) => self.as_str() == other.as_str(),
            (a, b) => a == b && self.to_json() == other.to_json(),
        }
    }
}

impl std::fmt::Debug for ValueRef<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.to_json())
    }
}

impl ValueRef<'_> {
    /// Formats the value for messages: a one-word string without quotes, anything else as JSON.
    pub fn in_words(self) -> String {
        let is_word = |text: &&str| !text.is_empty() && !text.contains(char::is_whitespace);
        match self.as_str().filter(is_word) {
            Some(word) => word.to_owned(),
            None => self.to_string(),
        }
    }
}

impl std::fmt::Display for ValueRef<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.to_json())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            (-1e9f64..1e9).prop_map(Value::from),
            "[a-z]{0,6}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 24, 5, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
                prop::collection::btree_map("[a-z]{1,3}", inner, 0..4)
                    .prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn packing_round_trips(values in prop::collection::vec(any_json(), 1..8)) {
            let mut arena = Values::default();
            let packed: Vec<Packed> = values.iter().map(|value| arena.pack(value)).collect();
            for (value, packed) in values.iter().zip(packed) {
                prop_assert_eq!(&arena.view(packed).to_json(), value);
            }
        }

        #[test]
        fn equality_matches_json_equality(a in any_json(), b in any_json()) {
            let mut arena = Values::default();
            let (pa, pb) = (arena.pack(&a), arena.pack(&b));
            prop_assert_eq!(arena.view(pa) == arena.view(pb), a == b);
        }
    }

    #[test]
    fn small_integers_are_stored_inline() {
        let mut arena = Values::default();
        let a = arena.pack(&Value::from(-7));
        assert_eq!(a.as_int(), Some(-7));
        assert_eq!(a, arena.pack(&Value::from(-7)));
        assert_eq!(arena.heap_bytes(), 0);
    }
}
