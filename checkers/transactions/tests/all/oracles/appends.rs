//! Compares `append` with an oracle that enumerates all dependencies, cycles and serial orders of
//! up to six transactions.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{check, completion_index, txn_step};
use crate::made::{cases, header, history};

#[derive(Debug, Clone)]
pub(super) enum Mop {
    Append(u64, u64),
    Read(u64, Vec<u64>),
}

pub(super) struct Txn {
    pub(super) process: u32,
    pub(super) begin: usize,
    pub(super) end: usize,
    pub(super) outcome: Outcome,
    pub(super) mops: Vec<Mop>,
}

pub(super) fn parse_txns(history: &History) -> Vec<Txn> {
    let number = |value: &Value| value.as_u64().expect("a number");
    let mop = |mop: &Value| match mop[0].as_str() {
        Some("append") => Mop::Append(number(&mop[1]), number(&mop[2])),
        _ => {
            let list = mop[2].as_array().map_or(&[][..], Vec::as_slice);
            Mop::Read(number(&mop[1]), list.iter().map(number).collect())
        }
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

/// The longest read of each list, and the writer of each element.
pub(super) struct Lists<'t> {
    txns: &'t [Txn],
    longest: BTreeMap<u64, Vec<u64>>,
    writers: BTreeMap<(u64, u64), usize>,
}

impl<'t> Lists<'t> {
    pub(super) fn of(txns: &'t [Txn]) -> Lists<'t> {
        let mut lists = Lists {
            txns,
            longest: BTreeMap::new(),
            writers: BTreeMap::new(),
        };
        for (at, txn) in txns.iter().enumerate() {
            for mop in &txn.mops {
                match mop {
                    Mop::Append(key, element) => {
                        lists.writers.insert((*key, *element), at);
                    }
                    Mop::Read(key, list) if txn.outcome == Outcome::Ok => {
                        let longest = lists.longest.entry(*key).or_default();
                        if list.len() > longest.len() {
                            longest.clone_from(list);
                        }
                    }
                    Mop::Read(..) => {}
                }
            }
        }
        lists
    }

    pub(super) fn writer(&self, key: u64, element: u64) -> Option<usize> {
        self.writers.get(&(key, element)).copied()
    }

    pub(super) fn longest_read(&self, key: u64) -> &[u64] {
        self.longest.get(&key).map_or(&[], Vec::as_slice)
    }

    /// The writer and element of each version in the longest read, without duplicates and aborted
    /// appends.
    fn observed_versions(&self, key: u64) -> Vec<(usize, u64)> {
        let list = self.longest_read(key);
        let committed = |(at, element): (usize, &u64)| {
            let writer = *self.writers.get(&(key, *element))?;
            let is_first = !list[..at].contains(element);
            (is_first && self.txns[writer].outcome != Outcome::Fail).then_some((writer, *element))
        };
        list.iter().enumerate().filter_map(committed).collect()
    }

    pub(super) fn is_committed(&self, txn: usize) -> bool {
        match self.txns[txn].outcome {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Info => self.appends(txn).into_iter().any(|(key, element)| {
                let all = (0..self.txns.len()).flat_map(|other| self.reads(other));
                all.into_iter()
                    .any(|(other, list)| other == key && list.contains(&element))
            }),
        }
    }

    fn reads(&self, txn: usize) -> Vec<(u64, &[u64])> {
        let mops = self.txns[txn].mops.iter();
        let reads = mops.filter_map(|mop| match mop {
            Mop::Read(key, list) => Some((*key, list.as_slice())),
            Mop::Append(..) => None,
        });
        let is_ok = self.txns[txn].outcome == Outcome::Ok;
        reads.filter(|_| is_ok).collect()
    }

    pub(super) fn appends(&self, txn: usize) -> Vec<(u64, u64)> {
        let mops = self.txns[txn].mops.iter();
        let appends = mops.filter_map(|mop| match mop {
            Mop::Append(key, element) => Some((*key, *element)),
            Mop::Read(..) => None,
        });
        appends.collect()
    }

    pub(super) fn elements_appended(&self, txn: usize, key: u64) -> Vec<u64> {
        let appends = self.appends(txn).into_iter();
        appends
            .filter_map(|(other, element)| (other == key).then_some(element))
            .collect()
    }

    /// A list that `txn` read, without its own trailing appends.
    pub(super) fn without_own_appends<'l>(
        &self,
        txn: usize,
        (key, list): (u64, &'l [u64]),
    ) -> &'l [u64] {
        let is_own = |element: &u64| self.writers.get(&(key, *element)) == Some(&txn);
        let last = list.iter().rposition(|element| !is_own(element));
        &list[..last.map_or(0, |at| at + 1)]
    }

    /// Whether `b` appended an element directly after an element of `a`.
    fn has_ww_edge(&self, a: usize, b: usize) -> bool {
        self.appends(b).into_iter().any(|(key, element)| {
            let versions = self.observed_versions(key);
            let position = versions.iter().position(|&(_, other)| other == element);
            let is_garbled = position.is_none() && self.longest_read(key).contains(&element);
            let position = position.unwrap_or(versions.len());
            !is_garbled && position > 0 && versions[position - 1].0 == a
        })
    }

    /// Whether `b` read a list whose last element `a` appended.
    fn has_wr_edge(&self, a: usize, b: usize) -> bool {
        self.reads(b).into_iter().any(|(key, list)| {
            if self.longest_read(key).starts_with(list) {
                let versions = self.observed_versions(key);
                let seen = versions.iter().rfind(|(_, element)| list.contains(element));
                return seen.is_some_and(|&(writer, _)| writer == a);
            }
            let last = list.last().and_then(|last| self.writers.get(&(key, *last)));
            last == Some(&a) && self.txns[a].outcome != Outcome::Fail
        })
    }

    /// Whether `a` read a list whose next element `b` appended.
    fn has_rw_edge(&self, a: usize, b: usize) -> bool {
        self.reads(a).into_iter().any(|(key, list)| {
            if !self.longest_read(key).starts_with(list) {
                return false;
            }
            let versions = self.observed_versions(key);
            let next = versions.iter().find(|(_, element)| !list.contains(element));
            match next {
                Some(&(writer, _)) => writer == b,
                None => {
                    let mut elements = self.elements_appended(b, key).into_iter();
                    elements.any(|element| !self.longest_read(key).contains(&element))
                }
            }
        })
    }

    /// The edges from `a` to `b` as letters: the first of ww (`w`), wr (`r`) and rw (`a`) that
    /// holds, then session (`s`) and real-time (`t`) order.
    fn edge_kinds(&self, a: usize, b: usize) -> Vec<char> {
        if a == b || !self.is_committed(a) || !self.is_committed(b) {
            return Vec::new();
        }

        let data = [
            (self.has_ww_edge(a, b), 'w'),
            (self.has_wr_edge(a, b), 'r'),
            (self.has_rw_edge(a, b), 'a'),
        ];
        let strongest = data.into_iter().find(|(is, _)| *is);
        let mut found: Vec<char> = strongest.into_iter().map(|(_, letter)| letter).collect();
        found.extend(precedes(self.txns, a, b, true, false).then_some('s'));
        found.extend(precedes(self.txns, a, b, false, true).then_some('t'));
        found
    }
}

/// For each anomaly kind: the weakest order that shows it (0 data, 1 session, 2 real-time), and the
/// length of its shortest cycle.
pub(super) type Anomalies = BTreeMap<&'static str, (u32, usize)>;

/// The anomaly kind of a cycle, and the order that it needs (0 data, 1 session, 2 real-time).
fn classify_cycle(steps: &[char]) -> (&'static str, u32) {
    let count = |letter| steps.iter().filter(|&&step| step == letter).count();
    let needs = match (count('t'), count('s')) {
        (0, 0) => 0,
        (0, _) => 1,
        _ => 2,
    };
    let adjacent =
        (0..steps.len()).any(|at| steps[at] == 'a' && steps[(at + 1) % steps.len()] == 'a');
    let base = match count('a') {
        0 if count('r') > 0 => "G1c",
        0 => "G0",
        1 => "G-single",
        _ if adjacent => "G2-item",
        _ => "G-nonadjacent",
    };
    (base, needs)
}

/// Enumerates the simple cycles that extend `path`, each starting at its lowest transaction.
fn enumerate_cycles(
    before: &[Vec<Vec<char>>],
    path: &mut Vec<usize>,
    steps: &mut Vec<char>,
    found: &mut Anomalies,
) {
    let (first, last) = (path[0], path[path.len() - 1]);
    for next in first..before.len() {
        for &step in &before[last][next] {
            steps.push(step);
            if next == first {
                let (base, needs) = classify_cycle(steps);
                let new = (needs, steps.len());
                let least = found.entry(base).or_insert(new);
                *least = new.min(*least);
            } else if !path.contains(&next) {
                path.push(next);
                enumerate_cycles(before, path, steps, found);
                path.pop();
            }
            steps.pop();
        }
    }
}

pub(super) fn all_cycles(lists: &Lists<'_>) -> Anomalies {
    let count = lists.txns.len();
    let row = |a| (0..count).map(|b| lists.edge_kinds(a, b)).collect();
    let before: Vec<Vec<Vec<char>>> = (0..count).map(row).collect();
    let mut found = Anomalies::new();
    for first in 0..count {
        enumerate_cycles(&before, &mut vec![first], &mut Vec::new(), &mut found);
    }
    found
}

/// Finds the anomalies that need no dependency graph.
pub(super) fn non_cycle_anomalies(lists: &Lists<'_>) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    let mut updates: BTreeMap<(u64, Vec<u64>), BTreeSet<usize>> = BTreeMap::new();
    for (at, txn) in lists.txns.iter().enumerate() {
        if txn.outcome != Outcome::Ok {
            continue;
        }
        let mut known: BTreeMap<u64, (Option<Vec<u64>>, Vec<u64>)> = BTreeMap::new();
        for (position, mop) in txn.mops.iter().enumerate() {
            match mop {
                Mop::Append(key, element) => known.entry(*key).or_default().1.push(*element),
                Mop::Read(key, list) => {
                    collect_read_anomalies(lists, at, position, (*key, list), &mut found);
                    let own = lists.elements_appended(at, *key);
                    let others = lists.without_own_appends(at, (*key, list));
                    // An own element amid others counts only if it is read before the first append.
                    let appends = |mop: &Mop| matches!(mop, Mop::Append(other, _) if other == key);
                    let is_first = !txn.mops[..position].iter().any(appends);
                    if !own.is_empty()
                        && (is_first || others.iter().all(|element| !own.contains(element)))
                        && lists.longest_read(*key).starts_with(list)
                    {
                        updates
                            .entry((*key, others.to_vec()))
                            .or_default()
                            .insert(at);
                    }
                    let (read, own) = known.entry(*key).or_default();
                    let fits = match read {
                        Some(read) => [read.as_slice(), own].concat() == *list,
                        None => list.ends_with(own),
                    };
                    if !fits {
                        found.insert("internal");
                    }
                    *read = Some(list.clone());
                    own.clear();
                }
            }
        }
    }
    for ((key, list), txns) in &updates {
        let versions = lists.observed_versions(*key);
        let next = versions.iter().find(|(_, element)| !list.contains(element));
        let is_lost = match next {
            Some((writer, _)) => txns.iter().any(|txn| txn != writer),
            None => txns.len() > 1,
        };
        if is_lost {
            found.insert("lost-update");
        }
    }
    for (key, list) in &lists.longest {
        let outcomes: Vec<Outcome> = list
            .iter()
            .enumerate()
            .filter(|(at, element)| !list[..*at].contains(element))
            .filter_map(|(_, element)| lists.writers.get(&(*key, *element)))
            .map(|&writer| lists.txns[writer].outcome)
            .collect();
        for txn in 0..lists.txns.len() {
            let own = lists.elements_appended(txn, *key).into_iter();
            let positions = own.map(|element| list.iter().position(|&other| other == element));
            if !positions.map(|at| at.unwrap_or(usize::MAX)).is_sorted() {
                found.insert("incompatible-order");
            }
        }
        let failed = outcomes
            .iter()
            .position(|&outcome| outcome == Outcome::Fail);
        if failed.is_some_and(|at| outcomes[at..].contains(&Outcome::Ok)) {
            found.insert("dirty-update");
        }
    }
    found
}

fn collect_read_anomalies(
    lists: &Lists<'_>,
    txn: usize,
    position: usize,
    (key, list): (u64, &[u64]),
    found: &mut BTreeSet<&'static str>,
) {
    if !lists.longest_read(key).starts_with(list) {
        found.insert("incompatible-order");
    }
    for (at, element) in list.iter().enumerate() {
        if list[..at].contains(element) {
            found.insert("duplicate-elements");
        }
        found.extend(match lists.writer(key, *element) {
            None => Some("garbage-read"),
            Some(writer) => (lists.txns[writer].outcome == Outcome::Fail).then_some("G1a"),
        });
    }
    let Some(last) = list.last() else { return };
    let is_repeated = list[..list.len() - 1].contains(last);
    let Some(&writer) = lists.writers.get(&(key, *last)).filter(|_| !is_repeated) else {
        return;
    };
    let own = lists.elements_appended(writer, key);
    if writer != txn && own.last() != Some(last) && lists.txns[writer].outcome != Outcome::Fail {
        found.insert("G1b");
    }
    let later = &lists.txns[txn].mops[position..];
    let is_later = later
        .iter()
        .any(|mop| matches!(mop, Mop::Append(k, e) if (k, e) == (&key, last)));
    if writer == txn && is_later && lists.longest_read(key).starts_with(list) {
        found.insert("future-read");
    }
}

/// The anomalies that the checker reports, each with its order and cycle length (0 for a non-cycle
/// anomaly).
fn reported_anomalies(history: &History) -> Anomalies {
    const BASES: [&str; 14] = [
        "G0",
        "G1c",
        "G-single",
        "G-nonadjacent",
        "G2-item",
        "G1a",
        "G1b",
        "internal",
        "future-read",
        "lost-update",
        "dirty-update",
        "incompatible-order",
        "duplicate-elements",
        "garbage-read",
    ];
    let found = check("append", history);
    let summary = found.counterexample.iter().map(|example| &example.summary);
    let messages: Vec<&String> = summary.chain(&found.notes).collect();
    let mut reported = Anomalies::new();
    for count in &found.counts {
        let Some(name) = count.of.as_deref().filter(|_| count.name == "anomalies") else {
            continue;
        };
        let (base, needs) = match name.strip_suffix("-realtime") {
            Some(base) => (base, 2),
            None => name
                .strip_suffix("-process")
                .map_or((name, 0), |base| (base, 1)),
        };
        let base = BASES
            .into_iter()
            .find(|known| *known == base)
            .expect("a known anomaly");
        let text = messages
            .iter()
            .find_map(|text| text.strip_prefix(&format!("{name}: ")));
        let text = text.expect("each anomaly is explained");
        let length = text
            .strip_prefix("a cycle of ")
            .and_then(|rest| rest.split(' ').next());
        let length = length.map_or(0, |length| length.parse().expect("a number"));
        reported.insert(base, (needs, length));
    }
    reported
}

/// Whether some serial order of the committed transactions, and any indeterminate ones, explains
/// all reads.
fn has_serial_order(txns: &[Txn], sessions: bool, realtime: bool) -> bool {
    let mut done = Vec::from_iter(txns.iter().map(|txn| txn.outcome == Outcome::Fail));
    extend_serial_order(txns, sessions, realtime, &mut done, &mut BTreeMap::new())
}

pub(super) type State = BTreeMap<u64, Vec<u64>>;

/// Whether session or real-time order, if enabled, puts `a` before `b`. A process starts a new
/// session after an indeterminate transaction.
pub(super) fn precedes(txns: &[Txn], a: usize, b: usize, sessions: bool, realtime: bool) -> bool {
    let (first, second) = (&txns[a], &txns[b]);
    let same = first.process == second.process && a < b;
    let between = || txns[a..b].iter().filter(|txn| txn.process == first.process);
    let is_session = same && between().all(|txn| txn.outcome != Outcome::Info);
    first.outcome == Outcome::Ok && (sessions && is_session || realtime && first.end < second.begin)
}

fn extend_serial_order(
    txns: &[Txn],

    sessions: bool,
    realtime: bool,
    done: &mut Vec<bool>,
    state: &mut State,
) -> bool {
    let left: Vec<usize> = (0..txns.len()).filter(|&at| !done[at]).collect();
    if left.iter().all(|&at| txns[at].outcome == Outcome::Info) {
        return true;
    }
    left.iter().any(|&at| {
        let must_wait =
            |other: &usize| *other != at && precedes(txns, *other, at, sessions, realtime);
        if left.iter().any(must_wait) {
            return false;
        }
        let before = state.clone();
        done[at] = true;
        let fits = apply_txn(&txns[at], state)
            && extend_serial_order(txns, sessions, realtime, done, state);
        done[at] = false;
        *state = before;
        fits
    })
}

/// Applies a transaction to `state`. Returns false if one of its reads does not match.
pub(super) fn apply_txn(txn: &Txn, state: &mut State) -> bool {
    txn.mops.iter().all(|mop| match mop {
        Mop::Append(key, element) => {
            state.entry(*key).or_default().push(*element);
            true
        }
        Mop::Read(key, list) => {
            txn.outcome != Outcome::Ok || state.get(key).map_or(&[][..], Vec::as_slice) == list
        }
    })
}

/// A generated transaction: process, delay before it, duration, micro-operations (key, whether it
/// is a read, random number) and outcome.
pub(crate) type TxnSpec = (u64, u64, u64, Vec<(u64, bool, u64)>, u32);

pub(crate) fn txn_specs() -> impl Strategy<Value = (Vec<TxnSpec>, u32, bool)> {
    let mops = prop::collection::vec((0u64..2, any::<bool>(), 0u64..100), 1..4);
    let txn = (0u64..3, 0u64..3, 1u64..4, mops, 0u32..12);
    (prop::collection::vec(txn, 1..6), 0u32..100, any::<bool>())
}

/// Builds a history in which each read is correct or, at random, slightly wrong.
pub(crate) fn build_history((specs, disorder, read_all): &(Vec<TxnSpec>, u32, bool)) -> History {
    let mut state: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    let mut next = 0;
    let mut steps = Vec::new();
    for (process, gap, length, mops, outcome) in specs {
        let mut invoked = Vec::new();
        let mut completed = Vec::new();
        let snapshot = state.clone();
        for (key, reads, roll) in mops {
            let list = state.entry(*key).or_default();
            if *reads {
                invoked.push(json!(["r", key, null]));
                let mut seen = list.clone();
                let wrong = roll * 100 / 100 < u64::from(*disorder);
                match roll % 7 {
                    _ if !wrong => {}
                    0 | 1 => seen.truncate(seen.len().saturating_sub(1)),
                    2 => seen = snapshot.get(key).cloned().unwrap_or_default(),
                    3 => seen.truncate(seen.len() / 2),
                    4 => seen.push(next + 1),
                    5 if roll % 2 == 0 => seen.reverse(),
                    5 => seen.extend(seen.first().copied()),
                    _ => seen.push(99),
                }
                completed.push(json!(["r", key, seen]));
            } else {
                next += 1;
                invoked.push(json!(["append", key, next]));
                completed.push(json!(["append", key, next]));
                // An aborted append rarely takes effect; an indeterminate one does half of the
                // time.
                let takes_effect = match outcome {
                    0 => roll % 5 == 0,
                    1 => roll % 2 == 0,
                    _ => roll % 20 > 0,
                };
                if takes_effect {
                    let at = list.len().saturating_sub(usize::from(roll % 17 == 0));
                    list.insert(at, next);
                }
            }
        }
        let timing = (*process, *gap, *length);
        steps.push(txn_step(timing, *outcome, invoked, completed));
    }
    if *read_all {
        let (mut invoked, mut completed) = (Vec::new(), Vec::new());
        for (key, list) in &state {
            invoked.push(json!(["r", key, null]));
            completed.push(json!(["r", key, list]));
        }
        steps.push(txn_step((9, 0, 100), 2, invoked, completed));
    }
    history(header("append", Value::Null), &steps)
}

pub(crate) fn with_level(history: &History, level: &str) -> History {
    let mut other = history.clone();
    let params = &mut other.header.params;
    params.insert("level".to_owned(), Value::from(level));
    other
}

pub(super) fn events_text(history: &History) -> String {
    let line = |event: history::EventRef<'_>| {
        let (kind, value) = (event.kind(), event.value().to_json());
        format!("\n{} {kind:?} {value}", event.process())
    };
    history.events().map(line).collect()
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn anomalies_match_the_definitions(input in txn_specs()) {
        let history = build_history(&input);
        let txns = parse_txns(&history);
        let lists = Lists::of(&txns);
        let mut expected = all_cycles(&lists);
        expected.extend(non_cycle_anomalies(&lists).into_iter().map(|base| (base, (0, 0))));
        let mut reported = reported_anomalies(&history);
        // A non-simple closed walk may hide a longer cycle, but only if a worse anomaly exists.
        if let Some(&(needs, length)) = expected.get("G-nonadjacent")
            && reported.get("G-nonadjacent").is_none_or(|&found| found > (needs, length))
        {
            let worse = ["G0", "G1c", "G-single"].into_iter().filter_map(|base| reported.get(base));
            prop_assert!(worse.clone().any(|&(other, _)| other <= needs), "{:?} {:?}", expected, reported);
            expected.remove("G-nonadjacent");
            reported.remove("G-nonadjacent");
        }
        prop_assert_eq!(expected, reported, "{}", events_text(&history));
    }

    #[test]
    fn serializable_iff_a_serial_order_exists(input in txn_specs()) {
        let history = build_history(&input);
        let txns = parse_txns(&history);
        for (level, sessions, realtime) in [
            ("serializable", false, false),
            ("strong-session-serializable", true, false),
            ("strict-serializable", true, true),
        ] {
            let found = check("append", &with_level(&history, level));
            let reported = found.verdict == verdict::Verdict::Invalid;
            prop_assert_eq!(reported, !has_serial_order(&txns, sessions, realtime), "{} {:?} {}", level, found, events_text(&history));
        }
    }
}
