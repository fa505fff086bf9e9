//! Transaction anomalies, named as in the literature.
//!
//! [`super::page`] has their definitions and sources.
//!
//! A cycle that depends on session order has the suffix `-process`, and one that depends on
//! real-time order `-realtime`. There are no predicate reads, so every anti-dependency is an item
//! anti-dependency.

/// The kind of an anomaly, without its `-process` or `-realtime` suffix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Base {
    /// An element is in a list more than once, though it was appended once.
    DuplicateElements,
    /// The inferred version order of a key has a cycle.
    CyclicVersions,
    /// A read of a value that no transaction wrote.
    GarbageRead,
    /// Two reads of one list, neither a prefix of the other.
    IncompatibleOrder,
    /// A read of an aborted transaction's write.
    G1a,
    /// A committed write on top of an aborted transaction's write.
    DirtyUpdate,
    /// A read of a transaction's intermediate write.
    G1b,
    /// A read that contradicts its own transaction's earlier reads or writes.
    Internal,
    /// A read of a value that its own transaction writes later.
    FutureRead,
    /// A cycle of write dependencies.
    G0,
    /// A cycle of write and read dependencies.
    G1c,
    /// A transaction observes another, then reads a version older than that transaction's write.
    ObservedVanishes,
    /// A transaction observes only some of the writes of another transaction or of its session.
    FracturedRead,
    /// A transaction reads a version that was overwritten in its causal past.
    CausalityViolation,
    /// A transaction overwrites a version newer than the one it read.
    LostUpdate,
    /// A transaction reads a version older than one that its earlier operations depend on.
    GMonotonic,
    /// No monotonic sequence of per-read snapshots explains the reads.
    GMsr,
    /// No choice of per-transaction snapshots explains the reads.
    PrefixViolation,
    /// A cycle with one anti-dependency.
    GSingle,
    /// A cycle with anti-dependencies, no two of them adjacent.
    GNonadjacent,
    /// A cycle with two adjacent item anti-dependencies.
    G2Item,
    /// A cycle with at most one read-only transaction.
    GUpdate,
    /// A cycle with item or predicate anti-dependencies.
    G2,
    /// No choice of snapshots explains the reads without a write-write conflict.
    NoSnapshotOrder,
    /// No serial order of the transactions explains the reads.
    NoSerialOrder,
}

/// The weakest order, in addition to data dependencies, that an anomaly depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Needs {
    /// Data dependencies only.
    Data,
    /// Session order.
    Process,
    /// Real-time order.
    Realtime,
}

impl Needs {
    /// All variants, weakest first.
    pub(crate) const ALL: [Needs; 3] = [Needs::Data, Needs::Process, Needs::Realtime];
}

/// An anomaly kind and the order that it depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Anomaly {
    pub(crate) needs: Needs,
    pub(crate) base: Base,
}

impl From<Base> for Anomaly {
    fn from(base: Base) -> Anomaly {
        base.with(Needs::Data)
    }
}

impl Base {
    /// The anomaly of this kind that depends on the order `needs`.
    pub(crate) const fn with(self, needs: Needs) -> Anomaly {
        Anomaly { needs, base: self }
    }

    /// The kinds of which this kind is a special case.
    pub(crate) fn implied(self) -> &'static [Base] {
        match self {
            Base::GarbageRead | Base::IncompatibleOrder | Base::DirtyUpdate => &[Base::G1a],
            Base::FutureRead | Base::G0 => &[Base::G1c],
            Base::ObservedVanishes => &[Base::FracturedRead],
            Base::FracturedRead => &[Base::CausalityViolation],
            Base::LostUpdate | Base::GNonadjacent => &[Base::G2Item],
            Base::GMonotonic => &[Base::GSingle],
            Base::GMsr => &[Base::PrefixViolation],
            Base::GSingle | Base::PrefixViolation | Base::NoSnapshotOrder => &[Base::GNonadjacent],
            // Every version order then has a G2-item cycle.
            Base::NoSerialOrder => &[Base::G2Item],
            Base::G2Item | Base::GUpdate => &[Base::G2],
            _ => &[],
        }
    }

    fn name(self) -> &'static str {
        match self {
            Base::DuplicateElements => "duplicate-elements",
            Base::CyclicVersions => "cyclic-versions",
            Base::GarbageRead => "garbage-read",
            Base::IncompatibleOrder => "incompatible-order",
            Base::G1a => "G1a",
            Base::DirtyUpdate => "dirty-update",
            Base::G1b => "G1b",
            Base::Internal => "internal",
            Base::FutureRead => "future-read",
            Base::G0 => "G0",
            Base::G1c => "G1c",
            Base::ObservedVanishes => "observed-transaction-vanishes",
            Base::FracturedRead => "fractured-read",
            Base::CausalityViolation => "causality-violation",
            Base::LostUpdate => "lost-update",
            Base::GMonotonic => "G-monotonic",
            Base::GMsr => "G-MSR",
            Base::PrefixViolation => "prefix-violation",
            Base::GSingle => "G-single",
            Base::GNonadjacent => "G-nonadjacent",
            Base::G2Item => "G2-item",
            Base::GUpdate => "G-update",
            Base::G2 => "G2",
            Base::NoSnapshotOrder => "no-snapshot-order",
            Base::NoSerialOrder => "no-serial-order",
        }
    }
}

impl Anomaly {
    /// Whether this anomaly is a special case of `other`, as G0 is of G1c, and G1c of G1c-process.
    pub(crate) fn implies(self, other: Anomaly) -> bool {
        let mut bases = vec![self.base];
        while let Some(base) = bases.pop() {
            if base == other.base {
                return self.needs <= other.needs;
            }
            bases.extend(base.implied());
        }
        false
    }
}

impl std::fmt::Display for Anomaly {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let suffix = match self.needs {
            Needs::Data => "",
            Needs::Process => "-process",
            Needs::Realtime => "-realtime",
        };
        write!(f, "{}{suffix}", self.base.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn specific_anomalies_imply_general_ones() {
        let single = Anomaly::from(Base::GSingle);
        assert!(single.implies(Base::G2.with(Needs::Realtime)));
        assert!(single.implies(Base::GNonadjacent.into()));
        assert!(!Base::GSingle.with(Needs::Process).implies(single));
        assert!(!Anomaly::from(Base::G2Item).implies(single));
        assert!(Anomaly::from(Base::DirtyUpdate).implies(Base::G1a.into()));
        assert_eq!(
            Base::G2Item.with(Needs::Realtime).to_string(),
            "G2-item-realtime"
        );
    }
}
