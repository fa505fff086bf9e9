//! Turns a result of schema 1 into one of schema 2, which renamed some fields and gave counts their units.

use checkers::{Count, Unit};
use serde::de::Error as _;
use serde_json::{Error, Value};

pub(super) fn upgrade(result: &mut Value) -> Result<(), Error> {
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
    Ok(())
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
