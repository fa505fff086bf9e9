//! The interface of a history format; [`crate::formats`] is the registry.

use crate::error::Error;
use crate::history::History;
use crate::source::Source;

/// A way to write a history down.
pub trait Format: Sync {
    /// Its name, as users write it.
    fn name(&self) -> &'static str;

    /// What it is and who writes it, in one sentence.
    fn about(&self) -> &'static str;

    /// Whether a text that begins like this is in this format.
    fn recognises(&self, begin: &[u8]) -> bool;
}

/// What a format can do besides being described.
pub(crate) trait Reader: Format {
    /// Reads a history that is in this format.
    fn read(&self, source: &mut Source<'_>, options: &Options) -> Result<History, Error>;
}

/// How a history shall be read.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The name of the format; found out by the content if it is not given.
    pub format: Option<String>,
    /// Whether the values are pairs of a key and a value, as `jepsen.independent` makes them. Found
    /// out if it is not said: they are if all are pairs and a read asked for a key alone.
    pub independent: Option<bool>,
    /// How many bytes may be held for it; as many as there are if it is not said.
    pub bytes_max: Option<u64>,
}

/// A history as read, with what the reader has to say about the file.
#[derive(Debug)]
pub struct Read {
    /// The events.
    pub history: History,
    /// The name of the format that was found.
    pub format: &'static str,
    /// What was dropped, in words; empty for an undamaged file.
    pub warnings: Vec<String>,
    /// What else a reader should know of the file, in words.
    pub notes: Vec<String>,
}
