//! The account of availability, and the suspicions that a run decides after healing.
//!
//! Each step is a pure function of the history. `docs/reference/verdicts.md` explains the model.
//!
//! | step | module | result |
//! |---|---|---|
//! | faults | `cluster` | the conditions of nodes and links over time |
//! | timeline | `timeline` | when each group must serve, and when it gets time to recover |
//! | replies | `requests` | whether each request was served, redirected, refused, timed out or not sent |
//! | paths | `demand` | when a request was waiting for a server that had to serve it |
//! | account | `detector` | each gap of a unit, split into counted and excused time |
//! | verdict | `availability`, `stalls` | the counted time compared with a bound |
//!
//! `failover` applies the same bound to the replacement of a leader. `impact` reads the same timeline and
//! replies, and excuses nothing.
//!
//! Times are in nanoseconds. This crate is internal, and `checkers` re-exports what is stable and has
//! the tests.

mod account;
pub mod availability;
mod cluster;
mod demand;
mod detector;
pub mod explain;
pub mod failover;
pub mod final_reads;
mod final_state;
pub mod impact;
mod leaderless;
pub mod params;
pub mod probes;
pub mod readiness;
mod reason;
mod removals;
mod requests;
mod silence;
mod stalls;
mod startup;
pub mod streaks;
pub mod suspicion;
mod timeline;
mod units;
pub mod updates;
mod window;
pub mod writes;

pub use account::{Account, Part};
pub use cluster::{certain_quorum_losses, final_state, possible_quorum_losses};
pub use final_state::FinalState;
pub use reason::{Excuse, Reason};
pub use silence::counted_silence;
pub use stalls::stalls;
pub use window::Window;
