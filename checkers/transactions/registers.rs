//! Matches each register read to the transaction that wrote its value.
//!
//! Values are unique per key, so a value identifies its write. If a value that two transactions
//! wrote is read, the history is [`RegisterTxns::ambiguous`]. The same pass finds aborted,
//! intermediate and garbage reads, and internal inconsistencies.

use std::collections::BTreeMap;

use history::{History, Mop, MopKind, MopValue, Outcome};
use rustc_hash::FxHashMap;
use verdict::params::{INITIAL, NIL_READS};

use super::anomalies::AnomalyKind;
use super::id::to_id;
use super::input::{NEVER, Transactions};
use super::report::{AnomalyInstance, AnomalyInstances};

/// The pseudo-transaction that wrote the initial values.
pub(crate) const INIT: u32 = NEVER;

/// An external read: of another transaction's write, or of the initial value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) key: u32,
    /// The transaction that wrote the value; [`INIT`] for the initial value.
    pub(crate) writer: u32,
    /// Whether the transaction wrote the key before this read, which then does not constrain the
    /// version order.
    pub(crate) follows_own_write: bool,
}

/// A read of a value that two transactions wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AmbiguousRead {
    pub(crate) reader: u32,
    pub(crate) key: u32,
    pub(crate) mop: Mop,
    /// The two writers. The first is [`INIT`] if the value is also the initial value.
    pub(crate) writers: (u32, u32),
}

/// The external reads and final writes of register transactions.
#[derive(Default)]
pub(crate) struct RegisterTxns {
    /// Whether each transaction is known to have committed: it is `ok`, or one of its writes was
    /// read.
    pub(crate) committed: Vec<bool>,
    read_starts: Vec<u32>,
    reads: Vec<Read>,
    write_starts: Vec<u32>,
    writes: Vec<u32>,
    /// The previous committed transaction in each transaction's session; [`NEVER`] if there is
    /// none.
    pub(crate) previous: Vec<u32>,
    pub(crate) cases: BTreeMap<AnomalyKind, AnomalyInstances>,
    pub(crate) ambiguous: Option<AmbiguousRead>,
    pub(crate) read_count: u64,
    key_count: usize,
}

/// A list operation in a register history.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Malformed {
    #[error("the operation of event {0} appends to a list; expected a register write")]
    Append(u32),
    #[error("the operation of event {0} reads a list; expected a register read")]
    List(u32),
}

/// The encoding of `null`; other values are encoded by [`history::Word::bits`].
const NIL: u32 = u32::MAX;

impl RegisterTxns {
    /// Matches each read to its write.
    ///
    /// # Errors
    /// If a micro-operation appends to a list or reads one.
    pub(crate) fn of(txns: &Transactions<'_>) -> Result<RegisterTxns, Malformed> {
        let mut scan = ReadMatcher::new(txns);
        for txn in (0..).take(txns.len()) {
            scan.record_writes(txn)?;
        }
        for txn in (0..).take(txns.len()) {
            if txns.outcome[txn as usize] == Outcome::Ok {
                scan.check_reads(txn)?;
            }
            scan.found.read_starts.push(to_id(scan.found.reads.len()));
        }
        let mut found = scan.found;
        found.previous = session_predecessors(txns, &found.committed);
        Ok(found)
    }

    /// Builds the index from known outcomes. `add` supplies the external reads and the written keys
    /// of each committed transaction.
    pub(crate) fn from_accesses(
        txns: &Transactions<'_>,
        committed: Vec<bool>,
        mut add: impl FnMut(u32, &mut Vec<Read>, &mut Vec<u32>),
    ) -> RegisterTxns {
        let mut found = RegisterTxns {
            previous: session_predecessors(txns, &committed),
            committed,
            key_count: txns.keys.len(),
            ..RegisterTxns::default()
        };
        found.read_starts.push(0);
        found.write_starts.push(0);
        let mut writes = Vec::new();
        for txn in (0..).take(txns.len()) {
            if found.committed[txn as usize] {
                add(txn, &mut found.reads, &mut writes);
                writes.sort_unstable();
                writes.dedup();
                found.writes.append(&mut writes);
            }
            found.read_starts.push(to_id(found.reads.len()));
            found.write_starts.push(to_id(found.writes.len()));
        }
        found.read_count = found.reads.len() as u64;
        found
    }

