//! The threads to which a generator is restricted.

use super::interface::{Context, Outcome, Threads, Update};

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
