//! Finds the shortest cycle of a class within one component, by breadth-first search from each edge
//! of the kind that the class requires. The depth bound shrinks until no shorter cycle is possible.

pub(crate) use history::NONE;
use verdict::{Budget, Exhausted};

use super::anomalies::{AnomalyKind, OrderKind};
use super::graph::{Dep, Deps, Edge, Graph};

/// The number of edges to visit per class before the search is abandoned.
pub(crate) const VISITS_MAX: u64 = 1 << 26;
/// The number of edges to visit with a depth limit before the search continues without one.
const VISITS_SHORT_MAX: u64 = 1 << 22;
/// The number of edges visited between budget checks.
pub(crate) const SPEND_EVERY: u64 = 1 << 14;

/// A cycle of transactions, each with the kind of its edge to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cycle {
    pub(crate) steps: Vec<(u32, Dep)>,
}

/// A class of cycles, defined by the edges that they contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CycleClass {
    /// Only write dependencies.
    G0,
    /// Write and read dependencies, at least one of them a read dependency.
    G1c,
    /// Exactly one anti-dependency.
    GSingle,
    /// At least two anti-dependencies, none of them adjacent.
    GNonadjacent,
    /// Two adjacent anti-dependencies.
    G2Item,
    /// Any cycle through an edge that orders a read-modify-write before other unobserved appends.
    LostUpdate,
    /// Exactly one anti-dependency, in a graph with a vertex for each read, write and commit.
    GMonotonic,
    /// Any cycle in a graph with a vertex for each read and each commit.
    GMsr,
    /// Any cycle in a graph with a snapshot vertex and a commit vertex for each transaction.
    PrefixViolation,
    /// Any cycle in which only the first transaction may be read-only.
    GUpdate,
}

impl CycleClass {
    pub(crate) fn anomaly_kind(self) -> AnomalyKind {
        match self {
            CycleClass::G0 => AnomalyKind::G0,
            CycleClass::G1c => AnomalyKind::G1c,
            CycleClass::GSingle => AnomalyKind::GSingle,
            CycleClass::GNonadjacent => AnomalyKind::GNonadjacent,
            CycleClass::G2Item => AnomalyKind::G2Item,
            CycleClass::LostUpdate => AnomalyKind::LostUpdate,
            CycleClass::GMonotonic => AnomalyKind::GMonotonic,
            CycleClass::GMsr => AnomalyKind::GMsr,
            CycleClass::PrefixViolation => AnomalyKind::PrefixViolation,
            CycleClass::GUpdate => AnomalyKind::GUpdate,
        }
    }

    /// An edge kind that every cycle of this class contains; the search starts from such edges.
    fn required_dep(self) -> Dep {
        match self {
            CycleClass::G0 => Dep::Ww,
            CycleClass::G1c => Dep::Wr,
            _ => Dep::Rw,
        }
    }

    fn min_len(self) -> usize {
        if self == CycleClass::GNonadjacent {
            4
        } else {
            2
        }
    }

    /// The number of states ("modes") of the automaton that recognizes cycles of this class. The
    /// initial state is 0.
    fn automaton_state_count(self) -> u32 {
        match self {
            CycleClass::G2Item => 2,
            CycleClass::GNonadjacent => 4,
            _ => 1,
        }
    }

    /// The automaton state after an edge of kind `dep`; `None` if the class does not allow that
    /// edge.
    fn next_automaton_state(self, mode: u32, dep: Dep) -> Option<u32> {
        let anti = dep == Dep::Rw;
        match self {
            CycleClass::GSingle | CycleClass::GMonotonic => (!anti).then_some(0),
            CycleClass::G2Item => (mode == 1 || anti).then_some(1),
            // Modes 0 and 2 follow the first and a later anti-dependency; 1 and 3 follow other
            // edges.
            CycleClass::GNonadjacent if anti => (mode % 2 == 1).then_some(2),
            CycleClass::GNonadjacent => Some(mode | 1),
            _ => Some(0),
        }
    }

    /// Whether `mode` is the accepting state of the automaton that recognizes cycles of this class.
    fn is_accepting_state(self, mode: u32) -> bool {
        mode + 1 == self.automaton_state_count()
    }

