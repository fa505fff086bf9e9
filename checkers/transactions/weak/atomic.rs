//! Derives commit-order constraints from direct reads, for monotonic atomic view and read atomic.
//!
//! For each reader and each transaction that it read from, the read set is intersected with the
//! write set by iterating over the smaller one: O(n sqrt n) in total.

use verdict::{Budget, Exhausted};

use super::query::{Constraint, Visibility, VisibilityQuery};
use super::ready::SPEND_EVERY;
use crate::anomalies::OrderKind;
use crate::input::NEVER;
use crate::registers::{INIT, Read, RegisterTxns};

pub(super) fn derive_constraints(
    query: VisibilityQuery<'_>,
    budget: &Budget,
) -> Result<Vec<Constraint>, Exhausted> {
    let registers = query.registers;
    let mut scan = ConstraintFinder {
        registers,
        reader: 0,
        by_key: Vec::new(),
        observed: Vec::new(),
        found: Vec::new(),
    };
    let mut steps = 0;
    for txn in (0..).take(registers.len()) {
        steps += scan.add_txn_constraints(txn, query.visibility);
        if txn % SPEND_EVERY == 0 {
            budget.spend(steps + u64::from(SPEND_EVERY))?;
            budget.hold(registers.heap_bytes() + 12 * scan.found.capacity() as u64)?;
            steps = 0;
        }
    }
    if query.visibility == Visibility::Read && query.needs > OrderKind::Data {
        scan.add_session_constraints(query.session);
    }
    Ok(scan.found)
}

struct ConstraintFinder<'r> {
    registers: &'r RegisterTxns,
    reader: u32,
    /// Key and index of each read of the current transaction, sorted.
    by_key: Vec<(u32, u32)>,
    /// The transactions that the current one read from, each with the index of the first such read.
    observed: Vec<(u32, u32)>,
    found: Vec<Constraint>,
}

impl ConstraintFinder<'_> {
    /// Derives commit-order constraints from one transaction's reads. Returns the budget steps
    /// used.
    fn add_txn_constraints(&mut self, txn: u32, visibility: Visibility) -> u64 {
        let reads = self.registers.reads(txn);
        if reads.len() < 2 {
            return 1;
        }
        self.reader = txn;
        let positions = || (0..).zip(reads);
        self.by_key.clear();
        self.by_key
            .extend(positions().map(|(at, read)| (read.key, at)));
        self.by_key.sort_unstable();
        self.observed.clear();
        let others = positions().filter(|(_, read)| read.writer != INIT);
        self.observed
            .extend(others.map(|(at, read)| (read.writer, at)));
        self.observed.sort_unstable();
        self.observed.dedup_by_key(|(writer, _)| *writer);
        let mut steps = reads.len() as u64;
        for at in 0..self.observed.len() {
            let (other, since) = self.observed[at];
            let since = if visibility == Visibility::Observed {
                since + 1
            } else {
                0
            };
            steps += self.add_writer_constraints(reads, other, since);
        }
        // Two versions of one key must be ordered as they were read.
        for pair in 1..self.by_key.len() {
            let ((key, first), (other, second)) = (self.by_key[pair - 1], self.by_key[pair]);
            let first = reads[first as usize].writer;
            if key == other && first != INIT {
                self.add_constraint(first, reads[second as usize].writer);
            }
        }
        steps
    }

    /// For each read from index `since` on of a key that `other` wrote, orders `other` before the
    /// read's writer. Returns the budget steps used.
    fn add_writer_constraints(&mut self, reads: &[Read], other: u32, since: u32) -> u64 {
        let registers = self.registers;
        let writes = registers.written_keys(other);
        if writes.len() <= self.by_key.len() {
            for &key in writes {
                let position = self.by_key.partition_point(|&read| read < (key, since));
                if let Some(&(_, at)) = self.by_key.get(position).filter(|read| read.0 == key) {
                    self.add_constraint(other, reads[at as usize].writer);
                }
            }
            return writes.len() as u64;
        }
        for at in 0..self.by_key.len() {
            let (key, position) = self.by_key[at];
            if position >= since && writes.binary_search(&key).is_ok() {
                self.add_constraint(other, reads[position as usize].writer);
            }
        }
        self.by_key.len() as u64
    }

    fn add_constraint(&mut self, first: u32, second: u32) {
        if first != second && first != self.reader {
            self.found.push(Constraint {
                first,
                second,
                reader: self.reader,
            });
        }
    }

    /// Orders a session's last earlier write of a key before the version that a later read
    /// returned.
    fn add_session_constraints(&mut self, session: &[u32]) {
        let registers = self.registers;
        let mut by_session: Vec<u32> = (0..).take(registers.len()).collect();
        by_session.retain(|&txn| registers.committed[txn as usize]);
        by_session.sort_by_key(|&txn| session[txn as usize]);
        // The session and transaction of the last write to each key.
        let mut last = vec![(NEVER, NEVER); registers.key_count()];
        for txn in by_session {
            self.reader = txn;
            let session = session[txn as usize];
            for read in registers.reads(txn) {
                let (of, writer) = last[read.key as usize];
                if of == session {
                    self.add_constraint(writer, read.writer);
                }
            }
            for &key in registers.written_keys(txn) {
                last[key as usize] = (session, txn);
            }
        }
    }
}
