//! What must have happened in a conversation before it can pass. A library whose calls fail holds no
//! lock, and so violates nothing.

use analysis::faults::{Fault, faults};
use analysis::holds::is_refused_as_held;
use history::{History, Kind, Lease, Op, Outcome};

use super::{SCRIPT_ENDED, SUBJECT, end_of, handover, is_granted, is_of_subject, thread_name};
use crate::locks::claims::counts::{BROKEN_CALLS, MISSED_GRANTS};
use crate::{CheckResult, Reason, words};

/// The header parameter that says that the first holder must be killed.
const HOLDER_DIES: &str = "holder_dies";
/// The error codes that a busy host or a change of leader can cause.
const TRANSIENT: [&str; 5] = [
    "timeout",
    "unreachable",
    "connection-lost",
    "unavailable",
    "not-leader",
];
/// The error codes by which a library reports that its lock is gone.
const LOSSES: [&str; 3] = ["not-held", "stale-token", "deadline-passed"];

/// An undecided result for the first unmet obligation. `ops` are the calls on the shared lock.
pub(super) fn first_unmet(history: &History, ops: &[Op<'_>]) -> Option<CheckResult> {
    let faults = faults(history);
    if let Some(unmet) = failed_call(history, ops, &faults)
        .or_else(|| vain_wait(history, ops, &faults))
        .or_else(|| surviving_holder(history, ops, &faults))
    {
        return Some(unmet);
    }
    (handover::hit_refusal(history, ops)).then(|| {
        let why = "the fault missed the handover: it hit the reply to a request that overtook the holder's release; run the test again";
        undecided(why.to_owned()).count(MISSED_GRANTS, 1)
    })
}

fn undecided(why: String) -> CheckResult {
    CheckResult::unknown(Reason::Coverage(why))
}

fn has_code(op: &Op<'_>, codes: &[&str]) -> bool {
    let code = op.error().and_then(|error| error.split(':').next());
    code.is_some_and(|code| codes.contains(&code))
}

/// A library may find a broken connection long after its fault. Only the earlier death of a rival
/// leaves a call untouched.
fn is_untouched(op: &Op<'_>, faults: &[Fault<'_>]) -> bool {
    faults.iter().all(|fault| {
        let is_on_rivals = !fault.affects_servers() && !fault.involves(SUBJECT);
        end_of(op) < fault.begin_time()
            || is_on_rivals && is_of_subject(op) && fault.end_time() < op.start()
    })
}

/// Whether this is a rival's first acquire after about a lease without a call. The server may have ended
/// its idle session, and the script repeats the call.
fn wakes_rival(history: &History, op: &Op<'_>) -> bool {
    if op.f() != "acquire" || is_of_subject(op) {
        return false;
    }
    let thread = thread_name(op.invoke);
    let earlier = history.ops().take_while(|it| it.start() < op.start());
    let previous = earlier.filter(|it| thread_name(it.invoke) == thread).last();
    previous
        .zip(Lease::default_ns(&history.header))
        .is_some_and(|(previous, ttl)| op.start().saturating_sub(end_of(&previous)) >= ttl / 4 * 3)
}

/// A call that ended with an error, although no fault had touched it.
fn failed_call(history: &History, ops: &[Op<'_>], faults: &[Fault<'_>]) -> Option<CheckResult> {
    let ended = history.harness_events().find(|it| it.f() == SCRIPT_ENDED)?;
    // `lease-early` judges a loss, after which a release may be refused.
    let first_loss = history
        .events()
        .find(|it| it.f() == "lost" || it.f() == "renew" && it.kind() == Kind::Fail);
    let is_error = |op: &Op<'_>| match (op.outcome(), op.f()) {
        (Outcome::Ok, _) | (Outcome::Fail, "acquire") => false,
        (Outcome::Fail, _) if has_code(op, &["not-leader"]) => false,
        (Outcome::Fail, _) if has_code(op, &LOSSES) => {
            first_loss.is_none_or(|it| end_of(op) < it.time())
        }
        _ => true,
    };
    let failed = Vec::from_iter(ops.iter().filter(|op| {
        end_of(op) < ended.time()
            && is_error(op)
            && is_untouched(op, faults)
            && !wakes_rival(history, op)
    }));
    let is_broken = |op: &Op<'_>| !has_code(op, &TRANSIENT) && !has_code(op, &LOSSES);
    let shown = failed.iter().min_by_key(|op| !is_broken(op))?;
    let why = format!(
        "the {} of {} failed without any fault ({}): fix the library or the client, which must report a taken lock as `held`",
        shown.f(),
        thread_name(shown.invoke),
        shown.error().unwrap_or("its outcome is unknown"),
    );
    let broken = failed.iter().filter(|op| is_broken(op)).count();
    Some(undecided(why).count(BROKEN_CALLS, broken as u64))
}

/// A subject that never got the lock. A script lets it wait for more than a lease only if the lock
/// becomes free in that time.
fn vain_wait(history: &History, ops: &[Op<'_>], faults: &[Fault<'_>]) -> Option<CheckResult> {
    let mut own = ops
        .iter()
        .filter(|op| op.f() == "acquire" && is_of_subject(op));
    let last = own.clone().next_back()?;
    let limit = last
        .invoke
        .value()
        .get("wait_ms")?
        .as_u64()?
        .saturating_mul(1_000_000);
    if limit <= Lease::default_ns(&history.header)?
        || own.any(is_granted)
        || !is_untouched(last, faults)
    {
        return None;
    }
    let why = format!(
        "{SUBJECT} never got the lock, without any fault: its acquire could wait for {}, but ended after {} ({}); a client that declares a waiting `acquire` must wait for `wait_ms`",
        words::span(limit),
        words::span(end_of(last).min(history.end()).saturating_sub(last.start())),
        last.error().unwrap_or("refused"),
    );
    Some(undecided(why).count(BROKEN_CALLS, u64::from(is_refused_as_held(last))))
}

/// A first holder that should have died with its lock.
fn surviving_holder(
    history: &History,
    ops: &[Op<'_>],
    faults: &[Fault<'_>],
) -> Option<CheckResult> {
    history.header.params.get(HOLDER_DIES)?;
    let grant = ops.iter().find(|op| is_granted(op))?;
    let (node, _) = crate::node_of_process(history, grant.invoke.process())?;
    let mut before_subject = ops.iter().take_while(|op| !is_of_subject(op));
    let has_survived =
        before_subject.any(|op| op.f() == "release") || !faults.iter().any(|it| it.may_kill(node));
    has_survived.then(|| {
        undecided(format!(
            "{node} did not die while it held the lock: add the fault that `schism docs workloads` gives for the script `takes-over`"
        ))
    })
}
