//! The [`Generator`] trait, and the types of its methods.

use std::fmt::Debug;

/// A set of threads. It keeps its storage, so refilling it does not allocate.
pub use fixedbitset::FixedBitSet as Threads;
use serde_json::Value;

use super::adapters::{
    Cycle, EachThread, Limit, Map, OnThreads, Paced, Repeat, Sequence, Synchronized, TimeLimit,
    sequence,
};
use crate::random::Seed;

/// An operation that a generator proposes.
#[derive(Debug, Clone, PartialEq)]
pub struct Invocation {
    /// The client thread that executes it. After an indeterminate operation the thread continues as
    /// a new process; generators deal only with threads.
    pub thread: usize,
    /// The name of the client function to call.
    pub f: &'static str,
    /// The key, `null` for none: a string or an integer.
    pub key: Value,
    /// The function's argument.
    pub value: Value,
    /// The index of the server to send it to; `None` lets the client choose.
    pub server: Option<usize>,
}

/// The result of polling a generator.
#[derive(Debug, Clone, PartialEq)]
pub enum Next {
    /// An operation to invoke at a given time.
    Op {
        /// The invocation time, in nanoseconds since the run began; never before the context's
        /// time.
        at: u64,
        /// The operation, on a free thread.
        op: Invocation,
    },
    /// No operation is available yet.
    Pending {
        /// Poll again after the next event, or at this time at the latest. [`u64::MAX`] means only
        /// after an event.
        until: u64,
    },
    /// The generator is exhausted.
    Done,
}

impl Next {
    /// No operation is available before the next event.
    pub const PENDING: Next = Next::Pending { until: u64::MAX };
}

/// The type of an event: an invocation, a completion or an unsolicited event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation was just invoked.
    Invoked,
    /// The operation succeeded.
    Ok,
    /// The operation did not take effect.
    Fail,
    /// The operation may have taken effect.
    Info,
    /// An unsolicited event, such as a lost lock or a watch event, described by `value`.
    Unasked,
}

impl Outcome {
    /// Whether the event completes an operation and so frees its thread.
    pub fn is_completion(self) -> bool {
        matches!(self, Outcome::Ok | Outcome::Fail | Outcome::Info)
    }
}

/// An event that is reported to a generator.
#[derive(Debug, Clone, Copy)]
pub struct Update<'a> {
    /// The event's time, in nanoseconds since the run began.
    pub time: u64,
    /// The client thread.
    pub thread: usize,
    /// The name of the client function.
    pub f: &'a str,
    /// The key, `null` for none.
    pub key: &'a Value,
    /// Argument of an invocation, result of a completion.
    pub value: &'a Value,
    /// The error of a failed operation.
    pub error: Option<&'a str>,
    /// The event's type.
    pub outcome: Outcome,
}

/// The function of the unsolicited update whose value has new values of a workload's parameters.
pub const RECONFIGURE: &str = "reconfigure";

/// The function of the unsolicited update that each thread gets when the cluster has just changed,
/// as when a leader was elected or a node has returned. Requests are then sent without their pauses.
pub const BURST: &str = "burst";

impl<'a> Update<'a> {
    /// Whether this is a [`BURST`].
    pub(crate) fn is_burst(&self) -> bool {
        self.outcome == Outcome::Unasked && self.f == BURST
    }

    /// An unsolicited event of the harness, which belongs to no operation.
    pub fn unasked(time: u64, f: &'a str, value: &'a Value) -> Update<'a> {
        Update {
            time,
            thread: 0,
            f,
            key: &Value::Null,
            value,
            error: None,
            outcome: Outcome::Unasked,
        }
    }
}

/// The time and thread state with which a generator is polled.
#[derive(Debug, Clone)]
pub struct Context {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The threads that have no open operation.
    pub free: Threads,
    /// All threads that the generator may use. They never change during its lifetime.
    pub all: Threads,
    /// The thread of the last invocation, for round-robin assignment.
    pub last: usize,
}

impl Context {
    /// The initial context, with `threads` free threads.
    pub fn new(threads: usize) -> Context {
        let all: Threads = (0..threads).collect();
        Context {
            time: 0,
            free: all.clone(),
            all,
            last: threads.saturating_sub(1),
        }
    }

    /// The next free thread in round-robin order.
    pub fn some_free(&self) -> Option<usize> {
        let mut free = self.free.ones();
        free.find(|&thread| thread > self.last)
            .or_else(|| self.free.minimum())
    }
}

