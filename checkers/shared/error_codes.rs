//! Classifies the errors of client operations.

use history::{Meaning, Op, Outcome};

/// The error of a client that is still blocked in an earlier call.
pub(crate) const CLIENT_BLOCKED: &str = "client-blocked";

/// Errors that arise in the client.
const CLIENT_ERRORS: &[&str] = &[
    "client is dead",
    CLIENT_BLOCKED,
    "deadline-passed",
    "unknown-function",
    "unknown-node",
    "bad-argument",
];

/// Whether an operation failed before it left its client.
pub(crate) fn is_client_side_error(op: &Op<'_>) -> bool {
    error_code(op).is_some_and(|code| CLIENT_ERRORS.contains(&code))
}

/// The error without the details that follow a colon.
pub(crate) fn error_code<'h>(op: &Op<'h>) -> Option<&'h str> {
    op.error()?.split(':').next()
}

/// Whether a write got a definite decision from the service: it succeeded, or its precondition did
/// not hold.
pub(crate) fn has_definite_result(op: &Op<'_>) -> bool {
    match op.outcome() {
        Outcome::Ok => true,
        Outcome::Info => false,
        Outcome::Fail => match error_code(op) {
            None => matches!(
                op.invoke.meaning(),
                Meaning::CompareAndSet | Meaning::Acquire
            ),
            Some(error) => matches!(
                error,
                "held" | "busy" | "locked" | "not-held" | "no-session" | "stale-token" | "mismatch"
            ),
        },
    }
}
