//! The model interface: a sequential state machine, and a parser for the operations of a history.

use std::hash::Hash;

use history::{Header, History, ValueRef};
use verdict::Param;
use verdict::gravity::Gravity;
use verdict::numbers::Numbers;

pub use crate::machine::{Effect, NEVER};

/// A sequential state machine, and a parser for its operations.
pub trait Model: Sized + Sync {
    /// The model's name in the `model` parameter, such as `fifo-queue`.
    const NAME: &'static str;
    /// Alternative names of the model.
    const ALIASES: &'static [&'static str] = &[];
    /// For the docs: the model's semantics, the format of its operations, and the possible effects
    /// of indeterminate ones.
    const ABOUT: &'static str;
    /// For the docs: the model's fast path, when it applies, and its source.
    const METHOD: &'static str;
    /// The header parameters that the verdict depends on, besides `fails`, `ties` and
    /// `clock_error_ms`, which all models share.
    const PARAMS: &'static [Param] = &[];

    /// The state of the object between operations.
    type State: Clone + Eq + Hash;
    /// A parsed operation, including its result.
    type Op: Clone + Eq + Hash + Send + Sync;

    /// Creates the model from the parameters in a header.
    ///
    /// # Errors
    /// A description of an invalid parameter.
    fn of_header(header: &Header) -> Result<Self, String>;

    /// Adapts the model to a history before parsing, for models that need more than the header.
    fn knowing(self, _history: &History) -> Self {
        self
    }

    /// Parses an operation. Returns `None` if it is irrelevant: it failed, or it is an
    /// indeterminate read.
    ///
    /// # Errors
    /// If the model does not have the operation's function, or its value is malformed.
    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<Self::Op>, String>;

    /// Whether a failed operation definitely had no effect, even if failures are declared
    /// uncertain.
    fn is_certain(&self, _recorded: &RecordedOp<'_>) -> bool {
        false
    }

    /// The initial state.
    fn initial(&self) -> Self::State;

    /// The state after an operation; `None` if the operation is impossible in `state`.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// The heap size of a state, which counts toward the memory limit.
    fn heap_bytes(_state: &Self::State) -> usize {
        0
    }

    /// A state-independent summary of an operation's effect. More precise effects prune more of the
    /// search. It must agree with [`Model::step`].
    fn effect(&self, _op: &Self::Op) -> Effect<Self::State> {
        Effect::Any
    }

    /// Whether an operation's result depends on the state. A history without one cannot fail.
    fn observes(&self, op: &Self::Op) -> bool {
        !matches!(self.effect(op), Effect::Overwrites(_))
    }

    /// Whether two operations commute in every state: either both orders are possible and lead to
    /// the same state, or neither is. The search then tries only one order.
    fn commutes(&self, _a: &Self::Op, _b: &Self::Op) -> bool {
        false
    }

    /// The independent part of the object that an operation affects, if any. A key is split into
    /// parts only if all its operations have one.
    fn part(&self, _op: &Self::Op) -> Option<u32> {
        None
    }

    /// Decides linearizability without search, where possible. `ops` are in invocation order.
    fn shortcut(&self, _ops: &[Timed<Self::Op>]) -> Shortcut {
        Shortcut::None
    }

    /// The severity of the worst violation, and the indices of a few operations that show it in
    /// isolation. `None` if the model does not rank violations. `severity` rates an anomaly that
    /// lasted from the first event index to the second.
    fn gravest(
        &self,
        _ops: &[Timed<Self::Op>],
        _severity: &dyn Fn(u32, u32) -> Gravity,
    ) -> Option<(Gravity, Vec<usize>)> {
        None
    }

    /// Replaces the explanation of a [`Core`] that has too many operations to describe each.
    fn summarize(&self, _core: &[CounterexampleOp<Self::Op>]) -> Option<String> {
        None
    }

    /// Like [`Model::summarize`], from the description of only the first operation. A core can span
    /// the whole history, whose descriptions would take several times its memory.
    fn summarize_counts(
        &self,
        _first: &str,
        _core: &mut dyn Iterator<Item = &Self::Op>,
    ) -> Option<String> {
        None
    }

    /// Explains a counterexample in one sentence, if the model recognizes its pattern. `shown` has
    /// the writers of observed values first, and then the other operations in completion order.
    /// `all` has every operation of the subhistory, in invocation order.
    fn why(
        &self,
        _shown: &[CounterexampleOp<Self::Op>],
        _all: &[Timed<Self::Op>],
    ) -> Option<String> {
        None
    }
}

