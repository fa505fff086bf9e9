//! The 32-bit ids of transactions, keys and versions.

/// Converts an index to an id.
pub(crate) fn number(index: usize) -> u32 {
    u32::try_from(index).expect("fewer than 2^32 micro-operations")
}
