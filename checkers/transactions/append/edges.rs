//! Infers dependencies between transactions from their lists.
//!
//! An element depends on the one before it (ww), a read on the last element that it saw (wr), and
//! the next element on a read that did not see it (rw). Unobserved appends follow all observed
//! ones. Elements of transactions that failed are skipped.
//!
//! Every reader of the entire list precedes every unobserved appender, which takes a quadratic
//! number of edges. If that is large, set vertices represent the appenders. There are two per
//! append, since a transaction can be both reader and appender and must not precede itself:
//!
//! ```text
//! reader u2 --rw--> [up to u1] --pass--> u1          other readers --rw--> [from u1 on]
//! reader u2 --rw--> [from u3 on] --pass--> u3, [from u4 on], ...
//! ```

use history::{MopKind, MopValue, Outcome};
use rustc_hash::FxHashMap;

use super::lists::ListVersions;
use super::reads::IncompatibleRead;
use crate::graph::{Dep, Edges, Graph};
use crate::id::to_id;
use crate::input::{NEVER, Transactions};
use crate::sets;

pub(crate) fn dependency_graph(
    txns: &Transactions<'_>,
    lists: &ListVersions,
    incompatible: &[IncompatibleRead],
) -> Graph {
    let rw_edges = UnobservedEdges::of(txns, lists, incompatible, txns.len());
    Graph::build(txns.len() + rw_edges.sets, |edges| {
        add_ww_edges(lists, edges);
        rw_edges.add_set_member_edges(lists, edges);
        add_session_edges(txns, lists, edges);
        for read in incompatible {
            if let Some(writer) = read.last {
                edges.add(writer, read.txn, Dep::Wr);
            }
        }
        for_each_prefix_read(txns, incompatible, |txn, key, len| {
            if let Some(writer) = lists.last_writer(key, len) {
                edges.add(writer, txn, Dep::Wr);
            }
            match lists.next_writer(key, len) {
                Some(writer) => edges.add(txn, writer, Dep::Rw),
                None => rw_edges.add_rw_edges(lists, (txn, txn), key, edges),
            }
        });
    })
}

/// Replaces the anti-dependencies of `graph` with edges that order each of
/// [`ListVersions::updates`] before the other unobserved appends to its key. A cycle then shows a
/// lost update.
pub(super) fn lost_update_graph(graph: &Graph, lists: &ListVersions) -> Graph {
    Graph::build(graph.len(), |edges| {
        for from in (0..).take(graph.len()) {
            for edge in graph.outgoing(from) {
                if edge.dep() != Dep::Rw {
                    edges.add(from, edge.target(), edge.dep());
                }
            }
        }
        for &(key, txn) in &lists.updates {
            for &(_, writer) in lists.unobserved_appends(key) {
                edges.add(txn, writer, Dep::Rw);
            }
        }
    })
}

/// Calls `each` with the transaction, key and length of every read that is a prefix of the longest
/// read.
pub(super) fn for_each_prefix_read(
    txns: &Transactions<'_>,
    incompatible: &[IncompatibleRead],
    mut each: impl FnMut(u32, u32, u32),
) {
    let mut others = incompatible.iter().peekable();
    for txn in (0..).take(txns.len()) {
        if txns.outcome[txn as usize] != Outcome::Ok {
            continue;
        }
        for (at, mop) in (0..).zip(txns.mops(txn)) {
            if mop.kind() != MopKind::Read {
                continue;
            }
            if others
                .peek()
                .is_some_and(|read| (read.txn, read.at) == (txn, at))
            {
                others.next();
                continue;
            }
            let len = match mop.value() {
                MopValue::List { len, .. } => len,
                _ => 0,
            };
            each(txn, txns.keys.id(mop.key()), len);
        }
    }
}

/// Adds a ww edge between the writers of consecutive elements.
pub(super) fn add_ww_edges(lists: &ListVersions, edges: &mut Edges) {
    for_each_ww_edge(lists, |_, before, writer| {
        edges.add(before, writer, Dep::Ww)
    });
}

