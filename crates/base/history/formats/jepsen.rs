//! Jepsen's binary `test.jepsen`: the operations in its [`crate::blocks`].
//!
//! The test block refers to the history block: a list of operations, or a list of further blocks of
//! a few thousand operations each, written in sequence. A killed run leaves no `history.edn`, and
//! its last block has no length; that block is read as far as possible.

use rustc_hash::FxHashSet;

use crate::blocks::{
    BlockKind, Blocks, MAGIC, convert_decode_error, error_at_offset, read_big_endian,
};
use crate::damage::Damage;
use crate::error::{Error, EventError};
use crate::event::Kind;
use crate::format::{Format, Options, Reader};
use crate::fressian::{DecodeError, Decoded, Fressian};
use crate::history::History;
use crate::import::{Importer, ProcessLabel, RawEvent};
use crate::source::Source;
use crate::values::{Checkpoint, Packed, ValueRef};

/// The Fressian tag of an operation record.
const OP: &str = "jepsen.history.Op";

pub(super) struct Jepsen;

impl Format for Jepsen {
    fn name(&self) -> &'static str {
        "jepsen"
    }

    fn about(&self) -> &'static str {
        "Jepsen's binary test.jepsen, including that of a killed run"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        begin.starts_with(MAGIC)
    }
}

impl Reader for Jepsen {
    fn read(&self, source: &mut Source<'_>, options: &Options) -> Result<History, Error> {
        let text = source.read_to_end()?;
        let mut reader = OpReader {
            text: &text,
            importer: Importer::new(&source.field_names),
            source,
        };
        let damage = reader.read_all_ops()?;
        let importer = reader.importer;
        if let Some(damage) = damage {
            source.record_damage(damage);
        }
        let end = text.len();
        importer
            .finish(options.independent)
            .map_err(|error| error_at_offset(end, error.to_string()))
    }
}

struct OpReader<'t, 's, 'r> {
    text: &'t [u8],
    importer: Importer,
    source: &'s Source<'r>,
}

impl<'t> OpReader<'t, '_, '_> {
    /// Reads all operations of the file. Returns a description of the truncation if some are
    /// missing.
    fn read_all_ops(&mut self) -> Result<Option<Damage>, Error> {
        let blocks = Blocks::parse_index(self.text)?;
        let mut missing = 0;
        if let Some(history) = blocks.history_block()? {
            missing = self.read_block(&blocks, history)?;
        }
        let sealed = self.importer.len();
        let is_killed = self.read_unindexed_blocks(&blocks)?;
        let why = match (is_killed, missing) {
            (false, 0) => return Ok(None),
            (false, _) => format!("{missing} operations are missing"),
            (true, _) => match self.importer.len() - sealed {
                0 => "the run was killed: the history is incomplete".to_owned(),
                last => format!(
                    "the run was killed: the last {last} recorded operations are not in the index"
                ),
            },
        };
        Ok(Some(Damage::Cut(why)))
    }

    /// Reads the blocks written after the last index, and returns whether there are any. The last
    /// one may be truncated, and has neither a length nor a checksum.
    fn read_unindexed_blocks(&mut self, blocks: &Blocks<'t>) -> Result<bool, Error> {
        let mut at = blocks.end_offset()?;
        let is_any = at < self.text.len();
        while at + blocks.header_len < self.text.len() {
            if read_big_endian(self.text, at, 8)? == 0 {
                self.read_op_stream(self.text, at + blocks.header_len)?;
                break;
            }
            let block = blocks.block_at(at)?;
            if block.kind == BlockKind::Values {
                self.read_op_stream(&self.text[..block.end], block.start)?;
            }
            at = block.end;
        }
        Ok(is_any)
    }

    /// Reads the operations of a block. Returns the number of missing ones.
    fn read_block(&mut self, blocks: &Blocks<'t>, number: u32) -> Result<u64, Error> {
        let block = blocks.block_by_number(number)?;
        let text = &self.text[..block.end];
        let before = self.importer.len();
        match block.kind {
            BlockKind::Value => {
                self.read_op_list(text, block.start)?;
                Ok(0)
            }
            BlockKind::Values => {
                let stopped = self.read_op_stream(text, block.start)?;
                stopped.map_or(Ok(0), |at| Err(convert_decode_error(at)))
            }
            BlockKind::List => {
                let count = read_big_endian(text, block.start, 8)?;
                let mut at = block.start + 8;
                let mut known = FxHashSet::default();
                while at < block.end {
                    let part = read_big_endian(text, at + 8, 4)? as u32;
                    let of_part = blocks.block_by_number(part)?;
                    if !matches!(of_part.kind, BlockKind::Value | BlockKind::Values) {
                        return Err(error_at_offset(
                            at + 8,
                            format!("block {part} contains no operations"),
                        ));
                    }
                    if !known.insert(of_part.start) {
                        return Err(error_at_offset(
                            at + 8,
                            format!("block {part} is referenced twice"),
                        ));
                    }
                    self.read_block(blocks, part)?;
                    at += 12;
                }
                Ok(count.saturating_sub((self.importer.len() - before) as u64))
            }
            BlockKind::Index | BlockKind::PartOfMap => Err(error_at_offset(
                block.start,
                format!("block {number} contains no operations"),
            )),
        }
    }

