//! `schism sweep --servers`: crashes a server at each of its distinct file calls, and tries each partial partition.
//!
//! ```text
//! activities --> recording --> points --> agenda --> script --> measure --> record --> status --> page
//! ```
//!
//! A run tries several points on one cluster, as the `phases` of an ordinary cell. If it does not pass, its
//! points are tried again in smaller groups, so each point gets a verdict from the ordinary checkers.
//!
//! One workload runs at every point. A workload sees only its own part of the servers' state, so each of the
//! others repeats a few points of each activity.

pub mod activities;
mod agenda;
pub mod measure;
pub mod page;
mod points;
pub mod record;
mod rows;
pub mod scheduler;
mod script;
mod shapes;
mod status;
#[cfg(test)]
mod tests;
pub mod workloads;
