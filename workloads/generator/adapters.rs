//! The generators that the methods of [`Generator`] return: limits, pacing, repetition, mapping,
//! thread restriction and sequencing.

use std::collections::VecDeque;
use std::fmt::Debug;

use super::interface::{Context, Generator, Invocation, Next, Threads, Update};
use super::parts::{ConcurrentGenerators, ThreadSubset};
use crate::random::{Random, Seed};

/// A generator with a maximum number of operations; see [`Generator::limit`].
#[derive(Debug, Clone)]
pub struct Limit<G> {
    inner: G,
    left: u64,
}

impl<G> Limit<G> {
    pub(super) fn new(inner: G, count: u64) -> Limit<G> {
        Limit { inner, left: count }
    }
}

impl<G: Generator + Clone + 'static> Generator for Limit<G> {
    fn next(&mut self, context: &Context) -> Next {
        if self.left == 0 {
            return Next::Done;
        }
        self.inner.next(context)
    }

    fn accept(&mut self) {
        self.left -= 1;
        self.inner.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        self.inner.update(update);
    }
}

/// A generator with a maximum duration; see [`Generator::time_limit`].
#[derive(Debug, Clone)]
pub struct TimeLimit<G> {
    inner: G,
    ns: u64,
    end: Option<u64>,
}

impl<G> TimeLimit<G> {
    pub(super) fn new(inner: G, ns: u64) -> TimeLimit<G> {
        TimeLimit {
            inner,
            ns,
            end: None,
        }
    }
}

impl<G: Generator + Clone + 'static> Generator for TimeLimit<G> {
    fn next(&mut self, context: &Context) -> Next {
        let ns = self.ns;
        let end = *self
            .end
            .get_or_insert_with(|| context.time.saturating_add(ns));
        if context.time >= end {
            return Next::Done;
        }
        match self.inner.next(context) {
            // An event may still produce an earlier operation, so only the deadline ends this
            // generator.
            Next::Op { at, .. } if at >= end => Next::Pending { until: end },
            Next::Pending { until } => Next::Pending {
                until: until.min(end),
            },
            next => next,
        }
    }

    fn accept(&mut self) {
        self.inner.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        self.inner.update(update);
    }
}

/// Operations spaced in time; see [`Generator::delay`], [`Generator::stagger`] and
/// [`Generator::rate`].
///
/// The schedule is fixed: a slow operation does not shift later ones. Operations missed within the
/// last `CATCH_UP_NS` are invoked late, so that a caller with a coarse timer keeps the rate.
/// Older ones are skipped, so an outage is not followed by a burst.
#[derive(Debug, Clone)]
pub struct Paced<G> {
    inner: G,
    spacing: Spacing,
    random: Random,
    /// When the next operation is due; `None` before the first, which is due at once.
    due: Option<u64>,
    proposed: u64,
    /// How many operations of a [burst](super::BURST) are left.
    unpaced: usize,
}

/// The operations of a burst for each thread.
const BURST_OPS: usize = 4;

/// The maximum age of a missed operation that is still invoked late, in nanoseconds.
pub const CATCH_UP_NS: u64 = 10_000_000;

#[derive(Debug, Clone, Copy)]
enum Spacing {
    Fixed(u64),
    Uniform(u64),
    Exponential(u64),
}

impl<G> Paced<G> {
    pub(super) fn fixed(inner: G, ns: u64) -> Paced<G> {
        Paced::new(inner, Spacing::Fixed(ns), Seed::new(0))
    }

    pub(super) fn uniform(inner: G, ns: u64, seed: Seed) -> Paced<G> {
        Paced::new(inner, Spacing::Uniform(ns), seed.named("stagger"))
    }

    pub(super) fn exponential(inner: G, ns: u64, seed: Seed) -> Paced<G> {
        Paced::new(inner, Spacing::Exponential(ns), seed.named("rate"))
    }

    fn new(inner: G, spacing: Spacing, seed: Seed) -> Paced<G> {
        Paced {
            inner,
            spacing,
            random: seed.stream(),
            due: None,
            proposed: 0,
            unpaced: 0,
        }
    }

