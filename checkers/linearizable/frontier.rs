//! Just-in-time linearization: advances the set of possible configurations at each completion.
//!
//! A *configuration* is a state of the object, the status of each pending operation, and the number
//! of indeterminate operations used from each class. Nothing is decided until an operation
//! completes. Each configuration in which it has not yet taken effect is then extended, through all
//! relevant orders of pending operations, until it has. If no configuration remains, the history is
//! not linearizable.
//!
//! These rules keep the set small; each follows from an exchange argument:
//! - A pending read takes effect immediately in a configuration with a matching state.
//! - A write that is pending when another takes effect may have been overwritten immediately, and a
//!   write of the current value changes nothing. Such a write is *settled*, but can still supply
//!   its value until it completes.
//! - A pending write takes effect before another operation completes only if a pending operation
//!   needs its value; otherwise it can be deferred.
//! - An operation is deferred if it commutes with the completing operation and with all operations
//!   relevant to that one.
//! - Among pending operations with equal effect, the one that completes first goes first.
//! - Indeterminate operations with equal effect form one counted class. One takes effect only if an
//!   operation needs the resulting state, and a class is dropped when no later completion needs it.
//! - A configuration is pruned if another in the same state has settled at least as much, consumed
//!   no more of the writes that are still useful, and used no more of any class.

use verdict::{Budget, Exhausted};

use super::configs::{
    Config, ConfigSet, Mask, Uncounted, UsedOpCounts, empty_mask, has_slot, insert_slot,
    is_empty_mask, mask_difference, mask_intersection, mask_union, remove_slot, slots_in_mask,
};
use super::machine::{Effect, NEVER, START, State, StateMachine, Timed};
use super::needs::{IndeterminateClass, SearchTables};
use super::pending::{PendingOps, RelevantOps, Slot};

/// How many configurations are expanded between budget checks.
const STEPS_PER_BUDGET_CHECK: u64 = 1024;

/// How many classes of indeterminate operations are examined between budget checks.
const CLASSES_PER_BUDGET_CHECK: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchOutcome {
    Linearizable,
    /// No linearization includes the completion of the operation at this index.
    At(usize),
    /// A limit was reached after `decided` completions.
    Exhausted {
        limit: Exhausted,
        decided: usize,
    },
}

/// Searches for a linearization of `ops`, which are sorted by invocation.
///
/// Counting indeterminate operations exactly can be slow, so approximations run first. The lazy search
/// uses one only if no configuration would remain otherwise, and the greedy search keeps one of the
/// configurations that differ only in their counts, so their linearizations are real. The uncounted
/// search allows unlimited operations of each class, so its failures are real.
pub(crate) fn search_linearization(
    machine: &mut StateMachine<'_>,
    ops: &[Timed],
    budget: &Budget,
) -> SearchOutcome {
    let tables = SearchTables::of(machine, ops);
    match tables.max_concurrency {
        0..=64 => search_with_mask_width::<1>(machine, ops, &tables, budget),
        65..=256 => search_with_mask_width::<4>(machine, ops, &tables, budget),
        257..=4096 => search_with_mask_width::<64>(machine, ops, &tables, budget),
        _ => SearchOutcome::Exhausted {
            limit: Exhausted::Steps,
            decided: 0,
        },
    }
}

/// The average steps per completion that the first exact search may take.
const STEPS_PER_COMPLETION: u64 = 16;

/// Shorter histories are mostly those that minimize a counterexample, on which a lazy search would be wasted.
const LAZY_COMPLETIONS_MIN: usize = 256;

/// A lazy search that fails is repeated, and is greedy for this many completions before that failure.
const GREEDY_COMPLETIONS: usize = 16;

/// The lazy searches end when they have together passed over the history this often.
const LAZY_PASSES_MAX: usize = 4;

