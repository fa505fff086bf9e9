//! The code of a cluster that runs for every packet, file call or client message, and the types
//! that it shares with the crate `cluster`.
//!
//! It is a crate of its own so that a build can optimize it, and leave the much larger `cluster`
//! unoptimized. It is not a stable interface, except for what `cluster` re-exports.

// The three hot paths.
#[doc(hidden)]
pub mod channel;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod emulation;

pub mod actions;
#[doc(hidden)]
pub mod blocking;
pub mod clock;
#[doc(hidden)]
pub mod envelope;
pub mod error;
#[doc(hidden)]
pub mod frame;
pub mod journal;
pub mod links;
pub mod lock;
pub mod ports;
pub mod traffic;
#[doc(hidden)]
pub mod tree;
