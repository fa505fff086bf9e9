//! A fast reader for the lines that [`crate::writer`] writes.
//!
//! It expects a fixed field order without whitespace, strings without escapes, and integers of up
//! to 18 digits. Other lines fall back to `serde_json`; both parsers agree on the lines accepted
//! here.

use crate::builder::{EventRow, HistoryBuilder, TXN};
use crate::event::{Kind, Process};
use crate::symbols::Symbols;
use crate::txn::{Mop, MopKind, MopValue, Word};
use crate::values::{Packed, Values};

/// The nesting limit; deeper values are left to `serde_json`.
const DEPTH_MAX: usize = 16;

/// Parses lines, and caches the ids of the names in them.
#[derive(Debug, Default)]
pub(crate) struct LineReader {
    functions: NameCache,
    nodes: NameCache,
    /// The ids of numbered processes, indexed by process number.
    numbered: Vec<Option<u32>>,
    items: Vec<Packed>,
}

/// A parsed event: its index, its columns, and the length of its line including the newline.
pub(crate) struct ParsedEvent {
    pub(crate) index: u64,
    pub(crate) row: EventRow,
    pub(crate) taken: usize,
}

impl LineReader {
    /// Parses the first line of `text`; `None` if it is incomplete or needs the general parser.
    #[inline]
    pub(crate) fn try_parse_event(
        &mut self,
        text: &[u8],
        builder: &mut HistoryBuilder,
    ) -> Option<ParsedEvent> {
        let mark = builder.values().checkpoint();
        let scanned = self.parse_line(text, builder);
        if scanned.is_none() {
            builder.values().rewind_to(mark);
            self.items.clear();
        }
        scanned
    }

    fn parse_line(&mut self, text: &[u8], builder: &mut HistoryBuilder) -> Option<ParsedEvent> {
        let mut at = LineCursor { text, at: 0 };
        at.expect_literal(b"{\"i\":")?;
        let index = at.parse_unsigned()?;
        at.expect_literal(b",\"t\":")?;
        let time = at.parse_unsigned()?;
        at.expect_literal(b",\"p\":")?;
        let process = self.parse_process(&mut at, builder)?;
        let node = if at.consume(b",\"node\":") {
            Some(
                self.nodes
                    .get_or_intern(at.parse_string()?, |name| builder.intern_node(name)),
            )
        } else {
            None
        };
        at.expect_literal(b",\"type\":")?;
        let kind = Kind::parse(at.parse_string()?)?;
        at.expect_literal(b",\"f\":")?;
        let name = at.parse_string()?;
        let function = self
            .functions
            .get_or_intern(name, |name| builder.intern_function(name));
        let key = if at.consume(b",\"key\":") {
            Some(self.parse_value(&mut at, builder.values(), 0)?)
        } else {
            None
        };
        at.expect_literal(b",\"value\":")?;
        let value = if name == TXN {
            self.parse_txn(&mut at, builder.values())?
        } else {
            self.parse_value(&mut at, builder.values(), 0)?
        };
        let error = if at.consume(b",\"error\":") {
            Some(builder.intern_error(at.parse_string()?))
        } else {
            None
        };
        at.expect_literal(b"}\n")?;
        let row = EventRow {
            time,
            process,
            kind,
            function,
            node,
            // A key of null is no key.
            key: key
                .filter(|key| !key.is_null())
                .map(|key| builder.intern_key(key)),
            error,
            value: Some(value),
        };
        Some(ParsedEvent {
            index,
            row,
            taken: at.at,
        })
    }

    fn parse_process(
        &mut self,
        at: &mut LineCursor<'_>,
        builder: &mut HistoryBuilder,
    ) -> Option<u32> {
        if at.peek_byte() == Some(b'"') {
            let name = at.parse_string()?;
            return Some(builder.intern_process(&Process::Name(name.to_owned())));
        }
        let number = at.parse_unsigned()?;
        let small = usize::try_from(number)
            .ok()
            .filter(|&number| number < 1 << 16);
        let Some(small) = small else {
            return Some(builder.intern_process(&Process::Number(number)));
        };
        if self.numbered.len() <= small {
            self.numbered.resize(small + 1, None);
        }
        let index = &mut self.numbered[small];
        Some(*index.get_or_insert_with(|| builder.intern_process(&Process::Number(number))))
    }

