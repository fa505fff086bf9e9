//! Compares `wr` with an oracle that tests all orders of up to six transactions against the axioms
//! of each level.
//!
//! If a value was written twice, every assignment of reads to writes is tried.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};
use verdict::Verdict;

use super::appends::events_text;
use super::{check, completion_index, txn_step};
use crate::made::{cases, header, history};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mop {
    is_read: bool,
    key: u64,
    /// 0 encodes null, the initial value.
    value: u64,
}

struct Txn {
    process: u32,
    begin: usize,
    end: usize,
    outcome: Outcome,
    mops: Vec<Mop>,
}

fn parse_txns(history: &History) -> Vec<Txn> {
    let mop = |mop: &Value| Mop {
        is_read: mop[0] == "r",
        key: mop[1].as_u64().expect("a key"),
        value: mop[2].as_u64().unwrap_or(0),
    };
    let txn = |op: history::Op<'_>| {
        let value = op.output().unwrap_or(op.input()).to_json();
        let mops = value.as_array().expect("a transaction");
        Txn {
            process: op.process_id(),
            begin: op.invoke.index(),
            end: completion_index(op),
            outcome: op.outcome(),
            mops: mops.iter().map(mop).collect(),
        }
    };
    history.ops().map(txn).collect()
}

impl Txn {
    /// The previous micro-operation on the same key; internal consistency requires a read to return
    /// its value.
    fn previous_mop_on_key(&self, at: usize) -> Option<Mop> {
        let mut before = self.mops[..at].iter();
        before.rfind(|mop| mop.key == self.mops[at].key).copied()
    }

    fn last_write(&self, key: u64) -> Option<u64> {
        let mut mops = self.mops.iter();
        let last = mops.rfind(|mop| !mop.is_read && mop.key == key);
        last.map(|mop| mop.value)
    }

    /// The indices of the reads that the transaction's own preceding write does not explain.
    fn reads_not_of_own_write(&self) -> Vec<usize> {
        let is_ok = self.outcome == Outcome::Ok;
        let reads = (0..self.mops.len()).filter(|&at| is_ok && self.mops[at].is_read);
        let explained = |at: usize| {
            self.previous_mop_on_key(at)
                .is_some_and(|own| !own.is_read && own.value == self.mops[at].value)
        };
        reads.filter(|&at| !explained(at)).collect()
    }
}

/// For each transaction, a map from the index of a read to its writer; `None` is the initial value.
type ReadsFrom = Vec<BTreeMap<usize, Option<usize>>>;

/// All assignments of reads to non-aborted writers; empty if some read has no writer.
fn all_reads_from_relations(txns: &[Txn]) -> Vec<ReadsFrom> {
    let mut all = vec![vec![BTreeMap::new(); txns.len()]];
    for (reader, txn) in txns.iter().enumerate() {
        for at in txn.reads_not_of_own_write() {
            let read = txn.mops[at];
            let mut writers: Vec<Option<usize>> = Vec::new();
            if read.value == 0 {
                writers.push(None);
            }
            for (writer, other) in txns.iter().enumerate() {
                let writes =
                    |mop: &Mop| !mop.is_read && (mop.key, mop.value) == (read.key, read.value);
                if other.outcome != Outcome::Fail && other.mops.iter().any(writes) {
                    writers.push(Some(writer));
                }
            }
            for sources in std::mem::take(&mut all) {
                for &writer in &writers {
                    let mut sources = sources.clone();
                    sources[reader].insert(at, writer);
                    all.push(sources);
                }
            }
        }
    }
    all
}

/// A history with one assignment of reads to writers, and the orders that apply.
struct Execution<'t> {
    txns: &'t [Txn],
    sources: &'t ReadsFrom,
    sessions: bool,
    realtime: bool,
}

