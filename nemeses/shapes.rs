//! The shapes of a partition: which directed links a named shape cuts, as pure functions.
//!
//! Servers are indexes, passed in the order in which the shape uses them. `resolve.rs` decides
//! which comes first: the leader or a random server.

use std::collections::BTreeSet;

/// Directed links from one server to another.
pub(crate) type Links = BTreeSet<(usize, usize)>;

/// The links that a shape cuts, and the two sides of the partition if it has sides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) links: Links,
    /// The servers on each side of the partition, the smaller side first.
    pub(crate) sides: Option<[Vec<usize>; 2]>,
}

/// Partitions the first half of the servers, rounded down, from the rest.
pub(crate) fn split_in_halves(order: &[usize]) -> Partition {
    partition_at_index(order, order.len() / 2)
}

/// Partitions the largest minority, taken from the front of `order`, from the rest.
pub(crate) fn split_off_minority(order: &[usize]) -> Partition {
    partition_at_index(order, order.len().saturating_sub(1) / 2)
}

/// Partitions the first server from all others.
pub(crate) fn isolate_first_server(order: &[usize]) -> Partition {
    partition_at_index(order, 1)
}

fn partition_at_index(order: &[usize], at: usize) -> Partition {
    let (first, rest) = order.split_at(at.min(order.len()));
    partition_between(first, rest)
}

pub(crate) fn partition_between(a: &[usize], b: &[usize]) -> Partition {
    let mut links = Links::new();
    for &x in a {
        for &y in b.iter().filter(|&&y| y != x) {
            links.extend([(x, y), (y, x)]);
        }
    }
    let mut sides = [a.to_vec(), b.to_vec()];
    sides.sort_by_key(Vec::len);
    Partition {
        links,
        sides: Some(sides),
    }
}

/// Partitions the servers into two halves, except the first server, which reaches both.
pub(crate) fn split_with_bridge(order: &[usize]) -> Partition {
    let rest = order.get(1..).unwrap_or_default();
    let (a, b) = rest.split_at(rest.len() / 2);
    Partition {
        links: partition_between(a, b).links,
        sides: None,
    }
}

/// Cuts all links but those of the first server.
pub(crate) fn keep_only_links_of_first_server(order: &[usize]) -> Partition {
    let rest = order.get(1..).unwrap_or_default();
    Partition {
        links: partition_between(rest, rest).links,
        sides: None,
    }
}

/// Cuts both directions between the first two servers.
pub(crate) fn disconnect_first_two_servers(order: &[usize]) -> Partition {
    let links = match order {
        [a, b, ..] => Links::from([(*a, *b), (*b, *a)]),
        _ => Links::new(),
    };
    Partition { links, sides: None }
}

/// Cuts all links to the first server; the reverse direction works.
pub(crate) fn block_links_to_first_server(order: &[usize]) -> Partition {
    let reversed = block_links_from_first_server(order).links.into_iter();
    let links = reversed.map(|(from, to)| (to, from)).collect();
    Partition { links, sides: None }
}

/// Cuts all links from the first server; the reverse direction works.
pub(crate) fn block_links_from_first_server(order: &[usize]) -> Partition {
    let links = order
        .iter()
        .skip(1)
        .map(|&other| (order[0], other))
        .collect();
    Partition { links, sides: None }
}

