//! `mix`: chooses randomly among several generators.

use super::interface::{Context, Generator, Next, Update};
use crate::random::{Random, Seed};

/// A weighted random choice among generators; see [`mix`].
#[derive(Debug, Clone)]
pub struct Mix {
    parts: Vec<(u32, Box<dyn Generator>)>,
    random: Random,
    /// The index of the chosen generator; redrawn after its operation is accepted.
    chosen: Option<usize>,
    proposed: usize,
}

/// Chooses each operation's generator at random, by weight. Exhausted generators are dropped, and
/// those of weight 0 are never chosen. While the chosen generator is pending, another may go first.
pub fn mix(seed: Seed, generators: impl IntoIterator<Item = (u32, Box<dyn Generator>)>) -> Mix {
    let parts = generators.into_iter().filter(|&(weight, _)| weight > 0);
    Mix {
        parts: parts.collect(),
        random: seed.named("mix").stream(),
        chosen: None,
        proposed: 0,
    }
}

impl Mix {
    fn draw_generator_index(&mut self) -> usize {
        let total = self
            .parts
            .iter()
            .map(|&(weight, _)| u64::from(weight))
            .sum();
        let mut drawn = self.random.below(total);
        for (index, &(weight, _)) in self.parts.iter().enumerate() {
            match drawn.checked_sub(u64::from(weight)) {
                Some(rest) => drawn = rest,
                None => return index,
            }
        }
        unreachable!("drawn below the sum of the weights")
    }

    /// Polls the other generators while the chosen one is pending until `until`.
    fn poll_other_generators(&mut self, chosen: usize, context: &Context, mut until: u64) -> Next {
        let count = self.parts.len();
        for index in (chosen + 1..count).chain(0..chosen) {
            match self.parts[index].1.next(context) {
                Next::Op { at, op } if at <= context.time => {
                    self.proposed = index;
                    return Next::Op { at, op };
                }
                Next::Op { at, .. } => until = until.min(at),
                Next::Pending { until: when } => until = until.min(when),
                Next::Done => {}
            }
        }
        Next::Pending { until }
    }
}

impl Generator for Mix {
    fn next(&mut self, context: &Context) -> Next {
        while !self.parts.is_empty() {
            let chosen = match self.chosen {
                Some(chosen) => chosen,
                None => self.draw_generator_index(),
            };
            self.chosen = Some(chosen);
            self.proposed = chosen;
            match self.parts[chosen].1.next(context) {
                Next::Pending { until } => {
                    return self.poll_other_generators(chosen, context, until);
                }
                Next::Done => {
                    self.parts.remove(chosen);
                    self.chosen = None;
                }
                next => return next,
            }
        }
        Next::Done
    }

    fn accept(&mut self) {
        self.parts[self.proposed].1.accept();
        if self.chosen == Some(self.proposed) {
            self.chosen = None;
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        for (_, generator) in &mut self.parts {
            generator.update(update);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{op, sequence, sleep};
    use crate::simulate::tests::trace;

    fn count_calls(trace: &[String], f: &str) -> usize {
        trace.iter().filter(|line| line.ends_with(f)).count()
    }

    #[test]
    fn operations_follow_the_weights() {
        let generator = mix(
            Seed::new(1),
            [
                (3, op("a").repeat().boxed()),
                (1, op("b").repeat().boxed()),
                (0, op("never").repeat().boxed()),
            ],
        );
        let trace = trace(2, 10, generator.limit(4000));
        assert_eq!(count_calls(&trace, "a") + count_calls(&trace, "b"), 4000);
        assert!(
            count_calls(&trace, "a").abs_diff(3000) < 100,
            "{}",
            count_calls(&trace, "a")
        );
    }

    #[test]
    fn exhausted_generators_are_skipped() {
        let generator = mix(
            Seed::new(1),
            [
                (1, op("a").repeat().limit(3).boxed()),
                (1, op("b").repeat().limit(5).boxed()),
            ],
        );
        let trace = trace(1, 10, generator);
        assert_eq!((count_calls(&trace, "a"), count_calls(&trace, "b")), (3, 5));
    }

    #[test]
    fn a_pending_generator_does_not_block_the_others() {
        let late = sequence([sleep(1000).boxed(), op("late").boxed()]);
        let generator = mix(
            Seed::new(1),
            [
                (1_000_000, late.boxed()),
                (1, op("b").repeat().limit(2).boxed()),
            ],
        );
        assert_eq!(trace(1, 10, generator), ["0 0 b", "10 0 b", "1000 0 late"]);
    }
}
