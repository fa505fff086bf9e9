//! Turns what users write into cells: suites, host lists and Compose files, and the software that
//! they name. Nothing here starts a cluster.

pub mod application;
pub mod backend;
pub mod compose;
pub mod configuration;
pub mod events;
pub mod functions;
pub mod install;
pub mod machines;
pub mod privacy;
pub mod services;
pub mod suite;