fn search_with_mask_width<const W: usize>(
    machine: &mut StateMachine<'_>,
    ops: &[Timed],
    tables: &SearchTables,
    budget: &Budget,
) -> SearchOutcome {
    let few = tables.called_max < usize::from(u16::MAX);
    match tables.classes.len() {
        0 => Linearizer::<Uncounted, W>::new(machine, ops, tables, budget, SearchMode::All)
            .linearize(),
        1..=8 if few => search_with_approximations::<[u16; 8], W>(machine, ops, tables, budget),
        9..=32 if few => search_with_approximations::<[u16; 32], W>(machine, ops, tables, budget),
        _ => search_with_approximations::<Box<[u32]>, W>(machine, ops, tables, budget),
    }
}

fn search_with_approximations<U: UsedOpCounts, const W: usize>(
    machine: &mut StateMachine<'_>,
    ops: &[Timed],
    tables: &SearchTables,
    budget: &Budget,
) -> SearchOutcome {
    let is_long = tables.returns.len() >= LAZY_COMPLETIONS_MIN;
    if is_long && is_lazily_linearizable::<U, W>(machine, ops, tables, budget) {
        return SearchOutcome::Linearizable;
    }
    let found =
        Linearizer::<U, W>::new(machine, ops, tables, budget, SearchMode::Brief).linearize();
    if !matches!(
        found,
        SearchOutcome::Exhausted {
            limit: Exhausted::Steps,
            ..
        }
    ) {
        return found;
    }
    let found =
        Linearizer::<Uncounted, W>::new(machine, ops, tables, budget, SearchMode::All).linearize();
    if found != SearchOutcome::Linearizable {
        return found;
    }
    let found =
        Linearizer::<U, W>::new(machine, ops, tables, budget, SearchMode::Greedy).linearize();
    if found == SearchOutcome::Linearizable {
        return found;
    }
    Linearizer::<U, W>::new(machine, ops, tables, budget, SearchMode::All).linearize()
}

/// Whether a lazy search finds a linearization. It costs about as much as one without indeterminate operations.
fn is_lazily_linearizable<U: UsedOpCounts, const W: usize>(
    machine: &mut StateMachine<'_>,
    ops: &[Timed],
    tables: &SearchTables,
    budget: &Budget,
) -> bool {
    let mut failures = Vec::new();
    while failures.iter().sum::<usize>() < LAZY_PASSES_MAX * tables.returns.len() {
        let mode = SearchMode::Lazy(&failures);
        let found = Linearizer::<U, W>::new(machine, ops, tables, budget, mode).linearize();
        let SearchOutcome::At(index) = found else {
            return found == SearchOutcome::Linearizable;
        };
        let position = tables.returns.partition_point(|it| it.0 < ops[index].ret);
        if failures.last() >= Some(&position) {
            break;
        }
        failures.push(position);
    }
    false
}

/// How exhaustive a search is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SearchMode<'a> {
    /// Exact, until the history is decided.
    All,
    /// Exact, while that takes few steps.
    Brief,
    /// Keeps only one of the configurations that differ in the indeterminate operations used. It
    /// may miss a linearization.
    Greedy,
    /// Greedy, but tries each completion without indeterminate operations first, unless it shortly precedes
    /// one of these ascending positions.
    Lazy(&'a [usize]),
}

impl SearchMode<'_> {
    /// Whether the completion at this position is first tried without indeterminate operations.
    fn is_lazy_at(self, position: usize) -> bool {
        let SearchMode::Lazy(failures) = self else {
            return false;
        };
        let next = failures.get(failures.partition_point(|&failure| failure < position));
        next.is_none_or(|failure| failure - position >= GREEDY_COMPLETIONS)
    }
}

