//! The liveness rules of schism 0.1 to 0.3 (rules 1 to 6), so that a stored run keeps its verdict and
//! a published report still verifies.
//!
//! New runs never call this crate: `checkers/recovery/rules.rs` chooses between it and `liveness`. Do
//! not correct it, because its wrong verdicts are stored too. `tests/corpus` pins its results. This
//! crate is internal.

mod availability;
mod faults;
mod final_state;
mod groups;
mod host;
mod minor_faults;
mod progress;
mod quorum_loss;
mod silence;
mod topology;
mod updates;

pub use availability::{check, violations};
pub use faults::{lost_majority, periods_without_majority};
pub use final_state::final_state;
pub use host::{check_time_bounds, has_experiments};
pub use progress::stalls;
pub use quorum_loss::certain_quorum_losses;
pub use silence::counted_silence;
pub use updates::describe_update_outage;
