//! The search of `schism explore`: draws trials, runs them, and minimizes the violations that they
//! find. It has no verdict logic of its own: every trial is an ordinary cell.
//!
//! ```text
//! space --> draw --> runner --> record --> findings --> follow_up
//!             ^                               |
//!             +------ what to avoid ----------+         summary --> text, page
//! ```
//!
//! `scheduler` drives this loop, with as many runs as `capacity` admits. All state is in a
//! [`record::Search`], which `store` writes after every step, and which `merge` combines.

mod capacity;
mod draw;
mod findings;
mod follow_up;
mod known;
pub mod merge;
mod page;
mod progress;
pub mod publish;
pub mod record;
mod runner;
pub mod scheduler;
pub mod space;
pub mod store;
mod summary;
mod text;
mod values;
