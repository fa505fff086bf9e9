//! Finds the functions, keys, servers, groups and clients ("units") that stopped making progress.
//!
//! A run keeps its workload going while a unit is stalled, and records how long it waited as a
//! [`Window`]. A confirmed [`Stall`] is a violation, and the verdict policy makes any other
//! inconclusive.

use history::History;
pub use liveness::Window;
pub use liveness::suspicion::Suspicion as Stall;

use crate::Violation;
use crate::recovery::rules::Rules;

/// Finds what did not recover after the faults, widest scope first. Host stalls are excluded.
pub fn stalls(history: &History, window: Window) -> Vec<Stall> {
    (Rules::of(history).stalls)(history, window)
}

/// The confirmed stalls that the named checker reports.
pub(crate) fn violations_for(checker: &str, history: &History) -> Vec<Violation> {
    let all = Window::of(history).map_or_else(Vec::new, |window| stalls(history, window));
    liveness::suspicion::reported_by(checker, history, &all)
}