struct Linearizer<'a, 'o, U, const W: usize> {
    machine: &'a mut StateMachine<'o>,
    ops: &'a [Timed],
    budget: &'a Budget,
    tables: &'a SearchTables,
    mode: SearchMode<'a>,
    /// The position of the current completion among all.
    position: usize,
    /// How many classes have expired, because no later completion needs them.
    expired: usize,
    /// For each class, the number of indeterminate operations invoked so far.
    called: Vec<u32>,
    slots: Vec<Slot>,
    /// For each pending operation's slot, the slots of operations with equal effect that complete
    /// earlier.
    sooner: Vec<Mask<W>>,
    slot_of: Vec<u16>,
    free: Vec<usize>,
    pending: PendingOps<W>,
    relevant: RelevantOps<W>,
    frontier: Vec<Config<U, W>>,
    reached: ConfigSet<U, W>,
    seen: ConfigSet<U, W>,
    open: Vec<Config<U, W>>,
    /// Whether an indeterminate operation with an unknown precondition has been invoked.
    vague_called: bool,
    steps: u64,
    classes_examined: usize,
}

impl<'a, 'o, U: UsedOpCounts, const W: usize> Linearizer<'a, 'o, U, W> {
    fn new(
        machine: &'a mut StateMachine<'o>,
        ops: &'a [Timed],
        tables: &'a SearchTables,
        budget: &'a Budget,
        mode: SearchMode<'a>,
    ) -> Self {
        let greedy = matches!(mode, SearchMode::Greedy | SearchMode::Lazy(_));
        let used = U::zero(tables.classes.len());
        Linearizer {
            machine,
            ops,
            budget,
            called: vec![0; tables.classes.len()],
            tables,
            mode,
            position: 0,
            expired: 0,
            slots: Vec::new(),
            sooner: Vec::new(),
            slot_of: vec![0; ops.len()],
            free: Vec::new(),
            pending: PendingOps::new(),
            relevant: RelevantOps::empty(),
            frontier: vec![Config {
                state: START,
                taken: empty_mask(),
                settled: empty_mask(),
                used,
            }],
            reached: ConfigSet::new(greedy),
            seen: ConfigSet::new(greedy),
            open: Vec::new(),
            vague_called: false,
            steps: 0,
            classes_examined: 0,
        }
    }

    fn linearize(mut self) -> SearchOutcome {
        let mut next = 0;
        for (decided, &(ret, index)) in self.tables.returns.iter().enumerate() {
            while next < self.ops.len() && self.ops[next].call < ret {
                self.on_invocation(next);
                next += 1;
            }
            self.position = decided;
            if let Err(limit) = self.on_completion(index as usize) {
                return SearchOutcome::Exhausted { limit, decided };
            }
            if self.frontier.is_empty() {
                return SearchOutcome::At(index as usize);
            }
        }
        SearchOutcome::Linearizable
    }

    fn on_invocation(&mut self, index: usize) {
        let op = self.ops[index];
        if op.ret == NEVER {
            if let Some(class) = self.tables.class_index(op.class)
                && self.tables.classes[class].until > op.call
            {
                self.called[class] += 1;
                self.vague_called |= self.tables.classes[class].effect.has_unknown_precondition();
            }
            return;
        }
        let effect = self.machine.effect(op.class);
        let slot = Slot {
            class: op.class,
            effect,
            ret: op.ret,
        };
        let at = self.free.pop().unwrap_or_else(|| {
            self.slots.push(slot);
            self.sooner.push(empty_mask());
            self.slots.len() - 1
        });
        self.slots[at] = slot;
        self.sooner[at] = empty_mask();
        for other in slots_in_mask(self.pending.active) {
            let Slot { class, ret, .. } = self.slots[other];
            if class == slot.class && ret < slot.ret {
                insert_slot(&mut self.sooner[at], other);
            } else if class == slot.class {
                insert_slot(&mut self.sooner[other], at);
            }
        }
        self.slot_of[index] = u16::try_from(at).expect("at most 4096 are pending");
        self.pending.on_invocation(at, effect);
        for config in &mut self.frontier {
            let settled = match effect {
                Effect::Observes(state) | Effect::Overwrites(state) => config.state == state,
                Effect::Passive => self.machine.step(config.state, op.class).is_some(),
                Effect::Moves(..) | Effect::Any => break,
            };
            if settled {
                insert_slot(&mut config.settled, at);
            }
        }
    }

