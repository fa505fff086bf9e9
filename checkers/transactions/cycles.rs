//! Finds the cycle anomalies of a direct serialization graph, and the shortest cycle of each.
//!
//! The vertices that remain after [`Dsg::unsortable_vertices`] are split into strongly connected
//! components for each set of dependencies: ww for G0, ww and wr for G1c, and all for the other
//! anomalies. Each set is tried alone, then with session order, then with real-time order. An
//! anomaly is named after the weakest order that shows it. [`walk`] finds the shortest cycle within
//! a component.

use verdict::{Budget, Exhausted};

use super::anomalies::{Anomaly, AnomalyKind, OrderKind};
use super::dsg::{Dsg, Subgraph};
use super::graph::{Dep, Deps, Graph};
use super::walk::{Component, Cycle, CycleClass, NONE, SearchLimits, SearchOutcome};

/// A cycle anomaly and its shortest known cycle.
#[derive(Debug)]
pub(crate) struct CycleAnomaly {
    pub(crate) anomaly: Anomaly,
    /// The number of components that contain such a cycle.
    pub(crate) components: u64,
    pub(crate) cycle: Cycle,
    /// Whether the search proved that no shorter cycle exists.
    pub(crate) is_shortest: bool,
}

/// The result of a cycle search, with one cycle per anomaly.
#[derive(Debug, Default)]
pub(crate) struct Cycles {
    pub(crate) found: Vec<CycleAnomaly>,
    /// One cycle per component; filled only by [`find_cycles_by_class`].
    pub(crate) each: Vec<Cycle>,
    /// Anomalies for which the search was abandoned.
    pub(crate) undecided: Vec<Anomaly>,
    /// The budget limit that stopped the search early.
    pub(crate) exhausted: Option<Exhausted>,
}

/// Each set of edge kinds, with the cycle classes to search for among those edges.
const GROUPS: [(&[Dep], &[CycleClass]); 3] = [
    (&[Dep::Ww], &[CycleClass::G0]),
    (&[Dep::Ww, Dep::Wr], &[CycleClass::G1c]),
    (
        &[Dep::Ww, Dep::Wr, Dep::Rw],
        &[
            CycleClass::GSingle,
            CycleClass::GNonadjacent,
            CycleClass::G2Item,
        ],
    ),
];

/// The ww, wr and rw edge kinds, plus the session and real-time kinds that `needs` includes.
pub(crate) fn edge_kinds_for(needs: OrderKind) -> Deps {
    Deps::of(&[Dep::Ww, Dep::Wr, Dep::Rw]).union(order_edge_kinds(needs))
}

/// The session and real-time edge kinds that `needs` includes.
pub(crate) fn order_edge_kinds(needs: OrderKind) -> Deps {
    match needs {
        OrderKind::Data => Deps::of(&[]),
        OrderKind::Process => Deps::of(&[Dep::Session]),
        OrderKind::Realtime => Deps::of(&[Dep::Session, Dep::Realtime]),
    }
}

pub(crate) fn find_all_cycles(dsg: &Dsg, budget: &Budget) -> Cycles {
    let mut cycles = Cycles::default();
    cycles.exhausted = search_all_classes(dsg, budget, &mut cycles).err();
    cycles.found.sort_unstable_by_key(|found| found.anomaly);
    cycles
}

/// Searches each set of edge kinds in `sought` for its cycle classes, and stops after the first set
/// with a cycle. Cycles are reported as `anomaly`. `only_reads` identifies read-only transactions.
pub(crate) fn find_cycles_by_class(
    dsg: &Dsg,
    sought: &[(Deps, &[CycleClass])],
    anomaly: Anomaly,
    only_reads: impl Fn(u32) -> bool,
    budget: &Budget,
) -> Cycles {
    let mut cycles = Cycles::default();
    if sought.is_empty() {
        return cycles;
    }
    let mut search = || {
        let Some(subgraph) = cyclic_subgraph(dsg, budget)? else {
            return Ok(());
        };
        let mut local_ids = vec![NONE; subgraph.graph.len()];
        let mut limits = SearchLimits::new(budget);
        for &(deps, classes) in sought {
            if !cycles.found.is_empty() {
                break;
            }
            for members in subgraph
                .graph
                .strong_components(deps)
                .nontrivial_components()
            {
                let mut component =
                    extract_component(dsg, &subgraph, &members, deps, &mut local_ids);
                let txns = component.txns.iter();
                component.only_reads = txns.map(|&txn| txn != NONE && only_reads(txn)).collect();
                for &class in classes {
                    let result = component.shortest_cycle(class, anomaly.needs, &mut limits)?;
                    if let SearchOutcome::Found { cycle, .. } = &result {
                        cycles.each.push(cycle.clone());
                    }
                    cycles.record_search_outcome(anomaly, result);
                }
            }
        }
        Ok(())
    };
    cycles.exhausted = search().err();
    cycles
}

