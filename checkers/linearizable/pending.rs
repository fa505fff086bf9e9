//! The pending operations at one point of a search, grouped by effect.

use rustc_hash::FxHashMap;

use super::configs::{
    Mask, empty_mask, insert_slot, is_empty_mask, mask_difference, remove_slot, slots_in_mask,
};
use super::machine::{Class, Effect, State, StateMachine};
use super::needs::IndeterminateClass;

/// A pending operation.
#[derive(Clone, Copy)]
pub(crate) struct Slot {
    pub(crate) class: Class,
    pub(crate) effect: Effect,
    pub(crate) ret: u32,
}

/// The pending operations, grouped by effect.
pub(crate) struct PendingOps<const W: usize> {
    pub(crate) all: Mask<W>,
    /// Operations that may change the state.
    pub(crate) active: Mask<W>,
    pub(crate) overwriting: Mask<W>,
    pub(crate) passive: Mask<W>,
    pub(crate) vague: Mask<W>,
    /// For each state, the operations that require it.
    pub(crate) needing: FxHashMap<State, Mask<W>>,
    /// For each state, the reads and writes of that state, which leave it unchanged.
    pub(crate) harmless: FxHashMap<State, Mask<W>>,
}

/// The pending and indeterminate operations that may have to take effect before a completing
/// operation. All others commute with these, so they can be deferred.
pub(crate) struct RelevantOps<const W: usize> {
    pub(crate) slots: Mask<W>,
    pub(crate) classes: Vec<bool>,
    open: Vec<Class>,
}

impl<const W: usize> RelevantOps<W> {
    pub(crate) fn empty() -> RelevantOps<W> {
        RelevantOps {
            slots: empty_mask(),
            classes: Vec::new(),
            open: Vec::new(),
        }
    }

    /// Recomputes the operations that are relevant to the pending operation in slot `completing`.
    pub(crate) fn recompute(
        &mut self,
        completing: usize,
        machine: &StateMachine<'_>,
        pending: &PendingOps<W>,
        pending_slots: &[Slot],
        classes: &[IndeterminateClass],
    ) {
        self.slots = empty_mask();
        insert_slot(&mut self.slots, completing);
        self.classes.clear();
        self.classes.resize(classes.len(), false);
        self.open.clear();
        self.open.push(pending_slots[completing].class);
        let mut classes_left = classes.len();
        while let Some(class) = self.open.pop() {
            let others = mask_difference(pending.all, &self.slots);
            if classes_left == 0 && is_empty_mask(&others) {
                return;
            }
            for slot in slots_in_mask(others) {
                if !machine.commutes(class, pending_slots[slot].class) {
                    insert_slot(&mut self.slots, slot);
                    self.open.push(pending_slots[slot].class);
                }
            }
            for (is_relevant, need) in self.classes.iter_mut().zip(classes) {
                if !*is_relevant && !machine.commutes(class, need.class) {
                    *is_relevant = true;
                    classes_left -= 1;
                    self.open.push(need.class);
                }
            }
        }
    }
}

impl<const W: usize> PendingOps<W> {
    pub(crate) fn new() -> PendingOps<W> {
        PendingOps {
            all: empty_mask(),
            active: empty_mask(),
            overwriting: empty_mask(),
            passive: empty_mask(),
            vague: empty_mask(),
            needing: FxHashMap::default(),
            harmless: FxHashMap::default(),
        }
    }

    pub(crate) fn on_invocation(&mut self, slot: usize, effect: Effect) {
        insert_slot(&mut self.all, slot);
        if effect.preserves_state() {
            if effect.has_unknown_precondition() {
                insert_slot(&mut self.passive, slot);
            }
        } else {
            insert_slot(&mut self.active, slot);
        }
        if effect.has_unknown_precondition() {
            insert_slot(&mut self.vague, slot);
        }
        if let Some(state) = effect.required_state() {
            insert_slot(self.needing.entry(state).or_insert(empty_mask()), slot);
        }
        if let Effect::Observes(state) | Effect::Overwrites(state) = effect {
            insert_slot(self.harmless.entry(state).or_insert(empty_mask()), slot);
        }
        if matches!(effect, Effect::Overwrites(_)) {
            insert_slot(&mut self.overwriting, slot);
        }
    }

    pub(crate) fn on_completion(&mut self, slot: usize, effect: Effect) {
        for mask in [
            &mut self.all,
            &mut self.active,
            &mut self.overwriting,
            &mut self.passive,
            &mut self.vague,
        ] {
            remove_slot(mask, slot);
        }
        if let Some(state) = effect.required_state() {
            remove_from_state_mask(&mut self.needing, state, slot);
        }
        if let Effect::Observes(state) | Effect::Overwrites(state) = effect {
            remove_from_state_mask(&mut self.harmless, state, slot);
        }
    }
}

fn remove_from_state_mask<const W: usize>(
    masks: &mut FxHashMap<State, Mask<W>>,
    state: State,
    slot: usize,
) {
    if let Some(mask) = masks.get_mut(&state) {
        remove_slot(mask, slot);
        if is_empty_mask(mask) {
            masks.remove(&state);
        }
    }
}
