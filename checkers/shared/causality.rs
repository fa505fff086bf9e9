//! Computes the causal order of register reads and writes.
//!
//! The causal past of an access consists of its session's earlier accesses, the write that it
//! observed, and their causal pasts. If a read observed write `b` while another write `a` to the
//! same key was in its past, `a` precedes `b` in the write order: otherwise the read would have
//! returned `a`.
//!
//! ```text
//! session 1   write a --.
//! session 2              read a --- write y ------.
//! session 3      write b --------------------.    |
//! session 4                            read y --- read b       so a comes before b
//! ```
//!
//! [`walk`] computes causal pasts and the resulting constraints; [`story`] builds counterexamples.
//! Sources: Ahamad et al., Causal Memory (1995); Bouajjani et al., On Verifying Causal Consistency
//! (2017), which defines the bad patterns checked here.

mod story;
mod walk;

use crate::shared::constraints::{Before, Constraints};
use crate::shared::registers::Registers;
use crate::{Budget, Exhausted};

pub(crate) use story::explain;
pub(crate) use walk::Sessions;

/// Why one access comes before another; all by their places.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    /// The session went on to it.
    Session,
    /// It is a read of that write.
    Saw,
    /// It is in its causal past.
    Past,
    /// It was in the past of this read, which saw the other write of the same key.
    Missed(u32),
}

/// A violation of causal consistency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Violation {
    /// A read saw the initial value, and a write of its key is in its past.
    Initial { write: u32, read: u32 },
    /// Each of these comes before the next, and the last before the first.
    Cycle(Vec<Before<Link>>),
}

/// How much is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    /// No read returns a value of which an overwritten one is in the past of the overwriting one,
    /// and that in its own: causal consistency.
    Causal,
    /// One order of writes besides, for all sessions: causal convergence.
    Convergent,
}

/// The ordering constraints that causality implies, and the first violation.
pub(crate) struct CausalOrder {
    /// All of it, by places; only with [`Level::Convergent`].
    pub(crate) constraints: Constraints<Link>,
    /// How many times a read told the order of two writes.
    pub(crate) missed: u64,
    /// What contradicts itself.
    pub(crate) broken: Option<Violation>,
}

/// Finds out what is before what: O(n s) for s sessions, and as much again for the writes of a key
/// that a read looks at.
///
/// # Errors
/// If the budget is used up.
pub(crate) fn explore(
    registers: &Registers,
    sessions: &Sessions,
    level: Level,
    budget: &Budget,
) -> Result<CausalOrder, Exhausted> {
    let mut found = walk::walk(registers, sessions, level, budget)?;
    if found.broken.is_some() || level == Level::Causal {
        return Ok(found);
    }
    for (place, access) in (0u32..).zip(&registers.accesses) {
        if let Some(next) = sessions.after(place) {
            found.constraints.add(place, next, Link::Session);
        }
        if let Some(write) = registers
            .write_of(access.version)
            .filter(|_| !access.is_write)
        {
            found.constraints.add(write, place, Link::Saw);
        }
    }
    found.broken = found.constraints.cycle(budget)?.map(Violation::Cycle);
    Ok(found)
}
