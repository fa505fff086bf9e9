//! Why a planned fault was not injected. The messages become the evidence in the fault's outcome.

use cluster::actions::step::StepTrigger;

use crate::active_faults::Conflict;
use crate::resolve::ResolveError;
use crate::trigger::TriggerEvent;

/// Why a fault's trigger did not fire.
#[derive(Debug, thiserror::Error)]
pub(super) enum TriggerError {
    #[error("the phases went on without {0}")]
    Cancelled(Box<TriggerEvent>),
    #[error("its step was not reached: {0}")]
    StepNotReached(Box<StepTrigger>),
    #[error("the run ended while it was waiting for {0}")]
    RunEnded(Box<TriggerEvent>),
    #[error("the target of its trigger is invalid")]
    InvalidTarget,
    /// Every node failed to arm the trigger.
    #[error("no server counts its calls: {}", join_errors(.0))]
    NotArmed(Vec<cluster::Error>),
}

fn join_errors(errors: &[cluster::Error]) -> String {
    Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ")
}

/// Why a fault that was due did not get a target.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimError {
    #[error("its trigger fired too close to the time limit")]
    TooLate,
    #[error("the target matched nothing: {0}")]
    NoMatch(ResolveError),
    #[error(
        "the target matched nothing within {}: {missing}; start the fault later, or raise its \
         parameter `wait`",
        params::format_ns(*.wait_ns)
    )]
    NoMatchInTime { wait_ns: u64, missing: ResolveError },
    #[error("the run ended before the target matched: {0}")]
    EndedBeforeMatch(ResolveError),
    #[error(transparent)]
    Conflict(Conflict),
    #[error("it waits for the next event: {0}")]
    EventSkipped(Conflict),
    #[error(
        "the run ended while the fault was waiting: {0}; change `at`, `max-harmed` or `time-limit`"
    )]
    EndedDuringConflict(Conflict),
}
