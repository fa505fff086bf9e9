//! The error type of client programs.

use crate::protocol::ProtocolError;

/// A fatal error of a client program.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The handshake has parameters that the program does not support.
    #[error("{0}")]
    Unsupported(String),
    /// A line violates the protocol.
    #[error(transparent)]
    Protocol(ProtocolError),
    /// Any other failure, such as an I/O error or an exit.
    #[error("{0}")]
    Client(String),
}
