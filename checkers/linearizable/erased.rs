//! Object-safe traits through which explanations access a model, so that their code is compiled
//! once for all models.

use history::History;
use rustc_hash::FxHashSet;
use verdict::Budget;
use verdict::numbers::Numbers;

use crate::decide::{Decision, check_subhistory};
use crate::frontier::SearchOutcome;
use crate::model::{Answer, CounterexampleOp, Model, NEVER, RecordedOp, Timed};
use crate::parts::{OpConverter, Subhistory};
use crate::search;

/// A subhistory that is not linearizable, with its model's types erased.
pub(crate) trait FailingSubhistory {
    /// The key that the subhistory's operations access.
    fn key(&self) -> Option<u32>;

    /// The invocation and completion of the operation at `index`.
    fn op_interval(&self, index: usize) -> Timed<()>;

    /// Indices of the writes that produce the state required by the operation at `index`; `None` if
    /// that operation requires no specific state.
    fn writes_of_required_state(&self, index: usize) -> Option<Vec<usize>>;

    /// The model's explanation for the operations at `indices`, if it recognizes the pattern.
    fn model_explanation(
        &self,
        indices: &[usize],
        shown: &[CounterexampleOp<()>],
    ) -> Option<String>;

    /// See [`Model::summarize`].
    fn core_summary(&self, indices: &[usize], shown: &[CounterexampleOp<()>]) -> Option<String>;

    /// See [`Model::summarize_counts`].
    fn core_counts(&self, first: &str, indices: &[usize]) -> Option<String>;

    /// The operations invoked before the event `end`.
    fn prefix(&self, end: u32) -> Box<dyn HistoryPrefix + '_>;
}

/// A prefix of a subhistory, which can be checked with any subset of its responses.
pub(crate) trait HistoryPrefix {
    /// The invocation and completion of each operation.
    fn op_intervals(&self) -> Vec<Timed<()>>;

    /// Whether an operation leaves the state unchanged.
    fn is_read_only(&self, at: usize) -> bool;

    /// Whether the state after an operation is independent of the state before it.
    fn determines_next_state(&self, at: usize) -> bool;

    /// Whether the prefix is not linearizable when only the responses in `kept` are known.
    fn has_violation(&self, kept: &FxHashSet<usize>, limits: &Budget) -> bool;

    /// Whether the operations in `later`, with only the responses in `kept`, are not linearizable
    /// from the state after `checkpoint`.
    fn has_violation_after_checkpoint(
        &self,
        checkpoint: usize,
        later: &[usize],
        kept: &FxHashSet<usize>,
        limits: &Budget,
    ) -> bool;
}

/// A subhistory together with its model and the full history.
pub(crate) struct ModelSubhistory<'p, M: Model> {
    pub(crate) history: &'p History,
    pub(crate) model: &'p M,
    pub(crate) part: &'p Subhistory<M::Op>,
}

