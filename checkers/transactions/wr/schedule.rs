//! Maintains a total order of read and commit points under precedence constraints.
//!
//! A transaction's commit point has the transaction's index. It reads at the same point or, if
//! split, at an earlier one, indexed after all commit points. The transactions it reads from commit
//! first, as do its session and real-time predecessors if those orders apply. Links add further
//! constraints. The order always satisfies all of them: [`Schedule::add_precedence`] moves a point
//! earlier together with its predecessors, or reports the conflict.
//!
//! ```text
//! w1 w2 r a b        link r before w2:        w1 r w2 a b
//! ```

use history::NONE;
use std::collections::BTreeSet;

use super::points::{OrderQuery, Precedence, TxnModel};
use crate::anomalies::OrderKind;
use crate::id::to_id;
use crate::input::NEVER;
use crate::registers::INIT;

/// The search decisions and transactions from which a constraint or conflict was derived.
#[derive(Debug, Clone, Default)]
pub(super) struct Premises {
    /// The indices of the precedence constraints involved.
    pub(super) links: BTreeSet<u32>,
    pub(super) txns: BTreeSet<u32>,
    /// The transactions whose real-time predecessors are involved.
    pub(super) began: BTreeSet<u32>,
}

impl Premises {
    pub(super) fn extend(&mut self, more: Premises) {
        self.links.extend(more.links);
        self.txns.extend(more.txns);
        self.began.extend(more.began);
    }
}

/// A precedence constraint, chosen from two alternatives.
struct Link {
    pair: Precedence,
    /// The index of the previous precedence constraint with the same target.
    older: u32,
    /// The premises that ruled out the alternative ordering.
    premises: Premises,
    /// The alternative ordering, unless it has been tried.
    other: Option<Precedence>,
}

/// The constraint index that denotes a real-time edge.
const TIME: u32 = u32::MAX - 1;

/// A total order of all points that satisfies the current constraints.
pub(super) struct Schedule<'a> {
    query: OrderQuery<'a>,
    /// The first real-time successor of each transaction. `began` holds each transaction's own
    /// index, or 0 if its real-time predecessors are no longer enforced.
    pub(super) after: Vec<u32>,
    pub(super) began: Vec<u32>,
    pub(super) order: Vec<u32>,
    positions: Vec<u32>,
    links: Vec<Link>,
    /// For each point, the index of the latest precedence constraint that targets it.
    latest: Vec<u32>,
    /// The search round in which each point was last marked; `by` holds the successor and
    /// constraint that caused the mark.
    rounds: Vec<u32>,
    by: Vec<(u32, u32)>,
    round: u32,
    rest: Vec<u32>,
    pub(super) visits: u64,
}

