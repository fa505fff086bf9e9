//! Whether a system served during its faults and recovered after them, under the [`rules`] that its
//! history follows. The crates `liveness` and `legacy` do the analysis.

pub mod progress;
pub(crate) mod rules;
pub mod suspicions;
