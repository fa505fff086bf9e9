//! The read and commit points of transactions, and their ordering constraints.

use crate::anomalies::{Base, Needs};
use crate::id::number;
use crate::registers::{INIT, Read, Registers};

/// A constraint that the first point precedes the second.
pub(super) type Pair = (u32, u32);

/// The points at which transactions read and write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Points {
    /// One point for reads and writes: serializability.
    One,
    /// A read point and a later commit point, with no conflicting write between them: snapshot
    /// isolation.
    Disjoint,
    /// A read point and a later commit point: prefix consistency.
    Two,
}

impl Points {
    pub(super) fn base(self) -> Base {
        match self {
            Points::One => Base::NoSerialOrder,
            Points::Disjoint => Base::NoSnapshotOrder,
            Points::Two => Base::PrefixViolation,
        }
    }
}

/// The transactions to order, and the constraints that apply.
#[derive(Clone, Copy)]
pub(super) struct OrderQuery<'a> {
    pub(super) registers: &'a Registers,
    pub(super) points: Points,
    pub(super) needs: Needs,
    /// For each transaction, its first real-time successor.
    pub(super) after: &'a [u32],
}

impl OrderQuery<'_> {
    /// Whether a transaction needs two points. A read-only or write-only one needs only one.
    fn is_split(self, txn: u32) -> bool {
        let (reads, writes) = (self.registers.reads(txn), self.registers.writes(txn));
        self.points != Points::One && !reads.is_empty() && !writes.is_empty()
    }

    /// The point at which a transaction reads. Its commit point has the transaction's index.
    pub(super) fn read_point(self, txn: u32) -> u32 {
        match self.is_split(txn) {
            true => txn + number(self.registers.len()),
            false => txn,
        }
    }

    /// The transaction of a point, whether it reads there, and whether it commits there.
    pub(super) fn decode_point(self, point: u32) -> (u32, bool, bool) {
        match point.checked_sub(number(self.registers.len())) {
            Some(txn) => (txn, true, false),
            None => (point, !self.is_split(point), true),
        }
    }

    /// The alternatives if `other` also wrote the key of `read`: the read precedes that write, or
    /// that write precedes the version read.
    pub(super) fn read_alternatives(self, reader: u32, read: Read, other: u32) -> Alternatives {
        let is_disjoint = self.points == Points::Disjoint;
        // Writers of the same key must not overlap.
        let one = match is_disjoint && self.registers.version(reader, read.key).is_some() {
            true => (reader, self.read_point(other)),
            false => (self.read_point(reader), other),
        };
        let other = (read.writer != INIT).then(|| match is_disjoint {
            true => (other, self.read_point(read.writer)),
            false => (other, read.writer),
        });
        Alternatives { one, other }
    }

    /// The alternatives for two writers of one key: either must commit before the other begins.
    pub(super) fn write_alternatives(self, first: u32, second: u32) -> Alternatives {
        Alternatives {
            one: (first, self.read_point(second)),
            other: Some((second, self.read_point(first))),
        }
    }
}

/// Two ordering constraints, of which one must hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Alternatives {
    pub(super) one: Pair,
    pub(super) other: Option<Pair>,
}
