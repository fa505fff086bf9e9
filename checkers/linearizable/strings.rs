//! Checks appendable strings by decomposing the values read.
//!
//! If no written string is a prefix of another, each get reveals which strings were appended to
//! which put, and in what order. A put and its appends form a block of [`super::order`]. Appends of
//! equal strings are matched in order; if that yields no linearization, another matching still may.

use std::ops::Range;

use history::ValueRef;
use history::symbols::Strings;
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;

use super::order::{self, Clash, FIRST, StagedOp, known_order};
use crate::model::{Core, ExplainFn, NEVER, Shortcut, Timed};
use crate::ranks::to_u32;

/// A value that was put or returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Datum {
    /// The string with this number.
    Text(u32),
    /// Anything else.
    Other(u32),
}

impl Datum {
    pub(crate) fn of(value: ValueRef<'_>, numbers: &mut Numbers) -> Option<Datum> {
        match value.packed().as_string() {
            Some(text) => Some(Datum::Text(text)),
            None if value.is_null() => None,
            None => Some(Datum::Other(numbers.of(value))),
        }
    }
}

/// What is done with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum KvOp {
    /// It has this value.
    Get(Option<Datum>),
    /// It gets this value.
    Put(Datum),
    /// The string with this number comes to the end of its value.
    Append(u32),
    /// If it has the first value it gets the second.
    Cas(Option<Datum>, Datum),
    /// It has no value any more.
    Delete,
}

/// If there are more appends of equal strings, nothing is said.
const EQUAL_MAX: usize = 100;

/// Decides a key without cas and delete; says nothing of another, or if two puts are of one value.
/// `strings` are what the numbers in operations stand for.
pub(super) fn decide(ops: &[Timed<KvOp>], strings: &Strings) -> Shortcut {
    // Strings are all over the memory, and waiting for each of them takes longer than all the rest.
    let places: Vec<Range<usize>> = ops
        .iter()
        .map(|timed| said(timed.op).map_or(0..0, |text| strings.place(text)))
        .collect();
    let texts: Vec<Text<'_>> = places
        .into_iter()
        .map(|place| Text::new(strings.at(place)))
        .collect();
    match WriteIndex::of(ops, &texts) {
        Some(written) => Blocks::new(ops, &texts, written).decide(),
        None => Shortcut::None,
    }
}

/// The string of which an operation speaks.
fn said(op: KvOp) -> Option<u32> {
    match op {
        KvOp::Get(Some(Datum::Text(text))) | KvOp::Put(Datum::Text(text)) | KvOp::Append(text) => {
            Some(text)
        }
        KvOp::Get(_) | KvOp::Put(Datum::Other(_)) | KvOp::Cas(..) | KvOp::Delete => None,
    }
}

/// A string, and its first bytes, which mostly tell strings apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Text<'o> {
    start: u64,
    text: &'o str,
}

impl<'o> Text<'o> {
    #[inline]
    fn new(text: &'o str) -> Text<'o> {
        let start = match text.as_bytes().first_chunk() {
            Some(bytes) => u64::from_be_bytes(*bytes),
            None => {
                let mut bytes = [0; 8];
                bytes[..text.len()].copy_from_slice(text.as_bytes());
                u64::from_be_bytes(bytes)
            }
        };
        Text { start, text }
    }
}

/// A string that was put or appended, and the index of the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StringWrite<'o> {
    text: Text<'o>,
    is_append: bool,
    place: usize,
}

/// All puts and appends, if each put is distinct and no string is a prefix of another.
struct WriteIndex<'o> {
    /// Sorted; of equal strings the one that was put comes first.
    texts: Vec<StringWrite<'o>>,
    others: FxHashMap<u32, usize>,
    /// The first return of a put.
    first_put: u32,
}

