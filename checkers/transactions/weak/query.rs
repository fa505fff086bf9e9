//! The input of a visibility check, and the commit-order constraints that it derives.

use crate::anomalies::{AnomalyKind, OrderKind};
use crate::graph::Dep;
use crate::registers::{INIT, Read, RegisterTxns};

/// Which other transactions are visible to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Visibility {
    /// The writers of the transaction's earlier reads.
    Observed,
    /// The writers of all of the transaction's reads, and its session predecessors.
    Read,
    /// The transaction's causal past.
    Past,
}

impl Visibility {
    pub(crate) fn anomaly_kind(self) -> AnomalyKind {
        match self {
            Visibility::Observed => AnomalyKind::ObservedVanishes,
            Visibility::Read => AnomalyKind::FracturedRead,
            Visibility::Past => AnomalyKind::CausalityViolation,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct VisibilityQuery<'a> {
    pub(crate) registers: &'a RegisterTxns,
    pub(crate) visibility: Visibility,
    /// The ordering constraints that apply. Real-time order affects only [`Visibility::Past`].
    pub(crate) needs: OrderKind,
    pub(crate) session: &'a [u32],
    /// For each transaction, its first real-time successor.
    pub(crate) after: &'a [u32],
    /// The version order, if it is known.
    pub(crate) order: Option<VersionOrder<'a>>,
}

/// The order in which the versions of each key were written.
#[derive(Clone, Copy)]
pub(crate) struct VersionOrder<'a> {
    /// The position of each version. Unobserved versions share the last position.
    pub(crate) positions: &'a [u32],
    /// Whether the version order is consistent with read dependencies and session order.
    pub(crate) keeps_sessions: bool,
}

impl VersionOrder<'_> {
    /// Whether `txn` wrote a later version of the key than the one that `read` returned.
    pub(crate) fn wrote_later_version(
        self,
        registers: &RegisterTxns,
        txn: u32,
        read: Read,
    ) -> bool {
        let Some(version) = registers.written_version(txn, read.key) else {
            return false;
        };
        let position = |version: u32| self.positions[version as usize];
        let writer = Some(read.writer).filter(|&writer| writer != INIT);
        let other = writer.and_then(|writer| registers.written_version(writer, read.key));
        other.is_none_or(|other| position(version) > position(other))
    }
}

/// A constraint that `first` commits before `second`, because `reader` read a key from `second`
/// although it saw `first`, which also wrote that key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Constraint {
    pub(crate) first: u32,
    /// The writer of the value read; [`INIT`] for the initial value, which is a violation by
    /// itself.
    pub(crate) second: u32,
    pub(crate) reader: u32,
}

/// A transaction, and why it has to commit before the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) txn: u32,
    pub(crate) why: StepReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepReason {
    Dep(Dep),
    /// The first transaction is visible to this reader, which nevertheless read the second
    /// transaction's write.
    VisibleTo(u32),
    /// The first transaction precedes the second in the version order of the given key.
    Earlier(u32),
}
