//! Proves that a small set of transactions has no valid order, by deriving constraints until they
//! form a cycle.
//!
//! The premises are read dependencies, session order and real-time order. A read, or a pair of
//! writes, allows two orderings ([`OrderingChoice`]); if one is ruled out, the other follows. This
//! nearly always suffices for small sets. No proof is produced if a case split would be needed.

use std::collections::{BTreeSet, VecDeque};

use verdict::words::ROWS_MAX;

use super::points::{OrderQuery, OrderingChoice, Precedence, TxnModel};
use crate::anomalies::OrderKind;
use crate::input::NEVER;
use crate::registers::{INIT, Read};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepReason {
    /// A transaction reads before it commits.
    ReadsBeforeCommit,
    /// The second transaction read the first one's write of this key.
    Read(u32),
    Session,
    Realtime,
    /// `reader` performed `read`, which did not return the write of `other` to the same key.
    Missed {
        reader: u32,
        read: Read,
        other: u32,
    },
    /// Both transactions wrote this key.
    Written(u32),
}

/// A proof step: one read or commit point precedes another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) pair: Precedence,
    pub(super) why: StepReason,
    /// The indices of the proof steps that rule out the alternative ordering.
    because: Vec<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Proof {
    pub(super) steps: Vec<Step>,
    /// The read and commit points that the proof orders in a cycle.
    pub(super) cycle: Vec<u32>,
}

/// The maximum number of transactions in a proof, to keep it readable.
const TXNS_MAX: usize = ROWS_MAX;

/// Finds a short proof that the transactions have no valid order.
pub(super) fn find_proof(query: OrderQuery<'_>) -> Option<Proof> {
    if query.registers.len() > TXNS_MAX {
        return None;
    }
    let (mut steps, choices) = (proof_premises(query), all_ordering_choices(query));
    let mut known = 0;
    loop {
        let cycle = |index: usize| {
            let (from, to) = steps[index].pair;
            let mut cycle = shortest_path(&steps, to, from)?;
            cycle.insert(0, index);
            Some(extract_proof(&steps, &cycle))
        };
        let circles = (known..steps.len()).filter_map(cycle);
        if let Some(shortest) = circles.min_by_key(|proof| proof.steps.len()) {
            return Some(shortest);
        }
        known = steps.len();
        let new = choices
            .iter()
            .flat_map(|&choice| forced_ordering_steps(&steps, choice));
        for step in new.collect::<Vec<Step>>() {
            if steps.iter().all(|other| other.pair != step.pair) {
                steps.push(step);
            }
        }
        if known == steps.len() {
            return None;
        }
    }
}

/// The proof steps for each of two alternative orderings whose counterpart would create a cycle.
fn forced_ordering_steps(
    steps: &[Step],
    (alternatives, why): (OrderingChoice, StepReason),
) -> impl Iterator<Item = Step> {
    let pairs = [
        (Some(alternatives.one), alternatives.other),
        (alternatives.other, Some(alternatives.one)),
    ];
    pairs.into_iter().filter_map(move |(pair, other)| {
        let because = match other {
            Some((from, to)) => shortest_path(steps, to, from)?,
            None => Vec::new(),
        };
        pair.map(|pair| Step { pair, why, because })
    })
}

/// The premises of a proof: read dependencies, and session and real-time order if they apply.
fn proof_premises(query: OrderQuery<'_>) -> Vec<Step> {
    let registers = query.registers;
    let mut steps: Vec<Step> = Vec::new();
    let mut add = |from, to, why| {
        steps.push(Step {
            pair: (from, to),
            why,
            because: Vec::new(),
        });
    };
    for txn in (0..).take(registers.len()) {
        let begin = query.read_point(txn);
        if begin != txn {
            add(begin, txn, StepReason::ReadsBeforeCommit);
        }
        let reads = registers.reads(txn).iter();
        let of_others = reads.filter(|read| read.writer != INIT);
        of_others.for_each(|read| add(read.writer, begin, StepReason::Read(read.key)));
        let previous = registers.previous[txn as usize];
        if query.needs > OrderKind::Data && previous != NEVER {
            add(previous, begin, StepReason::Session);
        }
        if query.needs == OrderKind::Realtime {
            let ended = (0..txn).filter(|&other| query.after[other as usize] <= txn);
            ended.for_each(|other| add(other, begin, StepReason::Realtime));
        }
    }
    steps
}

/// The two possible orderings for each read and competing write, and for each pair of conflicting
/// writes.
fn all_ordering_choices(query: OrderQuery<'_>) -> Vec<(OrderingChoice, StepReason)> {
    let registers = query.registers;
    let writers = |key: u32| {
        let txns = (0..).take(registers.len());
        txns.filter(move |&txn| registers.written_version(txn, key).is_some())
    };
    let mut alternatives = Vec::new();
    for txn in (0..).take(registers.len()) {
        for read in registers.reads(txn) {
            for other in writers(read.key).filter(|&other| other != txn && other != read.writer) {
                let why = StepReason::Missed {
                    reader: txn,
                    read: *read,
                    other,
                };
                alternatives.push((query.read_write_orderings(txn, *read, other), why));
            }
        }
        if query.points == TxnModel::Disjoint {
            for &key in registers.written_keys(txn) {
                for other in writers(key).filter(|&other| other < txn) {
                    let why = StepReason::Written(key);
                    alternatives.push((query.write_write_orderings(other, txn), why));
                }
            }
        }
    }
    alternatives
}

/// The indices of the steps on a shortest path between two points.
fn shortest_path(steps: &[Step], from: u32, to: u32) -> Option<Vec<usize>> {
    let mut by: Vec<(u32, usize)> = Vec::new();
    let mut open = VecDeque::from([from]);
    while let Some(point) = open.pop_front() {
        if point == to {
            let mut path = Vec::new();
            let mut at = to;
            while at != from {
                let step = by.iter().find(|(reached, _)| *reached == at)?.1;
                path.insert(0, step);
                at = steps[step].pair.0;
            }
            return Some(path);
        }
        for (index, step) in steps.iter().enumerate() {
            let (before, next) = step.pair;
            let is_new = next != from && by.iter().all(|(reached, _)| *reached != next);
            if before == point && is_new {
                by.push((next, index));
                open.push_back(next);
            }
        }
    }
    None
}

/// Builds a proof from the steps of a cycle and all steps that they depend on.
fn extract_proof(steps: &[Step], cycle: &[usize]) -> Proof {
    let mut open = cycle.to_vec();
    let mut needed = BTreeSet::new();
    while let Some(index) = open.pop() {
        if needed.insert(index) {
            open.extend(&steps[index].because);
        }
    }
    Proof {
        steps: needed.iter().map(|&index| steps[index].clone()).collect(),
        cycle: cycle.iter().map(|&index| steps[index].pair.0).collect(),
    }
}
