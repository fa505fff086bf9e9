//! Finds the times in a conversation in which a client waited, although nobody used the lock and no
//! fault was active.

mod handover;
mod obligations;

use std::collections::BTreeMap;

use analysis::faults::active_periods;
use analysis::host::downgrade_for_host_problem;
use analysis::host::runnable::RunnableTime;
use analysis::host_problems::workload_end_time;
use analysis::spans::{complement, join, within};
use history::{EventRef, History, Op, Process, ValueRef, is_grant};

use crate::words::{self, Story};
use crate::{Actors, CheckResult, Reason, Subject, Violation, ViolationKind};

/// The observer event that says that the script ended the run, and not the time limit.
pub const SCRIPT_ENDED: &str = "script-ended";
/// The header parameter with the bound, which only a conversation has.
const FREE_WITHIN: &str = "free_within_ms";
/// The node of the client under test.
const SUBJECT: &str = "c1";

const ORPHANED_LOCK: ViolationKind = ViolationKind::new("orphaned-lock", "Orphaned lock");
const SLEEPING_WAITER: ViolationKind = ViolationKind::new("sleeping-waiter", "Sleeping waiter");
const STUCK_CLIENT: ViolationKind = ViolationKind::new("stuck-client", "Stuck client");

pub(super) fn is_warm_up(op: Op<'_>) -> bool {
    let header = &op.invoke.history().header;
    header.params.contains_key(FREE_WITHIN)
        && op.invoke.key().and_then(ValueRef::as_str) != header.param_str("holder_key")
}

/// A client as the report's timeline names it. Its process number changes after each unknown outcome.
pub(super) fn thread_name(event: EventRef<'_>) -> String {
    let (history, process) = (event.history(), event.process());
    match (
        crate::node_of_process(history, process),
        process,
        history.header.param_u64("threads"),
    ) {
        (Some((node, false)), Process::Number(number), Some(threads @ 1..)) => {
            format!("{node} thread {}", number % threads)
        }
        _ => words::who(event),
    }
}

fn is_granted(op: &Op<'_>) -> bool {
    op.f() == "acquire" && op.output().is_some_and(is_grant)
}

fn end_of(op: &Op<'_>) -> u64 {
    op.completion.map_or(u64::MAX, |it| it.time())
}

fn is_of_subject(op: &Op<'_>) -> bool {
    crate::node_of_process(op.invoke.history(), op.invoke.process())
        .is_none_or(|it| it.0 == SUBJECT)
}

/// `lease-stuck` for a conversation; `None` for any other history.
pub(crate) fn check_standstills(history: &History) -> Option<CheckResult> {
    let bound = history.header.param_ms(FREE_WITHIN)?;
    let ops = Vec::from_iter(history.ops().filter(|&op| !is_warm_up(op)));
    let mut busy = Vec::from_iter(
        active_periods(history)
            .iter()
            .map(|it| (it.begin_time(), it.end_time().max(it.begin_time()))),
    );
    for op in ops
        .iter()
        .filter(|op| op.f() != "acquire" || is_granted(op))
    {
        busy.push((end_of(op), end_of(op)));
    }
    let (idle, host, actors) = (
        complement(&join(busy)),
        RunnableTime::of(history),
        Actors::of(history),
    );
    let mut found = Vec::new();
    for (from, to) in within(
        &idle,
        0,
        workload_end_time(history).unwrap_or(history.end()),
    )
    .filter(|it| it.1 - it.0 > bound)
    {
        let mut by_thread: BTreeMap<u32, Vec<Op<'_>>> = BTreeMap::new();
        for op in ops.iter().filter(|op| op.start() < to && from < end_of(op)) {
            by_thread
                .entry(actors.of_process(op.process_id()))
                .or_default()
                .push(*op);
        }
        let wait = |calls: &[Op<'_>]| {
            (
                from.max(calls[0].start()),
                to.min(end_of(&calls[calls.len() - 1])),
            )
        };
        let (starved, others): (Vec<_>, Vec<_>) = by_thread
            .into_values()
            .partition(|it| wait(it).1.saturating_sub(wait(it).0) > bound);
        let Some(calls) = starved
            .iter()
            .min_by_key(|calls| (calls[0].f() == "acquire", wait(calls).0))
        else {
            continue;
        };
        let served = others
            .iter()
            .flatten()
            .find(|op| is_granted(op) && end_of(op) == to);
        let (from, to) = wait(calls);
        let violation = CheckResult::invalid(explain(history, &ops, calls, served, (from, to)));
        // Part of the bound is the expiry of a lease, which needs no CPU.
        found.push(if host.between(from, to) > bound / 3 * 2 {
            violation
        } else {
            downgrade_for_host_problem(violation, &host.description)
        });
    }
    let unfinished = |why: String| CheckResult::unknown(Reason::Coverage(why));
    let has_subject = ops.iter().any(is_of_subject);
    let result = match found
        .into_iter()
        .min_by_key(|it| it.counterexample.is_none())
    {
        Some(found) => found,
        None if !has_subject => unfinished(format!(
            "three threads could not each take and release a lock of its own{}: the client must use the key of each operation",
            history
                .ops()
                .find_map(|op| op.error())
                .map(|error| format!(" ({error})"))
                .unwrap_or_default()
        )),
        None if history.harness_events().all(|it| it.f() != SCRIPT_ENDED) => {
            unfinished("the script did not end: raise or remove `time-limit`".to_owned())
        }
        None => obligations::first_unmet(history, &ops).unwrap_or_else(CheckResult::valid),
    };
    Some(result.count(
        "grants",
        ops.iter().filter(|op| is_granted(op)).count() as u64,
    ))
}

/// `calls` are those of the client that waited, and `served` is a newcomer's grant.
fn explain(
    history: &History,
    ops: &[Op<'_>],
    calls: &[Op<'_>],
    served: Option<&Op<'_>>,
    (from, to): (u64, u64),
) -> Violation {
    let (call, waited, mut story) = (calls[0], words::span(to - from), Story::default());
    let who = thread_name(call.invoke);
    let (kind, what) = match served {
        _ if call.f() != "acquire" => (
            STUCK_CLIENT,
            format!(
                "the {} of {who} hung for {waited} without any fault",
                call.f()
            ),
        ),
        Some(_) if calls.len() == 1 => (
            SLEEPING_WAITER,
            format!("{who} waited for {waited} beside a free lock, which a newcomer got"),
        ),
        Some(_) => (
            STUCK_CLIENT,
            format!("{who} failed for {waited} to get a free lock, which a newcomer got"),
        ),
        None => (
            ORPHANED_LOCK,
            format!("nobody could get the lock for {waited}, although no client claimed it"),
        ),
    };
    story.add(call.invoke, format!("{who} invokes {}", call.f()));
    let (mut shown, actors) = (Vec::new(), Actors::of(history));
    for op in ops
        .iter()
        .rev()
        .filter(|op| end_of(op) <= to && op.f() != "renew")
    {
        let thread = actors.of_process(op.process_id());
        if let Some(end) = op.completion.filter(|_| !shown.contains(&thread)) {
            shown.push(thread);
            let outcome = if op.is_ok() {
                "succeeds"
            } else {
                "does not succeed"
            };
            story.add(
                end,
                format!("the last {} of {} {outcome}", op.f(), thread_name(end)),
            );
        }
    }
    for fault in history.harness_events().filter(|it| it.is_nemesis()) {
        story.add(fault, words::fault(fault));
    }
    let summary = format!("{kind}: {what}");
    story.violation(kind, Subject::key(history, call.key_id()), summary)
}