impl<'o> WriteIndex<'o> {
    fn of(ops: &[Timed<KvOp>], texts: &[Text<'o>]) -> Option<WriteIndex<'o>> {
        let mut written = WriteIndex {
            texts: Vec::new(),
            others: FxHashMap::default(),
            first_put: NEVER,
        };
        let mut appends = false;
        for (place, timed) in ops.iter().enumerate() {
            let is_append = match timed.op {
                KvOp::Get(_) => continue,
                KvOp::Put(Datum::Text(_)) => false,
                KvOp::Append(_) => true,
                KvOp::Put(Datum::Other(value)) => {
                    if written.others.insert(value, place).is_some() {
                        return None;
                    }
                    continue;
                }
                KvOp::Cas(..) | KvOp::Delete => return None,
            };
            appends |= is_append;
            if !is_append {
                written.first_put = written.first_put.min(timed.ret);
            }
            written.texts.push(StringWrite {
                text: texts[place],
                is_append,
                place,
            });
        }
        written.texts.sort_unstable();
        if appends && !written.others.is_empty() {
            return None;
        }
        // Strings that begin with the same one stand together behind it.
        let clashes = |pair: &[StringWrite<'_>]| match pair[0].text == pair[1].text {
            true => !pair[1].is_append,
            false => pair[1].text.text.starts_with(pair[0].text.text),
        };
        let is_empty = written
            .texts
            .first()
            .is_some_and(|first| first.text.text.is_empty());
        (!is_empty && !written.texts.windows(2).any(clashes)).then_some(written)
    }

    /// Where the strings stand with which this one begins.
    fn first(&self, text: Text<'_>) -> Option<usize> {
        let is_before = |written: &StringWrite<'_>| written.text <= text;
        let last = self.texts.partition_point(is_before).checked_sub(1)?;
        let found = self.texts[last].text;
        let is_same = |written: &&StringWrite<'_>| written.text == found;
        let same = self.texts[..last].iter().rev().take_while(is_same).count();
        text.text.starts_with(found.text).then_some(last - same)
    }

    /// The put of the string that stands there.
    fn put(&self, at: usize) -> Option<StringWrite<'o>> {
        Some(self.texts[at]).filter(|text| !text.is_append)
    }

    /// The appends of the string that stands there.
    fn appends(&self, at: usize) -> &[StringWrite<'o>] {
        let text = self.texts[at].text;
        let end = self.texts[at..]
            .iter()
            .take_while(|other| other.text == text);
        let end = at + end.count();
        &self.texts[at + usize::from(self.put(at).is_some())..end]
    }
}

/// What was there at first or was put, and what was appended to it.
struct Block<'o> {
    /// The longest value that was read.
    text: &'o str,
    reader: usize,
    /// The lengths of the values between appends.
    lengths: Vec<usize>,
}

/// Where a string is seen of which there is more than one append.
struct Shared {
    /// Where the string stands.
    text: usize,
    block: u32,
    stage: u32,
}

struct Blocks<'o> {
    ops: &'o [Timed<KvOp>],
    texts: &'o [Text<'o>],
    written: WriteIndex<'o>,
    /// Those of which something was seen.
    blocks: Vec<Block<'o>>,
    /// Where they are, by place of the put, plus one; the first for what was there at first.
    block_at: Vec<Option<u32>>,
    /// The block and stage of each append that was seen, by its place among the operations.
    appended: Vec<Option<(u32, u32)>>,
    shared: Vec<Shared>,
    placed: Vec<StagedOp>,
    /// Where the strings stand with which the last value began that was read.
    begun: Option<usize>,
    /// Whether something else might have been chosen for what was seen.
    chosen: bool,
}

impl<'o> Blocks<'o> {
    fn new(ops: &'o [Timed<KvOp>], texts: &'o [Text<'o>], written: WriteIndex<'o>) -> Blocks<'o> {
        Blocks {
            ops,
            texts,
            written,
            blocks: Vec::new(),
            block_at: vec![None; ops.len() + 1],
            appended: vec![None; ops.len()],
            shared: Vec::new(),
            placed: Vec::with_capacity(ops.len()),
            begun: None,
            chosen: false,
        }
    }