    fn next_gap(&mut self) -> u64 {
        match self.spacing {
            Spacing::Fixed(ns) => ns,
            Spacing::Uniform(mean) => self.random.uniform(mean),
            Spacing::Exponential(mean) => self.random.exponential(mean),
        }
    }
}

impl<G: Generator + Clone + 'static> Generator for Paced<G> {
    fn next(&mut self, context: &Context) -> Next {
        match self.inner.next(context) {
            Next::Op { at, op } if self.unpaced == 0 => {
                let at = at.max(self.due.unwrap_or(0));
                self.proposed = at;
                Next::Op { at, op }
            }
            next => next,
        }
    }

    fn accept(&mut self) {
        self.inner.accept();
        if self.unpaced > 0 {
            self.unpaced -= 1;
            return;
        }
        let at = self.proposed;
        let from = match self.due {
            Some(due) => due.max(at.saturating_sub(CATCH_UP_NS)),
            None => at,
        };
        self.due = Some(from.saturating_add(self.next_gap()));
    }

    fn update(&mut self, update: &Update<'_>) {
        if matches!(self.spacing, Spacing::Exponential(_)) && update.is_burst() {
            self.unpaced = self.unpaced.max(BURST_OPS * (update.thread + 1));
        }
        if let Spacing::Exponential(mean) = &mut self.spacing
            && update.f == super::RECONFIGURE
            && let Some(rate) = update.value["rate"].as_u64()
        {
            *mean = 1_000_000_000_u64.checked_div(rate).unwrap_or(0);
        }
        self.inner.update(update);
    }
}

/// A generator that repeats one operation; see [`Generator::repeat`].
#[derive(Debug, Clone)]
pub struct Repeat<G>(G);

impl<G> Repeat<G> {
    pub(super) fn new(inner: G) -> Repeat<G> {
        Repeat(inner)
    }
}

impl<G: Generator + Clone + 'static> Generator for Repeat<G> {
    fn next(&mut self, context: &Context) -> Next {
        self.0.next(context)
    }

    // The inner generator is never advanced, so it proposes the same operation again.
    fn accept(&mut self) {}

    fn update(&mut self, update: &Update<'_>) {
        self.0.update(update);
    }
}

/// A generator that restarts when it is exhausted; see [`Generator::cycle`].
#[derive(Debug, Clone)]
pub struct Cycle<G> {
    first: G,
    round: G,
    /// Whether this round produced an operation or a pause. An empty round would otherwise loop
    /// forever.
    is_nonempty: bool,
}

impl<G: Clone> Cycle<G> {
    pub(super) fn new(inner: G) -> Cycle<G> {
        Cycle {
            first: inner.clone(),
            round: inner,
            is_nonempty: false,
        }
    }
}

impl<G: Generator + Clone + 'static> Generator for Cycle<G> {
    fn next(&mut self, context: &Context) -> Next {
        let mut next = self.round.next(context);
        if next == Next::Done && self.is_nonempty {
            self.round = self.first.clone();
            self.is_nonempty = false;
            next = self.round.next(context);
        }
        self.is_nonempty |= matches!(next, Next::Pending { .. });
        next
    }

    fn accept(&mut self) {
        self.is_nonempty = true;
        self.round.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        self.round.update(update);
    }
}

/// A generator whose operations are transformed by a function; see [`Generator::map`].
#[derive(Clone)]
pub struct Map<G, F> {
    inner: G,
    change: F,
}

impl<G, F> Map<G, F> {
    pub(super) fn new(inner: G, change: F) -> Map<G, F> {
        Map { inner, change }
    }
}

impl<G: Debug, F> Debug for Map<G, F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Map").field(&self.inner).finish()
    }
}

impl<G, F> Generator for Map<G, F>
where
    G: Generator + Clone + 'static,
    F: Fn(Invocation) -> Invocation + Clone + Send + 'static,
{
    fn next(&mut self, context: &Context) -> Next {
        match self.inner.next(context) {
            Next::Op { at, op } => Next::Op {
                at,
                op: (self.change)(op),
            },
            next => next,
        }
    }

    fn accept(&mut self) {
        self.inner.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        self.inner.update(update);
    }
}