/// An operation with the event indices of its invocation and completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timed<O> {
    /// The parsed operation.
    pub op: O,
    /// The event index of the invocation.
    pub call: u32,
    /// The event index of the completion; [`NEVER`] for an indeterminate operation, which may take
    /// effect at any later time, or never.
    pub ret: u32,
}

impl<O> Timed<O> {
    /// The invocation and completion, without the operation.
    pub(crate) fn interval(&self) -> Timed<()> {
        Timed {
            op: (),
            call: self.call,
            ret: self.ret,
        }
    }
}

/// The result of a model's fast path.
#[derive(Debug, Clone)]
pub enum Shortcut {
    /// The fast path is inconclusive; a search must decide.
    None,
    /// A linearization exists.
    Linearizable,
    /// No linearization exists.
    NotLinearizable(Core),
    /// No linearization includes the completion of the operation at this index, given the
    /// operations invoked before that completion.
    At(usize),
    /// The responses of the operations at these indices are inconsistent, whatever the outcomes of
    /// the others invoked before the last of them completed.
    Answers(Vec<usize>),
}

/// A set of operations that is not linearizable even in isolation, with an explanation.
#[derive(Debug, Clone)]
pub struct Core {
    /// Indices of the operations.
    pub places: Vec<usize>,
    /// Builds the explanation from descriptions of these operations, in the same order.
    pub why: ExplainFn,
}

/// Builds an explanation from the descriptions of the operations involved.
pub type ExplainFn = fn(&[String]) -> String;

impl Shortcut {
    /// A violation shown by the operations at `indices`, with its explanation.
    pub fn not_linearizable(indices: Vec<usize>, why: ExplainFn) -> Shortcut {
        Shortcut::NotLinearizable(Core {
            places: indices,
            why,
        })
    }
}

/// An operation of a counterexample.
#[derive(Debug, Clone)]
pub struct CounterexampleOp<O> {
    /// The parsed operation.
    pub op: O,
    /// The event index of the invocation.
    pub call: u32,
    /// The event index of the completion, or [`NEVER`].
    pub ret: u32,
    /// A description of the operation: `A's dequeue (returned 4)`.
    pub words: String,
    /// The name of the client that invoked the operation.
    pub who: String,
    /// The function.
    pub f: String,
    /// The formatted argument.
    pub input: String,
    /// The formatted result.
    pub output: String,
    /// The event index of the invocation of a failed operation that would explain the result.
    pub denied: Option<usize>,
}

impl CounterexampleOp<()> {
    pub(crate) fn with_op<O>(self, op: O) -> CounterexampleOp<O> {
        CounterexampleOp {
            op,
            call: self.call,
            ret: self.ret,
            words: self.words,
            who: self.who,
            f: self.f,
            input: self.input,
            output: self.output,
            denied: self.denied,
        }
    }
}

/// An operation of a history, as passed to a model.
#[derive(Clone, Copy)]
pub struct RecordedOp<'h> {
    /// The function.
    pub f: &'h str,
    /// The argument.
    pub input: ValueRef<'h>,
    /// The outcome.
    pub answer: Answer<'h>,
    /// The error of a failed operation.
    pub error: Option<&'h str>,
    /// The client thread that invoked the operation, which is the default owner of locks.
    pub owner: u32,
}

/// The outcome of an operation.
#[derive(Clone, Copy)]
pub enum Answer<'h> {
    /// The operation succeeded with this result.
    Ok(ValueRef<'h>),
    /// The operation had no effect.
    Fail,
    /// The operation may have taken effect, or may do so later.
    Unknown,
}

impl<'h> RecordedOp<'h> {
    /// The result, if the operation succeeded.
    pub fn output(&self) -> Option<ValueRef<'h>> {
        match self.answer {
            Answer::Ok(value) => Some(value),
            Answer::Fail | Answer::Unknown => None,
        }
    }

    /// Whether the operation definitely had no effect.
    pub fn failed(&self) -> bool {
        matches!(self.answer, Answer::Fail)
    }

    /// Rejects a function that the model does not have; `known` lists the supported ones.
    ///
    /// # Errors
    /// Always.
    pub fn unknown<T>(&self, known: &str) -> Result<T, String> {
        Err(format!(
            "the model has no such function; it has {known} (rename with --map {}=FUNCTION)",
            self.f
        ))
    }
}
