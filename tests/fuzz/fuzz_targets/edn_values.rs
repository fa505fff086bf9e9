//! Differential fuzzing of EDN values against `clojure-reader`. Values that both parsers accept
//! must be equal, and schism must accept every plain value that `clojure-reader` accepts.

#![no_main]

use std::borrow::Cow;

use clojure_reader::edn::{Edn, read};
use history::Options;
use serde_json::Value;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let text = format!("{{:type :invoke, :process 0, :f :x, :value {text}}}");
    let Ok((Edn::Map(ref map), "")) = read(&text) else {
        return;
    };
    let Some(expected) = map.get(&Edn::Key(Cow::Borrowed("value"))) else {
        return;
    };
    if map.len() != 4 {
        return;
    }
    // Parse a pair as a plain value, not as a key and its value.
    let options = Options {
        format: Some("edn".to_owned()),
        independent: Some(false),
        ..Options::default()
    };
    let ours = history::read_bytes_with(text.as_bytes(), &options);
    let Some(expected) = edn_to_json(expected, 0) else {
        return;
    };
    // Skip syntax that a Clojure reader accepts but an EDN reader need not.
    let has_octal = text
        .as_bytes()
        .windows(2)
        .any(|two| two[0] == b'0' && two[1].is_ascii_digit());
    // Skip radix literals such as `3r21` and `0x3`: in EDN, only these letters can follow a digit.
    let is_other = |letter: u8| letter.is_ascii_alphabetic() && !b"eENM".contains(&letter);
    let has_radix = text
        .as_bytes()
        .windows(2)
        .any(|two| two[0].is_ascii_digit() && is_other(two[1]));
    if has_octal
        || has_radix
        || text.contains(['\\', '#', '^', '@', '\'', '`', '~', '%'])
        || !text.is_ascii()
    {
        return;
    }
    let ours = ours.unwrap_or_else(|error| panic!("{error}: {text}"));
    let found = ours.history.event(0).value().to_json();
    assert_eq!(found, expected, "{text}");
});

/// Converts an EDN value to schism's JSON form; `None` if the two parsers intentionally differ on
/// it.
fn edn_to_json(edn: &Edn<'_>, depth: usize) -> Option<Value> {
    if depth > 100 {
        return None;
    }
    let list = |items: &[Edn<'_>]| -> Option<Value> {
        items
            .iter()
            .map(|item| edn_to_json(item, depth + 1))
            .collect()
    };
    Some(match edn {
        Edn::Nil => Value::Null,
        Edn::Bool(bool) => Value::from(*bool),
        Edn::Int(int) => Value::from(*int),
        Edn::Str(text) | Edn::Key(text) => Value::from(text.as_ref()),
        Edn::Symbol(name) => Value::from(name.as_ref()),
        Edn::Vector(items) | Edn::List(items) => list(items)?,
        Edn::Map(map) => {
            let mut object = serde_json::Map::new();
            for (key, value) in map {
                let name = match key {
                    Edn::Str(name) | Edn::Key(name) => name.to_string(),
                    _ => return None,
                };
                if object
                    .insert(name, edn_to_json(value, depth + 1)?)
                    .is_some()
                {
                    return None;
                }
            }
            Value::from(object)
        }
        _ => return None,
    })
}
