//! The direct serialization graph of a history (Adya 1999), with real-time order.
//!
//! Explicit real-time edges would be quadratic. Transactions are numbered in invocation order, so
//! the real-time successors of each form a suffix, stored as one index.
//! [`Dsg::unsortable_vertices`] works on these indices. If a graph is needed, each distinct suffix
//! becomes a vertex linked to the next:
//!
//! ```text
//! a --realtime--> [from 4 on] --pass--> [from 7 on] --pass--> ...
//!                   |  |  |               |
//!                   4  5  6               7 ...
//! ```

use history::NONE;
use verdict::{Budget, Exhausted};

use super::graph::{Dep, Edge, Edges, Graph};
use super::id::to_id;

pub(crate) struct Dsg {
    /// The dependency edges. The first vertices are transactions; the others represent sets of
    /// them.
    pub(crate) graph: Graph,
    /// For each transaction, its first real-time successor; see
    /// [`super::input::Transactions::realtime_successors`].
    pub(crate) after: Vec<u32>,
}

/// The number of vertices processed between budget checks.
const SPEND_EVERY: usize = 1 << 14;

impl Dsg {
    pub(crate) fn txn_count(&self) -> usize {
        self.after.len()
    }

    /// Repeatedly removes vertices without predecessors, including real-time ones (Kahn 1962).
    /// Returns the rest: the vertices on or reachable from a cycle. Empty if the graph is acyclic.
    pub(crate) fn unsortable_vertices(&self, budget: &Budget) -> Result<Vec<u32>, Exhausted> {
        let mut kahn = KahnSort::new(self);
        kahn.release_realtime_successors(0, true);
        for set in self.txn_count()..self.graph.len() {
            kahn.enqueue_if_ready(set);
        }
        let mut removed = 0;
        while let Some(vertex) = kahn.ready.pop() {
            kahn.remove_vertex(vertex);
            removed += 1;
            if removed % SPEND_EVERY == 0 {
                budget.spend(SPEND_EVERY as u64)?;
            }
        }
        if removed == self.graph.len() {
            return Ok(Vec::new());
        }
        let vertices = kahn.in_degree.iter().enumerate();
        let left = vertices.filter(|&(_, &in_degree)| in_degree != NONE);
        Ok(left.map(|(vertex, _)| to_id(vertex)).collect())
    }

    /// The subgraph induced by the sorted `members`. Auxiliary vertices represent each
    /// transaction's real-time successors and session successors.
    pub(crate) fn subgraph(&self, members: Vec<u32>) -> Subgraph {
        let mut local = vec![NONE; self.graph.len()];
        for (at, &member) in members.iter().enumerate() {
            local[member as usize] = to_id(at);
        }
        let txn_count = members.partition_point(|&member| (member as usize) < self.txn_count());
        // The start of each non-empty real-time suffix among the members.
        let suffix_of = |txn: usize| {
            let from = self.after[members[txn] as usize];
            members[..txn_count].partition_point(|&member| member < from)
        };
        let mut suffixes: Vec<usize> = (0..txn_count)
            .map(suffix_of)
            .filter(|&at| at < txn_count)
            .collect();
        suffixes.sort_unstable();
        suffixes.dedup();
        // One session suffix for each member that has a session predecessor.
        let is_session = |edge: &&Edge| edge.dep() == Dep::Session;
        let next = |member: u32| self.graph.outgoing(member).iter().find(is_session);
        let first_rest = members.len() + suffixes.len();
        let mut rests = vec![NONE; members.len()];
        let mut rest_count = 0;
        for edge in members.iter().filter_map(|&member| next(member)) {
            let later = local[edge.target() as usize];
            if later != NONE {
                rests[later as usize] = to_id(first_rest + rest_count);
                rest_count += 1;
            }
        }
        let graph = Graph::build(first_rest + rest_count, |edges| {
            for (at, &member) in (0..).zip(&members) {
                for edge in self.graph.outgoing(member) {
                    let to = local[edge.target() as usize];
                    if to == NONE {
                        continue;
                    }
                    if edge.dep() != Dep::Session {
                        edges.add(at, to, edge.dep());
                        continue;
                    }
                    let rest = rests[to as usize];
                    edges.add(at, rest, Dep::Session);
                    edges.add(rest, to, Dep::Pass);
                    if rests[at as usize] != NONE {
                        edges.add(rests[at as usize], rest, Dep::Pass);
                    }
                }
            }
            for txn in 0..txn_count {
                if let Ok(index) = suffixes.binary_search(&suffix_of(txn)) {
                    edges.add(to_id(txn), to_id(members.len() + index), Dep::Realtime);
                }
            }
            add_realtime_suffix_edges(edges, &suffixes, members.len(), txn_count);
        });
        Subgraph {
            members,
            graph: graph.without_parallel_edges(),
        }
    }
}

/// Chains the vertices that represent suffixes of the transaction list, and links each to the
/// transactions before the next suffix.
fn add_realtime_suffix_edges(
    edges: &mut Edges,
    suffixes: &[usize],
    first: usize,
    txn_count: usize,
) {
    for (index, &begin) in suffixes.iter().enumerate() {
        let from = to_id(first + index);
        let end = suffixes.get(index + 1).copied().unwrap_or(txn_count);
        if index + 1 < suffixes.len() {
            edges.add(from, from + 1, Dep::Pass);
        }
        for txn in begin..end {
            edges.add(from, to_id(txn), Dep::Pass);
        }
    }
}

