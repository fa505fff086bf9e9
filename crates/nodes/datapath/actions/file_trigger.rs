//! The parameters of a trigger that holds a file system call until a fault has been installed.
//!
//! The `Arm` stage returns when the call is held, with its `path` in the report's facts. The `Heal`
//! stage stops counting and releases the call, and reports a [`Hold`]. Until the trigger fires, the
//! `Verify` stage reports the calls of every kind since `Arm`. All need the disk layer.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::damage::parse_glob;

/// The longest time for which a call is held, whatever the controller does.
pub const HOLD_MAX: Duration = Duration::from_secs(2);

/// The `nth` call of one kind on matching files of a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileTrigger {
    /// A glob pattern for file names or paths relative to the data directory.
    pub file: String,
    /// The kind of call.
    pub call: FileCall,
    /// Which of a node's matching calls is held, from 1.
    #[serde(default = "first")]
    pub nth: u64,
    /// The servers whose calls count, as the target of a fault; by default all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Whether the call is performed first, and only its return is held.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after: bool,
    /// How long the call is held before the fault begins, such as `100ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
}

/// How often a server made one kind of call on one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallCount {
    pub call: FileCall,
    pub path: String,
    pub count: u64,
}

pub(super) fn first() -> u64 {
    1
}

impl FileTrigger {
    /// Creates a trigger; see [`FileTrigger::check`].
    pub fn new(file: &str, call: FileCall, nth: u64) -> FileTrigger {
        FileTrigger {
            file: file.to_owned(),
            call,
            nth,
            target: None,
            after: false,
            hold: None,
        }
    }

    /// Validates the glob pattern.
    ///
    /// # Errors
    /// Returns a message if the pattern is invalid.
    pub fn check(&self) -> Result<(), String> {
        parse_glob("file", &self.file)
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

/// A kind of call that changes a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileCall {
    /// A write, but not the writeback of mapped pages.
    Write,
    /// `fsync`, `fdatasync`, `msync` or a synchronous write, on a regular file.
    Sync,
    /// A rename whose old or new path matches.
    Rename,
    /// The removal of a file.
    Unlink,
    /// The creation of a file or a directory.
    Create,
    /// A change of a file's length, also by opening it with `O_TRUNC`.
    Truncate,
    /// `fsync` on a directory. The data directory itself has the path `.`.
    SyncDir,
}

impl fmt::Display for FileCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FileCall::Write => "write",
            FileCall::Sync => "sync",
            FileCall::Rename => "rename",
            FileCall::Unlink => "unlink",
            FileCall::Create => "create",
            FileCall::Truncate => "truncate",
            FileCall::SyncDir => "sync-dir",
        })
    }
}

/// How long a call was held, and what became of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The time for which the call was held.
    pub held_ns: u64,
    /// Why the hold ended.
    pub end: HoldEnd,
}

impl Hold {
    pub fn new(held_ns: u64, end: HoldEnd) -> Hold {
        Hold { held_ns, end }
    }
}

/// Why a call is no longer held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldEnd {
    /// The controller released it.
    Released,
    /// Its process was killed, before the call returned.
    Dropped,
    /// It was performed because its process was being stopped, which a waiting thread prevents.
    Stopped,
    /// It was performed after [`HOLD_MAX`].
    TimedOut,
}