    /// Extends every configuration until the operation at `index` has taken effect.
    fn on_completion(&mut self, index: usize) -> Result<(), Exhausted> {
        let at = usize::from(self.slot_of[index]);
        let Slot { effect, ret, .. } = self.slots[at];
        let forgotten = self.drop_expired_classes(ret);
        // A settled write may still have to supply its value to a later operation.
        let value_needed = match effect {
            Effect::Overwrites(state) => self.tables.last_completion_needing(state) > ret,
            _ => false,
        };
        let done = |config: &Config<U, W>| {
            has_slot(&config.settled, at) && (!value_needed || has_slot(&config.taken, at))
        };
        if !forgotten && self.frontier.iter().all(done) {
            for config in &mut self.frontier {
                remove_slot(&mut config.settled, at);
                remove_slot(&mut config.taken, at);
            }
            self.free_slot(at, effect);
            return Ok(());
        }
        if self.mode.is_lazy_at(self.position) {
            self.extend_frontier(at, value_needed, &[])?;
        }
        if self.reached.is_empty() {
            self.extend_frontier(at, value_needed, &self.tables.classes)?;
        }
        self.frontier.clear();
        self.reached.drain_into(&mut self.frontier);
        self.free_slot(at, effect);
        Ok(())
    }

    /// Collects in `reached` the extensions of the frontier in which the completing operation has taken
    /// effect. `classes` has all classes of indeterminate operations, or none.
    fn extend_frontier(
        &mut self,
        completing: usize,
        value_needed: bool,
        classes: &[IndeterminateClass],
    ) -> Result<(), Exhausted> {
        self.relevant.recompute(
            completing,
            self.machine,
            &self.pending,
            &self.slots,
            classes,
        );
        for index in 0..self.frontier.len() {
            self.add_config(self.frontier[index].clone(), completing, value_needed);
        }
        while let Some(config) = self.open.pop() {
            self.count_step(classes.len())?;
            self.expand_config(&config, completing, value_needed);
        }
        self.seen.clear();
        Ok(())
    }

    /// Counts the expansion of one configuration against the budget.
    fn count_step(&mut self, classes: usize) -> Result<(), Exhausted> {
        self.steps += 1;
        self.classes_examined += classes;
        let is_step = self.steps.is_multiple_of(STEPS_PER_BUDGET_CHECK);
        if !is_step && self.classes_examined < CLASSES_PER_BUDGET_CHECK {
            return Ok(());
        }
        self.classes_examined = 0;
        self.budget
            .spend(if is_step { STEPS_PER_BUDGET_CHECK } else { 0 })?;
        let steps_max = STEPS_PER_COMPLETION * (self.position as u64 + STEPS_PER_BUDGET_CHECK);
        if self.mode == SearchMode::Brief && self.steps > steps_max {
            return Err(Exhausted::Steps);
        }
        let bytes = self.reached.heap_bytes() + self.seen.heap_bytes() + self.machine.heap_bytes();
        self.budget.hold(bytes)
    }

    /// Adds a configuration to the next frontier if the completing operation has taken effect in
    /// it, and queues it if it needs further expansion.
    fn add_config(&mut self, config: Config<U, W>, completing: usize, value_needed: bool) {
        let settled = has_slot(&config.settled, completing);
        if settled {
            let mut reached = config.clone();
            remove_slot(&mut reached.settled, completing);
            remove_slot(&mut reached.taken, completing);
            self.reached.add(reached);
            if !value_needed || has_slot(&config.taken, completing) {
                return;
            }
        }
        if self.seen.add(config.clone()) {
            self.open.push(config);
        }
    }

