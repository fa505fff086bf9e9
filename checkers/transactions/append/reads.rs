//! Finds anomalies that need no graph: aborted, intermediate and garbage reads, duplicate elements,
//! incompatible orders, internal inconsistencies and lost updates.

use std::collections::BTreeMap;

use history::{Mop, MopKind, MopValue, Outcome, Word};
use rustc_hash::FxHashMap;

use super::lists::{ListVersions, Writer};
use crate::anomalies::AnomalyKind;
use crate::id::to_id;
use crate::input::{NEVER, Transactions};
use crate::report::{AnomalyInstance, AnomalyInstances};

/// A read that is not a prefix of the longest read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IncompatibleRead {
    pub(crate) txn: u32,
    /// The index of the micro-operation in its transaction.
    pub(crate) at: u32,
    pub(crate) key: u32,
    /// The transaction that appended the last element read, unless it aborted.
    pub(crate) last: Option<u32>,
}

/// The anomalies and constraints derived from reads alone.
#[derive(Default)]
pub(crate) struct ReadFindings {
    pub(crate) cases: BTreeMap<AnomalyKind, AnomalyInstances>,
    /// The reads that are not a prefix of the longest read, sorted by transaction and
    /// micro-operation.
    pub(crate) incompatible: Vec<IncompatibleRead>,
    /// Key and transaction of each unobserved append that is the only read-modify-write of its
    /// list's longest version, sorted. Unless it is the next append, there is a lost update.
    pub(crate) updates: Vec<(u32, u32)>,
    /// Indeterminate transactions whose elements appear in incompatible reads.
    pub(crate) committed_info: Vec<u32>,
    pub(crate) reads: u64,
}

pub(crate) fn find_read_anomalies(txns: &Transactions<'_>, lists: &ListVersions) -> ReadFindings {
    let mut scan = ReadChecker {
        txns,
        lists,
        findings: ReadFindings::default(),
        failed: FxHashMap::default(),
        garbage: FxHashMap::default(),
        before: Vec::new(),
        has_appended: Vec::new(),
        latest: FxHashMap::default(),
        updates: Vec::new(),
    };
    scan.check_longest_reads();
    for txn in (0..).take(txns.len()) {
        if txns.outcome[txn as usize] == Outcome::Ok {
            scan.check_transaction(txn);
        }
    }
    scan.report_lost_updates();
    scan.check_incompatible_reads();
    scan.findings
}

struct ReadChecker<'a, 'h> {
    txns: &'a Transactions<'h>,
    lists: &'a ListVersions,
    findings: ReadFindings,
    /// For each key, the first position with an aborted transaction's element.
    failed: FxHashMap<u32, u32>,
    /// For each key, the first position with an element that no transaction appended.
    garbage: FxHashMap<u32, u32>,
    /// For each micro-operation of the current transaction, the index of the previous
    /// micro-operation on its key.
    before: Vec<u32>,
    /// For each micro-operation, whether an earlier one appended to the same key.
    has_appended: Vec<bool>,
    latest: FxHashMap<u32, u32>,
    /// Key, length read and transaction of each read-modify-write that may be a lost update.
    updates: Vec<(u32, u32, u32)>,
}

/// The largest transaction that is searched linearly for a key; larger ones use a hash map.
const SHORT: usize = 16;

