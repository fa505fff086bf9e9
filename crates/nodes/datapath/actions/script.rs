//! The parameters of a user-defined fault.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The commands of a user-defined fault. They run in the node's directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// The command that injects the fault.
    pub inject: String,
    /// A command that succeeds if, and only if, the fault is in effect.
    pub verify: String,
    /// The command that undoes the fault; `None` for a one-shot fault, which is verified only once.
    pub heal: Option<String>,
    /// Environment variables.
    pub env: Vec<(String, String)>,
    /// The time limit of each command.
    pub timeout: Duration,
}
