//! Finds the shortest cycle of a class within one component, by breadth-first search from each edge
//! of the kind that the class requires. The depth bound shrinks until no shorter cycle is possible.

use verdict::{Budget, Exhausted};

use super::anomalies::{Base, Needs};
use super::graph::{Dep, Deps, Edge, Graph};

/// Marks a missing transaction or index.
pub(crate) const NONE: u32 = u32::MAX;

/// The number of edges to visit per class before the search is abandoned.
const VISITS_MAX: u64 = 1 << 26;
/// The number of edges to visit in search of short cycles before the depth bound is lifted.
const VISITS_SHORT_MAX: u64 = 1 << 22;
/// The number of edges visited between budget checks.
const SPEND_EVERY: u64 = 1 << 14;

/// A cycle of transactions, each with the kind of its edge to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cycle {
    pub(crate) steps: Vec<(u32, Dep)>,
}

/// A class of cycles, defined by the edges that they contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    /// Write dependencies.
    G0,
    /// Write and read dependencies, at least one of them a read dependency.
    G1c,
    /// One anti-dependency.
    GSingle,
    /// At least two anti-dependencies, none of them adjacent.
    GNonadjacent,
    /// Two adjacent anti-dependencies.
    G2Item,
    /// Any cycle through the anti-dependency of an unobserved update.
    LostUpdate,
    /// One anti-dependency, in the graph of read, write and commit points.
    GMonotonic,
    /// Any cycle in the graph of per-read and commit points.
    GMsr,
    /// Any cycle in the graph of snapshot and commit points.
    PrefixViolation,
    /// Any cycle in which only the first transaction may be read-only.
    GUpdate,
}

impl Class {
    pub(crate) fn base(self) -> Base {
        match self {
            Class::G0 => Base::G0,
            Class::G1c => Base::G1c,
            Class::GSingle => Base::GSingle,
            Class::GNonadjacent => Base::GNonadjacent,
            Class::G2Item => Base::G2Item,
            Class::LostUpdate => Base::LostUpdate,
            Class::GMonotonic => Base::GMonotonic,
            Class::GMsr => Base::GMsr,
            Class::PrefixViolation => Base::PrefixViolation,
            Class::GUpdate => Base::GUpdate,
        }
    }

    /// A dependency that every such cycle has; the search begins with it.
    fn first_dep(self) -> Dep {
        match self {
            Class::G0 => Dep::Ww,
            Class::G1c => Dep::Wr,
            _ => Dep::Rw,
        }
    }

    fn min_len(self) -> usize {
        if self == Class::GNonadjacent { 4 } else { 2 }
    }

    /// The number of modes of the automaton that recognizes this class. A walk starts in mode 0.
    fn mode_count(self) -> u32 {
        match self {
            Class::G2Item => 2,
            Class::GNonadjacent => 4,
            _ => 1,
        }
    }

    /// The mode after following `dep`; `None` if the class does not allow that edge here.
    fn next_mode(self, mode: u32, dep: Dep) -> Option<u32> {
        let anti = dep == Dep::Rw;
        match self {
            Class::GSingle | Class::GMonotonic => (!anti).then_some(0),
            Class::G2Item => (mode == 1 || anti).then_some(1),
            // Modes 0 and 2 follow the first and a later anti-dependency; 1 and 3 follow other
            // edges.
            Class::GNonadjacent if anti => (mode % 2 == 1).then_some(2),
            Class::GNonadjacent => Some(mode | 1),
            _ => Some(0),
        }
    }

    /// Whether a closed walk that ends in `mode` is a cycle of this class.
    fn accepts(self, mode: u32) -> bool {
        mode + 1 == self.mode_count()
    }

