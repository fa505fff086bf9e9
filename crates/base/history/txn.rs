//! Columnar storage for transactions: twelve bytes per micro-operation, four per element read.
//!
//! A transaction is a list of micro-operations `[f, key, value]`, where `f` is `append`, `r` or
//! `w`. As a tree, or as lists of lists in the arena of [`crate::values`], it would cost about
//! thirty bytes per micro-operation and eight per element; histories of transactions are the
//! largest ones, so they are kept flat:
//!
//! ```text
//! value of an event    TXN, offset and length in `mops`
//! mops      [ key | at | length, shape, f ]      12 bytes each
//! elements  [ word | word | ... ]                 4 bytes each; a list is a range of them
//! word      a small integer itself, or an index into the table of other words
//! ```

use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::values::{Packed, ValueRef, Values};

/// A key or value of a transaction, encoded in four bytes. Within a history, equal words mean equal
/// values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Word(u32);

const TABLED: u32 = 1 << 31;

impl Word {
    /// Encodes an integer below 2^31 inline.
    pub(crate) fn from_small_integer(integer: u32) -> Word {
        debug_assert!(integer < TABLED);
        Word(integer)
    }

    /// The raw bits: below 2^31 the integer itself, otherwise a flagged table index.
    pub fn bits(self) -> u32 {
        self.0
    }

    /// The integer, if this encodes one in the range 0 to 2^31 - 1.
    pub fn as_small(self) -> Option<u32> {
        (self.0 < TABLED).then_some(self.0)
    }
}

/// The function of a micro-operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MopKind {
    /// Adds an element to the end of a list: `append`.
    Append,
    /// Reads a list or a register: `r`.
    Read,
    /// Writes a register: `w`.
    Write,
}

impl MopKind {
    /// The name in the history file.
    pub fn name(self) -> &'static str {
        match self {
            MopKind::Append => "append",
            MopKind::Read => "r",
            MopKind::Write => "w",
        }
    }

    /// The kind with this name.
    pub fn of(name: &str) -> Option<MopKind> {
        match name {
            "append" => Some(MopKind::Append),
            "r" => Some(MopKind::Read),
            "w" => Some(MopKind::Write),
            _ => None,
        }
    }
}

/// The value that a micro-operation wrote or read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MopValue {
    /// `null`: the key had no value, or the result is unknown.
    Nil,
    /// One value.
    One(Word),
    /// A list, as a range of the history's elements.
    List {
        /// The index of the first element.
        start: u32,
        /// The number of elements.
        len: u32,
    },
}

/// One micro-operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Mop {
    key: Word,
    at: u32,
    /// Bits 0 and 1 hold the kind, bits 2 and 3 the type of the value, and the rest the length of a
    /// list.
    meta: u32,
}

const LEN_MAX: u32 = (1 << 28) - 1;

impl Mop {
    /// Creates a micro-operation.
    pub fn new(kind: MopKind, key: Word, value: MopValue) -> Mop {
        let (shape, at, len) = match value {
            MopValue::Nil => (0, 0, 0),
            MopValue::One(word) => (1, word.0, 0),
            MopValue::List { start, len } => (2, start, len),
        };
        assert!(len <= LEN_MAX, "a list of more than 268 million elements");
        let meta = len << 4 | shape << 2 | kind as u32;
        Mop { key, at, meta }
    }

    /// The function of the micro-operation.
    pub fn kind(self) -> MopKind {
        match self.meta & 3 {
            0 => MopKind::Append,
            1 => MopKind::Read,
            _ => MopKind::Write,
        }
    }

    /// The key that the micro-operation accesses.
    pub fn key(self) -> Word {
        self.key
    }

    /// Whether `completion` is a valid result of this micro-operation: identical, or a read
    /// with its result filled in.
    pub(crate) fn is_completed_by(self, completion: Mop) -> bool {
        let is_unread = self.kind() == MopKind::Read && self.value() == MopValue::Nil;
        let same_call = self.key == completion.key && self.kind() == completion.kind();
        same_call && (is_unread || self == completion)
    }

