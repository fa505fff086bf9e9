//! Reports failures of a cleanup, which has no caller to return them to.

use std::fmt::Display;
use std::io::{self, Write};

/// Writes a line to standard error, which is the log of an agent. That stream may have been closed
/// with the agent's channel. `eprintln!` would then panic, and skip the rest of the cleanup.
pub(crate) fn log(line: impl Display) {
    let _ = writeln!(io::stderr(), "{line}");
}
