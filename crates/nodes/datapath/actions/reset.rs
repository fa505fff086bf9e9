//! The parameters of TCP connection resets.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ports::Ports;

/// Which connections to reset, and how often.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reset {
    /// Selects connections by their local or remote port.
    pub ports: Ports,
    /// The interval between resets until the fault is healed; `None` to reset once.
    pub every: Option<Duration>,
}
