//! Optional faults: one that did not take effect is a blind spot, as long as another fault did.

use serde::{Deserialize, Serialize};

use crate::Observation;

/// The faults of a plan that need not take effect.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionalFaults {
    /// The faults' numbers in the plan.
    pub ids: Vec<u64>,
}

impl OptionalFaults {
    /// Creates the record for the faults with these numbers.
    pub fn new(ids: Vec<u64>) -> OptionalFaults {
        OptionalFaults { ids }
    }
}

impl Observation for OptionalFaults {
    const FUNCTION: &'static str = "optional-faults";
}
