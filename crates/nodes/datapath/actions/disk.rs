//! The parameters of disk faults, which need a FUSE layer over the data directory.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The FUSE device, which the disk layer needs.
pub const DEVICE: &str = "/dev/fuse";

/// A fault of the disk under the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Disk {
    /// Drops the writes that were not synced. The services must have exited.
    PowerLoss {
        /// Whether the unsynced writes before a random sector of each file survive.
        torn: bool,
    },
    /// Delays or fails file system calls until the fault is healed.
    Impair(Impairment),
    /// Makes all earlier writes durable in the `Prepare` stage. Injects no fault.
    Sync,
    /// Mounts the layer in the `Prepare` stage, for file triggers. Injects no fault.
    Mount,
}

/// The effect of a disk fault on file system calls.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Impairment {
    /// Calls are delayed.
    Slow {
        /// The affected calls.
        operations: Operations,
        /// The delay of each call, unless the fault is healed first.
        delay: Duration,
    },
    /// Calls fail with `EIO`.
    Error {
        /// The affected calls.
        operations: Operations,
        /// The probability that a call fails.
        probability: f64,
    },
    /// Calls that allocate space fail with `ENOSPC`.
    Full {
        /// Whether overwriting allocates space, as on a copy-on-write file system.
        overwrites: bool,
    },
    /// Like [`Impairment::Full`], but small files can still be created and written.
    NearlyFull {
        /// Whether overwriting a large file allocates space.
        overwrites: bool,
    },
    /// Like [`Impairment::Error`], and a failed sync marks its writes as clean, as Linux does.
    Discard {
        /// The affected calls.
        operations: Operations,
        /// The probability that a call fails.
        probability: f64,
    },
}

/// A class of file system calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operations {
    /// `fsync`, `fdatasync`, `msync` and synchronous writes.
    Sync,
    /// Writes.
    Write,
    /// Reads that miss the page cache.
    Read,
    /// Syncs, writes and reads.
    All,
}
