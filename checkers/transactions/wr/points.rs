//! The read and commit points of transactions, and their ordering constraints.

use crate::anomalies::{AnomalyKind, OrderKind};
use crate::id::to_id;
use crate::registers::{INIT, Read, RegisterTxns};

/// A constraint that the first read or commit point precedes the second.
pub(super) type Precedence = (u32, u32);

/// How a transaction is modelled: as one atomic step, or as separate read and commit steps
/// ("points").
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnModel {
    /// One point for reads and writes: serializability.
    One,
    /// A read point and a later commit point, with no conflicting write between them: snapshot
    /// isolation.
    Disjoint,
    /// A read point and a later commit point: prefix consistency.
    Two,
}

impl TxnModel {
    pub(super) fn anomaly_kind(self) -> AnomalyKind {
        match self {
            TxnModel::One => AnomalyKind::NoSerialOrder,
            TxnModel::Disjoint => AnomalyKind::NoSnapshotOrder,
            TxnModel::Two => AnomalyKind::PrefixViolation,
        }
    }
}

/// The transactions to order, and the constraints that apply.
#[derive(Clone, Copy)]
pub(super) struct OrderQuery<'a> {
    pub(super) registers: &'a RegisterTxns,
    pub(super) points: TxnModel,
    pub(super) needs: OrderKind,
    /// For each transaction, its first real-time successor.
    pub(super) after: &'a [u32],
}

impl OrderQuery<'_> {
    /// Whether a transaction has separate read and commit points. Read-only and write-only
    /// transactions never do.
    fn has_separate_read_point(self, txn: u32) -> bool {
        let (reads, writes) = (self.registers.reads(txn), self.registers.written_keys(txn));
        self.points != TxnModel::One && !reads.is_empty() && !writes.is_empty()
    }

    /// The id of a transaction's read point. The id of its commit point is the transaction's index.
    pub(super) fn read_point(self, txn: u32) -> u32 {
        if self.has_separate_read_point(txn) {
            txn + to_id(self.registers.len())
        } else {
            txn
        }
    }

    /// Returns a point's transaction, whether it is that transaction's read point, and whether it
    /// is its commit point.
    pub(super) fn decode_point(self, point: u32) -> (u32, bool, bool) {
        match point.checked_sub(to_id(self.registers.len())) {
            Some(txn) => (txn, true, false),
            None => (point, !self.has_separate_read_point(point), true),
        }
    }

    /// The two possible orderings if `other` also wrote the key of `read`: the read precedes that
    /// write, or that write precedes the version read.
    pub(super) fn read_write_orderings(
        self,
        reader: u32,
        read: Read,
        other: u32,
    ) -> OrderingChoice {
        let is_disjoint = self.points == TxnModel::Disjoint;
        // Writers of the same key must not overlap.
        let one = if is_disjoint && self.registers.written_version(reader, read.key).is_some() {
            (reader, self.read_point(other))
        } else {
            (self.read_point(reader), other)
        };
        let other = (read.writer != INIT).then(|| {
            if is_disjoint {
                (other, self.read_point(read.writer))
            } else {
                (other, read.writer)
            }
        });
        OrderingChoice { one, other }
    }

    /// The two possible orderings of two writers of one key: one must commit before the other
    /// begins.
    pub(super) fn write_write_orderings(self, first: u32, second: u32) -> OrderingChoice {
        OrderingChoice {
            one: (first, self.read_point(second)),
            other: Some((second, self.read_point(first))),
        }
    }
}

/// Two ordering constraints, of which one must hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OrderingChoice {
    pub(super) one: Precedence,
    pub(super) other: Option<Precedence>,
}
