//! Values of `system.toml` that have a short and a full form.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, IntoDeserializer};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

/// A table or list, or a scalar that abbreviates it. Unlike an untagged enum, it keeps the spans
/// and error messages of the full form.
#[derive(Debug, Clone)]
pub(super) enum Shorthand<S, T> {
    Scalar(S),
    Full(T),
}

impl<S, T> Shorthand<S, T> {
    pub(super) fn expand_to_full_form(
        written: Spanned<Self>,
        full: impl FnOnce(Spanned<S>) -> T,
    ) -> T {
        let span = written.span();
        match written.into_inner() {
            Shorthand::Scalar(scalar) => full(Spanned::new(span, scalar)),
            Shorthand::Full(value) => value,
        }
    }
}

impl<T> Shorthand<T, Vec<T>> {
    pub(super) fn as_slice(&self) -> &[T] {
        match self {
            Shorthand::Scalar(item) => std::slice::from_ref(item),
            Shorthand::Full(items) => items,
        }
    }
}

impl<'de, S: Deserialize<'de>, T: Deserialize<'de>> Deserialize<'de> for Shorthand<S, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ShorthandVisitor(PhantomData))
    }
}

struct ShorthandVisitor<S, T>(PhantomData<(S, T)>);

impl<'de, S: Deserialize<'de>, T: Deserialize<'de>> de::Visitor<'de> for ShorthandVisitor<S, T> {
    type Value = Shorthand<S, T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value as described in `schism docs systems`")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        S::deserialize(text.into_deserializer()).map(Shorthand::Scalar)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Self::Value, E> {
        S::deserialize(number.into_deserializer()).map(Shorthand::Scalar)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(Shorthand::Full)
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, list: A) -> Result<Self::Value, A::Error> {
        T::deserialize(SeqAccessDeserializer::new(list)).map(Shorthand::Full)
    }
}
