//! Decodes Fressian, a binary encoding of Clojure values, directly into packed values.
//!
//! Types that JSON lacks map to their closest equivalent, as for EDN in [`crate::syntax`]. Every
//! value starts with a one-byte code, which is the entire encoding of small values:
//!
//! ```text
//! 00..3f, ff      an integer from -1 to 63      d0..d9   bytes
//! 40..7f          an integer of up to 7 bytes   da..e3   a string
//! 80..9f, cc, cd  a cached value                e4..ee   a list
//! a0..af, ef, f0  a tag and its fields          f5..fc   true, false, null, numbers
//! b0..ca          well-known tags
//! ```

use serde_json::Number;

use crate::source::EVENT_BYTES_MAX;
use crate::values::{Packed, Values};

const DEPTH_MAX: usize = 128;

pub(crate) type Decoded<T> = Result<T, DecodeError>;

#[derive(Debug)]
pub(crate) struct DecodeError {
    pub(crate) at: usize,
    pub(crate) message: String,
}

#[derive(Debug, Clone)]
pub(crate) struct Tag {
    pub(crate) name: String,
    pub(crate) fields: usize,
}

pub(crate) enum ListLength {
    Known(usize),
    /// The list ends at an end marker.
    Closed,
    /// The list ends at an end marker or at the end of the input.
    Open,
}

pub(crate) struct Fressian<'t> {
    text: &'t [u8],
    at: usize,
    /// The offset at which the current event starts.
    event: usize,
    /// The value cache; an entry is `None` while its value is being decoded.
    cached: Vec<Option<Packed>>,
    tags: Vec<Tag>,
}

const END: u8 = 0xfd;

impl<'t> Fressian<'t> {
    pub(crate) fn new(text: &'t [u8], at: usize) -> Fressian<'t> {
        Fressian {
            text,
            at,
            event: at,
            cached: Vec::new(),
            tags: Vec::new(),
        }
    }

    pub(crate) fn offset(&self) -> usize {
        self.at
    }

    /// Marks the start of an event, from which the size limit is measured.
    pub(crate) fn mark_event_start(&mut self) {
        self.event = self.at;
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.at >= self.text.len()
    }

    pub(crate) fn error_at<T>(&self, at: usize, message: impl Into<String>) -> Decoded<T> {
        let message = message.into();
        Err(DecodeError { at, message })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.cached.capacity() * size_of::<Option<Packed>>()
            + self.tags.capacity() * size_of::<Tag>()
    }

    fn take_bytes(&mut self, count: usize) -> Decoded<&'t [u8]> {
        let end = self.at.saturating_add(count);
        let Some(bytes) = self.text.get(self.at..end) else {
            let available = self.text.len().saturating_sub(self.at);
            let message = format!("expected {count} more bytes, found {available}");
            return self.error_at(self.at, message);
        };
        if end - self.event > EVENT_BYTES_MAX {
            let message = format!(
                "the value that starts here exceeds {} MiB",
                EVENT_BYTES_MAX >> 20
            );
            return self.error_at(self.event, message);
        }
        self.at = end;
        Ok(bytes)
    }

    fn read_byte(&mut self) -> Decoded<u8> {
        Ok(self.take_bytes(1)?[0])
    }

    /// Reads a big-endian unsigned integer of `bytes` bytes.
    fn read_unsigned(&mut self, bytes: usize) -> Decoded<u64> {
        let bytes = self.take_bytes(bytes)?.iter();
        Ok(bytes.fold(0, |all, &byte| all << 8 | u64::from(byte)))
    }

    /// Reads the rest of an integer if `code` is an integer type code.
    fn read_integer_body(&mut self, code: u8) -> Decoded<Option<i64>> {
        let (zero, bytes) = match code {
            0x00..=0x3f => return Ok(Some(i64::from(code))),
            0xff => return Ok(Some(-1)),
            0xf8 => return Ok(Some(self.read_unsigned(8)?.cast_signed())),
            0x40..=0x5f => (0x50, 1),
            0x60..=0x6f => (0x68, 2),
            0x70..=0x73 => (0x72, 3),
            0x74..=0x77 => (0x76, 4),
            0x78..=0x7b => (0x7a, 5),
            0x7c..=0x7f => (0x7e, 6),
            _ => return Ok(None),
        };
        let high = i64::from(code) - zero;
        Ok(Some(
            high << (8 * bytes) | self.read_unsigned(bytes as usize)?.cast_signed(),
        ))
    }