/// A source of operations for client threads.
pub trait Generator: BoxedClone + Debug + Send {
    /// Proposes the next operation, given the time and the free threads. The caller may poll again,
    /// which discards the previous proposal.
    fn next(&mut self, context: &Context) -> Next;

    /// Commits to the operation that [`Generator::next`] proposed last. Called at most once per
    /// proposal.
    fn accept(&mut self);

    /// Receives an event: first the invocation of an accepted operation, then its completion.
    /// Events of other generators' operations may arrive too.
    fn update(&mut self, update: &Update<'_>);

    /// Boxes this generator.
    fn boxed(self) -> Box<dyn Generator>
    where
        Self: Sized + 'static,
    {
        Box::new(self)
    }

    /// Stops after `count` operations.
    fn limit(self, count: u64) -> Limit<Self>
    where
        Self: Sized,
    {
        Limit::new(self, count)
    }

    /// Stops after the first operation.
    fn once(self) -> Limit<Self>
    where
        Self: Sized,
    {
        self.limit(1)
    }

    /// Stops `ns` nanoseconds after this generator was first polled.
    fn time_limit(self, ns: u64) -> TimeLimit<Self>
    where
        Self: Sized,
    {
        TimeLimit::new(self, ns)
    }

    /// Spaces operations exactly `ns` nanoseconds apart, across all threads.
    fn delay(self, ns: u64) -> Paced<Self>
    where
        Self: Sized,
    {
        Paced::fixed(self, ns)
    }

    /// Spaces operations `ns` nanoseconds apart on average, across all threads. Gaps are uniform
    /// between 0 and twice `ns`.
    fn stagger(self, ns: u64, seed: Seed) -> Paced<Self>
    where
        Self: Sized,
    {
        Paced::uniform(self, ns, seed)
    }

    /// Schedules operations as a Poisson process with `per_second` operations per second across all
    /// threads, like many independent users. 0 is unlimited. A [`RECONFIGURE`] update with a `rate`
    /// changes it.
    fn rate(self, per_second: u64, seed: Seed) -> Paced<Self>
    where
        Self: Sized,
    {
        Paced::exponential(
            self,
            1_000_000_000_u64.checked_div(per_second).unwrap_or(0),
            seed,
        )
    }

    /// Repeats this generator's next operation indefinitely.
    fn repeat(self) -> Repeat<Self>
    where
        Self: Sized,
    {
        Repeat::new(self)
    }

    /// Restarts this generator whenever it is exhausted. Each round makes the same random choices.
    fn cycle(self) -> Cycle<Self>
    where
        Self: Sized + Clone,
    {
        Cycle::new(self)
    }

    /// Transforms each operation with `change`, which may be called several times for one
    /// operation.
    fn map<F>(self, change: F) -> Map<Self, F>
    where
        Self: Sized,
        F: Fn(Invocation) -> Invocation + Clone + Send + 'static,
    {
        Map::new(self, change)
    }

    /// Restricts this generator to these threads and their events.
    fn on_threads(self, threads: Threads) -> OnThreads<Self>
    where
        Self: Sized,
    {
        OnThreads::new(self, threads)
    }

    /// Runs a copy of this generator on each thread, until all copies are exhausted.
    fn each_thread(self) -> EachThread<Self>
    where
        Self: Sized + Clone + 'static,
    {
        EachThread::new(self)
    }

    /// Starts this generator once all its threads are free.
    fn synchronize(self) -> Synchronized<Self>
    where
        Self: Sized,
    {
        Synchronized::new(self)
    }

    /// Runs this generator, waits until all threads are free, then runs `other`.
    fn then(self, other: impl Generator + Clone + 'static) -> Sequence
    where
        Self: Sized + 'static,
    {
        sequence([self.boxed(), other.synchronize().boxed()])
    }
}

/// Makes boxed generators cloneable. Implemented for every generator that is [`Clone`].
pub trait BoxedClone {
    /// Clones the generator, including its state, into a box.
    fn boxed_clone(&self) -> Box<dyn Generator>;
}

impl<G: Generator + Clone + 'static> BoxedClone for G {
    fn boxed_clone(&self) -> Box<dyn Generator> {
        Box::new(self.clone())
    }
}

impl Clone for Box<dyn Generator> {
    fn clone(&self) -> Self {
        (**self).boxed_clone()
    }
}

impl Generator for Box<dyn Generator> {
    fn next(&mut self, context: &Context) -> Next {
        (**self).next(context)
    }

    fn accept(&mut self) {
        (**self).accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        (**self).update(update);
    }

    fn boxed(self) -> Box<dyn Generator> {
        self
    }
}