    fn decide(mut self) -> Shortcut {
        for place in 0..self.ops.len() {
            let read = match self.ops[place].op {
                KvOp::Get(Some(Datum::Other(value))) => self.read_other(place, value),
                KvOp::Get(_) => self.read(place),
                _ => Ok(()),
            };
            match read {
                Err(_) if self.chosen => return Shortcut::None,
                Err(core) => return Shortcut::NotLinearizable(core),
                Ok(()) => {}
            }
        }
        if !self.choose() {
            return Shortcut::None;
        }
        for place in 0..self.ops.len() {
            let (block, stage) = match &self.ops[place].op {
                KvOp::Put(_) => (to_u32(place) + 1, 0),
                // One that nobody saw may be the last that was appended to anything.
                KvOp::Append(_) => self.appended[place].unwrap_or((to_u32(place) + 1, 0)),
                KvOp::Get(_) | KvOp::Cas(..) | KvOp::Delete => continue,
            };
            if self.block(block).is_some() || self.ops[place].ret != NEVER {
                self.place(place, block, stage);
            }
        }
        match order::clash(&mut self.placed) {
            None => Shortcut::Linearizable,
            Some(_) if self.chosen => Shortcut::None,
            Some(clash) => known_order(clash, self.who_saw(clash)),
        }
    }

    /// Chooses which of equal appends is seen where: the first to be called is seen in the first
    /// read to return, unless it was over before something was read that it must follow. Says
    /// whether there were as many of them as were seen.
    fn choose(&mut self) -> bool {
        if self.shared.is_empty() {
            return true;
        }
        self.chosen = true;
        // Of each stage, until when it had happened, and since when at the earliest.
        let mut windows: FxHashMap<u32, Vec<[u32; 2]>> = FxHashMap::default();
        for shared in &self.shared {
            windows.entry(shared.block).or_insert_with(|| {
                let lengths = self
                    .block(shared.block)
                    .map_or(0, |block| block.lengths.len());
                let stages = 2 * lengths;
                let put = shared.block.checked_sub(1);
                let put = put.map_or(0, |put| self.ops[put as usize].call);
                vec![[put, NEVER]; stages]
            });
        }
        for read in &self.placed {
            if let Some(windows) = windows.get_mut(&read.block) {
                let [after, before] = &mut windows[read.stage as usize];
                *after = read.call.max(*after);
                *before = read.ret.min(*before);
            }
        }
        for windows in windows.values_mut() {
            for stage in 1..windows.len() {
                windows[stage][0] = windows[stage][0].max(windows[stage - 1][0]);
            }
            for stage in (1..windows.len()).rev() {
                windows[stage - 1][1] = windows[stage - 1][1].min(windows[stage][1]);
            }
        }
        let mut shared = std::mem::take(&mut self.shared);
        let window = |shared: &Shared| windows[&shared.block][shared.stage as usize];
        shared.sort_by_key(|shared| (shared.text, window(shared)[1], shared.stage));
        for seen in shared.chunk_by(|a, b| a.text == b.text) {
            let appends = self.written.appends(seen[0].text).iter();
            let mut appends: Vec<usize> = appends.map(|append| append.place).collect();
            if appends.len() > EQUAL_MAX {
                return false;
            }
            for shared in seen {
                let [after, before] = window(shared);
                let fits = |&append: &usize| {
                    let Timed { call, ret, .. } = self.ops[append];
                    call < before && after < ret
                };
                let Some(at) = appends.iter().position(fits) else {
                    return false;
                };
                let append = appends.remove(at);
                self.appended[append] = Some((shared.block, shared.stage));
            }
        }
        true
    }

    /// Those that saw what was appended to what.
    fn who_saw(&self, clash: Clash) -> Vec<usize> {
        let ops = match clash {
            Clash::Stages(later, earlier) => vec![later, earlier],
            Clash::Blocks([around, within]) => [around.0, Some(around.1), within.0, Some(within.1)]
                .into_iter()
                .flatten()
                .collect(),
        };
        let appends = |op: &StagedOp| matches!(self.ops[op.place as usize].op, KvOp::Append(_));
        let reader = |op: StagedOp| self.block(op.block).map(|block| block.reader);
        ops.into_iter().filter(appends).filter_map(reader).collect()
    }

    fn place(&mut self, place: usize, block: u32, stage: u32) {
        self.placed.push(StagedOp {
            block,
            stage,
            call: self.ops[place].call,
            ret: self.ops[place].ret,
            place: to_u32(place),
        });
    }

