//! Symptoms that a run confirms or clears after healing, while its cluster still runs.
//!
//! Each function here lists the suspicions of one area in a history that may still be growing. The
//! run repeats that area's requests while one is open, and the checkers later call the same
//! functions, so they agree with the run.

use history::History;
pub use liveness::final_reads::missing_data;
pub use liveness::readiness::{Unready, crashed_nodes, readiness_event};
pub use liveness::suspicion::{Bounds, Suspicion, Symptom};

use crate::recovery::rules::Rules;
pub use crate::replicas::lagging_replicas;

/// The final reads that no server has answered.
pub fn refused_final_reads(history: &History) -> Vec<Suspicion> {
    liveness::final_reads::refused_final_reads(history, Rules::of(history).final_state)
}

/// The suspicions of the last round of readiness checks, one for each node.
pub fn unready_servers(history: &History) -> Vec<Suspicion> {
    liveness::readiness::unready_servers(history, Rules::of(history).final_state)
}
