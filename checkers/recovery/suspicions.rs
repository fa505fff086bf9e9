//! Symptoms that a run confirms or clears after healing, while its cluster still runs.
//!
//! Each function here lists the suspicions of one area in a history that may still be growing. The
//! run repeats that area's requests while one is open, and the checkers later call the same
//! functions, so they agree with the run.

pub use liveness::final_reads::{missing_data, refused_final_reads};
pub use liveness::readiness::{Unready, crashed_nodes, readiness_event, unready_servers};
pub use liveness::suspicion::{Bounds, Suspicion, Symptom};

pub use crate::replicas::lagging_replicas;
