//! Finds overlaps between time intervals of different owners.

use rustc_hash::FxHashMap;

/// A half-open time interval, in nanoseconds, that belongs to `owner`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval {
    pub start: u64,
    pub end: u64,
    pub owner: u32,
    /// A caller-defined identifier.
    pub tag: usize,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Overlap {
    /// Time during which at least two owners had an interval, nanoseconds.
    pub ns: u64,
    /// The number of maximal periods of overlap.
    pub episodes: u64,
    /// The start and end of the longest period of overlap.
    pub longest: (u64, u64),
}

impl Overlap {
    /// Adds the overlap measured on another key.
    pub fn merge(&mut self, other: Overlap) {
        self.ns += other.ns;
        self.episodes += other.episodes;
        if other.longest.1 - other.longest.0 > self.longest.1 - self.longest.0 {
            self.longest = other.longest;
        }
    }
}

/// Measures the overlap by one sweep over the sorted ends: O(n log n).
pub fn measure_overlap(intervals: &[Interval]) -> Overlap {
    let mut ends: Vec<(u64, bool, u32)> = Vec::with_capacity(intervals.len() * 2);
    for interval in intervals
        .iter()
        .filter(|interval| interval.start < interval.end)
    {
        ends.push((interval.start, true, interval.owner));
        ends.push((interval.end, false, interval.owner));
    }
    // At equal times, ends sort before starts, so touching intervals do not overlap.
    ends.sort_unstable();
    let mut open: FxHashMap<u32, u32> = FxHashMap::default();
    let mut found = Overlap::default();
    let mut since = 0;
    for (time, begins, owner) in ends {
        let before = open.len();
        if begins {
            *open.entry(owner).or_insert(0) += 1;
        } else if let Some(count) = open.get_mut(&owner) {
            *count -= 1;
            if *count == 0 {
                open.remove(&owner);
            }
        }
        if before < 2 && open.len() >= 2 {
            since = time;
            found.episodes += 1;
        } else if before >= 2 && open.len() < 2 {
            found.ns += time - since;
            if time - since > found.longest.1 - found.longest.0 {
                found.longest = (since, time);
            }
        }
    }
    found
}

/// Pairs `(earlier, later)` of overlapping intervals with different owners: for each `later`, the
/// `earlier` that ends last. `intervals` must be sorted by start.
pub fn overlapping_pairs(intervals: &[Interval]) -> impl Iterator<Item = (Interval, Interval)> {
    let mut furthest = LatestIntervals::default();
    let lasting = intervals
        .iter()
        .filter(|interval| interval.start < interval.end);
    lasting.filter_map(move |&interval| {
        let other = furthest.latest_not_owned_by(interval.owner);
        furthest.record_interval(interval);
        Some((other.filter(|other| other.end > interval.start)?, interval))
    })
}

/// The latest-ending interval, and the latest-ending one with a different owner.
#[derive(Debug, Default, Clone, Copy)]
pub struct LatestIntervals {
    first: Option<Interval>,
    second: Option<Interval>,
}

impl LatestIntervals {
    pub fn record_interval(&mut self, interval: Interval) {
        match self.first {
            Some(first) if interval.end <= first.end => {
                let further = self.second.is_none_or(|second| interval.end > second.end);
                if interval.owner != first.owner && further {
                    self.second = Some(interval);
                }
            }
            Some(first) if interval.owner != first.owner => {
                self.second = Some(first);
                self.first = Some(interval);
            }
            _ => self.first = Some(interval),
        }
    }

    /// The latest-ending interval that does not belong to `owner`.
    pub fn latest_not_owned_by(&self, owner: u32) -> Option<Interval> {
        self.first
            .filter(|first| first.owner != owner)
            .or(self.second)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn intervals() -> impl Strategy<Value = Vec<Interval>> {
        prop::collection::vec((0u64..20, 0u64..8, 0u32..3), 0..12).prop_map(|raw| {
            let mut all: Vec<Interval> = raw
                .into_iter()
                .enumerate()
                .map(|(tag, (start, length, owner))| Interval {
                    start,
                    end: start + length,
                    owner,
                    tag,
                })
                .collect();
            all.sort_unstable();
            all
        })
    }

    proptest! {
        #[test]
        fn overlap_agrees_with_counting_instants(all in intervals()) {
            let busy: Vec<bool> = (0..40u64).map(|instant| {
                let mut owners: Vec<u32> = all.iter()
                    .filter(|interval| interval.start <= instant && instant < interval.end)
                    .map(|interval| interval.owner).collect();
                owners.sort_unstable();
                owners.dedup();
                owners.len() > 1
            }).collect();
            let ns = busy.iter().filter(|&&busy| busy).count() as u64;
            // An episode may end and another begin at one instant, which counting cannot see.
            let episodes = busy.windows(2).filter(|pair| !pair[0] && pair[1]).count() as u64
                + u64::from(busy[0]);
            let found = measure_overlap(&all);
            prop_assert_eq!(found.ns, ns);
            prop_assert!(found.episodes >= episodes);
            prop_assert_eq!(overlapping_pairs(&all).next().is_some(), ns > 0);
        }

        #[test]
        fn the_latest_end_among_other_owners_is_found(all in intervals(), owner in 0u32..3) {
            let mut furthest = LatestIntervals::default();
            for &interval in &all {
                furthest.record_interval(interval);
            }
            let best = all.iter().filter(|interval| interval.owner != owner)
                .map(|interval| interval.end).max();
            prop_assert_eq!(furthest.latest_not_owned_by(owner).map(|interval| interval.end), best);
        }
    }
}
