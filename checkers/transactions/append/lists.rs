//! The version order of every list: its longest read, and the writer of each element.
//!
//! ```text
//! key x   longest read   [ 3  | 1  | 4  ]     elements of the history
//!         writers        [ T2 | T0 | T7 ]     four bytes each
//! ```
//!
//! Every other read of `x` should be a prefix of it, so a read's length identifies the writers of
//! its last element and of the next one. Later steps need no lookup by value.

use history::{MopKind, MopValue, Outcome, Word};

use crate::graph::VERTICES_MAX;
use crate::input::Transactions;

/// The transaction that appended an element, with flags for aborted and intermediate appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Writer(u32);

impl Writer {
    /// The writer of an element that no transaction appended, or that is a duplicate.
    pub(crate) const NONE: Writer = Writer(u32::MAX);

    fn new(txn: u32, is_intermediate: bool, is_failed: bool) -> Writer {
        Writer(txn << 2 | u32::from(is_failed) << 1 | u32::from(is_intermediate))
    }

    pub(crate) fn txn(self) -> Option<u32> {
        (self != Writer::NONE).then_some(self.0 >> 2)
    }

    /// The writing transaction, unless it aborted.
    pub(crate) fn committed_txn(self) -> Option<u32> {
        self.txn().filter(|_| !self.is_failed())
    }

    pub(crate) fn is_failed(self) -> bool {
        self != Writer::NONE && self.0 & 2 != 0
    }

    /// Whether the transaction appended to the same list again later.
    pub(crate) fn is_intermediate(self) -> bool {
        self != Writer::NONE && self.0 & 1 != 0
    }
}

#[derive(Debug, Clone)]
pub(crate) struct ListVersions {
    /// The longest read of each key, as a range of the elements of the history.
    longest: Vec<(u32, u32)>,
    /// The offset of each key in `writers`.
    starts: Vec<u32>,
    writers: Vec<Writer>,
    /// Key and transaction of each unobserved append of a committed transaction, sorted.
    unobserved: Vec<(u32, u32)>,
    /// Whether the order of `unobserved` is taken as the version order; otherwise it is unknown.
    pub(crate) has_order: bool,
    /// Key and transaction of each unobserved append that is the only read-modify-write of its
    /// list's longest version.
    pub(crate) updates: Vec<(u32, u32)>,
    /// Indeterminate transactions that are known to have committed, sorted.
    pub(crate) committed_info: Vec<u32>,
    /// Key and position of each element that no transaction appended.
    pub(crate) garbage: Vec<(u32, u32)>,
    /// Key and position of each duplicate element.
    pub(crate) repeated: Vec<(u32, u32)>,
    /// Key and append of each element that is missing or out of order, although a later append of
    /// the same transaction was read.
    pub(crate) reordered: Vec<(u32, Append)>,
}

/// Two transactions whose unobserved appends to a key are adjacent in the candidate order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AppendPair {
    key: u32,
    first: u32,
    second: u32,
}

impl AppendPair {
    pub(crate) fn reversed(self) -> AppendPair {
        AppendPair {
            first: self.second,
            second: self.first,
            ..self
        }
    }
}

/// An invalid list-append history, which cannot be checked.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Malformed {
    /// A micro-operation that is not valid on a list.
    #[error(
        "the transaction of event {event} has a micro-operation `{found}`; expected `append` of a \
         value or `r` of a list"
    )]
    Mop { event: u32, found: &'static str },
    /// An element was appended twice, so its reads are ambiguous.
    #[error(
        "the transactions of events {first} and {second} append the same element to the same list; each must be distinct"
    )]
    Twice { first: u32, second: u32 },
}

pub(crate) type Append = (Word, u32);

