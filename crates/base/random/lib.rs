//! Seeded random numbers that are identical on every host and in every later version.
//!
//! All randomness in a run derives from one [`Seed`]. It is split by name and by index, so each
//! component has its own stream and adding a component does not affect the others:
//!
//! ```
//! use random::Seed;
//!
//! let workload = Seed::new(7).part("workload");
//! let mut keys = workload.named("keys").at(3).stream();
//! assert!(keys.below(10) < 10);
//! ```
//!
//! The bits come from `ChaCha8`. The distributions are implemented here, with integers and exact
//! comparisons only, because neither the distributions of the `rand` crate nor library logarithms
//! are guaranteed to be stable. Tests pin the streams, so a seed always yields the same values. For
//! the same reason [`Seed::part`] and [`Seed::dice`], on which older plans depend, keep their own
//! splitting schemes.

mod dice;

use std::hash::{BuildHasher, Hasher, RandomState};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use sha2::{Digest, Sha256};

pub use dice::Dice;

/// The seed of a random stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed(u64);

/// A stream of random numbers.
#[derive(Debug, Clone)]
pub struct Random(ChaCha8Rng);

impl Seed {
    /// Creates a seed from its number.
    pub fn new(seed: u64) -> Seed {
        Seed(seed)
    }

    /// A new random seed.
    pub fn fresh() -> Seed {
        // 53 bits, so that every JSON reader and TOML's signed integers represent it exactly.
        Seed(RandomState::new().build_hasher().finish() >> 11)
    }

    /// The seed as a number.
    pub fn number(self) -> u64 {
        self.0
    }

    /// Derives the seed for a named component, such as the plan, the workload or a client.
    #[must_use]
    pub fn part(self, name: &str) -> Seed {
        let mut hash = Sha256::new();
        hash.update(self.0.to_le_bytes());
        hash.update(name.as_bytes());
        let digest = hash.finalize();
        let mut number = [0; 8];
        number.copy_from_slice(&digest[..8]);
        Seed(u64::from_le_bytes(number))
    }

    /// Derives an independent seed from a name.
    #[must_use]
    pub fn named(self, name: &str) -> Seed {
        // Mixed so that neighbouring names and seeds are far apart.
        Seed(splitmix64(splitmix64(self.0) ^ fnv1a(name)))
    }

    /// Derives an independent seed from an index.
    #[must_use]
    pub fn at(self, position: usize) -> Seed {
        Seed(splitmix64(
            splitmix64(self.0).wrapping_add((position as u64).wrapping_add(1)),
        ))
    }

    /// The random stream of this seed.
    pub fn stream(self) -> Random {
        let mut key = [0; 32];
        for (word, bytes) in (1..).zip(key.as_chunks_mut::<8>().0) {
            let word = splitmix64(self.0.wrapping_add(GOLDEN.wrapping_mul(word)));
            *bytes = word.to_le_bytes();
        }
        Random(ChaCha8Rng::from_seed(key))
    }

    /// The named random stream for a fault plan.
    pub fn dice(self, name: &str) -> Dice {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&self.0.to_le_bytes());
        let mut bits = ChaCha8Rng::from_seed(key);
        bits.set_stream(fnv1a(name));
        Dice::new(bits)
    }
}