    fn parse_value(
        &mut self,
        at: &mut LineCursor<'_>,
        values: &mut Values,
        depth: usize,
    ) -> Option<Packed> {
        match at.peek_byte()? {
            b'n' => at.expect_literal(b"null").map(|()| Packed::NULL),
            b't' => at.expect_literal(b"true").map(|()| Packed::bool(true)),
            b'f' => at.expect_literal(b"false").map(|()| Packed::bool(false)),
            b'"' => Some(values.pack_str(at.parse_string()?)),
            b'[' if depth < DEPTH_MAX => self.parse_list(at, values, depth),
            b'{' if depth < DEPTH_MAX => self.parse_map(at, values, depth),
            b'-' => {
                at.at += 1;
                let number = at.parse_unsigned().filter(|&number| number > 0)?;
                Some(values.pack_integer(-i128::from(number)))
            }
            _ => Some(values.pack_integer(i128::from(at.parse_unsigned()?))),
        }
    }

    fn parse_list(
        &mut self,
        at: &mut LineCursor<'_>,
        values: &mut Values,
        depth: usize,
    ) -> Option<Packed> {
        let base = self.items.len();
        at.expect_literal(b"[")?;
        if !at.consume(b"]") {
            loop {
                let item = self.parse_value(at, values, depth + 1)?;
                self.items.push(item);
                if !at.consume(b",") {
                    break;
                }
            }
            at.expect_literal(b"]")?;
        }
        let list = values.pack_list(&self.items[base..]);
        self.items.truncate(base);
        Some(list)
    }

    fn parse_map(
        &mut self,
        at: &mut LineCursor<'_>,
        values: &mut Values,
        depth: usize,
    ) -> Option<Packed> {
        let base = self.items.len();
        at.expect_literal(b"{")?;
        if !at.consume(b"}") {
            loop {
                let key = values.pack_str(at.parse_string()?);
                at.expect_literal(b":")?;
                self.items.push(key);
                let item = self.parse_value(at, values, depth + 1)?;
                self.items.push(item);
                if !at.consume(b",") {
                    break;
                }
            }
            at.expect_literal(b"}")?;
        }
        let map = values.pack_map(&self.items[base..]);
        self.items.truncate(base);
        Some(map)
    }

    /// Parses a transaction; any other value of a `txn` event is left to `serde_json`.
    fn parse_txn(&mut self, at: &mut LineCursor<'_>, values: &mut Values) -> Option<Packed> {
        let start = values.mops_len();
        at.expect_literal(b"[")?;
        while !at.consume(b"]") {
            if values.mops_len() > start {
                at.expect_literal(b",")?;
            }
            at.expect_literal(b"[")?;
            let kind = MopKind::of(at.parse_string()?)?;
            at.expect_literal(b",")?;
            let key = self.parse_word(at, values)?;
            at.expect_literal(b",")?;
            let value = match at.peek_byte()? {
                b'n' => at.expect_literal(b"null").map(|()| MopValue::Nil)?,
                b'[' if kind == MopKind::Read => self.parse_elements(at, values)?,
                _ => MopValue::One(self.parse_word(at, values)?),
            };
            at.expect_literal(b"]")?;
            values.push_mop(Mop::new(kind, key, value));
        }
        Some(values.end_txn(start))
    }

    fn parse_elements(&mut self, at: &mut LineCursor<'_>, values: &mut Values) -> Option<MopValue> {
        let start = values.elements_len();
        at.expect_literal(b"[")?;
        while !at.consume(b"]") {
            if values.elements_len() > start {
                at.expect_literal(b",")?;
            }
            let word = self.parse_word(at, values)?;
            values.push_element(word);
        }
        Some(values.end_list(start))
    }

    fn parse_word(&mut self, at: &mut LineCursor<'_>, values: &mut Values) -> Option<Word> {
        let packed = self.parse_value(at, values, 0)?;
        Some(values.word_of_packed(packed))
    }
}

/// A cache of the first few names of a column, searched without hashing.
#[derive(Debug, Default)]
struct NameCache {
    first: Symbols,
    ids: Vec<u32>,
}

impl NameCache {
    fn get_or_intern(&mut self, name: &str, mut intern: impl FnMut(&str) -> u32) -> u32 {
        if let Some(index) = self.first.iter().position(|known| known == name) {
            return self.ids[index];
        }
        let id = intern(name);
        if self.ids.len() < 8 {
            self.first.intern(name);
            self.ids.push(id);
        }
        id
    }
}

struct LineCursor<'t> {
    text: &'t [u8],
    at: usize,
}

