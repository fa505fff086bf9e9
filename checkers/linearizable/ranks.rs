//! Linear-time sorting by event index, whose range is close to the number of operations.

use crate::model::{NEVER, Timed};

/// The maximum number of table slots per item; sparser input uses a comparison sort.
const SLOTS_PER_ITEM: usize = 8;

/// An index as `u32`, saturating below [`NEVER`].
pub(crate) fn to_u32(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(NEVER - 1)
}

/// Sorts pairs by their first elements, which must be distinct. No second element may be [`NEVER`].
pub(crate) fn sort_pairs_by_rank(pairs: &mut [(u32, u32)]) {
    let ranks = pairs.iter().map(|&(rank, _)| rank);
    let Some((least, most)) = ranks.clone().min().zip(ranks.max()) else {
        return;
    };
    let slots = (most - least) as usize + 1;
    if slots / SLOTS_PER_ITEM > pairs.len() {
        pairs.sort_unstable();
        return;
    }
    let mut table = vec![NEVER; slots];
    for &(rank, item) in &*pairs {
        table[(rank - least) as usize] = item;
    }
    let found = (least..).zip(table).filter(|&(_, item)| item != NEVER);
    for (pair, found) in pairs.iter_mut().zip(found) {
        *pair = found;
    }
}

/// Sorts indices by a key, breaking ties by index. It is not generic, so it is compiled once.
pub(crate) fn sort_indices_by_key(indices: &mut [usize], key: &dyn Fn(usize) -> usize) {
    let mut pairs: Vec<(usize, usize)> = indices.iter().map(|&index| (key(index), index)).collect();
    pairs.sort_unstable();
    for (index, (_, sorted)) in indices.iter_mut().zip(pairs) {
        *index = sorted;
    }
}

/// The completion and index of each completed operation, in completion order.
pub(crate) fn completion_order<O>(ops: &[Timed<O>]) -> Vec<(u32, u32)> {
    let completed = (0u32..).zip(ops).filter(|(_, timed)| timed.ret != NEVER);
    let mut returns: Vec<(u32, u32)> = completed.map(|(index, timed)| (timed.ret, index)).collect();
    sort_pairs_by_rank(&mut returns);
    returns
}

/// Sorts small numbers and removes duplicates.
pub(crate) fn sort_and_dedup(numbers: &mut Vec<u32>) {
    let Some(&most) = numbers.iter().max() else {
        return;
    };
    let words = most as usize / 64 + 1;
    if words > numbers.len() {
        numbers.sort_unstable();
        numbers.dedup();
        return;
    }
    let mut there = vec![0u64; words];
    for &number in &*numbers {
        there[number as usize / 64] |= 1 << (number % 64);
    }
    numbers.clear();
    for (at, mut word) in (0u32..).zip(there) {
        while word != 0 {
            numbers.push(at * 64 + word.trailing_zeros());
            word &= word - 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn sort_pairs_by_rank_matches_std_sort(
            ranks in prop::collection::hash_set(0u32..400, 0..60),
            scale in prop::sample::select(vec![1, 3, 10_000]),
        ) {
            let mut pairs: Vec<(u32, u32)> =
                ranks.into_iter().zip(0..).map(|(rank, item)| (rank * scale, item)).collect();
            let mut expected = pairs.clone();
            expected.sort_unstable();
            sort_pairs_by_rank(&mut pairs);
            prop_assert_eq!(pairs, expected);
        }

        #[test]
        fn sort_and_dedup_matches_a_btree_set(
            mut numbers in prop::collection::vec(0u32..90, 0..60),
            scale in prop::sample::select(vec![1, 50, 1_000_000]),
        ) {
            numbers.iter_mut().for_each(|number| *number *= scale);
            let expected: Vec<u32> =
                std::collections::BTreeSet::from_iter(numbers.clone()).into_iter().collect();
            sort_and_dedup(&mut numbers);
            prop_assert_eq!(numbers, expected);
        }
    }
}
