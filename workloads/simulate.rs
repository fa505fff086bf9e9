//! Runs a generator in simulated time, without a cluster, to test generators and workloads.
//!
//! Time advances from event to event. A model decides how operations complete: it is a function
//! from the time and the operation to a [`Completion`]. [`perfect`], [`failing`], [`crashing`] and
//! [`imperfect`] are such models; use a closure to model a stateful system.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use serde_json::Value;

use crate::driver::{Driver, Step};
use crate::generator::{Generator, Invocation, Outcome, Update};

/// The simulated result of an operation.
#[derive(Debug, Clone, PartialEq)]
pub struct Completion {
    /// The latency in nanoseconds.
    pub after: u64,
    /// [`Outcome::Ok`], [`Outcome::Fail`] or [`Outcome::Info`].
    pub outcome: Outcome,
    /// The result; `None` returns the invocation's argument.
    pub value: Option<Value>,
    /// The error of a failed operation.
    pub error: Option<&'static str>,
}

impl Completion {
    /// A completion after this latency, without a result or an error.
    pub fn after(after: u64, outcome: Outcome) -> Completion {
        Completion {
            after,
            outcome,
            value: None,
            error: None,
        }
    }

    /// Sets the result.
    #[must_use]
    pub fn value(mut self, value: Value) -> Completion {
        self.value = Some(value);
        self
    }

    /// Sets the error.
    #[must_use]
    pub fn error(mut self, error: &'static str) -> Completion {
        self.error = Some(error);
        self
    }
}

/// An event of a simulated run.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The client thread.
    pub thread: usize,
    /// The logical process: initially the thread's number, increased by the thread count after each
    /// [`Outcome::Info`] on that thread.
    pub process: usize,
    /// The name of the client function.
    pub f: &'static str,
    /// The key, `null` for none.
    pub key: Value,
    /// The argument of an invocation, or the result of a completion.
    pub value: Value,
    /// The server that the operation was routed to.
    pub server: Option<usize>,
    /// The error of a failed operation.
    pub error: Option<&'static str>,
    /// Whether the event is an invocation, or how the operation completed.
    pub outcome: Outcome,
}

impl std::fmt::Display for Event {
    /// One line: time, process, outcome, function, key, value, server, error.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Event { time, process, .. } = self;
        write!(f, "{time} {process} {:?} {}", self.outcome, self.f)?;
        if !self.key.is_null() {
            write!(f, " {}", self.key)?;
        }
        write!(f, " {}", self.value)?;
        if let Some(server) = self.server {
            write!(f, " at server {server}")?;
        }
        if let Some(error) = self.error {
            write!(f, " {error}")?;
        }
        writeln!(f)
    }
}

/// Why a simulation stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopReason {
    /// The generator was exhausted and all operations completed.
    Done,
    /// The time limit was reached.
    TimeUp,
    /// The generator was waiting for an event that could no longer occur.
    Stuck,
}

/// The events of a simulation, and why it stopped.
#[derive(Debug, Clone, PartialEq)]
pub struct Trace {
    /// All events, in order.
    pub events: Vec<Event>,
    /// Why the simulation stopped.
    pub ended: StopReason,
}

impl Trace {
    /// The invocation events, in order.
    pub fn invocations(&self) -> impl Iterator<Item = &Event> {
        self.events
            .iter()
            .filter(|event| event.outcome == Outcome::Invoked)
    }
}

/// A model in which every operation succeeds after `latency`.
pub fn perfect(latency: u64) -> impl FnMut(u64, &Invocation) -> Completion + Clone {
    move |_, _| Completion::after(latency, Outcome::Ok)
}

/// A model in which every operation fails after `latency`.
pub fn failing(latency: u64) -> impl FnMut(u64, &Invocation) -> Completion + Clone {
    move |_, _| Completion::after(latency, Outcome::Fail).error("refused")
}

/// A model in which every operation is indeterminate after `latency`.
pub fn crashing(latency: u64) -> impl FnMut(u64, &Invocation) -> Completion + Clone {
    move |_, _| Completion::after(latency, Outcome::Info).error("timeout")
}

