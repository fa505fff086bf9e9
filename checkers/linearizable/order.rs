//! Checks a known order of operations against real time. Used for appended values, revisions and
//! grow-only sets.
//!
//! Operations form *blocks* that do not interleave, such as a put and all appends up to the next
//! put. Within a block, each operation has a *stage*, and each stage precedes the next.
//!
//! ```text
//!  put a |--|                          block 1, stage 0
//!     get a |---|                               stage 1
//!  append b     |-----|                         stage 2
//!       get ab     |----|                       stage 3
//!  put c                  |---|        block 2, stage 0
//! ```
//!
//! A block's stages are consistent with real time if and only if no operation completed before one
//! of an earlier stage was invoked. The block then spans at least its first completion to its last
//! invocation (or an instant, if these are reversed). It need not last longer, because each of its
//! operations is pending at some time in that zone. Blocks are thus the clusters of Gibbons and
//! Korach (Testing Shared Memories, 1997): they can be serialized if and only if no two such zones
//! overlap and no instantaneous zone lies within an extended one. O(n log n), or O(n) for sorted
//! input.

use crate::model::{ExplainFn, NEVER, Shortcut, Timed};

/// The id of the block that starts from the initial state.
pub(crate) const FIRST: u32 = 0;

/// An operation with its known position in the linearization: a block, and a stage within that
/// block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StagedOp {
    pub(crate) block: u32,
    pub(crate) stage: u32,
    pub(crate) call: u32,
    /// [`NEVER`] for an indeterminate operation.
    pub(crate) ret: u32,
    /// The operation's index in the caller's list.
    pub(crate) index: u32,
}

/// Operations whose known order contradicts real time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// The first operation belongs to a later stage, but completed before the second was invoked.
    Stages(StagedOp, StagedOp),
    /// The second block must take effect in the middle of the first. Each block is given by its
    /// first operation to complete (`None` for the initial block) and its last to be invoked.
    Blocks([(Option<StagedOp>, StagedOp); 2]),
}

/// Reports a conflict with real time. `evidence` lists the operations that establish the order.
pub(crate) fn explain_order_conflict(
    conflict: Conflict,
    evidence: impl IntoIterator<Item = usize>,
) -> Shortcut {
    let (mut indices, why): (Vec<usize>, ExplainFn) = match conflict {
        Conflict::Stages(later, earlier) => (
            vec![later.index as usize, earlier.index as usize],
            |ops_text| {
                format!(
                    "{} completed before {} was invoked, but the results imply the opposite order",
                    ops_text[0], ops_text[1]
                )
            },
        ),
        Conflict::Blocks([around, within]) => {
            let last = |(_, last): (_, StagedOp)| last.index as usize;
            let first = |(first, _): (Option<StagedOp>, _)| first.map(|op| op.index as usize);
            let mut indices = vec![last(around), last(within)];
            indices.extend(first(around));
            indices.extend(first(within));
            (indices, |ops_text| {
                format!(
                    "{} depends on a value that must already have been overwritten, given {}",
                    ops_text[0], ops_text[1]
                )
            })
        }
    };
    for index in evidence {
        if !indices.contains(&index) {
            indices.push(index);
        }
    }
    Shortcut::not_linearizable(indices, why)
}

/// Finds operations whose stages or blocks contradict real time.
pub(crate) fn find_real_time_conflict(ops: &mut [StagedOp]) -> Option<Conflict> {
    if !ops.is_sorted() {
        ops.sort_unstable();
    }
    let mut zones: Vec<Zone> = Vec::new();
    for block in ops.chunk_by(|a, b| a.block == b.block) {
        if let Some(conflict) = find_stage_conflict(block) {
            return Some(conflict);
        }
        zones.extend(block_time_span(block));
    }
    zones.sort_unstable_by_key(|zone| (zone.from, zone.to));
    let mut open: Option<Zone> = None;
    for zone in zones {
        if let Some(around) = open
            && zone.from < around.to
            && (zone.forward || zone.to < around.to)
        {
            return Some(Conflict::Blocks([around.bounds, zone.bounds]));
        }
        if zone.forward {
            open = Some(zone);
        }
    }
    None
}

fn find_stage_conflict(block: &[StagedOp]) -> Option<Conflict> {
    let mut latest: Option<StagedOp> = None;
    for stage in block.chunk_by(|a, b| a.stage == b.stage) {
        if let Some(earlier) = latest
            && let Some(later) = stage.iter().find(|op| op.ret < earlier.call)
        {
            return Some(Conflict::Stages(*later, earlier));
        }
        if let Some(last) = stage.iter().max_by_key(|op| op.call)
            && latest.is_none_or(|earlier| earlier.call < last.call)
        {
            latest = Some(*last);
        }
    }
    None
}

