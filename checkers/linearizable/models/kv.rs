//! A key-value map whose keys are independent.

use std::sync::Arc;

use history::symbols::Strings;
use history::{Header, History};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use super::register::pair;
use crate::model::{CounterexampleOp, Effect, Model, RecordedOp, Shortcut, Timed};
use crate::strings::{self, Datum, KvOp};
use crate::zones::{self, Action, INITIAL};

/// A map of keys to values.
#[derive(Default)]
pub struct Kv {
    /// What the numbers of strings stand for.
    strings: Arc<Strings>,
    /// The empty one, which is as good as no value.
    empty: Option<Datum>,
}

impl Model for Kv {
    const NAME: &'static str = "kv";
    const ABOUT: &'static str = "A key-value map, initially empty. `get` returns the value, or \
                                 null if absent; an empty string counts as absent. `put` of a \
                                 value; `append` of a string; `cas` of `[old, new]`, where a null \
                                 old means absent; `delete`, whether or not the key exists.";
    const METHOD: &'static str = "Per key. Without `append` and `delete`, and with distinct \
                                  values, as a register. Without `cas` and `delete`, if no written \
                                  string is a prefix of another, each get reveals which strings \
                                  were appended to which put, and in what order. Each put and its \
                                  appends form one block in a sequence (Gibbons and Korach 1997): \
                                  O(n log n) plus the size of the reads, exact; with repeated \
                                  strings, only if matching them in order yields a linearization. \
                                  Otherwise by search.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Option<Content>;
    type Op = KvOp;

    fn of_header(_: &Header) -> Result<Kv, String> {
        Ok(Kv::default())
    }

    fn knowing(self, history: &History) -> Kv {
        Kv {
            strings: history.strings(),
            empty: history.find_string("").map(Datum::Text),
        }
    }

    fn read(&self, asked: &RecordedOp<'_>, numbers: &mut Numbers) -> Result<Option<KvOp>, String> {
        let op = match (asked.f, asked.output()) {
            ("get", None) => None,
            ("get", Some(answer)) => Some(KvOp::Get(Datum::of(answer, numbers))),
            ("put", _) => {
                let value = Datum::of(asked.input, numbers).ok_or("it puts null")?;
                Some(KvOp::Put(value))
            }
            ("append", _) => {
                let text = asked.input.packed().as_string();
                Some(KvOp::Append(text.ok_or("its argument is not a string")?))
            }
            ("cas", _) => {
                let (old, new) = pair(asked.input).ok_or("its argument is not [old, new]")?;
                let new = Datum::of(new, numbers).ok_or("its new value is null")?;
                Some(KvOp::Cas(Datum::of(old, numbers), new))
            }
            ("delete", _) => Some(KvOp::Delete),
            _ => return asked.unknown("`get`, `put`, `append`, `cas` and `delete`"),
        };
        Ok(op.filter(|_| !asked.failed()))
    }

    fn initial(&self) -> Self::State {
        None
    }

