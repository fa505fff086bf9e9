//! The undo log that returns a file to its durable content.
//!
//! The log has one generation for each second with changes, so that old changes can become durable
//! while recent ones are still at risk.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use random::Random;

/// The age at which Linux writes dirty pages back by default (`vm.dirty_expire_centisecs`).
pub(super) const WRITEBACK_AGE: Duration = Duration::from_secs(30);
const GENERATION_NS: u64 = 1_000_000_000;
/// The page size, which is the unit of writeback.
const BLOCK: u64 = 4096;
/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;

/// The earlier content of blocks, by offset. Missing bytes at the end of a block are zeros.
type Blocks = BTreeMap<u64, Vec<u8>>;

/// The state of a file before a series of changes.
#[derive(Clone)]
struct Generation {
    since_ns: u64,
    len: u64,
    blocks: Blocks,
    /// The smallest range that covers all writes.
    span: Option<Range<u64>>,
    /// Whether a rename replaced the whole file.
    is_replacement: bool,
}

/// The changes to one file that are not durable.
#[derive(Clone, Default)]
pub(super) struct UndoLog {
    /// The undo records, oldest first.
    generations: VecDeque<Generation>,
    /// Blocks that a failed sync marked clean. Only another write can make them durable.
    discarded: Blocks,
    /// The length that was last set explicitly. Syncing any range makes it durable.
    reserved: u64,
}

impl UndoLog {
    pub(super) fn is_empty(&self) -> bool {
        self.generations.is_empty() && self.discarded.is_empty()
    }

    /// Whether none of the file's content is durable.
    pub(super) fn has_no_durable_content(&self) -> bool {
        self.generations.front().is_some_and(|old| old.len == 0)
    }

    /// Whether the file replaced another, whose content a power loss would bring back.
    pub(super) fn has_replaced_a_file(&self) -> bool {
        self.generations.iter().any(|old| old.is_replacement)
    }

    /// Treats changes as durable once Linux would have written them back.
    pub(super) fn expire_old_changes(&mut self, now_ns: u64) {
        let age_ns = WRITEBACK_AGE.as_nanos() as u64;
        self.generations
            .retain(|old| now_ns.saturating_sub(old.since_ns) < age_ns);
    }

    /// Saves a range's content to the undo log. Call it before the range is written, or with an
    /// empty range before the file is resized.
    pub(super) fn save_for_undo(
        &mut self,
        file: &File,
        range: Range<u64>,
        now_ns: u64,
    ) -> io::Result<()> {
        self.expire_old_changes(now_ns);
        let is_current = |last: &Generation| now_ns.saturating_sub(last.since_ns) < GENERATION_NS;
        if !self.generations.back().is_some_and(is_current) {
            self.generations.push_back(Generation {
                since_ns: now_ns,
                len: file.metadata()?.len(),
                blocks: Blocks::new(),
                span: None,
                is_replacement: false,
            });
        }
        let Some(current) = self.generations.back_mut().filter(|_| !range.is_empty()) else {
            return Ok(());
        };
        for offset in block_aligned(&range).step_by(BLOCK as usize) {
            if let Entry::Vacant(entry) = current.blocks.entry(offset) {
                let mut old = vec![0; BLOCK.min(current.len.saturating_sub(offset)) as usize];
                file.read_exact_at(&mut old, offset)?;
                entry.insert(self.discarded.remove(&offset).unwrap_or(old));
            }
        }
        let span = current.span.get_or_insert(range.clone());
        *span = covering_range(span.clone(), range);
        Ok(())
    }

    /// The undo log for a new file of length `len` that is renamed over this file.
    pub(super) fn undo_log_for_replacement(
        &self,
        file: &File,
        len: u64,
        now_ns: u64,
    ) -> io::Result<UndoLog> {
        let mut log = self.clone();
        log.save_for_undo(file, 0..len.max(file.metadata()?.len()), now_ns)?;
        log.reserved = 0;
        if let Some(current) = log.generations.back_mut() {
            current.is_replacement = true;
        }
        Ok(log)
    }