    /// Reads a list of operations; `nil` is an empty list.
    fn read_op_list(&mut self, text: &[u8], start: usize) -> Result<(), Error> {
        let mut data = Fressian::new(text, start);
        let Some(length) = data.read_list_start().map_err(convert_decode_error)? else {
            let value = data
                .read_value(self.importer.values())
                .map_err(convert_decode_error)?;
            return if value.is_null() {
                Ok(())
            } else {
                Err(error_at_offset(start, "expected a list of operations"))
            };
        };
        let mut done = 0;
        while data.has_next_item(&length, done) {
            self.check_memory(&data)?;
            self.read_op(&mut data).map_err(convert_decode_error)?;
            done += 1;
        }
        Ok(())
    }

    /// Reads a stream of operations. Returns the decoding error that stopped it early, if any.
    fn read_op_stream(&mut self, text: &[u8], start: usize) -> Result<Option<DecodeError>, Error> {
        let mut data = Fressian::new(text, start);
        while !data.is_at_end() {
            self.check_memory(&data)?;
            if let Err(stopped) = self.read_op(&mut data) {
                return Ok(Some(stopped));
            }
        }
        Ok(None)
    }

    fn check_memory(&self, data: &Fressian<'_>) -> Result<(), Error> {
        let bytes = self.text.len() + data.heap_bytes();
        self.source
            .check_memory(self.importer.heap_bytes() + bytes as u64)
    }

    fn read_op(&mut self, data: &mut Fressian<'_>) -> Decoded<()> {
        data.mark_event_start();
        let start = data.offset();
        let index = self.importer.len();
        let before = self.importer.values().checkpoint();
        let Some(tag) = data.read_tag(self.importer.values())? else {
            return data.error_at(start, "expected an operation");
        };
        let parsed = match (tag.name.as_str(), tag.fields) {
            (OP, 7) => self.read_op_record(data)?,
            ("map", 1) => self.read_op_map(data)?,
            (other, _) => {
                return data.error_at(start, format!("expected an operation, found `{other}`"));
            }
        };
        let value = parsed.value.map(|value| {
            let txn = self.importer.values().pack_txn_from_list(value);
            txn.unwrap_or(value)
        });
        let pushed = self
            .build_raw_event(&parsed, value)
            .and_then(|raw| self.importer.push(&raw));
        if let Err(error) = pushed {
            return data.error_at(start, format!("operation {index}: {error}"));
        }
        // Free the temporary lists; if the value is itself in the arena, only those after it.
        let is_free = value.is_none_or(|value| value.is_txn() || value.is_scalar());
        if let Some(mark) = if is_free { Some(before) } else { parsed.after } {
            self.importer.values().discard_lists_since(mark);
        }
        Ok(())
    }

    /// Reads an operation record, which newer versions write with its fields in a fixed order.
    fn read_op_record(&mut self, data: &mut Fressian<'_>) -> Decoded<OpFields> {
        let values = self.importer.values();
        data.read_integer()?;
        let mut parsed = OpFields {
            time: Some(data.read_integer()?),
            kind: Some(data.read_value(values)?),
            process: Some(data.read_value(values)?),
            function: Some(data.read_value(values)?),
            value: Some(data.read_value(values)?),
            after: Some(values.checkpoint()),
            ..OpFields::default()
        };
        let rest = data.read_value(values)?;
        let rest = values.view(rest);
        parsed.error = rest.get("error").map(|error| error.packed());
        parsed.is_final = rest.get("final?").and_then(ValueRef::as_bool) == Some(true);
        let entries = rest.as_map().into_iter().flatten();
        parsed.fields.extend(
            entries.filter_map(|(name, value)| extra_field_if_retained(self.source, name, value)),
        );
        Ok(parsed)
    }

