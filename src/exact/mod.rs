//! Exact runs: a whole run of the local backend in one QEMU guest whose clock counts instructions.
//! The same image and job always give the same history. See `docs/guides/exact.md`.
//!
//! ```text
//! host                                         guest
//!   contents.rs, kernel.rs -> image.rs   --->    the root disk, with this executable as init
//!   job.rs                               --->    guest.rs: seeds the kernel, starts the controller
//!   machine.rs, snapshot.rs    <- mailbox.rs ->  checkpoint.rs: progress, branches and stops
//!   record.rs                            <---    the run's directory, as `run` wrote it
//! ```
//!
//! `runner.rs` makes runs, `capture.rs` searches for one with a violation, `replay.rs` repeats one,
//! and `bundle.rs` moves it to another host, once the user has seen what `disclosure.rs` lists.
//!
//! A replay boots the executable that made the run. So later releases must keep only what
//! [`record::FORMAT`] covers: QEMU's options, the mailbox and the names of the guest's output.

mod archive;
pub mod bundle;
pub mod capture;
mod conffiles;
mod contents;
mod disclosure;
pub mod error;
pub mod guest;
mod heartbeat;
pub mod host;
mod image;
mod job;
mod kernel;
mod machine;
mod needs;
mod probe;
pub mod record;
pub mod replay;
pub mod runner;
mod snapshot;
pub mod stress;
