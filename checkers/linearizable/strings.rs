//! Checks `put`, `append` and `get` on strings by splitting each value read into the strings that
//! were written.
//!
//! If no written string is a prefix of another, each get reveals which strings were appended to
//! which put, and in what order. A put and its appends form a block of [`super::order`]. Appends of
//! equal strings are matched in order; if that yields no linearization, another matching still may.

use std::ops::Range;

use history::ValueRef;
use history::symbols::Strings;
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;

use super::order::{self, Conflict, FIRST, StagedOp, explain_order_conflict};
use crate::model::{Core, ExplainFn, NEVER, Shortcut, Timed};
use crate::ranks::to_u32;

/// A value that was put or returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum InternedValue {
    /// An interned string.
    Text(u32),
    /// An interned non-string value.
    Other(u32),
}

impl InternedValue {
    pub(crate) fn of(value: ValueRef<'_>, numbers: &mut Numbers) -> Option<InternedValue> {
        match value.packed().as_string() {
            Some(text) => Some(InternedValue::Text(text)),
            None if value.is_null() => None,
            None => Some(InternedValue::Other(numbers.of(value))),
        }
    }
}

/// An operation on a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum KvOp {
    /// A get that returned this value.
    Get(Option<InternedValue>),
    /// Sets this value.
    Put(InternedValue),
    /// Appends this interned string to the value.
    Append(u32),
    /// Replaces the first value with the second.
    Cas(Option<InternedValue>, InternedValue),
    /// Removes the value.
    Delete,
}

/// With more appends of one string than this, the fast path is inconclusive.
const EQUAL_MAX: usize = 100;

/// Checks one key. Inconclusive if it has a cas, a delete, or two puts of one value. `strings`
/// resolves the interned strings in `ops`.
pub(super) fn check_string_key(ops: &[Timed<KvOp>], strings: &Strings) -> Shortcut {
    // Resolve all strings in a batch: they are scattered in memory, and cache misses would dominate
    // the run time.
    let indices: Vec<Range<usize>> = ops
        .iter()
        .map(|timed| accessed_string(timed.op).map_or(0..0, |text| strings.place(text)))
        .collect();
    let texts: Vec<ComparableStr<'_>> = indices
        .into_iter()
        .map(|index| ComparableStr::new(strings.at(index)))
        .collect();
    match WriteIndex::of(ops, &texts) {
        Some(written) => StringKeyChecker::new(ops, &texts, written).check_linearizability(),
        None => Shortcut::None,
    }
}

/// The interned string that an operation reads or writes.
fn accessed_string(op: KvOp) -> Option<u32> {
    match op {
        KvOp::Get(Some(InternedValue::Text(text)))
        | KvOp::Put(InternedValue::Text(text))
        | KvOp::Append(text) => Some(text),
        KvOp::Get(_) | KvOp::Put(InternedValue::Other(_)) | KvOp::Cas(..) | KvOp::Delete => None,
    }
}

/// A string with its first eight bytes inline, which decide most comparisons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ComparableStr<'o> {
    start: u64,
    text: &'o str,
}

impl<'o> ComparableStr<'o> {
    #[inline]
    fn new(text: &'o str) -> ComparableStr<'o> {
        let start = match text.as_bytes().first_chunk() {
            Some(bytes) => u64::from_be_bytes(*bytes),
            None => {
                let mut bytes = [0; 8];
                bytes[..text.len()].copy_from_slice(text.as_bytes());
                u64::from_be_bytes(bytes)
            }
        };
        ComparableStr { start, text }
    }
}

/// A string that was put or appended, and the index of the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StringWrite<'o> {
    text: ComparableStr<'o>,
    is_append: bool,
    index: usize,
}

/// An index of all puts and appends. It exists only if the puts are distinct and no written string
/// is a prefix of another.
struct WriteIndex<'o> {
    /// Sorted by string; a put precedes appends of an equal string.
    texts: Vec<StringWrite<'o>>,
    others: FxHashMap<u32, usize>,
    /// The earliest completion of a put.
    first_put: u32,
}

