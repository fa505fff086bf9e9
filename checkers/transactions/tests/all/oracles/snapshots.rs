//! Compares `append` at the snapshot isolation levels with an oracle that tries all commit orders
//! and snapshots.
//!
//! A history satisfies the level if, in some commit order, each transaction reads a prefix of that
//! order plus its own appends, and no transaction between its snapshot and its commit appends to a
//! list that it also appends to (Adya 1999; Elnikety et al. 2005). At the strong levels, the
//! snapshot includes its session or real-time predecessors.

use std::collections::BTreeMap;

use history::Outcome;
use proptest::prelude::*;
use verdict::Verdict;

use super::appends::{
    Lists, Mop, Txn, apply_txn, build_history, events_text, parse_txns, precedes, txn_specs,
    with_level,
};
use super::check;
use crate::made::cases;

#[derive(Clone, Copy)]
struct EnforcedOrders {
    sessions: bool,
    realtime: bool,
}

fn appends_to(txn: &Txn, key: u64) -> bool {
    let appends = |mop: &Mop| matches!(mop, Mop::Append(other, _) if *other == key);
    txn.mops.iter().any(appends)
}

fn writes_conflict(a: &Txn, b: &Txn) -> bool {
    a.mops.iter().any(|mop| match mop {
        Mop::Append(key, _) => appends_to(b, *key),
        Mop::Read(..) => false,
    })
}

/// Whether the state after the transactions `committed` explains the reads of `txn`.
fn snapshot_explains_reads(txns: &[Txn], committed: &[usize], txn: usize) -> bool {
    let mut state = BTreeMap::new();
    for &before in committed {
        for mop in &txns[before].mops {
            if let Mop::Append(key, element) = mop {
                state.entry(*key).or_insert_with(Vec::new).push(*element);
            }
        }
    }
    apply_txn(&txns[txn], &mut state)
}

fn has_snapshot_order(txns: &[Txn], committed: &mut Vec<usize>, orders: EnforcedOrders) -> bool {
    let left = |at: &usize| txns[*at].outcome != Outcome::Fail && !committed.contains(at);
    let left: Vec<usize> = (0..txns.len()).filter(left).collect();
    if left.iter().all(|&at| txns[at].outcome == Outcome::Info) {
        return true;
    }
    left.iter().any(|&txn| {
        let is_before = |other: usize| {
            other != txn && precedes(txns, other, txn, orders.sessions, orders.realtime)
        };
        if left.iter().any(|&other| is_before(other)) {
            return false;
        }
        let needed = committed.iter().rposition(|&other| is_before(other));
        let first = needed.map_or(0, |at| at + 1);
        let possible = (first..=committed.len()).any(|snapshot| {
            let (seen, concurrent) = committed.split_at(snapshot);
            !concurrent
                .iter()
                .any(|&other| writes_conflict(&txns[other], &txns[txn]))
                && snapshot_explains_reads(txns, seen, txn)
        });
        if !possible {
            return false;
        }
        committed.push(txn);
        let found = has_snapshot_order(txns, committed, orders);
        committed.pop();
        found
    })
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn snapshot_isolated_iff_snapshots_exist(input in txn_specs()) {
        let history = build_history(&input);
        let txns = parse_txns(&history);
        let lists = Lists::of(&txns);
        // The order of unobserved appends is unknown, and the checker must not guess it.
        let is_known = (0..txns.len()).filter(|&txn| lists.is_committed(txn)).all(|txn| {
            let appends = lists.appends(txn);
            appends.into_iter().all(|(key, element)| lists.longest_read(key).contains(&element))
        });
        for (level, sessions, realtime) in [
            ("snapshot-isolation", false, false),
            ("strong-session-snapshot-isolation", true, false),
            ("strong-snapshot-isolation", true, true),
        ] {
            let found = check("append", &with_level(&history, level));
            let reported = found.verdict == Verdict::Invalid;
            let possible = has_snapshot_order(&txns, &mut Vec::new(), EnforcedOrders { sessions, realtime });
            prop_assert!(!(reported && possible), "{} {:?} {}", level, found, events_text(&history));
            prop_assert!(reported || possible || !is_known, "{} {:?} {}", level, found, events_text(&history));
        }
    }
}
