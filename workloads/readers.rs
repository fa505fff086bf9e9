//! Keeps one thread of each server free for reads.
//!
//! Writes to an isolated leader block. If all its threads were blocked, it would never be read, and
//! its stale reads would go undetected.

pub(crate) mod final_reads;

use std::fmt;

use serde_json::Value;

use crate::generator::{Context, Generator, Invocation, Next, Outcome, Update};
use crate::workload::Setup;

/// The duration after which an open write is considered blocked.
const STUCK_NS: u64 = 20_000_000;

/// Replaces a write with a read when all other threads of the same server are blocked in writes.
#[derive(Clone)]
pub(crate) struct KeepReading<G, R> {
    inner: G,
    /// Whether an operation with this argument writes.
    writes: fn(&Value) -> bool,
    /// Turns a write into a read.
    to_read: R,
    servers: usize,
    /// When each thread invoked its open write.
    writing_since: Vec<Option<u64>>,
}

/// Wraps a generator so that one thread per server stays free for reads. Operations must be routed
/// already, and only writes may have an argument. `read` is the read function, or `None` if the
/// workload must not read.
pub(crate) fn reserve_reader_threads<G>(
    inner: G,
    read: Option<&'static str>,
    setup: &Setup,
) -> KeepReading<G, impl Fn(&mut Invocation) + Clone + Send + use<G>> {
    let to_read = move |op: &mut Invocation| {
        if let Some(read) = read {
            (op.f, op.value) = (read, Value::Null);
        }
    };
    KeepReading::new(inner, |value| !value.is_null(), to_read, setup)
}

impl<G: fmt::Debug, R> fmt::Debug for KeepReading<G, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeepReading").field(&self.inner).finish()
    }
}

impl<G, R> KeepReading<G, R> {
    /// Wraps a generator whose operations are already routed.
    pub(crate) fn new(
        inner: G,
        writes: fn(&Value) -> bool,
        to_read: R,
        setup: &Setup,
    ) -> KeepReading<G, R> {
        KeepReading {
            inner,
            writes,
            to_read,
            servers: setup.servers.len(),
            writing_since: vec![None; setup.threads],
        }
    }

    fn are_other_threads_blocked(&self, op: &Invocation, now: u64) -> bool {
        let Some(server) = op.server else {
            return false;
        };
        let threads = (server..self.writing_since.len()).step_by(self.servers);
        let count = threads.len();
        // Two threads must still be able to write concurrently.
        let waits = |since: u64| count > 2 || now.saturating_sub(since) >= STUCK_NS;
        let mut others = threads.filter(|&thread| thread != op.thread);
        count > 1 && others.all(|thread| self.writing_since[thread].is_some_and(waits))
    }
}

impl<G, R> Generator for KeepReading<G, R>
where
    G: Generator + Clone + 'static,
    R: Fn(&mut Invocation) + Clone + Send + 'static,
{
    fn next(&mut self, context: &Context) -> Next {
        let mut next = self.inner.next(context);
        if let Next::Op { op, .. } = &mut next
            && (self.writes)(&op.value)
            && self.are_other_threads_blocked(op, context.time)
        {
            (self.to_read)(op);
        }
        next
    }

    fn accept(&mut self) {
        self.inner.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        if update.outcome != Outcome::Unasked
            && let Some(since) = self.writing_since.get_mut(update.thread)
        {
            let is_write = update.outcome == Outcome::Invoked && (self.writes)(update.value);
            *since = is_write.then_some(update.time);
        }
        self.inner.update(update);
    }
}
