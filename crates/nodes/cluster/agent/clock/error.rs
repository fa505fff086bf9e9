//! The error type of clock patching.

#[cfg_attr(
    not(target_arch = "x86_64"),
    expect(
        dead_code,
        reason = "other architectures have only the permanent error"
    )
)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ClockError {
    /// The process has exited or called `exec`.
    Gone,
    /// The process is in a transient state that prevents the operation; retry.
    Transient(String),
    /// The operation cannot succeed on this process.
    Permanent(String),
}