    pub(crate) fn read_integer(&mut self) -> Decoded<i64> {
        let start = self.at;
        let code = self.read_byte()?;
        match self.read_integer_body(code)? {
            Some(integer) => Ok(integer),
            None => self.error_at(start, format!("expected an integer, found 0x{code:02x}")),
        }
    }

    fn read_length(&mut self) -> Decoded<usize> {
        let start = self.at;
        match usize::try_from(self.read_integer()?) {
            Ok(count) => Ok(count),
            Err(_) => self.error_at(start, "negative length"),
        }
    }

    /// Reads a tag if one comes next.
    pub(crate) fn read_tag(&mut self, values: &mut Values) -> Decoded<Option<Tag>> {
        let start = self.at;
        let code = self.read_byte()?;
        let tag = self.read_tag_body(code, values, 0)?;
        if tag.is_none() {
            self.at = start;
        }
        Ok(tag)
    }

    fn read_tag_body(
        &mut self,
        code: u8,
        values: &mut Values,
        depth: usize,
    ) -> Decoded<Option<Tag>> {
        let known = |name: &str, fields| {
            let name = name.to_owned();
            Ok(Some(Tag { name, fields }))
        };
        let start = self.at;
        let number = match code {
            0xc0 => return known("map", 1),
            0xc1 => return known("set", 1),
            0xc3 => return known("uuid", 1),
            0xc4 => return known("regex", 1),
            0xc5 => return known("uri", 1),
            0xc6 => return known("bigint", 1),
            0xc7 => return known("bigdec", 2),
            0xc8 => return known("inst", 1),
            0xc9 => return known("sym", 2),
            0xca => return known("key", 2),
            0xef => {
                let name = self.read_nested_value(values, depth + 1)?;
                let Some(name) = values.view(name).as_str().map(str::to_owned) else {
                    return self.error_at(start, "expected a string as tag name");
                };
                let fields = self.read_length()?;
                self.tags.push(Tag { name, fields });
                self.tags.len() - 1
            }
            0xf0 => self.read_length()?,
            0xa0..=0xaf => usize::from(code - 0xa0),
            _ => return Ok(None),
        };
        match self.tags.get(number) {
            Some(tag) => Ok(Some(tag.clone())),
            None => self.error_at(start, format!("reference to undefined tag {number}")),
        }
    }

    /// Reads the start of a list if one comes next, and returns its length.
    pub(crate) fn read_list_start(&mut self) -> Decoded<Option<ListLength>> {
        let start = self.at;
        let code = self.read_byte()?;
        let length = self.read_list_length(code)?;
        if length.is_none() {
            self.at = start;
        }
        Ok(length)
    }

    fn read_list_length(&mut self, code: u8) -> Decoded<Option<ListLength>> {
        Ok(match code {
            0xe4..=0xeb => Some(ListLength::Known(usize::from(code - 0xe4))),
            0xec => Some(ListLength::Known(self.read_length()?)),
            0xed => Some(ListLength::Closed),
            0xee => Some(ListLength::Open),
            _ => None,
        })
    }

    /// Whether the list has another item after `done` items. Consumes the end marker.
    pub(crate) fn has_next_item(&mut self, length: &ListLength, done: usize) -> bool {
        match length {
            ListLength::Known(length) => done < *length,
            ListLength::Closed | ListLength::Open if self.text.get(self.at) == Some(&END) => {
                self.at += 1;
                false
            }
            ListLength::Closed => true,
            ListLength::Open => !self.is_at_end(),
        }
    }

    pub(crate) fn read_value(&mut self, values: &mut Values) -> Decoded<Packed> {
        self.read_nested_value(values, 0)
    }

