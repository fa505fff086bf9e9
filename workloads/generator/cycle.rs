//! `cycle`: restarts a generator when it is exhausted.

use super::{Context, Generator, Next, Update};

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

#[cfg(test)]
mod tests {
    use crate::generator::{Generator, op, sequence, sleep};
    use crate::simulate::tests::trace;

    #[test]
    fn cycle_restarts_a_sequence() {
        let generator = sequence([op("a").boxed(), sleep(5).boxed(), op("b").boxed()])
            .cycle()
            .limit(5);
        assert_eq!(
            trace(1, 10, generator),
            ["0 0 a", "15 0 b", "25 0 a", "40 0 b", "50 0 a"]
        );
    }

    #[test]
    fn cycle_of_an_empty_generator_terminates() {
        assert!(trace(1, 10, op("a").limit(0).cycle()).is_empty());
        assert!(trace(1, 10, sleep(0).cycle()).is_empty());
    }
}
