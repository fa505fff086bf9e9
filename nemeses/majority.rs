//! Computes whether a working majority exists and how many servers are affected.
//!
//! Both use one connectivity graph: which servers are up, which directed links carry packets, and
//! which pairs have too much latency or packet loss. Clients and other nodes are not part of it.

/// The servers and the links between them, by index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Connectivity {
    up: Vec<bool>,
    /// `reaches[a][b]` is whether packets from `a` reach `b`.
    reaches: Vec<Vec<bool>>,
    /// `slow[a][b]` is whether the links between `a` and `b` are too slow for an election.
    slow: Vec<Vec<bool>>,
}

impl Connectivity {
    pub(crate) fn fully_connected(servers: usize) -> Connectivity {
        Connectivity {
            up: vec![true; servers],
            reaches: vec![vec![true; servers]; servers],
            slow: vec![vec![false; servers]; servers],
        }
    }

    /// Marks a server as paused or killed.
    pub(crate) fn mark_server_down(&mut self, server: usize) {
        self.up[server] = false;
    }

    pub(crate) fn mark_link_blocked(&mut self, from: usize, to: usize) {
        self.reaches[from][to] = false;
    }

    /// Marks the links between two servers as too slow for an election.
    pub(crate) fn mark_link_slow(&mut self, a: usize, b: usize) {
        (self.slow[a][b], self.slow[b][a]) = (true, true);
    }

    fn are_connected(&self, a: usize, b: usize) -> bool {
        a == b || (self.reaches[a][b] && self.reaches[b][a])
    }

    fn servers_up(&self) -> Vec<usize> {
        (0..self.up.len())
            .filter(|&server| self.up[server])
            .collect()
    }

    /// Whether some server, a possible leader, has fast two-way links to a majority of live
    /// servers. It is false if any server reaches a majority only over slow links: that server
    /// could stay leader without making progress, and no follower would depose it.
    pub(crate) fn has_majority(&self) -> bool {
        let up = self.servers_up();
        let has = |leader: usize, joined: &dyn Fn(usize) -> bool| {
            let joined = |&&other: &&usize| self.are_connected(leader, other) && joined(other);
            up.iter().filter(joined).count() > self.up.len() / 2
        };
        let leads = |&leader: &usize| has(leader, &|other| !self.slow[leader][other]);
        let reaches_majority = |&leader: &usize| has(leader, &|_| true);
        up.iter().any(leads)
            && up
                .iter()
                .all(|server| leads(server) || !reaches_majority(server))
    }

    /// The fewest servers to exclude so that the rest are up and fully connected. A quorum budget
    /// limits this number.
    pub(crate) fn count_affected_servers(&self) -> usize {
        self.up.len() - self.largest_clique_size(&self.servers_up(), 0)
    }

    /// The size of the largest fully connected subset of `candidates`, or `known` if that is
    /// larger. Uses branch and bound, which is fast because clusters are small and uncut servers
    /// need no branch.
    fn largest_clique_size(&self, candidates: &[usize], known: usize) -> usize {
        if candidates.len() <= known {
            return known;
        }
        let worst = candidates
            .iter()
            .copied()
            .max_by_key(|&a| self.count_unreachable(a, candidates));
        let Some(worst) = worst.filter(|&a| self.count_unreachable(a, candidates) > 0) else {
            return candidates.len();
        };
        let without: Vec<usize> = candidates.iter().copied().filter(|&a| a != worst).collect();
        let known = self.largest_clique_size(&without, known);
        let neighbours: Vec<usize> = without
            .into_iter()
            .filter(|&other| self.are_connected(worst, other))
            .collect();
        known.max(1 + self.largest_clique_size(&neighbours, known.saturating_sub(1)))
    }

    fn count_unreachable(&self, a: usize, candidates: &[usize]) -> usize {
        candidates
            .iter()
            .filter(|&&b| !self.are_connected(a, b))
            .count()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Computes `has_majority` and `count_affected_servers` by trying every subset of servers.
    fn brute_force_majority_and_affected_count(graph: &Connectivity) -> (bool, usize) {
        let n = graph.up.len();
        let in_time = |a: usize, b: usize| graph.are_connected(a, b) && !graph.slow[a][b];
        let (mut leaders, mut reaching, mut clean) = (BTreeSet::new(), BTreeSet::new(), 0);
        for set in 0_u32..1 << n {
            let set: Vec<usize> = (0..n).filter(|at| set >> at & 1 == 1).collect();
            if set.iter().any(|&server| !graph.up[server]) {
                continue;
            }
            let star =
                |&leader: &usize| set.iter().all(|&other| graph.are_connected(leader, other));
            if set.len() > n / 2 {
                let leads = |&&leader: &&usize| set.iter().all(|&other| in_time(leader, other));
                leaders.extend(set.iter().filter(leads).copied());
                reaching.extend(set.iter().copied().filter(star));
            }
            if set.iter().all(star) {
                clean = clean.max(set.len());
            }
        }
        (!leaders.is_empty() && reaching == leaders, n - clean)
    }

    fn connectivity_graphs() -> impl Strategy<Value = Connectivity> {
        (1_usize..=7).prop_flat_map(|n| {
            let up = proptest::collection::vec(prop::bool::weighted(0.8), n);
            let row = proptest::collection::vec(prop::bool::weighted(0.8), n);
            let slow = proptest::collection::vec((0..n, 0..n), 0..4);
            (up, proptest::collection::vec(row, n), slow).prop_map(move |(up, reaches, slow)| {
                let mut graph = Connectivity::fully_connected(n);
                (graph.up, graph.reaches) = (up, reaches);
                for (a, b) in slow.into_iter().filter(|(a, b)| a != b) {
                    graph.mark_link_slow(a, b);
                }
                graph
            })
        })
    }

    proptest! {
        #[test]
        fn majority_and_affected_count_agree_with_brute_force(graph in connectivity_graphs()) {
            let counted = (graph.has_majority(), graph.count_affected_servers());
            prop_assert_eq!(counted, brute_force_majority_and_affected_count(&graph));
        }
    }

    #[test]
    fn a_partial_partition_keeps_a_majority_but_affects_one_server() {
        // n1 and n3 cannot reach each other, both reach n2: n2 may lead all three.
        let mut graph = Connectivity::fully_connected(3);
        graph.mark_link_blocked(0, 2);
        assert!(graph.has_majority());
        assert_eq!(graph.count_affected_servers(), 1);
        graph.mark_server_down(1);
        assert!(!graph.has_majority());
        assert_eq!(graph.count_affected_servers(), 2);
    }

    #[test]
    fn a_possible_leader_with_only_slow_links_leaves_no_majority() {
        let mut graph = Connectivity::fully_connected(3);
        graph.mark_link_slow(0, 1);
        assert!(graph.has_majority(), "every server has a fast link");
        graph.mark_link_slow(0, 2);
        assert!(
            !graph.has_majority(),
            "n2 and n3 still receive heartbeats from n1"
        );
        graph.mark_link_blocked(0, 1);
        assert!(
            !graph.has_majority(),
            "n3 still follows n1, and does not vote"
        );
        graph.mark_link_blocked(0, 2);
        assert!(graph.has_majority());
    }
}
