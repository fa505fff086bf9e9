//! A queue that delivers values in any order, once per enqueue.

use std::collections::BTreeSet;

use history::{Header, History};
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};
use verdict::words;

use super::fifo_queue::{self, QueueOp};
use crate::model::{Effect, Model, RecordedOp, Shortcut, Timed};
use crate::permits::{self, Kind, PermitOp};
use crate::queues::QueueHistory;

/// A queue that delivers values in any order.
pub struct UnorderedQueue {
    /// Whether some dequeue may have removed an unknown value.
    maybe_taken: bool,
}

impl Model for UnorderedQueue {
    const NAME: &'static str = "unordered-queue";
    const ABOUT: &'static str = "\
A queue that delivers each value once for every time it was enqueued, in any order. The functions
are `enqueue` and `dequeue`, as in the model `fifo-queue`. A `dequeue` whose outcome is unknown
may have removed any value.";
    const METHOD: &'static str = "\
The fast algorithms apply if values are distinct, or no `dequeue` finds the queue empty.";

    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    /// All possible contents, each as a sorted list: an indeterminate dequeue may have removed any
    /// value.
    type State = BTreeSet<Vec<u32>>;
    type Op = QueueOp;

    fn of_header(_: &Header) -> Result<UnorderedQueue, String> {
        Ok(UnorderedQueue { maybe_taken: true })
    }

    fn knowing(self, history: &History) -> UnorderedQueue {
        let mut dequeues = history.ops_of(&["dequeue"]);
        UnorderedQueue {
            maybe_taken: dequeues.any(|op| !op.is_ok()),
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<QueueOp>, String> {
        QueueOp::parse(recorded, numbers)
    }

    fn observes(&self, op: &Self::Op) -> bool {
        !matches!(op, QueueOp::Enqueue(_))
    }

    fn initial(&self) -> Self::State {
        BTreeSet::from([Vec::new()])
    }

    fn effect(&self, op: &QueueOp) -> Effect<Self::State> {
        match op {
            // With indeterminate dequeues, an empty result changes the state: it rules out the
            // other possible contents.
            QueueOp::FindEmpty if !self.maybe_taken => Effect::Observes(self.initial()),
            _ => Effect::Any,
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        state
            .iter()
            .map(|inside| size_of_val(inside) + size_of_val(&**inside))
            .sum()
    }

    fn step(&self, state: &Self::State, op: &QueueOp) -> Option<Self::State> {
        let next: Self::State = state
            .iter()
            .flat_map(|inside| possible_contents_after(inside, *op))
            .collect();
        (!next.is_empty()).then_some(next)
    }

    fn commutes(&self, a: &QueueOp, b: &QueueOp) -> bool {
        match (a, b) {
            (QueueOp::Enqueue(put), QueueOp::Dequeue(taken))
            | (QueueOp::Dequeue(taken), QueueOp::Enqueue(put)) => put != taken,
            (QueueOp::Enqueue(_), QueueOp::Enqueue(_))
            | (QueueOp::Dequeue(_), QueueOp::Dequeue(_)) => true,
            _ => false,
        }
    }

    fn shortcut(&self, ops: &[Timed<QueueOp>]) -> Shortcut {
        if ops.iter().any(|timed| timed.op == QueueOp::FindEmpty) {
            return fifo_queue::check_queue_fast_path(ops, QueueHistory::new(false));
        }
        match fifo_queue::check_queue_fast_path(ops, QueueHistory::new(false)) {
            Shortcut::None => check_delivery_counts(ops),
            decided => decided,
        }
    }
}

/// The possible contents of the queue after an operation.
fn possible_contents_after(contents: &[u32], op: QueueOp) -> Vec<Vec<u32>> {
    let without = |at: usize| [&contents[..at], &contents[at + 1..]].concat();
    match op {
        QueueOp::Enqueue(value) => {
            let at = contents.partition_point(|&other| other < value);
            vec![[&contents[..at], &[value], &contents[at..]].concat()]
        }
        QueueOp::Dequeue(value) => {
            let at = contents.binary_search(&value);
            at.into_iter().map(without).collect()
        }
        QueueOp::FindEmpty if contents.is_empty() => vec![Vec::new()],
        QueueOp::FindEmpty => Vec::new(),
        QueueOp::MaybeDequeue => (0..contents.len()).map(without).collect(),
    }
}

/// Finds the first dequeue that delivers a value more often than it was enqueued. Indeterminate
/// dequeues are ignored, since they need not have taken effect.
fn check_delivery_counts(ops: &[Timed<QueueOp>]) -> Shortcut {
    let mut by_value: FxHashMap<u32, (Vec<usize>, Vec<PermitOp>)> = FxHashMap::default();
    for (index, timed) in ops.iter().enumerate() {
        let (kind, value) = match timed.op {
            QueueOp::Enqueue(value) => (Kind::Take, value),
            QueueOp::Dequeue(value) => (Kind::Give, value),
            QueueOp::FindEmpty | QueueOp::MaybeDequeue => continue,
        };
        let (indices, units) = by_value.entry(value).or_default();
        indices.push(index);
        units.push(PermitOp {
            kind,
            call: timed.call,
            ret: timed.ret,
        });
    }
    let failing = by_value.values().filter_map(|(indices, units)| {
        let failing = permits::first_unlinearizable_op(units, u64::MAX)?;
        Some((indices, units, failing))
    });
    let first = failing.min_by_key(|(_, units, failing)| units[*failing].ret);
    let Some((indices, units, failing)) = first else {
        return Shortcut::Linearizable;
    };
    let Some(interval) = permits::find_over_capacity_interval(units, u64::MAX, failing) else {
        return Shortcut::At(indices[failing]);
    };
    let others = interval.happened.into_iter().filter(|&at| at != failing);
    let all = std::iter::once(failing)
        .chain(others)
        .chain(interval.possible);
    Shortcut::not_linearizable(
        all.map(|at| indices[at]).collect(),
        |ops_text| match ops_text {
            [one] => format!("{one} delivered a value that was not in the queue"),
            [one, others @ ..] => format!(
                "{one} delivered a value more often than it was enqueued, given {}",
                words::all_of(others)
            ),
            [] => String::new(),
        },
    )
}
