//! Checks queues of distinct values by searching for forbidden patterns.
//!
//! A queue of distinct values is linearizable if and only if none of these occurs (Henzinger,
//! Sezgin and Vafeiadis, Aspect-Oriented Linearizability Proofs, 2013; Abdulla et al., 2025):
//! - a value is dequeued before any enqueue of it was invoked;
//! - a value is dequeued twice;
//! - a value is enqueued before another, but dequeued after it or never (FIFO queues only);
//! - a dequeue finds the queue empty, although throughout its interval some value was definitely
//!   present: already enqueued, with its dequeue not yet invoked.
//!
//! An indeterminate dequeue may have removed any otherwise undelivered value, or nothing. Each
//! value that needs such a dequeue has a deadline for its invocation; the earliest deadline gets
//! the earliest invocation. If this also explains the empty dequeues, the history is linearizable.
//! If the deadlines cannot all be met, or the acknowledged operations alone break a rule, it is
//! not. Other cases are left undecided. O(n) plus sorting the indeterminate operations.

use super::ranks;
use crate::model::NEVER;

/// An operation's invocation, completion and index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) call: u32,
    pub(crate) ret: u32,
    pub(crate) index: u32,
}

/// The enqueue and dequeue of one value.
#[derive(Debug, Clone, Copy, Default)]
struct ValueSpans {
    put: Option<Span>,
    /// The completed dequeue of the value, or the indeterminate one assigned to it.
    taken: Option<Span>,
}

impl ValueSpans {
    fn enqueue_completion(&self) -> u32 {
        self.put.map_or(NEVER, |span| span.ret)
    }

    fn dequeue_invocation(&self) -> u32 {
        self.taken.map_or(NEVER, |span| span.call)
    }

    fn dequeue_completion(&self) -> u32 {
        self.taken.map_or(NEVER, |span| span.ret)
    }
}

