//! Adapts any model to the search in `frontier` by interning its states and operations.

use std::hash::Hash;

use rustc_hash::FxHashMap;
use verdict::Budget;

use super::frontier::{self, SearchOutcome};
use super::machine::{Class, Effect, SequentialObject, State, StateMachine};
use super::{machine, needs};
use crate::model::{Model, Timed};

/// Searches for a linearization of `ops`, sorted by invocation, from the state `start`.
pub(crate) fn search_linearization<M: Model>(
    model: &M,
    ops: &[Timed<M::Op>],
    start: &M::State,
    budget: &Budget,
) -> SearchOutcome {
    let mut classes = Interner::new();
    let timed: Vec<machine::Timed> = ops
        .iter()
        .map(|timed| machine::Timed {
            class: classes.intern(&timed.op),
            call: timed.call,
            ret: timed.ret,
        })
        .collect();
    let mut states = Interner::new();
    states.intern(start);
    let effects = classes.all.iter().map(|op| {
        let effect = model.effect(op).map(|state| states.intern(&state));
        match effect {
            Effect::Moves(from, to) if from == to => Effect::Observes(from),
            effect => effect,
        }
    });
    let effects = effects.collect();
    let mut numbered = InternedModel {
        model,
        states,
        classes: classes.all,
        states_heap_bytes: 0,
    };
    let mut machine = StateMachine::new(&mut numbered, effects);
    frontier::search_linearization(&mut machine, &timed, budget)
}

/// The maximum number of concurrent completed operations.
pub(crate) fn max_concurrency<O>(ops: &[Timed<O>]) -> usize {
    needs::max_concurrency(ops.iter().map(|timed| (timed.call, timed.ret)))
}

/// Assigns ids to values in order of first use.
pub(crate) struct Interner<T> {
    pub(crate) all: Vec<T>,
    numbers: FxHashMap<T, u32>,
}

impl<T: Clone + Eq + Hash> Interner<T> {
    pub(crate) fn new() -> Interner<T> {
        Interner {
            all: Vec::new(),
            numbers: FxHashMap::default(),
        }
    }

    pub(crate) fn intern(&mut self, value: &T) -> u32 {
        if let Some(&number) = self.numbers.get(value) {
            return number;
        }
        let number = u32::try_from(self.all.len()).expect("fewer than 2^32 states and classes");
        self.all.push(value.clone());
        self.numbers.insert(value.clone(), number);
        number
    }
}

struct InternedModel<'m, M: Model> {
    model: &'m M,
    states: Interner<M::State>,
    classes: Vec<M::Op>,
    states_heap_bytes: usize,
}

impl<M: Model> SequentialObject for InternedModel<'_, M> {
    fn step(&mut self, state: State, class: Class) -> Option<State> {
        let from = &self.states.all[state as usize];
        let next = self.model.step(from, &self.classes[class as usize])?;
        let known = self.states.all.len();
        let number = self.states.intern(&next);
        if self.states.all.len() > known {
            self.states_heap_bytes += M::heap_bytes(&next);
        }
        Some(number)
    }

    fn commutes(&self, a: Class, b: Class) -> bool {
        let op = |class: Class| &self.classes[class as usize];
        self.model.commutes(op(a), op(b))
    }

    fn bytes(&self) -> u64 {
        // Each state is stored in both the list and the id table.
        let states = self.states.all.len() * size_of::<(M::State, M::State, State)>();
        (states + 2 * self.states_heap_bytes) as u64
    }
}
