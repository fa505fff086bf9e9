//! Finds nodes whose status could not be read, so that a second leader could have gone unnoticed.

use std::collections::BTreeMap;

use history::{EventRef, History};

use crate::words;
use analysis::damaged_nodes::DamagedNodes;
use analysis::faults::{Fault, active_periods};
use analysis::host::{self, AFTERMATH};
use analysis::leaders::{MALFORMED_STATUS, views};
use analysis::membership::Membership;
use analysis::spans::{Spans, covered_ns, join};

/// A node that fails status polls for this long without a cause prevents a pass. Nanoseconds.
const SILENCE_MAX: u64 = 2_000_000_000;
/// How long after a fault an affected node may take to respond again, in nanoseconds.
const RECOVERY: u64 = 30_000_000_000;

/// Consecutive status requests to one node that failed in the same way.
struct Silence<'h> {
    from: u64,
    last: EventRef<'h>,
    /// Whether the node responded with a malformed status, which neither a fault nor the host
    /// explains.
    is_malformed: bool,
}

#[derive(Default)]
struct Polls<'h> {
    from: Option<u64>,
    to: u64,
    last_readable: Option<usize>,
    silences: Vec<Silence<'h>>,
}

/// Describes the first node that was unreadable for too long, if there is one.
pub(super) fn describe_unreadable_node(history: &History) -> Option<String> {
    let nodes = polls_by_node(history);
    let mut faults = active_periods(history);
    faults.retain(Fault::affects_servers);
    let kept_majority = crate::recovery::kept_majority(history);
    let stalls = host::disturbed_periods(history);
    let is_never_readable = nodes.values().all(|polls| polls.last_readable.is_none());
    let (membership, damaged) = (Membership::of(history), DamagedNodes::of(history));
    nodes.iter().find_map(|(node, polls)| {
        let mut expected = membership.absences(node);
        expected.extend(damaged.damaged_since(node).map(|since| (since, u64::MAX)));
        expected.extend(&stalls);
        let lengths = polls.silences.iter().map(|silence| {
            let excuses = if silence.is_malformed || is_never_readable {
                Spans::new()
            } else {
                // Some systems report no status during an election, so any fault explains a temporary silence.
                let recovered = polls.last_readable > Some(silence.last.index());
                let by_faults = faults.iter().filter(|fault| recovered || !kept_majority(fault) || fault.involves(node));
                let by_faults = by_faults.filter_map(|fault| excused_silence_period(fault, silence.from));
                join(by_faults.chain(expected.iter().copied()).collect())
            };
            let (from, to) = (silence.from, silence.last.time());
            (to - from - covered_ns(&excuses, from, to), silence)
        });
        let lengths: Vec<(u64, &Silence<'_>)> = lengths.collect();
        let total = lengths.iter().map(|&(length, _)| length).fold(0, u64::saturating_add);
        let &(longest, silence) = lengths.iter().max_by_key(|(length, _)| length)?;
        let is_mostly_silent = total > (polls.to - polls.from?) / 2;
        (is_never_readable || longest >= SILENCE_MAX || is_mostly_silent).then(|| {
            format!(
                "the status of {node} could not be read for {} (from {}: {}), so a second leader \
                 could have gone unnoticed; check the node's log and the client's `status` function",
                words::span(total),
                words::at(silence.from),
                silence.last.error().unwrap_or_default()
            )
        })
    })
}

/// The period in which this fault explains a silence that starts at `from`.
fn excused_silence_period(fault: &Fault<'_>, from: u64) -> Option<(u64, u64)> {
    let applies = from <= fault.end_time().saturating_add(AFTERMATH);
    applies.then(|| {
        (
            fault.begin_time(),
            fault.end_time().saturating_add(RECOVERY),
        )
    })
}

fn polls_by_node(history: &History) -> BTreeMap<&str, Polls<'_>> {
    let mut nodes: BTreeMap<&str, Polls<'_>> = BTreeMap::new();
    for view in views(history) {
        let polls = nodes.entry(view.node()).or_default();
        polls.from.get_or_insert(view.asked);
        polls.to = view.event.time();
        let Some(error) = view.event.error() else {
            polls.last_readable = Some(view.event.index());
            continue;
        };
        let is_malformed = error.starts_with(MALFORMED_STATUS);
        let ongoing = polls.silences.last_mut().filter(|silence| {
            silence.is_malformed == is_malformed && polls.last_readable < Some(silence.last.index())
        });
        match ongoing {
            Some(silence) => silence.last = view.event,
            None => polls.silences.push(Silence {
                from: view.asked,
                last: view.event,
                is_malformed,
            }),
        }
    }
    nodes
}
