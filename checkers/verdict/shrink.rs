//! Minimizes a failing input by delta debugging (Zeller and Hildebrandt, 2002).

/// Removes chunks of `items` for as long as the list still fails. `fails` returns the failing list,
/// possibly with dependencies of the remaining items restored, or `None` if the list passes or time
/// has run out.
///
/// `items` itself must fail. The result also fails, and is 1-minimal unless `tests_max` was
/// reached.
pub fn ddmin<T: Copy>(
    mut items: Vec<T>,
    tests_max: usize,
    mut fails: impl FnMut(&[T]) -> Option<Vec<T>>,
) -> Vec<T> {
    let mut chunks = 2;
    let mut tests = 0;
    'again: while items.len() >= 2 {
        let size = items.len().div_ceil(chunks);
        for start in (0..items.len()).step_by(size) {
            if tests >= tests_max {
                return items;
            }
            tests += 1;
            let end = (start + size).min(items.len());
            let rest: Vec<T> = [&items[..start], &items[end..]].concat();
            if let Some(smaller) = fails(&rest).filter(|smaller| smaller.len() < items.len()) {
                items = smaller;
                chunks = (chunks - 1).max(2);
                continue 'again;
            }
        }
        if size == 1 {
            return items;
        }
        chunks = (chunks * 2).min(items.len());
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ddmin_keeps_only_the_items_needed_to_fail(needed in prop::collection::btree_set(0u32..200, 1..6)) {
            let needs = needed.clone();
            let small = ddmin((0..200).collect(), usize::MAX, |items| {
                needs.iter().all(|item| items.contains(item)).then(|| items.to_vec())
            });
            prop_assert_eq!(small, needed.into_iter().collect::<Vec<_>>());
        }
    }

    #[test]
    fn ddmin_stops_at_the_test_limit() {
        let mut tests = 0;
        let left = ddmin((0..100).collect::<Vec<_>>(), 7, |items| {
            tests += 1;
            items.contains(&50).then(|| items.to_vec())
        });
        assert_eq!(tests, 7);
        assert!(left.contains(&50));
    }
}