    fn effect(&self, op: &KvOp) -> Effect<Self::State> {
        let content = |value: Option<Datum>| value.map(|value| self.content(value));
        // A value that is an empty string can be told from none only by an answer of null.
        let is_vague = |value: Option<Datum>| value.is_some_and(|value| self.is_empty(value));
        match *op {
            KvOp::Put(value) => Effect::Overwrites(Some(self.content(value))),
            KvOp::Delete => Effect::Overwrites(None),
            KvOp::Get(value) if is_vague(value) => Effect::Passive,
            KvOp::Get(value) => Effect::Observes(content(value)),
            KvOp::Cas(old, new) if !is_vague(old) => {
                Effect::Moves(content(old), Some(self.content(new)))
            }
            KvOp::Append(_) | KvOp::Cas(..) => Effect::Any,
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        match state {
            Some(Content::Text(text)) => text.len(),
            Some(Content::Other(_)) | None => 0,
        }
    }

    fn step(&self, state: &Self::State, op: &KvOp) -> Option<Self::State> {
        match *op {
            KvOp::Get(value) => self.is(state, value).then(|| state.clone()),
            KvOp::Put(value) => Some(Some(self.content(value))),
            KvOp::Append(text) => {
                let text = self.strings.get(text);
                match state {
                    None => Some(Some(Content::Text(text.into()))),
                    Some(Content::Text(before)) => {
                        Some(Some(Content::Text([before, text].concat().into())))
                    }
                    Some(Content::Other(_)) => None,
                }
            }
            KvOp::Cas(old, new) => self.is(state, old).then(|| Some(self.content(new))),
            KvOp::Delete => Some(None),
        }
    }

    fn shortcut(&self, ops: &[Timed<KvOp>]) -> Shortcut {
        let known = match self.register(ops).map(|ops| zones::decide(&ops)) {
            // Values that came back are no easier as strings.
            Some(known @ (Shortcut::Linearizable | Shortcut::None)) => return known,
            Some(known) => known,
            None => Shortcut::None,
        };
        match strings::decide(ops, &self.strings) {
            Shortcut::None => known,
            decided => decided,
        }
    }

    fn why(&self, told: &[CounterexampleOp<KvOp>], _: &[Timed<KvOp>]) -> Option<String> {
        let [append, get] = told else { return None };
        let (KvOp::Append(text), KvOp::Get(Some(Datum::Text(seen)))) = (append.op, get.op) else {
            return None;
        };
        let (text, seen) = (self.strings.get(text), self.strings.get(seen));
        let is_lost = append.ret < get.call && !seen.contains(text);
        is_lost.then(|| {
            format!(
                "{} began after {} was acknowledged, but lacks the appended string",
                get.words, append.words
            )
        })
    }
}

/// What a key has.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Content {
    /// A string, to which more can be appended.
    Text(Arc<str>),
    /// Anything else.
    Other(u32),
}

impl Kv {
    fn content(&self, value: Datum) -> Content {
        match value {
            Datum::Text(text) => Content::Text(self.strings.get(text).into()),
            Datum::Other(value) => Content::Other(value),
        }
    }

    fn is_empty(&self, value: Datum) -> bool {
        self.empty == Some(value)
    }

    /// Whether a value is the one that was returned or expected.
    fn is(&self, state: &Option<Content>, seen: Option<Datum>) -> bool {
        match (state, seen) {
            (None, None) => true,
            (Some(_), None) => false,
            // An empty string is as good as none.
            (None, Some(seen)) => self.is_empty(seen),
            (Some(Content::Text(text)), Some(Datum::Text(seen))) => {
                **text == *self.strings.get(seen)
            }
            (Some(Content::Other(value)), Some(Datum::Other(seen))) => *value == seen,
            (Some(_), Some(_)) => false,
        }
    }

    /// The operations as those of a register, if nothing is appended or deleted and nothing is
    /// empty but at the beginning.
    fn register(&self, ops: &[Timed<KvOp>]) -> Option<Vec<Timed<Action>>> {
        let number = |value: Datum| match value {
            value if self.is_empty(value) => Some(INITIAL),
            Datum::Text(text) => text.checked_mul(2)?.checked_add(1),
            Datum::Other(value) => value.checked_mul(2)?.checked_add(2),
        };
        let seen = |value: Option<Datum>| value.map_or(Some(INITIAL), number);
        let left = |value| number(value).filter(|&value| value != INITIAL);
        let mut actions = Vec::with_capacity(ops.len());
        for &Timed { op, call, ret } in ops {
            let op = match op {
                KvOp::Get(value) => Action::Read(seen(value)?),
                KvOp::Put(value) => Action::Write(left(value)?),
                KvOp::Cas(old, new) => Action::Cas(seen(old)?, left(new)?),
                KvOp::Append(_) | KvOp::Delete => return None,
            };
            actions.push(Timed { op, call, ret });
        }
        Some(actions)
    }
}
