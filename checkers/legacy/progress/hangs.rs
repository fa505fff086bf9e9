//! Finds the time in which all writes of a workload hung or failed, although no fault was active.
//!
//! A deadlock that timeouts resolve again and again leaves no unit stalled at the end of a run, so
//! its episodes are added up.

use history::{EventRef, History, Op, Operations};
use verdict::Subject;

use crate::minor_faults::without_minor_faults;
use analysis::error_codes::{
    NOTHING_TO_DO, REDIRECT, error_code, has_definite_result, is_client_side_error,
};
use analysis::spans::{Spans, complement, covered_ns, join, within};
use liveness::suspicion::{Experiment, Suspicion, Symptom, story_of};
use verdict::words;

/// A request that is unanswered for this long hangs. All times are in nanoseconds.
const HANG: u64 = 2_000_000_000;
/// A client that sends its next request this soon after a failure has not been idle.
const RETRY: u64 = 500_000_000;

/// A period between two served writes.
struct Gap<'h> {
    /// The served write before it.
    after: EventRef<'h>,
    /// Its longest unsuccessful request.
    request: Op<'h>,
    /// Whether that request hung.
    has_hung: bool,
    /// When clients were waiting.
    demand: Spans,
}

/// The hangs up to `now`, which may add up to `within_ns`.
pub(super) fn find_hangs(
    history: &History,
    operations: &Operations,
    experiment: &Experiment<'_>,
    (now, within_ns): (u64, u64),
) -> Option<Suspicion> {
    let (mut faults, minor) = without_minor_faults(history);
    faults.retain(|fault| fault.was_attempted() && !fault.is_non_disruptive());
    // Each fault may cause hangs while the system recovers, and those must not add up.
    let healed = faults
        .iter()
        .map(|fault| fault.end_time())
        .max()
        .unwrap_or(0);
    let faulty = faults.iter().map(|fault| match fault.damage_time() {
        Some(_) => (fault.begin_time(), u64::MAX),
        None => (
            fault.begin_time(),
            fault.end_time().saturating_add(within_ns).min(healed),
        ),
    });
    let calm = complement(&join(faulty.chain([(now, u64::MAX)]).collect()));
    let declared = Vec::from_iter(history.functions().map(|f| operations.functions.get(f)));
    let writes = Vec::from_iter(history.ops().filter(|op| {
        let function = declared[op.invoke.f_id() as usize];
        op.start() < now && function.is_some_and(|one| one.steady && one.writes(op.input()))
    }));
    let accepted = history.header.param_ms("availability_bound_ms");
    let lasted = |gap: &Gap<'_>| covered_ns(&gap.demand, 0, now);
    let unexcused = complement(&minor);
    let runnable = |gap: &Gap<'_>| -> u64 {
        let spans = gap
            .demand
            .iter()
            .flat_map(|&(from, to)| within(&unexcused, from, to));
        (spans.map(|(from, to)| experiment.runnable.unstarved_between(from, to))).sum()
    };
    let suspect = |gaps: &[&Gap<'_>], bound_ns| {
        let (first, last) = (gaps.first()?, gaps.last()?);
        let total = words::span(gaps.iter().map(|gap| lasted(gap)).sum());
        let description = match gaps.len() {
            1 => format!("with no fault active, no write was served for {total}"),
            count => format!("with no fault active, all writes hung {count} times, for {total}"),
        };
        let story = story_of([first, last].into_iter().flat_map(|gap| {
            let Op { invoke, completion } = gap.request;
            [
                (gap.after, "the last write before a hang"),
                (invoke, "a write is invoked"),
                (completion.unwrap_or(invoke), "it ends without success"),
            ]
        }));
        let suspicion = Suspicion::new(Symptom::Hanging, Subject::System, description);
        Some(suspicion.decide(gaps.iter().map(|gap| runnable(gap)).sum(), bound_ns, story))
    };
    let mut gaps = calm_gaps(&writes, &calm, now);
    gaps.retain(|gap| lasted(gap) > accepted.unwrap_or(0).max(HANG));
    let hangs = Vec::from_iter(gaps.iter().filter(|gap| gap.has_hung));
    // A fault may have left something behind that only a timeout removes.
    let bound_after = |gap: &Gap<'_>| {
        if faults.iter().any(|one| one.begin_time() < gap.after.time()) {
            within_ns.max(experiment.bounds.stuck_ns)
        } else {
            within_ns
        }
    };
    let time_in = |spans: &Spans| -> u64 {
        spans
            .iter()
            .map(|&(from, to)| experiment.runnable.between(from, to))
            .sum()
    };
    if let [_, .., last] = hangs[..]
        && hangs.iter().map(|gap| time_in(&gap.demand)).sum::<u64>() > time_in(&calm) / 3
    {
        return suspect(&hangs, bound_after(last));
    }
    // A gap that outlasts the time limit is a stalled unit.
    let limit_ns = experiment.begin.time();
    gaps.retain(|gap| gap.demand.last().is_some_and(|span| span.1 < limit_ns));
    gaps.iter().find_map(|gap| {
        let bound_ns = bound_after(gap);
        let mut found = suspect(&[gap], bound_ns).filter(|_| lasted(gap) >= bound_ns)?;
        found.is_open = false;
        // A pause of the host explains a gap; a busy host leaves it undecided.
        (runnable(gap) > HANG).then_some(found)
    })
}

/// The long gaps that begin in a calm period, each up to that period's end.
fn calm_gaps<'h>(writes: &[Op<'h>], calm: &Spans, now: u64) -> Vec<Gap<'h>> {
    let end = |op: &Op<'_>| op.completion.map_or(now, |reply| reply.time().min(now));
    let (mut served, mut unserved) = (Vec::new(), Vec::new());
    for op in writes {
        let Some(reply) = op.completion.filter(|reply| reply.time() <= now) else {
            unserved.push(*op);
            continue;
        };
        let code = error_code(op).unwrap_or_default();
        let is_prompt = end(op).saturating_sub(op.start()) < HANG;
        if op.is_ok() || is_prompt && has_definite_result(op) || NOTHING_TO_DO.contains(&code) {
            served.push(reply);
        } else if code != REDIRECT && !is_client_side_error(op) {
            unserved.push(*op);
        }
    }
    served.sort_by_key(|reply| reply.index());
    let ends = served.iter().skip(1).map(|reply| reply.time()).chain([now]);
    let long =
        (served.iter().zip(ends)).filter(|(after, to)| to.saturating_sub(after.time()) > HANG);
    let timeout =
        (writes.first()).and_then(|op| op.invoke.history().header.param_ms("op_timeout_ms"));
    // A request without a reply stays open, but its client has moved on.
    let end = |op: &Op<'_>| end(op).min(op.start().saturating_add(timeout.unwrap_or(u64::MAX)));
    let waits = unserved
        .iter()
        .map(|op| (op.start(), end(op).saturating_add(RETRY)));
    let waits = join(waits.collect());
    let gap = |(&after, to): (&EventRef<'h>, u64)| {
        let (from, to) = within(calm, after.time(), to).find(|span| span.0 == after.time())?;
        let overlap = |op: &Op<'_>| end(op).min(to).saturating_sub(op.start().max(from));
        let request = *unserved.iter().max_by_key(|op| overlap(op))?;
        Some(Gap {
            after,
            request,
            has_hung: overlap(&request) >= HANG,
            demand: within(&waits, from, to).collect(),
        })
    };
    long.filter_map(gap).collect()
}
