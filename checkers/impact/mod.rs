//! What each fault cost the clients. `docs/guides/impact.md` defines the figures.
//!
//! The impact is a pure function of the history, and never changes a verdict. The crate `liveness`
//! measures outages and leaders. This module adds the writes that checkers find lost or stale.

use history::{History, Meaning, Programs, Rule};
pub use liveness::impact::{Cause, Impact, Outage, Resumed};
use liveness::impact::{has_writes, withdraw_continued_service};
pub use liveness::probes::{
    FIRST_KEY as FIRST_PROBE_KEY, INTERVAL_NS as PROBE_INTERVAL_NS, KEYS as PROBE_KEYS, Probe,
};

use crate::words::ms;
use crate::{Budget, Verdict, lost_writes, stale_writes};

/// The checkers that count lost messages, with the function that writes one.
const MESSAGE_CHECKERS: [(&str, &str); 2] = [("total-queue", "enqueue"), ("message-log", "send")];

/// The acknowledged writes that a history has lost.
pub(crate) struct Losses {
    pub(crate) checked: u64,
    pub(crate) count: u64,
    /// When each was acknowledged, in nanoseconds, if the checker knows which writes they were.
    pub(crate) times: Vec<u64>,
}

/// The impact of each fault, or set of overlapping faults, in order of time.
pub fn measure(history: &History) -> Vec<Impact> {
    if history.faults().is_empty() {
        return Vec::new();
    }
    let workloads = history::each_workload(history, |_, own| {
        vec![(has_writes(own), measure_workload(own))]
    });
    let combine_all = |a: Vec<Impact>, b: Vec<Impact>| a.into_iter().zip(b).map(combine).collect();
    let each = workloads.iter().map(|(_, impacts)| impacts.clone());
    let mut combined = each.reduce(combine_all).unwrap_or_default();
    // One workload's writes do not show that those of another continued.
    for (is_writer, impacts) in &workloads {
        if *is_writer && history.header.follows(Rule::OBSERVED_SERVICE) {
            for (all, own) in combined.iter_mut().zip(impacts) {
                if own.outage.is_none() {
                    withdraw_continued_service(all);
                }
            }
        }
    }
    combined
}

fn measure_workload(history: &History) -> Vec<Impact> {
    let mut impacts = liveness::impact::measure(history);
    if impacts.is_empty() {
        return impacts;
    }
    if let Some(losses) = lost_writes::lost_elements(history).or_else(|| lost_messages(history)) {
        attribute_losses(history, &losses, &mut impacts);
    }
    if history.meanings().contains(&Meaning::Guarded)
        && let Some(times) = stale_writes::acceptance_times(history)
    {
        impacts.iter_mut().for_each(|it| it.stale_writes = Some(0));
        for time in times {
            let cause = impacts.iter_mut().rfind(|it| it.begin_ms <= ms(time));
            if let Some(count) = cause.and_then(|it| it.stale_writes.as_mut()) {
                *count += 1;
            }
        }
    }
    impacts
}

fn lost_messages(history: &History) -> Option<Losses> {
    let (name, _) = MESSAGE_CHECKERS.into_iter().find(|&(name, write)| {
        history.header.checkers.iter().any(|it| it == name)
            && history.functions().any(|f| f == write)
    })?;
    let checked = crate::find(name)?.check(history, &Budget::unlimited());
    let losses = Losses {
        checked: checked.counted("acknowledged")?,
        count: checked.counted("lost")?,
        times: Vec::new(),
    };
    (!matches!(checked.verdict, Verdict::Unknown(_))).then_some(losses)
}

/// Final reads do not show when a write vanished. It is attributed to the first fault that was not over
/// when the write was acknowledged, among those that killed a process or led to an election.
fn attribute_losses(history: &History, losses: &Losses, impacts: &mut [Impact]) {
    let faults = history.faults().into_iter();
    let kills =
        faults.filter(|it| history::FaultEvent::begin(it).programs() == Some(Programs::Ended));
    let kills = Vec::from_iter(kills.map(|it| it.id()));
    let may_lose = |it: &Impact| {
        it.elections != Some(0) || it.faults.iter().any(|fault| kills.contains(&fault.id))
    };
    for impact in impacts.iter_mut() {
        impact.checked_writes = Some(losses.checked);
        impact.lost_writes = Some(0);
    }
    let has_suspect = impacts.iter().any(may_lose);
    let mut suspects = Vec::from_iter(impacts.iter_mut().filter(|it| !has_suspect || may_lose(it)));
    if losses.times.is_empty() && losses.count > 0 {
        let count = (suspects.len() == 1).then_some(losses.count);
        suspects.iter_mut().for_each(|it| it.lost_writes = count);
    }
    // A deposed leader may go on accepting writes after the repair.
    let over_ms = |it: &Impact| {
        let rivalry_ms = it.new_leader_ms.unwrap_or(0) + it.two_leaders_ms.unwrap_or(0);
        it.end_ms.unwrap_or(u64::MAX).max(it.begin_ms + rivalry_ms)
    };
    for &time in &losses.times {
        let next = suspects.iter().position(|it| ms(time) <= over_ms(it));
        let at = next.unwrap_or(suspects.len() - 1);
        *suspects[at].lost_writes.get_or_insert(0) += 1;
    }
}

/// The impact of the same faults on two workloads: the worse times, and the sum of the writes.
fn combine((a, b): (Impact, Impact)) -> Impact {
    let worse = |both: [Option<Outage>; 2]| {
        let measured = both.into_iter().flatten();
        measured.max_by_key(|it| (it.resumed, it.ms))
    };
    let sum = |both: [Option<u64>; 2]| both.into_iter().flatten().reduce(|a, b| a + b);
    let mut both = a.clone();
    both.outage = worse([a.outage, b.outage]);
    both.worst_group = worse([a.worst_group, b.worst_group]);
    both.lost_writes = sum([a.lost_writes, b.lost_writes]);
    both.checked_writes = sum([a.checked_writes, b.checked_writes]);
    both.stale_writes = sum([a.stale_writes, b.stale_writes]);
    both.two_leaders_ms = a.two_leaders_ms.max(b.two_leaders_ms);
    both.busy_host |= b.busy_host;
    both
}