impl<'o> WriteIndex<'o> {
    fn of(ops: &[Timed<KvOp>], texts: &[ComparableStr<'o>]) -> Option<WriteIndex<'o>> {
        let mut written = WriteIndex {
            texts: Vec::new(),
            others: FxHashMap::default(),
            first_put: NEVER,
        };
        let mut appends = false;
        for (index, timed) in ops.iter().enumerate() {
            let is_append = match timed.op {
                KvOp::Get(_) => continue,
                KvOp::Put(InternedValue::Text(_)) => false,
                KvOp::Append(_) => true,
                KvOp::Put(InternedValue::Other(value)) => {
                    if written.others.insert(value, index).is_some() {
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
                text: texts[index],
                is_append,
                index,
            });
        }
        written.texts.sort_unstable();
        if appends && !written.others.is_empty() {
            return None;
        }
        // In sorted order, a string is directly followed by the strings that it is a prefix of.
        let clashes = |pair: &[StringWrite<'_>]| {
            if pair[0].text == pair[1].text {
                !pair[1].is_append
            } else {
                pair[1].text.text.starts_with(pair[0].text.text)
            }
        };
        let is_empty = written
            .texts
            .first()
            .is_some_and(|first| first.text.text.is_empty());
        (!is_empty && !written.texts.windows(2).any(clashes)).then_some(written)
    }

    /// The position of the first write whose string is a prefix of `text`.
    fn find_prefix_write(&self, text: ComparableStr<'_>) -> Option<usize> {
        let is_before = |written: &StringWrite<'_>| written.text <= text;
        let last = self.texts.partition_point(is_before).checked_sub(1)?;
        let found = self.texts[last].text;
        let is_same = |written: &&StringWrite<'_>| written.text == found;
        let same = self.texts[..last].iter().rev().take_while(is_same).count();
        text.text.starts_with(found.text).then_some(last - same)
    }

    /// The write at position `at`, if it is a put.
    fn put_at_position(&self, at: usize) -> Option<StringWrite<'o>> {
        Some(self.texts[at]).filter(|text| !text.is_append)
    }

    /// The appends of the string at position `at`.
    fn appends_at_position(&self, at: usize) -> &[StringWrite<'o>] {
        let text = self.texts[at].text;
        let end = self.texts[at..]
            .iter()
            .take_while(|other| other.text == text);
        let end = at + end.count();
        &self.texts[at + usize::from(self.put_at_position(at).is_some())..end]
    }
}

/// The initial value or a put, and the strings appended to it.
struct AppendBlock<'o> {
    /// The longest value that was read.
    text: &'o str,
    reader: usize,
    /// The length of the value before the first append and after each one.
    lengths: Vec<usize>,
}

/// An occurrence, in a value read, of a string that was appended more than once.
struct RepeatedAppend {
    /// The string's position in the write index.
    text: usize,
    block: u32,
    stage: u32,
}

struct StringKeyChecker<'o> {
    ops: &'o [Timed<KvOp>],
    texts: &'o [ComparableStr<'o>],
    written: WriteIndex<'o>,
    /// The puts that some get observed, each with its appends.
    blocks: Vec<AppendBlock<'o>>,
    /// Maps the index of a put plus one to its position in `blocks`; entry 0 is for the initial
    /// value.
    block_at: Vec<Option<u32>>,
    /// The block and stage of each observed append, by operation index.
    appended: Vec<Option<(u32, u32)>>,
    shared: Vec<RepeatedAppend>,
    placed: Vec<StagedOp>,
    /// The position in the write index of the first string of the most recently read value.
    begun: Option<usize>,
    /// Whether an ambiguous match was resolved by a guess, which makes a failure inconclusive.
    has_guessed: bool,
}

