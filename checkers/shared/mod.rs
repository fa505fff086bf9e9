//! Code that is not itself a property.
//!
//! Most modules are analyses that several checkers use, such as [`sets`] and [`deliveries`] (queues).
//! The others build on the checkers: [`registry`] lists them, [`autodetect`] selects them,
//! [`interpretations`] runs them and [`docs`] documents them.

pub(crate) mod anomalies;
#[cfg(test)]
pub(crate) mod assertions;
pub(crate) mod assumed_reads;
pub(crate) mod autodetect;
pub(crate) mod causality;
pub(crate) mod claims;
pub(crate) mod condensed;
pub(crate) mod constraints;
pub(crate) mod deliveries;
pub mod docs;
pub(crate) mod elements;
pub(crate) mod executions;
pub(crate) mod hints;
pub(crate) mod initial_state;
pub(crate) mod initial_values;
pub(crate) mod interpretations;
pub(crate) mod lock_interpretations;
#[cfg(test)]
pub(crate) mod oracle;
pub mod params;
pub mod progress;
pub(crate) mod property;
pub mod prose;
pub(crate) mod registers;
pub(crate) mod registry;
pub(crate) mod rules;
pub(crate) mod sessions;
pub(crate) mod sets;
pub(crate) mod spelling;
pub mod suspicions;
pub(crate) mod vocabulary;
