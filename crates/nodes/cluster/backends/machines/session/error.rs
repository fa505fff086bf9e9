//! The error type of SSH sessions.

use std::io;

/// The silence after which a host is considered lost. An agent responds to a heartbeat every
/// second, and exits by itself after a similar silence.
pub(super) const SILENT_MAX_NS: u64 = 10_000_000_000;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SshError {
    #[error("cannot use the SSH configuration: {0}")]
    Config(String),
    /// Connecting, host key verification or authentication failed. The text includes a remedy.
    #[error("{0}")]
    Login(String),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the connection failed: {0}")]
    Ssh(#[from] ssh2::Error),
    #[error("no response from the host for {} s", SILENT_MAX_NS / 1_000_000_000)]
    Silent,
}
