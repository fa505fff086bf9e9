//! A first-in, first-out queue.

use history::Header;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use crate::model::{Core, Effect, ExplainFn, Model, RecordedOp, Shortcut, Timed};
use crate::queues::{Answer, Pattern, Queue, Span};

/// A queue from which values come in the order in which they went in.
pub struct FifoQueue;

impl Model for FifoQueue {
    const NAME: &'static str = "fifo-queue";
    const ABOUT: &'static str = "A first-in, first-out queue. `enqueue` of a value; `dequeue` \
                                 returns the value, or null if the queue is empty. An \
                                 indeterminate dequeue may have removed the head.";
    const METHOD: &'static str = "With distinct values, by four forbidden patterns (a value never \
                                  enqueued, a duplicate, a reordering, an empty result from a \
                                  nonempty queue; Henzinger, Sezgin and Vafeiadis 2013): O(n log \
                                  n), exact. By search if indeterminate dequeues could have \
                                  emptied the queue in several ways, or a value is enqueued twice.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Vec<u32>;
    type Op = QueueOp;

    fn of_header(_: &Header) -> Result<FifoQueue, String> {
        Ok(FifoQueue)
    }

    fn read(
        &self,
        asked: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<QueueOp>, String> {
        QueueOp::read(asked, numbers)
    }

    fn initial(&self) -> Vec<u32> {
        Vec::new()
    }

    fn effect(&self, op: &QueueOp) -> Effect<Self::State> {
        match op {
            QueueOp::FindEmpty => Effect::Observes(Vec::new()),
            _ => Effect::Any,
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn step(&self, state: &Vec<u32>, op: &QueueOp) -> Option<Vec<u32>> {
        match op {
            QueueOp::Enqueue(value) => Some(state.iter().copied().chain([*value]).collect()),
            QueueOp::Dequeue(value) => (state.first() == Some(value)).then(|| state[1..].to_vec()),
            QueueOp::FindEmpty => state.is_empty().then(Vec::new),
            QueueOp::MaybeDequeue => (!state.is_empty()).then(|| state[1..].to_vec()),
        }
    }

    fn shortcut(&self, ops: &[Timed<QueueOp>]) -> Shortcut {
        shortcut(ops, Queue::new(true))
    }
}

/// What is done with a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QueueOp {
    /// Puts this in.
    Enqueue(u32),
    /// Takes this out.
    Dequeue(u32),
    /// Takes nothing out, because there is nothing.
    FindEmpty,
    /// Takes something out, and nobody knows what.
    MaybeDequeue,
}

impl QueueOp {
    pub(super) fn read(
        asked: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<QueueOp>, String> {
        let op = match asked.f {
            "enqueue" if asked.input.is_null() => return Err("it enqueues null".to_owned()),
            "enqueue" => QueueOp::Enqueue(numbers.of(asked.input)),
            "dequeue" => match asked.output() {
                None => QueueOp::MaybeDequeue,
                Some(value) if value.is_null() => QueueOp::FindEmpty,
                Some(value) => QueueOp::Dequeue(numbers.of(value)),
            },
            _ => return asked.unknown("`enqueue` and `dequeue`"),
        };
        Ok((!asked.failed()).then_some(op))
    }
}

/// Decides by patterns.
pub(super) fn shortcut(ops: &[Timed<QueueOp>], mut queue: Queue) -> Shortcut {
    for (place, timed) in (0u32..).zip(ops) {
        let span = Span {
            call: timed.call,
            ret: timed.ret,
            place,
        };
        match timed.op {
            QueueOp::Enqueue(value) => queue.put(value, span),
            QueueOp::Dequeue(value) => queue.take(value, span),
            QueueOp::FindEmpty => queue.find_empty(span),
            QueueOp::MaybeDequeue => queue.maybe_take(span),
        }
    }
    match queue.decide() {
        Answer::Linearizable => Shortcut::Linearizable,
        Answer::Undecided => Shortcut::None,
        Answer::None(pattern) => Shortcut::NotLinearizable(core(pattern)),
    }
}

fn core(pattern: Pattern) -> Core {
    let (places, why): (Vec<u32>, ExplainFn) = match pattern {
        Pattern::Unknown { taken, put: None } => (vec![taken], |told| {
            format!("{} delivered a value that was never enqueued", told[0])
        }),
        Pattern::Unknown {
            taken,
            put: Some(put),
        } => (vec![taken, put], |told| {
            format!("{} completed before {} was invoked", told[0], told[1])
        }),
        Pattern::Twice { first, second } => (vec![first, second], |told| {
            format!(
                "{} and {} delivered the same value, which was enqueued once",
                told[0], told[1]
            )
        }),
        Pattern::Overtaken {
            first_put,
            first_taken,
            second_put,
            second_taken,
        } => {
            let mut places = vec![first_put, second_put, second_taken];
            places.extend(first_taken);
            if first_taken.is_some() {
                (places, |told| {
                    format!(
                        "{} completed before {} was invoked, although {} completed before {} \
                         was invoked",
                        told[2], told[3], told[0], told[1]
                    )
                })
            } else {
                (places, |told| {
                    format!(
                        "{} skipped an older value that no other operation can have removed: {} \
                         completed before {} was invoked",
                        told[2], told[0], told[1]
                    )
                })
            }
        }
        Pattern::NotEmpty { found, inside } => {
            let mut places = vec![found];
            for (put, taken) in inside {
                places.push(put);
                places.extend(taken);
            }
            (places, |told| {
                format!(
                    "{} found the queue empty, although it held a value throughout",
                    told[0]
                )
            })
        }
    };
    Core {
        places: places.into_iter().map(|place| place as usize).collect(),
        why,
    }
}
