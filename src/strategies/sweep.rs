//! `schism sweep`: one fault at every message of a lock client's conversations. It has no verdict logic
//! of its own: it runs ordinary cells of the workload `conversation`.
//!
//! ```text
//! agenda --> plan --> scheduler --> status --> record --> findings, table --> text, page
//!   ^                                            |
//!   +------------------- steps ------------------+
//! ```
//!
//! All results are in a [`record::Sweep`], which `store` writes.

mod agenda;
pub mod columns;
pub mod findings;
pub mod merge;
mod options;
pub mod page;
pub mod plan;
pub mod record;
mod repetitions;
mod rows;
mod scheduler;
pub mod status;
mod steps;
pub mod store;
pub mod table;
pub mod text;

pub use options::Options;
pub use scheduler::run;
