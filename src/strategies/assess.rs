//! `schism assess`: what ordinary failures cost a cluster, and what to change. Each figure is the impact
//! of an ordinary run, which `risks` compares with the user's targets.
//!
//! ```text
//! subject --> scheduler --> experiments, advice, margins --> record --> risks --> wording --> page
//! ```
//!
//! An experiment names its runs, and reads those that exist in place of running them. A resumed
//! assessment therefore repeats its decisions, but none of its runs.

mod advice;
mod chart;
pub mod comparison;
mod experiments;
mod margins;
pub mod page;
pub mod record;
mod risks;
mod rows;
pub mod sample;
pub mod scheduler;
pub mod subject;
pub mod wording;
