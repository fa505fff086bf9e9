//! The table `[ranges]` of `system.toml`: the values that a search may give to each parameter.

use std::collections::BTreeMap;
use std::ops::Range;

use params::{Params, SpecError, exact_ns, parse_duration};
use serde_json::Value;
use toml::Spanned;

use super::schema::NODES_MAX;

/// The keys that are not parameters.
const NODES: &str = "nodes";
const SKIP_WORKLOADS: &str = "skip-workloads";
const FORMS: &str = "write { min = 10, max = 1000 }, a list of values, or one value";

pub(super) type RawRanges = BTreeMap<Spanned<String>, Spanned<toml::Value>>;

/// The values that a search may give to a parameter.
#[derive(Debug, Clone, PartialEq)]
pub enum ValueRange {
    /// The only value with which the system keeps its promises.
    Fixed(Value),
    /// Any value of a list that is not empty.
    OneOf(Vec<Value>),
    /// The integers between two inclusive bounds.
    Integers(u64, u64),
    /// The durations between two inclusive bounds, in nanoseconds.
    Durations(u64, u64),
}

impl ValueRange {
    fn parse(value: Value) -> Result<ValueRange, &'static str> {
        let table = match value {
            Value::Object(table) => table,
            Value::Array(values) if values.is_empty() => return Err("the list is empty"),
            Value::Array(values) => return Ok(ValueRange::OneOf(values)),
            value => return Ok(ValueRange::Fixed(value)),
        };
        let (Some(min), Some(max), 2) = (table.get("min"), table.get("max"), table.len()) else {
            return Err("a range has the keys `min` and `max`, and no others");
        };
        let ns = |value: &Value| parse_duration(value.as_str()?).ok();
        match (min.as_u64().zip(max.as_u64()), ns(min).zip(ns(max))) {
            (Some((min, max)), _) if min <= max => Ok(ValueRange::Integers(min, max)),
            (_, Some((min, max))) if min <= max => Ok(ValueRange::Durations(min, max)),
            (None, None) => Err("`min` and `max` must be non-negative integers, or durations"),
            _ => Err("`min` is greater than `max`"),
        }
    }

    /// The listed values, or the bounds.
    fn written_values(&self) -> Vec<Value> {
        match self {
            ValueRange::Fixed(value) => vec![value.clone()],
            ValueRange::OneOf(values) => values.clone(),
            ValueRange::Integers(min, max) => vec![(*min).into(), (*max).into()],
            ValueRange::Durations(min, max) => vec![exact_ns(*min).into(), exact_ns(*max).into()],
        }
    }
}

/// The validated table.
#[derive(Debug, Clone, Default)]
pub(super) struct Ranges {
    pub(super) params: BTreeMap<String, ValueRange>,
    pub(super) nodes: Vec<usize>,
    pub(super) skipped_workloads: Vec<String>,
}

impl Ranges {
    /// Validates the table against the system's parameters. `at` makes an error with a location.
    pub(super) fn parse(
        raw: &RawRanges,
        defaults: &Params,
        at: &impl Fn(Range<usize>, String) -> SpecError,
    ) -> Result<Ranges, SpecError> {
        let mut ranges = Ranges::default();
        for (key, value) in raw {
            let name = key.get_ref();
            let plain = serde_json::to_value(value.get_ref()).unwrap_or_default();
            if name == SKIP_WORKLOADS {
                ranges.skipped_workloads = serde_json::from_value(plain)
                    .map_err(|_| at(value.span(), "expected a list of workloads".to_owned()))?;
                continue;
            }
            let range = ValueRange::parse(plain)
                .map_err(|why| at(value.span(), why.to_owned()).help(FORMS))?;
            if name == NODES {
                ranges.nodes = node_counts_of(&range).ok_or_else(|| {
                    let message = format!("expected numbers of servers from 1 to {NODES_MAX}");
                    at(value.span(), message).help("write [3, 5]")
                })?;
                continue;
            }
            for written in range.written_values() {
                Params::like(defaults, [(name.clone(), written)]).map_err(|error| match error {
                    params::Error::Unknown { .. } => at(key.span(), error.to_string())
                        .help("declare it in `[params]`, with its default"),
                    _ => at(value.span(), error.to_string()),
                })?;
            }
            ranges.params.insert(name.clone(), range);
        }
        Ok(ranges)
    }
}

fn node_counts_of(range: &ValueRange) -> Option<Vec<usize>> {
    let count = |value: &Value| {
        let count = usize::try_from(value.as_u64()?).ok()?;
        (1..=NODES_MAX).contains(&count).then_some(count)
    };
    let written = range.written_values();
    let counts: Vec<usize> = written.iter().map(count).collect::<Option<_>>()?;
    Some(match range {
        ValueRange::Integers(..) => (counts[0]..=counts[1]).collect(),
        _ => counts,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::parse_definition;
    use super::*;
    use crate::System;

    fn system_with_ranges(lines: &str) -> Result<System, SpecError> {
        parse_definition(&format!(
            "client = 'c'\nstart = 'db'\nparams = {{ n = 1, wait = '1s', on = true }}\n[ranges]\n{lines}"
        ))
    }

    #[test]
    fn every_form_of_range_is_read() {
        let lines = "n = { min = 2, max = 9 }\nwait = { min = '1ms', max = '2ms' }\non = true";
        let system = system_with_ranges(lines).unwrap();
        let ranges = Vec::from_iter(system.ranges().values().cloned());
        let expected = [
            ValueRange::Integers(2, 9),
            ValueRange::Fixed(json!(true)),
            ValueRange::Durations(1_000_000, 2_000_000),
        ];
        assert_eq!(ranges, expected);
        assert_eq!(system.node_counts(), [1, 3, 5]);
        for (written, counts) in [
            ("1", vec![1]),
            ("[3, 6]", vec![3, 6]),
            ("{ min = 2, max = 4 }", vec![2, 3, 4]),
        ] {
            let system = system_with_ranges(&format!("nodes = {written}")).unwrap();
            assert_eq!((system.node_counts(), system.ranges().len()), (counts, 0));
        }
    }

    #[test]
    fn an_invalid_range_is_refused_at_its_line() {
        for (line, expected) in [
            ("m = [1]", "unknown parameter `m`"),
            ("n = []", "empty"),
            ("n = [1, 'two']", "expected an integer"),
            ("n = { min = 9, max = 2 }", "greater"),
            ("n = { from = 1, to = 2 }", "`min` and `max`"),
            ("n = { min = 1, max = '2s' }", "or durations"),
            ("wait = { min = 1, max = 2 }", "expected a duration"),
            ("skip-workloads = 'lock'", "a list of workloads"),
            ("nodes = [0]", "numbers of servers"),
        ] {
            let error = system_with_ranges(line).unwrap_err();
            assert_eq!(error.place().0, 5, "{error}");
            assert!(error.message.contains(expected), "{error}");
        }
    }
}
