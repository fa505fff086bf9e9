//! A lock that anyone may release.

use history::{Header, is_grant};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};
use verdict::words;

use crate::model::{CounterexampleOp, ExplainFn, Model, RecordedOp, Shortcut, Timed};
use crate::permits::{self, Kind, Stretch, Unit};

/// A lock without owners, as Knossos has it.
pub struct Mutex;

impl Model for Mutex {
    const NAME: &'static str = "mutex";
    const ABOUT: &'static str = "An exclusive lock that any client may release. `acquire` and \
                                 `release`, whose values are ignored, except that an acquire \
                                 returning `false` was refused.";
    const METHOD: &'static str = "Linearizes each operation at its completion, preceded if \
                                  necessary by the pending opposite operation that completes \
                                  first: O(n log n), exact.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = bool;
    type Op = LockOp;

    fn of_header(_: &Header) -> Result<Mutex, String> {
        Ok(Mutex)
    }

    fn read(&self, asked: &RecordedOp<'_>, _: &mut Numbers) -> Result<Option<LockOp>, String> {
        LockOp::read(asked)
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
        shortcut(ops, 1, |op| *op)
    }

    fn why(&self, ops: &[CounterexampleOp<LockOp>], _: &[Timed<LockOp>]) -> Option<String> {
        why(ops, "the lock", |op| *op)
    }
}

/// What is done with a lock that has no owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LockOp {
    /// Takes it.
    Acquire,
    /// Gives it back.
    Release,
}

impl LockOp {
    pub(super) fn read(asked: &RecordedOp<'_>) -> Result<Option<LockOp>, String> {
        let op = match asked.f {
            "acquire" => LockOp::Acquire,
            "release" => LockOp::Release,
            _ => return asked.unknown("`acquire` and `release`"),
        };
        Ok((!asked.failed() && !took_nothing(asked)).then_some(op))
    }
}

/// Whether an acquire says that it was not granted.
pub(super) fn took_nothing(asked: &RecordedOp<'_>) -> bool {
    asked.f == "acquire" && asked.output().is_some_and(|answer| !is_grant(answer))
}

/// Why these have no order: the last takes what the others hold, or gives what nobody has.
pub(super) fn why<O>(
    ops: &[CounterexampleOp<O>],
    resource: &str,
    kind: impl Fn(&O) -> LockOp,
) -> Option<String> {
    let (last, others) = ops.split_last()?;
    let all_take = others.iter().all(|told| kind(&told.op) == LockOp::Acquire);
    let others: Vec<&str> = others.iter().map(|told| told.words.as_str()).collect();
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

/// Decides operations that take or give one permit each.
pub(super) fn shortcut<O>(ops: &[Timed<O>], permits: u64, kind: impl Fn(&O) -> LockOp) -> Shortcut {
    let unit = |timed: &Timed<O>| Unit {
        kind: match kind(&timed.op) {
            LockOp::Acquire => Kind::Take,
            LockOp::Release => Kind::Give,
        },
        call: timed.call,
        ret: timed.ret,
    };
    let units: Vec<Unit> = ops.iter().map(unit).collect();
    let Some(wrong) = permits::first_wrong(&units, permits) else {
        return Shortcut::Linearizable;
    };
    permits::stretch(&units, permits, wrong).map_or(Shortcut::At(wrong), |stretch| {
        told(kind(&ops[wrong].op), wrong, stretch, permits)
    })
}

/// More operations than this are counted and not named.
const FEW: usize = 4;

/// Why an operation cannot be explained by what happened shortly before.
fn told(op: LockOp, wrong: usize, stretch: Stretch, permits: u64) -> Shortcut {
    let others = stretch.happened.iter().filter(|&&place| place != wrong);
    let mut places: Vec<usize> = others.copied().collect();
    places.sort_unstable();
    places.insert(0, wrong);
    let why: ExplainFn = match (op, stretch.possible.is_empty()) {
        _ if places.len() == 1 && stretch.possible.is_empty() => match op {
            LockOp::Acquire => |told| format!("{} exceeded the number of permits", told[0]),
            LockOp::Release => |told| format!("{} succeeded although nothing was held", told[0]),
        },
        (LockOp::Acquire, true) if permits == 1 => |told| {
            let holders = words::all_of(&told[1..]);
            format!("{} succeeded while {holders} still held the lock", told[0])
        },
        (LockOp::Acquire, true) => |told| {
            let holders = words::all_of(&told[1..]);
            format!(
                "{} succeeded while {holders} still held the permits",
                told[0]
            )
        },
        (LockOp::Release, true) => |told| {
            format!(
                "{} succeeded although nothing was left to release after {}",
                told[0],
                words::all_of(&told[1..])
            )
        },
        (LockOp::Acquire, false) if stretch.happened.len() > FEW => |told| {
            let granted = told[1..]
                .iter()
                .filter(|op| op.contains(" acquire"))
                .count();
            format!(
                "{} succeeded although no permit was free: it closely followed {granted} \
                 grants and at most {} releases",
                told[0],
                told.len() - 1 - granted
            )
        },
        (LockOp::Acquire, false) => |told| {
            format!(
                "{} succeeded although no permit was free, given {}",
                told[0],
                words::all_of(&told[1..])
            )
        },
        (LockOp::Release, false) => |told| {
            format!(
                "{} released more than was held, given {}",
                told[0],
                words::all_of(&told[1..])
            )
        },
    };
    places.extend(stretch.possible);
    Shortcut::not_linearizable(places, why)
}
