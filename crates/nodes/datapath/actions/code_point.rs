//! A trigger that holds a goroutine at the start of a Go function.
//!
//! `Verify` checks the name, and `Arm` returns when a call is held. `Heal` releases it, unless the
//! action `Park` has taken it over, and reports a [`Hold`](super::file_trigger::Hold).

use serde::{Deserialize, Serialize};

/// The `nth` call of a function in one process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FunctionTrigger {
    pub function: String,
    #[serde(default = "super::file_trigger::first")]
    pub nth: u64,
    /// The nodes whose calls count; by default all servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
}