/// The interval that a block definitely spans or, if the block can be instantaneous, the bounds of
/// that instant.
#[derive(Debug, Clone, Copy)]
struct Zone {
    from: u64,
    to: u64,
    forward: bool,
    bounds: (Option<StagedOp>, StagedOp),
}

fn block_time_span(block: &[StagedOp]) -> Option<Zone> {
    let first = block.iter().min_by_key(|op| op.ret)?;
    let last = block.iter().max_by_key(|op| op.call)?;
    // Ranks start at 1, so that the initial state completes at 0.
    let (returned, bound) = if first.block == FIRST {
        (0, None)
    } else {
        (u64::from(first.ret) + 1, Some(*first))
    };
    let called = u64::from(last.call) + 1;
    (first.block == FIRST || first.ret != NEVER).then_some(Zone {
        from: returned.min(called),
        to: returned.max(called),
        forward: returned < called,
        bounds: (bound, *last),
    })
}

/// The first completion and last invocation in each stage of a single block. Operations may be
/// added in any order.
pub(crate) struct Stages<'o, O> {
    ops: &'o [Timed<O>],
    /// For each stage, the index of the first operation to complete; `last` has the last to be
    /// invoked. [`NEVER`] for an empty stage.
    first: Vec<u32>,
    last: Vec<u32>,
}

impl<'o, O> Stages<'o, O> {
    pub(crate) fn new(ops: &'o [Timed<O>], count: usize) -> Self {
        Stages {
            ops,
            first: vec![NEVER; count],
            last: vec![NEVER; count],
        }
    }

    pub(crate) fn add_op(&mut self, stage: u32, index: u32) {
        let timed = &self.ops[index as usize];
        let first = &mut self.first[stage as usize];
        if *first == NEVER || timed.ret < self.ops[*first as usize].ret {
            *first = index;
        }
        let last = &mut self.last[stage as usize];
        if *last == NEVER || timed.call > self.ops[*last as usize].call {
            *last = index;
        }
    }

    /// The index of the first operation to complete in a stage.
    pub(crate) fn first_completed_op(&self, stage: u32) -> Option<usize> {
        let index = *self.first.get(stage as usize)?;
        (index != NEVER).then_some(index as usize)
    }

    /// Finds an operation that completed before one of an earlier stage was invoked. O(stages).
    pub(crate) fn find_real_time_conflict(&self) -> Option<Conflict> {
        let mut latest: Option<StagedOp> = None;
        for stage in (0u32..).take(self.first.len()) {
            let Some(first) = self.first_completed_op(stage) else {
                continue;
            };
            let (first, last) = (
                self.staged_op(stage, first),
                self.staged_op(stage, self.last[stage as usize] as usize),
            );
            if let Some(earlier) = latest.filter(|earlier| first.ret < earlier.call) {
                return Some(Conflict::Stages(first, earlier));
            }
            if latest.is_none_or(|earlier| earlier.call < last.call) {
                latest = Some(last);
            }
        }
        None
    }

    /// For each stage, the earliest completion in that stage or a later one.
    pub(crate) fn completion_deadlines(&self) -> Vec<u32> {
        let mut deadlines = vec![NEVER; self.first.len()];
        let mut deadline = NEVER;
        for stage in (0..self.first.len()).rev() {
            if self.first[stage] != NEVER {
                deadline = deadline.min(self.ops[self.first[stage] as usize].ret);
            }
            deadlines[stage] = deadline;
        }
        deadlines
    }

    /// For each stage, the last operation invoked in any earlier stage.
    pub(crate) fn last_invoked_before_each_stage(&self) -> Vec<Option<StagedOp>> {
        let mut latest: Option<StagedOp> = None;
        let befores = (0u32..).zip(&self.last).map(|(stage, &last)| {
            let before = latest;
            let is_later = |placed: &StagedOp| latest.is_none_or(|other| other.call < placed.call);
            let here = (last != NEVER).then(|| self.staged_op(stage, last as usize));
            latest = here.filter(is_later).or(latest);
            before
        });
        befores.collect()
    }

    /// The operation at `index`, labelled with `stage`.
    pub(crate) fn staged_op(&self, stage: u32, index: usize) -> StagedOp {
        StagedOp {
            block: FIRST,
            stage,
            call: self.ops[index].call,
            ret: self.ops[index].ret,
            index: u32::try_from(index).unwrap_or(NEVER),
        }
    }
}
