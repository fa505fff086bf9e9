//! Validation errors of workload parameters.

/// Why a workload's parameters are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A well-formed parameter value that violates a constraint.
    #[error("`{name}`: {reason}")]
    Param {
        /// The parameter to change.
        name: &'static str,
        /// The violated constraint.
        reason: String,
    },
}