impl Execution<'_> {
    fn is_committed(&self, txn: usize) -> bool {
        let mut read = self.sources.iter().enumerate();
        match self.txns[txn].outcome {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Info => read.any(|(reader, reads)| {
                reader != txn && reads.values().any(|writer| *writer == Some(txn))
            }),
        }
    }

    fn committed_txns(&self) -> Vec<usize> {
        (0..self.txns.len())
            .filter(|&txn| self.is_committed(txn))
            .collect()
    }

    fn precedes_in_session(&self, a: usize, b: usize) -> bool {
        let process = self.txns[a].process;
        let mut between = self.txns[a..b.max(a)]
            .iter()
            .filter(|txn| txn.process == process);
        a < b && process == self.txns[b].process && between.all(|txn| txn.outcome != Outcome::Info)
    }

    /// Whether session or real-time order, where it applies, puts `a` before `b`.
    fn must_precede(&self, a: usize, b: usize) -> bool {
        let ended = self.txns[a].outcome == Outcome::Ok && self.txns[a].end < self.txns[b].begin;
        self.sessions && self.precedes_in_session(a, b) || self.realtime && ended
    }

    /// The external reads of a transaction, in order: index, key and writer.
    fn external_reads(&self, txn: usize) -> Vec<(usize, u64, Option<usize>)> {
        let reads = self.sources[txn].iter();
        let others = reads.filter(|(_, writer)| **writer != Some(txn));
        others
            .map(|(&at, &writer)| (at, self.txns[txn].mops[at].key, writer))
            .collect()
    }

    fn has_no_intermediate_or_future_reads(&self) -> bool {
        self.committed_txns().into_iter().all(|reader| {
            self.sources[reader].iter().all(|(&at, &writer)| {
                let mop = self.txns[reader].mops[at];
                match writer {
                    None => true,
                    Some(writer) if writer == reader => {
                        self.txns[reader].mops[..at].iter().any(|other| {
                            !other.is_read && (other.key, other.value) == (mop.key, mop.value)
                        })
                    }
                    Some(writer) => self.txns[writer].last_write(mop.key) == Some(mop.value),
                }
            })
        })
    }

    fn is_internally_consistent(&self) -> bool {
        let mut committed = self.txns.iter().filter(|txn| txn.outcome == Outcome::Ok);
        committed.all(|txn| {
            let mut reads = txn.mops.iter().enumerate().filter(|(_, mop)| mop.is_read);
            reads.all(|(at, read)| {
                txn.previous_mop_on_key(at)
                    .is_none_or(|own| own.value == read.value)
            })
        })
    }

    /// The causal order: the transitive closure of read dependencies and session order.
    fn causal_pairs(&self) -> BTreeSet<(usize, usize)> {
        let members = self.committed_txns();
        let mut causal_pairs = BTreeSet::new();
        for &b in &members {
            let writers = self.external_reads(b).into_iter().filter_map(|read| read.2);
            let earlier = members.iter().copied();
            let earlier = earlier.filter(|&a| self.sessions && self.precedes_in_session(a, b));
            causal_pairs.extend(writers.chain(earlier).map(|a| (a, b)));
        }
        for &by in &members {
            for &a in &members {
                for &b in &members {
                    if causal_pairs.contains(&(a, by)) && causal_pairs.contains(&(by, b)) {
                        causal_pairs.insert((a, b));
                    }
                }
            }
        }
        causal_pairs
    }

    /// Whether `accepts` holds for some commit order that respects read dependencies, and session
    /// and real-time order if enabled.
    fn exists_commit_order(&self, accepts: impl Fn(&[usize]) -> bool) -> bool {
        let members = self.committed_txns();
        let is_ready = |order: &[usize], next: usize| {
            let mut predecessors = members.iter().filter(|&&a| self.must_precede(a, next));
            let mut writers = self
                .external_reads(next)
                .into_iter()
                .filter_map(|read| read.2);
            predecessors.all(|a| order.contains(a)) && writers.all(|a| order.contains(&a))
        };
        exists_permutation(&members, &mut Vec::new(), &is_ready, &accepts)
    }

    /// Whether, in this order, no read misses a later write that is visible to it.
    fn respects_visibility(
        &self,
        order: &[usize],
        sees: impl Fn(usize, usize, usize) -> bool,
    ) -> bool {
        let position = |txn: usize| order.iter().position(|&other| other == txn);
        order.iter().all(|&reader| {
            self.external_reads(reader)
                .iter()
                .all(|&(at, key, writer)| {
                    order.iter().all(|&other| {
                        Some(other) == writer
                            || other == reader
                            || self.txns[other].last_write(key).is_none()
                            || !sees(other, reader, at)
                            || writer.is_some_and(|writer| position(other) < position(writer))
                    })
                })
        })
    }

    fn satisfies(&self, level: Level) -> bool {
        let read_of = |other: usize, reader: usize, before: usize| {
            self.external_reads(reader)
                .iter()
                .any(|&(at, _, writer)| at < before && writer == Some(other))
        };
        match level {
            Level::Uncommitted => true,
            _ if !self.has_no_intermediate_or_future_reads() => false,
            Level::Committed => self.exists_commit_order(|_| true),
            Level::AtomicView => {
                self.exists_commit_order(|order| self.respects_visibility(order, read_of))
            }
            _ if !self.is_internally_consistent() => false,
            Level::Atomic => self.exists_commit_order(|order| {
                self.respects_visibility(order, |other, reader, _| {
                    read_of(other, reader, usize::MAX)
                        || self.sessions && self.precedes_in_session(other, reader)
                })
            }),
            Level::Causal => {
                let causal_pairs = self.causal_pairs();
                self.exists_commit_order(|order| {
                    self.respects_visibility(order, |other, reader, _| {
                        causal_pairs.contains(&(other, reader))
                    })
                })
            }
            Level::Serializable => self.exists_commit_order(|order| self.is_serial(order)),
            Level::Prefix => self.has_snapshot_interleaving(false, &mut Vec::new()),
            Level::Snapshot => self.has_snapshot_interleaving(true, &mut Vec::new()),
        }
    }

    fn is_serial(&self, order: &[usize]) -> bool {
        let mut state: BTreeMap<u64, usize> = BTreeMap::new();
        order.iter().all(|&txn| {
            let reads = self.external_reads(txn);
            let current = reads
                .iter()
                .all(|&(_, key, writer)| state.get(&key).copied() == writer);
            let writes = self.txns[txn].mops.iter().filter(|mop| !mop.is_read);
            state.extend(writes.map(|mop| (mop.key, txn)));
            current
        })
    }

    /// Whether some interleaving of start and commit events lets each transaction read the snapshot
    /// at its start. With `forbid_write_conflicts`, writers of one key must not overlap. `events`
    /// is the interleaving so far.
    fn has_snapshot_interleaving(
        &self,
        forbid_write_conflicts: bool,
        events: &mut Vec<usize>,
    ) -> bool {
        let members = self.committed_txns();
        if events.len() == 2 * members.len() {
            return true;
        }
        let times =
            |events: &[usize], txn: usize| events.iter().filter(|&&other| other == txn).count();
        members.iter().any(|&txn| {
            let fits = match times(events, txn) {
                0 => {
                    let orders = members
                        .iter()
                        .all(|&other| !self.must_precede(other, txn) || times(events, other) == 2);
                    orders
                        && self.external_reads(txn).iter().all(|&(_, key, writer)| {
                            let commits =
                                (0..events.len()).filter(|&at| events[..at].contains(&events[at]));
                            let mut writes = commits
                                .map(|at| events[at])
                                .filter(|&other| self.txns[other].last_write(key).is_some());
                            writes.next_back() == writer
                        })
                }
                1 => {
                    let begin = events.iter().position(|&other| other == txn).unwrap_or(0);
                    let mut since = events[begin + 1..]
                        .iter()
                        .filter(|&&other| times(events, other) == 2);
                    let alone = |&other: &usize| {
                        self.txns[txn].mops.iter().all(|mop| {
                            mop.is_read || self.txns[other].last_write(mop.key).is_none()
                        })
                    };
                    !forbid_write_conflicts || since.all(alone)
                }
                _ => false,
            };
            if !fits {
                return false;
            }
            events.push(txn);
            let found = self.has_snapshot_interleaving(forbid_write_conflicts, events);
            events.pop();
            found
        })
    }
}

