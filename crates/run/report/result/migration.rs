//! Reads every released version of `result.json`. Files are migrated in memory, never rewritten.

use checkers::{Count, Unit};
use serde::Deserialize;
use serde::de::Error as _;
use serde_json::{Error, Value};

use super::{RESULT_SCHEMA, RunResult};

#[derive(Deserialize)]
struct Version {
    schema: u32,
}

impl RunResult {
    /// Parses a `result.json` of this or an earlier version.
    ///
    /// # Errors
    /// The text is malformed, or a newer version of schism wrote it.
    pub fn from_json(text: &[u8]) -> Result<RunResult, Error> {
        match serde_json::from_slice::<Version>(text)?.schema {
            1 => from_schema_1(serde_json::from_slice(text)?),
            schema if schema > RESULT_SCHEMA => Err(Error::custom(format!(
                "a newer version of schism wrote this result (schema {schema}; this version reads \
                 up to {RESULT_SCHEMA}): upgrade schism"
            ))),
            _ => serde_json::from_slice(text),
        }
    }
}

fn from_schema_1(mut result: Value) -> Result<RunResult, Error> {
    if let Some(outcome) = result.get_mut("outcome")
        && *outcome == "held"
    {
        *outcome = "passed".into();
    }
    let properties = result.get_mut("properties").and_then(Value::as_array_mut);
    for property in properties.into_iter().flatten() {
        migrate_checker_result(property)?;
    }
    if let Some(coverage) = result.get_mut("coverage") {
        migrate_checker_result(coverage)?;
    }
    Ok(RunResult {
        schema: RESULT_SCHEMA,
        ..serde_json::from_value(result)?
    })
}

fn migrate_checker_result(checked: &mut Value) -> Result<(), Error> {
    let Some(fields) = checked.as_object_mut() else {
        return Err(Error::custom("a checker's result must be an object"));
    };
    for (old, new) in [("claimed", "asserted"), ("judged_with", "checked_with")] {
        if let Some(value) = fields.remove(old) {
            fields.insert(new.to_owned(), value);
        }
    }
    if let Some(counts) = fields.get_mut("counts") {
        let pairs: Vec<(String, u64)> = serde_json::from_value(counts.take())?;
        let migrated = pairs
            .iter()
            .map(|(name, number)| migrate_count(name, *number));
        *counts = serde_json::to_value(migrated.collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Converts a schema 1 count, whose name includes its unit and function: `early_ms_max`,
/// `ok_before:put`.
fn migrate_count(label: &str, number: u64) -> Count {
    let (name, of) = match label.split_once(':') {
        Some((name, of)) => (name, Some(of.to_owned())),
        None => (label, None),
    };
    let (name, unit) = [("_ms", Unit::Ms), ("_percent", Unit::Percent)]
        .into_iter()
        .find(|(marker, _)| name.contains(marker))
        .map_or_else(
            || (name.to_owned(), Unit::Number),
            |(marker, unit)| (name.replacen(marker, "", 1), unit),
        );
    Count {
        name,
        of,
        unit,
        number,
    }
}
