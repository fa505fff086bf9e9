//! The bound on an outage for which the lack of a majority is no excuse.

use history::{EventRef, History, Rule};

use super::gaps::{Gap, IDLE_MAX};
use super::writes::Writes;
use analysis::error_codes::has_definite_result;
use analysis::host::Host;
use verdict::words;
use verdict::{Subject, Violation, ViolationKind};

const OUTAGE: ViolationKind = ViolationKind::new("outage", "Outage");

pub(super) const OUTAGE_BOUND: &str = "outage_bound_ms";

/// The longest time from a write's invocation until any write completed, if it exceeds the bound.
pub(super) fn violation(history: &History, writes: &Writes<'_>, host: &Host) -> Option<Violation> {
    let bound = history.header.param_ms(OUTAGE_BOUND)?;
    let served = || writes.served.iter().map(|event| event.time());
    let starts = std::iter::once(0).chain(served());
    let gaps = starts.zip(served().chain([writes.last]));
    let gaps = gaps.filter(|&(after, to)| to.saturating_sub(after) > bound);
    let gaps = gaps.flat_map(|(after, to)| {
        let next = writes
            .attempts
            .partition_point(|event| event.time() < after);
        match (
            &writes.attempts[next..],
            history.header.follows(Rule::IDLE_CLIENTS),
        ) {
            ([first, ..], false) => vec![(first.time().min(to), to)],
            (invoked, _) => unserved_periods(invoked, to, bound),
        }
    });
    let gaps = gaps.map(|(from, to)| (host.running_time(from, to), from, to));
    let (length, from, to) = gaps.max().filter(|gap| gap.0 > bound)?;
    let gap = Gap { from, to, length };
    let (mut story, range) = super::start_gap_counterexample(history, &writes.served, gap);
    let first = writes.attempts.iter().find(|event| event.time() >= from)?;
    let what = match writes
        .invoked
        .binary_search_by_key(&first.index(), |it| it.index())
    {
        Ok(_) => "the first write of the outage is invoked",
        Err(_) => "a writer invokes a read that times out",
    };
    story.add(*first, what);
    story.add_faults(history, range);
    Some(story.violation(
        OUTAGE,
        Subject::System,
        format!(
            "{OUTAGE}: no write completed for {} (bound {})",
            words::span(length),
            words::span(bound)
        ),
    ))
}

/// The periods up to `to` in which these writes waited or failed. The time between two failures counts
/// unless it exceeds the bound by itself; the system may have recovered at any time after the last.
fn unserved_periods(invoked: &[EventRef<'_>], to: u64, bound: u64) -> Vec<(u64, u64)> {
    let mut periods: Vec<(u64, u64)> = Vec::new();
    for op in invoked
        .iter()
        .map(|event| event.op())
        .take_while(|op| op.start() <= to)
    {
        let end = op.completion.map_or(to, |reply| reply.time().min(to));
        let idle_max = if has_definite_result(&op) {
            IDLE_MAX
        } else {
            IDLE_MAX.max(bound)
        };
        match periods
            .last_mut()
            .filter(|last| op.start().saturating_sub(last.1) <= idle_max)
        {
            Some(last) => last.1 = end.max(last.1),
            None => periods.push((op.start(), end)),
        }
    }
    if let Some(last) = periods.last_mut().filter(|last| to - last.1 <= IDLE_MAX) {
        last.1 = to;
    }
    periods
}
