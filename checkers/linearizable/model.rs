//! The model interface: a sequential state machine, and a parser for the operations of a history.

use std::hash::Hash;

use history::{Header, History, ValueRef};
use verdict::Param;
use verdict::gravity::Gravity;
use verdict::numbers::Numbers;

pub use crate::machine::{Effect, NEVER};

/// A sequential machine, and how it reads a history.
pub trait Model: Sized + Sync {
    /// The name by which users choose it: `fifo-queue`.
    const NAME: &'static str;
    /// Other names under which it is known.
    const ALIASES: &'static [&'static str] = &[];
    /// What it promises, what its operations and their values look like, and what an unanswered
    /// one may have done; for the docs.
    const ABOUT: &'static str;
    /// How it is decided without search and when, and where that comes from; for the docs.
    const METHOD: &'static str;
    /// The header parameters that its verdict depends on, besides `fails`, `ties` and
    /// `clock_error_ms`, which all have.
    const PARAMS: &'static [Param] = &[];

    /// What there is between two operations.
    type State: Clone + Eq + Hash;
    /// What an operation does and says.
    type Op: Clone + Eq + Hash + Send + Sync;

    /// The model with the parameters of a header.
    ///
    /// # Errors
    /// What is wrong with a parameter.
    fn of_header(header: &Header) -> Result<Self, String>;

    /// The same for a history of which it must know more than the header when operations are no
    /// longer at hand.
    fn knowing(self, _history: &History) -> Self {
        self
    }

    /// What an operation of a history does; nothing if it need not be looked at, because it did
    /// not happen, or because it changed nothing and was not answered.
    ///
    /// # Errors
    /// What is wrong with it: its function is not one of the model, or its value has another shape.
    fn read(
        &self,
        asked: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<Self::Op>, String>;

    /// Whether an operation that failed did not happen even where failures are declared uncertain.
    fn is_certain(&self, _asked: &RecordedOp<'_>) -> bool {
        false
    }

    /// The state at the beginning.
    fn initial(&self) -> Self::State;

    /// The state after an operation; nothing if it cannot happen in this one.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// What a state holds besides its own size: it counts where memory is limited.
    fn heap_bytes(_state: &Self::State) -> usize {
        0
    }

    /// What an operation does, as far as that is known without looking at a state: the more is
    /// known, the less has to be searched. It must agree with [`Model::step`].
    fn effect(&self, _op: &Self::Op) -> Effect<Self::State> {
        Effect::Any
    }

    /// Whether two operations can be done in either order in every state: both orders are possible
    /// or none is, and they lead to the same state. What a search knows of this it need not try.
    fn commutes(&self, _a: &Self::Op, _b: &Self::Op) -> bool {
        false
    }

    /// Which part of the object it works on, if that is independent of all others. The operations
    /// of one key are one part or all have one.
    fn part(&self, _op: &Self::Op) -> Option<u32> {
        None
    }

    /// Whether there is an order, where that can be known without search. Operations come in the
    /// order of their calls.
    fn shortcut(&self, _ops: &[Timed<Self::Op>]) -> Shortcut {
        Shortcut::None
    }

    /// Of what has no order, the operations that show it best, and how grave that is: few that have
    /// none by themselves. Nothing, if one is as good as another. `weigh` says how grave it is that
    /// what was wrong since the first of two events was still so at the second.
    fn gravest(
        &self,
        _ops: &[Timed<Self::Op>],
        _weigh: &dyn Fn(u32, u32) -> Gravity,
    ) -> Option<(Gravity, Vec<usize>)> {
        None
    }

    /// Why these operations have no order, in one sentence, if they are as usual. They come in the
    /// order of their returns, but what the values come from first; besides them there are all
    /// operations, in the order of their calls.
    fn why(
        &self,
        _told: &[CounterexampleOp<Self::Op>],
        _all: &[Timed<Self::Op>],
    ) -> Option<String> {
        None
    }
}

/// An operation and when it was open, as indices of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timed<O> {
    /// What it does and says.
    pub op: O,
    /// When it was called.
    pub call: u32,
    /// When it returned; [`NEVER`] if it was not answered: then it may take effect at any later
    /// time, or not at all.
    pub ret: u32,
}

impl<O> Timed<O> {
    /// Only when it was open.
    pub(crate) fn bare(&self) -> Timed<()> {
        Timed {
            op: (),
            call: self.call,
            ret: self.ret,
        }
    }
}

/// What could be said without search.
#[derive(Debug, Clone)]
pub enum Shortcut {
    /// Nothing.
    None,
    /// There is an order.
    Linearizable,
    /// There is none.
    NotLinearizable(Core),
    /// The operation at this place cannot be explained, given what was called before it returned.
    At(usize),
    /// The answers of the operations at these places cannot be explained together, whatever became
    /// of all others that were called before the last of them returned.
    Answers(Vec<usize>),
}

/// Operations that have no order by themselves, by their places, and why.
#[derive(Debug, Clone)]
pub struct Core {
    /// Places of the operations.
    pub places: Vec<usize>,
    /// The reason, given the words for these operations in the same order.
    pub why: ExplainFn,
}

/// Builds an explanation from the descriptions of the operations involved.
pub type ExplainFn = fn(&[String]) -> String;

impl Shortcut {
    /// These operations have no order by themselves, and why.
    pub fn not_linearizable(places: Vec<usize>, why: ExplainFn) -> Shortcut {
        Shortcut::NotLinearizable(Core { places, why })
    }
}

/// An operation of a counterexample.
#[derive(Debug, Clone)]
pub struct CounterexampleOp<O> {
    /// What it does and says.
    pub op: O,
    /// When it was called, as an index of events.
    pub call: u32,
    /// When it returned.
    pub ret: u32,
    /// The same in words: `A's dequeue (returned 4)`.
    pub words: String,
    /// The client.
    pub who: String,
    /// The function.
    pub f: String,
    /// The argument in words.
    pub input: String,
    /// The result in words.
    pub output: String,
    /// The event that asked for an operation that would explain the result, and was said to have
    /// failed.
    pub denied: Option<usize>,
}

impl CounterexampleOp<()> {
    /// The same with what it does and says.
    pub(crate) fn with<O>(self, op: O) -> CounterexampleOp<O> {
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
    /// What became of it.
    pub answer: Answer<'h>,
    /// The reason why it failed.
    pub error: Option<&'h str>,
    /// The thread of the process that asked: an owner of locks.
    pub owner: u32,
}

/// What became of an operation.
#[derive(Clone, Copy)]
pub enum Answer<'h> {
    /// It happened, with this result.
    Ok(ValueRef<'h>),
    /// It did not happen.
    Fail,
    /// It may have happened, and may yet.
    Unknown,
}

impl<'h> RecordedOp<'h> {
    /// The result of an operation that happened.
    pub fn output(&self) -> Option<ValueRef<'h>> {
        match self.answer {
            Answer::Ok(value) => Some(value),
            Answer::Fail | Answer::Unknown => None,
        }
    }

    /// Whether it certainly did not happen.
    pub fn failed(&self) -> bool {
        matches!(self.answer, Answer::Fail)
    }

    /// For a function that the model does not know.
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
