//! The parameters of a clock drift.

use serde::{Deserialize, Serialize};

/// Drift of the wall clock: it runs faster or slower than true time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockDrift {
    /// The rate, as a percentage of the true one.
    pub percent: u32,
}
