//! The state of a process that may be hung.

use serde::{Deserialize, Serialize};

/// What the threads of one process were doing.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProcessDump {
    /// Its id, in the node's pid namespace.
    pub pid: i32,
    /// The name of its program.
    pub command: String,
    /// A table of its threads, with their states and the kernel functions in which they wait.
    pub threads: String,
    /// Its runtime's stack dump, or why there is none.
    pub stacks: Result<String, String>,
}