impl<M: Model> FailingSubhistory for ModelSubhistory<'_, M> {
    fn key(&self) -> Option<u32> {
        self.part.key
    }

    fn op_interval(&self, index: usize) -> Timed<()> {
        self.part.ops[index].interval()
    }

    fn writes_of_required_state(&self, index: usize) -> Option<Vec<usize>> {
        let state = self
            .model
            .effect(&self.part.ops[index].op)
            .required_state()?;
        let leads_there = |&at: &usize| {
            let effect = self.model.effect(&self.part.ops[at].op);
            !effect.preserves_state() && effect.state_after().as_ref() == Some(&state)
        };
        Some((0..self.part.ops.len()).filter(leads_there).collect())
    }

    fn model_explanation(
        &self,
        indices: &[usize],
        shown: &[CounterexampleOp<()>],
    ) -> Option<String> {
        self.model
            .why(&with_ops(&self.part.ops, indices, shown), &self.part.ops)
    }

    fn core_summary(&self, indices: &[usize], shown: &[CounterexampleOp<()>]) -> Option<String> {
        self.model
            .summarize(&with_ops(&self.part.ops, indices, shown))
    }

    fn core_counts(&self, first: &str, indices: &[usize]) -> Option<String> {
        let mut core = indices.iter().map(|&index| &self.part.ops[index].op);
        self.model.summarize_counts(first, &mut core)
    }

    fn prefix(&self, end: u32) -> Box<dyn HistoryPrefix + '_> {
        let known = self.part.ops.iter().take_while(|timed| timed.call < end);
        let reader = OpConverter::of(self.history);
        // Parse the operations again, with a separate interner.
        let mut numbers = Numbers::default();
        let (mut ops, mut indeterminate) = (Vec::new(), Vec::new());
        for timed in known {
            let op = self.history.event(timed.call as usize).op();
            let recorded = reader.recorded_op(self.model, op);
            let without_response = RecordedOp {
                answer: Answer::Unknown,
                ..recorded
            };
            let mut read = |recorded| self.model.read(recorded, &mut numbers).ok().flatten();
            let again = read(&recorded);
            indeterminate.push(read(&without_response));
            ops.push(Timed {
                op: again.unwrap_or_else(|| timed.op.clone()),
                ..*timed
            });
        }
        Box::new(ModelPrefix {
            model: self.model,
            key: self.part.key,
            ops,
            indeterminate,
        })
    }
}

struct ModelPrefix<'p, M: Model> {
    model: &'p M,
    key: Option<u32>,
    ops: Vec<Timed<M::Op>>,
    /// Each operation parsed without its response; `None` if it then has no effect, like a read.
    indeterminate: Vec<Option<M::Op>>,
}

impl<M: Model> ModelPrefix<'_, M> {
    /// The operations at `indices`, made indeterminate unless they are in `kept`.
    fn ops_with_only_kept_responses(
        &self,
        indices: impl Iterator<Item = usize>,
        kept: &FxHashSet<usize>,
    ) -> Vec<Timed<M::Op>> {
        let ops = indices.filter_map(|at| {
            let timed = &self.ops[at];
            if kept.contains(&at) {
                return Some(timed.clone());
            }
            self.indeterminate[at].as_ref().map(|op| Timed {
                op: op.clone(),
                call: timed.call,
                ret: NEVER,
            })
        });
        ops.collect()
    }
}

impl<M: Model> HistoryPrefix for ModelPrefix<'_, M> {
    fn op_intervals(&self) -> Vec<Timed<()>> {
        self.ops.iter().map(Timed::interval).collect()
    }

    fn is_read_only(&self, at: usize) -> bool {
        self.model.effect(&self.ops[at].op).preserves_state()
    }

    fn determines_next_state(&self, at: usize) -> bool {
        self.model.effect(&self.ops[at].op).state_after().is_some()
    }

    fn has_violation(&self, kept: &FxHashSet<usize>, limits: &Budget) -> bool {
        let part = Subhistory {
            key: self.key,
            ops: self.ops_with_only_kept_responses(0..self.ops.len(), kept),
        };
        !matches!(
            check_subhistory(self.model, &part, limits),
            Decision::Linearizable | Decision::Exhausted { .. }
        )
    }

    fn has_violation_after_checkpoint(
        &self,
        checkpoint: usize,
        later: &[usize],
        kept: &FxHashSet<usize>,
        limits: &Budget,
    ) -> bool {
        let Some(state) = self.model.effect(&self.ops[checkpoint].op).state_after() else {
            return false;
        };
        let ops = self.ops_with_only_kept_responses(later.iter().copied(), kept);
        let found = search::search_linearization(self.model, &ops, &state, limits);
        matches!(found, SearchOutcome::At(_))
    }
}

/// Attaches the parsed operations at `indices` to their descriptions.
fn with_ops<O: Clone>(
    all: &[Timed<O>],
    indices: &[usize],
    shown: &[CounterexampleOp<()>],
) -> Vec<CounterexampleOp<O>> {
    let pairs = shown.iter().zip(indices);
    pairs
        .map(|(shown, &index)| shown.clone().with_op(all[index].op.clone()))
        .collect()
}