    /// Keeps only the transactions `txns`, and drops reads of other transactions' writes. `keys`
    /// lists all keys that they access. Transactions and keys are renumbered.
    pub(crate) fn restrict_to(&self, txns: &[u32], keys: &[u32]) -> RegisterTxns {
        let new_id = |txn: u32| txns.binary_search(&txn).map_or(NEVER, to_id);
        let key = |key: u32| to_id(keys.partition_point(|&other| other < key));
        let mut found = RegisterTxns {
            key_count: keys.len(),
            ..RegisterTxns::default()
        };
        found.read_starts.push(0);
        found.write_starts.push(0);
        for &txn in txns {
            found.committed.push(self.committed[txn as usize]);
            let mut previous = self.previous[txn as usize];
            while previous != NEVER && new_id(previous) == NEVER {
                previous = self.previous[previous as usize];
            }
            found.previous.push(new_id(previous));
            let reads = self.reads(txn).iter();
            let kept = reads.filter(|read| read.writer == INIT || new_id(read.writer) != NEVER);
            found.reads.extend(kept.map(|read| Read {
                key: key(read.key),
                writer: new_id(read.writer),
                follows_own_write: read.follows_own_write,
            }));
            found.read_starts.push(to_id(found.reads.len()));
            found
                .writes
                .extend(self.written_keys(txn).iter().map(|&written| key(written)));
            found.write_starts.push(to_id(found.writes.len()));
        }
        found
    }

    /// The number of transactions.
    pub(crate) fn len(&self) -> usize {
        self.committed.len()
    }

    /// The external reads of a transaction, in program order.
    pub(crate) fn reads(&self, txn: u32) -> &[Read] {
        let txn = txn as usize;
        &self.reads[self.read_starts[txn] as usize..self.read_starts[txn + 1] as usize]
    }

    pub(crate) fn all_reads(&self) -> &[Read] {
        &self.reads
    }

    /// The ids of the versions that a transaction wrote.
    pub(crate) fn written_version_ids(&self, txn: u32) -> std::ops::Range<u32> {
        self.write_starts[txn as usize]..self.write_starts[txn as usize + 1]
    }

    /// The key and version id of each write of a transaction.
    pub(crate) fn written_versions(&self, txn: u32) -> impl Iterator<Item = (u32, u32)> {
        self.written_keys(txn)
            .iter()
            .copied()
            .zip(self.written_version_ids(txn))
    }

    pub(crate) fn version_count(&self) -> usize {
        self.writes.len()
    }

    /// The keys that a transaction wrote, sorted.
    pub(crate) fn written_keys(&self, txn: u32) -> &[u32] {
        let versions = self.written_version_ids(txn);
        &self.writes[versions.start as usize..versions.end as usize]
    }

    /// The version of a key that a transaction wrote.
    pub(crate) fn written_version(&self, txn: u32, key: u32) -> Option<u32> {
        let index = self.written_keys(txn).binary_search(&key).ok()?;
        Some(self.written_version_ids(txn).start + to_id(index))
    }

    pub(crate) fn key_count(&self) -> usize {
        self.key_count
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        let numbers = self.read_starts.capacity() + self.write_starts.capacity();
        let numbers = numbers + self.writes.capacity() + self.previous.capacity();
        (4 * numbers + self.committed.capacity() + 8 * self.reads.capacity()) as u64
    }
}

