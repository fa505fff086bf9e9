//! A set of values.

use std::sync::Arc;

use history::Header;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use crate::model::{Effect, Model, NEVER, RecordedOp, Shortcut, Timed};
use crate::order::{Conflict, Stages, explain_order_conflict};
use crate::ranks;

/// A set of values.
pub struct Set;

impl Model for Set {
    const NAME: &'static str = "set";
    const ABOUT: &'static str = "\
A set of values. `add` and `remove` take a value, and succeed whether or not it is present.
`contains` takes a value, and returns true or false. `read` returns all values in the set.";
    const METHOD: &'static str = "\
Without `read`, each value is checked separately. Without `remove`, the fast algorithm tests that
the reads only grow, in an order that agrees with real time.";

    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    /// The elements, sorted.
    type State = Arc<[u32]>;
    type Op = SetOp;

    fn of_header(_: &Header) -> Result<Set, String> {
        Ok(Set)
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<SetOp>, String> {
        let op = match (recorded.f, recorded.output()) {
            ("add", _) => Some(SetOp::Add(numbers.of(recorded.input))),
            ("remove", _) => Some(SetOp::Remove(numbers.of(recorded.input))),
            ("contains", Some(answer)) => {
                let is = answer
                    .as_bool()
                    .ok_or("its result is neither true nor false")?;
                Some(SetOp::Contains(numbers.of(recorded.input), is))
            }
            ("read" | "final-read", Some(answer)) => {
                let items = answer.as_list().ok_or("its result is not a list")?;
                let mut items: Vec<u32> = items.map(|item| numbers.of(item)).collect();
                ranks::sort_and_dedup(&mut items);
                Some(SetOp::Read(items.into()))
            }
            ("contains" | "read" | "final-read", None) => None,
            _ => return recorded.unknown("`add`, `remove`, `contains` and `read`"),
        };
        Ok(op.filter(|_| !recorded.failed()))
    }

    fn observes(&self, op: &Self::Op) -> bool {
        !matches!(op, SetOp::Add(_) | SetOp::Remove(_))
    }

    fn initial(&self) -> Self::State {
        Arc::default()
    }

    fn effect(&self, op: &SetOp) -> Effect<Self::State> {
        match op {
            SetOp::Add(_) | SetOp::Remove(_) => Effect::Any,
            SetOp::Contains(..) => Effect::Passive,
            SetOp::Read(all) => Effect::Observes(all.clone()),
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn step(&self, state: &Self::State, op: &SetOp) -> Option<Self::State> {
        let find = |value: &u32| state.binary_search(value);
        match op {
            SetOp::Add(value) => Some(match find(value) {
                Ok(_) => state.clone(),
                Err(at) => [&state[..at], &[*value], &state[at..]].concat().into(),
            }),
            SetOp::Remove(value) => Some(match find(value) {
                Ok(at) => [&state[..at], &state[at + 1..]].concat().into(),
                Err(_) => state.clone(),
            }),
            SetOp::Contains(value, is) => (find(value).is_ok() == *is).then(|| state.clone()),
            SetOp::Read(all) => (all == state).then(|| state.clone()),
        }
    }

    fn commutes(&self, a: &SetOp, b: &SetOp) -> bool {
        let touches = |op: &SetOp| match *op {
            SetOp::Add(value) => Some((value, Some(true))),
            SetOp::Remove(value) => Some((value, Some(false))),
            SetOp::Contains(value, _) => Some((value, None)),
            SetOp::Read(_) => None,
        };
        match (touches(a), touches(b)) {
            (Some((a, leaves_a)), Some((b, leaves_b))) => a != b || leaves_a == leaves_b,
            (Some((_, leaves)), None) | (None, Some((_, leaves))) => leaves.is_none(),
            (None, None) => true,
        }
    }

    fn part(&self, op: &SetOp) -> Option<u32> {
        match op {
            SetOp::Add(value) | SetOp::Remove(value) | SetOp::Contains(value, _) => Some(*value),
            SetOp::Read(_) => None,
        }
    }

    fn shortcut(&self, ops: &[Timed<SetOp>]) -> Shortcut {
        let (mut asks, mut reads) = (false, false);
        for timed in ops {
            match timed.op {
                SetOp::Add(_) => {}
                SetOp::Remove(_) => return Shortcut::None,
                SetOp::Contains(..) => asks = true,
                SetOp::Read(_) => reads = true,
            }
        }
        match (asks, reads) {
            (false, _) => check_grow_only_set(ops),
            (true, false)
                if ops
                    .iter()
                    .all(|timed| self.part(&timed.op) == self.part(&ops[0].op)) =>
            {
                check_grow_only_set(ops)
            }
            _ => Shortcut::None,
        }
    }
}

/// An operation on a set.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum SetOp {
    /// Adds this value, unless it is present.
    Add(u32),
    /// Removes this value, if it is present.
    Remove(u32),
    /// A membership test for this value, and its result.
    Contains(u32, bool),
    /// A read that returned these elements.
    Read(Arc<[u32]>),
}

/// Checks a grow-only set. A membership test counts as a read of that one value or of the empty
/// set.
fn check_grow_only_set(ops: &[Timed<SetOp>]) -> Shortcut {
    let mut reads: Vec<(&[u32], usize)> = Vec::new();
    for (index, timed) in ops.iter().enumerate() {
        match &timed.op {
            SetOp::Read(all) => reads.push((all, index)),
            SetOp::Contains(value, true) => reads.push((std::slice::from_ref(value), index)),
            SetOp::Contains(_, false) => reads.push((&[], index)),
            SetOp::Add(_) | SetOp::Remove(_) => {}
        }
    }
    reads.sort_by_key(|(all, _)| all.len());
    let most = reads.iter().filter_map(|(all, _)| all.last()).max();
    let mut values = vec![ElementState::default(); most.map_or(0, |&most| most as usize + 1)];
    let mut levels = Vec::with_capacity(reads.len());
    let mut level = 0;
    let mut before: &[u32] = &[];
    for (at, &(all, index)) in reads.iter().enumerate() {
        if at == 0 || all != before {
            level += 1;
            let mut new = 0;
            for value in sorted_difference(all, before) {
                values[value as usize].level = level;
                new += 1;
            }
            if new + before.len() != all.len() {
                return Shortcut::not_linearizable(vec![index, reads[at - 1].1], |ops_text| {
                    format!(
                        "{} and {} each observed a value that the other lacks",
                        ops_text[0], ops_text[1]
                    )
                });
            }
            before = all;
        }
        levels.push(level);
    }
    let mut stages = Stages::new(ops, 2 * level as usize + 3);
    for (&(_, index), level) in reads.iter().zip(levels) {
        stages.add_op(2 * level + 1, ranks::to_u32(index));
    }
    let mut again: Vec<(u32, usize)> = Vec::new();
    for (index, timed) in ops.iter().enumerate() {
        let SetOp::Add(value) = &timed.op else {
            continue;
        };
        match values
            .get_mut(*value as usize)
            .filter(|seen| seen.level > 0)
        {
            Some(seen) if seen.is_added => again.push((2 * seen.level, index)),
            Some(seen) => {
                seen.is_added = true;
                stages.add_op(2 * seen.level, ranks::to_u32(index));
            }
            None if timed.ret == NEVER => {}
            None => stages.add_op(2 * level + 2, ranks::to_u32(index)),
        }
    }
    let added = |&value: &u32| values[value as usize].is_added;
    if let Some((_, reader)) = reads.iter().find(|(all, _)| !all.iter().all(added)) {
        return Shortcut::not_linearizable(vec![*reader], |ops_text| {
            format!("{} observed a value that was never added", ops_text[0])
        });
    }
    let conflict = stages
        .find_real_time_conflict()
        .or_else(|| find_repeated_add_missed_by_read(&stages, &again));
    let Some(conflict) = conflict else {
        return Shortcut::Linearizable;
    };
    // For two adds, a read between them shows their order.
    let between = match conflict {
        Conflict::Stages(_, earlier) => stages.first_completed_op(earlier.stage + 1),
        Conflict::Blocks(_) => None,
    };
    explain_order_conflict(conflict, between)
}

/// The state of a value in a grow-only set.
#[derive(Clone, Default)]
struct ElementState {
    /// The 1-based rank, by size, of the smallest read result that contains the value; 0 if none
    /// does.
    level: u32,
    /// Whether an add of the value has been processed.
    is_added: bool,
}

/// The values in `all` that are not in `before`. Both lists are sorted.
fn sorted_difference<'l>(all: &'l [u32], before: &'l [u32]) -> impl Iterator<Item = u32> + 'l {
    let mut known = before.iter().peekable();
    all.iter().copied().filter(move |value| {
        while known.next_if(|&known| known < value).is_some() {}
        known.next_if(|&known| known == value).is_none()
    })
}

/// Finds a repeated add of a value that completed before the invocation of a read that lacks the
/// value.
fn find_repeated_add_missed_by_read(
    stages: &Stages<'_, SetOp>,
    repeated_adds: &[(u32, usize)],
) -> Option<Conflict> {
    if repeated_adds.is_empty() {
        return None;
    }
    let before = stages.last_invoked_before_each_stage();
    repeated_adds.iter().find_map(|&(stage, index)| {
        let add = stages.staged_op(stage, index);
        let last = before[stage as usize]?;
        (add.ret < last.call).then_some(Conflict::Stages(add, last))
    })
}
