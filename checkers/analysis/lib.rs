//! Reads what happened in a run from its history: faults, leaders, members, locks, exits and host
//! problems. Nothing here decides a property.
//!
//! This crate is internal. `checkers` re-exports the items that are stable.

pub mod damaged_nodes;
pub mod error_codes;
pub mod exit_reasons;
pub mod exits;
pub mod faults;
pub mod fields;
pub mod groups;
pub mod holds;
pub mod host;
pub mod host_problems;
pub mod intervals;
pub mod leaders;
pub mod log_operations;
pub mod membership;
pub mod spans;
pub mod unknown;
pub mod unread_keys;
