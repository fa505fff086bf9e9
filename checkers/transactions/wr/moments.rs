//! The read and commit points (moments) of transactions, and their ordering constraints.

use crate::anomalies::{Base, Needs};
use crate::id::number;
use crate::registers::{INIT, Read, Registers};

/// A moment that has to be before another.
pub(super) type Pair = (u32, u32);

/// When transactions read and write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moments {
    /// All at once: serializable.
    One,
    /// First all reads, then all writes, and between them nobody else writes the same: snapshot
    /// isolation.
    Apart,
    /// First all reads, then all writes: prefix consistent.
    Two,
}

impl Moments {
    /// The anomaly of transactions that have no order.
    pub(super) fn base(self) -> Base {
        match self {
            Moments::One => Base::NoSerialOrder,
            Moments::Apart => Base::NoSnapshotOrder,
            Moments::Two => Base::PrefixViolation,
        }
    }
}

/// The transactions to order, and the constraints that apply.
#[derive(Clone, Copy)]
pub(super) struct OrderQuery<'a> {
    pub(super) registers: &'a Registers,
    pub(super) moments: Moments,
    pub(super) needs: Needs,
    /// For each transaction the first that began after it had ended.
    pub(super) after: &'a [u32],
}

impl OrderQuery<'_> {
    /// Whether a transaction needs two moments: what only reads or only writes does with one.
    fn is_split(self, txn: u32) -> bool {
        let (reads, writes) = (self.registers.reads(txn), self.registers.writes(txn));
        self.moments != Moments::One && !reads.is_empty() && !writes.is_empty()
    }

    /// The moment at which a transaction reads. That at which it commits has its number.
    pub(super) fn begin(self, txn: u32) -> u32 {
        match self.is_split(txn) {
            true => txn + number(self.registers.len()),
            false => txn,
        }
    }

    /// The transaction of a moment, whether it reads then, and whether it commits then.
    pub(super) fn what(self, moment: u32) -> (u32, bool, bool) {
        match moment.checked_sub(number(self.registers.len())) {
            Some(txn) => (txn, true, false),
            None => (moment, !self.is_split(moment), true),
        }
    }

    /// What follows if a transaction reads a key and another than the one that it reads of wrote it
    /// too: it reads before that, or that was written before what it reads.
    pub(super) fn around_read(self, reader: u32, read: Read, other: u32) -> Alternatives {
        let is_apart = self.moments == Moments::Apart;
        // Two that write the same do not overlap.
        let one = match is_apart && self.registers.version(reader, read.key).is_some() {
            true => (reader, self.begin(other)),
            false => (self.begin(reader), other),
        };
        let other = (read.writer != INIT).then(|| match is_apart {
            true => (other, self.begin(read.writer)),
            false => (other, read.writer),
        });
        Alternatives { one, other }
    }

    /// What follows if two transactions that must not overlap write the same key.
    pub(super) fn around_writes(self, first: u32, second: u32) -> Alternatives {
        Alternatives {
            one: (first, self.begin(second)),
            other: Some((second, self.begin(first))),
        }
    }
}

/// Two ordering constraints, of which one must hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Alternatives {
    pub(super) one: Pair,
    pub(super) other: Option<Pair>,
}