    /// The value written or read.
    pub fn value(self) -> MopValue {
        match self.meta >> 2 & 3 {
            0 => MopValue::Nil,
            1 => MopValue::One(Word(self.at)),
            _ => MopValue::List {
                start: self.at,
                len: self.meta >> 4,
            },
        }
    }
}

/// The columns that all transactions of a history share.
#[derive(Debug, Clone, Default)]
pub(crate) struct TxnColumns {
    pub(crate) mops: Vec<Mop>,
    pub(crate) elements: Vec<Word>,
    /// The interned keys and values: all except small integers, which are stored inline.
    tabled: Vec<Packed>,
    scalars: FxHashMap<u64, Word>,
    others: FxHashMap<String, Word>,
}

impl TxnColumns {
    /// The number of interned keys and values.
    pub(crate) fn interned_count(&self) -> usize {
        self.tabled.len()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.mops.shrink_to_fit();
        self.elements.shrink_to_fit();
        self.tabled.shrink_to_fit();
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.mops.capacity() * size_of::<Mop>()
            + self.elements.capacity() * size_of::<Word>()
            + self.tabled.capacity() * size_of::<Packed>()
            + (self.scalars.capacity() + self.others.capacity()) * 40
    }
}

impl Values {
    /// Packs a transaction. Returns `None`, and stores no micro-operations, unless the value is a
    /// list of `[f, key, value]` with a known `f`.
    pub fn pack_txn(&mut self, value: &Value) -> Option<Packed> {
        self.pack_mops(value.as_array()?, Values::parse_mop)
    }