impl<'o> StringKeyChecker<'o> {
    fn new(
        ops: &'o [Timed<KvOp>],
        texts: &'o [ComparableStr<'o>],
        written: WriteIndex<'o>,
    ) -> StringKeyChecker<'o> {
        StringKeyChecker {
            ops,
            texts,
            written,
            blocks: Vec::new(),
            block_at: vec![None; ops.len() + 1],
            appended: vec![None; ops.len()],
            shared: Vec::new(),
            placed: Vec::with_capacity(ops.len()),
            begun: None,
            has_guessed: false,
        }
    }

    fn check_linearizability(mut self) -> Shortcut {
        for index in 0..self.ops.len() {
            let read = match self.ops[index].op {
                KvOp::Get(Some(InternedValue::Other(value))) => {
                    self.add_non_string_read(index, value)
                }
                KvOp::Get(_) => self.add_string_read(index),
                _ => Ok(()),
            };
            match read {
                Err(_) if self.has_guessed => return Shortcut::None,
                Err(core) => return Shortcut::NotLinearizable(core),
                Ok(()) => {}
            }
        }
        if !self.match_duplicate_appends() {
            return Shortcut::None;
        }
        for index in 0..self.ops.len() {
            let (block, stage) = match &self.ops[index].op {
                KvOp::Put(_) => (to_u32(index) + 1, 0),
                // An unobserved append may be the last one of any block.
                KvOp::Append(_) => self.appended[index].unwrap_or((to_u32(index) + 1, 0)),
                KvOp::Get(_) | KvOp::Cas(..) | KvOp::Delete => continue,
            };
            if self.block(block).is_some() || self.ops[index].ret != NEVER {
                self.add_staged_op(index, block, stage);
            }
        }
        match order::find_real_time_conflict(&mut self.placed) {
            None => Shortcut::Linearizable,
            Some(_) if self.has_guessed => Shortcut::None,
            Some(conflict) => explain_order_conflict(conflict, self.reads_proving_order(conflict)),
        }
    }

    /// Matches appends of equal strings to their occurrences in reads, greedily in invocation order
    /// and subject to real time. Returns whether every occurrence was matched.
    fn match_duplicate_appends(&mut self) -> bool {
        if self.shared.is_empty() {
            return true;
        }
        self.has_guessed = true;
        // For each stage, the earliest and latest time at which it can take effect.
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
        let window = |shared: &RepeatedAppend| windows[&shared.block][shared.stage as usize];
        shared.sort_by_key(|shared| (shared.text, window(shared)[1], shared.stage));
        for seen in shared.chunk_by(|a, b| a.text == b.text) {
            let appends = self.written.appends_at_position(seen[0].text).iter();
            let mut appends: Vec<usize> = appends.map(|append| append.index).collect();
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

    /// Indices of the gets that establish the order of the conflicting appends.
    fn reads_proving_order(&self, conflict: Conflict) -> Vec<usize> {
        let ops = match conflict {
            Conflict::Stages(later, earlier) => vec![later, earlier],
            Conflict::Blocks([around, within]) => {
                [around.0, Some(around.1), within.0, Some(within.1)]
                    .into_iter()
                    .flatten()
                    .collect()
            }
        };
        let appends = |op: &StagedOp| matches!(self.ops[op.index as usize].op, KvOp::Append(_));
        let reader = |op: StagedOp| self.block(op.block).map(|block| block.reader);
        ops.into_iter().filter(appends).filter_map(reader).collect()
    }

    fn add_staged_op(&mut self, index: usize, block: u32, stage: u32) {
        self.placed.push(StagedOp {
            block,
            stage,
            call: self.ops[index].call,
            ret: self.ops[index].ret,
            index: to_u32(index),
        });
    }

    fn block(&self, number: u32) -> Option<&AppendBlock<'o>> {
        let at = self.block_at[number as usize]?;
        self.blocks.get(at as usize)
    }

    /// The position of a block in `blocks`, after inserting it if it is new.
    fn block_index_or_insert(
        &mut self,
        number: u32,
        new: impl FnOnce() -> AppendBlock<'o>,
    ) -> usize {
        let next = to_u32(self.blocks.len());
        let at = *self.block_at[number as usize].get_or_insert(next);
        if at == next {
            self.blocks.push(new());
        }
        at as usize
    }

    /// Decomposes the value of a get into a put and appends.
    fn add_string_read(&mut self, index: usize) -> Result<(), Core> {
        let text = self.texts[index].text;
        // Usually the value has the same first string as the previous read.
        let is_same = self
            .begun
            .is_some_and(|at| text.starts_with(self.written.texts[at].text.text));
        if !is_same {
            self.begun = self.written.find_prefix_write(self.texts[index]);
        }
        let first = self.begun;
        let put = first.and_then(|first| self.written.put_at_position(first));
        if let (Some(first), Some(_)) = (first, put)
            && self.ops[index].call < self.written.first_put
        {
            // The first string may instead have been appended to the empty initial value.
            self.has_guessed |= !self.written.appends_at_position(first).is_empty();
        }
        let number = put.map_or(FIRST, |put| to_u32(put.index) + 1);
        let begun = put.map_or("", |put| put.text.text);
        let new = || AppendBlock {
            text: begun,
            reader: index,
            lengths: vec![begun.len()],
        };
        let at = self.block_index_or_insert(number, new);
        let block = &self.blocks[at];
        if !block.text.starts_with(text) {
            if !text.starts_with(block.text) {
                return Err(violation_from_ops(vec![block.reader, index], |ops_text| {
                    format!(
                        "{} and {} diverge: neither result is a prefix of the other",
                        ops_text[0], ops_text[1]
                    )
                }));
            }
            self.extend_block_with_appends(index, number, at)?;
        }
        let lengths = &self.blocks[at].lengths;
        let appends = lengths
            .binary_search(&text.len())
            .map_err(|_| impossible_string_violation(index))?;
        self.add_staged_op(index, number, 2 * to_u32(appends) + 1);
        Ok(())
    }

    /// Records the appends that extend a block's longest value to the value of this get.
    fn extend_block_with_appends(
        &mut self,
        index: usize,
        number: u32,
        block_at: usize,
    ) -> Result<(), Core> {
        let text = self.texts[index].text;
        let block = &mut self.blocks[block_at];
        let mut at = block.text.len();
        while at < text.len() {
            let next = self
                .written
                .find_prefix_write(ComparableStr::new(&text[at..]));
            let appends = next.map_or(&[][..], |next| self.written.appends_at_position(next));
            let (Some(next), Some(append)) = (next, appends.first()) else {
                return Err(impossible_string_violation(index));
            };
            at += append.text.text.len();
            let stage = 2 * to_u32(block.lengths.len());
            block.lengths.push(at);
            if appends.len() > 1 {
                self.shared.push(RepeatedAppend {
                    text: next,
                    block: number,
                    stage,
                });
                continue;
            }
            let other = self.appended[append.index].replace((number, stage));
            if let Some((other, _)) = other {
                let mut indices = vec![append.index, index];
                indices.extend(self.block(other).map(|block| block.reader));
                return Err(violation_from_ops(indices, |ops_text| {
                    format!(
                        "{} appears at two different positions, in {}",
                        ops_text[0],
                        ops_text[1..].join(" and ")
                    )
                }));
            }
        }
        block.text = text;
        block.reader = index;
        Ok(())
    }

    fn add_non_string_read(&mut self, index: usize, value: u32) -> Result<(), Core> {
        let Some(&put) = self.written.others.get(&value) else {
            return Err(violation_from_ops(vec![index], |ops_text| {
                format!("{} observed a value that was never written", ops_text[0])
            }));
        };
        let new = || AppendBlock {
            text: "",
            reader: index,
            lengths: Vec::new(),
        };
        self.block_index_or_insert(to_u32(put) + 1, new);
        self.add_staged_op(index, to_u32(put) + 1, 1);
        Ok(())
    }
}

fn impossible_string_violation(get: usize) -> Core {
    violation_from_ops(vec![get], |ops_text| {
        format!(
            "{} observed a string that no sequence of puts and appends produces",
            ops_text[0]
        )
    })
}

fn violation_from_ops(indices: Vec<usize>, why: ExplainFn) -> Core {
    Core {
        places: indices,
        why,
    }
}
