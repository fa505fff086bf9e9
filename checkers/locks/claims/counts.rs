//! The names of the counts from which a sweep derives the status of a run.

/// The count of failures that neither the network nor the host explains, so that another attempt
/// cannot make up for them.
pub const BROKEN_CALLS: &str = "broken_calls";
/// The count of faults that were aimed at a handover, and hit a refusal.
pub const MISSED_GRANTS: &str = "missed_grants";
/// The count of overlaps of holders that every lease allows.
pub const LEASE_LIMITS: &str = "lease_limits";
