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

/// Where the first block may begin.
const FIRST: usize = 18;

/// The lengths that the head of a block may have: as Jepsen writes it, and as it is described.
const HEADS: [usize; 2] = [28, 14];

/// An error at a byte.
pub(crate) fn binary(at: usize, message: impl Into<String>) -> Error {
    Error::Binary {
        at: at as u64,
        message: message.into(),
    }
}

/// The type of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BlockKind {
    Index,
    /// One value.
    Value,
    /// A part of a map, and where the rest of it is.
    PartOfMap,
    /// Values, one after the other.
    Values,
    /// The numbers of blocks that hold a list together.
    List,
}

/// Where the data of a block are.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block {
    pub(crate) is: BlockKind,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

/// The blocks of a file.
pub(crate) struct Blocks<'t> {
    text: &'t [u8],
    /// How long the head of a block is.
    pub(crate) head: usize,
    /// The number of the block with the test.
    root: u32,
    places: FxHashMap<u32, usize>,
}

impl<'t> Blocks<'t> {
    /// Reads the index.
    pub(crate) fn of(text: &'t [u8]) -> Result<Blocks<'t>, Error> {
        let version = integer(text, 6, 4)?;
        if version > 1 {
            return Err(binary(
                6,
                format!("expected format version 0 or 1, found {version}"),
            ));
        }
        let index = place(text, 10)?;
        if index == 0 {
            return Err(binary(
                10,
                "the file has no block index: the run was killed before it started",
            ));
        }
        let found = HEADS.iter().map(|&head| (head, block(text, index, head)));
        let mut found: Vec<_> = found.collect();
        let is_good = |(_, block): &(usize, Result<Block, Error>)| block.is_ok();
        let at = found.iter().position(is_good).unwrap_or(0);
        let (head, index) = found.swap_remove(at);
        let index = index?;
        if index.is != BlockKind::Index {
            return Err(binary(index.start - head, "expected the block index"));
        }
        let root = integer(text, index.start, 4)? as u32;
        let mut places = FxHashMap::default();
        let mut at = index.start + 4;
        while at < index.end {
            places.insert(integer(text, at, 4)? as u32, place(text, at + 4)?);
            at += 12;
        }
        Ok(Blocks {
            text,
            head,
            root,
            places,
        })
    }

    /// The block with this number.
    pub(crate) fn get(&self, number: u32) -> Result<Block, Error> {
        match self.places.get(&number) {
            Some(&place) => self.at(place),
            None => Err(binary(FIRST, format!("block {number} is not in the index"))),
        }
    }

    /// The block that begins here.
    pub(crate) fn at(&self, place: usize) -> Result<Block, Error> {
        block(self.text, place, self.head)
    }

    /// The block with the history, if the test names one.
    pub(crate) fn history(&self) -> Result<Option<u32>, Error> {
        let root = self.get(self.root)?;
        let start = match root.is {
            BlockKind::PartOfMap => root.start + 4,
            _ => root.start,
        };
        let mut values = Values::default();
        let test = Fressian::new(&self.text[..root.end], start).value(&mut values);
        let test = values.view(test.map_err(wrong)?);
        let history = test.get("history").and_then(|history| history.get(BLOCK));
        let number = history.and_then(|number| number.as_u64());
        Ok(number.and_then(|number| u32::try_from(number).ok()))
    }

    /// The end of the last block that is in the index.
    pub(crate) fn end(&self) -> Result<usize, Error> {
        let mut end = FIRST;
        for &place in self.places.values() {
            end = end.max(length(self.text, place)?);
        }
        Ok(end)
    }
}

/// What is wrong with a value of a block.
pub(crate) fn wrong(wrong: DecodeError) -> Error {
    binary(wrong.at, wrong.message)
}

/// An integer of so many bytes.
pub(crate) fn integer(text: &[u8], at: usize, bytes: usize) -> Result<u64, Error> {
    match text.get(at..at.saturating_add(bytes)) {
        Some(bytes) => Ok(bytes
            .iter()
            .fold(0, |all, &byte| all << 8 | u64::from(byte))),
        None => Err(binary(
            text.len(),
            format!("the file ends before byte {at}"),
        )),
    }
}

/// The place of something in the file, as an integer says it.
fn place(text: &[u8], at: usize) -> Result<usize, Error> {
    let place = integer(text, at, 8)?;
    match usize::try_from(place) {
        Ok(place) if place <= text.len() => Ok(place),
        _ => Err(binary(
            at,
            format!(
                "offset {place} is beyond the end of the file ({} bytes)",
                text.len()
            ),
        )),
    }
}

/// Where a block ends that begins here.
fn length(text: &[u8], at: usize) -> Result<usize, Error> {
    let length = integer(text, at, 8)?;
    let end = usize::try_from(length)
        .ok()
        .and_then(|length| at.checked_add(length));
    match end {
        Some(end) if end <= text.len() => Ok(end),
        _ => Err(binary(
            at,
            format!(
                "truncated block: expected {length} bytes, found {}",
                text.len() - at
            ),
        )),
    }
}

/// The block that begins here, if its checksum is right.
fn block(text: &[u8], at: usize, head: usize) -> Result<Block, Error> {
    let end = length(text, at)?;
    let start = at + head;
    if end < start {
        return Err(binary(
            at,
            format!("a block of {} bytes is shorter than its header", end - at),
        ));
    }
    let mut sum = crc32fast::Hasher::new();
    sum.update(&text[start..end]);
    sum.update(&text[at..at + 8]);
    sum.update(&[0; 4]);
    sum.update(&text[at + 12..start]);
    let written = integer(text, at + 8, 4)?;
    if u64::from(sum.finalize()) != written {
        return Err(binary(at, "block checksum mismatch"));
    }
    let is = match integer(text, at + 12, 2)? {
        1 => BlockKind::Index,
        2 => BlockKind::Value,
        3 => BlockKind::PartOfMap,
        4 => BlockKind::Values,
        5 => BlockKind::List,
        other => {
            return Err(binary(
                at + 12,
                format!("unknown block type {other}; expected 1 to 5"),
            ));
        }
    };
    Ok(Block { is, start, end })
}
