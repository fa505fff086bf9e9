//! Error context for sandbox setup. Each error names the failed step, because the message is the
//! only diagnostic left once the process exits.

use std::fmt::Display;

/// An error from a step of creating or running a sandbox.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error("cannot {what}: {why}")]
    Refused { what: String, why: String },
    #[error("the controller exited during sandbox startup")]
    ControllerEnded,
    /// Another step failed while this node waited for its device.
    #[error("sandbox setup was aborted")]
    Aborted,
    /// The first process of a node could not execute its agent.
    #[error("node {node}: {why}")]
    Node { node: String, why: String },
    #[error("expected a request frame on the control channel")]
    NoRequest,
    /// A check failed, with this complete message.
    #[error("{0}")]
    Check(String),
}

pub type StepResult<T> = Result<T, StepError>;

/// Adds a description of the step to its error.
pub fn step<T, E: Display>(what: &str, result: Result<T, E>) -> StepResult<T> {
    result.map_err(|error| StepError::Refused {
        what: what.to_owned(),
        why: error.to_string(),
    })
}
