//! The 32-bit ids of events, transactions, keys, versions and vertices.

/// Converts an index to an id.
pub(crate) fn to_id(index: usize) -> u32 {
    u32::try_from(index).expect("fewer than 2^32 events and micro-operations")
}
