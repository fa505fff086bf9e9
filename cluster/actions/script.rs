//! The parameters of a user-defined fault.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The commands of a user-defined fault. They run in the node's directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// Injects the fault.
    pub inject: String,
    /// Succeeds if, and only if, the fault took effect.
    pub verify: String,
    /// Undoes the fault; `None` for a single event, which is verified only once.
    pub heal: Option<String>,
    /// Environment variables.
    pub env: Vec<(String, String)>,
    /// The time limit of each command.
    pub timeout: Duration,
}
