//! Dependencies between transactions as compressed rows of edges, four bytes each, and the strongly
//! connected components of any subset of them.
//!
//! ```text
//! starts  [ 0 | 2 | 2 | 3 ]             vertex v has edges[starts[v]..starts[v + 1]]
//! edges   [ 1 ww | 2 rw | 0 wr ]        29 bits of target, 3 bits of edge kind
//! ```
//!
//! Vertices are transactions, or auxiliary vertices that represent sets of them, so that ordering
//! one set before another takes a linear number of edges. The edge into a set vertex carries the
//! dependency kind; the edges out of it are [`Dep::Pass`].

use crate::id::to_id;

/// The kind of a dependency edge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dep {
    /// Write dependency: the target overwrote the source's version.
    Ww,
    /// Read dependency: the target read the source's version.
    Wr,
    /// Anti-dependency: the target overwrote a version that the source read.
    Rw,
    /// The source precedes the target in one session.
    Session,
    /// The source completed before the target began.
    Realtime,
    /// An edge from an auxiliary vertex to a member of the set that it represents; not a
    /// dependency.
    Pass,
}

impl Dep {
    const ALL: [Dep; 6] = [
        Dep::Ww,
        Dep::Wr,
        Dep::Rw,
        Dep::Session,
        Dep::Realtime,
        Dep::Pass,
    ];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deps(u8);

impl Deps {
    /// The set of the given edge kinds, plus [`Dep::Pass`], which is always included.
    pub(crate) const fn of(deps: &[Dep]) -> Deps {
        let mut bits = 1 << Dep::Pass as u8;
        let mut at = 0;
        while at < deps.len() {
            bits |= 1 << deps[at] as u8;
            at += 1;
        }
        Deps(bits)
    }

    pub(crate) const fn union(self, other: Deps) -> Deps {
        Deps(self.0 | other.0)
    }

