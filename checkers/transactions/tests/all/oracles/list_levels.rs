//! An oracle for list-append histories: tries every commit order against the axioms of a level.

use std::collections::{BTreeMap, BTreeSet};

use history::Outcome;
use proptest::prelude::*;
use serde_json::json;
use verdict::Verdict;

use super::appends::{
    Lists, Mop, Txn, TxnSpec, all_cycles, build_history, events_text, non_cycle_anomalies,
    parse_txns, precedes, txn_specs, with_level,
};
use super::check;
use crate::made::cases;

const LEVELS: [&str; 21] = [
    "read-committed",
    "monotonic-view",
    "monotonic-snapshot-read",
    "monotonic-atomic-view",
    "cursor-stability",
    "consistent-view",
    "forward-consistent-view",
    "update-serializable",
    "read-atomic",
    "causal-cerone",
    "ROLA",
    "parallel-snapshot-isolation",
    "prefix",
    "repeatable-read",
    "snapshot-isolation",
    "serializable",
    "strong-session-read-committed",
    "strong-session-snapshot-isolation",
    "strong-session-serializable",
    "strong-snapshot-isolation",
    "strict-serializable",
];

type EnforcedOrders = (bool, bool);

fn enforced_orders(level: &str, sessions: bool) -> EnforcedOrders {
    let is_strict = ["strong-snapshot-isolation", "strict-serializable"].contains(&level);
    let in_sessions = is_strict || level.starts_with("strong-session-");
    (sessions || in_sessions, is_strict)
}

/// An external read: its index in the transaction, its key, and the writer of its last element.
struct Read {
    position: usize,
    key: u64,
    writer: Option<usize>,
}

/// A history with a commit order of its committed transactions.
struct Execution<'a> {
    txns: &'a [Txn],
    lists: &'a Lists<'a>,
    reads: &'a [Vec<Read>],
    orders: EnforcedOrders,
    order: &'a [usize],
    /// The position of each transaction in `order`.
    position: Vec<usize>,
}

fn external_reads(txns: &[Txn], lists: &Lists<'_>, txn: usize) -> Vec<Read> {
    let mut found = Vec::new();
    if txns[txn].outcome != Outcome::Ok {
        return found;
    }
    for (position, mop) in txns[txn].mops.iter().enumerate() {
        if let Mop::Read(key, list) = mop {
            let last = lists.without_own_appends(txn, (*key, list)).last();
            let writer = last.and_then(|element| lists.writer(*key, *element));
            found.push(Read {
                position,
                key: *key,
                writer,
            });
        }
    }
    found
}

/// All commit orders consistent with the version order, the reads, and session or real-time order.
fn commit_orders(
    lists: &Lists<'_>,
    reads: &[Vec<Read>],
    txns: &[Txn],
    (sessions, realtime): EnforcedOrders,
) -> Vec<Vec<usize>> {
    let committed: Vec<usize> = (0..txns.len())
        .filter(|&at| lists.is_committed(at))
        .collect();
    let first = |a: usize, b: usize| {
        let by_list = lists.appends(b).into_iter().any(|(key, element)| {
            let longest = lists.longest_read(key);
            let position = longest.iter().position(|&other| other == element);
            let before = &longest[..position.unwrap_or(longest.len())];
            let of_a = |other: &u64| lists.writer(key, *other) == Some(a);
            before.iter().any(of_a)
        });
        let by_read = reads[b].iter().any(|read| read.writer == Some(a));
        by_list || by_read || precedes(txns, a, b, sessions, realtime)
    };
    let mut found = Vec::new();
    let mut order = Vec::new();
    extend_commit_orders(&committed, &first, &mut order, &mut found);
    found
}

fn extend_commit_orders(
    committed: &[usize],
    first: &impl Fn(usize, usize) -> bool,
    order: &mut Vec<usize>,
    found: &mut Vec<Vec<usize>>,
) {
    if order.len() == committed.len() {
        found.push(order.clone());
        return;
    }
    let mut left = committed.to_vec();
    left.retain(|at| !order.contains(at));
    for &at in &left {
        if left.iter().all(|&other| other == at || !first(other, at)) {
            order.push(at);
            extend_commit_orders(committed, first, order, found);
            order.pop();
        }
    }
}

