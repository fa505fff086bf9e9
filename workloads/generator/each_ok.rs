//! `each_ok`: retries each operation of a list until it succeeds.

use std::collections::VecDeque;

use super::interface::{Context, Generator, Next, Outcome, Update};
use super::op::Op;

/// Operations that are retried until they succeed; see [`each_ok`].
#[derive(Debug, Clone)]
pub struct EachOk {
    /// The operations that await an attempt, ordered by due time.
    waiting: VecDeque<Attempt>,
    open: Vec<Option<Attempt>>,
    pause_ns: u64,
    resumes_on_same_thread: bool,
    proposed: (usize, usize),
}

#[derive(Debug, Clone)]
struct Attempt {
    op: Op,
    due: u64,
    left: u64,
    /// The thread that must make the next attempt.
    thread: Option<usize>,
}

/// Attempts each operation until it succeeds, at most `tries` times, waiting at least `pause_ns`
/// before a retry. Operations run concurrently on all free threads.
pub fn each_ok(ops: impl IntoIterator<Item = Op>, tries: u64, pause_ns: u64) -> EachOk {
    let ops = ops.into_iter().filter(|_| tries > 0);
    EachOk {
        waiting: ops
            .map(|op| Attempt {
                op,
                due: 0,
                left: tries,
                thread: None,
            })
            .collect(),
        open: Vec::new(),
        pause_ns,
        resumes_on_same_thread: false,
        proposed: (0, 0),
    }
}

impl EachOk {
    /// Retries an indeterminate operation on the same thread, whose client may have part of the result.
    pub(crate) fn resuming_on_same_thread(mut self) -> EachOk {
        self.resumes_on_same_thread = true;
        self
    }
}

impl Generator for EachOk {
    fn next(&mut self, context: &Context) -> Next {
        if self.waiting.is_empty() && self.open.iter().all(Option::is_none) {
            return Next::Done;
        }
        for (index, attempt) in self.waiting.iter().enumerate() {
            let thread = match attempt.thread {
                Some(thread) => context.free.contains(thread).then_some(thread),
                None => attempt.op.free_thread(context),
            };
            if let Some(thread) = thread {
                self.proposed = (index, thread);
                return Next::Op {
                    at: attempt.due.max(context.time),
                    op: attempt.op.invocation(thread),
                };
            }
        }
        Next::PENDING
    }

    fn accept(&mut self) {
        let (index, thread) = self.proposed;
        if self.open.len() <= thread {
            self.open.resize(thread + 1, None);
        }
        self.open[thread] = self.waiting.remove(index);
    }

    fn update(&mut self, update: &Update<'_>) {
        if !update.outcome.is_completion() {
            return;
        }
        let Some(mut attempt) = self.open.get_mut(update.thread).and_then(Option::take) else {
            return;
        };
        attempt.left -= 1;
        if update.outcome != Outcome::Ok && attempt.left > 0 {
            attempt.due = update.time.saturating_add(self.pause_ns);
            let resumes = self.resumes_on_same_thread && update.outcome == Outcome::Info;
            attempt.thread = resumes.then_some(update.thread);
            self.waiting.push_back(attempt);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::op;
    use crate::simulate::tests::{cycling_outcomes, trace_with_model};

    #[test]
    fn each_operation_is_retried_until_ok_or_out_of_attempts() {
        let ops = ["a", "b", "c"].map(op);
        let generator = each_ok(ops, 2, 100);
        // a: fail, then ok; b: ok; c: info twice.
        let model = cycling_outcomes(
            10,
            &[
                Outcome::Fail,
                Outcome::Ok,
                Outcome::Info,
                Outcome::Ok,
                Outcome::Info,
            ],
        );
        assert_eq!(
            trace_with_model(2, model, generator),
            ["0 0 a", "0 1 b", "10 0 c", "110 1 a", "120 0 c"]
        );
    }

    #[test]
    fn only_an_indeterminate_operation_resumes_on_its_thread() {
        let generator = each_ok([op("a")], 3, 100).resuming_on_same_thread();
        let model = cycling_outcomes(10, &[Outcome::Info, Outcome::Fail, Outcome::Ok]);
        assert_eq!(
            trace_with_model(2, model, generator),
            ["0 0 a", "110 0 a", "220 1 a"]
        );
    }

    #[test]
    fn zero_tries_generate_no_operations() {
        assert!(
            trace_with_model(
                1,
                cycling_outcomes(10, &[Outcome::Ok]),
                each_ok([op("a")], 0, 1)
            )
            .is_empty()
        );
    }
}