    fn read_nested_value(&mut self, values: &mut Values, depth: usize) -> Decoded<Packed> {
        let start = self.at;
        if depth > DEPTH_MAX {
            return self.error_at(start, "value nested more than 128 deep");
        }
        let code = self.read_byte()?;
        if let Some(integer) = self.read_integer_body(code)? {
            return Ok(values.pack_integer(i128::from(integer)));
        }
        if let Some(length) = self.read_list_length(code)? {
            let items = self.read_items(&length, values, depth)?;
            return Ok(values.pack_list(&items));
        }
        if let Some(tag) = self.read_tag_body(code, values, depth)? {
            return self.read_tagged_value(&tag, values, depth);
        }
        match code {
            0xf5 | 0xf6 => Ok(Packed::bool(code == 0xf5)),
            0xf7 => Ok(Packed::NULL),
            0xf9..=0xfc => self.read_float(code, values),
            0x80..=0x9f => self.cached_value(start, usize::from(code - 0x80)),
            0xcc => {
                let number = self.read_length()?;
                self.cached_value(start, number)
            }
            0xcd => {
                let number = self.cached.len();
                self.cached.push(None);
                let value = self.read_nested_value(values, depth + 1)?;
                match self.cached.get_mut(number) {
                    Some(entry) => *entry = Some(value),
                    None => {
                        return self.error_at(start, "cache reset inside a cached value");
                    }
                }
                Ok(value)
            }
            0xda..=0xe3 => {
                let bytes = self.read_chunks(code, 0xda, "expected the next chunk of a string")?;
                Ok(values.pack_str(&decode_utf8(bytes)))
            }
            0xd0..=0xd9 => {
                let bytes = self.read_bytes(code)?;
                let items = bytes.iter().map(|&byte| Packed::int(i64::from(byte)));
                Ok(values.pack_list(&items.collect::<Vec<Packed>>()))
            }
            0xb0..=0xb5 => {
                let length = ListLength::Known(self.read_length()?);
                let items = self.read_items(&length, values, depth)?;
                Ok(values.pack_list(&items))
            }
            0xfe => {
                self.cached.clear();
                self.tags.clear();
                self.read_nested_value(values, depth + 1)
            }
            _ => self.error_at(start, format!("unknown type code 0x{code:02x}")),
        }
    }

    /// Looks up a cached value. Only scalars are allowed: cached lists that refer to each other
    /// could expand exponentially.
    fn cached_value(&self, at: usize, number: usize) -> Decoded<Packed> {
        match self.cached.get(number).copied().flatten() {
            Some(value) if value.is_scalar() => Ok(value),
            Some(_) => self.error_at(at, format!("cached value {number} is not a scalar")),
            None => self.error_at(at, format!("reference to undefined cached value {number}")),
        }
    }

    fn read_items(
        &mut self,
        length: &ListLength,
        values: &mut Values,
        depth: usize,
    ) -> Decoded<Vec<Packed>> {
        let mut items = Vec::new();
        while self.has_next_item(length, items.len()) {
            items.push(self.read_nested_value(values, depth + 1)?);
        }
        Ok(items)
    }

    fn read_float(&mut self, code: u8, values: &mut Values) -> Decoded<Packed> {
        let float = match code {
            0xf9 => f64::from(f32::from_bits(self.read_unsigned(4)? as u32)),
            0xfa => f64::from_bits(self.read_unsigned(8)?),
            _ => f64::from(code - 0xfb),
        };
        Ok(match Number::from_f64(float) {
            Some(number) => values.pack_number(&number),
            None => values.pack_str(&float.to_string()),
        })
    }

    fn read_bytes(&mut self, code: u8) -> Decoded<Vec<u8>> {
        self.read_chunks(code, 0xd0, "expected the next chunk of a byte array")
    }

