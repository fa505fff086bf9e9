//! The error types of this crate.

use crate::event::Process;

/// An error in reading or writing a history.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file could not be opened, read or written.
    #[error("{path}: {source}")]
    Io {
        /// The path as it was given.
        path: String,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A line of a text file is malformed.
    #[error("line {line}, column {column}: {message}")]
    Malformed {
        /// One-based line of the file.
        line: usize,
        /// One-based column in bytes; 0 if the error concerns the entire line.
        column: usize,
        /// A description of the expected and the actual input.
        message: String,
    },
    /// A binary file is malformed.
    #[error("byte {at}: {message}")]
    Binary {
        /// Zero-based byte offset in the file.
        at: u64,
        /// A description of the expected and the actual input.
        message: String,
    },
    /// An error in one file of a history that spans several.
    #[error("{file}: {error}")]
    InFile {
        /// The file's path within the history's directory.
        file: String,
        /// The error in that file.
        error: Box<Error>,
    },
    /// Reading the history exceeds the memory limit.
    #[error("line {line}: reading the history needs more than {} MiB of memory", .bytes_max >> 20)]
    TooLarge {
        /// One-based line of the file.
        line: usize,
        /// The memory limit in bytes.
        bytes_max: u64,
    },
    /// The input is in no known format.
    #[error("{0}")]
    Unrecognised(String),
    /// The first line is not the header of a history that this version can read.
    #[error("line 1: {0}")]
    Header(String),
    /// The events are inconsistent: a completion has no invocation, or a process has two open
    /// operations.
    #[error("event {index}: {message}")]
    Inconsistent {
        /// Zero-based index of the event.
        index: usize,
        /// A description of the inconsistency.
        message: String,
    },
}

impl Error {
    /// Converts a JSON error on the given line of the file.
    pub(crate) fn from_json(line: usize, error: &serde_json::Error) -> Error {
        let text = error.to_string();
        let message = text.split(" at line ").next().unwrap_or(&text).to_owned();
        Error::Malformed {
            line,
            column: error.column(),
            message,
        }
    }
}

/// Why an event cannot be added to a history. Each reader adds the event's position in its own way.
///
/// Functions that run for every event return it in a box, which keeps their results small.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EventError {
    #[error("time goes back from {from_ns} to {to_ns} ns")]
    TimeGoesBack { from_ns: u64, to_ns: u64 },
    #[error("more than 2^32 events")]
    TooManyEvents,
    #[error("expected event {expected}, found event {found}")]
    WrongIndex { expected: u64, found: u64 },
    #[error(
        "process {process} invokes `{function}` while its operation from event {pending} is \
         still pending"
    )]
    StillPending {
        process: Process,
        function: String,
        pending: u32,
    },
    #[error("process {process} completes `{function}`, which it has not invoked")]
    NotInvoked { process: Process, function: String },
    #[error("missing type")]
    MissingType,
    #[error("unknown type `{0}`; expected invoke, ok, fail or info")]
    UnknownType(String),
    #[error("missing function, and the value is not a transaction")]
    MissingFunction,
    #[error("expected a transaction completion, because earlier transactions have no invocations")]
    ExpectedTxnCompletion,
    #[error("a completion without a process matches several invocations")]
    AmbiguousCompletion,
    #[error("a completion without a process matches no invocation")]
    UnmatchedCompletion,
}
