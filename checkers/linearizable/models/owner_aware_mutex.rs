//! A lock that only its holder may release.

use history::{Header, History, ValueRef};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use super::mutex::is_refused_acquire;
use crate::cores::{self, Kind, LockViolation, OwnedOp};
use crate::model::{Answer, Core, ExplainFn, Model, NEVER, RecordedOp, Shortcut, Timed};

/// A non-reentrant lock that only its holder may release.
pub struct OwnerAwareMutex {
    owners: OwnerSource,
}

impl Model for OwnerAwareMutex {
    const NAME: &'static str = "owner-aware-mutex";
    const ABOUT: &'static str = "\
An exclusive lock that is not reentrant, and that only its holder may release. The functions are
`acquire` and `release`, and an `acquire` that returns `false` was refused. The owner is the
client thread that invokes the operation. If every operation has an argument `{\"owner\": ...}` or
`{\"client\": ...}`, that names the owner instead.";
    const METHOD: &'static str = "\
The fast algorithm tests that no two holds certainly overlap. It applies unless an indeterminate
`release` and `acquire` may have interrupted an overlapping hold.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Option<u32>;
    type Op = OwnedOp;

    fn of_header(_: &Header) -> Result<OwnerAwareMutex, String> {
        Ok(OwnerAwareMutex {
            owners: OwnerSource::Threads,
        })
    }

    fn knowing(self, history: &History) -> OwnerAwareMutex {
        OwnerAwareMutex {
            owners: OwnerSource::of(history),
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<OwnedOp>, String> {
        OwnedOp::parse(recorded, numbers, self.owners, Tokens::Ignored)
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
        check_lock_fast_path(ops, 1)
    }
}

/// How the owner of a lock operation is identified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnerSource {
    /// By the invoking thread.
    Threads,
    /// By a name in the argument.
    Named,
}

impl OwnerSource {
    /// Identifies owners by name if every operation has one, and otherwise by thread, as when
    /// releases have no argument.
    pub(super) fn of(history: &History) -> OwnerSource {
        let mut recorded = history.ops_of(&["acquire", "release"]);
        if recorded.all(|op| owner_name(op.input()).is_some()) {
            OwnerSource::Named
        } else {
            OwnerSource::Threads
        }
    }
}

fn owner_name(input: ValueRef<'_>) -> Option<ValueRef<'_>> {
    input.get("owner").or_else(|| input.get("client"))
}

/// Whether the fencing tokens of grants are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tokens {
    Ignored,
    Read,
}

impl OwnedOp {
    pub(super) fn parse(
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
        owners: OwnerSource,
        tokens: Tokens,
    ) -> Result<Option<OwnedOp>, String> {
        let kind = match (recorded.f, recorded.answer) {
            ("acquire", Answer::Ok(answer))
                if tokens == Tokens::Read && !is_refused_acquire(recorded) =>
            {
                let fence = answer.get("fence");
                let token = answer.get("token").or(fence).unwrap_or(answer).as_i64();
                let token = token.ok_or("it was granted without an integer token")?;
                // Hazelcast returns a fence of 0 if it is unknown.
                Kind::Acquire(Some(token).filter(|&token| fence.is_none() || token != 0))
            }
            ("acquire", _) => Kind::Acquire(None),
            ("release", _) => Kind::Release,
            _ => return recorded.unknown("`acquire` and `release`"),
        };
        let named = owner_name(recorded.input).filter(|_| owners == OwnerSource::Named);
        let owner = named.map_or(recorded.owner, |name| numbers.of(name));
        Ok(
            (!recorded.failed() && !is_refused_acquire(recorded))
                .then_some(OwnedOp { owner, kind }),
        )
    }
}

/// Checks a lock by comparing the intervals in which each owner definitely held it.
pub(super) fn check_lock_fast_path(ops: &[Timed<OwnedOp>], depth_max: u64) -> Shortcut {
    match cores::check_lock(ops, depth_max) {
        cores::LockVerdict::Linearizable => Shortcut::Linearizable,
        cores::LockVerdict::Undecided => Shortcut::None,
        cores::LockVerdict::None(violation) => {
            Shortcut::NotLinearizable(explain_violation(ops, violation))
        }
    }
}

fn explain_violation(ops: &[Timed<OwnedOp>], violation: LockViolation) -> Core {
    match violation {
        LockViolation::NotHeld {
            release,
            last: Some(last),
        } => Core {
            places: vec![last, release],
            why: |ops_text| {
                format!(
                    "{} succeeded although its owner did not hold the lock after {}",
                    ops_text[1], ops_text[0]
                )
            },
        },
        LockViolation::NotHeld {
            release,
            last: None,
        } => Core {
            places: vec![release],
            why: |ops_text| {
                format!(
                    "{} succeeded although its owner never acquired the lock",
                    ops_text[0]
                )
            },
        },
        LockViolation::TooOften { held, again } => Core {
            places: std::iter::once(again).chain(held).collect(),
            why: |ops_text| {
                let since = ops_text
                    .get(1)
                    .map(|held| format!(", starting with {held}"));
                format!(
                    "{} succeeded although its owner had reached the maximum hold count{}",
                    ops_text[0],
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
                why: |ops_text| {
                    format!(
                        "{} succeeded while {} held the lock throughout",
                        ops_text[1], ops_text[0]
                    )
                },
            }
        }
        LockViolation::Overlap { first, second } => {
            let mut places = vec![first.acquire, second.acquire];
            places.extend(first.release);
            places.extend(second.release.filter(|&index| ops[index].ret != NEVER));
            let why: ExplainFn = if first.release.is_some() {
                |ops_text| {
                    format!(
                        "{} succeeded while {} still held the lock: {} had not been invoked yet",
                        ops_text[1], ops_text[0], ops_text[2]
                    )
                }
            } else {
                |ops_text| {
                    format!(
                        "{} succeeded while {} still held the lock, which was never released",
                        ops_text[1], ops_text[0]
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
            why: |ops_text| {
                format!(
                    "{} received a fencing token no larger than that of the earlier grant, {}",
                    ops_text[0], ops_text[1]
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
            why: |ops_text| {
                format!(
                    "{} had no response but took effect, and the other grants leave no fencing \
                     token for it",
                    ops_text[0]
                )
            },
        },
    }
}
