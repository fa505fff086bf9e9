//! Systems under test: their definitions, start commands and clients.
//!
//! A [`System`] is a directory: `system.toml` defines how a node starts, and a client in any
//! language implements the operations, including leader discovery. [`SYSTEMS`] lists the built-in
//! systems, embedded from `systems/`; `guide.md` explains how to add one. This crate starts nothing
//! on nodes: the controller does that through their agents.
//!
//! [`protocol`] defines the messages between harness and clients. [`PROGRAMS`] are the Rust
//! clients, for high request rates: [`client`] is their shared interface, [`driver`] their main
//! loop and [`http`] their transport. [`holder`] is the lock holder for all systems, and [`look`]
//! queries a client's capabilities before a test. [`secrets`] are passed to processes and redacted
//! from output.

mod built_in;
pub mod child;
pub mod client;
mod conclave;
pub mod docs;
pub mod driver;
pub mod encryption;
mod error;
mod etcd;
mod folder;
pub mod holder;
pub mod host_names;
pub mod http;
pub mod init;
mod leases;
pub mod look;
mod modules;
mod outbox;
mod replica_state;
pub mod scratch;
pub mod secrets;
mod server;
mod status;
mod system;
mod template;
pub mod transport;
mod vault;
mod watch;
pub mod withheld;

pub use client_protocol::{lines, protocol};
pub use modules::replaces_go_module;

pub use crate::built_in::{PROGRAMS, SYSTEMS, VAULT, find, names};
pub use crate::error::Error;
pub use crate::folder::{Folder, FolderError, HiddenCopies, PYTHON_MODULE};
pub use crate::server::{Server, Service};
pub use crate::status::Status;
pub use crate::system::parameters::{LeaseSlack, Timing};
pub use crate::system::ranges::ValueRange;
pub use crate::system::{System, hooks, logs, roles, services, software};
pub use crate::template::quote;
