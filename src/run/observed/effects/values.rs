//! The values in a store, as the rules compare them.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use chrono::{DateTime, NaiveDateTime};
use records::results::digest_of;
use serde_json::Value;

/// The columns of a row that have a value. Those of a JSON document are joined with dots.
pub(super) type Fields = BTreeMap<String, String>;

/// A longer value is cut, and ends with its digest.
const VALUE_CHARS: usize = 120;
/// A number in this range of seconds, or of their thousandths and so on, is taken for a time: 2017 to 2049.
const EPOCH_S: std::ops::Range<f64> = 1.5e9..2.5e9;

/// `None` for a row that does not exist.
pub(super) fn fields_of(row: &Value) -> Option<Fields> {
    let mut fields = Fields::new();
    for (column, value) in row.as_object()? {
        add(&mut fields, column, value);
    }
    Some(fields)
}

fn add(fields: &mut Fields, column: &str, value: &Value) {
    let text = match value {
        Value::Null => return,
        Value::Object(document) => {
            for (name, inner) in document {
                add(fields, &format!("{column}.{name}"), inner);
            }
            return;
        }
        Value::String(text) => match serde_json::from_str(text) {
            Ok(document @ Value::Object(_)) => return add(fields, column, &document),
            _ => text.clone(),
        },
        other => other.to_string(),
    };
    let text = if text.chars().count() > VALUE_CHARS {
        format!("{text:.VALUE_CHARS$}…{:.8}", digest_of(text.as_bytes()))
    } else {
        text
    };
    fields.insert(column.to_owned(), text);
}

/// The seconds since 1970, if the value is a time.
pub(super) fn as_time_s(value: &str) -> Option<f64> {
    if let Ok(number) = value.parse::<f64>() {
        let scaled = [1.0, 1e3, 1e6, 1e9].map(|scale| number / scale);
        return scaled.into_iter().find(|seconds| EPOCH_S.contains(seconds));
    }
    let text = value.get(..10).map(|_| value.replacen(' ', "T", 1))?;
    let micros = match DateTime::parse_from_rfc3339(&text) {
        Ok(time) => time.timestamp_micros(),
        Err(_) => text
            .parse::<NaiveDateTime>()
            .ok()?
            .and_utc()
            .timestamp_micros(),
    };
    Some(micros as f64 / 1e6)
}

/// A key or path without its ids, such as `job:*:lock`, which names all that are like it.
pub fn shape_of(path: &str) -> String {
    let is_separator = |character| ":/.{}".contains(character);
    let mut shape = String::new();
    for part in path.split_inclusive(is_separator) {
        let word = part.trim_end_matches(is_separator);
        let is_version = word
            .strip_prefix('v')
            .is_some_and(|rest| rest.parse::<u8>().is_ok());
        let is_name = word
            .chars()
            .all(|it| it.is_ascii_alphabetic() || "-_".contains(it));
        shape += if is_name || is_version { word } else { "*" };
        shape += &part[word.len()..];
    }
    shape
}

/// Compares the numbers in two texts by their size, so that `job-9` precedes `job-10`.
pub(super) fn natural_order(first: &str, second: &str) -> Ordering {
    let parts = |text: &str| {
        let chunks = text
            .as_bytes()
            .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        let sized = |chunk: &[u8]| {
            let digits = if chunk[0].is_ascii_digit() {
                chunk.len()
            } else {
                0
            };
            (digits, chunk.to_vec())
        };
        Vec::from_iter(chunks.map(sized))
    };
    parts(first).cmp(&parts(second))
}