/// The 64-bit FNV-1a hash, which is stable across versions.
fn fnv1a(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// The finalizer of SplitMix64 (Steele, Lea, Flood 2014): a bijection without visible structure.
fn splitmix64(word: u64) -> u64 {
    let word = word.wrapping_add(GOLDEN);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

impl Random {
    /// A random number below `bound`, uniform up to a bias of `bound` / 2^64; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.0.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// True with this probability.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// A uniformly random number in `0.0..1.0`.
    pub fn unit(&mut self) -> f64 {
        // 53 bits fit a float exactly, and so does the division by a power of two.
        (self.0.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// A uniformly random number in `0..2 * mean`.
    pub fn uniform(&mut self, mean: u64) -> u64 {
        self.below(mean.saturating_mul(2))
    }

    /// The time to the next event of a Poisson process with this mean time between events.
    ///
    /// By von Neumann's method of comparisons (Various techniques used in connection with random
    /// digits, 1951): exact, and without a logarithm.
    pub fn exponential(&mut self, mean: u64) -> u64 {
        let mut whole: u64 = 0;
        loop {
            let first = self.0.next_u64();
            let mut last = first;
            let mut length = 1;
            loop {
                let drawn = self.0.next_u64();
                if drawn >= last {
                    break;
                }
                last = drawn;
                length += 1;
            }
            if length % 2 == 1 {
                let part = (u128::from(first) * u128::from(mean)) >> 64;
                return whole.saturating_mul(mean).saturating_add(part as u64);
            }
            whole += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeded_random_streams_match_golden_values() {
        let seed = Seed::new(7).named("lock").at(3);
        let mut random = seed.stream();
        let drawn: Vec<u64> = (0..4).map(|_| random.below(1_000_000)).collect();
        assert_eq!(drawn, GOLDEN_BELOW);
        let gaps: Vec<u64> = (0..4).map(|_| random.exponential(1_000_000)).collect();
        assert_eq!(gaps, GOLDEN_GAPS);
        let heads: Vec<bool> = (0..8).map(|_| random.chance(0.3)).collect();
        assert_eq!(heads, GOLDEN_HEADS);
    }

    const GOLDEN_BELOW: [u64; 4] = [40126, 251419, 491007, 365385];
    const GOLDEN_GAPS: [u64; 4] = [837706, 661851, 1003734, 723058];
    const GOLDEN_HEADS: [bool; 8] = [false, false, false, false, false, false, true, false];

    #[test]
    fn component_seeds_match_golden_values() {
        assert_eq!(Seed::new(7).part("plan").number(), 0x324e_81eb_1e3f_8d02);
        assert_ne!(Seed::new(7).part("plan"), Seed::new(7).part("switch"));
        assert_ne!(Seed::new(7).part("plan"), Seed::new(8).part("plan"));
    }

    #[test]
    fn fresh_seeds_differ_and_fit_in_53_bits() {
        assert!(Seed::fresh().number() < 1 << 53);
        assert_ne!(Seed::fresh(), Seed::fresh());
    }

    #[test]
    fn derived_seeds_give_different_streams() {
        let seed = Seed::new(1);
        let parts = [
            seed,
            Seed::new(2),
            seed.named("a"),
            seed.named("b"),
            seed.at(0),
            seed.at(1),
            seed.named("a").at(0),
            seed.at(0).named("a"),
        ];
        let firsts: std::collections::BTreeSet<u64> = parts
            .iter()
            .map(|part| part.stream().below(u64::MAX))
            .collect();
        assert_eq!(firsts.len(), parts.len());
    }

    #[test]
    fn distributions_have_the_expected_mean_and_spread() {
        let mut random = Seed::new(5).stream();
        let n = 200_000;
        let mean = 1_000_000;
        let gaps: Vec<u64> = (0..n).map(|_| random.exponential(mean)).collect();
        let average = gaps.iter().sum::<u64>() / n;
        assert!(average.abs_diff(mean) < mean / 100, "{average}");
        // A fraction 1/e of the gaps exceeds the mean, and 1/e^3 exceeds three times the mean.
        let longer = |than: u64| gaps.iter().filter(|&&gap| gap > than).count() as f64 / n as f64;
        assert!((longer(mean) - (-1.0_f64).exp()).abs() < 0.01);
        assert!((longer(3 * mean) - (-3.0_f64).exp()).abs() < 0.005);

        let uniform: Vec<u64> = (0..n).map(|_| random.uniform(mean)).collect();
        let average = uniform.iter().sum::<u64>() / n;
        assert!(average.abs_diff(mean) < mean / 100, "{average}");
        assert!(uniform.iter().all(|&gap| gap < 2 * mean));

        let heads = (0..n).filter(|_| random.chance(0.25)).count() as f64 / n as f64;
        assert!((heads - 0.25).abs() < 0.01);
    }
}
