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

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// Takes the lock once more, and gets this token, where there are tokens.
    Acquire(Option<i64>),
    /// Gives it back once.
    Release,
}

/// What is done with a lock that has owners, and by whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnedOp {
    pub(crate) owner: u32,
    pub(crate) kind: Kind,
}

/// A lock violation, with the indices of the operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LockViolation {
    /// A release of what its owner does not hold; what its owner did last, if anything.
    NotHeld { release: usize, last: Option<usize> },
    /// An acquire by an owner that holds it as often as it may, by these acquires.
    TooOften { held: Vec<usize>, again: usize },
    /// The second hold was within the core of the first.
    Overlap { first: Ends, second: Ends },
    /// The second hold came later, and its token is not larger.
    Token { first: Ends, second: Ends },
    /// The tokens of some holds leave none for others between them.
    Room { known: Vec<Ends>, unseen: Vec<Ends> },
}

/// The first acquire and the last release of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) acquire: usize,
    pub(crate) release: Option<usize>,
}

/// Whether there is an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    Linearizable,
    None(LockViolation),
    Undecided,
}

/// A hold and its core, which fits into a moment between its ends if it ends before it begins.
#[derive(Debug, Clone, Copy)]
struct Hold {
    /// The place of its first acquire.
    acquire: u32,
    /// That of its last release; [`NEVER`] if there is none.
    release: u32,
    from: u32,
    to: u32,
    /// From when on its owner may have been without the lock in the meantime; [`NEVER`] if it was
    /// not.
    sure_to: u32,
}

impl Hold {
    fn ends(&self) -> Ends {
        Ends {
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

    fn is_moment(&self) -> bool {
        self.to < self.from
    }

    /// What is certain of it, if anything is.
    fn sure(mut self) -> Option<Hold> {
        if self.sure_to != NEVER {
            self.to = self.to.min(self.sure_to);
        }
        (self.sure_to > self.from).then_some(self)
    }

    fn start(&self) -> u32 {
        self.from.min(self.to)
    }

    fn end(&self) -> u32 {
        self.from.max(self.to)
    }
}

/// What is known of an owner.
#[derive(Debug, Clone, Default)]
struct Owner {
    /// The acquires of what it holds.
    held: Vec<usize>,
    /// Its last hold.
    hold: usize,
    last: Option<usize>,
    free_from: u32,
    /// What was not answered and need not have happened yet, in the order of calls.
    acquires: VecDeque<usize>,
    releases: VecDeque<usize>,
}

/// Decides a lock that an owner may hold at most so many times at once.
pub(crate) fn decide(ops: &[Timed<OwnedOp>], depth_max: u64) -> Answer {
    let mut walk = Walk {
        ops,
        depth_max,
        owners: FxHashMap::default(),
        holds: Vec::with_capacity(ops.len() / 2),
        shown: RecentHolders::default(),
        loses: ops.iter().any(|timed| timed.ret == NEVER),
    };
    for place in 0..ops.len() {
        match walk.step(place) {
            Ok(()) => {}
            Err(Some(wrong)) => return Answer::None(wrong),
            Err(None) => return Answer::Undecided,
        }
    }
    walk.finish();
    let mut holds = walk.holds;
    holds.sort_unstable_by_key(Hold::start);
    if wrong(&holds, ops).is_none() {
        return Answer::Linearizable;
    }
    let mut sure: Vec<Hold> = holds.into_iter().filter_map(Hold::sure).collect();
    sure.sort_unstable_by_key(Hold::start);
    wrong(&sure, ops).map_or(Answer::Undecided, Answer::None)
}

/// What must not be, of holds that are sorted by their starts.
fn wrong(holds: &[Hold], ops: &[Timed<OwnedOp>]) -> Option<LockViolation> {
    overlap(holds).or_else(|| token(holds, ops))
}

struct Walk<'o> {
    ops: &'o [Timed<OwnedOp>],
    depth_max: u64,
    owners: FxHashMap<u32, Owner>,
    holds: Vec<Hold>,
    shown: RecentHolders,
    /// Whether anything was not answered.
    loses: bool,
}

impl Walk<'_> {
    /// Takes the next operation into account.
    ///
    /// # Errors
    /// What must not be; nothing if the owner does more than one thing at once.
    fn step(&mut self, place: usize) -> Result<(), Option<LockViolation>> {
        let timed = &self.ops[place];
        let owner = self.owners.entry(timed.op.owner).or_default();
        if timed.call < owner.free_from {
            return Err(None);
        }
        if timed.ret == NEVER {
            match timed.op.kind {
                Kind::Acquire(_) => owner.acquires.push_back(place),
                Kind::Release => owner.releases.push_back(place),
            }
            return Ok(());
        }
        let needs_acquire = timed.op.kind == Kind::Release;
        if (1..=owner.releases.len()).contains(&owner.held.len())
            && !(needs_acquire && owner.acquires.is_empty())
            && self
                .shown
                .is_interrupted(timed.op.owner, self.holds[owner.hold].from, timed.call)
        {
            owner.end_by_unanswered(&mut self.holds, self.ops);
        }
        match timed.op.kind {
            Kind::Acquire(_) => {
                if owner.held.len() as u64 == self.depth_max {
                    owner
                        .give_back_once(&mut self.holds, self.ops, place)
                        .map_err(Some)?;
                }
                if self.loses {
                    self.shown.add(timed.op.owner, timed.ret, timed.ret);
                }
                if owner.held.is_empty() {
                    owner.hold = self.holds.len();
                    self.holds.push(Hold {
                        acquire: to_u32(place),
                        release: NEVER,
                        from: timed.ret,
                        to: NEVER,
                        sure_to: NEVER,
                    });
                }
                owner.held.push(place);
            }
            Kind::Release if owner.held.pop().is_none() => {
                let Some(acquire) = owner.acquires.pop_front() else {
                    return Err(Some(LockViolation::NotHeld {
                        release: place,
                        last: owner.last,
                    }));
                };
                self.shown.add(timed.op.owner, timed.call, timed.ret);
                self.holds.push(Hold {
                    acquire: to_u32(acquire),
                    release: to_u32(place),
                    from: timed.ret,
                    to: timed.call,
                    sure_to: NEVER,
                });
            }
            Kind::Release => {
                if owner.held.is_empty() {
                    let hold = &mut self.holds[owner.hold];
                    hold.release = to_u32(place);
                    hold.to = timed.call;
                    if self.depth_max > 1 || !owner.acquires.is_empty() {
                        hold.sure_to = owner.first_release(self.ops).min(hold.sure_to);
                    }
                }
            }
        }
        owner.free_from = timed.ret;
        owner.last = Some(place);
        Ok(())
    }

