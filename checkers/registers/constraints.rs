//! A graph of ordering constraints. Finds a short cycle if no order satisfies them all.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use crate::{Budget, Exhausted};

/// The constraint that node `from` precedes node `to`, with a caller-defined reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Before<W> {
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) why: W,
}

/// Ordering constraints between nodes that are numbered from 0.
#[derive(Debug)]
pub(crate) struct Constraints<W> {
    list: Vec<Before<W>>,
    count: u32,
}

/// How many edges the search for a shorter cycle may visit.
const VISITS_MAX: usize = 4_000_000;

impl<W: Copy> Constraints<W> {
    pub(crate) fn new(count: u32) -> Constraints<W> {
        Constraints {
            list: Vec::new(),
            count,
        }
    }

    pub(crate) fn add_edge(&mut self, from: u32, to: u32, why: W) {
        self.list.push(Before { from, to, why });
    }

    /// Adds a node, and returns its number.
    pub(crate) fn add_node(&mut self) -> u32 {
        self.count += 1;
        self.count - 1
    }

    /// All constraints, in insertion order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Before<W>> {
        self.list.iter()
    }

    /// The memory that the constraints and the cycle search need, in bytes.
    pub(crate) fn heap_bytes(&self) -> u64 {
        (self.list.capacity() * size_of::<Before<W>>() + self.list.len() * 4) as u64
            + u64::from(self.count) * 12
    }

    /// Finds a cycle, and shortens it with bounded effort. Returns `None`, in O(n), if the graph is
    /// acyclic.
    ///
    /// # Errors
    /// If the budget is exhausted.
    pub(crate) fn find_cycle(&self, budget: &Budget) -> Result<Option<Vec<Before<W>>>, Exhausted> {
        budget.spend(self.list.len() as u64 + u64::from(self.count))?;
        budget.hold(self.heap_bytes())?;
        let adjacency = Adjacency::of(self);
        let remaining = adjacency.nodes_reachable_from_cycles();
        if !remaining.contains(&true) {
            return Ok(None);
        }
        let first = adjacency.find_any_cycle(&remaining);
        let mut visits = 0;
        let mut best = first.clone();
        let rest = (0..self.count).filter(|&node| remaining[node as usize]);
        for start in first.iter().map(|&at| self.list[at].from).chain(rest) {
            if visits > VISITS_MAX || best.len() <= 1 {
                break;
            }
            if let Some(shorter) =
                adjacency.shortest_cycle_through(start, best.len(), &remaining, &mut visits)
            {
                best = shorter;
            }
        }
        Ok(Some(best.iter().map(|&at| self.list[at]).collect()))
    }
}

/// The outgoing edges of each node, in compressed sparse row form.
struct Adjacency<'c, W> {
    list: &'c [Before<W>],
    starts: Vec<u32>,
    /// Indices into `list`.
    edges: Vec<u32>,
}

