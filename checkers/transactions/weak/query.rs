//! The input of a visibility check, and the commit-order constraints that it derives.

use crate::anomalies::{Base, Needs};
use crate::graph::Dep;
use crate::registers::{INIT, Read, Registers};

/// Which other transactions are visible to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Visibility {
    /// What it has read something of before.
    Observed,
    /// What it reads something of, and its session.
    Read,
    /// What is before it by reads and sessions.
    Past,
}

impl Visibility {
    /// The anomaly of a history that is not of the level.
    pub(crate) fn base(self) -> Base {
        match self {
            Visibility::Observed => Base::ObservedVanishes,
            Visibility::Read => Base::FracturedRead,
            Visibility::Past => Base::CausalityViolation,
        }
    }
}

/// The input of a visibility check.
#[derive(Clone, Copy)]
pub(crate) struct VisibilityQuery<'a> {
    pub(crate) registers: &'a Registers,
    pub(crate) sees: Visibility,
    /// Whether the order of sessions counts, and that of real time, which only counts for the past.
    pub(crate) needs: Needs,
    pub(crate) session: &'a [u32],
    /// For each transaction the first that began after it had ended.
    pub(crate) after: &'a [u32],
    /// The order of versions, where it is known.
    pub(crate) order: Option<Order<'a>>,
}

/// The order in which the versions of each key were written.
#[derive(Clone, Copy)]
pub(crate) struct Order<'a> {
    /// The place of each version: the same for several that were never read, which are the last.
    pub(crate) places: &'a [u32],
    /// Whether it agrees with reads and sessions.
    pub(crate) keeps_sessions: bool,
}

impl Order<'_> {
    /// Whether a transaction wrote the key of a read after what was read.
    pub(crate) fn is_after(self, registers: &Registers, txn: u32, read: Read) -> bool {
        let Some(version) = registers.version(txn, read.key) else {
            return false;
        };
        let place = |version: u32| self.places[version as usize];
        let writer = Some(read.writer).filter(|&writer| writer != INIT);
        let other = writer.and_then(|writer| registers.version(writer, read.key));
        other.is_none_or(|other| place(version) > place(other))
    }
}

/// One transaction has to commit before another, because a third read the other's write of a key
/// though it saw the first's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Before {
    pub(crate) first: u32,
    /// [`INIT`] if the third read the value before the first write, which is a violation already.
    pub(crate) second: u32,
    pub(crate) reader: u32,
}

/// A transaction, and why it has to commit before the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) txn: u32,
    pub(crate) why: StepReason,
}

/// The reason why one transaction must commit before another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepReason {
    Dep(Dep),
    /// This transaction saw it, and read what the other wrote.
    Seen(u32),
    /// It wrote this key before the other, as the order of versions shows.
    Earlier(u32),
}
