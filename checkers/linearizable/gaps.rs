//! Assigns indeterminate writes to the unexplained changes of a versioned register.
//!
//! A [`RevisionGap`] lies between two observed revisions. It is filled by a chain of indeterminate
//! operations, each used once, that leads from the first revision to a state in which the second is
//! possible. Each must have been invoked before any operation of the second or a later revision
//! completed. That is the only constraint, since they have no deadline. A gap that needs no chain
//! gains nothing from one. The history is therefore linearizable if and only if all gaps can be
//! filled. The search goes gap by gap and prefers the operations that are useful to the fewest
//! gaps, so that valid histories need no backtracking.

use rustc_hash::FxHashMap;

use crate::model::{NEVER, Timed};
use crate::versioned::{Expected, Revision, State, VersionedOp};

/// An observed change that no completed operation explains.
#[derive(Debug, Clone)]
pub(crate) struct RevisionGap {
    /// The last observed state before the gap.
    pub(crate) before: State,
    pub(crate) before_seen: Option<usize>,
    /// The operation that must be possible after the gap: a compare-and-set, or a read of a
    /// revision whose write is unknown.
    pub(crate) until: VersionedOp,
    /// The index of the operation `until`.
    pub(crate) seen: usize,
    /// The earliest completion of an operation after the gap.
    pub(crate) deadline: u32,
}

impl RevisionGap {
    /// Whether the observed revisions leave an unused revision for another write, including the
    /// revision that a compare-and-set expects.
    fn has_room_for_write(&self) -> bool {
        let (Revision::Is(before) | Revision::AtLeast(before)) = self.before.1;
        match self.until {
            VersionedOp::Cas(Expected::Value(_), _, Some(revision)) => before + 1 < revision,
            VersionedOp::Cas(Expected::Revision(expected), _, Some(revision)) => {
                before < expected && expected < revision
            }
            _ => true,
        }
    }
}

/// The result of assigning indeterminate operations to the gaps.
pub(crate) enum FillOutcome {
    All,
    /// No assignment fills all gaps.
    Not,
    /// There are too many choices.
    Undecided,
}

/// How many operation chains the search may try beyond one per gap.
const TRIES_MAX: usize = 20_000;

/// A sequence of indeterminate operations that fills one gap, as indices of their classes.
type OpChain = Vec<u32>;

/// Indeterminate operations with equal effect.
struct Class {
    op: VersionedOp,
    /// The sorted event indices of the operations' invocations.
    calls: Vec<u32>,
}

/// The indeterminate operations, grouped by effect.
pub(crate) struct IndeterminateOps {
    classes: Vec<Class>,
    all: Vec<u32>,
    /// For each value, the classes that write it, most constrained first.
    writers: FxHashMap<u32, Vec<u32>>,
}

impl IndeterminateOps {
    pub(crate) fn of(ops: &[Timed<VersionedOp>]) -> IndeterminateOps {
        let mut at: FxHashMap<VersionedOp, usize> = FxHashMap::default();
        let mut classes: Vec<Class> = Vec::new();
        for timed in ops.iter().filter(|timed| timed.ret == NEVER) {
            let class = *at.entry(timed.op).or_insert(classes.len());
            if class == classes.len() {
                classes.push(Class {
                    op: timed.op,
                    calls: Vec::new(),
                });
            }
            classes[class].calls.push(timed.call);
        }
        classes.sort_by_key(|class| rank_by_fillable_gaps(&class.op));
        let mut writers: FxHashMap<u32, Vec<u32>> = FxHashMap::default();
        for (number, class) in (0u32..).zip(&classes) {
            writers
                .entry(written_value(&class.op))
                .or_default()
                .push(number);
        }
        IndeterminateOps {
            all: (0u32..).take(classes.len()).collect(),
            classes,
            writers,
        }
    }

    /// The first gap that cannot be filled even if preconditions are ignored and operations reused.
    pub(crate) fn first_unfillable_gap<'g>(
        &self,
        gaps: &'g [RevisionGap],
    ) -> Option<&'g RevisionGap> {
        let called = |classes: &[u32], deadline: u32| {
            let calls = classes.iter().map(|&class| {
                let calls = &self.classes[class as usize].calls;
                calls.partition_point(|&call| call < deadline)
            });
            calls.sum::<usize>()
        };
        let few = |gap: &&RevisionGap| {
            !gap.has_room_for_write()
                || called(self.classes_that_can_end_gap(gap), gap.deadline) == 0
        };
        gaps.iter().find(few)
    }

    /// The classes of operations that can be the last one to fill this gap.
    fn classes_that_can_end_gap(&self, gap: &RevisionGap) -> &[u32] {
        match gap.until {
            VersionedOp::Read(value, _) | VersionedOp::Cas(Expected::Value(value), ..) => {
                self.writers.get(&value).map_or(&[], Vec::as_slice)
            }
            VersionedOp::Write(..) | VersionedOp::Cas(Expected::Revision(_), ..) => &self.all,
        }
    }

    /// Searches for an assignment of indeterminate operations that fills all gaps.
    pub(crate) fn fill_gaps(&self, gaps: &[RevisionGap]) -> FillOutcome {
        let mut filling = GapSearch {
            indeterminate: self,
            used: vec![0; self.classes.len()],
            path: Vec::new(),
        };
        let mut tries = 0;
        loop {
            let filled = filling.path.len();
            let Some(gap) = gaps.get(filled) else {
                return FillOutcome::All;
            };
            tries += 1;
            if tries > gaps.len() + TRIES_MAX {
                return FillOutcome::Undecided;
            }
            filling.path.push(ChainCandidates {
                chains: filling.single_op_chains(gap),
                chosen: 0,
                are_all: false,
            });
            match filling.select_next_chain(gaps) {
                Ok(true) => {}
                Ok(false) => return FillOutcome::Not,
                Err(TooManyChains) => return FillOutcome::Undecided,
            }
        }
    }
}

