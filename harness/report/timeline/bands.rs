//! The time intervals of faults, from the result's fault ledger or else from the history.

use std::collections::HashMap;

use history::{EventRef, FaultEvent, History, Programs, RecordedFault, ValueRef};

use crate::text;
use records::result::RunResult;

/// An injected fault and its time interval, drawn as a band in charts.
#[derive(Debug, Clone)]
pub struct FaultBand {
    /// The fault's number in the plan.
    pub id: u64,
    /// The fault's name, such as `freeze`.
    pub fault: String,
    /// The resolved target: `c2`.
    pub target: String,
    /// The start time, in ns.
    pub begin: u64,
    /// The end time in ns; `None` if none was recorded.
    pub end: Option<u64>,
    /// Whether the fault was verified.
    pub landed: bool,
    /// Whether the fault terminates its targets' programs.
    pub ends_programs: bool,
    /// Whether the fault skews its targets' clocks.
    pub moves_clocks: bool,
    /// The fault's trigger, the resulting membership and any data damage, as text.
    pub details: Vec<String>,
}

impl FaultBand {
    /// The fault's id, name and target: `#1 freeze c2`.
    pub fn name(&self) -> String {
        format!("#{} {} {}", self.id, self.fault, self.target)
    }

    /// The begin and end in seconds: `4.00–11.30 s`.
    pub fn time_range(&self) -> String {
        let end = self
            .end
            .map_or("end unknown".to_owned(), text::format_seconds);
        format!("{}–{end} s", text::format_seconds(self.begin))
    }

    /// The end of the fault, or its begin if no end was recorded.
    pub fn end_or_begin_ns(&self) -> u64 {
        self.end.unwrap_or(self.begin)
    }

    /// Whether the fault was active at any time from `from` to `to`.
    pub fn overlaps(&self, from: u64, to: u64) -> bool {
        self.landed && self.begin <= to && self.end.is_none_or(|end| end >= from)
    }

    /// Describes the fault if it was healed shortly before this time: `#1 freeze c2 healed 15 ms
    /// ago`.
    pub fn describe_if_recently_healed(&self, time: u64) -> Option<String> {
        const JUST_NS: u64 = 2_000_000_000;
        let ago = time.checked_sub(self.end.filter(|_| self.landed)?)?;
        (ago < JUST_NS)
            .then(|| format!("{} healed {} ago", self.name(), text::format_duration(ago)))
    }

    /// Whether this node is among the fault's targets.
    pub fn targets_node(&self, node: &str) -> bool {
        self.target
            .split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '.')
            .any(|part| part == node)
    }
}

/// The injected faults, sorted by start time.
pub fn fault_bands(run: &RunResult, history: &History) -> Vec<FaultBand> {
    let recorded = history.faults();
    let by_id: HashMap<u64, &RecordedFault<'_>> = recorded
        .iter()
        .filter_map(|fault| Some((fault.id()?, fault)))
        .collect();
    let mut bands: Vec<FaultBand> = run
        .faults
        .iter()
        .filter_map(|fault| {
            Some(FaultBand {
                id: fault.id,
                fault: fault.fault.clone(),
                target: fault.resolved.clone(),
                begin: fault.begin_ms?.saturating_mul(1_000_000),
                end: fault.end_ms.map(|ms| ms.saturating_mul(1_000_000)),
                landed: fault.landed,
                ends_programs: false,
                moves_clocks: false,
                details: Vec::new(),
            })
        })
        .collect();
    if bands.is_empty() {
        bands = recorded.iter().filter_map(band_from_history).collect();
    }
    for band in &mut bands {
        let Some(fault) = by_id.get(&band.id) else {
            continue;
        };
        // The ledger ends a fault when healing starts, but restoring the members takes seconds.
        if let Some(restored) = fault
            .end
            .filter(|&end| FaultEvent::of(end).members().is_some())
        {
            band.end = band.end.map(|end| end.max(restored.time()));
        }
        let begin = FaultEvent::begin(fault);
        band.begin = band
            .begin
            .min(gradual_fault_start_ns(begin).unwrap_or(u64::MAX));
        band.ends_programs = begin.programs() == Some(Programs::Ended);
        band.moves_clocks = begin.moves_clocks();
        band.details = describe_fault_details(begin);
    }
    let mut bands: Vec<FaultBand> = bands
        .into_iter()
        .flat_map(|band| split_into_occurrences(band, &recorded, run))
        .collect();
    bands.sort_by_key(|band| (band.begin, band.id));
    bands
}

