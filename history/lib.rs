//! The op and event model of schism, the history file, and the history in memory.
//!
//! A history is the append-only, totally ordered record of a run: every invocation and completion
//! of every client process, every fault, and every observation of who leads. It is written by one
//! recorder ([`writer::HistoryWriter`]), read back into compact columns ([`History`]) by
//! [`formats`], and checked by the `checkers` crate. This crate knows nothing about clusters.

mod blocks;
pub mod builder;
mod classify;
pub mod clock;
mod columns;
mod damage;
pub mod docs;
pub mod event;
mod exits;
mod faults;
mod fields;
mod folder;
mod format;
pub mod formats;
mod fressian;
pub mod header;
mod history;
mod import;
mod late;
mod line;
mod mapping;
mod meaning;
mod member_reads;
mod operations;
mod ops;
mod packed;
mod source;
pub mod symbols;
mod syntax;
pub mod txn;
pub mod values;
pub mod writer;

pub use builder::HistoryBuilder;
pub use damage::Damage;
pub use event::{Event, Kind, Process};
pub use exits::is_crash_signal;
pub use faults::RecordedFault;
pub use folder::has_history;
pub use formats::{
    Options, Read, read_bytes, read_bytes_with, read_path, read_path_mapped, read_path_with,
};
pub use header::Header;
pub use history::{EventRef, History, NONE, Op, Outcome};
pub use mapping::{Mapping, MappingError};
pub use meaning::{FUNCTIONS, Meaning, NUMBERED, is_grant};
pub use member_reads::{MEMBER_READ, MemberRead};
pub use operations::{Access, Keys, Operation, Operations};
pub use packed::{pack, read_unpacked};
pub use txn::{Mop, MopKind, MopValue, Txn, Word};
pub use values::{Packed, ValueRef};
pub use writer::HistoryWriter;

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
