//! Checks locks with known owners by the *core* of each hold: the interval from the completion of
//! the acquire to the invocation of the release, during which the lock was definitely held.
//!
//! ```text
//!  A acquire |---|              release |----|
//!                <---- core of A ------>
//! ```
//!
//! Each owner is sequential, so its holds are known. Only their cores must be disjoint, because a
//! hold can start when its acquire completes and end when its release is invoked. A lock is
//! linearizable if and only if no cores of different holds overlap, each owner releases only what
//! it holds, and no owner exceeds the maximum hold count. Fencing tokens, if any, must also be
//! consistent (`tokens`). O(n) plus sorting the holds.
//!
//! An indeterminate operation may take effect at any time after its invocation, or never. It is
//! used only if its owner's later operations show that it took effect:
//! - An owner that acquires a lock it already holds must have released it, possibly immediately.
//!   The core ends at the invocation of that release, or is an instant within the acquire if the
//!   release was invoked earlier still.
//! - An owner that releases a lock it does not hold must have acquired it, possibly just before.
//!   The core is an instant within the release.
//!
//! Instantaneous cores are like the zones of Gibbons and Korach (1997): they must not lie within
//! another core. A hold was interrupted if another owner appears within it and indeterminate
//! operations can explain that. A hold with an unused release and acquire may have been interrupted
//! unobserved; a failure that depends on such a hold is inconclusive.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use rustc_hash::FxHashMap;

use super::tokens::{self, Grant};
use crate::model::{NEVER, Timed};
use crate::ranks::to_u32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// Increments the hold count. Carries the fencing token, if the lock has tokens.
    Acquire(Option<i64>),
    /// Decrements the hold count.
    Release,
}

/// An operation on a lock that has owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnedOp {
    pub(crate) owner: u32,
    pub(crate) kind: Kind,
}

/// A lock violation, with the indices of the operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LockViolation {
    /// A release by an owner that does not hold the lock, and that owner's previous operation.
    NotHeld { release: usize, last: Option<usize> },
    /// An acquire beyond the maximum hold count, and the acquires that reached the maximum.
    TooOften { held: Vec<usize>, again: usize },
    /// The second hold began while the first definitely held the lock.
    Overlap {
        first: HoldEndpoints,
        second: HoldEndpoints,
    },
    /// The second hold came later, but its fencing token is not larger.
    Token {
        first: HoldEndpoints,
        second: HoldEndpoints,
    },
    /// The known fencing tokens leave no free token for the holds whose tokens were not observed.
    Room {
        known: Vec<HoldEndpoints>,
        unseen: Vec<HoldEndpoints>,
    },
}

/// The first acquire and the last release of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HoldEndpoints {
    pub(crate) acquire: usize,
    pub(crate) release: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LockVerdict {
    Linearizable,
    None(LockViolation),
    Undecided,
}

/// One hold of the lock, which definitely lasted from event `from` to event `to`. If `to` is before
/// `from`, only an instant between the two is definite.
#[derive(Debug, Clone, Copy)]
struct LockHold {
    /// The index of the first acquire.
    acquire: u32,
    /// The index of the last release; [`NEVER`] if there is none.
    release: u32,
    from: u32,
    to: u32,
    /// The earliest time at which the hold may have been interrupted; [`NEVER`] if it was not.
    definite_until: u32,
}

impl LockHold {
    fn endpoints(&self) -> HoldEndpoints {
        HoldEndpoints {
            acquire: self.acquire as usize,
            release: (self.release != NEVER).then_some(self.release as usize),
        }
    }

    fn token(&self, ops: &[Timed<OwnedOp>]) -> Option<i64> {
        match ops[self.acquire as usize].op.kind {
            Kind::Acquire(token) => token,
            Kind::Release => None,
        }
    }

    fn is_instantaneous(&self) -> bool {
        self.to < self.from
    }

    /// The part of the hold that was definitely uninterrupted, if any.
    fn uninterrupted_prefix(mut self) -> Option<LockHold> {
        if self.definite_until != NEVER {
            self.to = self.to.min(self.definite_until);
        }
        (self.definite_until > self.from).then_some(self)
    }

    fn start(&self) -> u32 {
        self.from.min(self.to)
    }

    fn end(&self) -> u32 {
        self.from.max(self.to)
    }
}

/// The state of one lock owner while the operations are scanned.
#[derive(Debug, Clone, Default)]
struct OwnerState {
    /// Indices of the acquires that are not yet released.
    held: Vec<usize>,
    /// The index of the owner's latest hold.
    hold: usize,
    last: Option<usize>,
    free_from: u32,
    /// Indeterminate acquires that are still unused, in invocation order; `releases` likewise.
    acquires: VecDeque<usize>,
    releases: VecDeque<usize>,
}