fn written_value(op: &VersionedOp) -> u32 {
    match *op {
        VersionedOp::Read(value, _)
        | VersionedOp::Write(value, _)
        | VersionedOp::Cas(_, value, _) => value,
    }
}

/// A rough rank of how many gaps an operation can fill.
fn rank_by_fillable_gaps(op: &VersionedOp) -> u32 {
    match op {
        VersionedOp::Cas(Expected::Revision(_), ..) => 0,
        VersionedOp::Cas(Expected::Value(_), ..) => 1,
        VersionedOp::Read(..) | VersionedOp::Write(..) => 2,
    }
}

/// The candidate chains for one gap, and how many were tried.
struct ChainCandidates {
    chains: Vec<OpChain>,
    chosen: usize,
    /// Whether the candidates include the chains of several operations.
    are_all: bool,
}

/// A gap has too many candidate chains to enumerate.
struct TooManyChains;

struct GapSearch<'u> {
    indeterminate: &'u IndeterminateOps,
    /// How many operations of each class are used, earliest invocation first.
    used: Vec<u32>,
    path: Vec<ChainCandidates>,
}

impl GapSearch<'_> {
    /// Selects the next chain for the last gap, backtracking to earlier gaps if it has none left.
    /// Returns `false` if all choices are exhausted.
    ///
    /// # Errors
    /// If a gap has too many chains.
    fn select_next_chain(&mut self, gaps: &[RevisionGap]) -> Result<bool, TooManyChains> {
        while let Some(at) = self.path.len().checked_sub(1) {
            if self.path[at].chosen == self.path[at].chains.len() && !self.path[at].are_all {
                let longer = self.multi_op_chains(&gaps[at])?;
                self.path[at].chains.extend(longer);
                self.path[at].are_all = true;
            }
            let choice = &mut self.path[at];
            if let Some(chain) = choice.chains.get(choice.chosen) {
                choice.chosen += 1;
                chain
                    .iter()
                    .for_each(|&class| self.used[class as usize] += 1);
                return Ok(true);
            }
            self.path.pop();
            if let Some(before) = self.path.last() {
                let chain = &before.chains[before.chosen - 1];
                chain
                    .iter()
                    .for_each(|&class| self.used[class as usize] -= 1);
            }
        }
        Ok(false)
    }

    fn has_unused_op_of_class(&self, class: u32, deadline: u32, chain: &[u32]) -> bool {
        let more = chain.iter().filter(|&&other| other == class).count();
        let used = self.used[class as usize] as usize + more;
        let calls = &self.indeterminate.classes[class as usize].calls;
        calls.get(used).is_some_and(|&call| call < deadline)
    }

    /// The chains of one operation that fill a gap.
    fn single_op_chains(&self, gap: &RevisionGap) -> Vec<OpChain> {
        let fills = |class: &&u32| {
            let after = self.indeterminate.classes[**class as usize]
                .op
                .next_state(gap.before);
            after
                .and_then(|after| gap.until.next_state(after))
                .is_some()
                && self.has_unused_op_of_class(**class, gap.deadline, &[])
        };
        let classes = self
            .indeterminate
            .classes_that_can_end_gap(gap)
            .iter()
            .filter(fills);
        classes.map(|&class| vec![class]).collect()
    }

    /// The chains of more than one operation that fill a gap, short ones first.
    ///
    /// # Errors
    /// If there are too many chains.
    fn multi_op_chains(&self, gap: &RevisionGap) -> Result<Vec<OpChain>, TooManyChains> {
        let mut chains = Vec::new();
        let mut open: Vec<(State, OpChain)> = vec![(gap.before, Vec::new())];
        let mut next = Vec::new();
        while !open.is_empty() {
            for (state, chain) in open.drain(..) {
                for (class, of) in (0u32..).zip(&self.indeterminate.classes) {
                    if self.is_redundant_in_chain(&of.op, &chain)
                        || !self.has_unused_op_of_class(class, gap.deadline, &chain)
                    {
                        continue;
                    }
                    let Some(after) = of.op.next_state(state) else {
                        continue;
                    };
                    let longer = [&chain[..], &[class]].concat();
                    match gap.until.next_state(after) {
                        Some(_) if chain.is_empty() => {}
                        Some(_) => chains.push(longer),
                        None => next.push((after, longer)),
                    }
                }
                if chains.len() + next.len() > TRIES_MAX {
                    return Err(TooManyChains);
                }
            }
            std::mem::swap(&mut open, &mut next);
        }
        Ok(chains)
    }

    /// Whether appending `op` to `chain` is redundant: a write hides all earlier operations, and
    /// returning to an earlier value forms a loop.
    fn is_redundant_in_chain(&self, op: &VersionedOp, chain: &[u32]) -> bool {
        let classes = &self.indeterminate.classes;
        let comes_back =
            |&class: &u32| written_value(&classes[class as usize].op) == written_value(op);
        !chain.is_empty() && matches!(op, VersionedOp::Write(..)) || chain.iter().any(comes_back)
    }
}
