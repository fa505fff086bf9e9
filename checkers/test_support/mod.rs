//! Helpers for the unit tests of checkers.

pub(crate) mod assertions;
pub(crate) mod oracle;