    fn block(&self, number: u32) -> Option<&Block<'o>> {
        let at = self.block_at[number as usize]?;
        self.blocks.get(at as usize)
    }

    /// Where the block of this number is, which is a new one if nothing was seen of it yet.
    fn block_or(&mut self, number: u32, new: impl FnOnce() -> Block<'o>) -> usize {
        let next = to_u32(self.blocks.len());
        let at = *self.block_at[number as usize].get_or_insert(next);
        if at == next {
            self.blocks.push(new());
        }
        at as usize
    }

    /// Finds out what was appended to what to make a value that was read.
    fn read(&mut self, place: usize) -> Result<(), Core> {
        let text = self.texts[place].text;
        // Mostly the same value is still there, and more was appended.
        let is_same = self
            .begun
            .is_some_and(|at| text.starts_with(self.written.texts[at].text.text));
        if !is_same {
            self.begun = self.written.first(self.texts[place]);
        }
        let first = self.begun;
        let put = first.and_then(|first| self.written.put(first));
        if let (Some(first), Some(_)) = (first, put)
            && self.ops[place].call < self.written.first_put
        {
            // It may have been appended to nothing.
            self.chosen |= !self.written.appends(first).is_empty();
        }
        let number = put.map_or(FIRST, |put| to_u32(put.place) + 1);
        let begun = put.map_or("", |put| put.text.text);
        let new = || Block {
            text: begun,
            reader: place,
            lengths: vec![begun.len()],
        };
        let at = self.block_or(number, new);
        let block = &self.blocks[at];
        if !block.text.starts_with(text) {
            if !text.starts_with(block.text) {
                return Err(core(vec![block.reader, place], |told| {
                    format!(
                        "{} and {} diverge: neither result is a prefix of the other",
                        told[0], told[1]
                    )
                }));
            }
            self.extend(place, number, at)?;
        }
        let lengths = &self.blocks[at].lengths;
        let appends = lengths.binary_search(&text.len()).map_err(|_| {
            core(vec![place], |told| {
                format!(
                    "{} observed a string that no sequence of puts and appends produces",
                    told[0]
                )
            })
        })?;
        self.place(place, number, 2 * to_u32(appends) + 1);
        Ok(())
    }

    /// Takes note of what was appended to the longest value of a block so far to make a longer one.
    fn extend(&mut self, place: usize, number: u32, block_at: usize) -> Result<(), Core> {
        let text = self.texts[place].text;
        let block = &mut self.blocks[block_at];
        let mut at = block.text.len();
        while at < text.len() {
            let next = self.written.first(Text::new(&text[at..]));
            let appends = next.map_or(&[][..], |next| self.written.appends(next));
            let (Some(next), Some(append)) = (next, appends.first()) else {
                return Err(core(vec![place], |told| {
                    format!(
                        "{} observed a string that no sequence of puts and appends produces",
                        told[0]
                    )
                }));
            };
            at += append.text.text.len();
            let stage = 2 * to_u32(block.lengths.len());
            block.lengths.push(at);
            if appends.len() > 1 {
                self.shared.push(Shared {
                    text: next,
                    block: number,
                    stage,
                });
                continue;
            }
            let other = self.appended[append.place].replace((number, stage));
            if let Some((other, _)) = other {
                let mut places = vec![append.place, place];
                places.extend(self.block(other).map(|block| block.reader));
                return Err(core(places, |told| {
                    format!(
                        "{} appears at two different positions, in {}",
                        told[0],
                        told[1..].join(" and ")
                    )
                }));
            }
        }
        block.text = text;
        block.reader = place;
        Ok(())
    }

    fn read_other(&mut self, place: usize, value: u32) -> Result<(), Core> {
        let Some(&put) = self.written.others.get(&value) else {
            return Err(core(vec![place], |told| {
                format!("{} observed a value that was never written", told[0])
            }));
        };
        let new = || Block {
            text: "",
            reader: place,
            lengths: Vec::new(),
        };
        self.block_or(to_u32(put) + 1, new);
        self.place(place, to_u32(put) + 1, 1);
        Ok(())
    }
}

fn core(places: Vec<usize>, why: ExplainFn) -> Core {
    Core { places, why }
}