    /// Ends what may have ended by releases that were not answered.
    fn finish(&mut self) {
        for owner in self
            .owners
            .values_mut()
            .filter(|owner| !owner.held.is_empty())
        {
            if self.depth_max > 1 {
                let hold = &mut self.holds[owner.hold];
                hold.sure_to = owner.first_release(self.ops).min(hold.sure_to);
            }
            if owner.held.len() <= owner.releases.len() {
                owner.end_by_unanswered(&mut self.holds, self.ops);
            }
        }
    }
}

impl Owner {
    /// Ends its hold as soon as its releases without an answer may have ended it, of which there
    /// are enough.
    fn end_by_unanswered(&mut self, holds: &mut [Hold], ops: &[Timed<OwnedOp>]) {
        let last_call = self.last.map_or(0, |last| ops[last].call);
        let hold = &mut holds[self.hold];
        let release = self.releases.drain(..self.held.len()).next_back();
        hold.release = release.map_or(NEVER, to_u32);
        let release = release.map_or(NEVER, |release| ops[release].call);
        hold.to = release.max(last_call);
        self.held.clear();
    }

    /// The first call of a release that may have happened at any time since.
    fn first_release(&self, ops: &[Timed<OwnedOp>]) -> u32 {
        self.releases
            .front()
            .map_or(NEVER, |&release| ops[release].call)
    }

    /// Uses one release without an answer, since its owner holds the lock as often as it may.
    fn give_back_once(
        &mut self,
        holds: &mut [Hold],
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
            self.end_by_unanswered(holds, ops);
        } else {
            let hold = &mut holds[self.hold];
            hold.sure_to = self.first_release(ops).min(hold.sure_to);
            self.releases.pop_front();
            self.held.pop();
        }
        Ok(())
    }
}

/// The latest definite holders of the lock, used to detect interrupted holds.
#[derive(Debug, Default)]
struct RecentHolders {
    /// What is seen only when an operation returns: that return, a moment at or after which the
    /// lock was held, and by whom.
    coming: BinaryHeap<Reverse<(u32, u32, u32)>>,
    /// The last such moment with its owner, and the last one of any other owner.
    last: [Option<(u32, u32)>; 2],
}

impl RecentHolders {
    /// Somebody had the lock at a moment between these two.
    fn add(&mut self, owner: u32, since: u32, until: u32) {
        self.coming.push(Reverse((until, since, owner)));
    }

    /// Whether anybody but this owner had it between these moments, of which the second never
    /// decreases.
    fn is_interrupted(&mut self, owner: u32, from: u32, now: u32) -> bool {
        while let Some(&Reverse((until, since, by))) = self.coming.peek()
            && until < now
        {
            self.coming.pop();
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

/// A hold within the core of another. `holds` are sorted by their starts.
fn overlap(holds: &[Hold]) -> Option<LockViolation> {
    let mut core: Option<&Hold> = None;
    for hold in holds {
        if let Some(first) = core
            && hold.start() < first.end()
            && (!hold.is_moment() || hold.end() < first.end())
        {
            return Some(LockViolation::Overlap {
                first: first.ends(),
                second: hold.ends(),
            });
        }
        if !hold.is_moment() {
            core = Some(hold);
        }
    }
    None
}

/// What the tokens of grants do not allow.
fn token(holds: &[Hold], ops: &[Timed<OwnedOp>]) -> Option<LockViolation> {
    let is_later = |pair: &[Hold]| pair[0].token(ops) < pair[1].token(ops);
    let is_plain = |hold: &Hold| hold.token(ops).is_some() && !hold.is_moment();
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
    let ends = |place: usize| holds[place].ends();
    Some(match tokens::wrong(&grants)? {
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