    /// Packs `items` as a transaction; rolls back and returns `None` if `parse` rejects one.
    fn pack_mops<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        parse: impl Fn(&mut Values, T) -> Option<Mop>,
    ) -> Option<Packed> {
        let (mops, elements) = (self.txns.mops.len(), self.txns.elements.len());
        for item in items {
            match parse(self, item) {
                Some(mop) => self.push_mop(mop),
                None => {
                    self.txns.mops.truncate(mops);
                    self.txns.elements.truncate(elements);
                    return None;
                }
            }
        }
        Some(self.end_txn(mops))
    }

    fn parse_mop(&mut self, item: &Value) -> Option<Mop> {
        let [f, key, value] = item.as_array()?.as_slice() else {
            return None;
        };
        let kind = MopKind::of(f.as_str()?)?;
        let key = self.word_of(key);
        let value = match value {
            Value::Null => MopValue::Nil,
            Value::Array(items) if kind == MopKind::Read => {
                let words: Vec<Word> = items.iter().map(|item| self.word_of(item)).collect();
                self.push_list(words)
            }
            one => MopValue::One(self.word_of(one)),
        };
        Some(Mop::new(kind, key, value))
    }

    /// Like [`Values::pack_txn`], for a non-empty list that is already packed.
    pub(crate) fn pack_txn_from_list(&mut self, list: Packed) -> Option<Packed> {
        if !list.is_list() || self.items(list).is_empty() {
            return None;
        }
        self.pack_mops(self.items(list).to_vec(), Values::parse_packed_mop)
    }

    fn parse_packed_mop(&mut self, item: Packed) -> Option<Mop> {
        let &[f, key, value] = item.is_list().then(|| self.items(item))? else {
            return None;
        };
        let kind = MopKind::of(self.view(f).as_str()?)?;
        let key = self.word_of_packed(key);
        let value = if value.is_null() {
            MopValue::Nil
        } else if value.is_list() && kind == MopKind::Read {
            let items = self.items(value).to_vec();
            let start = self.txns.elements.len();
            for item in items {
                let word = self.word_of_packed(item);
                self.push_element(word);
            }
            self.end_list(start)
        } else {
            MopValue::One(self.word_of_packed(value))
        };
        Some(Mop::new(kind, key, value))
    }

    /// The number of stored micro-operations, which is also the start index of the next
    /// transaction.
    pub fn mops_len(&self) -> usize {
        self.txns.mops.len()
    }

    pub(crate) fn truncate_mops(&mut self, len: usize) {
        self.txns.mops.truncate(len);
    }

    /// Adds the micro-operations of a transaction to the one that is being built.
    pub(crate) fn copy_mops(&mut self, txn: Packed) {
        let range = self.view(txn).txn_range().unwrap_or_default();
        self.txns.mops.extend_from_within(range);
    }

    /// Adds a micro-operation to the transaction that is being built.
    pub fn push_mop(&mut self, mop: Mop) {
        self.txns.mops.push(mop);
    }

    /// Adds a list that a micro-operation read.
    pub fn push_list(&mut self, words: impl IntoIterator<Item = Word>) -> MopValue {
        let start = self.txns.elements.len();
        self.txns.elements.extend(words);
        self.end_list(start)
    }

    /// The number of stored list elements, which is also the start index of the next list.
    pub(crate) fn elements_len(&self) -> usize {
        self.txns.elements.len()
    }

    pub(crate) fn push_element(&mut self, word: Word) {
        self.txns.elements.push(word);
    }

    /// Ends the list that consists of the elements from index `start` on.
    pub(crate) fn end_list(&self, start: usize) -> MopValue {
        let end = u32::try_from(self.txns.elements.len())
            .expect("fewer than 2^32 elements in all lists that were read");
        let start = u32::try_from(start).expect("the start does not exceed the end");
        MopValue::List {
            start,
            len: end - start,
        }
    }

    /// Ends the transaction that consists of the micro-operations from index `start` on.
    pub fn end_txn(&mut self, start: usize) -> Packed {
        Packed::txn(start, self.txns.mops.len() - start)
    }

    /// Encodes a JSON value as a transaction key or value.
    pub fn word_of(&mut self, value: &Value) -> Word {
        let packed = self.pack(value);
        self.word_of_packed(packed)
    }

    pub(crate) fn word_of_packed(&mut self, packed: Packed) -> Word {
        if packed.is_scalar() {
            return self.word(packed);
        }
        let text = self.view(packed).to_string();
        if let Some(&word) = self.txns.others.get(&text) {
            return word;
        }
        let word = self.intern_word(packed);
        self.txns.others.insert(text, word);
        word
    }

    /// Encodes a packed scalar (`null`, a boolean, a 61-bit integer, a string) as a transaction key
    /// or value.
    pub fn word(&mut self, packed: Packed) -> Word {
        if let Some(int) = packed.as_int()
            && let Ok(small) = u32::try_from(int)
            && small < TABLED
        {
            return Word(small);
        }
        if let Some(&word) = self.txns.scalars.get(&packed.bits()) {
            return word;
        }
        let word = self.intern_word(packed);
        self.txns.scalars.insert(packed.bits(), word);
        word
    }

    fn intern_word(&mut self, packed: Packed) -> Word {
        let index = u32::try_from(self.txns.tabled.len()).expect("fewer than 2^31 words");
        assert!(index < TABLED, "more than 2^31 distinct words");
        self.txns.tabled.push(packed);
        Word(TABLED | index)
    }

    /// Decodes a key or value of a transaction.
    pub fn view_word(&self, word: Word) -> ValueRef<'_> {
        self.view(match word.as_small() {
            Some(small) => Packed::int(i64::from(small)),
            None => self.txns.tabled[(word.0 & !TABLED) as usize],
        })
    }
}

/// A transaction of a history.
#[derive(Clone, Copy)]
pub struct Txn<'a> {
    pub(crate) values: &'a Values,
    /// The micro-operations in order. An invocation shares them with a matching completion, so its
    /// reads may hold their results.
    pub mops: &'a [Mop],
    /// Whether this is an invocation, whose reads are shown as null.
    pub(crate) is_invocation: bool,
}