impl Execution<'_> {
    fn writes_key(&self, txn: usize, key: u64) -> bool {
        !self.lists.elements_appended(txn, key).is_empty()
    }

    /// The transactions, other than `txn`, that wrote a version later than the one that `read` saw.
    fn later_writers(&self, txn: usize, read: &Read) -> Vec<usize> {
        let is_later = |&other: &usize| {
            let later = read
                .writer
                .is_none_or(|writer| self.position[other] > self.position[writer]);
            other != txn && Some(other) != read.writer && self.writes_key(other, read.key) && later
        };
        self.order.iter().copied().filter(is_later).collect()
    }

    /// The session and real-time predecessors of a transaction, where those orders apply.
    fn enforced_predecessors(&self, txn: usize) -> Vec<usize> {
        let (sessions, realtime) = self.orders;
        let predecessors =
            |&other: &usize| other != txn && precedes(self.txns, other, txn, sessions, realtime);
        self.order.iter().copied().filter(predecessors).collect()
    }

    /// The transactions in `from`, and their transitive predecessors under the relation `step`.
    fn ancestors(&self, from: Vec<usize>, step: impl Fn(usize, usize) -> bool) -> BTreeSet<usize> {
        let mut seen: BTreeSet<usize> = from.iter().copied().collect();
        let mut open = from;
        while let Some(txn) = open.pop() {
            for &other in self.order {
                if step(other, txn) && seen.insert(other) {
                    open.push(other);
                }
            }
        }
        seen
    }

    fn reads_from(&self, a: usize, b: usize) -> bool {
        a != b && self.reads[b].iter().any(|read| read.writer == Some(a))
    }

    fn overwrites(&self, a: usize, b: usize) -> bool {
        let both = |&(key, _): &(u64, u64)| self.writes_key(a, key);
        self.position[a] < self.position[b] && self.lists.appends(b).iter().any(both)
    }

    fn must_precede(&self, a: usize, b: usize) -> bool {
        self.enforced_predecessors(b).contains(&a)
    }

    fn has_dependency(&self, a: usize, b: usize) -> bool {
        self.reads_from(a, b) || self.overwrites(a, b) || self.must_precede(a, b)
    }

    fn has_anti_dependency(&self, a: usize, b: usize) -> bool {
        self.reads[a]
            .iter()
            .any(|read| self.later_writers(a, read).contains(&b))
    }

    /// Whether no read misses a write of a transaction that is visible to it.
    fn respects_visibility(&self, sees: impl Fn(usize, &Read) -> BTreeSet<usize>) -> bool {
        self.order.iter().all(|&txn| {
            self.reads[txn].iter().all(|read| {
                let seen = sees(txn, read);
                seen.is_disjoint(&BTreeSet::from_iter(self.later_writers(txn, read)))
            })
        })
    }

    fn is_monotonic_atomic_view(&self) -> bool {
        self.respects_visibility(|txn, read| {
            let before = self.reads[txn]
                .iter()
                .filter(|other| other.position < read.position);
            before.filter_map(|other| other.writer).collect()
        })
    }

    fn is_read_atomic(&self) -> bool {
        self.respects_visibility(|txn, _| {
            let read = self.reads[txn].iter().filter_map(|other| other.writer);
            read.chain(self.enforced_predecessors(txn)).collect()
        })
    }

    fn is_causal(&self) -> bool {
        let step = |a, b| self.reads_from(a, b) || self.must_precede(a, b);
        self.respects_visibility(|txn, _| self.ancestors(vec![txn], step))
    }

    fn is_monotonic_view(&self) -> bool {
        let depends = |a, b| self.has_dependency(a, b);
        self.respects_visibility(|txn, read| {
            let mut from = self.enforced_predecessors(txn);
            for (position, mop) in self.txns[txn].mops[..read.position].iter().enumerate() {
                match mop {
                    Mop::Read(..) => {
                        let same = self.reads[txn]
                            .iter()
                            .filter(|other| other.position == position);
                        from.extend(same.filter_map(|other| other.writer));
                    }
                    Mop::Append(key, _) => {
                        let others = self.order.iter().copied();
                        let before = |&other: &usize| {
                            self.position[other] < self.position[txn]
                                && self.writes_key(other, *key)
                        };
                        from.extend(others.filter(before));
                    }
                }
            }
            self.ancestors(from, depends)
        })
    }

    /// The range of snapshots, each given as a number of commits, that are consistent with a read.
    fn possible_snapshots(&self, txn: usize, read: &Read) -> std::ops::RangeInclusive<usize> {
        let least = read.writer.map_or(0, |writer| self.position[writer] + 1);
        let later_writers = self.later_writers(txn, read).into_iter();
        let most = later_writers.map(|other| self.position[other]).min();
        least..=most.unwrap_or(usize::MAX).min(self.position[txn])
    }

    /// The earliest snapshot, as a number of commits, that includes all of `txns`.
    fn earliest_snapshot_including(&self, txns: impl IntoIterator<Item = usize>) -> usize {
        let ends = txns.into_iter().map(|txn| self.position[txn] + 1);
        ends.max().unwrap_or(0)
    }

    fn is_monotonic_snapshot_read(&self) -> bool {
        self.order.iter().all(|&txn| {
            let mut at = self.earliest_snapshot_including(self.enforced_predecessors(txn));
            self.reads[txn].iter().all(|read| {
                let range = self.possible_snapshots(txn, read);
                at = at.max(*range.start());
                at <= *range.end()
            })
        })
    }

    /// Whether each transaction has one snapshot, of at least `after(txn)` commits, that explains
    /// its reads.
    fn has_one_snapshot_per_txn(&self, after: impl Fn(usize) -> usize) -> bool {
        self.order.iter().all(|&txn| {
            let mut least = self
                .earliest_snapshot_including(self.enforced_predecessors(txn))
                .max(after(txn));
            let mut most = self.position[txn];
            for read in &self.reads[txn] {
                let range = self.possible_snapshots(txn, read);
                (least, most) = (least.max(*range.start()), most.min(*range.end()));
            }
            least <= most
        })
    }

    fn is_prefix_consistent(&self) -> bool {
        self.has_one_snapshot_per_txn(|_| 0)
    }

    fn is_snapshot_isolated(&self) -> bool {
        self.has_one_snapshot_per_txn(|txn| {
            let all = self.order.iter().copied();
            self.earliest_snapshot_including(all.filter(|&other| self.overwrites(other, txn)))
        })
    }

    fn has_no_lost_update(&self) -> bool {
        self.order.iter().all(|&txn| {
            let updated = self.reads[txn]
                .iter()
                .filter(|read| self.writes_key(txn, read.key));
            let mut later_writers = updated.flat_map(|read| self.later_writers(txn, read));
            !later_writers.any(|other| self.position[other] < self.position[txn])
        })
    }

    fn is_consistent_view(&self) -> bool {
        let depends = |a, b| self.has_dependency(a, b);
        self.respects_visibility(|txn, _| self.ancestors(vec![txn], depends))
    }

    fn has_cycle(&self, among: &[usize], by: impl Fn(usize, usize) -> bool) -> bool {
        let mut left = among.to_vec();
        while let Some(at) = left
            .iter()
            .position(|&txn| !left.iter().any(|&other| other != txn && by(other, txn)))
        {
            left.remove(at);
        }
        !left.is_empty()
    }

    fn is_update_serializable(&self) -> bool {
        let only_reads = |&txn: &usize| self.lists.appends(txn).is_empty();
        let (readers, updates): (Vec<_>, Vec<_>) = self.order.iter().copied().partition(only_reads);
        let by = |a, b| self.has_dependency(a, b) || self.has_anti_dependency(a, b);
        let is_acyclic_with = |&txn: &usize| !self.has_cycle(&[&updates[..], &[txn]].concat(), by);
        !self.has_cycle(&updates, by) && readers.iter().all(is_acyclic_with)
    }

    fn is_repeatable_read(&self) -> bool {
        let by = |a, b| self.has_dependency(a, b) || self.has_anti_dependency(a, b);
        !self.has_cycle(self.order, by)
    }

    fn satisfies_level(&self, level: &str) -> bool {
        match level {
            "read-committed" | "strong-session-read-committed" => true,
            "monotonic-view" => self.is_monotonic_view(),
            "monotonic-snapshot-read" => self.is_monotonic_snapshot_read(),
            "monotonic-atomic-view" => self.is_monotonic_atomic_view(),
            "cursor-stability" => self.has_no_lost_update(),
            "consistent-view" | "forward-consistent-view" => self.is_consistent_view(),
            "update-serializable" => self.is_update_serializable() && self.is_consistent_view(),
            "read-atomic" => self.is_read_atomic(),
            "causal-cerone" => self.is_causal(),
            "ROLA" => self.is_read_atomic() && self.has_no_lost_update(),
            "parallel-snapshot-isolation" => self.is_consistent_view(),
            "prefix" => self.is_prefix_consistent(),
            _ if level.ends_with("snapshot-isolation") => self.is_snapshot_isolated(),
            _ => self.is_repeatable_read(),
        }
    }
}

