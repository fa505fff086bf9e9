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

/// The weakest order, in addition to data dependencies, that an anomaly depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Needs {
    Data,
    Process,
    Realtime,
}

impl Needs {
    /// All variants, weakest first.
    pub(crate) const ALL: [Needs; 3] = [Needs::Data, Needs::Process, Needs::Realtime];
}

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
