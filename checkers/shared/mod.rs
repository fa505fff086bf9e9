//! Code that is not itself a property.
//!
//! Most modules are analyses that several checkers use, such as [`holds`] (locks and leases),
//! [`sets`], [`deliveries`] (queues), [`faults`], [`host`] (host stalls) and [`leaders`]. The
//! others build on the checkers: [`registry`] lists them, [`autodetect`] selects them,
//! [`interpretations`] runs them and [`docs`] documents them.

pub(crate) mod anomalies;
#[cfg(test)]
pub(crate) mod assertions;
pub(crate) mod assumed_reads;
pub(crate) mod autodetect;
pub(crate) mod causality;
pub(crate) mod condensed;
pub(crate) mod constraints;
pub(crate) mod damaged_nodes;
pub(crate) mod deliveries;
pub mod docs;
pub(crate) mod elements;
pub(crate) mod error_codes;
pub(crate) mod executions;
pub(crate) mod exits;
pub(crate) mod faults;
pub(crate) mod fields;
pub(crate) mod final_state;
pub(crate) mod groups;
pub(crate) mod hints;
pub(crate) mod holds;
pub(crate) mod host;
pub(crate) mod host_problems;
pub(crate) mod initial_state;
pub(crate) mod initial_values;
pub(crate) mod interpretations;
pub(crate) mod intervals;
pub mod leaders;
pub(crate) mod lock_interpretations;
pub(crate) mod log_operations;
pub(crate) mod membership;
pub(crate) mod minor_faults;
#[cfg(test)]
pub(crate) mod oracle;
pub mod params;
pub mod progress;
pub(crate) mod property;
pub mod prose;
pub(crate) mod registers;
pub(crate) mod registry;
pub(crate) mod sessions;
pub(crate) mod sets;
pub(crate) mod spans;
pub(crate) mod spelling;
pub mod suspicions;
pub(crate) mod topology;
pub(crate) mod unknown;
pub(crate) mod unread_keys;
pub(crate) mod vocabulary;
