//! How long the assessment of an application will take, as far as its first run tells.

use std::time::Duration;

use report::impact::format_time;

use super::record::{Assessment, EventResult};
use super::rhythm::{ASSUMED_LEASE_MS, Rhythm};
use super::subject::{Modification, Subject};
use crate::runner::progress::format_minutes;

/// A run watches an application for at least this long after its faults.
const WATCH: Duration = Duration::from_secs(5);

/// `first_run` is how long the run without faults took, and `width` how many runs may execute at once.
pub fn sentence(
    subject: &Subject,
    all: &Assessment,
    first_run: Duration,
    width: usize,
) -> Option<String> {
    let interval_ms = all.rhythm().interval_ms?;
    let interval = Duration::from_millis(interval_ms);
    // A takeover lasts until the next job at least.
    let lease_ms = ASSUMED_LEASE_MS.max(interval_ms);
    let change = Modification {
        rhythm: Rhythm {
            lease_ms: Some(lease_ms),
            ..all.rhythm()
        },
        ..Modification::default()
    };
    // The first run waited for three units of work. The others wait for one, watch another after the
    // faults, and then let a standby take over.
    let start = first_run.saturating_sub(2 * interval);
    let overhead = start + WATCH + interval + Duration::from_millis(lease_ms);
    let length_of = |result: &EventResult| {
        let cell = subject.cell(&result.event, &change).ok()?;
        let faults = cell.nemesis.faults.iter();
        let faults_ns = faults.map(|fault| fault.for_ns.unwrap_or(0)).sum();
        let tail_ns = cell.schedule.tail_ns.unwrap_or(0);
        Some(overhead + Duration::from_nanos(faults_ns) + Duration::from_nanos(tail_ns))
    };
    let events = all.events[1..].iter();
    let events = events.filter(|result| result.obstacle.is_none() && !result.is_elsewhere);
    let others = events.filter(|result| !result.event.measures_lease);
    let mut lengths = Vec::new();
    for result in others {
        let mut aimed = result.event.clone();
        aimed.aim_at(
            &all.events[0].runs[0].observed.writes,
            all.rhythm().shares_work,
            false,
        );
        if aimed.schedules.is_empty() {
            lengths.extend(length_of(result));
        } else if let Some(length) = length_of(result) {
            // It waits for its write, and then for a takeover.
            let waits = interval + Duration::from_millis(lease_ms);
            lengths.extend(std::iter::repeat_n(length + waits, aimed.aims.len()));
        }
    }
    let longest = lengths.iter().copied().max().unwrap_or_default();
    let shared = lengths.iter().sum::<Duration>() / width.max(1) as u32;
    let of_lease = overhead + Duration::from_millis(lease_ms);
    let total = first_run + of_lease + longest.max(shared);
    Some(format!(
        "It works at least every {}, so the assessment will take about {}, and longer if a risk shows.",
        format_time(interval_ms),
        format_minutes(total.as_secs().next_multiple_of(30) * 1000)
    ))
}