fn session_predecessors(txns: &Transactions<'_>, committed: &[bool]) -> Vec<u32> {
    let mut last = vec![NEVER; txns.session_count as usize];
    let sessions = txns.session.iter().zip(committed);
    let previous = (0..).zip(sessions).map(|(txn, (&session, &committed))| {
        let last = &mut last[session as usize];
        if committed {
            std::mem::replace(last, txn)
        } else {
            NEVER
        }
    });
    previous.collect()
}

struct ReadMatcher<'a, 'h> {
    txns: &'a Transactions<'h>,
    writers: WriterTable,
    found: RegisterTxns,
    /// The encoded initial value; `None` if it does not occur in the history.
    initial: Option<u32>,
    nil_is_unknown: bool,
    /// The key id of each micro-operation of the current transaction.
    keys: Vec<u32>,
    /// For each micro-operation, the index of the previous micro-operation on the same key.
    before: Vec<u32>,
    /// For each micro-operation, whether an earlier one wrote the same key.
    follows_own_write: Vec<bool>,
    latest: FxHashMap<u32, u32>,
}

/// The largest transaction that is searched linearly for a key; larger ones use a hash map.
const SHORT: usize = 16;

impl<'a, 'h> ReadMatcher<'a, 'h> {
    fn new(txns: &'a Transactions<'h>) -> ReadMatcher<'a, 'h> {
        let count = txns.len();
        let mops = (0..to_id(count)).flat_map(|txn| txns.mops(txn));
        let writes = mops.filter(|mop| mop.kind() == MopKind::Write).count();
        let reads = (0..to_id(count)).map(|txn| txns.mops(txn).len());
        let reads = reads.sum::<usize>() - writes;
        let mut found = RegisterTxns {
            committed: Vec::with_capacity(count),
            read_starts: Vec::with_capacity(count + 1),
            reads: Vec::with_capacity(reads),
            write_starts: Vec::with_capacity(count + 1),
            writes: Vec::with_capacity(writes),
            key_count: txns.keys.len(),
            ..RegisterTxns::default()
        };
        found.read_starts.push(0);
        found.write_starts.push(0);
        ReadMatcher {
            txns,
            writers: WriterTable::with_capacity(writes),
            found,
            initial: initial_value(txns.history),
            nil_is_unknown: NIL_READS.word(&txns.history.header) == "unknown",
            keys: Vec::new(),
            before: Vec::new(),
            follows_own_write: Vec::new(),
            latest: FxHashMap::default(),
        }
    }

    fn record_anomaly(&mut self, kind: AnomalyKind, case: AnomalyInstance) {
        case.record(kind, &mut self.found.cases);
    }

