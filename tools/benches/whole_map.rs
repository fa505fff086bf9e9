//! Models a map as a single object, without partitioning the history by key.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use checkers::linearizable::{Effect, Model, RecordedOp};
use history::{Header, History, HistoryBuilder};
use serde_json::json;
use verdict::numbers::Numbers;

/// A map of keys to strings.
pub struct WholeMap;

/// An operation on one key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum MapOp {
    Get(u32, Arc<str>),
    Put(u32, Arc<str>),
    Append(u32, Arc<str>),
}

/// A string with a cached hash, because successive states share most of their strings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HashedText {
    hash: u64,
    text: Arc<str>,
}

impl HashedText {
    fn new(text: Arc<str>) -> HashedText {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        HashedText {
            hash: hasher.hash_one(&text),
            text,
        }
    }
}

impl Hash for HashedText {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash.hash(hasher);
    }
}

impl Model for WholeMap {
    const NAME: &'static str = "whole-map";
    const ABOUT: &'static str =
        "A map of keys to strings: `get`, `put` and `append` of `[key, string]`.";
    const METHOD: &'static str = "By search.";

    /// The non-empty strings, sorted by key.
    type State = Vec<(u32, HashedText)>;
    type Op = MapOp;

    fn of_header(_: &Header) -> Result<WholeMap, String> {
        Ok(WholeMap)
    }

    fn read(&self, op: &RecordedOp<'_>, numbers: &mut Numbers) -> Result<Option<MapOp>, String> {
        let value = op.output().unwrap_or(op.input);
        let mut pair = value
            .as_list()
            .ok_or("expected a value of the form [key, string]")?;
        let key = numbers.of(pair.next().ok_or("missing key")?);
        let text = pair.next().and_then(|text| text.as_str());
        let text: Arc<str> = text.unwrap_or_default().into();
        match op.f {
            "get" => Ok(op.output().map(|_| MapOp::Get(key, text))),
            "put" => Ok(Some(MapOp::Put(key, text))),
            "append" => Ok(Some(MapOp::Append(key, text))),
            _ => op.unknown("`get`, `put` and `append`"),
        }
    }

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn effect(&self, op: &MapOp) -> Effect<Self::State> {
        match op {
            MapOp::Get(..) => Effect::Passive,
            MapOp::Put(..) | MapOp::Append(..) => Effect::Any,
        }
    }

    fn commutes(&self, a: &MapOp, b: &MapOp) -> bool {
        let (MapOp::Get(of_a, _) | MapOp::Put(of_a, _) | MapOp::Append(of_a, _)) = a;
        let (MapOp::Get(of_b, _) | MapOp::Put(of_b, _) | MapOp::Append(of_b, _)) = b;
        of_a != of_b || matches!((a, b), (MapOp::Get(..), MapOp::Get(..)))
    }

    fn step(&self, state: &Self::State, op: &MapOp) -> Option<Self::State> {
        let (MapOp::Get(key, text) | MapOp::Put(key, text) | MapOp::Append(key, text)) = op;
        let at = state.binary_search_by_key(key, |(key, _)| *key);
        let before = at.map_or("", |at| &*state[at].1.text);
        let after = match op {
            MapOp::Get(..) => return (before == &**text).then(|| state.clone()),
            MapOp::Put(..) => HashedText::new(text.clone()),
            MapOp::Append(..) => HashedText::new([before, &**text].concat().into()),
        };
        let mut state = state.clone();
        match at {
            Ok(at) => state[at].1 = after,
            Err(at) => state.insert(at, (*key, after)),
        }
        Some(state)
    }
}

/// Moves each event's key into its value, so that the history is not partitioned.
pub fn move_keys_into_values(history: &History) -> History {
    let mut builder = HistoryBuilder::new(history.header.clone());
    for event in history.events() {
        let mut event = event.to_event();
        event.value = json!([event.key.take(), event.value]);
        builder.push(&event).expect("a consistent history");
    }
    builder.finish()
}
