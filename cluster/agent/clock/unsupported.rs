//! Fallback for architectures other than x86_64: clock skew fails with an explanation.

use super::error::ClockError;
use super::rate::Reading;
use super::usage::Reads;
use crate::evidence::{ProcessClock, ProcessState};

fn refused<T>() -> Result<T, ClockError> {
    let why = "per-process clock skew requires x86_64".to_owned();
    Err(ClockError::Never(why))
}

/// Refuses.
pub(super) fn skew(_process: &ProcessState, _offset_ns: i64) -> Result<ProcessClock, ClockError> {
    refused()
}

/// Refuses.
pub(super) fn drift(
    _process: &ProcessState,
    _percent: u32,
    _origin_ns: i64,
) -> Result<(), ClockError> {
    refused()
}

/// No process is patched.
pub(super) fn sample(_process: &ProcessState) -> Result<Option<Reading>, ClockError> {
    Ok(None)
}

/// No process is patched.
pub(super) fn reads(_pid: i32) -> Result<Option<Reads>, ClockError> {
    Ok(None)
}

/// There is none.
pub(super) fn manner() -> &'static str {
    "clock skew is unsupported on this architecture"
}

/// Nothing was ever moved.
pub(super) fn unskew(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    look(process)
}

/// None was moved.
pub(super) fn is_moved(_pid: i32) -> Result<bool, ClockError> {
    Ok(false)
}

/// Every clock is its own.
pub(super) fn look(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    Ok(ProcessClock::own(process.clone()))
}
