//! The error type of conclave's servers.

use std::io;
use std::path::PathBuf;

/// A fatal error of a node or of the protected resource.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The command-line arguments are inconsistent.
    #[error("{0}")]
    Config(String),
    /// A file in the data directory could not be read, written or synced. This is fatal, because
    /// the state of its pages in the kernel is unknown.
    #[error("cannot {action} {path}")]
    File {
        /// The action that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file was corrupted after it was synced, as opposed to torn by a crash.
    #[error("{path} is damaged at byte {offset}: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset of the corruption.
        offset: u64,
        /// A description of the corruption.
        what: String,
    },
    /// Another process holds the data directory.
    #[error("data directory {0} is in use by another process")]
    InUse(PathBuf),
    /// An address could not be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// The requested address.
        address: String,
        /// The underlying error.
        source: io::Error,
    },
    /// A thread or a runtime could not be started.
    #[error("cannot start {what}")]
    Start {
        /// The thread or runtime.
        what: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// The named thread panicked.
    #[error("the {0} thread died")]
    Died(&'static str),
}

impl Error {
    /// Returns a `map_err` closure that adds the action and path to an I/O error.
    pub(crate) fn file_error_mapper<'a>(
        action: &'static str,
        path: impl Into<PathBuf> + 'a,
    ) -> impl FnOnce(io::Error) -> Error + 'a {
        move |source| Error::File {
            action,
            path: path.into(),
            source,
        }
    }

    /// Corruption of a file, at no particular offset.
    pub(crate) fn damaged_file(path: impl Into<PathBuf>, what: impl ToString) -> Error {
        Error::Damaged {
            path: path.into(),
            offset: 0,
            what: what.to_string(),
        }
    }

    /// Returns a `map_err` closure for a thread or runtime that cannot be started.
    pub(crate) fn start_error_mapper(what: &'static str) -> impl Fn(io::Error) -> Error {
        move |source| Error::Start { what, source }
    }
}