    /// Links each micro-operation of `txn` to the previous one on the same key, and returns the
    /// micro-operations.
    fn link_mops_by_key(&mut self, txn: u32) -> &'h [Mop] {
        let mops = self.txns.mops(txn);
        let keys = mops.iter().map(|mop| self.txns.keys.id(mop.key()));
        self.keys.clear();
        self.keys.extend(keys);
        self.before.clear();
        self.follows_own_write.clear();
        self.latest.clear();
        for (at, key) in self.keys.iter().enumerate() {
            let before = if mops.len() <= SHORT {
                let earlier = self.keys[..at].iter().rposition(|other| other == key);
                earlier.map_or(NEVER, to_id)
            } else {
                self.latest.insert(*key, to_id(at)).unwrap_or(NEVER)
            };
            self.before.push(before);
            let earlier = mops.get(before as usize);
            let follows_own_write = earlier.is_some_and(|earlier| {
                earlier.kind() == MopKind::Write || self.follows_own_write[before as usize]
            });
            self.follows_own_write.push(follows_own_write);
        }
        mops
    }

    fn record_writes(&mut self, txn: u32) -> Result<(), Malformed> {
        let outcome = self.txns.outcome[txn as usize];
        self.found.committed.push(outcome == Outcome::Ok);
        let mops = self.link_mops_by_key(txn);
        if mops.iter().any(|mop| mop.kind() == MopKind::Append) {
            return Err(Malformed::Append(self.txns.invoke[txn as usize]));
        }
        let first = self.found.writes.len();
        for at in (0..mops.len()).rev() {
            let Some(value) =
                encode_scalar_value(mops[at]).filter(|_| mops[at].kind() == MopKind::Write)
            else {
                continue;
            };
            let key = self.keys[at];
            let is_last = if mops.len() <= SHORT {
                !self.found.writes[first..].contains(&key)
            } else {
                self.latest.insert(key, NEVER) != Some(NEVER)
            };
            if is_last {
                self.found.writes.push(key);
            }
            let writer = Writer::new(txn, outcome, !is_last);
            self.writers.insert(key, value, writer);
        }
        if outcome == Outcome::Fail {
            self.found.writes.truncate(first);
        }
        self.found.writes[first..].sort_unstable();
        self.found.write_starts.push(to_id(self.found.writes.len()));
        Ok(())
    }

    fn check_reads(&mut self, txn: u32) -> Result<(), Malformed> {
        let mops = self.link_mops_by_key(txn);
        for (at, mop) in mops.iter().enumerate() {
            if mop.kind() == MopKind::Read {
                self.found.read_count += 1;
                let list = Malformed::List(self.txns.invoke[txn as usize]);
                self.check_read(txn, mops, at, encode_scalar_value(*mop).ok_or(list)?);
            }
        }
        Ok(())
    }

    fn check_read(&mut self, txn: u32, mops: &[Mop], at: usize, value: u32) {
        if value == NIL && self.nil_is_unknown {
            return;
        }
        let (mop, key) = (mops[at], self.keys[at]);
        let case = |other| AnomalyInstance::new(txn, other, key, scalar_value(mop));
        if let Some(before) = mops.get(self.before[at] as usize) {
            let was_read = before.kind() == MopKind::Read;
            let is_uninformative =
                was_read && encode_scalar_value(*before) == Some(NIL) && self.nil_is_unknown;
            if encode_scalar_value(*before) != Some(value) && !is_uninformative {
                self.record_anomaly(AnomalyKind::Internal, case(None));
            } else if !was_read {
                return;
            }
        }
        let writer = self.writers.find(key, value);
        let ambiguous = |writers| AmbiguousRead {
            reader: txn,
            key,
            mop,
            writers,
        };
        let follows_own_write = self.follows_own_write[at];
        let read_of = |writer| Read {
            key,
            writer,
            follows_own_write,
        };
        let is_initial = self.initial == Some(value);
        match writer {
            None if is_initial => self.found.reads.push(read_of(INIT)),
            None => self.record_anomaly(AnomalyKind::GarbageRead, case(None)),
            Some(writer) if is_initial && !writer.is_failed() => {
                let found = ambiguous((INIT, writer.txn()));
                self.found.ambiguous.get_or_insert(found);
            }
            Some(_) if is_initial => self.found.reads.push(read_of(INIT)),
            Some(writer) if writer.is_ambiguous() => {
                let writers = self.writers.twice[&(key, value)];
                self.found.ambiguous.get_or_insert(ambiguous(writers));
            }
            Some(writer) if writer.is_failed() => {
                self.record_anomaly(AnomalyKind::G1a, case(Some(writer.txn())))
            }
            Some(writer) if writer.txn() == txn => {
                let writes_it = |other: &Mop| {
                    other.kind() == MopKind::Write
                        && other.key() == mop.key()
                        && other.value() == mop.value()
                };
                if !mops[..at].iter().any(writes_it) {
                    self.record_anomaly(AnomalyKind::FutureRead, case(None));
                }
            }
            Some(writer) => {
                let other = writer.txn();
                if writer.is_intermediate() {
                    self.record_anomaly(AnomalyKind::G1b, case(Some(other)));
                }
                self.found.committed[other as usize] = true;
                self.found.reads.push(read_of(other));
            }
        }
    }
}