    /// Reads a chunked string or byte array. Type codes `base` to `base + 7` encode the length;
    /// `base + 8` and `base + 9` start a non-final and a final chunk with an explicit length.
    fn read_chunks(&mut self, mut code: u8, base: u8, error: &str) -> Decoded<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let length = match code.wrapping_sub(base) {
                short @ 0..=7 => usize::from(short),
                8 | 9 => self.read_length()?,
                _ => return self.error_at(self.at - 1, error),
            };
            bytes.extend_from_slice(self.take_bytes(length)?);
            if code != base + 8 {
                return Ok(bytes);
            }
            code = self.read_byte()?;
        }
    }

    fn read_tagged_value(
        &mut self,
        tag: &Tag,
        values: &mut Values,
        depth: usize,
    ) -> Decoded<Packed> {
        let start = self.at;
        let name = tag.name.as_str();
        if matches!(name, "bigint" | "bigdec" | "uuid") {
            let code = self.read_byte()?;
            let bytes = self.read_bytes(code)?;
            return match name {
                "bigint" => Ok(values.pack_integer(decode_bigint(&bytes))),
                "bigdec" => {
                    let scale = self.read_integer()?;
                    Ok(values.pack_str(&format!(
                        "{}E{}M",
                        decode_bigint(&bytes),
                        -i128::from(scale)
                    )))
                }
                _ => {
                    let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
                    Ok(values.pack_str(&digits.collect::<String>()))
                }
            };
        }
        let fields = self.read_items(&ListLength::Known(tag.fields), values, depth)?;
        let word = |at: usize, values: &Values| {
            let field = fields.get(at).copied().unwrap_or(Packed::NULL);
            values.view(field).as_str().map(str::to_owned)
        };
        match (name, fields.as_slice()) {
            ("map", &[list]) if list.is_list() => {
                let items = values.items(list).to_vec();
                let names = items.iter().enumerate().map(|(at, &item)| match at % 2 {
                    0 if values.view(item).as_str().is_none() => {
                        let text = values.view(item).to_string();
                        values.pack_str(&text)
                    }
                    _ => item,
                });
                let entries: Vec<Packed> = names.collect();
                Ok(values.pack_map(&entries))
            }
            ("key" | "sym", &[_, _]) => match (word(0, values), word(1, values)) {
                (Some(space), Some(name)) => Ok(values.pack_str(&format!("{space}/{name}"))),
                (None, Some(name)) => Ok(values.pack_str(&name)),
                (_, None) => self.error_at(start, "a keyword without a name"),
            },
            ("ratio", &[over, under]) => {
                let text = format!("{}/{}", values.view(over), values.view(under));
                Ok(values.pack_str(&text))
            }
            ("char", &[code]) => {
                let code = code.as_int().and_then(|code| u32::try_from(code).ok());
                match code.and_then(char::from_u32) {
                    Some(character) => Ok(values.pack_str(&character.to_string())),
                    None => self.error_at(start, "invalid character"),
                }
            }
            ("record", &[_, fields]) => Ok(fields),
            // Jepsen encodes an empty set as null.
            ("persistent-hash-set" | "persistent-sorted-set", &[only]) if only.is_null() => {
                Ok(values.pack_list(&[]))
            }
            (BLOCK, &[number]) => {
                let name = values.pack_str(BLOCK);
                Ok(values.pack_map(&[name, number]))
            }
            (_, &[only]) => Ok(only),
            (_, all) => Ok(values.pack_list(all)),
        }
    }
}

/// The tag of a reference to another block of a Jepsen file, and the map key that holds its number.
pub(crate) const BLOCK: &str = "block-ref";

/// Decodes a big-endian two's complement integer, truncated to 128 bits.
fn decode_bigint(bytes: &[u8]) -> i128 {
    let is_negative = bytes.first().is_some_and(|&first| first >= 0x80);
    let begin = if is_negative { -1 } else { 0 };
    let bytes = bytes.iter();
    bytes.fold(begin, |all: i128, &byte| all << 8 | i128::from(byte))
}

