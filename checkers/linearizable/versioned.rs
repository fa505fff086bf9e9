//! The operations and the partially known state of a versioned register.

/// The value, and its revision or a lower bound on it.
pub(crate) type State = (u32, Revision);

/// A revision, or a lower bound on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Revision {
    /// Exactly this revision.
    Is(u64),
    /// At least this revision, after an indeterminate write.
    AtLeast(u64),
}

impl Revision {
    fn may_equal(self, revision: u64) -> bool {
        match self {
            Revision::Is(known) => known == revision,
            Revision::AtLeast(least) => least <= revision,
        }
    }

    /// The revision after a write that reported `next`; `None` if that is not larger.
    fn next_revision(self, next: Option<u64>) -> Option<Revision> {
        let (Revision::Is(known) | Revision::AtLeast(known)) = self;
        match next {
            None => Some(Revision::AtLeast(known.checked_add(1)?)),
            Some(next) => (next > known).then_some(Revision::Is(next)),
        }
    }
}

/// An operation on a versioned register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum VersionedOp {
    /// A read that returned this value and revision.
    Read(u32, u64),
    /// A write of this value, with its revision if known.
    Write(u32, Option<u64>),
    /// A conditional write of this value, with its revision if known.
    Cas(Expected, u32, Option<u64>),
}

impl VersionedOp {
    /// The state after the operation; `None` if it is impossible in the given state.
    pub(crate) fn next_state(self, (value, revision): State) -> Option<State> {
        match self {
            VersionedOp::Read(read, at) => {
                (read == value && revision.may_equal(at)).then_some((value, Revision::Is(at)))
            }
            VersionedOp::Write(new, at) => Some((new, revision.next_revision(at)?)),
            VersionedOp::Cas(Expected::Value(old), new, at) => {
                (old == value).then_some((new, revision.next_revision(at)?))
            }
            VersionedOp::Cas(Expected::Revision(old), new, at) => {
                let known = revision.may_equal(old).then_some(Revision::Is(old))?;
                Some((new, known.next_revision(at)?))
            }
        }
    }
}

/// The precondition of a compare-and-set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Expected {
    /// The register must hold this value.
    Value(u32),
    /// The register must be at this revision.
    Revision(u64),
}