/// A model in which each thread's operations cycle through `fail`, `info` and `ok`, each after
/// `latency`.
pub fn imperfect(latency: u64) -> impl FnMut(u64, &Invocation) -> Completion + Clone {
    let mut turns: Vec<usize> = Vec::new();
    move |_, op| {
        if turns.len() <= op.thread {
            turns.resize(op.thread + 1, 0);
        }
        turns[op.thread] += 1;
        let outcomes = [Outcome::Ok, Outcome::Fail, Outcome::Info];
        Completion::after(latency, outcomes[turns[op.thread] % 3])
    }
}

/// Runs a generator with `threads` client threads until it is exhausted or `end` nanoseconds have
/// passed, then completes the open operations. At equal times, completions precede invocations.
///
/// # Panics
/// If the generator uses a busy thread, or requests a poll at a time that has passed.
pub fn simulate(
    generator: impl Generator + 'static,
    threads: usize,
    end: u64,
    model: impl FnMut(u64, &Invocation) -> Completion,
) -> Trace {
    let mut simulation = Simulation {
        driver: Driver::new(generator.boxed(), threads),
        threads,
        model,
        processes: (0..threads).collect(),
        due: BinaryHeap::new(),
        open: Vec::new(),
        events: Vec::new(),
    };
    let ended = simulation.run_until(end);
    simulation.complete_until(u64::MAX);
    Trace {
        events: simulation.events,
        ended,
    }
}

struct Simulation<M> {
    driver: Driver,
    threads: usize,
    model: M,
    /// The process of each thread.
    processes: Vec<usize>,
    /// The completion time and index in `open` of each open operation; ties go to the earlier
    /// invocation.
    due: BinaryHeap<Reverse<(u64, usize)>>,
    open: Vec<(Invocation, Completion)>,
    events: Vec<Event>,
}

impl<M: FnMut(u64, &Invocation) -> Completion> Simulation<M> {
    fn run_until(&mut self, end: u64) -> StopReason {
        let mut now = 0;
        while now < end {
            self.complete_until(now);
            let until = match self.driver.step(now) {
                Step::Invoke(op) => {
                    self.invoke(now, op);
                    continue;
                }
                Step::Wait(until) => until,
                Step::Done => return StopReason::Done,
            };
            let completion = self.due.peek().map(|&Reverse((time, _))| time);
            let next = completion.unwrap_or(u64::MAX).min(until);
            if next == u64::MAX {
                return StopReason::Stuck;
            }
            assert!(
                next > now,
                "the generator was polled at {now} and requested its next poll at {next}"
            );
            now = next;
        }
        StopReason::TimeUp
    }

    fn invoke(&mut self, now: u64, op: Invocation) {
        let completion = (self.model)(now, &op);
        self.events.push(Event {
            time: now,
            thread: op.thread,
            process: self.processes[op.thread],
            f: op.f,
            key: op.key.clone(),
            value: op.value.clone(),
            server: op.server,
            error: None,
            outcome: Outcome::Invoked,
        });
        let ends = now.saturating_add(completion.after);
        self.due.push(Reverse((ends, self.open.len())));
        self.open.push((op, completion));
    }