/// One band for each occurrence of a periodic fault. Maintenance that disrupts nothing keeps a single
/// band, because hundreds would hide the other faults.
fn split_into_occurrences(
    band: FaultBand,
    recorded: &[RecordedFault<'_>],
    run: &RunResult,
) -> Vec<FaultBand> {
    let occurrences = recorded.iter().filter(|fault| fault.id() == Some(band.id));
    let occurrences: Vec<&RecordedFault<'_>> = occurrences.collect();
    let is_from_history = run.faults.iter().all(|fault| fault.begin_ms.is_none());
    if occurrences.len() < 2 || is_from_history {
        return vec![band];
    }
    if FaultEvent::begin(occurrences[0]).programs() == Some(Programs::Running) {
        let details = vec![format!("{} occurrences", occurrences.len())];
        return vec![FaultBand { details, ..band }];
    }
    let own = occurrences.into_iter().filter_map(|fault| {
        Some(FaultBand {
            begin: fault.begin_time(),
            landed: fault.held(),
            ends_programs: band.ends_programs,
            moves_clocks: band.moves_clocks,
            ..band_from_history(fault)?
        })
    });
    own.collect()
}

/// When the injection of a gradual fault started, which is earlier than its recorded begin.
fn gradual_fault_start_ns(begin: FaultEvent<'_>) -> Option<u64> {
    let is_gradual = matches!(begin.programs()?, Programs::Degraded | Programs::Running)
        || begin.data().is_some();
    begin.since_ns().filter(|_| is_gradual)
}

fn describe_fault_details(begin: FaultEvent<'_>) -> Vec<String> {
    let members = begin
        .members()
        .map(|members| format!("members: {}", text::format_targets(members)));
    let data = begin.data().map(|data| format!("data {data}"));
    let trigger = begin.trigger().and_then(describe_trigger);
    [trigger, members, data].into_iter().flatten().collect()
}

/// Describes a fault's trigger: `triggered by leader-change on n2 at 4.12 s`.
fn describe_trigger(trigger: ValueRef<'_>) -> Option<String> {
    let event = trigger.get("event")?;
    let kinds = [
        ("log", "a log line matching"),
        ("start", "the start of"),
        ("end", "the end of"),
    ];
    let named = kinds
        .iter()
        .find_map(|(kind, words)| Some(format!("{words} `{}`", event.get(kind)?.as_str()?)));
    let counted = || {
        let (what, subject) = match event.get("op") {
            Some(function) => (event.get("type")?, function),
            None => (event.get("call")?, trigger.get("path")?),
        };
        let (what, nth) = (what.as_str()?, event.get("nth")?.as_u64()?);
        Some(format!("{what} {nth} of `{}`", subject.as_str()?))
    };
    let named = named.or_else(counted);
    let nodes = trigger
        .get("nodes")
        .map(text::format_targets)
        .filter(|nodes| !nodes.is_empty());
    Some(format!(
        "triggered by {}{} at {} s",
        named.unwrap_or_else(|| text::format_value(event)),
        nodes
            .map(|nodes| format!(" on {nodes}"))
            .unwrap_or_default(),
        text::format_seconds(trigger.get("at_ns")?.as_u64()?)
    ))
}

/// Builds a fault's band from its history events; `None` if the fault has no id.
fn band_from_history(fault: &RecordedFault<'_>) -> Option<FaultBand> {
    let target = FaultEvent::begin(fault).target();
    Some(FaultBand {
        id: fault.id()?,
        fault: fault.begin.f().to_owned(),
        target: target.map(text::format_targets).unwrap_or_default(),
        begin: fault.begin.time(),
        end: fault.end.map(EventRef::time),
        landed: fault.is_verified(),
        ends_programs: false,
        moves_clocks: false,
        details: Vec::new(),
    })
}
