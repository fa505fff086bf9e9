//! Turns what users write into cells: suites and host lists, and the software that
//! they name. Nothing here starts a cluster.

pub mod application;
pub mod backend;
pub mod events;
pub mod install;
pub mod machines;
pub mod services;
pub mod suite;
