//! Configurations of the just-in-time linearization search in `frontier`, and sets that prune
//! subsumed configurations.

use std::hash::Hash;

use rustc_hash::FxHashMap;

use super::machine::State;

/// A bit set of the slots of pending operations.
pub(crate) type Mask<const W: usize> = [u64; W];

pub(crate) const fn empty_mask<const W: usize>() -> Mask<W> {
    [0; W]
}

pub(crate) fn has_slot<const W: usize>(mask: &Mask<W>, slot: usize) -> bool {
    mask[slot / 64] >> (slot % 64) & 1 == 1
}

pub(crate) fn insert_slot<const W: usize>(mask: &mut Mask<W>, slot: usize) {
    mask[slot / 64] |= 1 << (slot % 64);
}

pub(crate) fn remove_slot<const W: usize>(mask: &mut Mask<W>, slot: usize) {
    mask[slot / 64] &= !(1 << (slot % 64));
}

pub(crate) fn mask_union<const W: usize>(mut a: Mask<W>, b: &Mask<W>) -> Mask<W> {
    for (a, b) in a.iter_mut().zip(b) {
        *a |= b;
    }
    a
}

pub(crate) fn mask_intersection<const W: usize>(mut a: Mask<W>, b: &Mask<W>) -> Mask<W> {
    for (a, b) in a.iter_mut().zip(b) {
        *a &= b;
    }
    a
}

/// The slots of `a` that are not in `b`.
pub(crate) fn mask_difference<const W: usize>(mut a: Mask<W>, b: &Mask<W>) -> Mask<W> {
    for (a, b) in a.iter_mut().zip(b) {
        *a &= !b;
    }
    a
}

pub(crate) fn is_empty_mask<const W: usize>(mask: &Mask<W>) -> bool {
    mask.iter().all(|word| *word == 0)
}

/// The slots of a mask, in order.
pub(crate) fn slots_in_mask<const W: usize>(mask: Mask<W>) -> impl Iterator<Item = usize> {
    mask.into_iter().enumerate().flat_map(|(word, mut bits)| {
        std::iter::from_fn(move || {
            (bits != 0).then(|| {
                let bit = bits.trailing_zeros() as usize;
                bits &= bits - 1;
                word * 64 + bit
            })
        })
    })
}

/// How many indeterminate operations of each class a configuration has used.
pub(crate) trait UsedOpCounts: Clone + Eq + Hash {
    /// A zero count for each of `classes` classes.
    fn zero(classes: usize) -> Self;
    /// The number of used operations of a class.
    fn count(&self, class: usize) -> u32;
    /// Increments the count of a class.
    fn increment(&mut self, class: usize);
    fn reset(&mut self, class: usize);
    /// The sum over all classes.
    fn total(&self) -> u64;
    /// Whether `other` used at least as many operations of each class.
    fn is_at_most(&self, other: &Self) -> bool;
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl<const K: usize> UsedOpCounts for [u16; K] {
    fn zero(_: usize) -> Self {
        [0; K]
    }

    fn count(&self, class: usize) -> u32 {
        u32::from(self[class])
    }

    fn increment(&mut self, class: usize) {
        self[class] += 1;
    }

    fn reset(&mut self, class: usize) {
        self[class] = 0;
    }

    fn total(&self) -> u64 {
        self.iter().map(|&count| u64::from(count)).sum()
    }

    fn is_at_most(&self, other: &Self) -> bool {
        self.iter().zip(other).all(|(a, b)| a <= b)
    }
}

/// A counter that always stays zero, so that an indeterminate operation can be used any number of
/// times.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Uncounted;

impl UsedOpCounts for Uncounted {
    fn zero(_: usize) -> Self {
        Uncounted
    }

    fn count(&self, _: usize) -> u32 {
        0
    }

    fn increment(&mut self, _: usize) {}

    fn reset(&mut self, _: usize) {}

    fn total(&self) -> u64 {
        0
    }

    fn is_at_most(&self, _: &Self) -> bool {
        true
    }
}

impl UsedOpCounts for Box<[u32]> {
    fn zero(classes: usize) -> Self {
        vec![0; classes].into()
    }

    fn count(&self, class: usize) -> u32 {
        self[class]
    }

    fn increment(&mut self, class: usize) {
        self[class] += 1;
    }

    fn reset(&mut self, class: usize) {
        self[class] = 0;
    }

    fn total(&self) -> u64 {
        self.iter().map(|&count| u64::from(count)).sum()
    }

    fn is_at_most(&self, other: &Self) -> bool {
        self.iter().zip(other).all(|(a, b)| a <= b)
    }

