//! Parses the timestamp near the start of a log line, in several formats.

use std::sync::LazyLock;

use chrono::{DateTime, FixedOffset, NaiveDate, TimeDelta, Utc};
use regex::bytes::{Captures, Regex};

/// Only this many leading bytes of a line are searched for a timestamp.
const HEAD_BYTES: usize = 400;

/// Matches `2026-12-17T05:59:46.057Z`, `2026-12-17 05:59:46,057`, `2026/12/17 05:59:46.057123` and
/// `17 Dec 2026 05:59:46.057`. The default zone is that of the nodes, UTC.
static CALENDAR: LazyLock<Regex> = LazyLock::new(|| {
    let day = r"(?:(?<y>\d{4})[-/](?<m>\d\d)[-/](?<d>\d\d)|(?<d2>\d{1,2}) (?<month>[A-Z][a-z]{2}) (?<y2>\d{4}))";
    let time = r"(?<hour>\d\d):(?<min>\d\d):(?<s>\d\d)(?:[.,](?<part>\d{1,9}))?";
    let zone = r"(?<zone> ?[+-]\d\d:?\d\d)?";
    Regex::new(&format!("{day}[T ]{time}{zone}")).expect("the pattern is a constant")
});

/// Matches Unix timestamps in structured logs: `"ts":1734415186.0577047`.
static EPOCH: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#""(?:ts|time|timestamp)": ?(?<s>\d{10})(?:\.(?<part>\d{1,9}))?"#)
        .expect("the pattern is a constant")
});

/// Matches a time of day near the start of a line, as in `05:59:46.057`, glog and syslog.
static TIME_OF_DAY: LazyLock<Regex> = LazyLock::new(|| {
    let time = r"(?<hour>\d\d):(?<min>\d\d):(?<s>\d\d)(?:[.,](?<part>\d{1,9}))?";
    Regex::new(&format!(r"^(?:[^:]{{0,24}}[ \[])?{time}[ \]]")).expect("the pattern is a constant")
});

const MONTHS: [&[u8]; 12] = [
    b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec",
];

/// Parses the timestamp of a line; `None` if it has none in a known format. A time without a date
/// is on the day that puts it closest to `near`.
pub fn parse_timestamp(line: &[u8], near: DateTime<Utc>) -> Option<DateTime<Utc>> {
    let head = &line[..line.len().min(HEAD_BYTES)];
    if let Some(captures) = CALENDAR.captures(head) {
        return parse_calendar_time(&captures);
    }
    let Some(captures) = EPOCH.captures(head) else {
        return parse_time_of_day(&TIME_OF_DAY.captures(head)?, near);
    };
    let seconds = i64::from(captured_number(&captures, "s")?);
    DateTime::from_timestamp(seconds, fractional_nanoseconds(&captures))
}

fn parse_time_of_day(captures: &Captures<'_>, near: DateTime<Utc>) -> Option<DateTime<Utc>> {
    let number = |name| captured_number(captures, name);
    let time = near.date_naive().and_hms_nano_opt(
        number("hour")?,
        number("min")?,
        number("s")?,
        fractional_nanoseconds(captures),
    )?;
    let days = (-1..=1).filter_map(|days| time.and_utc().checked_add_signed(TimeDelta::days(days)));
    days.min_by_key(|time| (*time - near).abs())
}

fn parse_calendar_time(captures: &Captures<'_>) -> Option<DateTime<Utc>> {
    let number = |name| captured_number(captures, name);
    let (year, month, day) = match captures.name("month") {
        None => (number("y")?, number("m")?, number("d")?),
        Some(month) => {
            let month = MONTHS.iter().position(|name| *name == month.as_bytes())?;
            (number("y2")?, u32::try_from(month).ok()? + 1, number("d2")?)
        }
    };
    let date = NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day)?;
    let (hour, minute, second) = (number("hour")?, number("min")?, number("s")?);
    let time = date.and_hms_nano_opt(hour, minute, second, fractional_nanoseconds(captures))?;
    let zone = captures.name("zone");
    let east = zone.map_or(Some(0), |zone| parse_utc_offset(zone.as_bytes()))?;
    let utc = time.checked_sub_signed(TimeDelta::seconds(east))?;
    Some(utc.and_utc())
}

/// Parses a UTC offset such as `+0100` or `-05:30`.
fn parse_utc_offset(zone: &[u8]) -> Option<i64> {
    let zone = std::str::from_utf8(zone).ok()?.trim_start();
    let zone: FixedOffset = zone.parse().ok()?;
    Some(i64::from(zone.local_minus_utc()))
}

fn captured_number(captures: &Captures<'_>, name: &str) -> Option<u32> {
    let digits = std::str::from_utf8(captures.name(name)?.as_bytes()).ok()?;
    digits.parse().ok()
}

/// The fractional seconds, as nanoseconds.
fn fractional_nanoseconds(captures: &Captures<'_>) -> u32 {
    let digits = captures
        .name("part")
        .map_or(&b""[..], |part| part.as_bytes());
    let digits = digits.iter().chain(std::iter::repeat(&b'0')).take(9);
    digits.fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_of_all_supported_systems_are_parsed() {
        let near = "2026-12-16T23:59:00Z".parse().unwrap();
        let time =
            |line: &str| parse_timestamp(line.as_bytes(), near).map(|time| time.to_rfc3339());
        for line in [
            "2026-12-17T05:59:46.057Z INFO n1 did not run for a while ms=4003",
            "2026-12-17 05:59:46.057 I | embed: advertise client URLs = http://localhost:2379",
            r#"{"level":"warn","ts":"2026-12-17T05:59:46.057Z","msg":"apply request took too long"}"#,
            r#"{"level":"warn","ts":1797487186.057,"caller":"etcdserver/util.go:166"}"#,
            "2026-12-17 05:59:46,057 [myid:1] - INFO  [main:QuorumPeerConfig@135] - Reading",
            "[71] 2026/12/17 05:59:46.057000 [INF] Starting nats-server",
            "23:M 17 Dec 2026 05:59:46.057 * Ready to accept connections",
            "2026-12-17 05:59:46.057 UTC [412] LOG:  database system is ready",
            "2026-12-17T06:59:46.057+0100 [INFO]  agent: Synced node info",
            "2026-12-17 00:29:46,057 -05:30 INFO: no action",
            "05:59:46.057 [main] ERROR Store - cannot start",
            "I1217 05:59:46.057000 1 main.go:7] started",
        ] {
            assert_eq!(
                time(line).as_deref(),
                Some("2026-12-17T05:59:46.057+00:00"),
                "{line}"
            );
        }
        for line in [
            "",
            "\tat java.lang.Thread.run",
            "2026-13-17T05:59:46Z",
            "99 Dez 2026 05:59:46",
        ] {
            assert_eq!(time(line), None, "{line}");
        }
    }
}
