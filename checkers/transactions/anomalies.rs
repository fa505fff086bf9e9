//! Transaction anomalies, named as in the literature.
//!
//! [`super::page`] defines each kind and cites its source.
//!
//! A cycle that depends on session order has the suffix `-process`, and one that depends on
//! real-time order `-realtime`. There are no predicate reads, so every anti-dependency is an item
//! anti-dependency.

/// The kind of an anomaly, without its `-process` or `-realtime` suffix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum AnomalyKind {
    DuplicateElements,
    CyclicVersions,
    GarbageRead,
    IncompatibleOrder,
    G1a,
    DirtyUpdate,
    G1b,
    Internal,
    FutureRead,
    G0,
    G1c,
    ObservedVanishes,
    FracturedRead,
    CausalityViolation,
    LostUpdate,
    GMonotonic,
    GMsr,
    PrefixViolation,
    GSingle,
    GNonadjacent,
    G2Item,
    GUpdate,
    G2,
    NoSnapshotOrder,
    NoSerialOrder,
}

/// The ordering constraints that apply in addition to data dependencies: none, session order, or
/// session and real-time order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum OrderKind {
    Data,
    Process,
    Realtime,
}

impl OrderKind {
    /// All variants, weakest first.
    pub(crate) const ALL: [OrderKind; 3] =
        [OrderKind::Data, OrderKind::Process, OrderKind::Realtime];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Anomaly {
    pub(crate) needs: OrderKind,
    pub(crate) kind: AnomalyKind,
}

impl From<AnomalyKind> for Anomaly {
    fn from(kind: AnomalyKind) -> Anomaly {
        kind.with_order(OrderKind::Data)
    }
}

impl AnomalyKind {
    pub(crate) const fn with_order(self, needs: OrderKind) -> Anomaly {
        Anomaly { needs, kind: self }
    }

    /// The more general anomaly kinds that this kind implies.
    pub(crate) fn implied_kinds(self) -> &'static [AnomalyKind] {
        match self {
            AnomalyKind::GarbageRead
            | AnomalyKind::IncompatibleOrder
            | AnomalyKind::DirtyUpdate => &[AnomalyKind::G1a],
            AnomalyKind::FutureRead | AnomalyKind::G0 => &[AnomalyKind::G1c],
            AnomalyKind::ObservedVanishes => &[AnomalyKind::FracturedRead],
            AnomalyKind::FracturedRead => &[AnomalyKind::CausalityViolation],
            AnomalyKind::LostUpdate | AnomalyKind::GNonadjacent => &[AnomalyKind::G2Item],
            AnomalyKind::GMonotonic => &[AnomalyKind::GSingle],
            AnomalyKind::GMsr => &[AnomalyKind::PrefixViolation],
            AnomalyKind::GSingle | AnomalyKind::PrefixViolation | AnomalyKind::NoSnapshotOrder => {
                &[AnomalyKind::GNonadjacent]
            }
            // Every version order then has a G2-item cycle.
            AnomalyKind::NoSerialOrder => &[AnomalyKind::G2Item],
            AnomalyKind::G2Item | AnomalyKind::GUpdate => &[AnomalyKind::G2],
            _ => &[],
        }
    }

    fn name(self) -> &'static str {
        match self {
            AnomalyKind::DuplicateElements => "duplicate-elements",
            AnomalyKind::CyclicVersions => "cyclic-versions",
            AnomalyKind::GarbageRead => "garbage-read",
            AnomalyKind::IncompatibleOrder => "incompatible-order",
            AnomalyKind::G1a => "G1a",
            AnomalyKind::DirtyUpdate => "dirty-update",
            AnomalyKind::G1b => "G1b",
            AnomalyKind::Internal => "internal",
            AnomalyKind::FutureRead => "future-read",
            AnomalyKind::G0 => "G0",
            AnomalyKind::G1c => "G1c",
            AnomalyKind::ObservedVanishes => "observed-transaction-vanishes",
            AnomalyKind::FracturedRead => "fractured-read",
            AnomalyKind::CausalityViolation => "causality-violation",
            AnomalyKind::LostUpdate => "lost-update",
            AnomalyKind::GMonotonic => "G-monotonic",
            AnomalyKind::GMsr => "G-MSR",
            AnomalyKind::PrefixViolation => "prefix-violation",
            AnomalyKind::GSingle => "G-single",
            AnomalyKind::GNonadjacent => "G-nonadjacent",
            AnomalyKind::G2Item => "G2-item",
            AnomalyKind::GUpdate => "G-update",
            AnomalyKind::G2 => "G2",
            AnomalyKind::NoSnapshotOrder => "no-snapshot-order",
            AnomalyKind::NoSerialOrder => "no-serial-order",
        }
    }
}

impl Anomaly {
    /// Whether this anomaly is a special case of `other`, as G0 is of G1c, and G1c of G1c-process.
    pub(crate) fn implies(self, other: Anomaly) -> bool {
        let mut kinds = vec![self.kind];
        while let Some(kind) = kinds.pop() {
            if kind == other.kind {
                return self.needs <= other.needs;
            }
            kinds.extend(kind.implied_kinds());
        }
        false
    }
}

impl std::fmt::Display for Anomaly {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let suffix = match self.needs {
            OrderKind::Data => "",
            OrderKind::Process => "-process",
            OrderKind::Realtime => "-realtime",
        };
        write!(f, "{}{suffix}", self.kind.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn specific_anomalies_imply_general_ones() {
        let single = Anomaly::from(AnomalyKind::GSingle);
        assert!(single.implies(AnomalyKind::G2.with_order(OrderKind::Realtime)));
        assert!(single.implies(AnomalyKind::GNonadjacent.into()));
        assert!(
            !AnomalyKind::GSingle
                .with_order(OrderKind::Process)
                .implies(single)
        );
        assert!(!Anomaly::from(AnomalyKind::G2Item).implies(single));
        assert!(Anomaly::from(AnomalyKind::DirtyUpdate).implies(AnomalyKind::G1a.into()));
        assert_eq!(
            AnomalyKind::G2Item
                .with_order(OrderKind::Realtime)
                .to_string(),
            "G2-item-realtime"
        );
    }
}