/// Decides linearizability of a lock whose maximum reentrant hold count is `depth_max`.
pub(crate) fn check_lock(ops: &[Timed<OwnedOp>], depth_max: u64) -> LockVerdict {
    let mut sweep = LockScan {
        ops,
        depth_max,
        owners: FxHashMap::default(),
        holds: Vec::with_capacity(ops.len() / 2),
        holders: RecentHolders::default(),
        has_indeterminate: ops.iter().any(|timed| timed.ret == NEVER),
    };
    for index in 0..ops.len() {
        match sweep.process_op(index) {
            Ok(()) => {}
            Err(Some(violation)) => return LockVerdict::None(violation),
            Err(None) => return LockVerdict::Undecided,
        }
    }
    sweep.end_remaining_holds();
    let mut holds = sweep.holds;
    holds.sort_unstable_by_key(LockHold::start);
    if find_overlap_or_bad_token(&holds, ops).is_none() {
        return LockVerdict::Linearizable;
    }
    let mut sure: Vec<LockHold> = holds
        .into_iter()
        .filter_map(LockHold::uninterrupted_prefix)
        .collect();
    sure.sort_unstable_by_key(LockHold::start);
    find_overlap_or_bad_token(&sure, ops).map_or(LockVerdict::Undecided, LockVerdict::None)
}

/// Finds overlapping holds or inconsistent tokens. `holds` are sorted by start.
fn find_overlap_or_bad_token(holds: &[LockHold], ops: &[Timed<OwnedOp>]) -> Option<LockViolation> {
    find_overlapping_holds(holds).or_else(|| find_fencing_token_violation(holds, ops))
}

struct LockScan<'o> {
    ops: &'o [Timed<OwnedOp>],
    depth_max: u64,
    owners: FxHashMap<u32, OwnerState>,
    holds: Vec<LockHold>,
    holders: RecentHolders,
    has_indeterminate: bool,
}

impl LockScan<'_> {
    /// Processes the next operation.
    ///
    /// # Errors
    /// The violation found, or `None` if the check is inconclusive because the owner has concurrent
    /// operations.
    fn process_op(&mut self, index: usize) -> Result<(), Option<LockViolation>> {
        let timed = &self.ops[index];
        let owner = self.owners.entry(timed.op.owner).or_default();
        if timed.call < owner.free_from {
            return Err(None);
        }
        if timed.ret == NEVER {
            match timed.op.kind {
                Kind::Acquire(_) => owner.acquires.push_back(index),
                Kind::Release => owner.releases.push_back(index),
            }
            return Ok(());
        }
        let needs_acquire = timed.op.kind == Kind::Release;
        if (1..=owner.releases.len()).contains(&owner.held.len())
            && !(needs_acquire && owner.acquires.is_empty())
            && self.holders.had_other_holder(
                timed.op.owner,
                self.holds[owner.hold].from,
                timed.call,
            )
        {
            owner.end_hold_by_indeterminate_releases(&mut self.holds, self.ops);
        }
        match timed.op.kind {
            Kind::Acquire(_) => {
                if owner.held.len() as u64 == self.depth_max {
                    owner
                        .use_indeterminate_release(&mut self.holds, self.ops, index)
                        .map_err(Some)?;
                }
                if self.has_indeterminate {
                    self.holders
                        .record_hold(timed.op.owner, timed.ret, timed.ret);
                }
                if owner.held.is_empty() {
                    owner.hold = self.holds.len();
                    self.holds.push(LockHold {
                        acquire: to_u32(index),
                        release: NEVER,
                        from: timed.ret,
                        to: NEVER,
                        definite_until: NEVER,
                    });
                }
                owner.held.push(index);
            }
            Kind::Release if owner.held.pop().is_none() => {
                let Some(acquire) = owner.acquires.pop_front() else {
                    return Err(Some(LockViolation::NotHeld {
                        release: index,
                        last: owner.last,
                    }));
                };
                self.holders
                    .record_hold(timed.op.owner, timed.call, timed.ret);
                self.holds.push(LockHold {
                    acquire: to_u32(acquire),
                    release: to_u32(index),
                    from: timed.ret,
                    to: timed.call,
                    definite_until: NEVER,
                });
            }
            Kind::Release => {
                if owner.held.is_empty() {
                    let hold = &mut self.holds[owner.hold];
                    hold.release = to_u32(index);
                    hold.to = timed.call;
                    if self.depth_max > 1 || !owner.acquires.is_empty() {
                        hold.definite_until = owner
                            .first_indeterminate_release_call(self.ops)
                            .min(hold.definite_until);
                    }
                }
            }
        }
        owner.free_from = timed.ret;
        owner.last = Some(index);
        Ok(())
    }

    /// Ends the remaining holds that indeterminate releases may have ended.
    fn end_remaining_holds(&mut self) {
        for owner in self
            .owners
            .values_mut()
            .filter(|owner| !owner.held.is_empty())
        {
            if self.depth_max > 1 {
                let hold = &mut self.holds[owner.hold];
                hold.definite_until = owner
                    .first_indeterminate_release_call(self.ops)
                    .min(hold.definite_until);
            }
            if owner.held.len() <= owner.releases.len() {
                owner.end_hold_by_indeterminate_releases(&mut self.holds, self.ops);
            }
        }
    }
}

