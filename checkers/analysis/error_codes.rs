//! Classifies the errors of client operations.

use history::{Meaning, Op, Operations, Outcome, split_function};

/// The error of a client that is still blocked in an earlier call.
pub const CLIENT_BLOCKED: &str = "client-blocked";
/// The error with which a follower rejects a request.
pub const REDIRECT: &str = "not-leader";
/// The error with which a server rejects a client's credentials, or a request that they do not permit.
pub const UNAUTHORIZED: &str = "unauthorized";

/// Errors that arise in the client.
const CLIENT_ERRORS: &[&str] = &[
    "client is dead",
    CLIENT_BLOCKED,
    "deadline-passed",
    "unknown-function",
    "unknown-node",
    "bad-argument",
];
/// The client protocol's errors for a request that was not served.
const UNSERVED: &[&str] = &[
    "unavailable",
    "unreachable",
    "timeout",
    "connection-lost",
    REDIRECT,
];
/// The client protocol's errors for a precondition that did not hold.
const PRECONDITIONS: &[&str] = &["held", "not-held", "no-session", "stale-token", "mismatch"];
/// The client protocol's errors for a request that found nothing to consume or read.
pub const NOTHING_TO_DO: &[&str] = &["empty", "no-message", "duplicate", "compacted"];
/// Errors that mean contention if a lock gives them, and overload if a store does.
const CONTENTION: &[&str] = &["busy", "locked"];

/// Whether an operation failed before it left its client.
pub fn is_client_side_error(op: &Op<'_>) -> bool {
    error_code(op).is_some_and(|code| CLIENT_ERRORS.contains(&code))
}

/// The error without the details that follow a colon.
pub fn error_code<'h>(op: &Op<'h>) -> Option<&'h str> {
    op.error()?.split(':').next()
}

/// Whether a request got a definite decision from the service: it succeeded, or was refused as its
/// function normally may be.
pub fn has_definite_result(op: &Op<'_>) -> bool {
    match (op.outcome(), error_code(op)) {
        (Outcome::Ok, _) => true,
        (Outcome::Info, _) => false,
        (Outcome::Fail, None) => {
            matches!(
                op.invoke.meaning(),
                Meaning::CompareAndSet | Meaning::Acquire
            )
        }
        (Outcome::Fail, Some(code)) => {
            PRECONDITIONS.contains(&code)
                || match declares_refusal(op, code) {
                    Some(is_declared) => is_declared || is_assumed_refusal(op),
                    None => CONTENTION.contains(&code) && may_be_lock_function(op),
                }
        }
    }
}

/// Whether a request has a definite result, or found nothing to do.
pub fn is_answered(op: &Op<'_>) -> bool {
    has_definite_result(op) || error_code(op).is_some_and(|code| NOTHING_TO_DO.contains(&code))
}

/// Whether a request was refused with a code that the client protocol does not define.
pub fn has_own_code(op: &Op<'_>) -> bool {
    let defined = [CLIENT_ERRORS, UNSERVED, PRECONDITIONS, NOTHING_TO_DO];
    op.outcome() == Outcome::Fail
        && error_code(op).is_some_and(|code| !defined.iter().any(|codes| codes.contains(&code)))
}

/// Whether a refusal is normal only because its function accepts any code of its own.
pub fn is_assumed_refusal(op: &Op<'_>) -> bool {
    has_own_code(op) && declares_refusal(op, Operations::ANY_REFUSAL) == Some(true)
}

/// Whether a refusal has a code of its own, and its function does not say which ones are normal.
pub fn is_unexplained_refusal(op: &Op<'_>) -> bool {
    has_own_code(op) && declares_refusal(op, "").is_none()
}

/// `None` if the function declares no refusals.
fn declares_refusal(op: &Op<'_>, code: &str) -> Option<bool> {
    Operations::declares_refusal(&op.invoke.history().header, op.f(), code)
}

fn may_be_lock_function(op: &Op<'_>) -> bool {
    /// The writes of the built-in workloads whose names have no [`Meaning`].
    const WRITES: &[&str] = &[
        "append", "dequeue", "generate", "remove", "send", "transfer", "txn",
    ];
    let f = split_function(op.f()).1;
    matches!(
        op.invoke.meaning(),
        Meaning::Acquire | Meaning::Renew | Meaning::Release
    ) || Meaning::of_name(f) == Meaning::Other && !WRITES.contains(&f)
}
