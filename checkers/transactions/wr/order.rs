//! Searches for a transaction order that explains all reads. Exact unless the search is abandoned.
//!
//! Transactions are arranged in invocation order and scanned from the start. Because each value
//! identifies its write, a stale read can be resolved in two ways:
//!
//! ```text
//! w1 ... w2 ... r reads w1        r is before w2, or w2 is before w1
//! ```
//!
//! The search picks one, repairs the order ([`Schedule::add_precedence`]) and resumes where it
//! changed. If neither is possible, it reverses the latest choice that caused the conflict; if none
//! remains, no order exists. Transactions take effect close to their invocation, so steps are short
//! and the total is usually O(n k) for k concurrent transactions. For this reason real-time order
//! is kept even if the level does not require it, except for transactions where that proves
//! impossible. The general problem is NP-complete (Papadimitriou 1979), so the search is bounded.
//!
//! For snapshot isolation, each transaction has a separate read point, and two writers of the same
//! key must not overlap: one must begin after the other commits.

use verdict::{Budget, Exhausted};

use super::points::{OrderQuery, OrderingChoice, Precedence, TxnModel};
use super::schedule::{Premises, Schedule};
use crate::anomalies::OrderKind;
use crate::input::NEVER;
use crate::registers::{INIT, Read};
use crate::walk::SPEND_EVERY;
use crate::walk::VISITS_MAX;
use crate::weak::TopoSort;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OrderOutcome {
    /// A valid order of all read and commit points, numbered as in [`Schedule`].
    Order(Vec<u32>),
    /// No valid order exists; this subset of the transactions already has none.
    None(Vec<u32>),
    /// The search was abandoned after ordering `ordered` transactions.
    GaveUp {
        ordered: usize,
        /// The exhausted budget limit; `None` if the search hit its own limit.
        limit: Option<Exhausted>,
    },
}

/// The number of conflicts before the first restart; it grows by half after each restart.
const RESTART_AFTER: u64 = 100;

pub(super) fn find_order(query: OrderQuery<'_>, budget: &Budget) -> OrderOutcome {
    let registers = query.registers;
    let members = (0..).take(registers.len());
    let members = members.filter(|&txn| registers.committed[txn as usize]);
    let mut after = query.after.to_vec();
    let Some(txns) = sort_txns_topologically(query, members.clone(), &mut after) else {
        return OrderOutcome::None(members.collect());
    };
    let schedule = Schedule::new(query, &txns, after);
    let held = budget.hold(registers.heap_bytes() + schedule.heap_bytes());
    let search = OrderSearch {
        query,
        schedule,
        done: 0,
        committed: 0,
        committed_max: 0,
        current: vec![INIT; registers.key_count()],
        overwritten: vec![INIT; registers.version_count()],
        conflicts: 0,
        restart_after: RESTART_AFTER,
    };
    match held.and_then(|()| budget.spend(txns.len() as u64)) {
        Ok(()) => search.find_valid_order(budget),
        Err(limit) => search.undecided_outcome(Some(limit)),
    }
}

/// Sorts the transactions topologically, as close to invocation order as possible; `None` if their
/// dependencies are cyclic.
fn sort_txns_topologically(
    query: OrderQuery<'_>,
    members: impl Iterator<Item = u32>,
    after: &mut [u32],
) -> Option<Vec<u32>> {
    let mut ready = TopoSort::new(query.registers, query.needs > OrderKind::Data);
    let mut txns = Vec::with_capacity(query.registers.len());
    let (mut count, mut last_begun) = (0, 0);
    for txn in members {
        count += 1;
        ready.add_txn(txn);
        while let Some(txn) = ready.pop_ready() {
            // The transaction depends on one of its real-time successors.
            if after[txn as usize] <= last_begun {
                if query.needs == OrderKind::Realtime {
                    return None;
                }
                after[txn as usize] = NEVER;
            }
            last_begun = last_begun.max(txn);
            txns.push(txn);
        }
    }
    (txns.len() == count).then_some(txns)
}

struct OrderSearch<'a> {
    query: OrderQuery<'a>,
    schedule: Schedule<'a>,
    /// The number of read and commit points replayed so far. `committed` counts the commits among
    /// them, and `committed_max` is its maximum.
    done: usize,
    committed: usize,
    committed_max: usize,
    /// The last writer of each key. `overwritten` has the previous writer for each version.
    current: Vec<u32>,
    overwritten: Vec<u32>,
    /// The number of conflicts since the last restart.
    conflicts: u64,
    restart_after: u64,
}