/// A generator restricted to some threads; see [`Generator::on_threads`].
#[derive(Debug, Clone)]
pub struct OnThreads<G> {
    inner: G,
    threads: ThreadSubset,
    scratch: Context,
}

impl<G> OnThreads<G> {
    pub(super) fn new(inner: G, threads: Threads) -> OnThreads<G> {
        OnThreads {
            inner,
            threads: ThreadSubset::new(threads),
            scratch: Context::new(0),
        }
    }
}

impl<G: Generator + Clone + 'static> Generator for OnThreads<G> {
    fn next(&mut self, context: &Context) -> Next {
        self.threads.restrict(context, &mut self.scratch);
        if self.scratch.all.is_clear() {
            return Next::Done;
        }
        if self.scratch.free.is_clear() {
            return Next::PENDING;
        }
        self.inner.next(&self.scratch)
    }

    fn accept(&mut self) {
        self.inner.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        if self.threads.observe(update) {
            self.inner.update(update);
        }
    }
}

/// Generators that run one after another; see [`sequence`].
#[derive(Debug, Clone)]
pub struct Sequence(VecDeque<Box<dyn Generator>>);

/// Runs generators in order, starting each when the previous one is exhausted, even if its
/// operations are still open. Only the current generator receives events.
pub fn sequence(generators: impl IntoIterator<Item = Box<dyn Generator>>) -> Sequence {
    Sequence(generators.into_iter().collect())
}

/// Runs generators in order, starting each when the previous one is exhausted and all threads are
/// free.
pub fn phases(generators: impl IntoIterator<Item = Box<dyn Generator>>) -> Sequence {
    let generators = generators.into_iter();
    sequence(generators.map(|generator| generator.synchronize().boxed()))
}

impl Generator for Sequence {
    fn next(&mut self, context: &Context) -> Next {
        while let Some(generator) = self.0.front_mut() {
            match generator.next(context) {
                Next::Done => self.0.pop_front(),
                next => return next,
            };
        }
        Next::Done
    }

    fn accept(&mut self) {
        if let Some(generator) = self.0.front_mut() {
            generator.accept();
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        if let Some(generator) = self.0.front_mut() {
            generator.update(update);
        }
    }
}

/// A generator that starts only once all its threads are free; see [`Generator::synchronize`].
#[derive(Debug, Clone)]
pub struct Synchronized<G> {
    inner: G,
    begun: bool,
}

impl<G> Synchronized<G> {
    pub(super) fn new(inner: G) -> Synchronized<G> {
        Synchronized {
            inner,
            begun: false,
        }
    }
}

impl<G: Generator + Clone + 'static> Generator for Synchronized<G> {
    fn next(&mut self, context: &Context) -> Next {
        self.begun = self.begun || context.all.is_subset(&context.free);
        if self.begun {
            self.inner.next(context)
        } else {
            Next::PENDING
        }
    }

    fn accept(&mut self) {
        self.inner.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        self.inner.update(update);
    }
}

/// A copy of a generator for each thread; see [`Generator::each_thread`].
#[derive(Debug, Clone)]
pub struct EachThread<G> {
    template: G,
    parts: Option<ConcurrentGenerators>,
}

impl<G> EachThread<G> {
    pub(super) fn new(template: G) -> EachThread<G> {
        EachThread {
            template,
            parts: None,
        }
    }
}

impl<G: Generator + Clone + 'static> Generator for EachThread<G> {
    fn next(&mut self, context: &Context) -> Next {
        let parts = self.parts.get_or_insert_with(|| {
            let copies = context.all.ones();
            ConcurrentGenerators::partitioned(
                copies.map(|thread| (Threads::from_iter([thread]), self.template.boxed_clone())),
            )
        });
        parts.next(context)
    }

    fn accept(&mut self) {
        if let Some(parts) = &mut self.parts {
            parts.accept();
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        if let Some(parts) = &mut self.parts {
            parts.update(update);
        }
    }
}

#[cfg(test)]
mod tests;
