//! Orders accepted writes by the resource's sequence number, `seq`, and analyzes its gaps.
//!
//! A resource numbers the writes of each key, or of all keys together. An indeterminate write can
//! only have taken a number that no other write has. The converse, that some write took each
//! missing number, is assumed only if the indeterminate writes can account for every gap: revisions
//! and timestamps skip numbers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use history::EventRef;
use rustc_hash::FxHashMap;

use super::writes::{StaleWrite, TokenMaxima, Write};
use crate::ties::Ties;

/// The writes that the resource numbered with one `seq` counter.
pub(super) struct Sequence<'a, 'h> {
    ties: Ties,
    /// The writes with a known `seq`, in that order.
    slots: Vec<Slot<'a, 'h>>,
    /// The other writes that may have been accepted, in order of invocation.
    unplaced: Vec<&'a Write<'h>>,
    gaps: Vec<Gap>,
    /// Whether writes can account for all missing numbers.
    is_dense: bool,
    /// The gaps up to which there are exactly as many candidate writes as missing numbers.
    saturated: Vec<Gap>,
}

struct Slot<'a, 'h> {
    seq: i128,
    write: &'a Write<'h>,
    proof: EventRef<'h>,
    /// The latest time at which this number can have been assigned, as a [`Ties::end`].
    assigned_by: u64,
}

/// A range of sequence numbers that no write is known to have.
#[derive(Clone, Copy)]
struct Gap {
    first: i128,
    last: i128,
    /// The index of the slot that follows the gap.
    next: usize,
    /// How many writes without a known `seq` were invoked early enough to fill the gap.
    candidates: usize,
    /// Whether a write was refused during the gap. A database sequence spends numbers on refused
    /// writes too.
    spans_refusal: bool,
}

impl Gap {
    fn size(&self) -> i128 {
        self.last - self.first + 1
    }
}

/// The `seq` counters of a resource: one shared by all keys, or one per key.
pub(super) struct Sequences<'a, 'h> {
    shared: Option<Sequence<'a, 'h>>,
    /// Each key's counter if none is shared; `None` if its numbers are inconsistent.
    by_key: BTreeMap<u32, Option<Sequence<'a, 'h>>>,
}

impl<'a, 'h> Sequences<'a, 'h> {
    pub(super) fn of(writes: &'a [Write<'h>], ties: Ties) -> Self {
        let shared = Sequence::of(&writes.iter().collect::<Vec<_>>(), ties);
        let mut groups: BTreeMap<u32, Vec<&Write<'h>>> = BTreeMap::new();
        if shared.is_none() {
            for write in writes {
                groups.entry(write.key).or_default().push(write);
            }
        }
        let by_key = groups
            .into_iter()
            .map(|(key, group)| (key, Sequence::of(&group, ties)));
        Sequences {
            shared,
            by_key: by_key.collect(),
        }
    }

    pub(super) fn of_key(&self, key: u32) -> Option<&Sequence<'a, 'h>> {
        self.shared
            .as_ref()
            .or_else(|| self.by_key.get(&key)?.as_ref())
    }

    /// The keys whose numbers repeat or contradict real time.
    pub(super) fn keys_with_invalid_seq(&self) -> impl Iterator<Item = u32> {
        let unusable_keys = self
            .by_key
            .iter()
            .filter(|(_, sequence)| sequence.is_none());
        unusable_keys.map(|(&key, _)| key)
    }

    pub(super) fn stale_writes(&self) -> Vec<StaleWrite<'h>> {
        let all = self.shared.iter().chain(self.by_key.values().flatten());
        all.flat_map(Sequence::stale_writes).collect()
    }
}

impl<'a, 'h> Sequence<'a, 'h> {
    /// Orders the writes by `seq`; `None` if numbers repeat or contradict real time.
    fn of(writes: &[&'a Write<'h>], ties: Ties) -> Option<Self> {
        let (mut slots, mut unplaced) = (Vec::new(), Vec::new());
        for &write in writes {
            if let (Some(seq), Some(proof)) = (write.seq, write.proof) {
                slots.push(Slot {
                    seq,
                    write,
                    proof,
                    assigned_by: ties.end(proof),
                });
            } else if write.may_be_accepted() {
                unplaced.push(write);
            }
        }
        slots.sort_by_key(|slot| slot.seq);
        for at in (1..slots.len()).rev() {
            let (seq, assigned_by) = (slots[at].seq, slots[at].assigned_by);
            let before = &mut slots[at - 1];
            if before.seq == seq || ties.begin(before.write.op.invoke) > assigned_by {
                return None;
            }
            before.assigned_by = before.assigned_by.min(assigned_by);
        }
        let mut sequence = Sequence {
            ties,
            slots,
            unplaced,
            gaps: Vec::new(),
            is_dense: true,
            saturated: Vec::new(),
        };
        sequence.find_gaps(writes);
        Some(sequence)
    }

