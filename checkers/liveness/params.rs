//! The header parameters that liveness depends on.

pub(crate) use ::params::SECOND;

pub use analysis::faults::ELECTION_TIMEOUT;

pub const AVAILABILITY_BOUND: &str = "availability_bound_ms";
pub const BOUND: &str = "bound_ms";
pub const ELECTION_TIMEOUT_MIN: &str = "election_timeout_min_ms";
pub const LEADERLESS_BOUND: &str = "leaderless_bound_ms";
pub const MAJORITY_CONNECTED: &str = "majority_connected_ms";
pub const OP_TIMEOUT: &str = "op_timeout_ms";
pub const OUTAGE_BOUND: &str = "outage_bound_ms";
pub const RECOVERY_TIME: &str = "recovery_time_ms";
pub const REDIRECTS: &str = "redirects";
/// The `nodes` and the `quorum` of each role.
pub const ROLE_QUORUMS: &str = "role_quorums";
/// The nodes whose events were observed, in a run that sent no requests of its own.
pub const EVENT_SOURCES: &str = "sources";
/// The longest time between two units of an application's work before the first fault. Only a history
/// that was read from log lines has it.
pub const WORK_INTERVAL: &str = "work_interval_ms";