    fn free_slot(&mut self, slot: usize, effect: Effect) {
        self.pending.on_completion(slot, effect);
        for other in slots_in_mask(self.pending.active) {
            remove_slot(&mut self.sooner[other], slot);
        }
        self.free.push(slot);
    }

    /// Drops the classes of indeterminate operations that no completion at or after `ret` needs.
    /// Returns whether any of them had been invoked.
    fn drop_expired_classes(&mut self, ret: u32) -> bool {
        let mut any = false;
        while let Some(class) = self.tables.next_expired_class(self.expired, ret) {
            self.expired += 1;
            if self.called[class] > 0 {
                any = true;
                self.called[class] = 0;
                for config in &mut self.frontier {
                    config.used.reset(class);
                }
            }
        }
        any
    }

    /// Generates the successors of a configuration that are relevant to the completing operation.
    fn expand_config(&mut self, config: &Config<U, W>, completing: usize, value_needed: bool) {
        let untaken = mask_intersection(
            mask_difference(self.pending.active, &config.taken),
            &self.relevant.slots,
        );
        let uses_indeterminate = !self.relevant.classes.is_empty();
        let vague = uses_indeterminate && self.vague_called
            || !is_empty_mask(&mask_difference(self.pending.vague, &config.settled));
        for slot in slots_in_mask(untaken) {
            if slot != completing && !is_empty_mask(&mask_intersection(untaken, &self.sooner[slot]))
            {
                continue;
            }
            let Slot { effect, class, .. } = self.slots[slot];
            let state = match effect {
                Effect::Moves(from, to) if from == config.state => to,
                Effect::Moves(..) => continue,
                Effect::Overwrites(to) => {
                    if slot != completing && !vague && !self.is_state_needed(config, to) {
                        continue;
                    }
                    to
                }
                _ => match self.machine.step(config.state, class) {
                    Some(state) => state,
                    None => continue,
                },
            };
            let mut next = config.clone();
            next.state = state;
            insert_slot(&mut next.taken, slot);
            insert_slot(&mut next.settled, slot);
            self.add_successor_config(next, effect, completing, value_needed);
        }
        let unsettled = !is_empty_mask(&mask_difference(self.pending.overwriting, &config.settled));
        for class in 0..self.relevant.classes.len() {
            if !self.relevant.classes[class] || config.used.count(class) >= self.called[class] {
                continue;
            }
            let IndeterminateClass {
                class: of, effect, ..
            } = self.tables.classes[class];
            let state = match effect {
                Effect::Moves(from, to) if from == config.state => to,
                Effect::Moves(..) => continue,
                Effect::Overwrites(to) => to,
                _ => match self.machine.step(config.state, of) {
                    Some(state) => state,
                    None => continue,
                },
            };
            let useful =
                vague || effect.written_state().is_none() || self.is_state_needed(config, state);
            let settles = matches!(effect, Effect::Overwrites(_)) && unsettled;
            if !useful || (state == config.state && !settles) {
                continue;
            }
            let mut next = config.clone();
            next.state = state;
            next.used.increment(class);
            self.add_successor_config(next, effect, completing, value_needed);
        }
    }

    /// Marks the pending operations that `effect` satisfies as settled, and adds the configuration
    /// to the search.
    fn add_successor_config(
        &mut self,
        mut next: Config<U, W>,
        effect: Effect,
        completing: usize,
        value_needed: bool,
    ) {
        if matches!(effect, Effect::Overwrites(_)) {
            next.settled = mask_union(next.settled, &self.pending.overwriting);
        }
        if let Some(harmless) = self.pending.harmless.get(&next.state) {
            next.settled = mask_union(next.settled, harmless);
        }
        for slot in slots_in_mask(mask_difference(self.pending.passive, &next.settled)) {
            if self
                .machine
                .step(next.state, self.slots[slot].class)
                .is_some()
            {
                insert_slot(&mut next.settled, slot);
            }
        }
        self.add_config(next, completing, value_needed);
    }

