//! A queue that delivers values in any order, once per enqueue.

use std::collections::BTreeSet;

use history::{Header, History};
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};
use verdict::words;

use super::fifo_queue::{self, QueueOp};
use crate::model::{Effect, Model, RecordedOp, Shortcut, Timed};
use crate::permits::{self, Kind, Unit};
use crate::queues::Queue;

/// A queue from which values come in any order.
pub struct UnorderedQueue {
    /// Whether it is not known of some dequeue what it took.
    maybe_taken: bool,
}

impl Model for UnorderedQueue {
    const NAME: &'static str = "unordered-queue";
    const ABOUT: &'static str = "A queue that delivers values in any order, once per enqueue. \
                                 Operations as for `fifo-queue`; an indeterminate dequeue may have \
                                 removed any value.";
    const METHOD: &'static str = "If no dequeue finds the queue empty, per value, like semaphore \
                                  permits; with distinct values, by patterns as for `fifo-queue`: \
                                  O(n log n), exact. Otherwise by search.";

    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    /// All that may be inside, each as a sorted list: it is not known what an unanswered dequeue
    /// took.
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
        asked: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<QueueOp>, String> {
        QueueOp::read(asked, numbers)
    }

    fn initial(&self) -> Self::State {
        BTreeSet::from([Vec::new()])
    }

    fn effect(&self, op: &QueueOp) -> Effect<Self::State> {
        match op {
            // Where it is not known what was taken, finding nothing rules out what else may be
            // inside.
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
        let next: Self::State = state.iter().flat_map(|inside| after(inside, *op)).collect();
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
            return fifo_queue::shortcut(ops, Queue::new(false));
        }
        match fifo_queue::shortcut(ops, Queue::new(false)) {
            Shortcut::None => taken_too_often(ops),
            decided => decided,
        }
    }
}

/// What may be inside after an operation.
fn after(inside: &[u32], op: QueueOp) -> Vec<Vec<u32>> {
    let without = |at: usize| [&inside[..at], &inside[at + 1..]].concat();
    match op {
        QueueOp::Enqueue(value) => {
            let at = inside.partition_point(|&other| other < value);
            vec![[&inside[..at], &[value], &inside[at..]].concat()]
        }
        QueueOp::Dequeue(value) => {
            let at = inside.binary_search(&value);
            at.into_iter().map(without).collect()
        }
        QueueOp::FindEmpty if inside.is_empty() => vec![Vec::new()],
        QueueOp::FindEmpty => Vec::new(),
        QueueOp::MaybeDequeue => (0..inside.len()).map(without).collect(),
    }
}

/// Looks for a dequeue that cannot be explained by what was enqueued of its value, the first one if
/// there are more. A dequeue that was not answered need not have happened.
fn taken_too_often(ops: &[Timed<QueueOp>]) -> Shortcut {
    let mut by_value: FxHashMap<u32, (Vec<usize>, Vec<Unit>)> = FxHashMap::default();
    for (place, timed) in ops.iter().enumerate() {
        let (kind, value) = match timed.op {
            QueueOp::Enqueue(value) => (Kind::Take, value),
            QueueOp::Dequeue(value) => (Kind::Give, value),
            QueueOp::FindEmpty | QueueOp::MaybeDequeue => continue,
        };
        let (places, units) = by_value.entry(value).or_default();
        places.push(place);
        units.push(Unit {
            kind,
            call: timed.call,
            ret: timed.ret,
        });
    }
    let wrong = by_value.values().filter_map(|(places, units)| {
        let wrong = permits::first_wrong(units, u64::MAX)?;
        Some((places, units, wrong))
    });
    let first = wrong.min_by_key(|(_, units, wrong)| units[*wrong].ret);
    let Some((places, units, wrong)) = first else {
        return Shortcut::Linearizable;
    };
    let Some(stretch) = permits::stretch(units, u64::MAX, wrong) else {
        return Shortcut::At(places[wrong]);
    };
    let others = stretch.happened.into_iter().filter(|&at| at != wrong);
    let all = std::iter::once(wrong).chain(others).chain(stretch.possible);
    Shortcut::not_linearizable(all.map(|at| places[at]).collect(), |told| match told {
        [one] => format!("{one} delivered a value that was not in the queue"),
        [one, others @ ..] => format!(
            "{one} delivered a value more often than it was enqueued, given {}",
            words::all_of(others)
        ),
        [] => String::new(),
    })
}
