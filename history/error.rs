//! The error type of this crate.

/// What can go wrong when a history is read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file could not be opened, read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file as it was named.
        path: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// A line of the file is not what it should be.
    #[error("line {line}, column {column}: {message}")]
    Malformed {
        /// One-based line of the file.
        line: usize,
        /// One-based column (in bytes) of that line; 0 where the whole line is meant.
        column: usize,
        /// What was found and what was expected.
        message: String,
    },
    /// A byte of a binary file is not what it should be.
    #[error("byte {at}: {message}")]
    Binary {
        /// The place of the byte in the file, from 0 on.
        at: u64,
        /// What was found and what was expected.
        message: String,
    },
    /// What is wrong with one file of several.
    #[error("{file}: {error}")]
    InFile {
        /// The file, as it is named in its folder.
        file: String,
        /// What is wrong.
        error: Box<Error>,
    },
    /// Reading it takes more memory than it may.
    #[error("line {line}: reading the history needs more than {} MiB of memory", .bytes_max >> 20)]
    TooLarge {
        /// One-based line of the file.
        line: usize,
        /// How many bytes it may take.
        bytes_max: u64,
    },
    /// The text is in no format that is known.
    #[error("{0}")]
    Unrecognised(String),
    /// The first line is not the header of a history that this version can read.
    #[error("line 1: {0}")]
    Header(String),
    /// The events contradict each other (an answer without a question, a process with two open
    /// ops).
    #[error("event {index}: {message}")]
    Inconsistent {
        /// Zero-based index of the event.
        index: usize,
        /// The contradiction.
        message: String,
    },
}

impl Error {
    /// The message without an event index, for readers that report their own position.
    pub(crate) fn into_message(self) -> String {
        match self {
            Error::Inconsistent { message, .. } => message,
            other => other.to_string(),
        }
    }
}
