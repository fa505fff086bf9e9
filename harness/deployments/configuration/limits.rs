//! The budget that all readers share, so that a small file cannot exhaust time or memory.

use params::SpecError;

use super::setting::{self, Setting};

pub const FILE_BYTES_MAX: u64 = 1 << 20;
/// A rendered chart may have dashboards and definitions of resources beside the servers.
pub const MANIFEST_BYTES_MAX: u64 = 32 << 20;
/// The files that are given, and those that the members open.
pub const FILES_MAX: usize = 1000;
pub const INCLUDE_DEPTH_MAX: usize = 10;
/// The nesting of blocks, expansions and variables.
pub const DEPTH_MAX: usize = 32;
pub const VALUE_BYTES_MAX: usize = 1 << 16;
/// What the variables of one member may expand to. Variables that repeat each other grow exponentially.
pub const EXPANDED_BYTES_MAX: usize = 8 << 20;
/// The settings of one member.
pub const SETTINGS_MAX: usize = 4000;
pub const MEMBERS_MAX: usize = 25;

/// Refuses a cluster of `count` servers that is too large to copy. The error names the file of `settings`.
pub fn check_members(count: usize, settings: &[Setting]) -> Result<(), SpecError> {
    if count <= MEMBERS_MAX {
        return Ok(());
    }
    let message = format!("this cluster has {count} servers, and a copy has at most {MEMBERS_MAX}");
    Err(setting::file_error(settings, message).help("list only the servers of one cluster"))
}
