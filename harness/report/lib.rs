//! Reports for browsers, pull requests and terminals.
//!
//! This crate only presents results. It runs no cluster and checks no property: verdicts come from
//! a [`RunResult`](records::result::RunResult), and charts and counterexample events from the [`History`](history::History).
//! Missing information is shown as unknown, and every pass is shown with its supporting counts.
//!
//! | call | gives |
//! |---|---|
//! | [`html::render`] | the report of one run, as a self-contained file |
//! | [`markdown::render`] | the same, short enough for a pull request |
//! | [`index::render`], [`index::markdown`] | a suite on one page, related cells side by side |
//! | [`terminal::suite`], [`terminal::properties`], [`terminal::story`] | tables and counterexamples for a terminal |
//! | [`sentence()`] | the outcome of a run in one sentence |
//! | [`violation_fingerprint`] | whether two runs show the same violation |
//! | [`Label`] | the outcome in a word or two |
//! | [`night`] | the machine-readable summaries of a suite run, and the merging of shards |
//! | [`compare`] | two suite runs or two runs side by side |
//! | [`diagnostics`] | the files with the thread states and stack dumps of a run |
//! | [`prune`] | which suite runs can be deleted |
//! | [`trends`] | a suite's results over time |
//! | [`published`] | a report that others can verify and cite |
//! | [`site`] | the navigation pages of `schism serve` |
//!
//! ```text
//! RunResult + History --> timeline, samples, story --> plot --> html
//!          RunResult ------------------------------------------> markdown, index, terminal
//! ```
//!
//! Architecture invariant: this crate imports none that creates clusters or injects faults, so a
//! report can be regenerated from its files on any host.

pub mod cell_impact;
mod changes;
pub mod compare;
pub mod conversation;
mod counts;
pub mod diagnostics;
mod fingerprint;
pub mod html;
pub mod impact;
pub mod index;
mod label;
mod link;
mod logs;
pub mod markdown;
pub mod night;
mod ordered;
mod plot;
pub mod prune;
pub mod published;
pub mod regressions;
mod run_lines;
mod samples;
mod sentence;
mod settings;
pub mod site;
mod story;
pub mod terminal;
mod text;
mod timeline;
mod transactions;
pub mod trends;

#[cfg(test)]
mod fixtures;

pub use fingerprint::{fingerprint, precise_fingerprint, violation_fingerprint};
pub use label::Label;
pub use link::to_path as link_to;
pub use run_lines::RunLines;
pub use sentence::sentence;
pub use text::{format_thousands, plural, printable};
pub use transactions::most_basic_first;

pub use records::night::Cell;
