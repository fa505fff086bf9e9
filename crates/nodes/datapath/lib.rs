//! The code of a cluster that runs for every packet, file call or client message, and the types
//! that it shares with the crate `cluster`.
//!
//! It is a crate of its own so that a build can optimize it, and leave the much larger `cluster`
//! unoptimized. It is not a stable interface, except for what `cluster` re-exports.

// The three hot paths.
pub mod channel;
pub mod disk;
pub mod emulation;

pub mod actions;
pub mod blocking;
pub mod clock;
pub mod envelope;
pub mod error;
pub mod frame;
pub mod journal;
pub mod links;
pub mod lock;
pub mod ports;
pub mod seccomp;
pub mod traffic;
pub mod tree;
