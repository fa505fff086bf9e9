//! A key-value map whose keys are independent.

use std::sync::Arc;

use history::symbols::Strings;
use history::{Header, History};
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use super::register::as_pair;
use crate::model::{CounterexampleOp, Effect, Model, RecordedOp, Shortcut, Timed};
use crate::strings::{self, InternedValue, KvOp};
use crate::zones::{self, Action, INITIAL};

/// A map of keys to values.
#[derive(Default)]
pub struct Kv {
    /// The history's interned strings.
    strings: Arc<Strings>,
    /// The empty string, which counts as an absent value.
    empty: Option<InternedValue>,
}

impl Model for Kv {
    const NAME: &'static str = "kv";
    const ABOUT: &'static str = "\
A key-value map that is initially empty. Each key is checked separately.

| function | effect |
|---|---|
| `get` | returns the value, or null if the key is absent; an empty string counts as absent |
| `put` | sets the value |
| `append` | appends a string to the value |
| `cas` | takes `[old, new]`, and sets the value to `new` if it is `old`; an `old` of null means absent |
| `delete` | removes the key, and succeeds whether or not the key exists |";
    const METHOD: &'static str = "\
A key without `delete` has a fast algorithm if it has distinct values and no `append`. It also has
one if it has no `cas`, and no written string is a prefix of another. Strings that are appended
repeatedly may still need the general search.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Option<StoredValue>;
    type Op = KvOp;

    fn of_header(_: &Header) -> Result<Kv, String> {
        Ok(Kv::default())
    }

    fn knowing(self, history: &History) -> Kv {
        Kv {
            strings: history.strings(),
            empty: history.find_string("").map(InternedValue::Text),
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<KvOp>, String> {
        let op = match (recorded.f, recorded.output()) {
            ("get", None) => None,
            ("get", Some(answer)) => Some(KvOp::Get(InternedValue::of(answer, numbers))),
            ("put", _) => {
                let value = InternedValue::of(recorded.input, numbers).ok_or("it puts null")?;
                Some(KvOp::Put(value))
            }
            ("append", _) => {
                let text = recorded.input.packed().as_string();
                Some(KvOp::Append(text.ok_or("its argument is not a string")?))
            }
            ("cas", _) => {
                let (old, new) = as_pair(recorded.input).ok_or("its argument is not [old, new]")?;
                let new = InternedValue::of(new, numbers).ok_or("its new value is null")?;
                Some(KvOp::Cas(InternedValue::of(old, numbers), new))
            }
            ("delete", _) => Some(KvOp::Delete),
            _ => return recorded.unknown("`get`, `put`, `append`, `cas` and `delete`"),
        };
        Ok(op.filter(|_| !recorded.failed()))
    }

    fn observes(&self, op: &Self::Op) -> bool {
        matches!(op, KvOp::Get(_) | KvOp::Cas(..))
    }

    fn initial(&self) -> Self::State {
        None
    }

    fn effect(&self, op: &KvOp) -> Effect<Self::State> {
        let content = |value: Option<InternedValue>| value.map(|value| self.to_stored_value(value));
        // A read of an empty string matches both an absent value and an empty one.
        let is_vague =
            |value: Option<InternedValue>| value.is_some_and(|value| self.is_empty_string(value));
        match *op {
            KvOp::Put(value) => Effect::Overwrites(Some(self.to_stored_value(value))),
            KvOp::Delete => Effect::Overwrites(None),
            KvOp::Get(value) if is_vague(value) => Effect::Passive,
            KvOp::Get(value) => Effect::Observes(content(value)),
            KvOp::Cas(old, new) if !is_vague(old) => {
                Effect::Moves(content(old), Some(self.to_stored_value(new)))
            }
            KvOp::Append(_) | KvOp::Cas(..) => Effect::Any,
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        match state {
            Some(StoredValue::Text(text)) => text.len(),
            Some(StoredValue::Other(_)) | None => 0,
        }
    }

    fn step(&self, state: &Self::State, op: &KvOp) -> Option<Self::State> {
        match *op {
            KvOp::Get(value) => self.matches_value(state, value).then(|| state.clone()),
            KvOp::Put(value) => Some(Some(self.to_stored_value(value))),
            KvOp::Append(text) => {
                let text = self.strings.get(text);
                match state {
                    None => Some(Some(StoredValue::Text(text.into()))),
                    Some(StoredValue::Text(before)) => {
                        Some(Some(StoredValue::Text([before, text].concat().into())))
                    }
                    Some(StoredValue::Other(_)) => None,
                }
            }
            KvOp::Cas(old, new) => self
                .matches_value(state, old)
                .then(|| Some(self.to_stored_value(new))),
            KvOp::Delete => Some(None),
        }
    }

    fn shortcut(&self, ops: &[Timed<KvOp>]) -> Shortcut {
        let known = match self
            .to_register_actions(ops)
            .map(|ops| zones::check_register(&ops))
        {
            // If values repeat, the string algorithm cannot decide either.
            Some(known @ (Shortcut::Linearizable | Shortcut::None)) => return known,
            Some(known) => known,
            None => Shortcut::None,
        };
        match strings::check_string_key(ops, &self.strings) {
            Shortcut::None => known,
            decided => decided,
        }
    }

    fn why(&self, shown: &[CounterexampleOp<KvOp>], _: &[Timed<KvOp>]) -> Option<String> {
        let [append, get] = shown else { return None };
        let (KvOp::Append(text), KvOp::Get(Some(InternedValue::Text(seen)))) = (append.op, get.op)
        else {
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

/// The value of a key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum StoredValue {
    /// A string, to which more can be appended.
    Text(Arc<str>),
    /// A non-string value.
    Other(u32),
}

impl Kv {
    fn to_stored_value(&self, value: InternedValue) -> StoredValue {
        match value {
            InternedValue::Text(text) => StoredValue::Text(self.strings.get(text).into()),
            InternedValue::Other(value) => StoredValue::Other(value),
        }
    }

    fn is_empty_string(&self, value: InternedValue) -> bool {
        self.empty == Some(value)
    }

    /// Whether the state matches a returned or expected value.
    fn matches_value(&self, state: &Option<StoredValue>, seen: Option<InternedValue>) -> bool {
        match (state, seen) {
            (None, None) => true,
            (Some(_), None) => false,
            // An empty string counts as absent.
            (None, Some(seen)) => self.is_empty_string(seen),
            (Some(StoredValue::Text(text)), Some(InternedValue::Text(seen))) => {
                **text == *self.strings.get(seen)
            }
            (Some(StoredValue::Other(value)), Some(InternedValue::Other(seen))) => *value == seen,
            (Some(_), Some(_)) => false,
        }
    }

    /// Converts the operations to register actions; `None` if any appends, deletes or writes an
    /// empty string.
    fn to_register_actions(&self, ops: &[Timed<KvOp>]) -> Option<Vec<Timed<Action>>> {
        let number = |value: InternedValue| match value {
            value if self.is_empty_string(value) => Some(INITIAL),
            InternedValue::Text(text) => text.checked_mul(2)?.checked_add(1),
            InternedValue::Other(value) => value.checked_mul(2)?.checked_add(2),
        };
        let seen = |value: Option<InternedValue>| value.map_or(Some(INITIAL), number);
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
