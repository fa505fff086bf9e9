//! Selects the faults and exits that may explain a counterexample.
//!
//! A loss often shows only in the final read, so most faults between two events are unrelated.

use std::collections::BTreeSet;

use checkers::leaders;
use history::{EventRef, FaultEvent, FaultPhase, History};

use super::{CounterexampleRow, ROWS_MAX};
use crate::text;
use crate::timeline::FaultBand;

/// A fault that begins this soon after an event is shown.
const NEAR_NS: u64 = 3_000_000_000;
/// A kill begins once it is verified, which is up to this long after the exits.
const VERIFICATION_NS: u64 = 1_000_000_000;
const EXITS_MAX: usize = 5;

/// Adds rows between the first and the last, and returns the number of faults there that have none.
pub(super) fn insert_rows(
    rows: &mut Vec<CounterexampleRow>,
    history: &History,
    bands: &[FaultBand],
) -> usize {
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
        return 0;
    };
    let span = first.at..=last.at;
    let listed = rows
        .iter()
        .filter_map(|row| Some(history.event(row.event?)));
    let (faults, events): (Vec<_>, Vec<_>) = listed.partition(|event| event.is_nemesis());
    let times = Vec::from_iter(events.iter().map(|event| event.time()));
    let mut exits = Vec::from_iter(history.events().filter(|event| {
        event.is_observer()
            && matches!(event.f(), "exit" | "expected-exit" | "stop")
            && span.contains(&event.time())
    }));
    let bands = Vec::from_iter(bands.iter().filter(|it| it.overlaps(first.at, last.at)));
    let (mut shown, mut hidden) = (Vec::new(), Vec::new());
    // After each event, the next fault is a suspect however late it is, unless a server exited first.
    let next_begins = Vec::from_iter(times.iter().filter_map(|&at| {
        let begins = bands.iter().map(|it| it.begin);
        begins
            .chain(exits.iter().map(|it| it.time()))
            .filter(|&ns| ns >= at)
            .min()
    }));
    let mut stopping_kinds = BTreeSet::new();
    for band in bands {
        // So is the first of each kind that stops a server, because that can lose old data too.
        let is_first_stop =
            exits.iter().any(|&it| covers_exit(band, it)) && stopping_kinds.insert(&band.fault);
        let own = faults
            .iter()
            .filter(|&&it| FaultEvent::of(it).id() == Some(band.id));
        let phases = Vec::from_iter(own.map(|&it| FaultEvent::of(it).phase()));
        let is_near = next_begins.contains(&band.begin)
            || times
                .iter()
                .any(|&at| band.overlaps(at, at.saturating_add(NEAR_NS)));
        let steps = [
            (Some(band.begin), FaultPhase::Begin, "begins"),
            (band.end, FaultPhase::End, "is healed"),
        ];
        let new = Vec::from_iter(steps.into_iter().filter_map(|(at, phase, word)| {
            let at = at.filter(|at| span.contains(at) && !phases.contains(&Some(phase)))?;
            Some(fault_row(band, at, word))
        }));
        let room = ROWS_MAX.saturating_sub(rows.len());
        if (is_near || is_first_stop) && room > 0 || !phases.is_empty() || new.is_empty() {
            rows.extend(new.into_iter().take(room));
            shown.push(band);
        } else {
            hidden.push(band);
        }
    }
    exits.retain(|exit| {
        let hits = |band: &&FaultBand| covers_exit(band, *exit);
        // The row of a kill says as much.
        let is_told = events.iter().any(|it| it.index() == exit.index())
            || shown.iter().any(|it| it.ends_programs && hits(it));
        !is_told && (shown.iter().any(hits) || !hidden.iter().any(hits))
    });
    exits.sort_by_key(|exit| times.iter().map(|at| at.abs_diff(exit.time())).min());
    rows.extend(
        exits
            .iter()
            .take(EXITS_MAX)
            .map(|&it| exit_row(history, it)),
    );
    rows.sort_by_key(|row| row.at);
    hidden.len()
}

fn covers_exit(band: &FaultBand, exit: EventRef<'_>) -> bool {
    let lead_ns = VERIFICATION_NS * u64::from(band.ends_programs);
    band.overlaps(exit.time(), exit.time().saturating_add(lead_ns))
        && band
            .target
            .split([',', ' '])
            .any(|it| Some(it) == exit.node())
}

fn fault_row(band: &FaultBand, at: u64, word: &str) -> CounterexampleRow {
    CounterexampleRow {
        at,
        actor: "harness".to_owned(),
        operation: format!("{} of {} {word}", band.fault, band.target),
        result: "verified".to_owned(),
        fault: format!("#{}", band.id),
        ..CounterexampleRow::default()
    }
}

fn exit_row(history: &History, exit: EventRef<'_>) -> CounterexampleRow {
    let node = exit.node().unwrap_or("a node");
    let answer = leaders::views(history).find(|view| {
        view.asked > exit.time() && view.event.node() == exit.node() && view.event.error().is_none()
    });
    let back = answer.map(|view| text::format_seconds(view.event.time()));
    CounterexampleRow {
        at: exit.time(),
        actor: text::describe_actor(history, exit),
        operation: format!("{} on {node}", text::describe_operation(history, exit)),
        result: text::describe_result(history, exit),
        note: back
            .map(|at| format!("{node} answers again at {at} s"))
            .unwrap_or_default(),
        ..CounterexampleRow::default()
    }
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryBuilder, Kind, Process};
    use serde_json::json;

    use super::*;

    use params::SECOND;

    /// The seconds of the rows between events at 5 s and 60 s, and the number of omitted faults.
    /// A fault from 50 s on is a power loss.
    fn shown(faults: &[(u64, u64)], exits: &[u64]) -> (Vec<u64>, usize) {
        let mut builder = HistoryBuilder::new(Header::new("set", &[]));
        let exits = exits.iter().map(|&at| (at, "exit"));
        for (at, f) in [(5, "a")].into_iter().chain(exits).chain([(60, "b")]) {
            let mut event = Event::new(at * SECOND, Process::observer(), Kind::Info, f, json!({}));
            event.node = Some("n2".into());
            builder.push(&event).unwrap();
        }
        let history = builder.finish();
        let mut rows = Vec::from([0, history.len() - 1].map(|index| CounterexampleRow {
            event: Some(index),
            at: history.event(index).time(),
            ..CounterexampleRow::default()
        }));
        let bands = (1..).zip(faults).map(|(id, &(begin, end))| FaultBand {
            id,
            fault: if begin < 50 {
                "rolling-restart"
            } else {
                "power-loss"
            }
            .to_owned(),
            target: "n1,n2".to_owned(),
            begin: begin * SECOND,
            end: Some(end * SECOND),
            landed: true,
            ends_programs: begin >= 50,
            moves_clocks: false,
            details: Vec::new(),
        });
        let hidden = insert_rows(&mut rows, &history, &Vec::from_iter(bands));
        (rows.iter().map(|row| row.at / SECOND).collect(), hidden)
    }

    #[test]
    fn the_exits_and_faults_near_an_event_are_shown_and_later_ones_are_counted() {
        assert_eq!(
            shown(&[(2, 9), (51, 52)], &[6, 50]),
            (vec![5, 6, 9, 51, 52, 60], 0)
        );
        let faults = [(2, 9), (15, 20), (30, 35)];
        assert_eq!(shown(&faults, &[6, 16]), (vec![5, 6, 9, 60], 2));
        assert_eq!(shown(&faults, &[16]), (vec![5, 9, 15, 16, 20, 60], 1));
    }
}