impl OrderSearch<'_> {
    fn find_valid_order(mut self, budget: &Budget) -> OrderOutcome {
        let mut charged = 0;
        while let Some(&point) = self.schedule.order.get(self.done) {
            let Some(alternatives) = self.find_conflict(point) else {
                self.replay_start_or_commit(point);
                continue;
            };
            if let Err(txns) = self.resolve_conflict(alternatives) {
                return OrderOutcome::None(txns);
            }
            if self.schedule.visits > charged + SPEND_EVERY {
                let spent = budget.spend(self.schedule.visits - charged);
                charged = self.schedule.visits;
                if spent.is_err() || charged > VISITS_MAX {
                    return self.undecided_outcome(spent.err());
                }
            }
        }
        OrderOutcome::Order(self.schedule.order)
    }

    fn undecided_outcome(&self, limit: Option<Exhausted>) -> OrderOutcome {
        OrderOutcome::GaveUp {
            ordered: self.committed_max,
            limit,
        }
    }

    fn replay_start_or_commit(&mut self, point: u32) {
        let (txn, _, commits) = self.query.decode_point(point);
        self.done += 1;
        if !commits {
            return;
        }
        self.committed += 1;
        self.committed_max = self.committed_max.max(self.committed);
        for (key, version) in self.query.registers.written_versions(txn) {
            let current = &mut self.current[key as usize];
            self.overwritten[version as usize] = std::mem::replace(current, txn);
        }
    }

    /// Undoes the replayed reads and commits from `position` on.
    fn rewind_to(&mut self, position: usize) {
        while self.done > position {
            self.done -= 1;
            let (txn, _, commits) = self.query.decode_point(self.schedule.order[self.done]);
            if !commits {
                continue;
            }
            self.committed -= 1;
            for (key, version) in self.query.registers.written_versions(txn) {
                self.current[key as usize] = self.overwritten[version as usize];
            }
        }
    }

    /// If the transaction has a stale read or write conflict at `point`, returns the two orderings
    /// that would resolve it.
    fn find_conflict(&self, point: u32) -> Option<OrderingChoice> {
        let registers = self.query.registers;
        let (txn, reads, _) = self.query.decode_point(point);
        if reads {
            let is_stale = |read: &&Read| self.current[read.key as usize] != read.writer;
            let read = registers.reads(txn).iter().find(is_stale)?;
            let missed = self.next_writer(*read);
            return Some(self.query.read_write_orderings(txn, *read, missed));
        }
        if self.query.points != TxnModel::Disjoint {
            return None;
        }
        let begin = self.query.read_point(txn);
        let others = registers.written_keys(txn).iter();
        let mut others = others.map(|&key| self.current[key as usize]);
        let overlaps = |&other: &u32| {
            other != INIT && self.schedule.index_of(other) > self.schedule.index_of(begin)
        };
        let other = others.find(overlaps)?;
        Some(self.query.write_write_orderings(other, txn))
    }

    /// The first transaction that overwrote the version that `read` returned.
    fn next_writer(&self, read: Read) -> u32 {
        let mut next_writer = self.current[read.key as usize];
        loop {
            let version = self.query.registers.written_version(next_writer, read.key);
            let before = self.overwritten[version.expect("the transaction wrote the key") as usize];
            if before == read.writer {
                return next_writer;
            }
            next_writer = before;
        }
    }

    /// Enforces one of two alternative orderings, backtracking if needed. If no choice remains,
    /// fails with a set of transactions that has no valid order.
    fn resolve_conflict(&mut self, alternatives: OrderingChoice) -> Result<(), Vec<u32>> {
        let OrderingChoice { one, mut other } = alternatives;
        let Err(mut conflict) = self.add_precedence(one, Premises::default(), other) else {
            return Ok(());
        };
        self.conflicts += 1;
        if self.conflicts > self.restart_after {
            self.conflicts = 0;
            self.restart_after += self.restart_after / 2;
            self.schedule.undo_all_decisions();
            return Ok(());
        }
        loop {
            if let Some(pair) = other {
                match self.add_precedence(pair, conflict.clone(), None) {
                    Ok(()) => return Ok(()),
                    Err(more) => conflict.extend(more),
                }
            }
            let Some(last) = conflict.links.pop_last() else {
                if self.query.needs < OrderKind::Realtime && !conflict.began.is_empty() {
                    self.schedule.drop_realtime_constraints(&conflict.began);
                    return Ok(());
                }
                return Err(conflict.txns.into_iter().collect());
            };
            let premises;
            (premises, other) = self.schedule.backtrack_to(last);
            conflict.extend(premises);
        }
    }

    fn add_precedence(
        &mut self,
        pair: Precedence,
        premises: Premises,
        other: Option<Precedence>,
    ) -> Result<(), Premises> {
        let to = self.schedule.index_of(pair.1);
        if to < self.schedule.index_of(pair.0) {
            self.rewind_to(to);
        }
        self.schedule.add_precedence(pair, premises, other)
    }
}
