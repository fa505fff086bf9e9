//! The op and event model of schism, the history file, and the history in memory.
//!
//! A history is the append-only, totally ordered record of a run: every invocation and completion
//! of every client process, every fault, and every observation of the leader. It is written by one
//! recorder ([`writer::HistoryWriter`]), read back into compact columns ([`History`]) by
//! [`formats`], and checked by the `checkers` crate. This crate does not depend on clusters.

mod blocks;
pub mod builder;
mod classify;
pub mod clock;
mod columns;
mod compression;
mod damage;
mod delay;
mod directory;
pub mod docs;
mod error;
pub mod event;
mod exits;
mod fault_event;
mod faults;
mod fields;
mod format;
pub mod formats;
mod fressian;
pub mod header;
mod history;
mod import;
mod lease;
mod line;
mod mapping;
mod meaning;
mod member_reads;
mod operations;
mod ops;
mod source;
pub mod symbols;
mod syntax;
pub mod txn;
pub mod upgrade;
pub mod values;
mod workloads;
pub mod writer;

pub use builder::HistoryBuilder;
pub use compression::{pack, read_unpacked};
pub use damage::Damage;
pub use directory::has_history;
pub use error::Error;
pub use event::{Event, Kind, Process};
pub use exits::is_crash_signal;
pub use fault_event::{FaultEvent, FaultPhase, Programs};
pub use faults::RecordedFault;
pub use formats::{
    Options, Read, read_bytes, read_bytes_with, read_path, read_path_mapped, read_path_with,
};
pub use header::Header;
pub use history::{EventRef, History, NONE, Op, Outcome};
pub use lease::Lease;
pub use mapping::{Mapping, MappingError};
pub use meaning::{FUNCTIONS, Meaning, NUMBERED, is_grant};
pub use member_reads::{MEMBER_READ, MemberRead};
pub use operations::{Access, Keys, Operation, Operations};
pub use txn::{Mop, MopKind, MopValue, Txn, Word};
pub use values::{Packed, ValueRef};
pub use workloads::{WorkloadPart, each_workload, qualified_function, split_function};
pub use writer::HistoryWriter;
