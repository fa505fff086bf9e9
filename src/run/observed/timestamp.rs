//! Parses the timestamps of events, in the formats that logging libraries use.

use std::sync::LazyLock;

use anyhow::{anyhow, bail};
use chrono::{DateTime, NaiveDateTime};
use regex::Regex;
use serde_json::Value;
use systems::hooks::TimeZone;

/// A date, a time of day and perhaps a zone. Go appends the zone's abbreviation to its offset.
static DATE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?i)^(\d{4}[-/]\d\d[-/]\d\d)[T ](\d\d:\d\d:\d\d(?:[.,]\d+)?) ?(?:(Z|UTC|GMT)|([+-]\d\d):?(\d\d)?(?: [A-Z]+)?)?$";
    Regex::new(pattern).expect("a valid pattern")
});

/// The times that a value may mean, in nanoseconds since 1970. A number may count seconds,
/// milliseconds, microseconds or nanoseconds; at most one of those falls into a run.
pub(super) fn candidate_times_ns(time: &Value, zone: Option<TimeZone>) -> anyhow::Result<Vec<i64>> {
    let text = time.as_str().map(str::trim);
    if let Some(number) = time.as_f64().or_else(|| text?.parse().ok()) {
        let micros = [1e6, 1e3, 1.0, 1e-3].map(|factor| (number * factor).round() as i64);
        return Ok(micros
            .iter()
            .filter_map(|micros| micros.checked_mul(1000))
            .collect());
    }
    let malformed = || {
        anyhow!(
            "{time} is neither a time such as \"2026-01-01T00:00:00.250Z\" nor a number since 1970"
        )
    };
    let parts = text
        .and_then(|text| DATE.captures(text))
        .ok_or_else(malformed)?;
    let local = format!(
        "{}T{}",
        parts[1].replace('/', "-"),
        parts[2].replace(',', ".")
    );
    let minutes = parts.get(5).map_or("00", |minutes| minutes.as_str());
    let offset = parts
        .get(4)
        .map(|hours| format!("{}:{minutes}", hours.as_str()));
    let instants = match (offset.or(parts.get(3).map(|_| "Z".to_owned())), zone) {
        (Some(offset), _) => {
            vec![
                DateTime::parse_from_rfc3339(&(local + &offset))
                    .map_err(|_| malformed())?
                    .to_utc(),
            ]
        }
        (None, Some(zone)) => {
            zone.instants(&local.parse::<NaiveDateTime>().map_err(|_| malformed())?)
        }
        (None, None) => {
            bail!("{time} has no time zone: set `time-zone` in `[events]`");
        }
    };
    Ok(instants
        .iter()
        .filter_map(DateTime::timestamp_nanos_opt)
        .collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn timestamp_formats_parse_to_the_same_instant() {
        let berlin = TimeZone::try_from("Europe/Berlin".to_owned()).ok();
        for time in [
            json!(1_767_225_600.25),
            json!("1767225600.250"),
            json!(1_767_225_600_250_u64),
            json!(1_767_225_600_250_000_u64),
            json!("1767225600250000000"),
            json!("2026-01-01T00:00:00.25Z"),
            json!("2026-01-01T00:00:00.250+0000"),
            json!("2025-12-31 18:30:00,250 -05:30"),
            json!("2026/01/01 02:00:00.25+02"),
            json!("2026-01-01 00:00:00.25 +0000 UTC"),
            json!("2026-01-01 01:00:00.25"),
        ] {
            assert!(
                candidate_times_ns(&time, berlin)
                    .unwrap()
                    .contains(&1_767_225_600_250_000_000),
                "{time}"
            );
        }
        for time in [
            "2026-01-01 01:00:00",
            "01/02/2026 00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-01-01 00:00:00 CET",
        ] {
            assert!(candidate_times_ns(&json!(time), None).is_err(), "{time}");
        }
    }
}
