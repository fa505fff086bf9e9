//! The search of `schism explore`: draws trials, runs them, and minimizes the violations that they
//! find. It has no verdict logic of its own: every trial is an ordinary cell.
//!
//! ```text
//! space --> first_run --> draw --> observation --> record --> findings --> follow_up
//!                           ^                                    |
//!                           +------ what to avoid ---------------+
//!
//! causes, guarantees, summary --> text, page
//! ```
//!
//! `scheduler` is the strategy that the runner drives. All state is in a
//! [`record::Search`], which `store` writes after every run, and which `merge` combines.
//! For a lock library, the command precedes the loop with a sweep.

mod causes;
mod draw;
pub mod findings;
pub mod first_run;
mod follow_up;
pub mod guarantees;
pub mod known;
pub mod merge;
pub mod observation;
mod page;
mod progress;
pub mod publish;
pub mod record;
mod repeats;
mod rows;
pub mod scheduler;
pub mod space;
pub mod store;
mod summary;
pub mod text;
