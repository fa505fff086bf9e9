//! A semaphore whose permits any client may acquire or release.

use history::{Header, ValueRef};
use verdict::numbers::Numbers;
use verdict::params::{self, Param, Takes};

use super::mutex::{self, LockOp};
use crate::model::{CounterexampleOp, Model, RecordedOp, Shortcut, Timed};

/// A semaphore with a fixed number of permits.
pub struct Semaphore {
    permits: u64,
}

impl Model for Semaphore {
    const NAME: &'static str = "semaphore";
    const ABOUT: &'static str = "\
A fixed number of permits, which the parameter `permits` sets, and which any client may release.
The argument of `acquire` and `release` is a number of permits. If it is null or an id, the
operation uses one permit. Clients cannot release more permits than have been acquired.";
    const METHOD: &'static str = "\
The fast algorithm applies if every operation uses one permit.";
    const PARAMS: &'static [Param] = &[
        params::STARTS_EMPTY,
        Param {
            name: "permits",
            takes: Takes::Count,
            default: "1",
            about: "how many permits a semaphore has",
        },
    ];

    type State = u64;
    type Op = (LockOp, u64);

    fn of_header(header: &Header) -> Result<Semaphore, String> {
        super::parse_u64_param(header, "permits", 1).map(|permits| Semaphore { permits })
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        _: &mut Numbers,
    ) -> Result<Option<(LockOp, u64)>, String> {
        let count = match recorded.input {
            value if value.is_null() => 1,
            // A string identifies the call or the client.
            value if value.as_str().is_some_and(|id| id.parse::<u64>().is_err()) => 1,
            value if value.as_map().is_some() => value
                .get("permits")
                .map_or(Some(1), ValueRef::as_u64)
                .ok_or("its `permits` is not a valid count")?,
            value => value.as_u64().ok_or(
                "its argument is not a permit count; use --map .value=permits or --map \
                    .value=ignore",
            )?,
        };
        Ok(LockOp::parse(recorded)?.map(|op| (op, count)))
    }

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, &taken: &u64, &(op, count): &(LockOp, u64)) -> Option<u64> {
        match op {
            LockOp::Acquire => taken
                .checked_add(count)
                .filter(|&taken| taken <= self.permits),
            LockOp::Release => taken.checked_sub(count),
        }
    }

    fn shortcut(&self, ops: &[Timed<(LockOp, u64)>]) -> Shortcut {
        if ops.iter().any(|timed| timed.op.1 != 1) {
            return Shortcut::None;
        }
        mutex::check_permits_fast_path(ops, self.permits, |op| op.0)
    }

    fn summarize_counts(
        &self,
        first: &str,
        core: &mut dyn Iterator<Item = &(LockOp, u64)>,
    ) -> Option<String> {
        mutex::summarize_over_capacity(first, core.map(|op| op.0))
    }

    fn why(
        &self,
        ops: &[CounterexampleOp<(LockOp, u64)>],
        _: &[Timed<(LockOp, u64)>],
    ) -> Option<String> {
        mutex::explain_impossible_lock_op(ops, "the permits", |op| op.0)
    }
}