impl ListVersions {
    /// Infers the version order of every list. Call [`ListVersions::resolve_indeterminate_txns`]
    /// afterwards.
    ///
    /// # Errors
    /// If a micro-operation is not valid on a list, or an element is appended twice.
    pub(crate) fn of(txns: &Transactions<'_>) -> Result<ListVersions, Malformed> {
        assert!(txns.len() < VERTICES_MAX, "{} transactions", txns.len());
        let (longest, mut ends) = collect_key_stats(txns)?;
        let appends = appends_by_key(txns, &mut ends);
        let mut starts = Vec::with_capacity(longest.len() + 1);
        let mut total = 0;
        for &(_, len) in &longest {
            starts.push(total);
            total += len;
        }
        starts.push(total);
        let mut lists = ListVersions {
            longest,
            starts,
            writers: Vec::with_capacity(total as usize),
            unobserved: Vec::new(),
            has_order: false,
            updates: Vec::new(),
            committed_info: Vec::new(),
            garbage: Vec::new(),
            repeated: Vec::new(),
            reordered: Vec::new(),
        };
        let mut index = AppendIndex::default();
        let mut begin = 0;
        for key in (0..).take(lists.longest.len()) {
            let end = ends[key as usize] as usize;
            lists.find_element_writers(txns, key, &appends[begin..end], &mut index)?;
            begin = end;
        }
        Ok(lists)
    }

    /// Marks an indeterminate transaction as committed if a longest read contains one of its
    /// elements, or if it is in `others`. Drops the appends of all other indeterminate
    /// transactions.
    pub(crate) fn resolve_indeterminate_txns(&mut self, txns: &Transactions<'_>, others: &[u32]) {
        self.committed_info.extend_from_slice(others);
        self.committed_info.sort_unstable();
        self.committed_info.dedup();
        let seen = &self.committed_info;
        self.unobserved.retain(|&(_, txn)| {
            txns.outcome[txn as usize] == Outcome::Ok || seen.binary_search(&txn).is_ok()
        });
        self.unobserved.dedup();
    }

    /// Finds the writer of each element in the longest read of `key`.
    fn find_element_writers(
        &mut self,
        txns: &Transactions<'_>,
        key: u32,
        appends: &[Append],
        index: &mut AppendIndex,
    ) -> Result<(), Malformed> {
        index
            .rebuild(appends)
            .map_err(|(first, second)| Malformed::Twice {
                first: txns.invoke[first as usize],
                second: txns.invoke[second as usize],
            })?;
        let (start, len) = self.longest[key as usize];
        for (at, &word) in (0..).zip(txns.list_elements(start, len)) {
            let writer = match index.mark_observed(appends, word, at) {
                AppendLookup::Found(position) => {
                    let txn = appends[position].1;
                    let again = appends.get(position + 1).is_some_and(|next| next.1 == txn);
                    let outcome = txns.outcome[txn as usize];
                    if outcome == Outcome::Info {
                        self.committed_info.push(txn);
                    }
                    Writer::new(txn, again, outcome == Outcome::Fail)
                }
                AppendLookup::Duplicate => {
                    self.repeated.push((key, at));
                    Writer::NONE
                }
                AppendLookup::Garbage => {
                    self.garbage.push((key, at));
                    Writer::NONE
                }
            };
            self.writers.push(writer);
        }
        // The append of the current transaction with the highest position so far.
        let mut last: Option<(Append, u32)> = None;
        for (&(word, txn), &at) in appends.iter().zip(&index.positions) {
            if at == UNOBSERVED && txns.outcome[txn as usize] != Outcome::Fail {
                self.unobserved.push((key, txn));
            }
            match last {
                Some((earlier, position)) if earlier.1 == txn && at < position => {
                    self.reordered.push((key, earlier));
                }
                _ => last = Some(((word, txn), at)),
            }
        }
        Ok(())
    }

    pub(crate) fn is_committed(&self, txns: &Transactions<'_>, txn: u32) -> bool {
        match txns.outcome[txn as usize] {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Info => self.committed_info.binary_search(&txn).is_ok(),
        }
    }

