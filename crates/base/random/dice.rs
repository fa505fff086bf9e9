//! Random choices for fault plans: picking an element, shuffling, and drawing a number in a range.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

/// A random stream for fault plans, created by [`Seed::dice`](crate::Seed::dice).
#[derive(Debug)]
pub struct Dice(ChaCha8Rng);

impl Dice {
    pub(crate) fn new(bits: ChaCha8Rng) -> Dice {
        Dice(bits)
    }

    /// A uniformly random number below `bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 {
            return 0;
        }
        // Reject the values above the last multiple of `bound`, which would bias the result.
        let limit = u64::MAX / bound * bound;
        loop {
            let drawn = self.0.next_u64();
            if drawn < limit {
                return drawn % bound;
            }
        }
    }

    /// A uniformly random number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low).saturating_add(1))
    }

    /// A random number in `low..=high` on a logarithmic scale: every doubling is equally likely.
    pub fn log_between(&mut self, low: u64, high: u64) -> u64 {
        if low >= high {
            return low;
        }
        // Zero counts as a doubling of its own.
        let bits = |number: u64| u64::from(u64::BITS - number.leading_zeros());
        loop {
            let last = u64::MAX.checked_shr((64 - self.between(bits(low), bits(high))) as u32);
            let last = last.unwrap_or(0);
            let drawn = self.between(last.div_ceil(2), last);
            // Rejection gives a partly covered doubling its share. A narrow range would reject too
            // often, and is nearly linear.
            if (low..=high).contains(&drawn) {
                return drawn;
            } else if high / 2 < low {
                return self.between(low, high);
            }
        }
    }

    /// A random element; `None` if the slice is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len() as u64) as usize)
    }

    /// The index of a random weight, in proportion to its size; `None` if all are zero.
    pub fn weighted_index(&mut self, weights: &[u64]) -> Option<usize> {
        let drawn = self.below(weights.iter().sum());
        let mut sum = 0;
        weights.iter().position(|weight| {
            sum += weight;
            drawn < sum
        })
    }

    /// A copy of the slice in random order.
    pub fn shuffled<T: Clone>(&mut self, items: &[T]) -> Vec<T> {
        let mut items = items.to_vec();
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
        items
    }
}

#[cfg(test)]
mod tests {
    use crate::Seed;

    #[test]
    fn seeded_dice_match_golden_values() {
        let mut dice = Seed::new(7).dice("golden");
        let draws: Vec<u64> = (0..6).map(|_| dice.below(1000)).collect();
        assert_eq!(draws, [593, 403, 22, 54, 655, 874]);
        assert_eq!(dice.shuffled(&[1, 2, 3, 4, 5]), [4, 3, 2, 1, 5]);
    }

    #[test]
    fn every_doubling_of_a_logarithmic_range_is_equally_likely() {
        let mut dice = Seed::new(1).dice("log");
        let mut counts = [0; 11];
        for _ in 0..8000 {
            counts[dice.log_between(4, 1023).ilog2() as usize] += 1;
        }
        assert_eq!((counts[0], counts[1], counts[10]), (0, 0, 0));
        assert!(
            counts[2..10]
                .iter()
                .all(|count| (900..1100).contains(count))
        );
        assert!((0..50).any(|_| dice.log_between(0, 3) == 0));
        assert!(dice.log_between(u64::MAX - 1, u64::MAX) >= u64::MAX - 1);
    }

    #[test]
    fn weighted_indices_follow_their_weights() {
        let mut dice = Seed::new(1).dice("weights");
        let mut counts = [0; 3];
        for _ in 0..4000 {
            counts[dice.weighted_index(&[1, 0, 3]).unwrap()] += 1;
        }
        assert!((900..1100).contains(&counts[0]) && counts[1] == 0);
        assert_eq!(dice.weighted_index(&[0, 0]), None);
    }

    #[test]
    fn differently_named_dice_give_different_numbers() {
        let draw = |name| Seed::new(7).dice(name).below(u64::MAX);
        assert_eq!(draw("a"), draw("a"));
        assert_ne!(draw("a"), draw("b"));
    }

    #[test]
    fn random_integers_cover_exactly_the_range() {
        let mut dice = Seed::new(1).dice("range");
        let mut seen = [0; 5];
        for _ in 0..1000 {
            seen[dice.below(5) as usize] += 1;
        }
        assert!(seen.iter().all(|&times| times > 120), "{seen:?}");
        assert_eq!(dice.below(0), 0);
        assert!((10..=12).contains(&dice.between(10, 12)));
    }
}
