//! Sorts transactions topologically by read dependencies and session order.

use verdict::{Budget, Exhausted};

use crate::input::NEVER;
use crate::registers::{INIT, RegisterTxns};

/// The number of transactions processed between budget checks.
pub(super) const SPEND_EVERY: u32 = 1 << 14;

/// An incremental topological sort. Transactions are offered in invocation order, and each is
/// emitted after its read dependencies and session predecessor.
pub(crate) struct TopoSort<'r> {
    registers: &'r RegisterTxns,
    in_sessions: bool,
    emitted: Vec<bool>,
    /// For each transaction, the head of the list of transactions that wait for it, linked through
    /// `next_waiter`.
    waiting: Vec<u32>,
    next_waiter: Vec<u32>,
    ready: Vec<u32>,
}

impl<'r> TopoSort<'r> {
    pub(crate) fn new(registers: &'r RegisterTxns, in_sessions: bool) -> TopoSort<'r> {
        TopoSort {
            registers,
            in_sessions,
            emitted: vec![false; registers.len()],
            waiting: vec![NEVER; registers.len()],
            next_waiter: vec![NEVER; registers.len()],
            ready: Vec::new(),
        }
    }

    /// Adds a transaction. Returns whether it is ready immediately.
    pub(crate) fn add_txn(&mut self, txn: u32) -> bool {
        match self.unmet_dependency(txn) {
            None => {
                self.ready.push(txn);
                true
            }
            Some(other) => {
                self.next_waiter[txn as usize] = self.waiting[other as usize];
                self.waiting[other as usize] = txn;
                false
            }
        }
    }

    /// Emits the next ready transaction, and re-examines the transactions that were waiting for it.
    pub(crate) fn pop_ready(&mut self) -> Option<u32> {
        let txn = self.ready.pop()?;
        self.emitted[txn as usize] = true;
        let mut waiting = std::mem::replace(&mut self.waiting[txn as usize], NEVER);
        while waiting != NEVER {
            let next = self.next_waiter[waiting as usize];
            self.add_txn(waiting);
            waiting = next;
        }
        Some(txn)
    }

    pub(super) fn is_emitted(&self, txn: u32) -> bool {
        self.emitted[txn as usize]
    }

    fn unmet_dependency(&self, txn: u32) -> Option<u32> {
        let is_missing = |other: &u32| *other != NEVER && !self.emitted[*other as usize];
        let previous = self.registers.previous[txn as usize];
        let previous = Some(previous).filter(|other| self.in_sessions && is_missing(other));
        let writers = || self.registers.reads(txn).iter().map(|read| read.writer);
        previous.or_else(|| writers().find(is_missing))
    }
}

/// The position of each transaction in a topological order; `None` if there is a cycle.
pub(super) fn topological_positions(
    registers: &RegisterTxns,
    in_sessions: bool,
    budget: &Budget,
) -> Result<Option<Vec<u32>>, Exhausted> {
    const { assert!(INIT == NEVER) };
    let mut ready = TopoSort::new(registers, in_sessions);
    let mut positions = vec![NEVER; registers.len()];
    let (mut emitted, mut offered) = (0, 0);
    for txn in (0..).take(registers.len()) {
        if txn % SPEND_EVERY == 0 {
            budget.spend(u64::from(SPEND_EVERY))?;
        }
        if !registers.committed[txn as usize] {
            continue;
        }
        offered += 1;
        ready.add_txn(txn);
        while let Some(txn) = ready.pop_ready() {
            positions[txn as usize] = emitted;
            emitted += 1;
        }
    }
    Ok((emitted == offered).then_some(positions))
}
