//! What each fault cost the clients. `docs/guides/impact.md` defines the figures.
//!
//! The impact is a pure function of the history, and never changes a verdict. The crate `liveness`
//! measures outages and leaders. This module adds the writes that checkers find lost or stale.

mod application;
mod losses;

use history::{History, Meaning};
pub use liveness::impact::{ApplicationImpact, is_observed};
pub use liveness::impact::{Cause, Impact, Outage, Resumed, Slowdown};
use liveness::impact::{has_writes, withdraw_continued_service};
pub use liveness::probes::{
    FIRST_KEY as FIRST_PROBE_KEY, INTERVAL_NS as PROBE_INTERVAL_NS, KEYS as PROBE_KEYS, Probe,
};

pub use self::application::{ApplicationWork, StaleWrite, Work};
pub(crate) use self::losses::Losses;
use crate::words::ms;
use crate::{Budget, Verdict, lost_writes, stale_writes};

/// The checkers that count lost messages, with the function that writes one.
const MESSAGE_CHECKERS: [(&str, &str); 2] = [("total-queue", "enqueue"), ("message-log", "send")];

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
        if *is_writer {
            for (all, own) in combined.iter_mut().zip(impacts) {
                if own.outage.is_none() {
                    withdraw_continued_service(all);
                }
            }
        }
    }
    combined
}

/// When each stale write was accepted, as far as the history decides that.
pub fn stale_write_times(history: &History) -> Vec<u64> {
    history::each_workload(history, |_, own| {
        stale_writes::acceptance_times(own).unwrap_or_default()
    })
}

fn measure_workload(history: &History) -> Vec<Impact> {
    let mut impacts = liveness::impact::measure(history);
    if impacts.is_empty() {
        return impacts;
    }
    if let Some(losses) = lost_writes::lost_elements(history).or_else(|| lost_messages(history)) {
        losses.add_to(history, &mut impacts);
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
    if let Some(work) = ApplicationWork::of(history) {
        work.add_to(history, &mut impacts);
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
        replies: Vec::new(),
    };
    (!matches!(checked.verdict, Verdict::Unknown(_))).then_some(losses)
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
    both.worst_clients = worse([a.worst_clients, b.worst_clients]);
    both.slowdown = a
        .slowdown
        .into_iter()
        .chain(b.slowdown)
        .max_by_key(|it| it.ms);
    both.lost_ms = a.lost_ms.max(b.lost_ms);
    both.lost_all |= b.lost_all;
    both.first_lost_ms = a.first_lost_ms.into_iter().chain(b.first_lost_ms).min();
    both.lost_writes = sum([a.lost_writes, b.lost_writes]);
    both.checked_writes = sum([a.checked_writes, b.checked_writes]);
    both.stale_writes = sum([a.stale_writes, b.stale_writes]);
    both.two_leaders_ms = a.two_leaders_ms.max(b.two_leaders_ms);
    both.busy_host |= b.busy_host;
    both.host_delay_ms = both.host_delay_ms.max(b.host_delay_ms);
    both
}