/// A forbidden pattern, with the indices of its operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum QueueViolation {
    /// A dequeue of a value that was enqueued later or never.
    Unknown { taken: u32, put: Option<u32> },
    /// Two dequeues of one value.
    Twice { first: u32, second: u32 },
    /// The first enqueue completed before the second was invoked, but the second value was dequeued
    /// before any dequeue of the first was invoked.
    Overtaken {
        first_put: u32,
        first_taken: Option<u32>,
        second_put: u32,
        second_taken: u32,
    },
    /// An empty dequeue, with the enqueues and dequeues of the values present during it.
    NotEmpty {
        found: u32,
        inside: Vec<(u32, Option<u32>)>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum QueueVerdict {
    Linearizable,
    None(QueueViolation),
    /// The patterns are inconclusive: a value was enqueued twice, or indeterminate dequeues may
    /// have emptied the queue in several ways.
    Undecided,
}

/// The operations on a queue, indexed for pattern search.
#[derive(Debug, Default)]
pub(crate) struct QueueHistory {
    /// The enqueue and dequeue of each value, indexed by value.
    spans: Vec<ValueSpans>,
    /// The values, in the invocation order of their enqueues.
    values: Vec<u32>,
    /// Empty dequeues, in invocation order.
    empty: Vec<Span>,
    /// Indeterminate dequeues, in invocation order.
    indeterminate: Vec<Span>,
    /// Whether the queue is FIFO.
    ordered: bool,
    twice: Option<QueueViolation>,
    repeated: bool,
}

impl QueueHistory {
    /// Creates an empty queue history. Operations must be added in invocation order.
    pub(crate) fn new(ordered: bool) -> QueueHistory {
        QueueHistory {
            ordered,
            ..QueueHistory::default()
        }
    }

    pub(crate) fn add_enqueue(&mut self, value: u32, span: Span) {
        self.repeated |= self.spans_of(value).put.replace(span).is_some();
        self.values.push(value);
    }

    pub(crate) fn add_dequeue(&mut self, value: u32, span: Span) {
        if let Some(other) = self.spans_of(value).taken.replace(span) {
            self.twice.get_or_insert(QueueViolation::Twice {
                first: other.index,
                second: span.index,
            });
        }
    }

    pub(crate) fn add_empty_dequeue(&mut self, span: Span) {
        self.empty.push(span);
    }

    pub(crate) fn add_indeterminate_dequeue(&mut self, span: Span) {
        self.indeterminate.push(span);
    }

    fn spans_of(&mut self, value: u32) -> &mut ValueSpans {
        let at = value as usize;
        if self.spans.len() <= at {
            self.spans.resize(at + 1, ValueSpans::default());
        }
        &mut self.spans[at]
    }

    /// Decides whether the added operations are linearizable.
    pub(crate) fn check_linearizability(mut self) -> QueueVerdict {
        if self.repeated {
            return QueueVerdict::Undecided;
        }
        if let Some(pattern) = self.find_dequeue_without_enqueue().or(self.twice.take()) {
            return QueueVerdict::None(pattern);
        }
        // An indeterminate enqueue whose value was never dequeued need not have taken effect.
        let spans = &self.spans;
        self.values.retain(|&value| {
            let value_spans = &spans[value as usize];
            value_spans.taken.is_some() || value_spans.enqueue_completion() != NEVER
        });
        match self.find_violation() {
            None => QueueVerdict::Linearizable,
            Some(violation) if self.indeterminate.is_empty() => QueueVerdict::None(violation),
            Some(_) => self.check_with_indeterminate_dequeues(),
        }
    }

    /// Assumes that indeterminate dequeues removed the values that must have left the queue, and
    /// checks again.
    fn check_with_indeterminate_dequeues(&mut self) -> QueueVerdict {
        let mut due = self.undelivered_value_deadlines();
        due.sort_unstable();
        let mut given = 0;
        for (&(deadline, value), span) in due.iter().zip(&self.indeterminate) {
            if span.call > deadline {
                break;
            }
            self.spans[value as usize].taken = Some(*span);
            given += 1;
        }
        match self.find_violation() {
            None => QueueVerdict::Linearizable,
            Some(violation) if given < due.len() => QueueVerdict::None(violation),
            Some(_) => {
                let spans = &self.spans;
                self.values
                    .retain(|&value| spans[value as usize].dequeue_completion() != NEVER);
                self.find_violation()
                    .map_or(QueueVerdict::Undecided, QueueVerdict::None)
            }
        }
    }

    /// The undelivered values that must have been removed, each with a deadline for invoking its
    /// dequeue: the completion of an empty dequeue or of a later value's dequeue.
    fn undelivered_value_deadlines(&self) -> Vec<(u32, u32)> {
        let mut found = Vec::new();
        let mut empty = self.empty.iter().rev().peekable();
        let mut others = self.values.iter().rev().peekable();
        let mut deadline = NEVER;
        for &(ret, value) in self.enqueue_completions().iter().rev() {
            while let Some(span) = empty.next_if(|span| span.call > ret) {
                deadline = deadline.min(span.ret);
            }
            let called_later = |other: &&u32| {
                let put = self.spans[**other as usize].put;
                put.is_some_and(|put| put.call > ret)
            };
            while let Some(&other) = others.next_if(called_later) {
                if self.ordered {
                    deadline = deadline.min(self.spans[other as usize].dequeue_completion());
                }
            }
            if deadline != NEVER && self.spans[value as usize].taken.is_none() {
                found.push((deadline, value));
            }
        }
        found
    }

    /// The completions of the enqueues with their values, in completion order.
    fn enqueue_completions(&self) -> Vec<(u32, u32)> {
        let ret = |&value: &u32| (self.spans[value as usize].enqueue_completion(), value);
        let mut returns: Vec<(u32, u32)> = self.values.iter().map(ret).collect();
        returns.retain(|&(ret, _)| ret != NEVER);
        ranks::sort_pairs_by_rank(&mut returns);
        returns
    }

    fn find_dequeue_without_enqueue(&self) -> Option<QueueViolation> {
        let violation = |value_spans: &&ValueSpans| {
            let asked = value_spans.put.map_or(NEVER, |put| put.call);
            value_spans.dequeue_completion() < asked
        };
        let found = self.spans.iter().filter(violation);
        let first = found.min_by_key(|value_spans| value_spans.dequeue_completion())?;
        Some(QueueViolation::Unknown {
            taken: first.taken?.index,
            put: first.put.map(|put| put.index),
        })
    }

    fn find_violation(&self) -> Option<QueueViolation> {
        let overtaken = self.ordered.then(|| self.find_reordering()).flatten();
        overtaken.or_else(|| self.find_false_empty_dequeue())
    }

    /// Finds a FIFO violation by comparing each value with the earlier value whose dequeue was
    /// invoked last.
    fn find_reordering(&self) -> Option<QueueViolation> {
        let returns = self.enqueue_completions();
        let mut before = returns.iter().peekable();
        let mut latest: Option<&ValueSpans> = None;
        for &value in &self.values {
            let second = &self.spans[value as usize];
            let second_put = second.put?;
            while let Some(&(_, value)) = before.next_if(|(ret, _)| *ret < second_put.call) {
                let value_spans = &self.spans[value as usize];
                if latest.is_none_or(|latest| {
                    latest.dequeue_invocation() < value_spans.dequeue_invocation()
                }) {
                    latest = Some(value_spans);
                }
            }
            if let (Some(first), Some(second_taken)) = (latest, second.taken)
                && second_taken.ret < first.dequeue_invocation()
            {
                return Some(QueueViolation::Overtaken {
                    first_put: first.put?.index,
                    first_taken: first.taken.map(|taken| taken.index),
                    second_put: second_put.index,
                    second_taken: second_taken.index,
                });
            }
        }
        None
    }

    /// Finds an empty dequeue during which the queue always held a value.
    fn find_false_empty_dequeue(&self) -> Option<QueueViolation> {
        if self.empty.is_empty() {
            return None;
        }
        let returns = self.enqueue_completions();
        // Intervals in which the queue was never empty.
        let mut busy: Vec<(u32, u32)> = Vec::new();
        for &(from, value) in &returns {
            let to = self.spans[value as usize].dequeue_invocation();
            match busy.last_mut() {
                _ if to < from => {}
                Some(last) if from < last.1 => last.1 = last.1.max(to),
                _ => busy.push((from, to)),
            }
        }
        let violation = |span: &&Span| {
            let begun = busy.partition_point(|&(from, _)| from < span.call);
            begun > 0 && busy[begun - 1].1 > span.ret
        };
        let found = self.empty.iter().find(violation)?;
        Some(self.explain_false_empty_dequeue(*found, &returns))
    }

    /// Selects a minimal set of values whose times in the queue cover an empty dequeue.
    fn explain_false_empty_dequeue(
        &self,
        empty_dequeue: Span,
        returns: &[(u32, u32)],
    ) -> QueueViolation {
        let mut inside = Vec::new();
        let mut reached = empty_dequeue.call;
        while reached < empty_dequeue.ret {
            let stays = returns.iter().take_while(|(from, _)| *from < reached);
            let longest =
                stays.max_by_key(|(_, value)| self.spans[*value as usize].dequeue_invocation());
            let Some(&(_, value)) = longest else { break };
            let value_spans = &self.spans[value as usize];
            let Some(put) = value_spans
                .put
                .filter(|_| value_spans.dequeue_invocation() > reached)
            else {
                break;
            };
            inside.push((put.index, value_spans.taken.map(|taken| taken.index)));
            reached = value_spans.dequeue_invocation();
        }
        QueueViolation::NotEmpty {
            found: empty_dequeue.index,
            inside,
        }
    }
}