/// Calls `each` with the key and both writers of consecutive elements, if the writers differ.
pub(super) fn for_each_ww_edge(lists: &ListVersions, mut each: impl FnMut(u32, u32, u32)) {
    let mut each = |key, before, writer| {
        if before != writer {
            each(key, before, writer);
        }
    };
    for key in (0..).take(lists.len()) {
        let writers = lists.writers(key).iter();
        let mut last: Option<u32> = None;
        for writer in writers.filter_map(|writer| writer.committed_txn()) {
            if let Some(last) = last {
                each(key, last, writer);
            }
            last = Some(writer);
        }
    }
    let mut before = None;
    for &(key, writer) in lists.all_unobserved_appends() {
        let same = before.filter(|&(other, _)| lists.has_order && other == key);
        let last = match same {
            Some((_, before)) => Some(before),
            None => lists.last_writer(key, lists.longest_read(key).1),
        };
        if let Some(last) = last {
            each(key, last, writer);
        }
        before = Some((key, writer));
    }
}

/// Adds a session edge between consecutive committed transactions of each session.
fn add_session_edges(txns: &Transactions<'_>, lists: &ListVersions, edges: &mut Edges) {
    let mut last = vec![NEVER; txns.session_count as usize];
    for txn in (0..).take(txns.len()) {
        if lists.is_committed(txns, txn) {
            let last = &mut last[txns.session[txn as usize] as usize];
            if *last != NEVER {
                edges.add(*last, txn, Dep::Session);
            }
            *last = txn;
        }
    }
}

/// Anti-dependencies from readers of an entire list to its unobserved appends. Each key uses either
/// direct edges or set vertices.
pub(super) struct UnobservedEdges {
    first_set: FxHashMap<u32, Option<u32>>,
    /// The number of auxiliary vertices that represent sets of writers.
    pub(super) sets: usize,
}

impl UnobservedEdges {
    /// Chooses direct edges or set vertices for each key, and numbers the set vertices from
    /// `first`.
    pub(super) fn of(
        txns: &Transactions<'_>,
        lists: &ListVersions,
        incompatible: &[IncompatibleRead],
        first: usize,
    ) -> UnobservedEdges {
        let mut readers: FxHashMap<u32, usize> = FxHashMap::default();
        let mut keys: Vec<u32> = lists
            .all_unobserved_appends()
            .iter()
            .map(|&(key, _)| key)
            .collect();
        keys.dedup();
        readers.extend(keys.iter().map(|&key| (key, 0)));
        if !keys.is_empty() {
            for_each_prefix_read(txns, incompatible, |_, key, len| {
                if lists.next_writer(key, len).is_none()
                    && let Some(count) = readers.get_mut(&key)
                {
                    *count += 1;
                }
            });
        }
        let mut rw_edges = UnobservedEdges {
            first_set: FxHashMap::default(),
            sets: 0,
        };
        for key in keys {
            let (after, before) = (lists.unobserved_appends(key).len(), readers[&key]);
            // Ordered appends form a chain, so readers need only an edge to the first.
            let is_large = !lists.has_order && sets::need_set_vertices(before, after);
            let set = is_large.then(|| to_id(first + rw_edges.sets));
            rw_edges.first_set.insert(key, set);
            if is_large {
                rw_edges.sets += sets::set_vertex_count(after);
            }
        }
        rw_edges
    }

    /// Adds the edges from each auxiliary set vertex to the writers that it represents.
    pub(super) fn add_set_member_edges(&self, lists: &ListVersions, edges: &mut Edges) {
        let mut keys: Vec<(u32, u32)> = self
            .first_set
            .iter()
            .filter_map(|(&key, &first)| Some((key, first?)))
            .collect();
        keys.sort_unstable();
        for (key, first) in keys {
            let unobserved = lists.unobserved_appends(key);
            sets::add_set_member_edges(unobserved.iter().map(|&(_, writer)| writer), first, edges);
        }
    }

    /// Adds the rw edges of `txn`, which read the entire list of `key`, starting at vertex `from`.
    pub(super) fn add_rw_edges(
        &self,
        lists: &ListVersions,
        (txn, from): (u32, u32),
        key: u32,
        edges: &mut Edges,
    ) {
        let Some(&first) = self.first_set.get(&key) else {
            return;
        };
        let unobserved = lists.unobserved_appends(key);
        let Some(first) = first else {
            let count = if lists.has_order { 1 } else { usize::MAX };
            let others = unobserved.iter().filter(|&&(_, writer)| writer != txn);
            for &(_, writer) in others.take(count) {
                edges.add(from, writer, Dep::Rw);
            }
            return;
        };
        let own = unobserved.binary_search(&(key, txn)).ok();
        sets::add_rw_edges(from, own, unobserved.len(), first, edges);
    }
}