impl<'h> ReadChecker<'_, 'h> {
    fn record_anomaly(&mut self, kind: AnomalyKind, case: AnomalyInstance) {
        case.record(kind, &mut self.findings.cases);
    }

    fn longest_read(&self, key: u32) -> &'h [Word] {
        let (start, len) = self.lists.longest_read(key);
        self.txns.list_elements(start, len)
    }

    /// Finds duplicate elements, garbage, reordered appends and dirty updates in the longest reads.
    fn check_longest_reads(&mut self) {
        for &(key, at) in &self.lists.garbage {
            self.garbage.entry(key).or_insert(at);
        }
        for &(key, at) in &self.lists.repeated {
            let element = self.longest_read(key)[at as usize];
            let txn = self.reader_of_longest_list(key);
            let case = AnomalyInstance::new(txn, None, key, Some(element));
            self.record_anomaly(AnomalyKind::DuplicateElements, case);
        }
        for &(key, (element, txn)) in &self.lists.reordered {
            let case = AnomalyInstance::new(txn, None, key, Some(element));
            self.record_anomaly(AnomalyKind::IncompatibleOrder, case);
        }
        for key in (0..).take(self.lists.len()) {
            let mut aborted: Option<(u32, Writer)> = None;
            for (at, &writer) in (0..).zip(self.lists.writers(key)) {
                if writer.is_failed() {
                    self.failed.entry(key).or_insert(at);
                    aborted = Some((at, writer));
                } else if let (Some(txn), Some((position, dirty))) = (writer.txn(), aborted)
                    && self.txns.outcome[txn as usize] == Outcome::Ok
                {
                    let element = self.longest_read(key)[position as usize];
                    let case = AnomalyInstance::new(txn, dirty.txn(), key, Some(element));
                    self.record_anomaly(AnomalyKind::DirtyUpdate, case);
                    aborted = None;
                }
            }
        }
    }

    fn reader_of_longest_list(&self, key: u32) -> u32 {
        let (start, len) = self.lists.longest_read(key);
        let reads = |mop: &Mop| mop.value() == MopValue::List { start, len };
        (0..)
            .take(self.txns.len())
            .find(|&txn| self.txns.mops(txn).iter().any(reads))
            .unwrap_or(NEVER)
    }

    fn check_transaction(&mut self, txn: u32) {
        let mops = self.txns.mops(txn);
        self.link_mops_by_key(mops);
        for (at, &mop) in mops.iter().enumerate() {
            let key = self.txns.keys.id(mop.key());
            if mop.kind() == MopKind::Append {
                self.check_append(txn, mops, at, key);
            } else {
                self.check_read(txn, mops, at, key);
            }
        }
    }

    /// Links each micro-operation of a transaction to the previous micro-operation on the same key.
    fn link_mops_by_key(&mut self, mops: &[Mop]) {
        self.before.clear();
        self.has_appended.clear();
        self.latest.clear();
        for (at, mop) in mops.iter().enumerate() {
            let before = if mops.len() <= SHORT {
                let same = |before: &usize| mops[*before].key() == mop.key();
                (0..at).rev().find(same).map_or(NEVER, to_id)
            } else {
                let key = mop.key().bits();
                self.latest.insert(key, to_id(at)).unwrap_or(NEVER)
            };
            self.before.push(before);
            let before = before as usize;
            let appended = mops
                .get(before)
                .is_some_and(|mop| mop.kind() == MopKind::Append || self.has_appended[before]);
            self.has_appended.push(appended);
        }
    }

    fn previous_mop_on_key<'m>(&self, mops: &'m [Mop], at: usize) -> Option<(usize, &'m Mop)> {
        let before = self.before[at] as usize;
        mops.get(before).map(|mop| (before, mop))
    }

    /// On a transaction's first append to a key, records the versions of the key that it had read.
    fn check_append(&mut self, txn: u32, mops: &[Mop], at: usize, key: u32) {
        if self.has_appended[at] {
            return;
        }
        let mut position = at;
        while let Some((before, read)) = self.previous_mop_on_key(mops, position) {
            let list = self.txns.list_read(*read);
            if self.longest_read(key).starts_with(list) {
                let others = self
                    .lists
                    .len_without_own_appends(key, to_id(list.len()), txn);
                self.record_read_modify_write(txn, key, others);
            }
            position = before;
        }
    }

    /// Records that `txn` read `len` elements of a list and appended to it, unless it was the next
    /// writer.
    fn record_read_modify_write(&mut self, txn: u32, key: u32, len: u32) {
        if self.lists.next_writer(key, len) != Some(txn) {
            self.updates.push((key, len, txn));
        }
    }

    fn check_read(&mut self, txn: u32, mops: &[Mop], at: usize, key: u32) {
        self.findings.reads += 1;
        let list = self.txns.list_read(mops[at]);
        let case = |other, element| AnomalyInstance::new(txn, other, key, element);
        if self.is_internally_inconsistent(mops, at, list) {
            self.record_anomaly(AnomalyKind::Internal, case(None, list.last().copied()));
        }
        if !self.longest_read(key).starts_with(list) {
            self.findings.incompatible.push(IncompatibleRead {
                txn,
                at: to_id(at),
                key,
                last: None,
            });
            return;
        }
        let len = to_id(list.len());
        if self.has_appended[at] {
            let others = self.lists.len_without_own_appends(key, len, txn);
            let seen = &self.lists.writers(key)[..others as usize];
            if seen.iter().all(|writer| writer.txn() != Some(txn)) {
                self.record_read_modify_write(txn, key, others);
            }
        }
        if !self.failed.is_empty()
            && let Some(&position) = self.failed.get(&key).filter(|&&position| position < len)
        {
            let writer = self.lists.writers(key)[position as usize].txn();
            let element = Some(list[position as usize]);
            self.record_anomaly(AnomalyKind::G1a, case(writer, element));
        }
        if !self.garbage.is_empty()
            && let Some(&position) = self.garbage.get(&key).filter(|&&position| position < len)
        {
            let element = Some(list[position as usize]);
            self.record_anomaly(AnomalyKind::GarbageRead, case(None, element));
        }
        if let Some(&last) = list.last() {
            let writer = self.lists.writers(key)[list.len() - 1];
            self.check_future_or_intermediate_read(
                txn,
                mops,
                at,
                case(writer.txn(), Some(last)),
                writer,
            );
        }
    }

    /// Checks the last element of a read for future reads and intermediate reads (G1b).
    fn check_future_or_intermediate_read(
        &mut self,
        txn: u32,
        mops: &[Mop],
        at: usize,
        case: AnomalyInstance,
        writer: Writer,
    ) {
        if writer.txn() == Some(txn) {
            let append = case.element.map(MopValue::One);
            let appends_it = |mop: &Mop| {
                mop.kind() == MopKind::Append
                    && mop.key() == mops[at].key()
                    && Some(mop.value()) == append
            };
            // Usually the previous micro-operation appended the element, which saves the scan.
            let before = self.previous_mop_on_key(mops, at);
            if !before.is_some_and(|(_, mop)| appends_it(mop)) && mops[at..].iter().any(appends_it)
            {
                self.record_anomaly(AnomalyKind::FutureRead, case);
            }
        } else if writer.is_intermediate() && !writer.is_failed() {
            self.record_anomaly(AnomalyKind::G1b, case);
        }
    }

    /// Whether a read differs from the transaction's previous read of the key plus its own later
    /// appends.
    fn is_internally_inconsistent(&self, mops: &[Mop], at: usize, list: &[Word]) -> bool {
        let mut rest = list;
        let mut position = at;
        while let Some((before, mop)) = self.previous_mop_on_key(mops, position) {
            if mop.kind() == MopKind::Read {
                return self.txns.list_read(*mop) != rest;
            }
            match rest.split_last() {
                Some((&last, others)) if MopValue::One(last) == mop.value() => rest = others,
                _ => return true,
            }
            position = before;
        }
        false
    }

    /// Reports lost updates: a transaction read a version and appended to it, but another one wrote
    /// the next version, or also read that version and appended to it.
    fn report_lost_updates(&mut self) {
        let mut updates = std::mem::take(&mut self.updates);
        updates.sort_unstable();
        updates.dedup();
        for group in updates.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            let (key, len, txn) = group[0];
            let second = group.get(1).map(|&(_, _, other)| other);
            let Some(other) = self.lists.next_writer(key, len).or(second) else {
                self.findings.updates.push((key, txn));
                continue;
            };
            let element = len
                .checked_sub(1)
                .map(|at| self.longest_read(key)[at as usize]);
            let case = AnomalyInstance::new(txn, Some(other), key, element);
            self.record_anomaly(AnomalyKind::LostUpdate, case);
        }
    }

    /// Checks the incompatible reads, looking up their elements by value.
    fn check_incompatible_reads(&mut self) {
        if self.findings.incompatible.is_empty() {
            return;
        }
        let mut reads = std::mem::take(&mut self.findings.incompatible);
        let writers = self.element_writers(&reads);
        for read in &mut reads {
            let list = self
                .txns
                .list_read(self.txns.mops(read.txn)[read.at as usize]);
            let case = |other, element| AnomalyInstance::new(read.txn, other, read.key, element);
            let longest = self.reader_of_longest_list(read.key);
            let differ = self.longest_read(read.key).iter().zip(list);
            let differing = differ.into_iter().find(|(a, b)| a != b).map(|(_, b)| *b);
            self.record_anomaly(
                AnomalyKind::IncompatibleOrder,
                case(Some(longest), differing),
            );
            let mut sorted = list.to_vec();
            sorted.sort_unstable();
            if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                self.record_anomaly(AnomalyKind::DuplicateElements, case(None, Some(twice[0])));
            }
            let writer = |word: &Word| writers.get(&(read.key, *word)).copied();
            if let Some(element) = list.iter().find(|word| writer(word).is_none()) {
                self.record_anomaly(AnomalyKind::GarbageRead, case(None, Some(*element)));
            }
            let outcome = |txn: u32| self.txns.outcome[txn as usize];
            let seen = list.iter().filter_map(writer).map(|(txn, _)| txn);
            let seen = seen.filter(|&txn| outcome(txn) == Outcome::Info);
            self.findings.committed_info.extend(seen);
            let aborted = |word: &Word| {
                let (txn, _) = writer(word)?;
                (self.txns.outcome[txn as usize] == Outcome::Fail).then_some((txn, *word))
            };
            if let Some((txn, word)) = list.iter().find_map(aborted) {
                self.record_anomaly(AnomalyKind::G1a, case(Some(txn), Some(word)));
            }
            let last = list.last().and_then(|word| Some((writer(word)?, *word)));
            let Some(((txn, is_intermediate), word)) = last else {
                continue;
            };
            if self.txns.outcome[txn as usize] != Outcome::Fail {
                read.last = Some(txn);
                let is_repeated = list[..list.len() - 1].contains(&word);
                if is_intermediate && txn != read.txn && !is_repeated {
                    self.record_anomaly(AnomalyKind::G1b, case(Some(txn), Some(word)));
                }
            }
        }
        self.findings.incompatible = reads;
    }

    /// Maps each element of the keys of `reads` to its writer, and to whether the append was
    /// intermediate.
    fn element_writers(&self, reads: &[IncompatibleRead]) -> FxHashMap<(u32, Word), (u32, bool)> {
        let mut is_needed = vec![false; self.lists.len()];
        for read in reads {
            is_needed[read.key as usize] = true;
        }
        let mut writers: FxHashMap<(u32, Word), (u32, bool)> = FxHashMap::default();
        for txn in (0..).take(self.txns.len()) {
            let mut last: FxHashMap<u32, Word> = FxHashMap::default();
            for mop in self.txns.mops(txn) {
                let key = self.txns.keys.id(mop.key());
                if let (true, MopKind::Append, MopValue::One(word)) =
                    (is_needed[key as usize], mop.kind(), mop.value())
                {
                    writers.insert((key, word), (txn, false));
                    let earlier = last.insert(key, word);
                    let earlier = earlier.and_then(|word| writers.get_mut(&(key, word)));
                    if let Some((_, is_intermediate)) = earlier {
                        *is_intermediate = true;
                    }
                }
            }
        }
        writers
    }
}
