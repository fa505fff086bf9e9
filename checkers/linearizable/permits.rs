//! Checks interchangeable permits: mutexes without owners, semaphores, and values that may be
//! dequeued as often as they were enqueued.
//!
//! An acquire needs a free permit; a release needs a taken one (or room for another). Operations of
//! one kind differ only in their deadlines, so each is linearized as late as possible: at its
//! completion, unless it already took effect. If there is no permit or no room for it, a pending
//! operation of the other kind must take effect just before. The one that completes first is
//! chosen, since the others can replace it later. If there is none, the history is not
//! linearizable: no other choice could have left more of that kind pending. Indeterminate
//! operations have no deadline. O(n log n).

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::ranks;
use crate::model::NEVER;

/// An operation's effect on the number of held permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Acquires one permit.
    Take,
    /// Releases one permit.
    Give,
}

/// An operation on one permit. `ret` is [`NEVER`] if it is indeterminate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PermitOp {
    pub(crate) kind: Kind,
    pub(crate) call: u32,
    pub(crate) ret: u32,
}

/// The index of the first operation, in completion order, that cannot be linearized with `permits`
/// permits, all initially free. `ops` are sorted by invocation.
pub(crate) fn first_unlinearizable_op(ops: &[PermitOp], permits: u64) -> Option<usize> {
    linearize_greedily(ops, permits, |_, _| {})
}

/// Like [`first_unlinearizable_op`], and calls `on_completion` with the minimum number of acquires
/// and releases that have taken effect by each completion.
fn linearize_greedily(
    ops: &[PermitOp],
    permits: u64,
    mut on_completion: impl FnMut(u32, [u64; 2]),
) -> Option<usize> {
    let completed = (0u32..).zip(ops).filter(|(_, unit)| unit.ret != NEVER);
    let mut returns: Vec<(u32, u32)> = completed.map(|(index, unit)| (unit.ret, index)).collect();
    ranks::sort_pairs_by_rank(&mut returns);
    let mut happened = vec![false; ops.len()];
    let mut open = [BinaryHeap::new(), BinaryHeap::new()];
    let mut calls = (0u32..).zip(ops).peekable();
    let mut counts = [0; 2];
    for (ret, index) in returns {
        while let Some((called, unit)) = calls.next_if(|(_, unit)| unit.call < ret) {
            open[unit.kind as usize].push(Reverse((unit.ret, called)));
        }
        if std::mem::replace(&mut happened[index as usize], true) {
            continue;
        }
        let kind = ops[index as usize].kind;
        let taken = counts[0] - counts[1];
        let (possible, other) = match kind {
            Kind::Take => (taken < permits, Kind::Give),
            Kind::Give => (taken > 0, Kind::Take),
        };
        if possible {
            counts[kind as usize] += 1;
            on_completion(ret, counts);
            continue;
        }
        // The pair leaves the number of held permits unchanged.
        let others = &mut open[other as usize];
        let helps = std::iter::from_fn(|| others.pop())
            .map(|Reverse((_, helper))| helper as usize)
            .find(|&helper| !happened[helper]);
        match helps {
            Some(helper) => happened[helper] = true,
            None => return Some(index as usize),
        }
        counts = counts.map(|count| count + 1);
        on_completion(ret, counts);
    }
    None
}

/// Explains why the operation at `failing` cannot be linearized: finds an interval with more
/// acquires (or releases) than the available permits allow. O(n).
pub(crate) fn find_over_capacity_interval(
    ops: &[PermitOp],
    permits: u64,
    failing: usize,
) -> Option<OverCapacityInterval> {
    let PermitOp { kind, ret: end, .. } = ops[failing];
    let mut least = Vec::new();
    linearize_greedily(ops, permits, |ret, counts| least.push((ret, counts)));
    let others_called = ops
        .iter()
        .filter(|unit| unit.kind != kind && unit.call < end);
    let others_called = others_called.count() as u64;
    let mut happened = Vec::new();
    let known = (0..ops.len()).rev().filter(|&index| ops[index].ret <= end);
    for index in known.filter(|&index| ops[index].kind == kind) {
        happened.push(index);
        let moment = ops[index].call;
        let before = least.partition_point(|&(ret, _)| ret < moment);
        let [taken, given] = before.checked_sub(1).map_or([0; 2], |last| least[last].1);
        let (possible, room) = match kind {
            Kind::Take => (others_called - given, permits),
            Kind::Give => (others_called - taken, taken - given),
        };
        if happened.len() as u64 > room.saturating_add(possible) {
            let possible = usize::try_from(possible).unwrap_or(0);
            return Some(OverCapacityInterval {
                happened,
                possible: pending_ops_of_other_kind(ops, kind, moment..end, possible),
            });
        }
    }
    None
}

/// Selects `count` operations of the opposite kind that were pending during an interval.
/// Indeterminate operations invoked before the interval are chosen last.
fn pending_ops_of_other_kind(
    ops: &[PermitOp],
    kind: Kind,
    interval: Range<u32>,
    count: usize,
) -> Vec<usize> {
    let is_open = |unit: &PermitOp| unit.call < interval.end && unit.ret > interval.start;
    let mut others: Vec<usize> = (0..ops.len())
        .filter(|&index| ops[index].kind != kind && is_open(&ops[index]))
        .collect();
    others.sort_by_key(|&index| {
        let unit = &ops[index];
        let is_old = unit.ret == NEVER && unit.call < interval.start;
        (is_old, Reverse(unit.call))
    });
    others.truncate(count);
    others
}

/// The acquires that completed in an interval and the releases that may have taken effect in it, or
/// the reverse.
#[derive(Debug)]
pub(crate) struct OverCapacityInterval {
    pub(crate) happened: Vec<usize>,
    pub(crate) possible: Vec<usize>,
}
