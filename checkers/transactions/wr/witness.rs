//! Verifies a transaction order independently of the search or, if none exists, finds a small
//! subset of transactions that has none either.

use verdict::{Budget, shrink};

use super::moments::{Moments, OrderQuery};
use super::order::{self, OrderOutcome};
use crate::anomalies::Needs;
use crate::id::number;
use crate::input::NEVER;
use crate::registers::{INIT, Read, Registers};

/// How far a transaction is in an order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    Begun,
    Committed,
}

/// Whether an order of moments explains what all transactions read, and keeps what counts.
pub(super) fn explains(asked: OrderQuery<'_>, order: &[u32]) -> bool {
    let registers = asked.registers;
    let mut states = vec![State::New; registers.len()];
    let mut begun_at = vec![0; registers.len()];
    // Who wrote last to each key, and when.
    let mut current = vec![(INIT, 0); registers.key_count()];
    let mut last_begun = 0;
    for (at, &moment) in (1u32..).zip(order) {
        let (txn, reads, commits) = asked.what(moment);
        if reads {
            let previous = registers.previous[txn as usize];
            let in_session = asked.needs == Needs::Data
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
            let is_late = asked.needs == Needs::Realtime && asked.after[txn as usize] <= last_begun;
            let overlaps = |&key: &u32| current[key as usize].1 > begun_at[txn as usize];
            let is_alone =
                asked.moments != Moments::Apart || !registers.writes(txn).iter().any(overlaps);
            if states[txn as usize] != State::Begun || is_late || !is_alone {
                return false;
            }
            states[txn as usize] = State::Committed;
            for &key in registers.writes(txn) {
                current[key as usize] = (txn, at);
            }
        }
    }
    let mut all = registers.happened.iter().zip(&states);
    all.all(|(&happened, &state)| happened == (state == State::Committed))
}

/// Some transactions by themselves, numbered anew.
pub(super) struct Part {
    pub(super) txns: Vec<u32>,
    /// The keys that they read or wrote, numbered anew too.
    pub(super) keys: Vec<u32>,
    registers: Registers,
    after: Vec<u32>,
}

impl Part {
    pub(super) fn of(asked: OrderQuery<'_>, txns: &[u32]) -> Part {
        let after = |&txn: &u32| {
            let first = asked.after[txn as usize];
            number(txns.partition_point(|&other| other < first))
        };
        let keys = txns.iter().flat_map(|&txn| {
            let read = asked.registers.reads(txn).iter().map(|read| read.key);
            read.chain(asked.registers.writes(txn).iter().copied())
        });
        let mut keys: Vec<u32> = keys.collect();
        keys.sort_unstable();
        keys.dedup();
        Part {
            registers: asked.registers.only(txns, &keys),
            after: txns.iter().map(after).collect(),
            txns: txns.to_vec(),
            keys,
        }
    }

    /// The same asked of them.
    pub(super) fn asked<'a>(&'a self, asked: OrderQuery<'_>) -> OrderQuery<'a> {
        OrderQuery {
            registers: &self.registers,
            after: &self.after,
            moments: asked.moments,
            needs: asked.needs,
        }
    }
}

/// Few of these transactions, which have no order, that have none either, and the weakest order
/// that has to be kept for that. None of them can be left out, as far as that was found out.
pub(super) fn core(asked: OrderQuery<'_>, txns: &[u32], budget: &Budget) -> (Part, Needs) {
    const TESTS_MAX: usize = 500;
    let all = Part::of(asked, txns);
    let without_order = |needs, places: &[u32]| {
        let part = Part::of(all.asked(asked), places);
        let asked = part.asked(OrderQuery { needs, ..asked });
        match order::find(asked, budget) {
            OrderOutcome::None(left) => Some(left.iter().map(|&at| places[at as usize]).collect()),
            _ => None,
        }
    };
    let places = (0..).take(txns.len()).collect();
    let places = shrink::ddmin(places, TESTS_MAX, |places| {
        without_order(asked.needs, places)
    });
    let mut weaker = Needs::ALL.into_iter().filter(|&needs| needs < asked.needs);
    let needs = weaker.find(|&needs| without_order(needs, &places).is_some());
    let txns: Vec<u32> = places.iter().map(|&at| txns[at as usize]).collect();
    (Part::of(asked, &txns), needs.unwrap_or(asked.needs))
}
