//! Describes the truncation or corruption of a history file.
//!
//! Unreadable data may hide operations, so checkers must know about it.

use std::fmt;

/// How a history file is damaged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Damage {
    /// The file is truncated; the part that remains is intact.
    Cut(String),
    /// The file is corrupt at an unknown position.
    Garbled(String),
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Damage::Cut(text) | Damage::Garbled(text)) = self;
        f.write_str(text)
    }
}
