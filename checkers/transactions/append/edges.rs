//! Infers dependencies between transactions from their lists.
//!
//! An element depends on the one before it (ww), a read on the last element that it saw (wr), and
//! the next element on a read that did not see it (rw). Unobserved appends follow all observed
//! ones. Elements of transactions that failed are skipped.
//!
//! Every reader of the whole list precedes every unobserved appender, which takes a quadratic
//! number of edges. If that is large, set vertices represent the appenders. There are two per
//! append, since a transaction can be both reader and appender and must not precede itself:
//!
//! ```text
//! reader u2 --rw--> [up to u1] --pass--> u1          other readers --rw--> [from u1 on]
//! reader u2 --rw--> [from u3 on] --pass--> u3, [from u4 on], ...
//! ```

use history::{MopKind, MopValue, Outcome};
use rustc_hash::FxHashMap;

use super::lists::Lists;
use super::reads::Incompatible;
use crate::graph::{Dep, Edges, Graph};
use crate::id::number;
use crate::input::{NEVER, Transactions};
use crate::sets;

/// The graph of the dependencies between these transactions.
pub(crate) fn graph(
    txns: &Transactions<'_>,
    lists: &Lists,
    incompatible: &[Incompatible],
) -> Graph {
    let tails = Tails::of(txns, lists, incompatible, txns.len());
    Graph::build(txns.len() + tails.sets, |edges| {
        appended(lists, edges);
        tails.add(lists, edges);
        sessions(txns, lists, edges);
        for read in incompatible {
            if let Some(writer) = read.last {
                edges.add(writer, read.txn, Dep::Wr);
            }
        }
        for_all_reads(txns, incompatible, |txn, key, len| {
            if let Some(writer) = lists.last(key, len) {
                edges.add(writer, txn, Dep::Wr);
            }
            match lists.next(key, len) {
                Some(writer) => edges.add(txn, writer, Dep::Rw),
                None => tails.read(lists, (txn, txn), key, edges),
            }
        });
    })
}

/// The same graph with only those anti-dependencies by which updates of what nobody read have to be
/// next if none is lost.
pub(super) fn updates(graph: &Graph, lists: &Lists) -> Graph {
    Graph::build(graph.len(), |edges| {
        for from in (0..).take(graph.len()) {
            for edge in graph.from(from) {
                if edge.dep() != Dep::Rw {
                    edges.add(from, edge.target(), edge.dep());
                }
            }
        }
        for &(key, txn) in &lists.updates {
            for &(_, writer) in lists.unseen(key) {
                edges.add(txn, writer, Dep::Rw);
            }
        }
    })
}

/// Calls `each` with transaction, key and length of every read that is a beginning of the longest.
pub(super) fn for_all_reads(
    txns: &Transactions<'_>,
    incompatible: &[Incompatible],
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
            each(txn, txns.keys.number(mop.key()), len);
        }
    }
}

/// Each element after the one before it.
pub(super) fn appended(lists: &Lists, edges: &mut Edges) {
    for_all_appended(lists, |_, before, writer| {
        edges.add(before, writer, Dep::Ww)
    });
}

/// Calls `each` with key, the transaction that appended an element, and the one that appended the
/// next, which is another.
pub(super) fn for_all_appended(lists: &Lists, mut each: impl FnMut(u32, u32, u32)) {
    let mut each = |key, before, writer| {
        if before != writer {
            each(key, before, writer);
        }
    };
    for key in (0..).take(lists.len()) {
        let writers = lists.writers(key).iter();
        let mut last: Option<u32> = None;
        for writer in writers.filter_map(|writer| writer.happened()) {
            if let Some(last) = last {
                each(key, last, writer);
            }
            last = Some(writer);
        }
    }
    let mut before = None;
    for &(key, writer) in lists.all_unseen() {
        let same = before.filter(|&(other, _)| lists.has_order && other == key);
        let last = match same {
            Some((_, before)) => Some(before),
            None => lists.last(key, lists.longest(key).1),
        };
        if let Some(last) = last {
            each(key, last, writer);
        }
        before = Some((key, writer));
    }
}

/// Each transaction that happened after the one before it in its session.
fn sessions(txns: &Transactions<'_>, lists: &Lists, edges: &mut Edges) {
    let mut last = vec![NEVER; txns.session_count as usize];
    for txn in (0..).take(txns.len()) {
        if lists.happened(txns, txn) {
            let last = &mut last[txns.session[txn as usize] as usize];
            if *last != NEVER {
                edges.add(*last, txn, Dep::Session);
            }
            *last = txn;
        }
    }
}

/// What comes after whole lists: for each key with appends that nobody read, whether its readers
/// are before them one by one or by sets, and where those sets begin.
pub(super) struct Tails {
    first_set: FxHashMap<u32, Option<u32>>,
    /// How many sets there are.
    pub(super) sets: usize,
}

impl Tails {
    /// Those of a graph whose vertices from `first` on are to be the sets.
    pub(super) fn of(
        txns: &Transactions<'_>,
        lists: &Lists,
        incompatible: &[Incompatible],
        first: usize,
    ) -> Tails {
        let mut readers: FxHashMap<u32, usize> = FxHashMap::default();
        let mut keys: Vec<u32> = lists.all_unseen().iter().map(|&(key, _)| key).collect();
        keys.dedup();
        readers.extend(keys.iter().map(|&key| (key, 0)));
        if !keys.is_empty() {
            for_all_reads(txns, incompatible, |_, key, len| {
                if lists.next(key, len).is_none()
                    && let Some(count) = readers.get_mut(&key)
                {
                    *count += 1;
                }
            });
        }
        let mut tails = Tails {
            first_set: FxHashMap::default(),
            sets: 0,
        };
        for key in keys {
            let (after, before) = (lists.unseen(key).len(), readers[&key]);
            // In an order each is before the next one, and readers before the first.
            let is_large = !lists.has_order && sets::are_better(before, after);
            let set = is_large.then(|| number(first + tails.sets));
            tails.first_set.insert(key, set);
            if is_large {
                tails.sets += sets::of(after);
            }
        }
        tails
    }

    /// The edges of the sets: first those from each append on, then those up to each.
    pub(super) fn add(&self, lists: &Lists, edges: &mut Edges) {
        let mut keys: Vec<(u32, u32)> = self
            .first_set
            .iter()
            .filter_map(|(&key, &first)| Some((key, first?)))
            .collect();
        keys.sort_unstable();
        for (key, first) in keys {
            let unseen = lists.unseen(key);
            sets::add(unseen.iter().map(|&(_, writer)| writer), first, edges);
        }
    }

    /// The edges of a transaction that read a whole list, from a vertex that stands for it.
    pub(super) fn read(&self, lists: &Lists, (txn, from): (u32, u32), key: u32, edges: &mut Edges) {
        let Some(&first) = self.first_set.get(&key) else {
            return;
        };
        let unseen = lists.unseen(key);
        let Some(first) = first else {
            let count = if lists.has_order { 1 } else { usize::MAX };
            let others = unseen.iter().filter(|&&(_, writer)| writer != txn);
            for &(_, writer) in others.take(count) {
                edges.add(from, writer, Dep::Rw);
            }
            return;
        };
        let own = unseen.binary_search(&(key, txn)).ok();
        sets::read(from, own, unseen.len(), first, edges);
    }
}