    pub(crate) const fn has(self, dep: Dep) -> bool {
        self.0 & 1 << dep as u8 != 0
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Edge(u32);

/// The exclusive upper bound on the number of vertices.
pub(crate) const VERTICES_MAX: usize = 1 << 29;

impl Edge {
    pub(crate) fn new(target: u32, dep: Dep) -> Edge {
        Edge(target << 3 | dep as u32)
    }

    pub(crate) fn target(self) -> u32 {
        self.0 >> 3
    }

    pub(crate) fn dep(self) -> Dep {
        Dep::ALL[(self.0 & 7) as usize]
    }
}

#[derive(Debug)]
pub(crate) struct Graph {
    starts: Vec<u32>,
    edges: Vec<Edge>,
}

/// Collects the edges of a graph in two passes: the first counts them, the second stores them.
pub(crate) struct Edges {
    starts: Vec<u32>,
    edges: Vec<Edge>,
    counting: bool,
}

impl Edges {
    /// Adds an edge; self-loops are ignored.
    pub(crate) fn add(&mut self, from: u32, to: u32, dep: Dep) {
        if from == to {
            return;
        }
        let slot = &mut self.starts[from as usize + 1];
        if !self.counting {
            self.edges[*slot as usize] = Edge::new(to, dep);
        }
        *slot += 1;
    }
}

impl Graph {
    /// Builds a graph. `add_all` is called twice and must add the same edges both times.
    pub(crate) fn build(vertices: usize, mut add_all: impl FnMut(&mut Edges)) -> Graph {
        assert!(vertices < VERTICES_MAX, "{vertices} vertices");
        let mut edges = Edges {
            starts: vec![0; vertices + 1],
            edges: Vec::new(),
            counting: true,
        };
        add_all(&mut edges);
        // Turn the counts into start offsets; the second pass advances each to its end.
        let mut sum: u32 = 0;
        for start in &mut edges.starts {
            let count = *start;
            *start = sum;
            sum = sum.checked_add(count).expect("fewer than 2^32 edges");
        }
        edges.edges = vec![Edge(0); sum as usize];
        // `starts[v + 1]` is the write cursor of vertex `v`, and ends up as the start of `v + 1`.
        edges.counting = false;
        add_all(&mut edges);
        Graph {
            starts: edges.starts,
            edges: edges.edges,
        }
    }

    /// The number of vertices.
    pub(crate) fn len(&self) -> usize {
        self.starts.len() - 1
    }

    pub(crate) fn edge_count(&self) -> usize {
        self.edges.len()
    }

    pub(crate) fn outgoing(&self, vertex: u32) -> &[Edge] {
        let vertex = vertex as usize;
        &self.edges[self.starts[vertex] as usize..self.starts[vertex + 1] as usize]
    }

    /// All edges, ordered by source vertex.
    pub(crate) fn all_edges(&self) -> &[Edge] {
        &self.edges
    }

    /// Sorts the edges and removes redundant ones: duplicates, and edges parallel to a ww or wr
    /// edge. A cycle is thus classified by its strongest dependencies.
    pub(crate) fn without_parallel_edges(mut self) -> Graph {
        let mut kept = 0;
        for vertex in 0..self.len() {
            let range = self.starts[vertex] as usize..self.starts[vertex + 1] as usize;
            self.edges[range.clone()].sort_unstable();
            self.starts[vertex] = to_id(kept);
            let first = kept;
            for at in range {
                let edge = self.edges[at];
                let last = (kept > first).then(|| self.edges[kept - 1]);
                let is_new = last.is_none_or(|last| {
                    last.target() != edge.target() || last != edge && last.dep() > Dep::Wr
                });
                if is_new {
                    self.edges[kept] = edge;
                    kept += 1;
                }
            }
        }
        let vertices = self.len();
        self.starts[vertices] = to_id(kept);
        self.edges.truncate(kept);
        self
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        4 * (self.starts.capacity() + self.edges.capacity()) as u64
    }

    /// The strongly connected components under the edge kinds `deps` (Tarjan 1972, iterative).
    pub(crate) fn strong_components(&self, deps: Deps) -> Components {
        TarjanScc::new(self, deps).find_components()
    }
}

#[derive(Debug)]
pub(crate) struct Components {
    /// The component id of each vertex. Edges between components lead from higher to lower ids.
    pub(crate) of: Vec<u32>,
    pub(crate) count: u32,
}

impl Components {
    /// The sorted vertices of each component that has at least two vertices, ordered by first
    /// vertex.
    pub(crate) fn nontrivial_components(&self) -> Vec<Vec<u32>> {
        let mut sizes = vec![0u32; self.count as usize];
        for &component in &self.of {
            sizes[component as usize] += 1;
        }
        const UNSEEN: u32 = u32::MAX;
        let mut slots = vec![UNSEEN; self.count as usize];
        let mut found: Vec<Vec<u32>> = Vec::new();
        for (vertex, &component) in self.of.iter().enumerate() {
            let size = sizes[component as usize];
            if size < 2 {
                continue;
            }
            let slot = &mut slots[component as usize];
            if *slot == UNSEEN {
                *slot = to_id(found.len());
                found.push(Vec::with_capacity(size as usize));
            }
            found[*slot as usize].push(to_id(vertex));
        }
        found
    }
}

struct TarjanScc<'g> {
    graph: &'g Graph,
    deps: Deps,
    /// The low-link of each vertex: 0 if unvisited, [`DONE`] once its component is finished.
    low: Vec<u32>,
    of: Vec<u32>,
    /// The vertices of unfinished components, in visit order.
    open: Vec<u32>,
    /// The depth-first search stack: vertex, visit number and next edge.
    path: Vec<(u32, u32, u32)>,
    seen: u32,
    count: u32,
}

const DONE: u32 = u32::MAX;

impl<'g> TarjanScc<'g> {
    fn new(graph: &'g Graph, deps: Deps) -> TarjanScc<'g> {
        TarjanScc {
            graph,
            deps,
            low: vec![0; graph.len()],
            of: vec![0; graph.len()],
            open: Vec::new(),
            path: Vec::new(),
            seen: 0,
            count: 0,
        }
    }

    fn find_components(mut self) -> Components {
        for root in 0..self.graph.len() {
            if self.low[root] == 0 {
                self.enter_vertex(to_id(root));
                self.search_depth_first();
            }
        }
        Components {
            of: self.of,
            count: self.count,
        }
    }

    fn enter_vertex(&mut self, vertex: u32) {
        self.seen += 1;
        self.low[vertex as usize] = self.seen;
        self.open.push(vertex);
        let first = self.graph.starts[vertex as usize];
        self.path.push((vertex, self.seen, first));
    }

    fn search_depth_first(&mut self) {
        while let Some((vertex, visit, next)) = self.path.last_mut() {
            let at = *vertex as usize;
            if *next == self.graph.starts[at + 1] {
                let (vertex, visit) = (*vertex, *visit);
                self.path.pop();
                self.leave_vertex(vertex, visit);
                continue;
            }
            let edge = self.graph.edges[*next as usize];
            *next += 1;
            if !self.deps.has(edge.dep()) {
                continue;
            }
            let target = edge.target();
            match self.low[target as usize] {
                0 => self.enter_vertex(target),
                DONE => {}
                low => self.low[at] = self.low[at].min(low),
            }
        }
    }

    fn leave_vertex(&mut self, vertex: u32, visit: u32) {
        let low = self.low[vertex as usize];
        if low == visit {
            while let Some(member) = self.open.pop() {
                self.low[member as usize] = DONE;
                self.of[member as usize] = self.count;
                if member == vertex {
                    break;
                }
            }
            self.count += 1;
        } else if let Some(&(parent, _, _)) = self.path.last() {
            let parent = &mut self.low[parent as usize];
            *parent = (*parent).min(low);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ALL: Deps = Deps::of(&[Dep::Ww, Dep::Wr, Dep::Rw]);

    fn build_graph(vertices: usize, edges: &[(u32, u32, usize)]) -> Graph {
        Graph::build(vertices, |graph| {
            for &(from, to, dep) in edges {
                graph.add(from, to, Dep::ALL[dep]);
            }
        })
    }

    fn transitive_closure(edges: &[(u32, u32, usize)], vertices: usize) -> Vec<Vec<bool>> {
        let mut reach = vec![vec![false; vertices]; vertices];
        for &(from, to, dep) in edges {
            if dep < 3 {
                reach[from as usize][to as usize] = true;
            }
        }
        for by in 0..vertices {
            for from in 0..vertices {
                for to in 0..vertices {
                    reach[from][to] |= reach[from][by] && reach[by][to];
                }
            }
        }
        reach
    }

    proptest! {
        #[test]
        fn components_match_mutual_reachability(
            edges in prop::collection::vec((0u32..9, 0u32..9, 0usize..4), 0..24),
        ) {
            let built = build_graph(9, &edges);
            let found = built.strong_components(ALL);
            let reach = transitive_closure(&edges, 9);
            for (a, row) in reach.iter().enumerate() {
                for (b, &there) in row.iter().enumerate() {
                    let both = a == b || there && reach[b][a];
                    prop_assert_eq!(found.of[a] == found.of[b], both);
                    prop_assert!(!there || found.of[a] >= found.of[b]);
                }
            }
            for members in found.nontrivial_components() {
                prop_assert!(members.len() > 1 && members.is_sorted());
            }
        }

        #[test]
        fn a_graph_has_the_edges_that_were_added(
            edges in prop::collection::vec((0u32..9, 0u32..9, 0usize..6), 0..24),
        ) {
            let built = build_graph(9, &edges);
            for vertex in 0..9 {
                let added = edges.iter().filter(|&&(from, to, _)| from == vertex && to != vertex);
                let added: Vec<Edge> = added.map(|&(_, to, dep)| Edge::new(to, Dep::ALL[dep])).collect();
                prop_assert_eq!(built.outgoing(vertex), &added);
            }
        }
    }

    /// A component can hold every transaction; a recursive search would overflow the stack.
    #[test]
    fn a_long_cycle_is_one_component() {
        let count = 1_000_000;
        let built = Graph::build(count as usize, |graph| {
            for vertex in 0..count {
                graph.add(vertex, (vertex + 1) % count, Dep::Ww);
            }
        });
        let found = built.strong_components(ALL);
        assert_eq!(found.count, 1);
        assert_eq!(found.nontrivial_components()[0].len(), count as usize);
    }
}