    /// The length of the list's first `len` elements, not counting trailing appends by `txn`
    /// itself.
    pub(crate) fn len_without_own_appends(&self, key: u32, len: u32, txn: u32) -> u32 {
        let before = self.writers(key)[..len as usize].iter().rev();
        let own = (0..len)
            .zip(before)
            .take_while(|(_, writer)| writer.txn() == Some(txn));
        own.last().map_or(len, |(at, _)| len - 1 - at)
    }

    /// The number of keys.
    pub(crate) fn len(&self) -> usize {
        self.longest.len()
    }

    /// The longest read of a key, as a range of the elements of the history.
    pub(crate) fn longest_read(&self, key: u32) -> (u32, u32) {
        self.longest[key as usize]
    }

    /// The writer of each element in the longest read of `key`.
    pub(crate) fn writers(&self, key: u32) -> &[Writer] {
        let key = key as usize;
        &self.writers[self.starts[key] as usize..self.starts[key + 1] as usize]
    }

    /// The last committed writer among the first `len` elements.
    pub(crate) fn last_writer(&self, key: u32, len: u32) -> Option<u32> {
        let before = &self.writers(key)[..len as usize];
        before
            .iter()
            .rev()
            .find_map(|writer| writer.committed_txn())
    }

    /// The first committed writer after the first `len` elements.
    pub(crate) fn next_writer(&self, key: u32, len: u32) -> Option<u32> {
        let after = &self.writers(key)[len as usize..];
        after.iter().find_map(|writer| writer.committed_txn())
    }

    /// The unobserved appends to `key`, as key and transaction.
    pub(crate) fn unobserved_appends(&self, key: u32) -> &[(u32, u32)] {
        let start = self.unobserved.partition_point(|&(other, _)| other < key);
        let len = self.unobserved[start..].partition_point(|&(other, _)| other == key);
        &self.unobserved[start..start + len]
    }

    pub(crate) fn all_unobserved_appends(&self) -> &[(u32, u32)] {
        &self.unobserved
    }

    /// A copy that orders each key's unobserved appends: read-modify-writes first, then by
    /// completion.
    pub(crate) fn with_unobserved_appends_ordered(&self, txns: &Transactions<'_>) -> ListVersions {
        let mut lists = self.clone();
        lists.has_order = true;
        lists.unobserved.sort_by_key(|&(key, txn)| {
            let is_update = self.updates.binary_search(&(key, txn)).is_ok();
            (key, !is_update, txns.complete[txn as usize])
        });
        lists
    }

    /// Finds a key on which the unobserved append of `second` directly follows that of `first`.
    pub(crate) fn find_consecutive_appends(
        &self,
        txns: &Transactions<'_>,
        first: u32,
        second: u32,
    ) -> Option<AppendPair> {
        let appends = txns.mops(first).iter();
        let appends = appends.filter(|mop| mop.kind() == MopKind::Append);
        let mut keys = appends.map(|mop| txns.keys.id(mop.key()));
        let key = keys.find(|&key| {
            let mut pairs = self.unobserved_appends(key).windows(2);
            pairs.any(|pair| (pair[0].1, pair[1].1) == (first, second))
        });
        key.map(|key| AppendPair { key, first, second })
    }

    /// Swaps two adjacent unobserved appends.
    pub(crate) fn swap_appends(&mut self, AppendPair { key, first, .. }: AppendPair) {
        let start = self.unobserved.partition_point(|&(other, _)| other < key);
        let index = self
            .unobserved_appends(key)
            .iter()
            .position(|&(_, txn)| txn == first);
        let index = start + index.expect("the pair is among the unobserved appends");
        self.unobserved.swap(index, index + 1);
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        (self.longest.capacity() * 12
            + self.writers.capacity() * 4
            + self.unobserved.capacity() * 8) as u64
    }
}

/// The longest read of each key, and the number of appends to each key.
type KeyStats = (Vec<(u32, u32)>, Vec<u32>);

