//! The path of every operation in a run: from a generator to a client, and from its reply to the
//! history and the run's live state. Start reading in `drive.rs`.
//!
//! It is apart from the rest of the controller so that a release build can optimize it alone. It knows
//! nothing of suites and cells. This crate is internal.

pub mod drive;
pub mod holders;
pub mod keys;
pub mod leaders;
pub mod link;
pub mod recorded;
pub mod recorder;
pub mod state;
pub mod steps;
pub mod successes;