impl<'a> Schedule<'a> {
    /// Creates a schedule in the order of `txns`, which must respect read dependencies and any
    /// enforced session or real-time order.
    pub(super) fn new(query: OrderQuery<'a>, txns: &[u32], after: Vec<u32>) -> Schedule<'a> {
        let points = match query.points {
            TxnModel::One => query.registers.len(),
            _ => 2 * query.registers.len(),
        };
        let mut schedule = Schedule {
            query,
            began: (0..).take(after.len()).collect(),
            after,
            order: Vec::with_capacity(points),
            positions: vec![NEVER; points],
            links: Vec::new(),
            latest: vec![NONE; points],
            rounds: vec![0; points],
            by: vec![(0, 0); points],
            round: 0,
            rest: Vec::new(),
            visits: 0,
        };
        for &txn in txns {
            let begin = query.read_point(txn);
            for point in [begin, txn] {
                if schedule.positions[point as usize] == NEVER {
                    schedule.positions[point as usize] = to_id(schedule.order.len());
                    schedule.order.push(point);
                }
            }
        }
        schedule
    }

    pub(super) fn heap_bytes(&self) -> u64 {
        (24 * self.positions.len() + 8 * self.began.len()) as u64
    }

    pub(super) fn index_of(&self, point: u32) -> usize {
        self.positions[point as usize] as usize
    }

    /// Adds the constraint that `pair.0` precedes `pair.1`. Fails with the conflicting premises if
    /// that creates a cycle.
    pub(super) fn add_precedence(
        &mut self,
        pair: Precedence,
        premises: Premises,
        other: Option<Precedence>,
    ) -> Result<(), Premises> {
        if self.index_of(pair.0) > self.index_of(pair.1) {
            if self.creates_cycle(pair) {
                return Err(self.cycle_premises(pair));
            }
            self.move_predecessors_earlier(pair);
        }
        self.store_precedence(pair, premises, other);
        Ok(())
    }

    fn store_precedence(
        &mut self,
        pair: Precedence,
        premises: Premises,
        other: Option<Precedence>,
    ) {
        let latest = &mut self.latest[pair.1 as usize];
        let older = std::mem::replace(latest, to_id(self.links.len()));
        self.links.push(Link {
            pair,
            older,
            premises,
            other,
        });
    }

    /// Stops enforcing the real-time predecessors of `txns`, and drops all added constraints, which
    /// may depend on them.
    pub(super) fn drop_realtime_constraints(&mut self, txns: &BTreeSet<u32>) {
        for &txn in txns {
            self.began[txn as usize] = 0;
        }
        for link in self.links.drain(..) {
            self.latest[link.pair.1 as usize] = NONE;
        }
    }

    /// Removes all precedence constraints that depend on a search decision.
    pub(super) fn undo_all_decisions(&mut self) {
        let links = std::mem::take(&mut self.links);
        for link in &links {
            self.latest[link.pair.1 as usize] = NONE;
        }
        for link in links {
            if link.other.is_none() && link.premises.links.is_empty() {
                self.store_precedence(link.pair, link.premises, None);
            }
        }
    }

    /// Removes a precedence constraint and all later ones. Returns its premises and its untried
    /// alternative.
    pub(super) fn backtrack_to(&mut self, link: u32) -> (Premises, Option<Precedence>) {
        loop {
            let last = self.links.pop().expect("a link that was added");
            self.latest[last.pair.1 as usize] = last.older;
            if self.links.len() == link as usize {
                return (last.premises, last.other);
            }
        }
    }

    /// Whether ordering `from` before `to` creates a cycle. Marks the points between them that must
    /// precede `from`.
    fn creates_cycle(&mut self, (from, to): Precedence) -> bool {
        let (low, high) = (self.index_of(to), self.index_of(from));
        self.visits += (high - low) as u64;
        self.round += 1;
        self.rounds[from as usize] = self.round;
        // The marked transaction that began last; its real-time predecessors get marked too.
        let mut last_begun: Option<(u32, u32)> = None;
        for position in (low..=high).rev() {
            let point = self.order[position];
            let (txn, reads, commits) = self.query.decode_point(point);
            if self.rounds[point as usize] != self.round {
                let ended = |&(begun, _): &(u32, u32)| self.after[txn as usize] <= begun;
                match last_begun.filter(ended) {
                    Some((_, later)) if commits => self.mark_predecessor(point, (later, TIME)),
                    _ => continue,
                }
            }
            if point == to {
                return true;
            }
            if reads {
                self.mark_read_dependencies(txn, point);
                let began = self.began[txn as usize];
                if last_begun.is_none_or(|last| last.0 < began) {
                    last_begun = Some((began, point));
                }
            } else {
                self.mark_predecessor(self.query.read_point(txn), (point, NONE));
            }
            let mut link = self.latest[point as usize];
            while link != NONE {
                let Link { pair, older, .. } = self.links[link as usize];
                self.mark_predecessor(pair.0, (point, link));
                link = older;
            }
        }
        false
    }

    fn mark_read_dependencies(&mut self, txn: u32, point: u32) {
        let registers = self.query.registers;
        for read in registers.reads(txn) {
            if read.writer != INIT {
                self.mark_predecessor(read.writer, (point, NONE));
            }
        }
        let previous = registers.previous[txn as usize];
        if self.query.needs > OrderKind::Data && previous != NEVER {
            self.mark_predecessor(previous, (point, NONE));
        }
    }

    fn mark_predecessor(&mut self, point: u32, by: (u32, u32)) {
        let at = point as usize;
        if self.rounds[at] != self.round {
            self.rounds[at] = self.round;
            self.by[at] = by;
        }
    }

    /// The premises of the path from `to` to `from` that [`Schedule::creates_cycle`] marked.
    fn cycle_premises(&self, (from, to): Precedence) -> Premises {
        let mut premises = Premises::default();
        let mut point = to;
        loop {
            premises.txns.insert(self.query.decode_point(point).0);
            if point == from {
                return premises;
            }
            let (later, link) = self.by[point as usize];
            if link == TIME {
                premises.began.insert(self.query.decode_point(later).0);
            } else if link != NONE {
                premises.links.insert(link);
            }
            point = later;
        }
    }

    /// Moves `from` and its marked predecessors before `to`, keeping their relative order.
    fn move_predecessors_earlier(&mut self, (from, to): Precedence) {
        let (low, high) = (self.index_of(to), self.index_of(from));
        let mut next = low;
        self.rest.clear();
        for position in low..=high {
            let point = self.order[position];
            if self.rounds[point as usize] == self.round {
                self.order[next] = point;
                next += 1;
            } else {
                self.rest.push(point);
            }
        }
        self.order[next..=high].copy_from_slice(&self.rest);
        for position in low..=high {
            self.positions[self.order[position] as usize] = to_id(position);
        }
    }
}
