//! The FUSE layer over a data directory, which disk faults need.
//!
//! The layer is mounted over its own backing directory and writes through to it, so the data stays
//! in place when the node's mount namespace disappears. It never syncs the underlying disk: it only
//! keeps an undo log of the writes that are not durable yet.

mod filesystem;
pub mod held_calls;
mod inodes;
mod interception;
mod journal;
pub mod layer;
mod page_cache;
pub mod probe;
mod rules;
mod state;
mod sync_calls;
mod unsynced;