    /// Whether an operation that has not yet taken effect requires this state.
    fn is_state_needed(&self, config: &Config<U, W>, state: State) -> bool {
        let waits = |needing: &Mask<W>| !is_empty_mask(&mask_difference(*needing, &config.settled));
        self.pending.needing.get(&state).is_some_and(waits)
            || !self.relevant.classes.is_empty()
                && self.tables.has_invoked_cas_expecting(state, &self.called)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::SequentialObject;

    /// A register of five values, whose operation classes encode reads, writes and
    /// compare-and-sets.
    struct Register;

    fn class_effect(class: u32) -> Effect {
        match class {
            0..5 => Effect::Observes(class),
            5..10 => Effect::Overwrites(class - 5),
            _ => Effect::Moves((class - 10) % 5, (class - 10) / 5),
        }
    }

    impl SequentialObject for Register {
        fn step(&mut self, state: State, class: u32) -> Option<State> {
            match class_effect(class) {
                Effect::Observes(only) => (only == state).then_some(state),
                Effect::Overwrites(to) => Some(to),
                Effect::Moves(from, to) => (from == state).then_some(to),
                Effect::Passive | Effect::Any => None,
            }
        }
    }

    fn random_ops() -> impl Strategy<Value = Vec<Timed>> {
        let op = (0u32..14, 0u32..24, 1u32..12, 0u32..3);
        prop::collection::vec(op, 1..24).prop_map(|raw| {
            let mut ends: Vec<(u32, bool, usize)> = Vec::new();
            for (index, &(_, from, length, _)) in raw.iter().enumerate() {
                ends.extend([(from, false, index), (from + length, true, index)]);
            }
            ends.sort_unstable();
            let mut ops: Vec<Timed> = raw
                .iter()
                .map(|&(class, ..)| Timed {
                    class,
                    call: 0,
                    ret: 0,
                })
                .collect();
            for (rank, &(_, returns, index)) in (0..).zip(&ends) {
                if returns {
                    ops[index].ret = rank;
                } else {
                    ops[index].call = rank;
                }
            }
            for (op, &(class, .., luck)) in ops.iter_mut().zip(&raw) {
                if luck == 0 && class >= 5 {
                    op.ret = NEVER;
                }
            }
            ops.sort_by_key(|op| op.call);
            ops
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(10_000))]

        /// Ignoring the counts of indeterminate operations never reports a false violation, and the
        /// greedy and lazy searches never find a false linearization.
        #[test]
        fn approximate_searches_err_in_only_one_direction(ops in random_ops()) {
            let mut register = Register;
            let effects = (0..14).map(class_effect).collect();
            let machine = &mut StateMachine::new(&mut register, effects);
            let (tables, budget) = (SearchTables::of(machine, &ops), Budget::unlimited());
            let all = SearchMode::All;
            let exact = Linearizer::<Box<[u32]>, 1>::new(machine, &ops, &tables, &budget, all);
            let exact = exact.linearize();
            let uncounted = Linearizer::<Uncounted, 1>::new(machine, &ops, &tables, &budget, all);
            let uncounted = uncounted.linearize();
            prop_assert!(exact != SearchOutcome::Linearizable || uncounted == SearchOutcome::Linearizable);
            let greedy = SearchMode::Greedy;
            let greedy = Linearizer::<[u16; 32], 4>::new(machine, &ops, &tables, &budget, greedy);
            prop_assert!(greedy.linearize() != SearchOutcome::Linearizable || exact == SearchOutcome::Linearizable);
            let is_found_lazily = is_lazily_linearizable::<[u16; 32], 1>(machine, &ops, &tables, &budget);
            prop_assert!(!is_found_lazily || exact == SearchOutcome::Linearizable);
        }
    }
}
