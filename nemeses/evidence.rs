//! Evidence that a step of a fault succeeded or failed: a readable summary and the supporting data.

use serde_json::Value;

/// The observations of one step: a readable summary and the supporting data.
#[derive(Debug, Clone, PartialEq)]
pub struct Evidence {
    /// The readable summary.
    pub says: String,
    /// The supporting data, or `null`.
    pub facts: Value,
}

impl Evidence {
    /// Evidence with a summary and supporting data.
    pub fn new(says: String, facts: Value) -> Evidence {
        Evidence { says, facts }
    }

    /// Evidence with only a summary.
    pub fn says(says: String) -> Evidence {
        Evidence {
            says,
            facts: Value::Null,
        }
    }
}

impl From<String> for Evidence {
    fn from(says: String) -> Evidence {
        Evidence::says(says)
    }
}

/// The evidence that a step succeeded (`Ok`) or failed (`Err`).
pub type Proof = Result<Evidence, Evidence>;
