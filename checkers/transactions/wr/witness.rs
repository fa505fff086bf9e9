//! Verifies a transaction order independently of the search or, if none exists, finds a small
//! subset of transactions that has none either.

use verdict::{Budget, shrink};

use super::order::{self, OrderOutcome};
use super::points::{OrderQuery, TxnModel};
use crate::anomalies::OrderKind;
use crate::id::to_id;
use crate::input::NEVER;
use crate::registers::{INIT, Read, RegisterTxns};

/// The state of a transaction while an order is replayed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    Begun,
    Committed,
}

/// Whether an order of read and commit points explains all reads, and respects session and
/// real-time order if they apply.
pub(super) fn is_valid_order(query: OrderQuery<'_>, order: &[u32]) -> bool {
    let registers = query.registers;
    let mut states = vec![State::New; registers.len()];
    let mut begun_at = vec![0; registers.len()];
    // The last writer of each key, and its commit position.
    let mut current = vec![(INIT, 0); registers.key_count()];
    let mut last_begun = 0;
    for (at, &point) in (1u32..).zip(order) {
        let (txn, reads, commits) = query.decode_point(point);
        if reads {
            let previous = registers.previous[txn as usize];
            let in_session = query.needs == OrderKind::Data
                || previous == NEVER
                || states[previous as usize] == State::Committed;
            let is_current = |read: &Read| current[read.key as usize].0 == read.writer;
            let explained = registers.reads(txn).iter().all(is_current);
            if states[txn as usize] != State::New || !in_session || !explained {
                return false;
            }
            states[txn as usize] = State::Begun;
            begun_at[txn as usize] = at;
            last_begun = last_begun.max(txn);
        }
        if commits {
            let is_late =
                query.needs == OrderKind::Realtime && query.after[txn as usize] <= last_begun;
            let overlaps = |&key: &u32| current[key as usize].1 > begun_at[txn as usize];
            let is_alone = query.points != TxnModel::Disjoint
                || !registers.written_keys(txn).iter().any(overlaps);
            if states[txn as usize] != State::Begun || is_late || !is_alone {
                return false;
            }
            states[txn as usize] = State::Committed;
            for &key in registers.written_keys(txn) {
                current[key as usize] = (txn, at);
            }
        }
    }
    let mut all = registers.committed.iter().zip(&states);
    all.all(|(&committed, &state)| committed == (state == State::Committed))
}

/// A subset of the transactions, renumbered.
pub(super) struct TxnSubset {
    pub(super) txns: Vec<u32>,
    /// The original id of each key that the subset accesses.
    pub(super) keys: Vec<u32>,
    registers: RegisterTxns,
    after: Vec<u32>,
}

impl TxnSubset {
    pub(super) fn of(query: OrderQuery<'_>, txns: &[u32]) -> TxnSubset {
        let after = |&txn: &u32| {
            let first = query.after[txn as usize];
            to_id(txns.partition_point(|&other| other < first))
        };
        let keys = txns.iter().flat_map(|&txn| {
            let read = query.registers.reads(txn).iter().map(|read| read.key);
            read.chain(query.registers.written_keys(txn).iter().copied())
        });
        let mut keys: Vec<u32> = keys.collect();
        keys.sort_unstable();
        keys.dedup();
        TxnSubset {
            registers: query.registers.restrict_to(txns, &keys),
            after: txns.iter().map(after).collect(),
            txns: txns.to_vec(),
            keys,
        }
    }

    pub(super) fn restrict_query<'a>(&'a self, query: OrderQuery<'_>) -> OrderQuery<'a> {
        OrderQuery {
            registers: &self.registers,
            after: &self.after,
            points: query.points,
            needs: query.needs,
        }
    }
}

/// Shrinks `txns`, which have no valid order, to a small subset that has none either; it is minimal
/// unless a limit is reached. Also returns the weakest ordering constraint that the conflict needs.
pub(super) fn minimal_unorderable_subset(
    query: OrderQuery<'_>,
    txns: &[u32],
    budget: &Budget,
) -> (TxnSubset, OrderKind) {
    const TESTS_MAX: usize = 500;
    let all = TxnSubset::of(query, txns);
    let without_order = |needs, positions: &[u32]| {
        let subset = TxnSubset::of(all.restrict_query(query), positions);
        let query = subset.restrict_query(OrderQuery { needs, ..query });
        match order::find_order(query, budget) {
            OrderOutcome::None(left) => {
                Some(left.iter().map(|&at| positions[at as usize]).collect())
            }
            _ => None,
        }
    };
    let positions = (0..).take(txns.len()).collect();
    let positions = shrink::ddmin(positions, TESTS_MAX, |positions| {
        without_order(query.needs, positions)
    });
    let mut weaker = OrderKind::ALL
        .into_iter()
        .filter(|&needs| needs < query.needs);
    let needs = weaker.find(|&needs| without_order(needs, &positions).is_some());
    let txns: Vec<u32> = positions.iter().map(|&at| txns[at as usize]).collect();
    (TxnSubset::of(query, &txns), needs.unwrap_or(query.needs))
}
