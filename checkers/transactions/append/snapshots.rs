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

use super::edges::{self, Tails};
use super::lists::Lists;
use crate::anomalies::Needs;
use crate::cycles::{self, Cycles};
use crate::dsg::Dsg;
use crate::graph::{Dep, Edges, Graph};
use crate::id::number;
use crate::input::{NEVER, Transactions};
use crate::walk::{Class, Cycle};

/// Looks for a cycle of one of the classes of moments.
pub(super) fn find(
    txns: &Transactions<'_>,
    lists: &Lists,
    (class, needs): (Class, Needs),
    budget: &Budget,
) -> Cycles {
    let moments = Moments::of(txns, lists, class);
    let dsg = moments.dsg(needs);
    let (sought, anomaly) = ([(cycles::ALL, &[class][..])], class.base().with(needs));
    let mut found = cycles::find_some(&dsg, &sought, anomaly, |_| false, budget);
    let all = found.found.iter_mut().map(|found| &mut found.cycle);
    for cycle in all.chain(&mut found.each) {
        moments.merge(cycle);
    }
    found
}

/// The moments of transactions: vertices after those of the transactions, which are their commits.
struct Moments<'a, 'h> {
    txns: &'a Transactions<'h>,
    lists: &'a Lists,
    class: Class,
    /// The transaction of each moment, in order.
    of: Vec<u32>,
    /// Transactions and keys with who appended to them before, in order; only where appends have
    /// moments.
    overwritten: Vec<(u32, u32, u32)>,
}

impl<'a, 'h> Moments<'a, 'h> {
    fn of(txns: &'a Transactions<'h>, lists: &'a Lists, class: Class) -> Moments<'a, 'h> {
        let mut moments = Moments {
            txns,
            lists,
            class,
            of: Vec::new(),
            overwritten: Vec::new(),
        };
        if class == Class::GMonotonic {
            let add = |key, before, writer| moments.overwritten.push((writer, key, before));
            edges::for_all_appended(lists, add);
            moments.overwritten.sort_unstable();
        }
        for txn in (0..).take(txns.len()) {
            let count = moments.micro_operations(txn).count();
            let count = match class {
                Class::PrefixViolation => count.min(1),
                _ => count,
            };
            moments.of.extend((0..count).map(|_| txn));
        }
        moments
    }

    /// The micro-operations that have a moment, or share one.
    fn micro_operations(&self, txn: u32) -> impl Iterator<Item = Mop> {
        let happened = self.lists.happened(self.txns, txn);
        let mops = self.txns.mops(txn).iter().copied();
        let is_answered = self.txns.outcome[txn as usize] == history::Outcome::Ok;
        let has_one = move |mop: &Mop| match mop.kind() {
            MopKind::Read => is_answered,
            _ => self.class == Class::GMonotonic,
        };
        mops.filter(move |mop| happened && has_one(mop))
    }

    fn dsg(&self, needs: Needs) -> Dsg {
        let vertices = self.txns.len() + self.of.len();
        let tails = Tails::of(self.txns, self.lists, &[], vertices);
        let graph = Graph::build(vertices + tails.sets, |edges| {
            edges::appended(self.lists, edges);
            tails.add(self.lists, edges);
            let mut last = vec![NEVER; self.txns.session_count as usize];
            let mut next = number(self.txns.len());
            for txn in (0..).take(self.txns.len()) {
                if !self.lists.happened(self.txns, txn) {
                    continue;
                }
                let session = &mut last[self.txns.session[txn as usize] as usize];
                let mut before = std::mem::replace(session, txn);
                if needs == Needs::Data {
                    before = NEVER;
                }
                let first = next;
                for mop in self.micro_operations(txn) {
                    if next == first || self.class != Class::PrefixViolation {
                        if before != NEVER {
                            edges.add(before, next, Dep::Session);
                        }
                        before = next;
                        next += 1;
                    }
                    self.depend((txn, next - 1), mop, &tails, edges);
                }
                if before != NEVER {
                    edges.add(before, txn, Dep::Session);
                }
            }
        });
        let after = vec![number(vertices); vertices];
        Dsg { graph, after }
    }

    /// The dependencies of a micro-operation at a moment.
    fn depend(&self, (txn, moment): (u32, u32), mop: Mop, tails: &Tails, edges: &mut Edges) {
        let lists = self.lists;
        let key = self.txns.keys.number(mop.key());
        if mop.kind() == MopKind::Append {
            let place = |other: &(u32, u32, u32)| (other.0, other.1) < (txn, key);
            let first = self.overwritten.partition_point(place);
            let same = self.overwritten[first..].iter();
            for &(_, _, before) in same.take_while(|other| (other.0, other.1) == (txn, key)) {
                edges.add(before, moment, Dep::Ww);
            }
            return;
        }
        let len = match mop.value() {
            MopValue::List { len, .. } => lists.of_others(key, len, txn),
            _ => 0,
        };
        if let Some(writer) = lists.last(key, len) {
            edges.add(writer, moment, Dep::Wr);
        }
        match lists.next(key, len) {
            Some(writer) if writer == txn => {}
            Some(writer) => edges.add(moment, writer, Dep::Rw),
            None => tails.read(lists, (txn, moment), key, edges),
        }
    }

    /// Makes a cycle of moments one of transactions.
    fn merge(&self, cycle: &mut Cycle) {
        let first = self.txns.len();
        let txn = |vertex: u32| match (vertex as usize).checked_sub(first) {
            Some(at) => self.of[at],
            None => vertex,
        };
        let steps: Vec<(u32, Dep)> = cycle
            .steps
            .iter()
            .map(|&(at, dep)| (txn(at), dep))
            .collect();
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
