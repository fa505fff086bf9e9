//! Presents lists as registers with a known version order, for visibility checks. A list read
//! becomes a read of the version that its last element created.

use history::{MopKind, MopValue, Outcome};

use super::lists::ListVersions;
use crate::input::Transactions;
use crate::registers::{INIT, Read, RegisterTxns};

/// List transactions viewed as register transactions with a known version order.
pub(super) struct RegisterView {
    pub(super) registers: RegisterTxns,
    /// The position of each version in its list.
    pub(super) positions: Vec<u32>,
}

/// The list position given to appends that were never read, which follow all others.
const LAST: u32 = u32::MAX;

impl RegisterView {
    pub(super) fn of(txns: &Transactions<'_>, lists: &ListVersions) -> RegisterView {
        let committed = (0..).take(txns.len());
        let committed = committed.map(|txn| lists.is_committed(txns, txn)).collect();
        let registers = RegisterTxns::from_accesses(txns, committed, |txn, reads, writes| {
            for mop in txns.mops(txn) {
                let key = txns.keys.id(mop.key());
                let len = match (mop.kind(), mop.value()) {
                    (MopKind::Append, _) => {
                        writes.push(key);
                        continue;
                    }
                    _ if txns.outcome[txn as usize] != Outcome::Ok => continue,
                    (_, MopValue::List { len, .. }) => len,
                    _ => 0,
                };
                let writer = lists.last_writer(key, lists.len_without_own_appends(key, len, txn));
                let writer = writer.unwrap_or(INIT);
                reads.push(Read {
                    key,
                    writer,
                    follows_own_write: false,
                });
            }
        });
        let mut positions = vec![LAST; registers.version_count()];
        let mut put = |txn, key, position| {
            if let Some(version) = registers.written_version(txn, key) {
                positions[version as usize] = position;
            }
        };
        for key in (0..).take(lists.len()) {
            for (position, writer) in (0..).zip(lists.writers(key)) {
                if let Some(txn) = writer.committed_txn() {
                    put(txn, key, position);
                }
            }
        }
        for &(key, txn) in lists.all_unobserved_appends() {
            put(txn, key, LAST);
        }
        RegisterView {
            registers,
            positions,
        }
    }

    pub(super) fn heap_bytes(&self) -> u64 {
        self.registers.heap_bytes() + 4 * self.positions.len() as u64
    }
}