/// Encodes a value as an integer that is unique within the history; `None` for a list.
fn encode_scalar_value(mop: Mop) -> Option<u32> {
    match mop.value() {
        MopValue::Nil => Some(NIL),
        MopValue::One(word) => Some(word.bits()),
        MopValue::List { .. } => None,
    }
}

fn scalar_value(mop: Mop) -> Option<history::Word> {
    match mop.value() {
        MopValue::One(word) => Some(word),
        _ => None,
    }
}

/// The encoded initial value; `None` if it does not occur in the history.
fn initial_value(history: &History) -> Option<u32> {
    let declared = history.header.params.get(INITIAL.name);
    let Some(value) = declared.filter(|value| !value.is_null()) else {
        return Some(NIL);
    };
    let mut words = history.mops().iter().filter_map(|mop| scalar_value(*mop));
    let is_initial = |word: &history::Word| match word.as_small() {
        Some(small) => value.as_u64() == Some(u64::from(small)),
        None => history.word(*word).to_json() == *value,
    };
    words.find(is_initial).map(history::Word::bits)
}

/// The transaction that wrote a value, with flags in the high bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Writer(u32);

/// Flag: two transactions wrote the value, and neither aborted.
const TWICE: u32 = 1 << 31;
/// Flag: the transaction wrote the same key again later.
const INTERMEDIATE: u32 = 1 << 30;
const FAILED: u32 = 1 << 29;
const FLAGS: u32 = TWICE | INTERMEDIATE | FAILED;
/// Marks an empty slot.
const FREE: Writer = Writer(u32::MAX);

impl Writer {
    fn new(txn: u32, outcome: Outcome, is_intermediate: bool) -> Writer {
        let failed = if outcome == Outcome::Fail { FAILED } else { 0 };
        let intermediate = if is_intermediate { INTERMEDIATE } else { 0 };
        Writer(txn | failed | intermediate)
    }

    fn txn(self) -> u32 {
        self.0 & !FLAGS
    }

    fn is_ambiguous(self) -> bool {
        self.0 & TWICE != 0
    }

    fn is_intermediate(self) -> bool {
        self.0 & INTERMEDIATE != 0
    }

    fn is_failed(self) -> bool {
        self.0 & FAILED != 0
    }
}

/// An open-addressing hash table from key and value to the writer.
struct WriterTable {
    slots: Vec<(u32, u32, Writer)>,
    shift: u32,
    twice: FxHashMap<(u32, u32), (u32, u32)>,
}

impl WriterTable {
    fn with_capacity(writes: usize) -> WriterTable {
        let size = (writes + writes / 2 + 2).next_power_of_two();
        WriterTable {
            slots: vec![(0, 0, FREE); size],
            shift: 64 - size.trailing_zeros(),
            twice: FxHashMap::default(),
        }
    }

    /// The slot that holds a value, or the empty slot where it belongs.
    fn find_slot(&self, key: u32, value: u32) -> usize {
        let hash = (u64::from(key) << 32 | u64::from(value)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut at = (hash >> self.shift) as usize;
        loop {
            let (other_key, other_value, writer) = self.slots[at];
            if writer == FREE || (other_key, other_value) == (key, value) {
                return at;
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
    }

    fn find(&self, key: u32, value: u32) -> Option<Writer> {
        let writer = self.slots[self.find_slot(key, value)].2;
        (writer != FREE).then_some(writer)
    }

    fn insert(&mut self, key: u32, value: u32, writer: Writer) {
        let at = self.find_slot(key, value);
        let old = self.slots[at].2;
        if old == FREE || old.is_failed() && !writer.is_failed() {
            self.slots[at] = (key, value, writer);
        } else if old.txn() == writer.txn() {
            if !writer.is_intermediate() {
                self.slots[at].2 = Writer(old.0 & !INTERMEDIATE);
            }
        } else if !writer.is_failed() {
            self.slots[at].2 = Writer(old.0 | TWICE);
            let both = (old.txn(), writer.txn());
            self.twice.entry((key, value)).or_insert(both);
        }
    }
}