fn collect_key_stats(txns: &Transactions<'_>) -> Result<KeyStats, Malformed> {
    let mut longest = vec![(0, 0); txns.keys.len()];
    let mut counts = vec![0; txns.keys.len()];
    for txn in (0..).take(txns.len()) {
        let is_ok = txns.outcome[txn as usize] == Outcome::Ok;
        for mop in txns.mops(txn) {
            let key = txns.keys.id(mop.key()) as usize;
            match (mop.kind(), mop.value()) {
                (MopKind::Append, MopValue::One(_)) => counts[key] += 1,
                (MopKind::Read, MopValue::List { start, len }) if is_ok => {
                    if len > longest[key].1 {
                        longest[key] = (start, len);
                    }
                }
                (MopKind::Read, MopValue::Nil | MopValue::List { .. }) => {}
                (kind, _) => {
                    return Err(Malformed::Mop {
                        event: txns.invoke[txn as usize],
                        found: kind.name(),
                    });
                }
            }
        }
    }
    Ok((longest, counts))
}

/// Groups the appends by key, in transaction order. Replaces each count with its key's end offset.
fn appends_by_key(txns: &Transactions<'_>, counts: &mut [u32]) -> Vec<Append> {
    let mut total: u32 = 0;
    for count in counts.iter_mut() {
        let begin = total;
        total += *count;
        *count = begin;
    }
    let mut appends: Vec<Append> = Vec::new();
    for txn in (0..).take(txns.len()) {
        for mop in txns.mops(txn) {
            if let (MopKind::Append, MopValue::One(word)) = (mop.kind(), mop.value()) {
                if appends.is_empty() {
                    appends = vec![(word, 0); total as usize];
                }
                let cursor = &mut counts[txns.keys.id(mop.key()) as usize];
                appends[*cursor as usize] = (word, txn);
                *cursor += 1;
            }
        }
    }
    appends
}

/// A hash table from the elements appended to one key to their indices; reused for each key.
#[derive(Default)]
struct AppendIndex {
    /// The index of an append plus one; 0 marks an empty slot.
    table: Vec<u32>,
    /// The position of each append in the longest read; [`UNOBSERVED`] if it is unobserved.
    positions: Vec<u32>,
}

const UNOBSERVED: u32 = u32::MAX;

enum AppendLookup {
    Found(usize),
    Duplicate,
    Garbage,
}

impl AppendIndex {
    /// Indexes the appends. Fails with both transactions if an element is appended twice.
    fn rebuild(&mut self, appends: &[Append]) -> Result<(), (u32, u32)> {
        self.table.clear();
        self.table
            .resize((2 * appends.len()).next_power_of_two(), 0);
        self.positions.clear();
        self.positions.resize(appends.len(), UNOBSERVED);
        for (index, &(word, txn)) in (1..).zip(appends) {
            let slot = self.find_slot(appends, word);
            let found = &mut self.table[slot];
            if *found != 0 {
                return Err((appends[*found as usize - 1].1, txn));
            }
            *found = index;
        }
        Ok(())
    }

    /// The slot that holds `word`, or the empty slot where it belongs.
    fn find_slot(&self, appends: &[Append], word: Word) -> usize {
        let mask = self.table.len() - 1;
        // Fibonacci hashing spreads consecutive integers as well as arbitrary ones.
        let hash = u64::from(word.bits()).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        let mut slot = hash as usize & mask;
        while self.table[slot] != 0 && appends[self.table[slot] as usize - 1].0 != word {
            slot = (slot + 1) & mask;
        }
        slot
    }

    fn mark_observed(&mut self, appends: &[Append], word: Word, at: u32) -> AppendLookup {
        match self.table[self.find_slot(appends, word)] {
            0 => AppendLookup::Garbage,
            found => {
                let index = found as usize - 1;
                if self.positions[index] != UNOBSERVED {
                    return AppendLookup::Duplicate;
                }
                self.positions[index] = at;
                AppendLookup::Found(index)
            }
        }
    }
}