    /// Whether these two dependencies and a real-time edge form a cycle of this class.
    fn forms_cycle_with_realtime(self, first: Dep, second: Dep) -> bool {
        let rws = u8::from(first == Dep::Rw) + u8::from(second == Dep::Rw);
        match self {
            CycleClass::G0 => true,
            CycleClass::G1c => first == Dep::Wr || second == Dep::Wr,
            CycleClass::GSingle => rws == 1,
            CycleClass::G2Item => rws == 2,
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
pub(crate) struct SearchLimits<'b> {
    budget: &'b Budget,
    visits: u64,
    uncharged: u64,
}

impl<'b> SearchLimits<'b> {
    pub(crate) fn new(budget: &'b Budget) -> SearchLimits<'b> {
        SearchLimits {
            budget,
            visits: 0,
            uncharged: 0,
        }
    }

    fn charge_edge_visits(&mut self, edges: usize) -> Result<(), Exhausted> {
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
    /// The transaction of each vertex; [`NONE`] for an auxiliary vertex.
    pub(crate) txns: Vec<u32>,
    /// For each transaction of the history, its first real-time successor.
    pub(crate) after: &'d [u32],
    /// Whether each vertex is read-only; used only for [`CycleClass::GUpdate`].
    pub(crate) only_reads: Vec<bool>,
}

impl Component<'_> {
    pub(crate) fn shortest_cycle(
        &self,
        class: CycleClass,
        needs: OrderKind,
        limits: &mut SearchLimits<'_>,
    ) -> Result<SearchOutcome, Exhausted> {
        if needs == OrderKind::Realtime
            && let Some(cycle) = self.find_short_realtime_cycle(class, limits)?
        {
            return Ok(SearchOutcome::Found {
                cycle,
                is_shortest: true,
            });
        }
        let starts = self.cycle_start_edges(class);
        if starts.is_empty() {
            return Ok(SearchOutcome::None);
        }
        CycleSearch::new(self, class).find_shortest_cycle(&starts, limits)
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

    fn cycle_start_edges(&self, class: CycleClass) -> Vec<(u32, Edge)> {
        let starts = self
            .edges()
            .filter(|(_, edge)| edge.dep() == class.required_dep());
        match class {
            // A cycle may also leave a read-only transaction by a session edge.
            CycleClass::GUpdate => {
                let begins = |(from, edge): &(u32, Edge)| {
                    edge.dep() == class.required_dep() || self.only_reads[*from as usize]
                };
                self.edges().filter(begins).collect()
            }
            CycleClass::GSingle | CycleClass::GNonadjacent => {
                let closed = self.nonadjacent_rw_components();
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
    fn nonadjacent_rw_components(&self) -> Vec<u32> {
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
        product.strong_components(Deps::of(&all)).of
    }

    /// Finds a cycle of two or three transactions with one real-time edge. Nearly all real-time
    /// anomalies are this short, and this search avoids traversing the dense real-time order.
    fn find_short_realtime_cycle(
        &self,
        class: CycleClass,
        limits: &mut SearchLimits<'_>,
    ) -> Result<Option<Cycle>, Exhausted> {
        let before = |a: u32, b: u32| {
            let (a, b) = (self.txns[a as usize], self.txns[b as usize]);
            a != NONE && b != NONE && self.after[a as usize] <= b
        };
        let is_data = |edge: &Edge| edge.dep() <= Dep::Rw;
        for (a, edge) in self
            .edges()
            .filter(|(_, edge)| edge.dep() == class.required_dep())
        {
            limits.charge_edge_visits(1)?;
            if class.is_accepting_state(0) && before(edge.target(), a) {
                let steps = vec![(a, edge.dep()), (edge.target(), Dep::Realtime)];
                return Ok(Some(self.to_txn_cycle(steps)));
            }
        }
        for (a, first) in self.edges().filter(|(_, edge)| is_data(edge)) {
            let next = self.graph.outgoing(first.target());
            limits.charge_edge_visits(next.len())?;
            if limits.is_exceeded() {
                return Ok(None);
            }
            for second in next.iter().filter(|edge| is_data(edge)) {
                let (b, c) = (first.target(), second.target());
                if class.forms_cycle_with_realtime(first.dep(), second.dep()) && before(c, a) {
                    let steps = vec![(a, first.dep()), (b, second.dep()), (c, Dep::Realtime)];
                    return Ok(Some(self.to_txn_cycle(steps)));
                }
            }
        }
        Ok(None)
    }

    /// Converts a cycle of vertices into one of transactions, starting at the earliest.
    fn to_txn_cycle(&self, steps: Vec<(u32, Dep)>) -> Cycle {
        let txn = |(vertex, dep): (u32, Dep)| (self.txns[vertex as usize], dep);
        let mut steps: Vec<(u32, Dep)> = steps.into_iter().map(txn).collect();
        let earliest = (0..steps.len()).min_by_key(|&at| steps[at].0);
        steps.rotate_left(earliest.unwrap_or(0));
        Cycle { steps }
    }
}

struct CycleSearch<'c> {
    component: &'c Component<'c>,
    class: CycleClass,
    /// The search round in which each state (vertex and mode) was last reached; `from` holds the
    /// edge that reached it.
    rounds: Vec<u32>,
    from: Vec<Edge>,
    round: u32,
    /// The breadth-first search states at the current distance; `next` holds those at the next
    /// distance.
    frontier: Vec<u32>,
    next: Vec<u32>,
    /// For classes with one anti-dependency: a topological rank that never increases along other
    /// edges.
    ranks: Vec<u32>,
}

impl<'c> CycleSearch<'c> {
    fn new(component: &'c Component<'c>, class: CycleClass) -> CycleSearch<'c> {
        let states = component.graph.len() * class.automaton_state_count() as usize;
        let ranks = match class {
            CycleClass::GSingle | CycleClass::GMonotonic => {
                let others = Deps::of(&[Dep::Ww, Dep::Wr, Dep::Session, Dep::Realtime]);
                component.graph.strong_components(others).of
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
    fn find_shortest_cycle(
        mut self,
        starts: &[(u32, Edge)],
        limits: &mut SearchLimits<'_>,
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
                cycle: self.component.to_txn_cycle(steps),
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
        limits: &mut SearchLimits<'_>,
    ) -> Result<Option<Vec<(u32, Dep)>>, Exhausted> {
        if depth == 0 {
            return Ok(None);
        }
        self.round += 1;
        self.frontier.clear();
        self.next.clear();
        let second = first.target();
        let root = second * self.class.automaton_state_count();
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
        if self.class == CycleClass::GUpdate && self.component.only_reads[vertex as usize] {
            return false;
        }
        self.ranks.is_empty() || self.ranks[vertex as usize] >= self.ranks[begin as usize]
    }

    /// Extends the frontier through auxiliary set vertices, which do not count as steps. Returns
    /// the edge that reaches `begin`, if any.
    fn expand_set_vertices(
        &mut self,
        (begin, second): (u32, u32),
        limits: &mut SearchLimits<'_>,
    ) -> Result<Option<Edge>, Exhausted> {
        let modes = self.class.automaton_state_count();
        let mut at = 0;
        while let Some(&state) = self.frontier.get(at) {
            at += 1;
            let (vertex, mode) = (state / modes, state % modes);
            if self.component.txns[vertex as usize] != NONE {
                continue;
            }
            let edges = self.component.graph.outgoing(vertex);
            limits.charge_edge_visits(edges.len())?;
            for edge in edges {
                let target = edge.target();
                if target == begin {
                    if self.class.is_accepting_state(mode) {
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
        limits: &mut SearchLimits<'_>,
    ) -> Result<Option<Edge>, Exhausted> {
        let modes = self.class.automaton_state_count();
        let component = self.component;
        for at in 0..self.frontier.len() {
            let state = self.frontier[at];
            let (vertex, mode) = (state / modes, state % modes);
            if component.txns[vertex as usize] == NONE {
                continue;
            }
            let edges = component.graph.outgoing(vertex);
            limits.charge_edge_visits(edges.len())?;
            for edge in edges {
                let Some(mode) = self.class.next_automaton_state(mode, edge.dep()) else {
                    continue;
                };
                let target = edge.target();
                if target == begin {
                    if self.class.is_accepting_state(mode) {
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
        let modes = self.class.automaton_state_count();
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
