//! Reads the names that the expansion of a scenario gives its faults.

/// The scenario that a planned fault with this name is a necessary part of, with its position in the
/// chain.
pub fn scenario_of_fault(name: &str) -> Option<(&str, usize)> {
    let mut parts = name.split('/');
    Some((parts.next()?, parts.next()?.parse().ok()?))
}