    /// Records a new length. Shrinking is durable at once, as a journal commit may make it.
    pub(super) fn resize(&mut self, len: u64) {
        self.commit_rename();
        self.reserved = len;
        let truncate = |blocks: &mut Blocks| {
            blocks.split_off(&len);
            if let Some((offset, old)) = blocks.iter_mut().next_back() {
                old.truncate((len - offset) as usize);
            }
        };
        truncate(&mut self.discarded);
        for old in &mut self.generations {
            old.len = old.len.min(len);
            truncate(&mut old.blocks);
        }
    }

    pub(super) fn sync(&mut self) {
        self.generations.clear();
    }

    /// Makes the blocks of a range durable, in a file of length `len`.
    pub(super) fn sync_range(&mut self, range: &Range<u64>, len: u64) {
        self.commit_rename();
        let range = block_aligned(range);
        for old in &mut self.generations {
            old.len = old.len.max(range.end.max(self.reserved).min(len));
            take_blocks_in_range(&mut old.blocks, &range);
        }
    }

    /// Makes a replacement by rename durable: ext4 writes the data before it commits the rename.
    pub(super) fn commit_rename(&mut self) {
        if self.has_replaced_a_file() {
            self.sync();
        }
    }

    /// Marks the blocks of a range, or of the whole file, as clean without making them durable.
    pub(super) fn discard_unsynced(&mut self, range: Option<&Range<u64>>) {
        if self.has_replaced_a_file() {
            return;
        }
        let range = range.map_or(0..u64::MAX, block_aligned);
        for old in &mut self.generations {
            for (offset, content) in take_blocks_in_range(&mut old.blocks, &range) {
                self.discarded.entry(offset).or_insert(content);
            }
        }
    }

    /// A random sector boundary at which to tear unsynced writes; 0 for a file replaced by rename.
    pub(super) fn random_tear_offset(&self, random: &mut Random) -> u64 {
        let spans = self.generations.iter().filter_map(|old| old.span.clone());
        let span = spans
            .reduce(covering_range)
            .filter(|_| !self.has_replaced_a_file());
        span.map_or(0, |span| {
            (span.start + random.below(span.end - span.start)) / SECTOR * SECTOR
        })
    }

    /// Undoes the changes at and after an offset, and returns whether there were any.
    pub(super) fn undo(self, file: &File, from: u64) -> io::Result<bool> {
        let mut changed = false;
        for old in self.generations.into_iter().rev() {
            let before = file.metadata()?.len();
            let len = old.len.max(from.min(before));
            file.set_len(len)?;
            changed |= restore_blocks(file, old.blocks, from..len)? || len != before;
        }
        Ok(restore_blocks(file, self.discarded, 0..file.metadata()?.len())? || changed)
    }
}

fn block_aligned(range: &Range<u64>) -> Range<u64> {
    range.start / BLOCK * BLOCK..range.end.next_multiple_of(BLOCK)
}

fn covering_range(one: Range<u64>, other: Range<u64>) -> Range<u64> {
    one.start.min(other.start)..one.end.max(other.end)
}

fn take_blocks_in_range(blocks: &mut Blocks, range: &Range<u64>) -> Blocks {
    let offsets: Vec<u64> = blocks.range(range.clone()).map(|(at, _)| *at).collect();
    let taken = offsets.iter().filter_map(|at| blocks.remove_entry(at));
    taken.collect()
}

/// Writes saved blocks back to the file, clipped to `within`. Returns whether anything was written.
fn restore_blocks(file: &File, blocks: Blocks, within: Range<u64>) -> io::Result<bool> {
    let mut changed = false;
    for (offset, mut old) in blocks {
        let (start, end) = (offset.max(within.start), (offset + BLOCK).min(within.end));
        if start < end {
            old.resize((end - offset) as usize, 0);
            file.write_all_at(&old[(start - offset) as usize..], start)?;
            changed = true;
        }
    }
    Ok(changed)
}

#[cfg(test)]
mod tests;
