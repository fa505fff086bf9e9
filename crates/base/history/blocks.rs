//! Reads the blocks of Jepsen's binary files, located through an index block.
//!
//! ```text
//! "JEPSEN" | version, 4 bytes | offset of the index, 8 | block | block | ...
//! block:     length, 8 | checksum, 4 | type, 2 | padding, 14 | data
//! ```
//!
//! All integers are big-endian. The index identifies the block that holds the test, a map that
//! refers to other blocks by number.
//!
//! The format's specification has no padding between type and data. Both layouts are read; the
//! checksum of the index determines which one a file uses.

use rustc_hash::FxHashMap;

use crate::error::Error;
use crate::fressian::{BLOCK, DecodeError, Fressian};
use crate::values::Values;

pub(crate) const MAGIC: &[u8] = b"JEPSEN";

const FIRST_BLOCK: usize = 18;

/// The possible lengths of a block header: in Jepsen's implementation, and in its specification.
const HEADER_LENS: [usize; 2] = [28, 14];

pub(crate) fn error_at_offset(at: usize, message: impl Into<String>) -> Error {
    Error::Binary {
        at: at as u64,
        message: message.into(),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BlockKind {
    Index,
    Value,
    /// A partial map, and a reference to the block with the rest.
    PartOfMap,
    /// A stream of values.
    Values,
    /// A list that is split across other blocks, which it refers to by number.
    List,
}

/// The kind of a block, and the byte range of its data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block {
    pub(crate) kind: BlockKind,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

pub(crate) struct Blocks<'t> {
    text: &'t [u8],
    /// The length of a block header in this file.
    pub(crate) header_len: usize,
    /// The number of the block that holds the test map.
    root: u32,
    offsets: FxHashMap<u32, usize>,
}

impl<'t> Blocks<'t> {
    pub(crate) fn parse_index(text: &'t [u8]) -> Result<Blocks<'t>, Error> {
        let version = read_big_endian(text, 6, 4)?;
        if version > 1 {
            return Err(error_at_offset(
                6,
                format!("expected format version 0 or 1, found {version}"),
            ));
        }
        let index = read_offset(text, 10)?;
        if index == 0 {
            return Err(error_at_offset(
                10,
                "the file has no block index: the run was killed before it started",
            ));
        }
        let found = HEADER_LENS
            .iter()
            .map(|&header_len| (header_len, parse_block(text, index, header_len)));
        let mut found: Vec<_> = found.collect();
        let is_good = |(_, block): &(usize, Result<Block, Error>)| block.is_ok();
        let at = found.iter().position(is_good).unwrap_or(0);
        let (header_len, index) = found.swap_remove(at);
        let index = index?;
        if index.kind != BlockKind::Index {
            return Err(error_at_offset(
                index.start - header_len,
                "expected the block index",
            ));
        }
        let root = read_big_endian(text, index.start, 4)? as u32;
        let mut offsets = FxHashMap::default();
        let mut at = index.start + 4;
        while at < index.end {
            offsets.insert(
                read_big_endian(text, at, 4)? as u32,
                read_offset(text, at + 4)?,
            );
            at += 12;
        }
        Ok(Blocks {
            text,
            header_len,
            root,
            offsets,
        })
    }

    pub(crate) fn block_by_number(&self, number: u32) -> Result<Block, Error> {
        match self.offsets.get(&number) {
            Some(&offset) => self.block_at(offset),
            None => Err(error_at_offset(
                FIRST_BLOCK,
                format!("block {number} is not in the index"),
            )),
        }
    }

    pub(crate) fn block_at(&self, offset: usize) -> Result<Block, Error> {
        parse_block(self.text, offset, self.header_len)
    }

    /// The number of the history block, if the test refers to one.
    pub(crate) fn history_block(&self) -> Result<Option<u32>, Error> {
        let root = self.block_by_number(self.root)?;
        let start = match root.kind {
            BlockKind::PartOfMap => root.start + 4,
            _ => root.start,
        };
        let mut values = Values::default();
        let test = Fressian::new(&self.text[..root.end], start).read_value(&mut values);
        let test = values.view(test.map_err(convert_decode_error)?);
        let history = test.get("history").and_then(|history| history.get(BLOCK));
        let number = history.and_then(|number| number.as_u64());
        Ok(number.and_then(|number| u32::try_from(number).ok()))
    }

    /// The end offset of the last indexed block.
    pub(crate) fn end_offset(&self) -> Result<usize, Error> {
        let mut end = FIRST_BLOCK;
        for &offset in self.offsets.values() {
            end = end.max(block_end(self.text, offset)?);
        }
        Ok(end)
    }
}

pub(crate) fn convert_decode_error(error: DecodeError) -> Error {
    error_at_offset(error.at, error.message)
}

/// Reads a big-endian integer of `bytes` bytes at offset `at`.
pub(crate) fn read_big_endian(text: &[u8], at: usize, bytes: usize) -> Result<u64, Error> {
    let bytes = text.get(at..at.saturating_add(bytes));
    let short = || error_at_offset(text.len(), format!("the file ends before byte {at}"));
    let bytes = bytes.ok_or_else(short)?.iter();
    Ok(bytes.fold(0, |all, &byte| all << 8 | u64::from(byte)))
}

/// Reads the file offset stored at `at`, and checks that it is in bounds.
fn read_offset(text: &[u8], at: usize) -> Result<usize, Error> {
    let offset = read_big_endian(text, at, 8)?;
    match usize::try_from(offset) {
        Ok(offset) if offset <= text.len() => Ok(offset),
        _ => Err(error_at_offset(
            at,
            format!(
                "offset {offset} is beyond the end of the file ({} bytes)",
                text.len()
            ),
        )),
    }
}

fn block_end(text: &[u8], at: usize) -> Result<usize, Error> {
    let length = read_big_endian(text, at, 8)?;
    let end = usize::try_from(length)
        .ok()
        .and_then(|length| at.checked_add(length));
    match end {
        Some(end) if end <= text.len() => Ok(end),
        _ => Err(error_at_offset(
            at,
            format!(
                "truncated block: expected {length} bytes, found {}",
                text.len() - at
            ),
        )),
    }
}

/// Parses the block that starts at `at`, and verifies its checksum.
fn parse_block(text: &[u8], at: usize, header_len: usize) -> Result<Block, Error> {
    let end = block_end(text, at)?;
    let start = at + header_len;
    if end < start {
        return Err(error_at_offset(
            at,
            format!("a block of {} bytes is shorter than its header", end - at),
        ));
    }
    let mut sum = crc32fast::Hasher::new();
    sum.update(&text[start..end]);
    sum.update(&text[at..at + 8]);
    sum.update(&[0; 4]);
    sum.update(&text[at + 12..start]);
    let written = read_big_endian(text, at + 8, 4)?;
    if u64::from(sum.finalize()) != written {
        return Err(error_at_offset(at, "block checksum mismatch"));
    }
    let kind = match read_big_endian(text, at + 12, 2)? {
        1 => BlockKind::Index,
        2 => BlockKind::Value,
        3 => BlockKind::PartOfMap,
        4 => BlockKind::Values,
        5 => BlockKind::List,
        other => {
            return Err(error_at_offset(
                at + 12,
                format!("unknown block type {other}; expected 1 to 5"),
            ));
        }
    };
    Ok(Block { kind, start, end })
}
