//! The effects of faults, and the one function that says whether they leave a quorum.
//!
//! A fault records its [`Effect`]s. [`Conditions`] combines those that are active at one time, and
//! [`Conditions::quorum`] answers for one consensus group. The nemesis, the controller, the policy
//! and the checkers all ask it, so they cannot disagree. This crate is internal.

mod conditions;
mod effect;
mod group;
#[cfg(test)]
mod tests;

pub use conditions::{Cause, Conditions, Impairment, Timeouts};
pub use effect::{Effect, Kind};
pub use group::{Group, Leader, Quorum, Role, Weights, largest_clique, majority};
