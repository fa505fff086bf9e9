//! Analyses of locks that only the checkers need. The holds of a history, which reports and the
//! liveness rules read too, are in `analysis::holds`.

pub(crate) mod claims;
