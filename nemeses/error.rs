//! Plan validation errors, reported before any fault is injected.

/// Why a plan cannot be run as it is written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An invalid name, value or duration.
    #[error(transparent)]
    Spec(#[from] params::Error),
    /// A target of a kind that this fault does not accept.
    #[error("invalid target `{target}` for {fault}: {why}")]
    Target {
        /// The fault's name.
        fault: &'static str,
        /// The target as written.
        target: String,
        /// The kind of target that was expected.
        why: String,
    },
    /// A target that no node or link of this cluster can ever match.
    #[error("the target `{target}` matches nothing: {why}")]
    MatchesNothing {
        /// The target as written.
        target: String,
        /// A description of the nodes that the cluster lacks.
        why: String,
    },
    /// An invalid combination of parameters.
    #[error("{fault}: {why}")]
    Contradiction {
        /// The fault's name.
        fault: &'static str,
        /// A description of the conflict.
        why: String,
    },
    /// More servers would be affected at once than the quorum budget permits.
    #[error("{faults} would affect {harmed} servers at once, but `max-harmed` is {max}")]
    Budget {
        /// A description of the faults that together exceed the budget.
        faults: String,
        /// The number of servers that they would affect.
        harmed: usize,
        /// The maximum number of servers that may be affected at once.
        max: usize,
    },
    /// A random plan has no applicable fault, or no time for one.
    #[error("cannot generate a random plan: {0}")]
    NothingToDraw(String),
}
