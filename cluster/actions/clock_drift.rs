//! The parameters of a clock drift.

use serde::{Deserialize, Serialize};

/// A wrong rate of the wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockDrift {
    /// The rate, as a percentage of the true one.
    pub percent: u32,
}