pub(crate) struct Subgraph {
    /// The original id of each vertex. Vertices beyond this list represent sets of real-time or
    /// session successors.
    pub(crate) members: Vec<u32>,
    pub(crate) graph: Graph,
}

struct KahnSort<'d> {
    dsg: &'d Dsg,
    /// The in-degree of each vertex, counting only remaining vertices; [`NONE`] once it is removed.
    in_degree: Vec<u32>,
    /// For each transaction, the number of remaining transactions whose first real-time successor
    /// it is.
    blockers: Vec<u32>,
    /// Transactions from this index on still have a real-time predecessor.
    limit: usize,
    ready: Vec<u32>,
}

impl<'d> KahnSort<'d> {
    fn new(dsg: &'d Dsg) -> KahnSort<'d> {
        let mut in_degree = vec![0; dsg.graph.len()];
        for edge in dsg.graph.all_edges() {
            in_degree[edge.target() as usize] += 1;
        }
        let mut blockers = vec![0; dsg.txn_count() + 1];
        for &from in &dsg.after {
            blockers[from as usize] += 1;
        }
        KahnSort {
            dsg,
            in_degree,
            blockers,
            limit: 0,
            ready: Vec::new(),
        }
    }

    fn enqueue_if_ready(&mut self, vertex: usize) {
        if self.in_degree[vertex] == 0 {
            self.ready.push(to_id(vertex));
        }
    }

    /// Records that a real-time predecessor of the transactions from `at` on was removed (unless
    /// `is_start`), and enqueues the transactions that have none left.
    fn release_realtime_successors(&mut self, at: usize, is_start: bool) {
        if !is_start {
            self.blockers[at] -= 1;
        }
        if at != self.limit {
            return;
        }
        while self.limit < self.dsg.txn_count() && self.blockers[self.limit] == 0 {
            self.enqueue_if_ready(self.limit);
            self.limit += 1;
        }
    }

    fn remove_vertex(&mut self, vertex: u32) {
        self.in_degree[vertex as usize] = NONE;
        for edge in self.dsg.graph.outgoing(vertex) {
            let target = edge.target() as usize;
            self.in_degree[target] -= 1;
            if target < self.limit || target >= self.dsg.txn_count() {
                self.enqueue_if_ready(target);
            }
        }
        if (vertex as usize) < self.dsg.txn_count() {
            self.release_realtime_successors(self.dsg.after[vertex as usize] as usize, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cycles::ALL;
    use proptest::prelude::*;

    fn build_dsg(after: Vec<u32>, sets: usize, edges: &[(u32, u32)]) -> Dsg {
        let graph = Graph::build(after.len() + sets, |graph| {
            for &(from, to) in edges {
                graph.add(from, to, Dep::Ww);
            }
        });
        Dsg { graph, after }
    }

    /// Whether each vertex lies on a cycle, by transitive closure of edges and real-time order.
    fn vertices_on_cycles(after: &[u32], vertices: usize, edges: &[(u32, u32)]) -> Vec<bool> {
        let mut reach = vec![vec![false; vertices]; vertices];
        for &(from, to) in edges {
            reach[from as usize][to as usize] |= from != to;
        }
        for (from, &first) in after.iter().enumerate() {
            reach[from][first as usize..after.len()].fill(true);
        }
        for by in 0..vertices {
            for from in 0..vertices {
                for to in 0..vertices {
                    reach[from][to] |= reach[from][by] && reach[by][to];
                }
            }
        }
        (0..vertices).map(|vertex| reach[vertex][vertex]).collect()
    }

    proptest! {
        #[test]
        fn unsortable_vertices_contain_every_cycle(
            lengths in prop::collection::vec(1u32..5, 7),
            edges in prop::collection::vec((0u32..9, 0u32..9), 0..9),
        ) {
            let after: Vec<u32> = (0..7).zip(&lengths).map(|(at, length)| (at + length).min(7)).collect();
            let expected = vertices_on_cycles(&after, 9, &edges);
            let graph = build_dsg(after, 2, &edges);
            let left = graph.unsortable_vertices(&Budget::unlimited()).unwrap();
            for (vertex, &is_cyclic) in expected.iter().enumerate() {
                prop_assert!(!is_cyclic || left.contains(&(vertex as u32)));
            }
            prop_assert_eq!(left.is_empty(), !expected.contains(&true));
            let subgraph = graph.subgraph(left);
            let mut found = [false; 9];
            for members in subgraph.graph.strong_components(ALL).nontrivial_components() {
                for member in members {
                    if let Some(&vertex) = subgraph.members.get(member as usize) {
                        found[vertex as usize] = true;
                    }
                }
            }
            prop_assert_eq!(&found[..], &expected);
        }
    }

    #[test]
    fn exhausted_budget_stops_the_topological_sort() {
        let after = (1..=100_000).collect();
        let graph = build_dsg(after, 0, &[]);
        assert!(graph.unsortable_vertices(&Budget::new(10, 1)).is_err());
        assert_eq!(
            graph.unsortable_vertices(&Budget::unlimited()),
            Ok(Vec::new())
        );
    }
}
