//! The search's view of an object: states and operation classes as small integers.

use rustc_hash::FxHashMap;

/// An interned state of an object; 0 is the initial state.
pub(crate) type State = u32;

/// The initial state.
pub(crate) const START: State = 0;

/// A class of operations with equal effect: the same function, argument and response.
pub(crate) type Class = u32;

/// The completion index of an indeterminate operation, which may take effect at any later time, or
/// never.
pub const NEVER: u32 = u32::MAX;

/// A summary of an operation's effect, used to prune the search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect<S = u32> {
    /// Changes nothing and requires this state: a read.
    Observes(S),
    /// Changes nothing and is possible in several states.
    Passive,
    /// Replaces any state with this one: a write.
    Overwrites(S),
    /// Requires the first state and produces the second: a compare-and-set.
    Moves(S, S),
    /// The effect is unknown.
    Any,
}

impl<S> Effect<S> {
    /// Whether the operation leaves the state unchanged.
    pub(crate) fn preserves_state(&self) -> bool {
        matches!(self, Effect::Observes(_) | Effect::Passive)
    }

    /// The state that the operation requires, if it is possible in only one.
    pub(crate) fn required_state(self) -> Option<S> {
        match self {
            Effect::Observes(state) | Effect::Moves(state, _) => Some(state),
            Effect::Passive | Effect::Overwrites(_) | Effect::Any => None,
        }
    }

    /// The resulting state, if it is independent of the previous state.
    pub(crate) fn state_after(self) -> Option<S> {
        match self {
            Effect::Observes(state) | Effect::Overwrites(state) | Effect::Moves(_, state) => {
                Some(state)
            }
            Effect::Passive | Effect::Any => None,
        }
    }

    pub(crate) fn map<T>(self, mut convert: impl FnMut(S) -> T) -> Effect<T> {
        match self {
            Effect::Observes(state) => Effect::Observes(convert(state)),
            Effect::Passive => Effect::Passive,
            Effect::Overwrites(state) => Effect::Overwrites(convert(state)),
            Effect::Moves(from, to) => Effect::Moves(convert(from), convert(to)),
            Effect::Any => Effect::Any,
        }
    }
}

impl Effect {
    /// The state that a write or compare-and-set produces.
    pub(crate) fn written_state(self) -> Option<State> {
        match self {
            Effect::Overwrites(state) | Effect::Moves(_, state) => Some(state),
            Effect::Observes(_) | Effect::Passive | Effect::Any => None,
        }
    }

    /// Whether the operation may depend on the state without requiring a specific one.
    pub(crate) fn has_unknown_precondition(self) -> bool {
        matches!(self, Effect::Passive | Effect::Any)
    }
}

/// A sequential object with interned states and operations.
pub(crate) trait SequentialObject {
    /// The state after an operation; `None` if the operation is impossible in `state`.
    fn step(&mut self, state: State, class: Class) -> Option<State>;

    /// Whether operations of two classes commute in every state.
    fn commutes(&self, _a: Class, _b: Class) -> bool {
        false
    }

    /// The memory used by the interned states, in bytes.
    fn bytes(&self) -> u64 {
        0
    }
}

/// An object with memoized transitions. It hides the model's types, so the search is compiled once
/// for all models.
pub(crate) struct StateMachine<'o> {
    object: &'o mut dyn SequentialObject,
    /// The effect of each class.
    effects: Vec<Effect>,
    steps: FxHashMap<(State, Class), Option<State>>,
}

impl<'o> StateMachine<'o> {
    pub(crate) fn new(
        object: &'o mut dyn SequentialObject,
        effects: Vec<Effect>,
    ) -> StateMachine<'o> {
        StateMachine {
            object,
            effects,
            steps: FxHashMap::default(),
        }
    }

    #[inline]
    pub(crate) fn effect(&self, class: Class) -> Effect {
        self.effects[class as usize]
    }

    /// The state after an operation; `None` if the operation is impossible in `state`.
    #[inline]
    pub(crate) fn step(&mut self, state: State, class: Class) -> Option<State> {
        let object = &mut *self.object;
        let step = self.steps.entry((state, class));
        *step.or_insert_with(|| object.step(state, class))
    }

    /// Whether operations of two classes commute in every state.
    pub(crate) fn commutes(&self, a: Class, b: Class) -> bool {
        self.object.commutes(a, b)
    }

    /// The memory used by the interned states and memoized transitions, in bytes.
    pub(crate) fn heap_bytes(&self) -> u64 {
        let step = size_of::<((State, Class), Option<State>)>() + 1;
        self.object.bytes() + (self.steps.capacity() * step) as u64
    }
}

/// An operation's class, with the event indices of its invocation and completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Timed {
    pub(crate) class: Class,
    pub(crate) call: u32,
    /// [`NEVER`] for an indeterminate operation.
    pub(crate) ret: u32,
}
