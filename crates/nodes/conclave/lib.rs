//! conclave: a small replicated coordination service (registers, sessions, locks, leader election,
//! sets, ids, watches) on Raft, and the vault, a protected resource that checks fencing tokens.
//!
//! It is schism's reference system under test. With no bug flag set, it upholds every guarantee in
//! [`api`] under crashes, pauses and partitions. Each flag in [`faults`] seeds one real-world bug,
//! to show that a checker detects it. It is not a production database: its state is held in memory
//! and in one snapshot file.
//!
//! [`api`] is the client API, [`machine`] the state machine and [`storage`] the durable state.
//! [`node`] runs [`raft`], [`peers`] carries messages between nodes, and [`leases`] expires
//! sessions. [`mod@vault`] is a separate process.

pub mod api;
pub mod clock;
mod error;
pub mod faults;
pub mod frames;
pub mod handle;
pub mod leases;
pub mod machine;
pub mod node;
pub mod peers;
pub mod pending;
pub mod raft;
pub mod routes;
pub mod serve;
pub mod storage;
pub mod trace;
pub mod vault;
pub mod web;

pub use error::Error;
pub use serve::{ServeArgs, serve};
pub use vault::{VaultArgs, vault};