    /// Whether these two dependencies and a real-time edge form a cycle of this class.
    fn has_triangle(self, first: Dep, second: Dep) -> bool {
        let rws = u8::from(first == Dep::Rw) + u8::from(second == Dep::Rw);
        match self {
            Class::G0 => true,
            Class::G1c => first == Dep::Wr || second == Dep::Wr,
            Class::GSingle => rws == 1,
            Class::G2Item => rws == 2,
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(crate) enum SearchOutcome {
    Found { cycle: Cycle, is_shortest: bool },
    None,
    GaveUp,
}

/// Counts visited edges against the search limit and the budget.
pub(crate) struct Limits<'b> {
    budget: &'b Budget,
    visits: u64,
    uncharged: u64,
}

impl<'b> Limits<'b> {
    pub(crate) fn new(budget: &'b Budget) -> Limits<'b> {
        Limits {
            budget,
            visits: 0,
            uncharged: 0,
        }
    }

    fn charge(&mut self, edges: usize) -> Result<(), Exhausted> {
        self.visits += edges as u64;
        self.uncharged += edges as u64;
        if self.uncharged >= SPEND_EVERY {
            self.budget.spend(self.uncharged)?;
            self.uncharged = 0;
        }
        Ok(())
    }

    fn is_exceeded(&self) -> bool {
        self.visits > VISITS_MAX
    }
}

/// A strongly connected component, extracted as a graph of its own.
pub(crate) struct Component<'d> {
    pub(crate) graph: Graph,
    /// The transaction of each vertex; [`NONE`] for a set vertex.
    pub(crate) txns: Vec<u32>,
    /// For each transaction of the history, its first real-time successor.
    pub(crate) after: &'d [u32],
    /// Whether each vertex is read-only; used only for [`Class::GUpdate`].
    pub(crate) only_reads: Vec<bool>,
}

impl Component<'_> {
    pub(crate) fn shortest_cycle(
        &self,
        class: Class,
        needs: Needs,
        limits: &mut Limits<'_>,
    ) -> Result<SearchOutcome, Exhausted> {
        if needs == Needs::Realtime
            && let Some(cycle) = self.short_cycle(class, limits)?
        {
            return Ok(SearchOutcome::Found {
                cycle,
                is_shortest: true,
            });
        }
        let starts = self.start_edges(class);
        if starts.is_empty() {
            return Ok(SearchOutcome::None);
        }
        CycleSearch::new(self, class).run(&starts, limits)
    }

    fn edges(&self) -> impl Iterator<Item = (u32, Edge)> {
        let vertices = (0..).zip(&self.txns).filter(|(_, txn)| **txn != NONE);
        vertices.flat_map(|(from, _)| {
            self.graph
                .outgoing(from)
                .iter()
                .map(move |&edge| (from, edge))
        })
    }

    fn start_edges(&self, class: Class) -> Vec<(u32, Edge)> {
        let starts = self
            .edges()
            .filter(|(_, edge)| edge.dep() == class.first_dep());
        match class {
            // A cycle may also leave a read-only transaction by a session edge.
            Class::GUpdate => {
                let begins = |(from, edge): &(u32, Edge)| {
                    edge.dep() == class.first_dep() || self.only_reads[*from as usize]
                };
                self.edges().filter(begins).collect()
            }
            Class::GSingle | Class::GNonadjacent => {
                let closed = self.nonadjacent_components();
                let within = |&(from, edge): &(u32, Edge)| {
                    closed[2 * from as usize] == closed[2 * edge.target() as usize + 1]
                };
                starts.filter(within).collect()
            }
            _ => starts.collect(),
        }
    }

    /// The components of the product graph that forbids adjacent anti-dependencies. Vertex `v` is
    /// split into `2v + 1`, entered by an anti-dependency, and `2v`, entered otherwise. This
    /// decides snapshot isolation in linear time (Cerone and Gotsman 2018, theorem 4.1).
    fn nonadjacent_components(&self) -> Vec<u32> {
        let product = Graph::build(2 * self.graph.len(), |edges| {
            for from in (0..).take(self.graph.len()) {
                for edge in self.graph.outgoing(from) {
                    let (to, dep) = (2 * edge.target(), edge.dep());
                    match dep {
                        Dep::Rw => edges.add(2 * from, to + 1, dep),
                        Dep::Pass => {
                            edges.add(2 * from, to, dep);
                            edges.add(2 * from + 1, to + 1, dep);
                        }
                        _ => {
                            edges.add(2 * from, to, dep);
                            edges.add(2 * from + 1, to, dep);
                        }
                    }
                }
            }
        });
        let all = [Dep::Ww, Dep::Wr, Dep::Rw, Dep::Session, Dep::Realtime];
        product.components(Deps::of(&all)).of
    }

    /// Finds a cycle of two or three transactions with one real-time edge. Nearly all real-time
    /// anomalies are this short, and this search avoids traversing the dense real-time order.
    fn short_cycle(
        &self,
        class: Class,
        limits: &mut Limits<'_>,
    ) -> Result<Option<Cycle>, Exhausted> {
        let before = |a: u32, b: u32| {
            let (a, b) = (self.txns[a as usize], self.txns[b as usize]);
            a != NONE && b != NONE && self.after[a as usize] <= b
        };
        let is_data = |edge: &Edge| edge.dep() <= Dep::Rw;
        for (a, edge) in self
            .edges()
            .filter(|(_, edge)| edge.dep() == class.first_dep())
        {
            limits.charge(1)?;
            if class.accepts(0) && before(edge.target(), a) {
                let steps = vec![(a, edge.dep()), (edge.target(), Dep::Realtime)];
                return Ok(Some(self.txn_cycle(steps)));
            }
        }
        for (a, first) in self.edges().filter(|(_, edge)| is_data(edge)) {
            let next = self.graph.outgoing(first.target());
            limits.charge(next.len())?;
            if limits.is_exceeded() {
                return Ok(None);
            }
            for second in next.iter().filter(|edge| is_data(edge)) {
                let (b, c) = (first.target(), second.target());
                if class.has_triangle(first.dep(), second.dep()) && before(c, a) {
                    let steps = vec![(a, first.dep()), (b, second.dep()), (c, Dep::Realtime)];
                    return Ok(Some(self.txn_cycle(steps)));
                }
            }
        }
        Ok(None)
    }

    /// Converts a cycle of vertices into one of transactions, starting at the earliest.
    fn txn_cycle(&self, steps: Vec<(u32, Dep)>) -> Cycle {
        let txn = |(vertex, dep): (u32, Dep)| (self.txns[vertex as usize], dep);
        let mut steps: Vec<(u32, Dep)> = steps.into_iter().map(txn).collect();
        let earliest = (0..steps.len()).min_by_key(|&at| steps[at].0);
        steps.rotate_left(earliest.unwrap_or(0));
        Cycle { steps }
    }
}

struct CycleSearch<'c> {
    component: &'c Component<'c>,
    class: Class,
    /// The round in which each state (vertex and mode) was last reached; `from` has the edge used.
    rounds: Vec<u32>,
    from: Vec<Edge>,
    round: u32,
    /// The states at the current distance; `next` has those one step further.
    frontier: Vec<u32>,
    next: Vec<u32>,
    /// For classes with one anti-dependency: a topological rank that never increases along other
    /// edges.
    ranks: Vec<u32>,
}