    fn find_gaps(&mut self, writes: &[&Write<'h>]) {
        let ties = self.ties;
        let mut refusals = writes.iter().filter(|write| write.is_refused()).peekable();
        let mut refused_until = None;
        let mut missing = 0;
        for (next, pair) in (1..).zip(self.slots.windows(2)) {
            let (before, after) = (&pair[0], &pair[1]);
            if before.seq + 1 == after.seq {
                continue;
            }
            let in_time = |write: &Write<'_>| ties.begin(write.op.invoke) <= after.assigned_by;
            while let Some(write) = refusals.next_if(|write| in_time(write)) {
                refused_until = refused_until.max(write.op.completion.map(|end| ties.end(end)));
            }
            let gap = Gap {
                first: before.seq + 1,
                last: after.seq - 1,
                next,
                candidates: self.unplaced.partition_point(|write| in_time(write)),
                spans_refusal: refused_until >= Some(ties.begin(before.write.op.invoke)),
            };
            missing += gap.size();
            self.is_dense &= missing <= gap.candidates as i128;
            if missing == gap.candidates as i128 {
                self.saturated.push(gap);
            }
            self.gaps.push(gap);
        }
        if !self.is_dense {
            self.saturated.clear();
        }
    }

    /// The smallest `seq` that a write without a known one may have taken.
    pub(super) fn earliest_seq(&self, write: &Write<'_>) -> i128 {
        let invoked = self.ties.begin(write.op.invoke);
        let assigned = self
            .slots
            .partition_point(|slot| slot.assigned_by < invoked);
        let Some(last) = self.slots.last().filter(|_| assigned > 0) else {
            return i128::MIN;
        };
        let gap = self.gaps.partition_point(|gap| gap.next < assigned);
        self.gaps.get(gap).map_or(last.seq + 1, |gap| gap.first)
    }

    /// The largest `seq` that a write without a known one may have taken, given that it is below
    /// `limit`.
    pub(super) fn latest_seq(&self, write: &Write<'_>, limit: Option<i128>) -> i128 {
        let invoked = self.ties.begin(write.op.invoke);
        let is_earlier = |gap: &Gap| self.slots[gap.next].assigned_by < invoked;
        let needed_by = self
            .saturated
            .get(self.saturated.partition_point(is_earlier));
        let free = limit.map_or(i128::MAX, |limit| {
            let below = &self.gaps[..self.gaps.partition_point(|gap| gap.last < limit)];
            let first = self.slots.first().map_or(limit, |slot| slot.seq);
            below.last().map_or(first - 1, |gap| gap.last)
        });
        needed_by.map_or(free, |gap| gap.last.min(free))
    }

    /// The writes ordered after a newer token, plus one per gap that only a stale write can fill.
    fn stale_writes(&self) -> Vec<StaleWrite<'h>> {
        let mut stale = Vec::new();
        let mut keys: FxHashMap<u32, KeyState<'h>> = FxHashMap::default();
        // Of the first `admitted` unplaced writes, those that would be stale from here on.
        let mut outdated: Vec<usize> = Vec::new();
        let mut admitted = 0;
        let mut gaps = self.gaps.iter().filter(|_| self.is_dense).peekable();
        for (at, slot) in self.slots.iter().enumerate() {
            if let Some(gap) = gaps.next_if(|gap| gap.next == at) {
                for (index, write) in (admitted..).zip(&self.unplaced[admitted..gap.candidates]) {
                    // An operation that is still open may yet be refused.
                    if let (Some(token), None, Some(_)) =
                        (write.token, write.proof, write.op.completion)
                    {
                        let key = keys.entry(write.key).or_default();
                        key.current.push(Reverse((token, index)));
                        key.drain_superseded_writes(&mut outdated);
                    }
                }
                admitted = gap.candidates;
                if gap.size() > (admitted - outdated.len()) as i128
                    && !gap.spans_refusal
                    && let Some(write) = outdated.last().map(|&index| self.unplaced[index])
                    && let Some(token) = write.token
                    && let Some(found) = StaleWrite::from_newer_writes(
                        keys[&write.key].maxima.acceptances_above(token),
                        write,
                        slot.proof,
                    )
                {
                    stale.push(StaleWrite {
                        gap: Some(gap.last),
                        ..found
                    });
                }
            }
            if let Some(accepted) = slot.write.acceptance() {
                let key = keys.entry(slot.write.key).or_default();
                let newer = key.maxima.acceptances_above(accepted.token);
                stale.extend(StaleWrite::from_newer_writes(newer, slot.write, slot.proof));
                key.maxima.record_if_highest(accepted);
                key.drain_superseded_writes(&mut outdated);
            }
        }
        stale
    }
}

/// One key during the sweep over a sequence.
#[derive(Default)]
struct KeyState<'h> {
    maxima: TokenMaxima<'h>,
    /// Token and index of the indeterminate writes that a fenced resource would still accept.
    current: BinaryHeap<Reverse<(i128, usize)>>,
}

impl KeyState<'_> {
    /// Moves the writes whose token has been superseded to `outdated`.
    fn drain_superseded_writes(&mut self, outdated: &mut Vec<usize>) {
        while let Some(&Reverse((token, index))) = self.current.peek()
            && !self.maxima.acceptances_above(token).is_empty()
        {
            self.current.pop();
            outdated.push(index);
        }
    }
}
