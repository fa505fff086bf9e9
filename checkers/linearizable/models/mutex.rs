//! A lock that anyone may release.

use history::{Header, is_grant};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};
use verdict::words;

use crate::model::{CounterexampleOp, ExplainFn, Model, RecordedOp, Shortcut, Timed};
use crate::permits::{self, Kind, OverCapacityInterval, PermitOp};

/// A lock without owners, like Knossos' `mutex`.
pub struct Mutex;

impl Model for Mutex {
    const NAME: &'static str = "mutex";
    const ABOUT: &'static str = "\
An exclusive lock that any client may release, with the functions `acquire` and `release`. Their
arguments and results are ignored, except that an `acquire` that returns `false` was refused.";
    const METHOD: &'static str = "\
The fast algorithm always applies. It lets each operation take effect as late as possible.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = bool;
    type Op = LockOp;

    fn of_header(_: &Header) -> Result<Mutex, String> {
        Ok(Mutex)
    }

    fn read(&self, recorded: &RecordedOp<'_>, _: &mut Numbers) -> Result<Option<LockOp>, String> {
        LockOp::parse(recorded)
    }

    fn initial(&self) -> bool {
        false
    }

    fn step(&self, &held: &bool, op: &LockOp) -> Option<bool> {
        match op {
            LockOp::Acquire => (!held).then_some(true),
            LockOp::Release => held.then_some(false),
        }
    }

    fn shortcut(&self, ops: &[Timed<LockOp>]) -> Shortcut {
        check_permits_fast_path(ops, 1, |op| *op)
    }

    fn summarize_counts(
        &self,
        first: &str,
        core: &mut dyn Iterator<Item = &LockOp>,
    ) -> Option<String> {
        summarize_over_capacity(first, core.copied())
    }

    fn why(&self, ops: &[CounterexampleOp<LockOp>], _: &[Timed<LockOp>]) -> Option<String> {
        explain_impossible_lock_op(ops, "the lock", |op| *op)
    }
}

/// An operation on a lock without owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LockOp {
    /// Acquires the lock.
    Acquire,
    /// Releases the lock.
    Release,
}

impl LockOp {
    pub(super) fn parse(recorded: &RecordedOp<'_>) -> Result<Option<LockOp>, String> {
        let op = match recorded.f {
            "acquire" => LockOp::Acquire,
            "release" => LockOp::Release,
            _ => return recorded.unknown("`acquire` and `release`"),
        };
        Ok((!recorded.failed() && !is_refused_acquire(recorded)).then_some(op))
    }
}

/// Whether the operation is an acquire whose result says that it was refused.
pub(super) fn is_refused_acquire(recorded: &RecordedOp<'_>) -> bool {
    recorded.f == "acquire" && recorded.output().is_some_and(|answer| !is_grant(answer))
}

/// Explains a counterexample whose last operation acquires `resource` while the others hold it, or
/// releases it while it is free.
pub(super) fn explain_impossible_lock_op<O>(
    ops: &[CounterexampleOp<O>],
    resource: &str,
    kind: impl Fn(&O) -> LockOp,
) -> Option<String> {
    let (last, others) = ops.split_last()?;
    let all_take = others
        .iter()
        .all(|shown| kind(&shown.op) == LockOp::Acquire);
    let others: Vec<&str> = others.iter().map(|shown| shown.words.as_str()).collect();
    match kind(&last.op) {
        LockOp::Acquire if others.is_empty() => {
            Some(format!("{} exceeded the number of permits", last.words))
        }
        LockOp::Acquire if all_take => Some(format!(
            "{} succeeded while {} still held {resource}",
            last.words,
            words::all_of(&others)
        )),
        LockOp::Release if others.is_empty() => Some(format!(
            "{} succeeded although nothing was held",
            last.words
        )),
        LockOp::Acquire | LockOp::Release => None,
    }
}

/// Checks operations that acquire or release one permit each.
pub(super) fn check_permits_fast_path<O>(
    ops: &[Timed<O>],
    permits: u64,
    kind: impl Fn(&O) -> LockOp,
) -> Shortcut {
    let unit = |timed: &Timed<O>| PermitOp {
        kind: match kind(&timed.op) {
            LockOp::Acquire => Kind::Take,
            LockOp::Release => Kind::Give,
        },
        call: timed.call,
        ret: timed.ret,
    };
    let units: Vec<PermitOp> = ops.iter().map(unit).collect();
    let Some(failing) = permits::first_unlinearizable_op(&units, permits) else {
        return Shortcut::Linearizable;
    };
    permits::find_over_capacity_interval(&units, permits, failing)
        .map_or(Shortcut::At(failing), |interval| {
            explain_over_capacity(kind(&ops[failing].op), failing, interval, permits)
        })
}

/// Explanations that involve more operations than this give counts instead of descriptions.
const DESCRIBED_MAX: usize = 4;

/// Counts the grants and releases before an impossible grant, if they are too many to describe.
pub(super) fn summarize_over_capacity(
    failing: &str,
    mut core: impl Iterator<Item = LockOp>,
) -> Option<String> {
    let is_grant = core.next()? == LockOp::Acquire;
    let (mut grants, mut releases) = (0, 0);
    for op in core {
        match op {
            LockOp::Acquire => grants += 1,
            LockOp::Release => releases += 1,
        }
    }
    (is_grant && grants >= DESCRIBED_MAX && releases > 0).then(|| {
        format!(
            "{failing} succeeded although no permit was free: it closely followed {grants} grants \
             and at most {releases} releases"
        )
    })
}

/// Explains why the operation at `failing` is impossible, given the operations shortly before it.
fn explain_over_capacity(
    op: LockOp,
    failing: usize,
    interval: OverCapacityInterval,
    permits: u64,
) -> Shortcut {
    let others = interval.happened.iter().filter(|&&index| index != failing);
    let mut indices: Vec<usize> = others.copied().collect();
    indices.sort_unstable();
    indices.insert(0, failing);
    let why: ExplainFn = match (op, interval.possible.is_empty()) {
        _ if indices.len() == 1 && interval.possible.is_empty() => match op {
            LockOp::Acquire => |ops_text| format!("{} exceeded the number of permits", ops_text[0]),
            LockOp::Release => {
                |ops_text| format!("{} succeeded although nothing was held", ops_text[0])
            }
        },
        (LockOp::Acquire, true) if permits == 1 => |ops_text| {
            let holders = words::all_of(&ops_text[1..]);
            format!(
                "{} succeeded while {holders} still held the lock",
                ops_text[0]
            )
        },
        (LockOp::Acquire, true) => |ops_text| {
            let holders = words::all_of(&ops_text[1..]);
            format!(
                "{} succeeded while {holders} still held the permits",
                ops_text[0]
            )
        },
        (LockOp::Release, true) => |ops_text| {
            format!(
                "{} succeeded although nothing was left to release after {}",
                ops_text[0],
                words::all_of(&ops_text[1..])
            )
        },
        (LockOp::Acquire, false) => |ops_text| {
            format!(
                "{} succeeded although no permit was free, given {}",
                ops_text[0],
                words::all_of(&ops_text[1..])
            )
        },
        (LockOp::Release, false) => |ops_text| {
            format!(
                "{} released more than was held, given {}",
                ops_text[0],
                words::all_of(&ops_text[1..])
            )
        },
    };
    indices.extend(interval.possible);
    Shortcut::not_linearizable(indices, why)
}