    fn read_op_map(&mut self, data: &mut Fressian<'_>) -> Decoded<OpFields> {
        let start = data.offset();
        let Some(length) = data.read_list_start()? else {
            return data.error_at(start, "expected the entries of a map");
        };
        let values = self.importer.values();
        let mut parsed = OpFields::default();
        let mut done = 0;
        while data.has_next_item(&length, done) {
            let key = data.read_value(values)?;
            let value = Some(data.read_value(values)?);
            match values.view(key).as_str() {
                Some("time") => parsed.time = value.and_then(Packed::as_int),
                Some("type") => parsed.kind = value,
                Some("process") => parsed.process = value,
                Some("f") => parsed.function = value,
                Some("value") => parsed.value = value,
                Some("error") => parsed.error = value,
                Some("final?") => {
                    let value = value.and_then(|value| values.view(value).as_bool());
                    parsed.is_final = value == Some(true);
                }
                Some(name) => {
                    let field = value.and_then(|value| {
                        extra_field_if_retained(self.source, name, values.view(value))
                    });
                    parsed.fields.extend(field);
                }
                None => {}
            }
            done += 2;
        }
        Ok(parsed)
    }

    fn build_raw_event(
        &mut self,
        parsed: &OpFields,
        value: Option<Packed>,
    ) -> Result<RawEvent, Box<EventError>> {
        let values = self.importer.values();
        let text = |part: Option<Packed>| {
            let part = values.view(part?);
            (!part.is_null()).then(|| {
                part.as_str()
                    .map_or_else(|| part.to_string(), str::to_owned)
            })
        };
        let number = parsed.process.and_then(Packed::as_int);
        let [kind, process, function, error] =
            [parsed.kind, parsed.process, parsed.function, parsed.error].map(text);
        let kind = kind.ok_or(EventError::MissingType)?;
        let kind = Kind::parse(&kind).ok_or(EventError::UnknownType(kind))?;
        let process = match (number.map(u64::try_from), process) {
            (Some(Ok(number)), _) => Some(ProcessLabel::Number(number)),
            (_, Some(name)) => Some(self.importer.intern_process_label(&name)),
            (_, None) => None,
        };
        let builder = self.importer.builder();
        Ok(RawEvent {
            time: parsed.time,
            process,
            kind: Some(kind),
            function: function.map(|function| builder.intern_function(&function)),
            error: error.map(|error| builder.intern_error(&error)),
            value,
            is_final: parsed.is_final,
            fields: parsed.fields.clone(),
            ..RawEvent::default()
        })
    }
}

#[derive(Default)]
struct OpFields {
    time: Option<i64>,
    kind: Option<Packed>,
    process: Option<Packed>,
    function: Option<Packed>,
    value: Option<Packed>,
    /// The checkpoint of the value arena just after the operation's value; set only for Fressian
    /// records.
    after: Option<Checkpoint>,
    error: Option<Packed>,
    is_final: bool,
    fields: Vec<(usize, serde_json::Value)>,
}