    fn heap_bytes(&self) -> usize {
        self.len() * size_of::<u32>()
    }
}

/// A possible configuration: the object's state and the operations that have taken effect.
#[derive(Debug, Clone)]
pub(crate) struct Config<U, const W: usize> {
    pub(crate) state: State,
    /// Pending operations that changed the state.
    pub(crate) taken: Mask<W>,
    /// Pending operations that no longer need to take effect: those already linearized, and writes
    /// that may have been overwritten immediately.
    pub(crate) settled: Mask<W>,
    pub(crate) used: U,
}

impl<U: UsedOpCounts, const W: usize> Config<U, W> {
    fn equals_ignoring_used_counts(&self, other: &Config<U, W>) -> bool {
        self.state == other.state && self.taken == other.taken && self.settled == other.settled
    }

    /// Whether every continuation of `other` is also possible from this configuration.
    fn subsumes(&self, other: &Config<U, W>) -> bool {
        self.state == other.state
            && is_empty_mask(&mask_difference(other.settled, &self.settled))
            && is_empty_mask(&mask_difference(self.taken, &other.taken))
            && self.used.is_at_most(&other.used)
    }

    /// Whether this configuration subsumes `other` or, in a greedy search, is preferred to it.
    fn subsumes_or_is_preferred_to(&self, other: &Config<U, W>, greedy: bool) -> bool {
        self.subsumes(other)
            || (greedy
                && self.equals_ignoring_used_counts(other)
                && self.used.total() <= other.used.total())
    }
}

/// Sets up to this size are searched linearly, without an index.
const UNINDEXED_MAX: usize = 16;

/// Marks the end of a linked list of configurations with the same hash key.
const END: u32 = u32::MAX;

/// A set of configurations that drops subsumed ones. In a large set, only configurations with the
/// same state and settled operations are compared.
pub(crate) struct ConfigSet<U, const W: usize> {
    /// Whether to keep only the configuration with the lowest total `used` count among those that
    /// are otherwise equal.
    greedy: bool,
    configs: Vec<Config<U, W>>,
    /// For each configuration, the next one with the same key.
    next: Vec<u32>,
    first: FxHashMap<(State, Mask<W>), u32>,
    heap_bytes: usize,
}

impl<U: UsedOpCounts, const W: usize> ConfigSet<U, W> {
    pub(crate) fn new(greedy: bool) -> ConfigSet<U, W> {
        ConfigSet {
            greedy,
            configs: Vec::new(),
            next: Vec::new(),
            first: FxHashMap::default(),
            heap_bytes: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.configs.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.configs.clear();
        self.next.clear();
        self.heap_bytes = 0;
        if !self.first.is_empty() {
            self.first.clear();
        }
    }

    /// Adds a configuration. Returns `false` if an existing one supersedes it.
    pub(crate) fn add(&mut self, config: Config<U, W>) -> bool {
        if self.configs.len() <= UNINDEXED_MAX {
            let greedy = self.greedy;
            let mut known = self.configs.iter();
            if known.any(|known| known.subsumes_or_is_preferred_to(&config, greedy)) {
                return false;
            }
            self.configs.retain(|known| {
                !(config.subsumes(known) || greedy && config.equals_ignoring_used_counts(known))
            });
            self.heap_bytes += config.used.heap_bytes();
            self.configs.push(config);
            if self.configs.len() > UNINDEXED_MAX {
                self.build_index();
            }
            return true;
        }
        self.add_using_index(config)
    }

    fn build_index(&mut self) {
        self.next.clear();
        for (index, config) in self.configs.iter().enumerate() {
            let index = index_to_u32(index);
            let first = self.first.insert((config.state, config.settled), index);
            self.next.push(first.unwrap_or(END));
        }
    }

    fn add_using_index(&mut self, config: Config<U, W>) -> bool {
        let index = index_to_u32(self.configs.len());
        let first = self.first.entry((config.state, config.settled));
        let first = first.or_insert(END);
        let mut at = *first;
        while at != END {
            let known = &mut self.configs[at as usize];
            if known.subsumes_or_is_preferred_to(&config, self.greedy) {
                return false;
            }
            if config.subsumes(known) || (self.greedy && config.equals_ignoring_used_counts(known))
            {
                *known = config;
                return true;
            }
            at = self.next[at as usize];
        }
        self.next.push(std::mem::replace(first, index));
        self.heap_bytes += config.used.heap_bytes();
        self.configs.push(config);
        true
    }

    /// Approximate memory use in bytes.
    pub(crate) fn heap_bytes(&self) -> u64 {
        let each = size_of::<Config<U, W>>() + size_of::<u32>();
        let keys = self.first.capacity() * (size_of::<(State, Mask<W>)>() + 5);
        (self.configs.capacity() * each + keys + self.heap_bytes) as u64
    }

    /// Moves all configurations to the end of `list`.
    pub(crate) fn drain_into(&mut self, list: &mut Vec<Config<U, W>>) {
        list.append(&mut self.configs);
        self.clear();
    }
}

fn index_to_u32(index: usize) -> u32 {
    u32::try_from(index).expect("fewer than 2^32 configurations fit in memory")
}