impl<'c> CycleSearch<'c> {
    fn new(component: &'c Component<'c>, class: Class) -> CycleSearch<'c> {
        let states = component.graph.len() * class.mode_count() as usize;
        let ranks = match class {
            Class::GSingle | Class::GMonotonic => {
                let others = Deps::of(&[Dep::Ww, Dep::Wr, Dep::Session, Dep::Realtime]);
                component.graph.components(others).of
            }
            _ => Vec::new(),
        };
        CycleSearch {
            component,
            class,
            rounds: vec![0; states],
            from: vec![Edge::new(0, Dep::Pass); states],
            round: 0,
            frontier: Vec::new(),
            next: Vec::new(),
            ranks,
        }
    }

    /// Searches from each start edge with a doubling depth bound, until the best cycle is minimal.
    fn run(
        mut self,
        starts: &[(u32, Edge)],
        limits: &mut Limits<'_>,
    ) -> Result<SearchOutcome, Exhausted> {
        let mut best: Option<Vec<(u32, Dep)>> = None;
        let shortest = self.class.min_len();
        let is_minimal = |best: &Option<Vec<(u32, Dep)>>| {
            best.as_ref().is_some_and(|steps| steps.len() == shortest)
        };
        let mut depth = self.class.min_len() - 1;
        let longest = self.rounds.len();
        let short_until = limits.visits + VISITS_SHORT_MAX;
        loop {
            let round_depth = depth;
            for &(begin, first) in starts {
                let limit = best
                    .as_ref()
                    .map_or(depth, |steps| depth.min(steps.len() - 2));
                if let Some(steps) = self.search_from(begin, first, limit, limits)? {
                    best = Some(steps);
                }
                if is_minimal(&best) || limits.is_exceeded() {
                    break;
                }
                if best.is_none() && limits.visits > short_until {
                    depth = longest;
                }
            }
            if is_minimal(&best) || limits.is_exceeded() {
                break;
            }
            if depth > round_depth {
                // The bound was lifted mid-round, so retry the earlier start edges with it.
                continue;
            }
            if best.is_some() || depth >= longest {
                break;
            }
            depth *= 2;
        }
        let is_shortest = !limits.is_exceeded() || is_minimal(&best);
        Ok(match best {
            Some(steps) => SearchOutcome::Found {
                is_shortest,
                cycle: self.component.txn_cycle(steps),
            },
            None if limits.is_exceeded() => SearchOutcome::GaveUp,
            None => SearchOutcome::None,
        })
    }

    /// Finds the shortest path of at most `depth` steps from the target of `first` back to `begin`.
    fn search_from(
        &mut self,
        begin: u32,
        first: Edge,
        depth: usize,
        limits: &mut Limits<'_>,
    ) -> Result<Option<Vec<(u32, Dep)>>, Exhausted> {
        if depth == 0 {
            return Ok(None);
        }
        self.round += 1;
        self.frontier.clear();
        self.next.clear();
        let second = first.target();
        let root = second * self.class.mode_count();
        self.enqueue(root, Edge::new(root, Dep::Pass));
        // A cycle may revisit a set vertex, but not its second transaction.
        let is_set = self.component.txns[second as usize] == NONE;
        let ends = (begin, if is_set { NONE } else { second });
        for distance in 0..=depth {
            std::mem::swap(&mut self.frontier, &mut self.next);
            if let Some(back) = self.expand_set_vertices(ends, limits)? {
                return Ok(self.reconstruct_cycle(begin, first, back));
            }
            if distance == depth {
                break;
            }
            if let Some(back) = self.advance_frontier(ends, limits)? {
                return Ok(self.reconstruct_cycle(begin, first, back));
            }
            if self.next.is_empty() {
                break;
            }
        }
        Ok(None)
    }

    fn enqueue(&mut self, state: u32, from: Edge) {
        let at = state as usize;
        if self.rounds[at] != self.round {
            self.rounds[at] = self.round;
            self.from[at] = from;
            self.next.push(state);
        }
    }

    fn may_close_cycle(&self, vertex: u32, begin: u32) -> bool {
        if self.class == Class::GUpdate && self.component.only_reads[vertex as usize] {
            return false;
        }
        self.ranks.is_empty() || self.ranks[vertex as usize] >= self.ranks[begin as usize]
    }

    /// Adds the states reached through set vertices, at no cost in distance. Returns the edge that
    /// reaches `begin`, if any.
    fn expand_set_vertices(
        &mut self,
        (begin, second): (u32, u32),
        limits: &mut Limits<'_>,
    ) -> Result<Option<Edge>, Exhausted> {
        let modes = self.class.mode_count();
        let mut at = 0;
        while let Some(&state) = self.frontier.get(at) {
            at += 1;
            let (vertex, mode) = (state / modes, state % modes);
            if self.component.txns[vertex as usize] != NONE {
                continue;
            }
            let edges = self.component.graph.outgoing(vertex);
            limits.charge(edges.len())?;
            for edge in edges {
                let target = edge.target();
                if target == begin {
                    if self.class.accepts(mode) {
                        return Ok(Some(Edge::new(state, Dep::Pass)));
                    }
                } else if target != second && self.may_close_cycle(target, begin) {
                    let to = target * modes + mode;
                    if self.rounds[to as usize] != self.round {
                        self.rounds[to as usize] = self.round;
                        self.from[to as usize] = Edge::new(state, Dep::Pass);
                        self.frontier.push(to);
                    }
                }
            }
        }
        Ok(None)
    }

    /// Advances every state by one edge. Returns the edge that reaches `begin`, if any.
    fn advance_frontier(
        &mut self,
        (begin, second): (u32, u32),
        limits: &mut Limits<'_>,
    ) -> Result<Option<Edge>, Exhausted> {
        let modes = self.class.mode_count();
        let component = self.component;
        for at in 0..self.frontier.len() {
            let state = self.frontier[at];
            let (vertex, mode) = (state / modes, state % modes);
            if component.txns[vertex as usize] == NONE {
                continue;
            }
            let edges = component.graph.outgoing(vertex);
            limits.charge(edges.len())?;
            for edge in edges {
                let Some(mode) = self.class.next_mode(mode, edge.dep()) else {
                    continue;
                };
                let target = edge.target();
                if target == begin {
                    if self.class.accepts(mode) {
                        return Ok(Some(Edge::new(state, edge.dep())));
                    }
                } else if target != second && self.may_close_cycle(target, begin) {
                    self.enqueue(target * modes + mode, Edge::new(state, edge.dep()));
                }
            }
        }
        self.frontier.clear();
        Ok(None)
    }

    /// Reconstructs the cycle that was found. Returns `None` if it repeats a vertex: it then
    /// contains a shorter cycle of a worse class, which is found separately.
    fn reconstruct_cycle(&self, begin: u32, first: Edge, back: Edge) -> Option<Vec<(u32, Dep)>> {
        let modes = self.class.mode_count();
        let root = first.target() * modes;
        let mut steps = Vec::new();
        let mut edge = back;
        loop {
            let state = edge.target();
            if edge.dep() != Dep::Pass {
                steps.push((state / modes, edge.dep()));
            }
            if state == root {
                break;
            }
            edge = self.from[state as usize];
        }
        steps.push((begin, first.dep()));
        steps.reverse();
        let mut vertices: Vec<u32> = steps.iter().map(|&(vertex, _)| vertex).collect();
        vertices.sort_unstable();
        vertices.dedup();
        (vertices.len() == steps.len()).then_some(steps)
    }
}
