//! The parameters of disk faults, which need a FUSE layer over the data directory.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The device that the layer needs.
pub(crate) const DEVICE: &str = "/dev/fuse";

/// A fault of the disk under the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Disk {
    /// Drops the writes that were not synced. The services must have exited.
    PowerLoss {
        /// Whether those before a random sector of each file survive.
        torn: bool,
    },
    /// Changes the outcome of calls until it is healed.
    Impair(Impairment),
    /// Makes every write so far durable, when it is prepared. It is no fault.
    Sync,
}

/// What happens to calls.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Impairment {
    /// They are delayed.
    Slow {
        /// The affected calls.
        operations: Operations,
        /// The delay of each, unless the fault is healed first.
        delay: Duration,
    },
    /// They fail with `EIO`.
    Error {
        /// The affected calls.
        operations: Operations,
        /// The probability that one fails.
        probability: f64,
    },
    /// Those that allocate space fail with `ENOSPC`.
    Full {
        /// Whether overwriting allocates space, as on a copy-on-write file system.
        overwrites: bool,
    },
    /// Like [`Impairment::Error`], and a failed sync marks its writes as clean, as Linux does.
    Discard {
        /// The affected calls.
        operations: Operations,
        /// The probability that one fails.
        probability: f64,
    },
}

/// A class of file system calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Operations {
    /// `fsync`, `fdatasync`, `msync` and synchronous writes.
    Sync,
    /// Writes.
    Write,
    /// Reads that miss the page cache.
    Read,
    /// All of these.
    All,
}
