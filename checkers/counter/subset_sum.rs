//! Decides bounded subset sum: whether some of the given amounts add up to a target.

use crate::{Budget, Exhausted};

/// Whether some of the positive `amounts` add up to `target`. Each amount is paired with how often
/// it may be used.
///
/// The reachable sums are kept as ranges. Small amounts soon merge into a single range; only many
/// large, distinct amounts take exponential time.
///
/// # Errors
/// If the budget is exhausted.
pub(crate) fn has_subset_sum(
    amounts: &mut [(u128, u64)],
    target: u128,
    budget: &Budget,
) -> Result<bool, Exhausted> {
    amounts.sort_unstable();
    let mut ranges = vec![(0, 0)];
    for &(amount, mut left) in amounts.iter().take_while(|entry| entry.0 <= target) {
        // Batches of 1, 2, 4, ... and the remainder combine to every count.
        let mut batch = 1;
        while left > 0 {
            budget.spend(ranges.len() as u64)?;
            budget.hold(4 * size_of_val(&ranges[..]) as u64)?;
            let shift = amount * u128::from(batch);
            for at in 0..ranges.partition_point(|range| range.0 + shift <= target) {
                let (low, high) = ranges[at];
                if high + shift >= target {
                    return Ok(true);
                }
                ranges.push((low + shift, high + shift));
            }
            ranges.sort();
            ranges.dedup_by(|next, last| {
                let touches = next.0 <= last.1 + 1;
                if touches {
                    last.1 = last.1.max(next.1);
                }
                touches
            });
            left -= batch;
            batch = left.min(2 * batch);
        }
    }
    Ok(target == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn agrees_with_enumeration(mut amounts in prop::collection::vec((1u128..20, 0u64..7), 0..4)) {
            let mut sums = vec![0];
            for &(amount, count) in &amounts {
                let extend = |sum| (0..=count).map(move |times| sum + amount * u128::from(times));
                sums = sums.into_iter().flat_map(extend).collect();
            }
            for target in 0..120 {
                let found = has_subset_sum(&mut amounts, target, &Budget::unlimited());
                prop_assert_eq!(found.ok(), Some(sums.contains(&target)));
            }
        }
    }
}
