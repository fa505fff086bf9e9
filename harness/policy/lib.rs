//! Verdict policy: the one place that decides whether a run passed.
//!
//! A run passes only with evidence that it tested enough. Each test case (cell) has
//! [`Obligations`], which its run records in the history. [`judge`] combines them with the recorded
//! events and the checker results. It is pure, so `run`, `check`, `publish` and `verify` reach the
//! same [`Outcome`].
//!
//! This crate starts no cluster and renders no report.

mod command;
mod evidence;
mod expect;
mod faults;
mod fingerprint;
mod healing;
mod judge;
mod member_reads;
mod obligations;
mod observed;
mod outcome;
mod phases;
mod progress;
mod property;
mod recovery;
mod scenario;
mod tablets;
#[cfg(test)]
mod tests;
mod workloads;

pub use expect::{Expect, ExpectError};
pub use faults::optional::OptionalFaults;
pub use fingerprint::covers;
pub use healing::RefusedHeal;
pub use judge::{ASSERTS_ALL, Judgement, RunStatus, judge};
pub use obligations::ASSUMED_ELECTION_NS;
pub use obligations::{
    Exposure, FaultObligation, MissedFault, Obligations, Observation, Recovery, Scenario,
};
pub use observed::{EVENT_SOURCES, HeldWrite, LATE_LINES, SHARED_LOG, SharedWork};
pub use outcome::{Exit, Outcome};
pub use phases::PhaseProgress;
pub use property::{Known, Property, Stage};
pub use recovery::{has_failed_recovery, is_serving};
