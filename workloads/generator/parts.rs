//! Divides threads among generators, and selects their earliest operation. Shared by `any`,
//! `reserve`, `each_thread` and `on_threads`.

use super::interface::{Context, Generator, Invocation, Next, Outcome, Threads, Update};

/// Concurrent generators that share all threads or each have their own.
#[derive(Debug, Clone)]
pub(super) struct ConcurrentGenerators {
    parts: Vec<ChildGenerator>,
    /// The index of the generator to poll first, which breaks ties in round-robin order.
    turn: usize,
    proposed: usize,
    scratch: Context,
}

#[derive(Debug, Clone)]
struct ChildGenerator {
    generator: Box<dyn Generator>,
    threads: Option<ThreadSubset>,
    done: bool,
}

impl ConcurrentGenerators {
    pub(super) fn sharing_threads(
        generators: impl IntoIterator<Item = Box<dyn Generator>>,
    ) -> ConcurrentGenerators {
        ConcurrentGenerators::new(generators.into_iter().map(|generator| (None, generator)))
    }

    /// Combines generators that are each restricted to their own set of threads.
    pub(super) fn partitioned(
        generators: impl IntoIterator<Item = (Threads, Box<dyn Generator>)>,
    ) -> ConcurrentGenerators {
        let parts = generators.into_iter();
        ConcurrentGenerators::new(parts.map(|(threads, generator)| (Some(threads), generator)))
    }

    fn new(
        parts: impl Iterator<Item = (Option<Threads>, Box<dyn Generator>)>,
    ) -> ConcurrentGenerators {
        let parts = parts.map(|(threads, generator)| ChildGenerator {
            generator,
            threads: threads.map(ThreadSubset::new),
            done: false,
        });
        ConcurrentGenerators {
            parts: parts.collect(),
            turn: 0,
            proposed: 0,
            scratch: Context::new(0),
        }
    }

    pub(super) fn next(&mut self, context: &Context) -> Next {
        let mut soonest: Option<(u64, Invocation)> = None;
        let mut until = u64::MAX;
        let mut alive = false;
        let count = self.parts.len();
        for index in (self.turn..count).chain(0..self.turn) {
            let part = &mut self.parts[index];
            if part.done {
                continue;
            }
            match part.next(context, &mut self.scratch) {
                Next::Op { at, op } if soonest.as_ref().is_none_or(|&(best, _)| at < best) => {
                    self.proposed = index;
                    if at <= context.time {
                        return Next::Op { at, op };
                    }
                    soonest = Some((at, op));
                }
                Next::Op { .. } => {}
                Next::Pending { until: when } => {
                    alive = true;
                    until = until.min(when);
                }
                Next::Done => part.done = true,
            }
        }
        match soonest {
            // Another part may have an earlier operation by then.
            Some((at, _)) if until < at => Next::Pending { until },
            Some((at, op)) => Next::Op { at, op },
            None if alive => Next::Pending { until },
            None => Next::Done,
        }
    }

    pub(super) fn accept(&mut self) {
        self.parts[self.proposed].generator.accept();
        self.turn = self.proposed + 1;
    }

    pub(super) fn update(&mut self, update: &Update<'_>) {
        for part in &mut self.parts {
            let concerned = part
                .threads
                .as_mut()
                .is_none_or(|threads| threads.observe(update));
            if concerned && !part.done {
                part.generator.update(update);
            }
        }
    }
}

impl ChildGenerator {
    fn next(&mut self, context: &Context, scratch: &mut Context) -> Next {
        let Some(threads) = &self.threads else {
            return self.generator.next(context);
        };
        threads.restrict(context, scratch);
        if scratch.free.is_clear() {
            // No operation can be invoked until one of the part's threads is free.
            return Next::PENDING;
        }
        self.generator.next(scratch)
    }
}

/// Some threads that take turns among themselves. If they shared the round-robin position of all
/// threads, every operation elsewhere would return it to their first, and the servers of the last
/// would get almost no requests.
#[derive(Debug, Clone)]
pub(super) struct ThreadSubset {
    threads: Threads,
    last: Option<usize>,
}

impl ThreadSubset {
    pub fn new(threads: Threads) -> ThreadSubset {
        ThreadSubset {
            threads,
            last: None,
        }
    }

    /// Sets `inner` to a copy of `outer` that has only these threads.
    pub fn restrict(&self, outer: &Context, inner: &mut Context) {
        inner.time = outer.time;
        inner.last = self.last.unwrap_or(outer.last);
        inner.free.clone_from(&outer.free);
        inner.free.intersect_with(&self.threads);
        inner.all.clone_from(&outer.all);
        inner.all.intersect_with(&self.threads);
    }

    /// Follows an event, and returns whether it belongs to one of these threads.
    pub fn observe(&mut self, update: &Update<'_>) -> bool {
        let is_own = self.threads.contains(update.thread);
        if is_own && update.outcome == Outcome::Invoked {
            self.last = Some(update.thread);
        }
        is_own
    }
}

#[cfg(test)]
mod tests {
    use crate::generator::{Generator, any, op, reserve};
    use crate::simulate::{perfect, simulate};

    #[test]
    fn the_threads_of_a_subset_take_turns_while_others_are_busier() {
        let (polls, writes) = (
            op("poll").repeat(),
            op("write").repeat().delay(100).limit(6),
        );
        let restricted = any([
            polls.clone().on_threads((0..1).collect()).boxed(),
            writes.clone().on_threads((1..4).collect()).boxed(),
        ]);
        for generator in [
            restricted.boxed(),
            reserve([(1, polls.boxed())], writes).boxed(),
        ] {
            let trace = simulate(generator, 4, 1000, perfect(10));
            let writes = trace.invocations().filter(|it| it.f == "write");
            assert_eq!(
                Vec::from_iter(writes.map(|it| it.thread)),
                [1, 2, 3, 1, 2, 3]
            );
        }
    }
}
