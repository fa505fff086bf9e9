//! Interprets a history that does not describe itself, as imported ones do not.
//!
//! [`autodetect`] selects checkers by the history's functions. [`recheck`] runs a checker, and tries a
//! violation again under the other interpretations that the remaining modules find.

pub(crate) mod assumed_reads;
pub(crate) mod autodetect;
pub(crate) mod hints;
pub(crate) mod initial_state;
pub(crate) mod initial_values;
pub(crate) mod locks;
pub(crate) mod recheck;
pub(crate) mod vocabulary;
