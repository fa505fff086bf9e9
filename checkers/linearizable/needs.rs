//! Data precomputed for a search: the order of completions, the maximum concurrency, and the last
//! point at which each state or class of indeterminate operations may be needed.

use std::collections::BinaryHeap;

use rustc_hash::FxHashMap;

use super::machine::{Class, Effect, NEVER, State, StateMachine, Timed};

/// A class of indeterminate operations that may be needed to explain some completed operation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndeterminateClass {
    pub(crate) class: Class,
    pub(crate) effect: Effect,
    /// The event index of the last completion that an operation of this class may explain.
    pub(crate) until: u32,
}

/// Lookup tables precomputed for a search.
pub(crate) struct SearchTables {
    /// The completion and index of each completed operation, in completion order.
    pub(crate) returns: Vec<(u32, u32)>,
    /// The maximum number of concurrent completed operations.
    pub(crate) max_concurrency: usize,
    /// The classes of indeterminate operations that may be needed, in order of first invocation.
    pub(crate) classes: Vec<IndeterminateClass>,
    /// The size of the largest class of indeterminate operations.
    pub(crate) called_max: usize,
    numbers: FxHashMap<Class, usize>,
    /// For each state, the last completion of an operation that requires it.
    until: FxHashMap<State, u32>,
    /// The last completion of an operation whose required state is unknown.
    until_any: u32,
    /// For each state, the classes of indeterminate compare-and-sets that expect it.
    moves: FxHashMap<State, Vec<usize>>,
    /// Each class with the last completion that may need it, sorted by that completion.
    expired: Vec<(u32, usize)>,
}

impl SearchTables {
    pub(crate) fn of(machine: &StateMachine<'_>, ops: &[Timed]) -> SearchTables {
        let mut returns: Vec<(u32, u32)> = Vec::with_capacity(ops.len());
        let mut until: FxHashMap<State, u32> = FxHashMap::default();
        let mut until_any = 0;
        let mut called: FxHashMap<Class, usize> = FxHashMap::default();
        let mut indeterminate: Vec<(Class, Effect, u32)> = Vec::new();
        for (index, op) in ops.iter().enumerate() {
            let effect = machine.effect(op.class);
            if op.ret == NEVER {
                if effect.preserves_state() {
                    continue;
                }
                let count = called.entry(op.class).or_insert(0);
                if *count == 0 {
                    indeterminate.push((op.class, effect, op.call));
                }
                *count += 1;
                continue;
            }
            returns.push((op.ret, u32::try_from(index).unwrap_or(NEVER)));
            if effect.has_unknown_precondition() {
                until_any = until_any.max(op.ret);
            }
            if let Some(state) = effect.required_state() {
                let last = until.entry(state).or_insert(0);
                *last = (*last).max(op.ret);
            }
        }
        returns.sort_unstable();
        let mut needs = SearchTables {
            max_concurrency: max_concurrency(ops.iter().map(|op| (op.call, op.ret))),
            returns,
            classes: Vec::new(),
            called_max: 0,
            numbers: FxHashMap::default(),
            until,
            until_any,
            moves: FxHashMap::default(),
            expired: Vec::new(),
        };
        needs.propagate_deadlines_through_cas(&indeterminate);
        needs.index_indeterminate_classes(&indeterminate, &called);
        needs
    }

    /// Propagates deadlines through indeterminate compare-and-sets: the expected state is needed
    /// for as long as the new state.
    fn propagate_deadlines_through_cas(&mut self, indeterminate: &[(Class, Effect, u32)]) {
        let mut before: FxHashMap<State, Vec<State>> = FxHashMap::default();
        for &(_, effect, _) in indeterminate {
            match effect {
                Effect::Moves(from, to) => before.entry(to).or_default().push(from),
                Effect::Any => self.until_any = NEVER,
                _ => {}
            }
        }
        // Process the latest deadline first, so that each state is updated once.
        let known = self.until.iter().map(|(&state, &last)| (last, state));
        let mut open: BinaryHeap<(u32, State)> = known.collect();
        while let Some((last, state)) = open.pop() {
            for &from in before.get(&state).into_iter().flatten() {
                let known = self.until.entry(from).or_insert(0);
                if *known < last {
                    *known = last;
                    open.push((last, from));
                }
            }
        }
    }

    fn index_indeterminate_classes(
        &mut self,
        indeterminate: &[(Class, Effect, u32)],
        called: &FxHashMap<Class, usize>,
    ) {
        for &(class, effect, call) in indeterminate {
            let until = match effect.written_state() {
                Some(state) => self.last_completion_needing(state),
                None => NEVER,
            };
            if until <= call {
                continue;
            }
            let number = self.classes.len();
            self.numbers.insert(class, number);
            self.called_max = self.called_max.max(called[&class]);
            if let Effect::Moves(from, _) = effect {
                self.moves.entry(from).or_default().push(number);
            }
            self.expired.push((until, number));
            self.classes.push(IndeterminateClass {
                class,
                effect,
                until,
            });
        }
        self.expired.sort_unstable();
    }

    /// The last completion that may require this state.
    pub(crate) fn last_completion_needing(&self, state: State) -> u32 {
        let known = self.until.get(&state).copied().unwrap_or(0);
        known.max(self.until_any)
    }

    /// The position in `classes` of a class of indeterminate operations, if it may be needed.
    pub(crate) fn class_index(&self, class: Class) -> Option<usize> {
        self.numbers.get(&class).copied()
    }

    /// Whether an invoked indeterminate compare-and-set requires this state.
    pub(crate) fn has_invoked_cas_expecting(&self, state: State, called: &[u32]) -> bool {
        let moves = self.moves.get(&state);
        moves.is_some_and(|classes| classes.iter().any(|&class| called[class] > 0))
    }

    /// The class at position `expired_count` in expiry order, if no completion at or after `ret`
    /// needs it.
    pub(crate) fn next_expired_class(&self, expired_count: usize, ret: u32) -> Option<usize> {
        let &(until, class) = self.expired.get(expired_count)?;
        (until < ret).then_some(class)
    }
}

/// The maximum number of concurrent completed operations. `ops` yields invocations and completions,
/// sorted by invocation.
pub(crate) fn max_concurrency(ops: impl Iterator<Item = (u32, u32)> + Clone) -> usize {
    let completed = || ops.clone().filter(|&(_, ret)| ret != NEVER);
    let mut returns: Vec<u32> = completed().map(|(_, ret)| ret).collect();
    returns.sort_unstable();
    let (mut ended, mut most) = (0, 0);
    for (opened, (call, _)) in completed().enumerate() {
        while returns[ended] < call {
            ended += 1;
        }
        most = most.max(opened + 1 - ended);
    }
    most
}
