//! What a run records for the checkers beside its operations.

pub(crate) mod condensed;
pub(crate) mod executions;
