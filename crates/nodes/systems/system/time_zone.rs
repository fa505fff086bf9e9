//! The `time-zone` of `[events]`.

use chrono::{DateTime, FixedOffset, NaiveDateTime, TimeZone as _, Utc};
use serde::Deserialize;

/// A fixed offset such as `+02:00`, or a zone of the IANA database.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct TimeZone(Zone);

#[derive(Debug, Clone, Copy)]
enum Zone {
    Fixed(FixedOffset),
    Named(chrono_tz::Tz),
}

impl TryFrom<String> for TimeZone {
    type Error = String;

    fn try_from(text: String) -> Result<TimeZone, String> {
        let fixed = text.parse().map(Zone::Fixed).ok();
        let zone = fixed.or_else(|| text.parse().map(Zone::Named).ok());
        zone.map(TimeZone).ok_or_else(|| {
            format!(r#"unknown time zone `{text}`: write "UTC", "+02:00" or "Europe/Berlin""#)
        })
    }
}

impl TimeZone {
    /// The instants that a local time may mean: two in the hour that is repeated in autumn.
    pub fn instants(self, local: &NaiveDateTime) -> Vec<DateTime<Utc>> {
        let found = match self.0 {
            Zone::Fixed(offset) => offset.from_local_datetime(local).map(|time| time.to_utc()),
            Zone::Named(zone) => zone.from_local_datetime(local).map(|time| time.to_utc()),
        };
        found.earliest().into_iter().chain(found.latest()).collect()
    }
}
