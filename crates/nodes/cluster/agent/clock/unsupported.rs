//! Fallback for architectures other than x86_64: clock skew fails with an explanation.

use super::code_patch::CodePatch;
use super::error::ClockError;
use super::rate::ClockReading;
use super::usage::Reads;
use crate::evidence::{ProcessClock, ProcessState};

fn unsupported_architecture<T>() -> Result<T, ClockError> {
    let why = "per-process clock skew requires x86_64".to_owned();
    Err(ClockError::Permanent(why))
}

pub(super) fn skew(_process: &ProcessState, _offset_ns: i64) -> Result<ProcessClock, ClockError> {
    unsupported_architecture()
}

pub(super) fn add_code(_process: &ProcessState, _code: &CodePatch) -> Result<(), ClockError> {
    unsupported_architecture()
}

pub(super) fn drift(
    _process: &ProcessState,
    _percent: u32,
    _origin_ns: i64,
) -> Result<(), ClockError> {
    unsupported_architecture()
}

pub(super) fn sample_wall_clock(
    _process: &ProcessState,
) -> Result<Option<ClockReading>, ClockError> {
    Ok(None)
}

pub(super) fn clock_read_counts(_pid: i32) -> Result<Option<Reads>, ClockError> {
    Ok(None)
}

pub(super) fn describe_true_clock_source() -> &'static str {
    "clock skew is unsupported on this architecture"
}

pub(super) fn unskew(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    read_clock(process)
}

pub(super) fn is_patched(_pid: i32) -> Result<bool, ClockError> {
    Ok(false)
}

pub(super) fn read_clock(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    Ok(ProcessClock::unskewed(process.clone()))
}