/// Levels that allow internal inconsistencies.
const INTERNALLY_INCONSISTENT: [&str; 10] = [
    "read-committed",
    "monotonic-view",
    "monotonic-snapshot-read",
    "monotonic-atomic-view",
    "cursor-stability",
    "consistent-view",
    "forward-consistent-view",
    "update-serializable",
    "repeatable-read",
    "strong-session-read-committed",
];

/// Generates transactions over more keys, so that most appends are unobserved.
fn sparse_txn_specs() -> impl Strategy<Value = (Vec<TxnSpec>, u32, bool)> {
    let mops = prop::collection::vec((0u64..4, any::<bool>(), 0u64..100), 2..5);
    let txn = (0u64..4, 0u64..3, 1u64..4, mops, 1u32..24);
    let rarely = prop::bool::weighted(0.1);
    (prop::collection::vec(txn, 3..7), 0u32..100, rarely)
}

/// All candidate commit orders; empty if the history is not even read committed.
fn candidate_commit_orders(
    lists: &Lists<'_>,
    reads: &[Vec<Read>],
    txns: &[Txn],
    enforced: EnforcedOrders,
) -> Vec<Vec<usize>> {
    let needs = match enforced {
        (false, _) => 0,
        (true, false) => 1,
        (true, true) => 2,
    };
    let cycles = all_cycles(lists);
    let is_cycle = |base: &str| cycles.get(base).is_some_and(|&(least, _)| least <= needs);
    let by_reads = non_cycle_anomalies(lists);
    let allowed = ["internal", "lost-update"];
    let is_uncommitted = by_reads.iter().any(|base| !allowed.contains(base));
    if is_uncommitted || is_cycle("G0") || is_cycle("G1c") {
        return Vec::new();
    }
    let all = commit_orders(lists, reads, txns, enforced);
    assert!(!all.is_empty(), "without a cycle there is an order");
    all
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn verdicts_match_the_axioms(
        input in prop_oneof![txn_specs(), sparse_txn_specs()],
        sessions in any::<bool>(),
    ) {
        let mut history = build_history(&input);
        let order = if sessions { "always" } else { "level" };
        history.header.params.insert("session_order".to_owned(), json!(order));
        let txns = parse_txns(&history);
        let lists = Lists::of(&txns);
        let contradicts = non_cycle_anomalies(&lists).contains("internal");
        let reads: Vec<Vec<Read>> = (0..txns.len()).map(|txn| external_reads(&txns, &lists, txn)).collect();
        let mut known: BTreeMap<EnforcedOrders, Vec<Vec<usize>>> = BTreeMap::new();
        for level in LEVELS {
            let orders = enforced_orders(level, sessions);
            let all = known.entry(orders).or_insert_with(|| candidate_commit_orders(&lists, &reads, &txns, orders));
            let holds = |order: &Vec<usize>| {
                let mut position = vec![usize::MAX; txns.len()];
                for (at, &txn) in order.iter().enumerate() {
                    position[txn] = at;
                }
                let ordered = Execution { txns: &txns, lists: &lists, reads: &reads, orders, order, position };
                ordered.satisfies_level(level)
            };
            let may_contradict = INTERNALLY_INCONSISTENT.contains(&level);
            let expected = (may_contradict || !contradicts) && all.iter().any(holds);
            let found = check("append", &with_level(&history, level));
            let verdict = if expected { Verdict::Valid } else { Verdict::Invalid };
            prop_assert_eq!(&found.verdict, &verdict, "{} {:?} {}", level, found, events_text(&history));
        }
    }
}