/// Cuts links so that every server reaches a majority, itself included, and no two reach the same
/// majority.
///
/// In a ring each server keeps its nearest neighbours on both sides, as many as make a majority.
/// Three servers in a ring would all reach each other, so they form a line:
///
/// ```text
///   1 - 2 - 3        five servers: each reaches       three servers: 1 - 2 - 3,
///   |       |        itself and two neighbours        1 and 3 do not reach each other
///   5 ----- 4
/// ```
pub(crate) fn majority_ring(order: &[usize]) -> Partition {
    let n = order.len();
    if n <= 3 {
        let ends = [order.first(), order.last()].into_iter().flatten();
        return disconnect_first_two_servers(&ends.copied().collect::<Vec<_>>());
    }
    let reach = (n / 2).div_ceil(2);
    let mut links = Links::new();
    for a in 0..n {
        for b in 0..n {
            let distance = a.abs_diff(b).min(n - a.abs_diff(b));
            if distance > reach {
                links.insert((order[a], order[b]));
            }
        }
    }
    Partition { links, sides: None }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reachable_from(partition: &Partition, n: usize, from: usize) -> BTreeSet<usize> {
        (0..n)
            .filter(|&to| !partition.links.contains(&(from, to)))
            .collect()
    }

    fn is_symmetric(partition: &Partition) -> bool {
        partition
            .links
            .iter()
            .all(|&(a, b)| partition.links.contains(&(b, a)))
    }

    fn server_permutations() -> impl Strategy<Value = Vec<usize>> {
        (3_usize..=9).prop_flat_map(|n| Just((0..n).collect::<Vec<_>>()).prop_shuffle())
    }

    fn count_distinct_reachable_sets(partition: &Partition, n: usize) -> usize {
        (0..n)
            .map(|from| reachable_from(partition, n, from))
            .collect::<BTreeSet<_>>()
            .len()
    }

    proptest! {
        #[test]
        fn shapes_block_only_links_between_distinct_known_servers(order in server_permutations()) {
            let n = order.len();
            for partition in [
                split_in_halves(&order), split_off_minority(&order), isolate_first_server(&order),
                split_with_bridge(&order), disconnect_first_two_servers(&order),
                block_links_to_first_server(&order), block_links_from_first_server(&order),
                majority_ring(&order),
            ] {
                prop_assert!(!partition.links.is_empty());
                prop_assert!(partition.links.iter().all(|&(a, b)| a != b && a < n && b < n));
            }
        }

        #[test]
        fn halves_are_two_groups_of_nearly_the_same_size(order in server_permutations()) {
            let (n, partition) = (order.len(), split_in_halves(&order));
            let [small, large] = partition.sides.clone().unwrap();
            prop_assert!(large.len() - small.len() <= 1);
            prop_assert_eq!(small.len() + large.len(), n);
            prop_assert!(is_symmetric(&partition));
            prop_assert_eq!(count_distinct_reachable_sets(&partition, n), 2);
            prop_assert_eq!(partition.links.len(), 2 * small.len() * large.len());
        }

        #[test]
        fn minority_contains_the_first_server_and_leaves_a_majority(order in server_permutations()) {
            let partition = split_off_minority(&order);
            let [small, large] = partition.sides.unwrap();
            prop_assert!(small.contains(&order[0]));
            prop_assert!(large.len() > order.len() / 2);
            prop_assert!(small.len() + 1 > (order.len() - 1) / 2);
        }

        #[test]
        fn isolate_leaves_the_other_servers_connected(order in server_permutations()) {
            let (n, partition) = (order.len(), isolate_first_server(&order));
            prop_assert_eq!(reachable_from(&partition, n, order[0]), BTreeSet::from([order[0]]));
            for &other in &order[1..] {
                prop_assert_eq!(reachable_from(&partition, n, other).len(), n - 1);
            }
        }

        #[test]
        fn only_the_bridge_reaches_both_halves(order in server_permutations()) {
            let (n, partition) = (order.len(), split_with_bridge(&order));
            prop_assert_eq!(reachable_from(&partition, n, order[0]).len(), n);
            for &other in &order[1..] {
                let seen = reachable_from(&partition, n, other).len();
                prop_assert!(seen < n && seen >= 2);
            }
            prop_assert!(is_symmetric(&partition));
        }

        #[test]
        fn majority_ring_gives_each_server_a_distinct_majority(order in server_permutations()) {
            let (n, partition) = (order.len(), majority_ring(&order));
            prop_assert!(is_symmetric(&partition));
            prop_assert_eq!(count_distinct_reachable_sets(&partition, n), n);
            for at in 0..n {
                prop_assert!(reachable_from(&partition, n, at).len() > n / 2);
            }
        }

        #[test]
        fn one_way_shapes_keep_the_reverse_direction(order in server_permutations()) {
            let n = order.len();
            let inbound = block_links_to_first_server(&order);
            let outbound = block_links_from_first_server(&order);
            for Partition { links, .. } in [&inbound, &outbound] {
                prop_assert_eq!(links.len(), n - 1);
                prop_assert!(links.iter().all(|&(a, b)| !links.contains(&(b, a))));
            }
            prop_assert_eq!(reachable_from(&inbound, n, order[0]).len(), n);
            prop_assert_eq!(reachable_from(&outbound, n, order[0]).len(), 1);
        }

        #[test]
        fn only_a_hub_reaches_more_than_one_other_server(order in server_permutations()) {
            let (n, partition) = (order.len(), keep_only_links_of_first_server(&order));
            prop_assert_eq!(reachable_from(&partition, n, order[0]).len(), n);
            for &at in &order[1..] {
                prop_assert_eq!(reachable_from(&partition, n, at), BTreeSet::from([at, order[0]]));
            }
        }

        #[test]
        fn a_partial_partition_disconnects_one_server_pair(order in server_permutations()) {
            let (n, partition) = (order.len(), disconnect_first_two_servers(&order));
            prop_assert_eq!(partition.links.len(), 2);
            prop_assert!(is_symmetric(&partition));
            for at in 0..n {
                let lost = usize::from(at == order[0] || at == order[1]);
                prop_assert_eq!(reachable_from(&partition, n, at).len(), n - lost);
            }
        }
    }

    #[test]
    fn in_a_ring_of_five_each_server_reaches_its_two_neighbours() {
        let partition = majority_ring(&[0, 1, 2, 3, 4]);
        for at in 0..5 {
            let neighbours = BTreeSet::from([(at + 4) % 5, at, (at + 1) % 5]);
            assert_eq!(reachable_from(&partition, 5, at), neighbours);
        }
    }
}