impl OwnerState {
    /// Ends the current hold as early as the owner's indeterminate releases allow. The owner must
    /// have one such release for each unreleased acquire.
    fn end_hold_by_indeterminate_releases(
        &mut self,
        holds: &mut [LockHold],
        ops: &[Timed<OwnedOp>],
    ) {
        let last_call = self.last.map_or(0, |last| ops[last].call);
        let hold = &mut holds[self.hold];
        let release = self.releases.drain(..self.held.len()).next_back();
        hold.release = release.map_or(NEVER, to_u32);
        let release = release.map_or(NEVER, |release| ops[release].call);
        hold.to = release.max(last_call);
        self.held.clear();
    }

    /// The invocation of the earliest unused indeterminate release; [`NEVER`] if there is none.
    fn first_indeterminate_release_call(&self, ops: &[Timed<OwnedOp>]) -> u32 {
        self.releases
            .front()
            .map_or(NEVER, |&release| ops[release].call)
    }

    /// Uses one indeterminate release to make room for an acquire at the maximum hold count.
    fn use_indeterminate_release(
        &mut self,
        holds: &mut [LockHold],
        ops: &[Timed<OwnedOp>],
        again: usize,
    ) -> Result<(), LockViolation> {
        if self.releases.is_empty() {
            return Err(LockViolation::TooOften {
                held: self.held.clone(),
                again,
            });
        }
        if self.held.len() == 1 {
            self.end_hold_by_indeterminate_releases(holds, ops);
        } else {
            let hold = &mut holds[self.hold];
            hold.definite_until = self
                .first_indeterminate_release_call(ops)
                .min(hold.definite_until);
            self.releases.pop_front();
            self.held.pop();
        }
        Ok(())
    }
}

/// The latest definite holders of the lock, used to detect interrupted holds.
#[derive(Debug, Default)]
struct RecentHolders {
    /// Holds that become known only when an operation completes: the completion, the earliest time
    /// at which the lock was held, and the owner.
    pending: BinaryHeap<Reverse<(u32, u32, u32)>>,
    /// The time and owner of the latest known hold, then of the latest hold by a different owner.
    last: [Option<(u32, u32)>; 2],
}

impl RecentHolders {
    /// Records that `owner` held the lock at some time between `since` and `until`.
    fn record_hold(&mut self, owner: u32, since: u32, until: u32) {
        self.pending.push(Reverse((until, since, owner)));
    }

    /// Whether another owner held the lock between `from` and `now`. `now` must not decrease
    /// between calls.
    fn had_other_holder(&mut self, owner: u32, from: u32, now: u32) -> bool {
        while let Some(&Reverse((until, since, by))) = self.pending.peek()
            && until < now
        {
            self.pending.pop();
            let [last, other] = &mut self.last;
            let is_later = |than: &Option<(u32, u32)>| than.is_none_or(|than| than.0 < since);
            if last.is_none_or(|last| last.1 == by) {
                if is_later(last) {
                    *last = Some((since, by));
                }
            } else if is_later(last) {
                *other = last.replace((since, by));
            } else if is_later(other) {
                *other = Some((since, by));
            }
        }
        let mut others = self.last.iter().flatten();
        others.any(|&(since, by)| by != owner && from < since)
    }
}

/// Finds a hold that began while another definitely held the lock. `holds` are sorted by start.
fn find_overlapping_holds(holds: &[LockHold]) -> Option<LockViolation> {
    let mut core: Option<&LockHold> = None;
    for hold in holds {
        if let Some(first) = core
            && hold.start() < first.end()
            && (!hold.is_instantaneous() || hold.end() < first.end())
        {
            return Some(LockViolation::Overlap {
                first: first.endpoints(),
                second: hold.endpoints(),
            });
        }
        if !hold.is_instantaneous() {
            core = Some(hold);
        }
    }
    None
}

/// Checks that the fencing tokens of the holds can increase strictly.
fn find_fencing_token_violation(
    holds: &[LockHold],
    ops: &[Timed<OwnedOp>],
) -> Option<LockViolation> {
    let is_later = |pair: &[LockHold]| pair[0].token(ops) < pair[1].token(ops);
    let is_plain = |hold: &LockHold| hold.token(ops).is_some() && !hold.is_instantaneous();
    let have_none = || holds.iter().all(|hold| hold.token(ops).is_none());
    if (holds.windows(2).all(is_later) && holds.iter().all(is_plain)) || have_none() {
        return None;
    }
    let grants = holds.iter().map(|hold| Grant {
        token: hold.token(ops),
        from: hold.from,
        to: hold.to,
    });
    let grants: Vec<Grant> = grants.collect();
    let ends = |index: usize| holds[index].endpoints();
    Some(match tokens::find_violation(&grants)? {
        tokens::TokenViolation::Order(first, second) => LockViolation::Token {
            first: ends(first),
            second: ends(second),
        },
        tokens::TokenViolation::Room { known, unseen } => LockViolation::Room {
            known: known.into_iter().map(ends).collect(),
            unseen: unseen.into_iter().map(ends).collect(),
        },
    })
}