impl<'t> LineCursor<'t> {
    #[inline]
    fn peek_byte(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    /// Consumes `bytes` if they come next, and returns whether they did.
    #[inline]
    fn consume<const N: usize>(&mut self, bytes: &[u8; N]) -> bool {
        let is_here = self.text[self.at..].first_chunk::<N>() == Some(bytes);
        if is_here {
            self.at += N;
        }
        is_here
    }

    #[inline]
    fn expect_literal<const N: usize>(&mut self, bytes: &[u8; N]) -> Option<()> {
        self.consume(bytes).then_some(())
    }

    /// Parses an unsigned integer of at most 18 digits that is followed by a delimiter.
    #[inline]
    fn parse_unsigned(&mut self) -> Option<u64> {
        let rest = &self.text[self.at..];
        let mut value: u64 = 0;
        let mut length = 0;
        while let Some(digit) = rest.get(length).map(|byte| byte.wrapping_sub(b'0'))
            && digit < 10
        {
            if length == 18 {
                return None;
            }
            value = value * 10 + u64::from(digit);
            length += 1;
        }
        let is_plain = length == 1 || length > 1 && rest[0] != b'0';
        let is_whole = matches!(rest.get(length), Some(b',' | b']' | b'}'));
        if !is_plain || !is_whole {
            return None;
        }
        self.at += length;
        Some(value)
    }

    /// Parses a string without escapes.
    #[inline]
    fn parse_string(&mut self) -> Option<&'t str> {
        let start = self.at + 1;
        if self.peek_byte() != Some(b'"') {
            return None;
        }
        let rest = &self.text[start..];
        let ends = |byte: u8| byte == b'"' || byte == b'\\' || byte < b' ';
        let length = rest.iter().position(|&byte| ends(byte))?;
        if rest[length] != b'"' {
            return None;
        }
        self.at = start + length + 1;
        std::str::from_utf8(&rest[..length]).ok()
    }
}

#[cfg(test)]
mod tests {
    use crate::formats::read_bytes;
    use crate::{Event, Header, HistoryWriter, Kind, Process};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn any_value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            (-3i64..30).prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "[a-z\"\\\\\n\u{e9}]{0,4}".prop_map(Value::from),
            Just(json!([["r", 1, [2, 3]], ["append", "k", -1]])),
            Just(json!([["r", 1, null], ["w", 0, [5]]])),
            Just(json!([["pop", 1, null]])),
        ];
        leaf.prop_recursive(3, 12, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map("[a-c]{1,2}", inner, 0..4)
                    .prop_map(|map| map.into_iter().collect::<Value>()),
            ]
        })
    }

    prop_compose! {
        fn any_event()(
            process in prop_oneof![
                (0u64..3).prop_map(Process::Number),
                any::<u64>().prop_map(Process::Number),
                "[a-c\"]{1,2}".prop_map(Process::Name),
            ],
            f in prop_oneof![Just("txn".to_owned()), "[a-z\\\\]{0,3}"],
            key in prop::option::of(any_value()),
            node in prop::option::of("n[0-9]{0,2}"),
            error in prop::option::of("[a-z \"]{0,3}"),
            value in any_value(),
        ) -> Event {
            Event { time: 0, process, node, kind: Kind::Info, f, key, value, error }
        }
    }

    fn encode_events(events: &[Event]) -> Vec<u8> {
        let mut writer = HistoryWriter::new(Vec::new(), &Header::new("", &[])).unwrap();
        for event in events {
            writer.append(event).unwrap();
        }
        writer.into_inner().unwrap()
    }

    fn decode_events(text: &[u8]) -> Vec<Event> {
        let history = read_bytes(text).unwrap().history;
        history.events().map(|event| event.to_event()).collect()
    }

    proptest! {
        /// Extra spaces force the same lines through `serde_json`.
        #[test]
        fn fast_parser_agrees_with_serde_json(events in prop::collection::vec(any_event(), 0..8)) {
            let compact = encode_events(&events);
            let spaced = String::from_utf8(compact.clone()).unwrap().replace("{\"i\":", "{ \"i\":");
            prop_assert_eq!(decode_events(&compact), decode_events(spaced.as_bytes()));
        }
    }

    /// Transaction values that the fast parser interns before it falls back to `serde_json` must
    /// stay valid.
    #[test]
    fn interned_values_survive_fallback_to_serde_json() {
        let event = |key: Value, value: Value| {
            let txn = json!([["w", 0, value]]);
            Event::new(0, Process::Name("a".to_owned()), Kind::Info, "txn", txn)
                .with_key(key)
                .with_error("\"")
        };
        let events = [
            event(json!([null]), json!([5])),
            event(json!([7, 8]), json!([5])),
        ];
        assert_eq!(decode_events(&encode_events(&events)), events);
    }
}
