//! Turns a generator into a stream of invocations, tracking free threads and due operations.
//!
//! The driver has no clock and executes nothing. The test runner and [`simulate`](crate::simulate)
//! both poll a [`Driver`] for the next step with their own current time, and report completions to
//! it.

use crate::generator::{Context, Generator, Invocation, Next, Outcome, Update};

/// Polls a generator and tracks which client threads are busy.
#[derive(Debug, Clone)]
pub struct Driver {
    generator: Box<dyn Generator>,
    context: Context,
    threads: usize,
    open: usize,
}

/// The next action for the caller of a [`Driver`].
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Invoke this operation now. Its thread is busy until the completion.
    Invoke(Invocation),
    /// Poll again after the next event, or at this time (nanoseconds since the run began) at the
    /// latest. [`u64::MAX`] means only after an event; if no operation is open either, the
    /// generator is stuck.
    Wait(u64),
    /// The generator is exhausted; operations may still be open.
    Done,
}

impl Driver {
    /// Creates a driver with `threads` free client threads.
    pub fn new(generator: Box<dyn Generator>, threads: usize) -> Driver {
        Driver {
            generator,
            context: Context::new(threads),
            threads,
            open: 0,
        }
    }

    /// The next step at time `now`, in nanoseconds since the run began. A time earlier than a
    /// previous one is treated as that previous time.
    ///
    /// # Panics
    /// If the generator assigns an operation to a busy thread, which is a bug in the generator.
    pub fn step(&mut self, now: u64) -> Step {
        self.context.time = self.context.time.max(now);
        if self.open == self.threads && self.threads > 0 {
            // No operation can be invoked until a thread is free.
            return Step::Wait(u64::MAX);
        }
        match self.generator.next(&self.context) {
            Next::Op { at, op } if at <= self.context.time => {
                self.start_invocation(&op);
                Step::Invoke(op)
            }
            Next::Op { at: until, .. } | Next::Pending { until } => Step::Wait(until),
            Next::Done => Step::Done,
        }
    }

    /// Reports a completion or an unsolicited event. A completion frees its thread.
    pub fn report(&mut self, update: &Update<'_>) {
        if update.outcome.is_completion() {
            let was_free = self.context.free.contains(update.thread);
            assert!(
                !was_free && update.thread < self.threads,
                "thread {} completed `{}` but had no open operation",
                update.thread,
                update.f
            );
            self.context.free.insert(update.thread);
            self.open -= 1;
        }
        self.generator.update(update);
    }

    /// How many operations are open.
    pub fn open(&self) -> usize {
        self.open
    }

    fn start_invocation(&mut self, op: &Invocation) {
        assert!(
            self.context.free.contains(op.thread),
            "the generator assigned `{}` to thread {}, which is not free: {:#?}",
            op.f,
            op.thread,
            self.generator
        );
        self.context.free.remove(op.thread);
        self.open += 1;
        self.context.last = op.thread;
        self.generator.accept();
        self.generator.update(&Update {
            time: self.context.time,
            thread: op.thread,
            f: op.f,
            key: &op.key,
            value: &op.value,
            error: None,
            outcome: Outcome::Invoked,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::op;
    use serde_json::Value;

    fn completion(thread: usize, outcome: Outcome) -> Update<'static> {
        Update {
            time: 5,
            thread,
            f: "a",
            key: &Value::Null,
            value: &Value::Null,
            error: None,
            outcome,
        }
    }

    #[test]
    fn a_thread_is_busy_until_its_completion() {
        let mut driver = Driver::new(op("a").repeat().delay(3).boxed(), 1);
        assert!(matches!(driver.step(0), Step::Invoke(_)));
        assert_eq!(driver.step(4), Step::Wait(u64::MAX));
        driver.report(&completion(0, Outcome::Unasked));
        assert_eq!(driver.open(), 1);
        driver.report(&completion(0, Outcome::Info));
        assert_eq!(driver.open(), 0);
        assert!(matches!(driver.step(5), Step::Invoke(_)));
        driver.report(&completion(0, Outcome::Ok));
        assert_eq!(driver.step(5), Step::Wait(6));
    }

    #[test]
    #[should_panic(expected = "had no open operation")]
    fn a_completion_without_an_open_operation_panics() {
        Driver::new(op("a").boxed(), 1).report(&completion(0, Outcome::Ok));
    }
}