    fn complete_until(&mut self, now: u64) {
        while let Some(&Reverse((time, index))) = self.due.peek()
            && time <= now
        {
            self.due.pop();
            let (op, completion) = &self.open[index];
            let event = Event {
                time,
                thread: op.thread,
                process: self.processes[op.thread],
                f: op.f,
                key: op.key.clone(),
                value: completion.value.clone().unwrap_or_else(|| op.value.clone()),
                server: op.server,
                error: completion.error,
                outcome: completion.outcome,
            };
            if completion.outcome == Outcome::Info {
                self.processes[op.thread] += self.threads;
            }
            self.driver.report(&Update {
                time,
                thread: event.thread,
                f: event.f,
                key: &event.key,
                value: &event.value,
                error: event.error,
                outcome: event.outcome,
            });
            self.events.push(event);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::generator::op;

    /// A time limit that no test reaches.
    pub(crate) const END: u64 = 1_000_000_000_000;

    /// The invocations as `time thread function`, if every operation succeeds after `latency`.
    pub(crate) fn trace(
        threads: usize,
        latency: u64,
        generator: impl Generator + 'static,
    ) -> Vec<String> {
        trace_with_model(threads, perfect(latency), generator)
    }

    /// The invocations as `time thread function`, with completions decided by `model`.
    pub(crate) fn trace_with_model(
        threads: usize,
        model: impl FnMut(u64, &Invocation) -> Completion,
        generator: impl Generator + 'static,
    ) -> Vec<String> {
        let trace = assert_exhausted(simulate(generator, threads, END, model));
        trace
            .invocations()
            .map(|event| format!("{} {} {}", event.time, event.thread, event.f))
            .collect()
    }

    /// The invocations as `time thread function value`, if every operation succeeds after
    /// `latency`.
    pub(crate) fn trace_with_values(
        threads: usize,
        latency: u64,
        generator: impl Generator + 'static,
    ) -> Vec<String> {
        let trace = assert_exhausted(simulate(generator, threads, END, perfect(latency)));
        trace
            .invocations()
            .map(|e| format!("{} {} {} {}", e.time, e.thread, e.f, e.value))
            .collect()
    }

    /// The invocation times, if every operation succeeds after `latency`.
    pub(crate) fn invocation_times(
        threads: usize,
        latency: u64,
        generator: impl Generator + 'static,
    ) -> Vec<u64> {
        invocation_times_with_model(threads, perfect(latency), generator)
    }

    /// The invocation times, with completions decided by `model`.
    pub(crate) fn invocation_times_with_model(
        threads: usize,
        model: impl FnMut(u64, &Invocation) -> Completion,
        generator: impl Generator + 'static,
    ) -> Vec<u64> {
        let trace = assert_exhausted(simulate(generator, threads, END, model));
        trace.invocations().map(|event| event.time).collect()
    }

    /// A model that cycles through these outcomes.
    pub(crate) fn cycling_outcomes(
        latency: u64,
        outcomes: &'static [Outcome],
    ) -> impl FnMut(u64, &Invocation) -> Completion + Clone {
        let mut outcomes = outcomes.iter().copied().cycle();
        move |_, _| Completion::after(latency, outcomes.next().unwrap_or(Outcome::Ok))
    }

    fn assert_exhausted(trace: Trace) -> Trace {
        assert_eq!(trace.ended, StopReason::Done, "{:?}", trace.events);
        trace
    }

    #[test]
    fn a_thread_continues_as_a_new_process_after_info() {
        let generator = op("a").repeat().limit(8);
        let trace = simulate(generator, 2, END, imperfect(10));
        let seen: Vec<(u64, usize, usize, Outcome)> = trace
            .events
            .iter()
            .filter(|event| event.thread == 1)
            .map(|event| (event.time, event.thread, event.process, event.outcome))
            .collect();
        assert_eq!(
            seen,
            [
                (0, 1, 1, Outcome::Invoked),
                (10, 1, 1, Outcome::Fail),
                (10, 1, 1, Outcome::Invoked),
                (20, 1, 1, Outcome::Info),
                (20, 1, 3, Outcome::Invoked),
                (30, 1, 3, Outcome::Ok),
                (30, 1, 3, Outcome::Invoked),
                (40, 1, 3, Outcome::Fail),
            ]
        );
    }

    #[test]
    fn a_simulation_stops_at_the_time_limit_or_when_stuck() {
        let trace = simulate(op("a").repeat(), 1, 25, perfect(10));
        assert_eq!(trace.ended, StopReason::TimeUp);
        assert_eq!(trace.invocations().count(), 3);
        assert_eq!(trace.events.len(), 6);

        let stuck = simulate(op("a").on_thread(9), 1, 25, perfect(10));
        assert_eq!(stuck.ended, StopReason::Stuck);
    }

    #[test]
    fn models_determine_outcomes_and_errors() {
        let check = |trace: Trace, outcome, error| {
            let event = &trace.events[1];
            assert_eq!(
                (event.outcome, event.error, event.time),
                (outcome, error, 5)
            );
        };
        let failed = simulate(op("a"), 1, END, failing(5));
        check(failed, Outcome::Fail, Some("refused"));
        let crashed = simulate(op("a"), 1, END, crashing(5));
        check(crashed, Outcome::Info, Some("timeout"));
        check(simulate(op("a"), 1, END, perfect(5)), Outcome::Ok, None);
    }
}
