//! What a run records for the checkers beside its operations.

pub(crate) mod condensed;
pub mod effects;
pub(crate) mod executions;