pub(crate) const ALL: Deps = Deps::of(&[Dep::Ww, Dep::Wr, Dep::Rw, Dep::Session, Dep::Realtime]);

/// The subgraph of the vertices that lie on cycles; `None` if the graph is acyclic.
fn cyclic_subgraph(dsg: &Dsg, budget: &Budget) -> Result<Option<Subgraph>, Exhausted> {
    let residual = dsg.unsortable_vertices(budget)?;
    if residual.is_empty() {
        return Ok(None);
    }
    let subgraph = dsg.subgraph(residual);
    budget.hold(dsg.graph.heap_bytes() + 4 * subgraph.graph.heap_bytes())?;
    budget.spend(subgraph.graph.len() as u64)?;
    // Most remaining vertices are merely reachable from a cycle.
    let cyclic = subgraph
        .graph
        .strong_components(ALL)
        .nontrivial_components();
    let vertex = |member: &u32| subgraph.members.get(*member as usize).copied();
    let mut members: Vec<u32> = cyclic.iter().flatten().filter_map(vertex).collect();
    members.sort_unstable();
    drop((cyclic, subgraph.graph));
    Ok(Some(dsg.subgraph(members)))
}

fn search_all_classes(dsg: &Dsg, budget: &Budget, cycles: &mut Cycles) -> Result<(), Exhausted> {
    let Some(subgraph) = cyclic_subgraph(dsg, budget)? else {
        return Ok(());
    };
    let mut local_ids = vec![NONE; subgraph.graph.len()];
    for needs in OrderKind::ALL {
        for (deps, classes) in GROUPS {
            let is_new = |class: &&CycleClass| !cycles.has_anomaly(class.anomaly_kind());
            let sought: Vec<CycleClass> = classes.iter().filter(is_new).copied().collect();
            if sought.is_empty() {
                continue;
            }
            let deps = Deps::of(deps).union(order_edge_kinds(needs));
            budget.spend(subgraph.graph.len() as u64)?;
            let mut limits = SearchLimits::new(budget);
            for members in subgraph
                .graph
                .strong_components(deps)
                .nontrivial_components()
            {
                let component = extract_component(dsg, &subgraph, &members, deps, &mut local_ids);
                for &class in &sought {
                    let result = component.shortest_cycle(class, needs, &mut limits)?;
                    cycles.record_search_outcome(class.anomaly_kind().with_order(needs), result);
                }
            }
        }
    }
    Ok(())
}

fn extract_component<'d>(
    dsg: &'d Dsg,
    subgraph: &Subgraph,
    members: &[u32],
    deps: Deps,
    local_ids: &mut [u32],
) -> Component<'d> {
    for (at, &member) in (0..).zip(members) {
        local_ids[member as usize] = at;
    }
    let graph = Graph::build(members.len(), |edges| {
        for (at, &member) in (0..).zip(members) {
            for edge in subgraph.graph.outgoing(member) {
                let to = local_ids[edge.target() as usize];
                if to != NONE && deps.has(edge.dep()) {
                    edges.add(at, to, edge.dep());
                }
            }
        }
    });
    for &member in members {
        local_ids[member as usize] = NONE;
    }
    let txn = |&member: &u32| match subgraph.members.get(member as usize) {
        Some(&vertex) if (vertex as usize) < dsg.txn_count() => vertex,
        _ => NONE,
    };
    Component {
        graph,
        txns: members.iter().map(txn).collect(),
        after: &dsg.after,
        only_reads: Vec::new(),
    }
}

impl Cycles {
    /// Whether the search completed and found no cycle.
    pub(crate) fn is_empty(&self) -> bool {
        self.found.is_empty() && self.undecided.is_empty() && self.exhausted.is_none()
    }

    fn has_anomaly(&self, kind: AnomalyKind) -> bool {
        self.found.iter().any(|found| found.anomaly.kind == kind)
    }

    fn record_search_outcome(&mut self, anomaly: Anomaly, result: SearchOutcome) {
        let (cycle, is_shortest) = match result {
            SearchOutcome::None => return,
            SearchOutcome::GaveUp => {
                if !self.undecided.contains(&anomaly) {
                    self.undecided.push(anomaly);
                }
                return;
            }
            SearchOutcome::Found { cycle, is_shortest } => (cycle, is_shortest),
        };
        let before = self.found.iter_mut().find(|found| found.anomaly == anomaly);
        let Some(found) = before else {
            self.found.push(CycleAnomaly {
                anomaly,
                components: 1,
                cycle,
                is_shortest,
            });
            return;
        };
        found.components += 1;
        if cycle.steps.len() < found.cycle.steps.len() {
            found.cycle = cycle;
            found.is_shortest = is_shortest;
        }
    }
}
