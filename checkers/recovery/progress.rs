//! Finds the functions, keys, servers, groups and clients ("units") that stopped making progress.
//!
//! A run keeps its workload going while a unit is stalled, and records how long it waited as a
//! [`Window`]. A confirmed [`Stall`] is a violation, and the verdict policy makes any other
//! inconclusive.

use history::History;
pub use liveness::suspicion::Suspicion as Stall;
pub use liveness::{Window, stalls};

use crate::Violation;

/// The confirmed stalls that the named checker reports.
pub(crate) fn violations_for(checker: &str, history: &History) -> Vec<Violation> {
    let all = Window::of(history).map_or_else(Vec::new, |window| stalls(history, window));
    liveness::suspicion::reported_by(checker, history, &all)
}
