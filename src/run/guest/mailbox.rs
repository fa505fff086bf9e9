//! The layout of the memory that the host shares with the guest, which is their only channel.
//! Snapshots do not include it, so a restored guest can get other instructions.
//!
//! ```text
//! 0       the words below, each 64 bits, little-endian
//! 4 KiB   an inspection, as JSON
//! 1 MiB   the job's archive and its private archive; at the end, the archive of the output
//! ```

use serde::{Deserialize, Serialize};

pub const BYTES: u64 = 1 << 30;
pub const INSPECTION_AT: u64 = 4 << 10;
pub const DATA_AT: u64 = 1 << 20;
pub const MAGIC: u64 = u64::from_le_bytes(*b"schism\0\x01");
/// The time of a stop or a branch that does not happen.
pub const NEVER: u64 = u64::MAX;

/// The files in the archive of the output.
pub const RUN_DIR: &str = "run";
pub const LOG: &str = "log";
pub const EXIT_CODE: &str = "exit";
pub const STDOUT: &str = "stdout";
pub const STDERR: &str = "stderr";

/// The index of a word. Times are those of the history.
#[derive(Debug, Clone, Copy)]
pub enum Word {
    // The host writes these.
    Magic = 0,
    JobBytes = 1,
    PrivateBytes = 2,
    InspectionBytes = 3,
    StopAtNs = 4,
    BranchAtNs = 5,
    BranchSeed = 6,
    // The guest writes these.
    Phase = 16,
    /// Changes while the guest is alive.
    Heartbeat = 17,
    /// The latest checkpoint.
    NowNs = 18,
    SuccessfulOperations = 19,
    OutputBytes = 20,
}

/// The values of [`Word::Phase`].
pub mod phase {
    /// The guest has not read anything from the mailbox yet.
    pub const BOOTED: u64 = 1;
    pub const STARTING: u64 = 2;
    pub const RECORDING: u64 = 3;
    pub const FINISHING: u64 = 4;
    pub const DONE: u64 = 5;
}

/// A time from which a run differs from the one with the same job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    pub at_ns: u64,
    pub seed: u64,
}

/// A request to stop the controller, and to look at nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Inspection {
    pub at_ns: u64,
    pub nodes: Vec<String>,
    /// Empty for stack dumps.
    pub command: Vec<String>,
}
