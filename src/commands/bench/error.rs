//! The error of a benchmark.

use crate::run::error::StageError;

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    #[error(transparent)]
    Stage(#[from] StageError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A protocol error between the echo client and the harness.
    #[error("echo client: {0}")]
    Client(String),
    /// `schism run` refused the arguments.
    #[error("{0}")]
    Usage(String),
}
