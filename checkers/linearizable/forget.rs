//! Minimizes a counterexample by discarding responses, which makes their operations indeterminate.
//!
//! Operations are never removed, only made indeterminate: they may then take effect at any time
//! after their invocation, or never. This preserves linearizability under any model, so a violation
//! that remains was also in the original. The counterexample consists of the operations whose
//! responses cannot be forgotten.
//!
//! In a long history, most candidates completed long before the violation. It suffices to examine
//! the suffix after an operation that leaves a known state regardless of the previous one.

use rustc_hash::FxHashSet;
use verdict::Budget;
use verdict::shrink::ddmin;

use crate::erased::HistoryPrefix;
use crate::model::Timed;
use crate::ranks;

/// The maximum number of response subsets to test during minimization.
const TESTS_MAX: usize = 1_000;
/// The step limit for one test; `STEPS_MAX_ALL` limits all tests together.
const STEPS_MAX: u64 = 200_000;
const STEPS_MAX_ALL: u64 = 20_000_000;
/// The number of responses before the violation that the first attempt keeps.
const WINDOW_FIRST: usize = 8;
/// Histories with more operations are minimized from a checkpoint.
const LONG_HISTORY_OPS: usize = 500;
/// How many of the latest checkpoints are tried one by one before the search skips back
/// exponentially.
const CHECKPOINTS_NEAR: usize = 8;
/// The maximum number of operations after a checkpoint.
const LATER_MAX: usize = 20_000;

/// Minimizes the prefix of a history that ends with a violation.
pub(crate) struct CounterexampleMinimizer<'k> {
    prefix: &'k dyn HistoryPrefix,
    /// The invocation and completion of each operation in the prefix.
    ops: Vec<Timed<()>>,
    /// Indices of the completed operations, in completion order.
    completed: Vec<usize>,
}

impl<'k> CounterexampleMinimizer<'k> {
    pub(crate) fn new(prefix: &'k dyn HistoryPrefix, end: u32) -> CounterexampleMinimizer<'k> {
        let ops = prefix.op_intervals();
        let completed = ranks::completion_order(&ops).into_iter();
        let completed = completed.take_while(|&(ret, _)| ret <= end);
        CounterexampleMinimizer {
            prefix,
            completed: completed.map(|(_, index)| index as usize).collect(),
            ops,
        }
    }

    /// Indices of a minimal set of operations whose responses are not linearizable. `candidates` is
    /// the first set to try.
    pub(crate) fn minimal_failing_ops(
        &self,
        candidates: Vec<usize>,
        budget: &Budget,
    ) -> Vec<usize> {
        let all = Budget::new(STEPS_MAX_ALL, Budget::DEFAULT_BYTES);
        if self.ops.len() > LONG_HISTORY_OPS
            && let Some(found) = self.minimize_from_checkpoints(budget, &all)
        {
            return found;
        }
        let fails = |kept: &[usize]| {
            budget.spend(0).ok()?;
            all.spend(self.ops.len() as u64).ok()?;
            let limits = Budget::new(STEPS_MAX, Budget::DEFAULT_BYTES);
            let answers = FxHashSet::from_iter(kept.iter().copied());
            let failed = self.prefix.has_violation(&answers, &limits);
            failed.then(|| kept.to_vec())
        };
        let mut length = WINDOW_FIRST;
        let mut window = candidates;
        while fails(&window).is_none() {
            let start = self.completed.len().saturating_sub(length);
            window = self.completed[start..].to_vec();
            if start == 0 {
                break;
            }
            length *= 2;
        }
        self.minimize_window(window, fails)
    }

    fn minimize_window(
        &self,
        window: Vec<usize>,
        fails: impl FnMut(&[usize]) -> Option<Vec<usize>>,
    ) -> Vec<usize> {
        // Forget reads first, because writes make a clearer counterexample.
        let is_read = |&at: &usize| self.prefix.is_read_only(at);
        let (reads, writes): (Vec<usize>, Vec<usize>) = window.into_iter().partition(is_read);
        let mut smallest = ddmin([reads, writes].concat(), TESTS_MAX, fails);
        ranks::sort_indices_by_key(&mut smallest, &|at| self.ops[at].ret as usize);
        smallest
    }

    /// Minimizes a long history from a checkpoint: an operation that leaves a known state.
    /// Operations that completed before its invocation are dropped; concurrent ones may take effect
    /// after it or never.
    fn minimize_from_checkpoints(
        &self,
        budget: &Budget,
        total_budget: &Budget,
    ) -> Option<Vec<usize>> {
        let last = &self.ops[*self.completed.last()?];
        let before = self.completed.iter().rev().copied();
        let before = before.filter(|&at| self.ops[at].ret < last.call);
        let mut checkpoints = before.filter(|&at| self.prefix.determines_next_state(at));
        let mut found: Option<Vec<usize>> = None;
        let (mut tried, mut skipped) = (0, 0);
        while let Some(checkpoint) = checkpoints.nth(skipped) {
            let later = self.ops_after_checkpoint(checkpoint);
            if later.len() > LATER_MAX {
                break;
            }
            let candidate =
                self.minimize_from_checkpoint(checkpoint, &later, [budget, total_budget]);
            let cost =
                |candidate: &Vec<usize>| (candidate.len(), self.prefix.is_read_only(candidate[0]));
            let is_better = |candidate: &Vec<usize>| {
                found
                    .as_ref()
                    .is_none_or(|found| cost(candidate) < cost(found))
            };
            found = candidate.filter(is_better).or(found);
            tried += 1;
            if tried >= CHECKPOINTS_NEAR {
                if found.is_some() {
                    break;
                }
                skipped = 2 * skipped + 1;
            }
        }
        found
    }

    /// Indices of the operations that may take effect after a checkpoint.
    fn ops_after_checkpoint(&self, checkpoint: usize) -> Vec<usize> {
        let call = self.ops[checkpoint].call;
        let is_later = |&at: &usize| at != checkpoint && self.ops[at].ret > call;
        (0..self.ops.len()).filter(is_later).collect()
    }

    fn minimize_from_checkpoint(
        &self,
        checkpoint: usize,
        later: &[usize],
        [budget, total_budget]: [&Budget; 2],
    ) -> Option<Vec<usize>> {
        let fails = |kept: &[usize]| {
            budget.spend(0).ok()?;
            total_budget.spend(later.len() as u64).ok()?;
            let answers = FxHashSet::from_iter(kept.iter().copied());
            let limits = Budget::new(STEPS_MAX, Budget::DEFAULT_BYTES);
            let failed = self
                .prefix
                .has_violation_after_checkpoint(checkpoint, later, &answers, &limits);
            failed.then(|| kept.to_vec())
        };
        let end = self.ops[*self.completed.last()?].ret;
        // Ignore the responses of operations concurrent with the checkpoint.
        let counts =
            |&at: &usize| self.ops[at].call > self.ops[checkpoint].ret && self.ops[at].ret <= end;
        let completed: Vec<usize> = later.iter().copied().filter(counts).collect();
        let mut smallest = self.minimize_window(fails(&completed)?, fails);
        smallest.insert(0, checkpoint);
        Some(smallest)
    }
}