impl<'c, W: Copy> Adjacency<'c, W> {
    fn of(constraints: &'c Constraints<W>) -> Adjacency<'c, W> {
        let count = constraints.count as usize;
        let mut starts = vec![0u32; count + 1];
        for edge in &constraints.list {
            starts[edge.from as usize + 1] += 1;
        }
        for node in 0..count {
            starts[node + 1] += starts[node];
        }
        let mut edges = vec![0u32; constraints.list.len()];
        let mut next = starts.clone();
        for (index, edge) in (0u32..).zip(&constraints.list) {
            let at = &mut next[edge.from as usize];
            edges[*at as usize] = index;
            *at += 1;
        }
        Adjacency {
            list: &constraints.list,
            starts,
            edges,
        }
    }

    fn outgoing(&self, node: u32) -> &[u32] {
        let node = node as usize;
        &self.edges[self.starts[node] as usize..self.starts[node + 1] as usize]
    }

    /// Repeatedly removes nodes without predecessors. Returns which nodes remain: those reachable
    /// from a cycle.
    fn nodes_reachable_from_cycles(&self) -> Vec<bool> {
        let count = self.starts.len() - 1;
        let mut before = vec![0u32; count];
        for edge in self.list {
            before[edge.to as usize] += 1;
        }
        let nodes = 0..u32::try_from(count).unwrap_or(u32::MAX);
        let mut open: Vec<u32> = nodes.filter(|&node| before[node as usize] == 0).collect();
        let mut remaining = vec![true; count];
        while let Some(node) = open.pop() {
            remaining[node as usize] = false;
            for &edge in self.outgoing(node) {
                let to = self.list[edge as usize].to;
                before[to as usize] -= 1;
                if before[to as usize] == 0 {
                    open.push(to);
                }
            }
        }
        remaining
    }

    /// Finds a cycle by following predecessors from a remaining node until a node repeats.
    fn find_any_cycle(&self, remaining: &[bool]) -> Vec<usize> {
        let mut back = vec![usize::MAX; remaining.len()];
        for (index, edge) in self.list.iter().enumerate() {
            let known = &mut back[edge.to as usize];
            if remaining[edge.from as usize] && *known == usize::MAX {
                *known = index;
            }
        }
        let mut node = remaining
            .iter()
            .position(|&remaining| remaining)
            .unwrap_or(0);
        let mut seen = vec![false; remaining.len()];
        while !std::mem::replace(&mut seen[node], true) {
            node = self.list[back[node]].from as usize;
        }
        let mut cycle = Vec::new();
        let start = node;
        loop {
            cycle.push(back[node]);
            node = self.list[back[node]].from as usize;
            if node == start {
                cycle.reverse();
                return cycle;
            }
        }
    }

    /// A shortest cycle through `start`, if it is shorter than `limit`.
    fn shortest_cycle_through(
        &self,
        start: u32,
        limit: usize,
        remaining: &[bool],
        visits: &mut usize,
    ) -> Option<Vec<usize>> {
        let mut parents: FxHashMap<u32, usize> = FxHashMap::default();
        let mut open = VecDeque::from([(start, 0)]);
        while let Some((node, depth)) = open.pop_front() {
            if depth + 1 >= limit {
                return None;
            }
            for &index in self.outgoing(node) {
                *visits += 1;
                let index = index as usize;
                let to = self.list[index].to;
                if to == start {
                    let mut cycle = vec![index];
                    let mut at = node;
                    while at != start {
                        let by = parents[&at];
                        cycle.push(by);
                        at = self.list[by].from;
                    }
                    cycle.reverse();
                    return Some(cycle);
                }
                if remaining[to as usize] && !parents.contains_key(&to) {
                    parents.insert(to, index);
                    open.push_back((to, depth + 1));
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The length of the shortest cycle, by trying all walks of each length.
    fn shortest_cycle_length(count: usize, edges: &[(u32, u32)]) -> Option<usize> {
        let mut walks: Vec<Vec<bool>> = (0..count)
            .map(|at| (0..count).map(|to| at == to).collect())
            .collect();
        for length in 1..=count {
            let mut longer = vec![vec![false; count]; count];
            for &(from, to) in edges {
                for start in 0..count {
                    longer[start][to as usize] |= walks[start][from as usize];
                }
            }
            if (0..count).any(|at| longer[at][at]) {
                return Some(length);
            }
            walks = longer;
        }
        None
    }

    proptest! {
        #[test]
        fn a_shortest_cycle_is_found_if_there_is_one(
            edges in prop::collection::vec((0u32..8, 0u32..8), 0..16),
        ) {
            let mut constraints = Constraints::new(8);
            for (at, &(from, to)) in edges.iter().enumerate() {
                constraints.add_edge(from, to, at);
            }
            let found = constraints.find_cycle(&Budget::unlimited()).expect("the budget is unlimited");
            prop_assert_eq!(found.as_ref().map(Vec::len), shortest_cycle_length(8, &edges));
            for (at, edge) in found.iter().flatten().enumerate() {
                let cycle = found.as_ref().expect("a cycle");
                prop_assert_eq!(edge.to, cycle[(at + 1) % cycle.len()].from);
                prop_assert_eq!(edges[edge.why], (edge.from, edge.to));
            }
        }
    }

    #[test]
    fn a_long_cycle_does_not_overflow_the_stack() {
        let mut constraints = Constraints::new(1_000_000);
        for node in 0..1_000_000 {
            constraints.add_edge(node, (node + 1) % 1_000_000, ());
        }
        let found = constraints
            .find_cycle(&Budget::unlimited())
            .expect("the budget is unlimited");
        assert_eq!(found.map(|cycle| cycle.len()), Some(1_000_000));
    }
}
