//! Checks that every fault could be healed.

use serde::{Deserialize, Serialize};

use crate::Observation;
use crate::evidence::Evidence;

/// A fault that the system under test refused to heal, for example by not readmitting a removed
/// member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedHeal {
    /// The fault's number in the plan.
    pub id: u64,
    /// The error that the nemesis reported.
    pub reason: String,
}

impl RefusedHeal {
    /// Creates the record for the fault with this number.
    pub fn new(id: u64, reason: String) -> RefusedHeal {
        RefusedHeal { id, reason }
    }
}

impl Observation for RefusedHeal {
    const FUNCTION: &'static str = "refused-heal";
}

pub(crate) fn describe_refused_heals(evidence: &Evidence<'_>) -> Vec<String> {
    let describe = |RefusedHeal { id, reason }| {
        format!("the system did not recover from fault {id} ({reason}): see its logs")
    };
    match RefusedHeal::read(evidence.history) {
        Ok(refusals) => refusals.into_iter().map(describe).collect(),
        Err(error) => vec![format!("a `refused-heal` event is malformed: {error}")],
    }
}
