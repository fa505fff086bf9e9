//! A lock that only its holder may release.

use history::{Header, History, ValueRef};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use super::mutex::took_nothing;
use crate::cores::{self, Kind, LockViolation, OwnedOp};
use crate::model::{Answer, Core, ExplainFn, Model, NEVER, RecordedOp, Shortcut, Timed};

/// A lock with owners, who may not take it twice.
pub struct OwnerAwareMutex {
    owners: Owners,
}

impl Model for OwnerAwareMutex {
    const NAME: &'static str = "owner-aware-mutex";
    const ABOUT: &'static str = "A non-reentrant exclusive lock that only its holder may release. \
        `acquire` and `release`; an acquire that returns `false` was refused. The owner is the \
        invoking thread, or the argument's `{\"owner\": ...}` or `{\"client\": ...}` if all \
        operations have one.";
    const METHOD: &'static str = "By cores, the intervals from an acquire's completion to its \
                                  release's invocation: a linearization exists if and only if no \
                                  two holds' cores overlap. Indeterminate operations count if \
                                  their owner's later operations show they took effect. O(n log \
                                  n), exact; by search only if an indeterminate release and \
                                  acquire may have interrupted an overlapping hold.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Option<u32>;
    type Op = OwnedOp;

    fn of_header(_: &Header) -> Result<OwnerAwareMutex, String> {
        Ok(OwnerAwareMutex {
            owners: Owners::Threads,
        })
    }

    fn knowing(self, history: &History) -> OwnerAwareMutex {
        OwnerAwareMutex {
            owners: Owners::of(history),
        }
    }

    fn read(
        &self,
        asked: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<OwnedOp>, String> {
        OwnedOp::read(asked, numbers, self.owners, Tokens::Ignored)
    }

    fn initial(&self) -> Option<u32> {
        None
    }

    fn step(&self, &holder: &Option<u32>, op: &OwnedOp) -> Option<Option<u32>> {
        match op.kind {
            Kind::Acquire(_) => holder.is_none().then_some(Some(op.owner)),
            Kind::Release => (holder == Some(op.owner)).then_some(None),
        }
    }

    fn shortcut(&self, ops: &[Timed<OwnedOp>]) -> Shortcut {
        shortcut(ops, 1)
    }
}

/// Who the owners of a lock are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owners {
    /// The threads that ask.
    Threads,
    /// Those that the arguments name.
    Named,
}

impl Owners {
    /// Owners are named where each operation names one. Where some do not, as a release without an
    /// argument, nobody knows whom they would name, but each thread gives back what it took.
    pub(super) fn of(history: &History) -> Owners {
        let mut asked = history.ops_of(&["acquire", "release"]);
        match asked.all(|op| name(op.input()).is_some()) {
            true => Owners::Named,
            false => Owners::Threads,
        }
    }
}

fn name(input: ValueRef<'_>) -> Option<ValueRef<'_>> {
    input.get("owner").or_else(|| input.get("client"))
}

/// Whether grants carry tokens that are looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tokens {
    Ignored,
    Read,
}

impl OwnedOp {
    pub(super) fn read(
        asked: &RecordedOp<'_>,
        numbers: &mut Numbers,
        owners: Owners,
        tokens: Tokens,
    ) -> Result<Option<OwnedOp>, String> {
        let kind = match (asked.f, asked.answer) {
            ("acquire", Answer::Ok(answer)) if tokens == Tokens::Read && !took_nothing(asked) => {
                let fence = answer.get("fence");
                let token = answer.get("token").or(fence).unwrap_or(answer).as_i64();
                let token = token.ok_or("it was granted without an integer token")?;
                // That is what Hazelcast says where it does not know the fence.
                Kind::Acquire(Some(token).filter(|&token| fence.is_none() || token != 0))
            }
            ("acquire", _) => Kind::Acquire(None),
            ("release", _) => Kind::Release,
            _ => return asked.unknown("`acquire` and `release`"),
        };
        let named = name(asked.input).filter(|_| owners == Owners::Named);
        let owner = named.map_or(asked.owner, |name| numbers.of(name));
        Ok((!asked.failed() && !took_nothing(asked)).then_some(OwnedOp { owner, kind }))
    }
}

/// Decides by cores.
pub(super) fn shortcut(ops: &[Timed<OwnedOp>], depth_max: u64) -> Shortcut {
    match cores::decide(ops, depth_max) {
        cores::Answer::Linearizable => Shortcut::Linearizable,
        cores::Answer::Undecided => Shortcut::None,
        cores::Answer::None(wrong) => Shortcut::NotLinearizable(core(ops, wrong)),
    }
}

fn core(ops: &[Timed<OwnedOp>], wrong: LockViolation) -> Core {
    match wrong {
        LockViolation::NotHeld {
            release,
            last: Some(last),
        } => Core {
            places: vec![last, release],
            why: |told| {
                format!(
                    "{} succeeded although its owner did not hold the lock after {}",
                    told[1], told[0]
                )
            },
        },
        LockViolation::NotHeld {
            release,
            last: None,
        } => Core {
            places: vec![release],
            why: |told| {
                format!(
                    "{} succeeded although its owner never acquired the lock",
                    told[0]
                )
            },
        },
        LockViolation::TooOften { held, again } => Core {
            places: std::iter::once(again).chain(held).collect(),
            why: |told| {
                let since = told.get(1).map(|held| format!(", starting with {held}"));
                format!(
                    "{} succeeded although its owner had reached the maximum hold count{}",
                    told[0],
                    since.unwrap_or_default()
                )
            },
        },
        LockViolation::Overlap { first, second } if ops[second.acquire].ret == NEVER => {
            let mut places = vec![first.acquire];
            places.extend(second.release);
            places.push(second.acquire);
            places.extend(first.release);
            Core {
                places,
                why: |told| {
                    format!(
                        "{} succeeded while {} held the lock throughout",
                        told[1], told[0]
                    )
                },
            }
        }
        LockViolation::Overlap { first, second } => {
            let mut places = vec![first.acquire, second.acquire];
            places.extend(first.release);
            places.extend(second.release.filter(|&place| ops[place].ret != NEVER));
            let why: ExplainFn = if first.release.is_some() {
                |told| {
                    format!(
                        "{} succeeded while {} still held the lock: {} had not been invoked yet",
                        told[1], told[0], told[2]
                    )
                }
            } else {
                |told| {
                    format!(
                        "{} succeeded while {} still held the lock, which was never released",
                        told[1], told[0]
                    )
                }
            };
            Core { places, why }
        }
        LockViolation::Token { first, second } => Core {
            places: [second.acquire, first.acquire]
                .into_iter()
                .chain(first.release)
                .collect(),
            why: |told| {
                format!(
                    "{} received a fencing token no larger than that of the earlier grant, {}",
                    told[0], told[1]
                )
            },
        },
        LockViolation::Room { known, unseen } => Core {
            places: unseen
                .iter()
                .chain(&known)
                .flat_map(|ends| [Some(ends.acquire), ends.release])
                .flatten()
                .collect(),
            why: |told| {
                format!(
                    "{} had no response but took effect, and the other grants leave no fencing \
                     token for it",
                    told[0]
                )
            },
        },
    }
}
