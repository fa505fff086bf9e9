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
//! [`walk`] computes causal pasts and the resulting constraints; [`counterexample`] explains
//! violations. Sources: Ahamad et al., Causal Memory (1995); Bouajjani et al., On Verifying Causal
//! Consistency (2017), which defines the bad patterns checked here.

mod counterexample;
mod walk;

use crate::registers::accesses::Registers;
use crate::registers::constraints::{Before, Constraints};
use crate::{Budget, Exhausted};

pub(crate) use counterexample::explain;
pub(crate) use walk::Sessions;

/// Why one access precedes another. Accesses are identified by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    Session,
    /// The second access read the value that the first wrote.
    ReadsFrom,
    /// The first access is in the causal past of the second.
    Past,
    /// The first write was in the causal past of this read, which returned the second write to the
    /// same key.
    Missed(u32),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Inconsistency {
    /// A read saw the initial value, and a write of its key is in its past.
    Initial { write: u32, read: u32 },
    /// A cycle of ordering constraints.
    Cycle(Vec<Before<Link>>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    /// Causal consistency: no read returns a value that was overwritten in its causal past.
    Causal,
    /// Causal convergence: in addition, all sessions agree on one order of writes.
    Convergent,
}

/// The ordering constraints that causality implies, and the first violation.
pub(crate) struct CausalOrder {
    /// The constraints between accesses; only filled for [`Level::Convergent`].
    pub(crate) constraints: Constraints<Link>,
    /// How many write-order constraints were inferred from reads.
    pub(crate) missed: u64,
    pub(crate) violation: Option<Inconsistency>,
}

/// Computes the causal order: O(n s) for s sessions, plus as much for comparing each read with the
/// writes of its key.
///
/// # Errors
/// If the budget is exhausted.
pub(crate) fn causal_order(
    registers: &Registers,
    sessions: &Sessions,
    level: Level,
    budget: &Budget,
) -> Result<CausalOrder, Exhausted> {
    let mut found = walk::walk_in_causal_order(registers, sessions, level, budget)?;
    if found.violation.is_some() || level == Level::Causal {
        return Ok(found);
    }
    for (index, access) in (0u32..).zip(&registers.accesses) {
        if let Some(next) = sessions.next_in_session(index) {
            found.constraints.add_edge(index, next, Link::Session);
        }
        if let Some(write) = registers.source_write(access) {
            found.constraints.add_edge(write, index, Link::ReadsFrom);
        }
    }
    found.violation = found
        .constraints
        .find_cycle(budget)?
        .map(Inconsistency::Cycle);
    Ok(found)
}