/// The index and value of an extra field; `None` if the field is not retained.
fn extra_field_if_retained(
    source: &Source<'_>,
    name: &str,
    value: ValueRef<'_>,
) -> Option<(usize, serde_json::Value)> {
    let index = source.field_names.iter().position(|kept| kept == name)?;
    Some((index, value.to_json()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::{Read, read_bytes};
    use serde_json::json;

    /// Encodes a block: length, checksum of data and header, type, and data.
    fn encode_block(header_len: usize, kind: u8, data: &[u8]) -> Vec<u8> {
        let length = ((header_len + data.len()) as u64).to_be_bytes();
        let mut rest = vec![0, kind];
        rest.resize(header_len - 12, 0);
        let mut sum = crc32fast::Hasher::new();
        for part in [data, &length, &[0; 4], &rest] {
            sum.update(part);
        }
        [&length[..], &sum.finalize().to_be_bytes(), &rest, data].concat()
    }

    fn encode_text(text: &str) -> Vec<u8> {
        [&[0xe3, text.len() as u8], text.as_bytes()].concat()
    }

    fn encode_keyword(name: &str) -> Vec<u8> {
        [&[0xca, 0xf7][..], &encode_text(name)].concat()
    }

    /// Encodes an operation in Fressian with an inline tag definition, like the first operation of
    /// a block.
    fn encode_op(index: u8, kind: &str, process: u8, f: &str, value: &[u8]) -> Vec<u8> {
        let begin = [&[0xef][..], &encode_text(OP), &[7, index, index]].concat();

        [
            begin,
            encode_keyword(kind),
            vec![process],
            encode_keyword(f),
            value.to_vec(),
            vec![0xf7],
        ]
        .concat()
    }

    /// Encodes a file with these blocks, of which the last holds the test map.
    fn encode_file(header_len: usize, blocks: &[(u8, Vec<u8>)]) -> Vec<u8> {
        let mut file = [MAGIC, &[0, 0, 0, 1], &[0; 8]].concat();
        let mut index = (blocks.len() as u32).to_be_bytes().to_vec();
        for (number, (kind, data)) in (1u32..).zip(blocks) {
            index.extend(number.to_be_bytes());
            index.extend((file.len() as u64).to_be_bytes());
            file.extend(encode_block(header_len, *kind, data));
        }
        let offset = (file.len() as u64).to_be_bytes();
        file[10..18].copy_from_slice(&offset);
        // The index is a block of its own.
        index.extend((blocks.len() as u32 + 1).to_be_bytes());
        index.extend(offset);
        file.extend(encode_block(header_len, 1, &index));
        file
    }

    fn encode_test_map(history: u8) -> Vec<u8> {
        let reference = [&[0xef][..], &encode_text("block-ref"), &[1, history]].concat();
        [&[0xc0, 0xe6][..], &encode_keyword("history"), &reference].concat()
    }

    fn encode_write_ops() -> Vec<u8> {
        [
            encode_op(0, "invoke", 3, "write", &[0xe6, 1, 2]),
            encode_op(1, "ok", 3, "write", &[0xe6, 1, 2]),
        ]
        .concat()
    }

    fn encode_sample_file(header_len: usize) -> Vec<u8> {
        let read = [
            encode_op(2, "invoke", 3, "read", &[0xf7]),
            encode_op(3, "info", 3, "read", &[0xf7]),
        ]
        .concat();
        let list = [
            &4u64.to_be_bytes()[..],
            &0u64.to_be_bytes(),
            &1u32.to_be_bytes(),
            &2u64.to_be_bytes(),
            &2u32.to_be_bytes(),
        ];
        let (list, test) = (list.concat(), encode_test_map(3));
        let blocks = [(4, encode_write_ops()), (4, read), (5, list), (2, test)];
        encode_file(header_len, &blocks)
    }

    fn read_file(file: &[u8]) -> Read {
        read_bytes(file).unwrap_or_else(|error| panic!("{error}"))
    }

    #[test]
    fn operations_are_read_from_their_blocks() {
        for header_len in [28, 14] {
            let read = read_file(&encode_sample_file(header_len));
            assert_eq!((read.format, read.history.len()), ("jepsen", 4));
            let first = read.history.event(1).to_event();
            assert_eq!((first.time, first.f.as_str()), (1, "write"));
            assert_eq!(first.process.to_string(), "3");
            assert_eq!(first.value, json!([1, 2]));
            assert!(read.warnings.is_empty());
        }
    }

    /// Before format version 1, Jepsen stored the history as one list of maps.
    #[test]
    fn operations_may_be_maps_in_one_list() {
        let map = |kind: &str, value: &[u8]| {
            let mut map = vec![0xc0, 0xed];
            for (key, value) in [
                ("type", encode_keyword(kind)),
                ("f", encode_keyword("txn")),
                ("process", vec![7]),
                ("value", value.to_vec()),
            ] {
                map.extend([encode_keyword(key), value].concat());
            }
            map.push(0xfd);
            map
        };
        let append = [&[0xe5, 0xe7][..], &encode_keyword("append"), &[5, 6]].concat();
        let list = [&[0xe6][..], &map("invoke", &append), &map("ok", &append)].concat();
        let read = read_file(&encode_file(28, &[(2, list), (2, encode_test_map(1))]));
        let op = read.history.ops().next().unwrap();
        assert_eq!(op.output().unwrap().to_json(), json!([["append", 5, 6]]));
        assert!(op.output().unwrap().as_txn().is_some());
    }

    #[test]
    fn killed_run_is_read_up_to_its_last_complete_operation() {
        let nothing = vec![0xf7];
        let mut killed = encode_file(28, &[(2, nothing), (2, encode_test_map(1))]);
        killed.extend([0; 28]);
        killed.extend(encode_write_ops());
        let torn = encode_op(2, "invoke", 3, "read", &[0xf7]);
        killed.extend(&torn[..torn.len() - 3]);
        let read = read_file(&killed);
        assert_eq!(read.history.len(), 2);
        assert_eq!(
            read.warnings,
            ["the run was killed: the last 2 recorded operations are not in the index"]
        );
    }

    #[test]
    fn corrupt_file_is_rejected_with_its_offset() {
        let file_bytes = encode_sample_file(28);
        for cut in [3, 12, 40, file_bytes.len() - 1] {
            assert!(read_bytes(&file_bytes[..cut]).is_err(), "{cut}");
        }
        for at in [10, 17, 18, 27, 47, 60, file_bytes.len() - 5] {
            let mut flipped = file_bytes.clone();
            flipped[at] ^= 0x40;
            let error = read_bytes(&flipped).expect_err("damage");
            assert!(matches!(error, Error::Binary { .. }), "{at}: {error}");
        }
        let other = encode_file(
            28,
            &[(2, encode_text("no history")), (2, encode_test_map(1))],
        );
        let error = read_bytes(&other).unwrap_err().to_string();
        assert_eq!(error, "byte 46: expected a list of operations");
    }
}
