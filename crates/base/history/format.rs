//! The interface of a history format; [`crate::formats`] is the registry.

use crate::damage::Damage;
use crate::error::Error;
use crate::history::History;
use crate::source::Source;

/// A history file format.
pub trait Format: Sync {
    /// The name that selects this format.
    fn name(&self) -> &'static str;

    /// A one-sentence description of the format and the tools that write it.
    fn about(&self) -> &'static str;

    /// Whether a file that starts with these bytes is in this format.
    fn recognises(&self, begin: &[u8]) -> bool;
}

pub(crate) trait Reader: Format {
    fn read(&self, source: &mut Source<'_>, options: &Options) -> Result<History, Error>;
}

/// Options for reading a history.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The name of the format; autodetected if `None`.
    pub format: Option<String>,
    /// Whether values are `[key, value]` pairs, as in `jepsen.independent`. If `None`, this is
    /// assumed if every value is a pair and some read was invoked as `[key, nil]`.
    pub independent: Option<bool>,
    /// The memory limit in bytes; unlimited if `None`.
    pub bytes_max: Option<u64>,
}

/// A parsed history, with its format and diagnostics.
#[derive(Debug)]
pub struct Read {
    /// The events.
    pub history: History,
    /// The name of the file's format.
    pub format: &'static str,
    /// Warnings about dropped data and unused mapping rules.
    pub warnings: Vec<String>,
    /// Informational messages about the file.
    pub notes: Vec<String>,
}

impl Read {
    pub(crate) fn new(mut history: History, format: &'static str, damage: Option<Damage>) -> Read {
        let warnings = damage.iter().map(ToString::to_string).collect();
        history.damage = damage;
        Read {
            history,
            format,
            warnings,
            notes: Vec::new(),
        }
    }
}