fn exists_permutation(
    members: &[usize],
    order: &mut Vec<usize>,
    may_come_next: &impl Fn(&[usize], usize) -> bool,
    accepts: &impl Fn(&[usize]) -> bool,
) -> bool {
    if order.len() == members.len() {
        return accepts(order);
    }
    members.iter().any(|&next| {
        if order.contains(&next) || !may_come_next(order, next) {
            return false;
        }
        order.push(next);
        let found = exists_permutation(members, order, may_come_next, accepts);
        order.pop();
        found
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Level {
    Uncommitted,
    Committed,
    AtomicView,
    Atomic,
    Causal,
    Prefix,
    Snapshot,
    Serializable,
}

/// Each level's name and its oracle. The suffix ` always` adds session order.
const LEVELS: [(&str, Level); 18] = [
    ("read-uncommitted", Level::Uncommitted),
    ("read-committed", Level::Committed),
    ("strong-session-read-committed", Level::Committed),
    ("strong-read-committed", Level::Committed),
    ("monotonic-atomic-view", Level::AtomicView),
    ("read-atomic", Level::Atomic),
    ("causal-cerone", Level::Causal),
    ("monotonic-atomic-view always", Level::AtomicView),
    ("read-atomic always", Level::Atomic),
    ("causal-cerone always", Level::Causal),
    ("prefix", Level::Prefix),
    ("prefix always", Level::Prefix),
    ("snapshot-isolation", Level::Snapshot),
    ("strong-session-snapshot-isolation", Level::Snapshot),
    ("strong-snapshot-isolation", Level::Snapshot),
    ("serializable", Level::Serializable),
    ("strong-session-serializable", Level::Serializable),
    ("strict-serializable", Level::Serializable),
];

/// Levels for which the checker may return `unknown`, each with the weakest stronger level that it
/// decides.
const UNDECIDED_LEVELS: [(&str, Level); 7] = [
    ("monotonic-view", Level::Snapshot),
    ("cursor-stability", Level::Snapshot),
    ("consistent-view", Level::Snapshot),
    ("ROLA", Level::Snapshot),
    ("parallel-snapshot-isolation", Level::Snapshot),
    ("update-serializable", Level::Serializable),
    ("repeatable-read", Level::Serializable),
];

/// The largest number of transactions for which all interleavings are tried.
const INTERLEAVED_MAX: usize = 4;

fn with_level(history: &History, level: &str) -> History {
    let mut other = super::appends::with_level(history, level.trim_end_matches(" always"));
    if level.ends_with(" always") {
        let params = &mut other.header.params;
        params.insert("session_order".to_owned(), Value::from("always"));
    }
    other
}

type MopSpec = (u64, bool, u32);
type TxnSpec = (u64, u64, u64, u32, Vec<MopSpec>);

fn txn_specs(txns: usize) -> impl Strategy<Value = Vec<TxnSpec>> {
    let mops = prop::collection::vec((0u64..3, any::<bool>(), 0u32..24), 1..4);
    let txn = (0u64..3, 0u64..4, 1u64..8, 0u32..12, mops);
    prop::collection::vec(txn, 1..=txns)
}

/// Builds a history of a register store that sometimes returns stale, future or garbage values.
fn build_history(specs: &[TxnSpec], values: u64) -> History {
    let mut written: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    let mut next = 0;
    let mut steps = Vec::new();
    for (process, gap, length, outcome, mops) in specs {
        let (mut invoked, mut completed) = (Vec::new(), Vec::new());
        for &(key, is_read, roll) in mops {
            let all = written.entry(key).or_default();
            if is_read {
                let back = match roll {
                    0..16 => 0,
                    roll => roll as usize - 15,
                };
                let seen = match roll {
                    23 => Some(99),
                    22 => Some(next + 1),
                    _ => all
                        .len()
                        .checked_sub(1 + back % (all.len() + 1))
                        .map(|at| all[at]),
                };
                invoked.push(json!(["r", key, null]));
                completed.push(json!(["r", key, seen]));
            } else {
                next += 1;
                let value = (next - 1) % values + 1;
                invoked.push(json!(["w", key, value]));
                completed.push(json!(["w", key, value]));
                all.insert(all.len() - (roll as usize / 20).min(all.len()), value);
            }
        }
        let timing = (*process, *gap, *length);
        steps.push(txn_step(timing, *outcome, invoked, completed));
    }
    history(header("wr", Value::Null), &steps)
}

fn compare_with_oracle(history: &History, is_unique: bool) -> Result<(), TestCaseError> {
    let txns = parse_txns(history);
    let all = all_reads_from_relations(&txns);
    if all.len() > 64 {
        return Ok(());
    }
    for (name, level) in LEVELS {
        let is_strong = name.starts_with("strong-") || name == "strict-serializable";
        let sessions = is_strong || name.ends_with(" always");
        let realtime = is_strong && !name.starts_with("strong-session-");
        let is_split = matches!(level, Level::Prefix | Level::Snapshot);
        if is_split && txns.len() > INTERLEAVED_MAX {
            continue;
        }
        let case = |sources| Execution {
            txns: &txns,
            sources,
            sessions,
            realtime,
        };
        let expected =
            level == Level::Uncommitted || all.iter().any(|sources| case(sources).satisfies(level));
        let found = check("wr", &with_level(history, name));
        let fits = match found.verdict {
            Verdict::Valid => expected,
            Verdict::Invalid => !expected,
            Verdict::Unknown(_) => !is_unique,
        };
        prop_assert!(fits, "{name} {expected} {found:?} {}", events_text(history));
    }
    for (name, above) in UNDECIDED_LEVELS {
        if above == Level::Snapshot && txns.len() > INTERLEAVED_MAX {
            continue;
        }
        let case = |sources| Execution {
            txns: &txns,
            sources,
            sessions: false,
            realtime: false,
        };
        let found = check("wr", &with_level(history, name));
        let is_above = all.iter().any(|sources| case(sources).satisfies(above));
        let fits = match found.verdict {
            Verdict::Valid => is_above,
            Verdict::Invalid => !is_above,
            // Without predicates, an internally consistent repeatable-read history is serializable.
            Verdict::Unknown(_) if name == "repeatable-read" && is_unique => !all
                .iter()
                .all(|sources| case(sources).is_internally_consistent()),
            Verdict::Unknown(_) => true,
        };
        prop_assert!(fits, "{name} {found:?} {}", events_text(history));
    }
    Ok(())
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn verdicts_match_the_axioms(input in txn_specs(5)) {
        compare_with_oracle(&build_history(&input, u64::MAX), true)?;
    }

    #[test]
    fn duplicate_writes_never_cause_a_wrong_verdict(input in txn_specs(4)) {
        compare_with_oracle(&build_history(&input, 3), false)?;
    }
}