/// Decodes UTF-8, or Java's variant, which encodes each half of a surrogate pair in three bytes.
fn decode_utf8(bytes: Vec<u8>) -> String {
    let bytes = match String::from_utf8(bytes) {
        Ok(text) => return text,
        Err(error) => error.into_bytes(),
    };
    let mut units = Vec::with_capacity(bytes.len());
    let mut rest = bytes.as_slice();
    while let Some((&first, after)) = rest.split_first() {
        let more = match first >> 4 {
            12 | 13 => 1,
            14 => 2,
            _ => 0,
        };
        let more = more.min(after.len());
        let begin = match more {
            0 => u16::from(first),
            1 => u16::from(first & 0x1f),
            _ => u16::from(first & 0x0f),
        };
        let unit = after[..more]
            .iter()
            .fold(begin, |unit, &byte| unit << 6 | u16::from(byte & 0x3f));
        units.push(unit);
        rest = &after[more..];
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn decode_to_json(bytes: &[u8]) -> Decoded<serde_json::Value> {
        let mut values = Values::default();
        let mut text = Fressian::new(bytes, 0);
        let value = text.read_value(&mut values)?;
        assert!(text.is_at_end());
        Ok(values.view(value).to_json())
    }

    #[test]
    fn values_map_to_their_closest_json_equivalent() {
        for (bytes, expected) in [
            (&[0x3f][..], json!(63)),
            (&[0xff], json!(-1)),
            (&[0x50, 0x64], json!(100)),
            (&[0x4f, 0x9c], json!(-100)),
            (&[0x69, 0x86, 0xa0], json!(100_000)),
            (&[0x72, 0xff, 0xff, 0xff], json!(16_777_215)),
            (&[0xf8, 0x80, 0, 0, 0, 0, 0, 0, 0], json!(i64::MIN)),
            (&[0xfc], json!(1.0)),
            (&[0xe6, 0xf5, 0xf7], json!([true, null])),
            (&[0xed, 0x01, 0xed, 0xfd, 0xfd], json!([1, []])),
            (&[0xca, 0xf7, 0xdc, b'o', b'k'], json!("ok")),
            (&[0xca, 0xdb, b'a', 0xdb, b'b'], json!("a/b")),
            (&[0xc0, 0xe8, 7, 1, 0xdb, b'b', 2], json!({"7": 1, "b": 2})),
            // A cached string and a cached tag, each referenced again.
            (&[0xe6, 0xcd, 0xdb, b'x', 0x80], json!(["x", "x"])),
            (&[0xe6, 0xef, 0xdb, b't', 1, 5, 0xa0, 6], json!([5, 6])),
            (&[0xc6, 0xd2, 0xff, 0x00], json!(-256)),
            (
                &[&[0xef, 0xe3, 19][..], b"persistent-hash-set", &[1, 0xf7]].concat(),
                json!([]),
            ),
            // The surrogate pair of U+1F600.
            (
                &[0xe0, 0xed, 0xa0, 0xbd, 0xed, 0xb8, 0x80],
                json!("\u{1f600}"),
            ),
        ] {
            assert_eq!(
                decode_to_json(bytes).expect("a value"),
                expected,
                "{bytes:02x?}"
            );
        }
    }

    #[test]
    fn malformed_values_are_rejected_with_their_offset() {
        let open = vec![0xe5; 1000];
        let laughs = [0xe6, 0xcd, 0xe5, 1, 0x80];
        for (bytes, at, expected) in [
            (
                &[0xe3, 0x76, 0x7f, 0xff, 0xff, 0xff][..],
                6,
                "2147483647 more bytes",
            ),
            (&[0xe3, 0xff], 1, "negative length"),
            (&[0xec, 0x76, 0x7f, 0xff, 0xff, 0xff], 6, "1 more bytes"),
            (&[0xed, 1], 2, "1 more bytes"),
            (&open, 129, "nested more than 128 deep"),
            (&laughs, 4, "is not a scalar"),
            (&[0x81], 0, "undefined cached value"),
            (&[0xcd, 0xfe, 1], 0, "cache reset"),
            (&[0xa3], 1, "tag 3"),
            (&[0xf4], 0, "unknown type code 0xf4"),
        ] {
            let error = decode_to_json(bytes).expect_err("no value");
            assert!(error.message.contains(expected), "{}", error.message);
            assert_eq!(error.at, at, "{expected}");
        }
    }
}