impl<'a> Txn<'a> {
    /// Decodes a key or value of this transaction.
    pub fn word(self, word: Word) -> ValueRef<'a> {
        self.values.view_word(word)
    }

    /// The elements of a list that was read.
    pub fn list(self, start: u32, len: u32) -> &'a [Word] {
        &self.values.txns.elements[start as usize..(start + len) as usize]
    }

    /// The transaction as a list of `[f, key, value]`.
    pub fn to_json(self) -> Value {
        let word = |word| self.word(word).to_json();
        let mop = |mop: &Mop| {
            let value = match mop.value() {
                _ if self.is_invocation && mop.kind() == MopKind::Read => Value::Null,
                MopValue::Nil => Value::Null,
                MopValue::One(one) => word(one),
                MopValue::List { start, len } => {
                    self.list(start, len).iter().copied().map(word).collect()
                }
            };
            Value::from(vec![mop.kind().name().into(), word(mop.key()), value])
        };
        self.mops.iter().map(mop).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn any_key_or_value() -> impl Strategy<Value = Value> {
        prop_oneof![
            4 => (0u64..20).prop_map(Value::from),
            1 => any::<i64>().prop_map(Value::from),
            1 => any::<u64>().prop_map(Value::from),
            1 => "[a-z]{0,4}".prop_map(Value::from),
            1 => Just(json!([1, {"a": 2}])),
            1 => Just(Value::Null),
        ]
    }

    fn any_mop() -> impl Strategy<Value = Value> {
        let list = prop::collection::vec(any_key_or_value(), 0..5).prop_map(Value::from);
        prop_oneof![
            (any_key_or_value(), any_key_or_value())
                .prop_map(|(key, value)| json!(["append", key, value])),
            (any_key_or_value(), any_key_or_value())
                .prop_map(|(key, value)| json!(["w", key, value])),
            (any_key_or_value(), list).prop_map(|(key, value)| json!(["r", key, value])),
            (any_key_or_value(), any_key_or_value())
                .prop_map(|(key, value)| json!(["r", key, value])),
        ]
    }

    proptest! {
        #[test]
        fn packing_round_trips(txns in prop::collection::vec(prop::collection::vec(any_mop(), 0..5), 1..6)) {
            let mut values = Values::default();
            let packed: Vec<Packed> = txns
                .iter()
                .map(|txn| values.pack_txn(&Value::from(txn.clone())).expect("a transaction"))
                .collect();
            for (txn, packed) in txns.iter().zip(packed) {
                prop_assert_eq!(&values.view(packed).to_json(), &Value::from(txn.clone()));
                let list = values.pack(&Value::from(txn.clone()));
                let other = values.pack_txn_from_list(list).map(|txn| values.view(txn).to_json());
                prop_assert_eq!(other, (!txn.is_empty()).then(|| Value::from(txn.clone())));
            }
        }

        #[test]
        fn words_are_equal_iff_values_are(a in any_key_or_value(), b in any_key_or_value()) {
            let mut values = Values::default();
            let (first, second) = (values.word_of(&a), values.word_of(&b));
            prop_assert_eq!(first == second, a == b);
            prop_assert_eq!(values.view_word(first).to_json(), a);
        }
    }

    #[test]
    fn failed_pack_txn_stores_no_micro_operations() {
        let mut values = Values::default();
        for other in [
            json!(3),
            json!([["r", 1]]),
            json!([["append", 1, 2], ["pop", 1, null]]),
            json!([["r", 1, [1, 2]], 7]),
        ] {
            assert_eq!(values.pack_txn(&other), None, "{other}");
        }
        assert_eq!((values.mops_len(), values.txns.elements.len()), (0, 0));
    }

    #[test]
    fn a_micro_operation_is_twelve_bytes() {
        assert_eq!(size_of::<Mop>(), 12);
    }
}
