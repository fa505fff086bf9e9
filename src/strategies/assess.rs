//! `schism assess`: what ordinary failures cost a cluster, and what to change. Each figure is the impact
//! of an ordinary run, which `risks` compares with the user's targets.
//!
//! ```text
//! subject --> candidates --> search --> scheduler --> experiments, margins
//!                              ^                          |
//!                              +--------- record <--------+
//!                                           |
//!                                           +--> risks, conditions, significance --> wording, advice --> page, terminal
//! ```
//!
//! Architecture Invariant: the search is a pure function of the record, which lists the runs that it still
//! needs. They can therefore execute side by side, and a resumed assessment repeats none of them.

mod advice;
mod application;
mod candidates;
mod causes;
mod cells;
mod chart;
pub mod comparison;
mod conditions;
pub mod drivers;
mod effects;
mod estimate;
mod experiments;
mod figures;
mod harm;
mod margins;
pub mod method;
mod observed;
pub mod page;
mod progress;
pub mod record;
mod rhythm;
pub mod risks;
mod rows;
pub mod sample;
pub mod scheduler;
mod search;
mod significance;
pub mod subject;
pub mod terminal;
mod timeline;
pub mod wording;
