//! `reserve`: assigns threads to dedicated generators.

use super::interface::{Context, Generator, Next, Threads, Update};
use super::parts::ConcurrentGenerators;

/// Threads partitioned among generators; see [`reserve`].
#[derive(Debug, Clone)]
pub struct Reserve {
    /// Each generator with its thread count, kept until the first poll assigns the threads.
    shares: Vec<(usize, Box<dyn Generator>)>,
    rest: Option<Box<dyn Generator>>,
    parts: Option<ConcurrentGenerators>,
}

/// Assigns the given number of threads to each generator in order, and the remaining threads to
/// `rest`. Each generator sees only its own threads and their events.
pub fn reserve(
    shares: impl IntoIterator<Item = (usize, Box<dyn Generator>)>,
    rest: impl Generator + 'static,
) -> Reserve {
    Reserve {
        shares: shares.into_iter().collect(),
        rest: Some(rest.boxed()),
        parts: None,
    }
}

impl Reserve {
    fn assign_threads(&mut self, all: &Threads) -> &mut ConcurrentGenerators {
        self.parts.get_or_insert_with(|| {
            let mut threads = all.ones();
            let mut parts: Vec<(Threads, Box<dyn Generator>)> = Vec::new();
            for (count, generator) in self.shares.drain(..) {
                parts.push((threads.by_ref().take(count).collect(), generator));
            }
            parts.extend(self.rest.take().map(|rest| (threads.collect(), rest)));
            // A part without threads could neither invoke an operation nor finish.
            parts.retain(|(threads, _)| !threads.is_clear());
            ConcurrentGenerators::partitioned(parts)
        })
    }
}

impl Generator for Reserve {
    fn next(&mut self, context: &Context) -> Next {
        self.assign_threads(&context.all).next(context)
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
mod tests {
    use super::*;
    use crate::generator::{op, sequence};
    use crate::simulate::tests::trace;

    #[test]
    fn reserved_threads_run_only_their_own_generator() {
        let generator = reserve(
            [
                (2, op("a").repeat().boxed()),
                (1, op("b").repeat().delay(25).boxed()),
            ],
            op("c").repeat(),
        )
        .limit(9);
        assert_eq!(
            trace(5, 10, generator),
            [
                "0 0 a", "0 2 b", "0 3 c", "0 1 a", "0 4 c", "10 0 a", "10 3 c", "10 1 a", "10 4 c"
            ]
        );
    }

    #[test]
    fn generators_without_threads_do_not_block_completion() {
        let generator = reserve([(1, op("a").boxed()), (1, op("b").boxed())], op("c"));
        assert_eq!(trace(1, 10, generator), ["0 0 a"]);
    }

    #[test]
    fn each_thread_runs_a_full_copy() {
        let generator = sequence([op("a").boxed(), op("b").boxed()]).each_thread();
        assert_eq!(
            trace(3, 10, generator),
            ["0 0 a", "0 1 a", "0 2 a", "10 0 b", "10 1 b", "10 2 b"]
        );
    }

    #[test]
    fn each_thread_inside_reserve_uses_only_its_assigned_threads() {
        let generator = reserve([(1, op("a").limit(1).boxed())], op("b").each_thread());
        assert_eq!(trace(3, 10, generator), ["0 0 a", "0 1 b", "0 2 b"]);
    }
}
