//! Whether a system served during its faults and recovered after them. The crate `liveness` does the analysis.

pub mod progress;
pub mod suspicions;

use analysis::host;
use analysis::spans::covered_ns;
use history::{History, RecordedFault};

use crate::CheckResult;

/// Whether clients could reach a connected majority throughout a fault.
pub type KeptMajority = Box<dyn Fn(&RecordedFault<'_>) -> bool>;

/// Tells which faults of a history left a majority.
pub fn kept_majority(history: &History) -> KeptMajority {
    let lost = liveness::possible_quorum_losses(history);
    Box::new(move |fault| {
        let end = fault.end_time().max(fault.begin_time());
        covered_ns(&lost, fault.begin_time(), end) == 0
    })
}

/// Turns a violation into `unknown` if a host problem may have kept nodes from catching up. A run
/// decides that by an experiment.
pub(crate) fn downgrade_if_nodes_lagged(history: &History, checked: CheckResult) -> CheckResult {
    if history.header.is_of_run() {
        checked
    } else {
        host::downgrade_if_nodes_lagged(history, checked)
    }
}
