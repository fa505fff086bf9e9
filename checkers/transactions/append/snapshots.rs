//! Checks snapshot-based levels by finding cycles among read and commit points.
//!
//! ```text
//! one snapshot each   T1: reads --session--> commits     T2: reads --session--> commits
//!                                              |                ^
//!                                              +-------wr-------+   T2 read what T1 appended
//! ```
//!
//! A read follows the commits that it observed and precedes those that it missed. With one read
//! point per transaction, a cycle shows that the transactions cannot each read a prefix of the
//! commit order; with one point per read, that the individual reads cannot. With one point per read
//! and per write, cycles with one anti-dependency are G-monotonic (Adya 1999 splits one transaction
//! at a time; such a cycle passes only through the commits of the others).

use history::{Mop, MopKind, MopValue};
use verdict::Budget;

use super::edges::{self, UnobservedEdges};
use super::lists::ListVersions;
use crate::anomalies::OrderKind;
use crate::cycles::{self, Cycles};
use crate::dsg::Dsg;
use crate::graph::{Dep, Edges, Graph};
use crate::id::to_id;
use crate::input::{NEVER, Transactions};
use crate::walk::{Cycle, CycleClass};

pub(super) fn find_cycles(
    txns: &Transactions<'_>,
    lists: &ListVersions,
    (class, needs): (CycleClass, OrderKind),
    budget: &Budget,
) -> Cycles {
    let points = PointGraph::of(txns, lists, class);
    let dsg = points.build_dsg(needs);
    let (sought, anomaly) = (
        [(cycles::ALL, &[class][..])],
        class.anomaly_kind().with_order(needs),
    );
    let mut found = cycles::find_cycles_by_class(&dsg, &sought, anomaly, |_| false, budget);
    let all = found.found.iter_mut().map(|found| &mut found.cycle);
    for cycle in all.chain(&mut found.each) {
        points.merge_points_into_txns(cycle);
    }
    found
}

/// A transaction graph with extra vertices ("points") for reads and writes. Each transaction's own
/// vertex represents its commit.
struct PointGraph<'a, 'h> {
    txns: &'a Transactions<'h>,
    lists: &'a ListVersions,
    class: CycleClass,
    /// The transaction that each read or write vertex belongs to, sorted.
    of: Vec<u32>,
    /// Writer, key and previous writer of each append, sorted; filled only for G-monotonic.
    overwritten: Vec<(u32, u32, u32)>,
}

impl<'a, 'h> PointGraph<'a, 'h> {
    fn of(
        txns: &'a Transactions<'h>,
        lists: &'a ListVersions,
        class: CycleClass,
    ) -> PointGraph<'a, 'h> {
        let mut points = PointGraph {
            txns,
            lists,
            class,
            of: Vec::new(),
            overwritten: Vec::new(),
        };
        if class == CycleClass::GMonotonic {
            let add = |key, before, writer| points.overwritten.push((writer, key, before));
            edges::for_each_ww_edge(lists, add);
            points.overwritten.sort_unstable();
        }
        for txn in (0..).take(txns.len()) {
            let count = points.mops_with_vertices(txn).count();
            let count = match class {
                CycleClass::PrefixViolation => count.min(1),
                _ => count,
            };
            points.of.extend((0..count).map(|_| txn));
        }
        points
    }

    /// The micro-operations of `txn` that are represented by a read or write vertex.
    fn mops_with_vertices(&self, txn: u32) -> impl Iterator<Item = Mop> {
        let committed = self.lists.is_committed(self.txns, txn);
        let mops = self.txns.mops(txn).iter().copied();
        let is_ok = self.txns.outcome[txn as usize] == history::Outcome::Ok;
        let has_point = move |mop: &Mop| match mop.kind() {
            MopKind::Read => is_ok,
            _ => self.class == CycleClass::GMonotonic,
        };
        mops.filter(move |mop| committed && has_point(mop))
    }

    fn build_dsg(&self, needs: OrderKind) -> Dsg {
        let vertices = self.txns.len() + self.of.len();
        let rw_edges = UnobservedEdges::of(self.txns, self.lists, &[], vertices);
        let graph = Graph::build(vertices + rw_edges.sets, |edges| {
            edges::add_ww_edges(self.lists, edges);
            rw_edges.add_set_member_edges(self.lists, edges);
            let mut last = vec![NEVER; self.txns.session_count as usize];
            let mut next = to_id(self.txns.len());
            for txn in (0..).take(self.txns.len()) {
                if !self.lists.is_committed(self.txns, txn) {
                    continue;
                }
                let session = &mut last[self.txns.session[txn as usize] as usize];
                let mut before = std::mem::replace(session, txn);
                if needs == OrderKind::Data {
                    before = NEVER;
                }
                let first = next;
                for mop in self.mops_with_vertices(txn) {
                    if next == first || self.class != CycleClass::PrefixViolation {
                        if before != NEVER {
                            edges.add(before, next, Dep::Session);
                        }
                        before = next;
                        next += 1;
                    }
                    self.add_edges((txn, next - 1), mop, &rw_edges, edges);
                }
                if before != NEVER {
                    edges.add(before, txn, Dep::Session);
                }
            }
        });
        let after = vec![to_id(vertices); vertices];
        Dsg { graph, after }
    }

    /// Adds the dependency edges of a micro-operation to its vertex `point`.
    fn add_edges(
        &self,
        (txn, point): (u32, u32),
        mop: Mop,
        rw_edges: &UnobservedEdges,
        edges: &mut Edges,
    ) {
        let lists = self.lists;
        let key = self.txns.keys.id(mop.key());
        if mop.kind() == MopKind::Append {
            let is_earlier = |other: &(u32, u32, u32)| (other.0, other.1) < (txn, key);
            let first = self.overwritten.partition_point(is_earlier);
            let same = self.overwritten[first..].iter();
            for &(_, _, before) in same.take_while(|other| (other.0, other.1) == (txn, key)) {
                edges.add(before, point, Dep::Ww);
            }
            return;
        }
        let len = match mop.value() {
            MopValue::List { len, .. } => lists.len_without_own_appends(key, len, txn),
            _ => 0,
        };
        if let Some(writer) = lists.last_writer(key, len) {
            edges.add(writer, point, Dep::Wr);
        }
        match lists.next_writer(key, len) {
            Some(writer) if writer == txn => {}
            Some(writer) => edges.add(point, writer, Dep::Rw),
            None => rw_edges.add_rw_edges(lists, (txn, point), key, edges),
        }
    }

    fn merge_points_into_txns(&self, cycle: &mut Cycle) {
        let first = self.txns.len();
        let txn = |vertex: u32| match (vertex as usize).checked_sub(first) {
            Some(at) => self.of[at],
            None => vertex,
        };
        let steps = Vec::from_iter(cycle.steps.iter().map(|&(at, dep)| (txn(at), dep)));
        let next = |at: usize| steps[(at + 1) % steps.len()].0;
        let is_inner = |at: usize| steps[at].1 == Dep::Session && steps[at].0 == next(at);
        cycle.steps = (0..steps.len())
            .filter(|&at| !is_inner(at))
            .map(|at| steps[at])
            .collect();
        let earliest = (0..cycle.steps.len()).min_by_key(|&at| cycle.steps[at].0);
        cycle.steps.rotate_left(earliest.unwrap_or(0));
    }
}
