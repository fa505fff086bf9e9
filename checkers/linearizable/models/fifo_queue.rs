//! A first-in, first-out queue.

use history::Header;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use crate::model::{Core, Effect, ExplainFn, Model, RecordedOp, Shortcut, Timed};
use crate::queues::{QueueHistory, QueueVerdict, QueueViolation, Span};

/// A first-in, first-out queue.
pub struct FifoQueue;

impl Model for FifoQueue {
    const NAME: &'static str = "fifo-queue";
    const ABOUT: &'static str = "\
A first-in, first-out queue. `enqueue` adds a value, and `dequeue` returns the oldest value, or
null if the queue is empty. A `dequeue` whose outcome is unknown may have removed the oldest
value.";
    const METHOD: &'static str = "\
The fast algorithm (Henzinger, Sezgin and Vafeiadis 2013) applies to distinct values, unless
indeterminate dequeues could have emptied the queue in several ways. It looks for values that are
dequeued without an enqueue, twice or out of order, and for an empty result from a queue that
certainly held a value.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Vec<u32>;
    type Op = QueueOp;

    fn of_header(_: &Header) -> Result<FifoQueue, String> {
        Ok(FifoQueue)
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
        check_queue_fast_path(ops, QueueHistory::new(true))
    }
}

/// An operation on a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QueueOp {
    /// Enqueues this value.
    Enqueue(u32),
    /// A dequeue that returned this value.
    Dequeue(u32),
    /// A dequeue that found the queue empty.
    FindEmpty,
    /// An indeterminate dequeue, which may have removed an unknown value.
    MaybeDequeue,
}

impl QueueOp {
    pub(super) fn parse(
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<QueueOp>, String> {
        let op = match recorded.f {
            "enqueue" if recorded.input.is_null() => return Err("it enqueues null".to_owned()),
            "enqueue" => QueueOp::Enqueue(numbers.of(recorded.input)),
            "dequeue" => match recorded.output() {
                None => QueueOp::MaybeDequeue,
                Some(value) if value.is_null() => QueueOp::FindEmpty,
                Some(value) => QueueOp::Dequeue(numbers.of(value)),
            },
            _ => return recorded.unknown("`enqueue` and `dequeue`"),
        };
        Ok((!recorded.failed()).then_some(op))
    }
}

/// Checks a queue history for invented, duplicated and reordered values, and for false empty
/// results.
pub(super) fn check_queue_fast_path(ops: &[Timed<QueueOp>], mut queue: QueueHistory) -> Shortcut {
    for (index, timed) in (0u32..).zip(ops) {
        let span = Span {
            call: timed.call,
            ret: timed.ret,
            index,
        };
        match timed.op {
            QueueOp::Enqueue(value) => queue.add_enqueue(value, span),
            QueueOp::Dequeue(value) => queue.add_dequeue(value, span),
            QueueOp::FindEmpty => queue.add_empty_dequeue(span),
            QueueOp::MaybeDequeue => queue.add_indeterminate_dequeue(span),
        }
    }
    match queue.check_linearizability() {
        QueueVerdict::Linearizable => Shortcut::Linearizable,
        QueueVerdict::Undecided => Shortcut::None,
        QueueVerdict::None(pattern) => Shortcut::NotLinearizable(explain_violation(pattern)),
    }
}

fn explain_violation(pattern: QueueViolation) -> Core {
    let (places, why): (Vec<u32>, ExplainFn) = match pattern {
        QueueViolation::Unknown { taken, put: None } => (vec![taken], |ops_text| {
            format!("{} delivered a value that was never enqueued", ops_text[0])
        }),
        QueueViolation::Unknown {
            taken,
            put: Some(put),
        } => (vec![taken, put], |ops_text| {
            format!(
                "{} completed before {} was invoked",
                ops_text[0], ops_text[1]
            )
        }),
        QueueViolation::Twice { first, second } => (vec![first, second], |ops_text| {
            format!(
                "{} and {} delivered the same value, which was enqueued once",
                ops_text[0], ops_text[1]
            )
        }),
        QueueViolation::Overtaken {
            first_put,
            first_taken,
            second_put,
            second_taken,
        } => {
            let mut places = vec![first_put, second_put, second_taken];
            places.extend(first_taken);
            if first_taken.is_some() {
                (places, |ops_text| {
                    format!(
                        "{} completed before {} was invoked, although {} completed before {} \
                         was invoked",
                        ops_text[2], ops_text[3], ops_text[0], ops_text[1]
                    )
                })
            } else {
                (places, |ops_text| {
                    format!(
                        "{} skipped an older value that no other operation can have removed: {} \
                         completed before {} was invoked",
                        ops_text[2], ops_text[0], ops_text[1]
                    )
                })
            }
        }
        QueueViolation::NotEmpty { found, inside } => {
            let mut places = vec![found];
            for (put, taken) in inside {
                places.push(put);
                places.extend(taken);
            }
            (places, |ops_text| {
                format!(
                    "{} found the queue empty, although it held a value throughout",
                    ops_text[0]
                )
            })
        }
    };
    Core {
        places: places.into_iter().map(|index| index as usize).collect(),
        why,
    }
}
