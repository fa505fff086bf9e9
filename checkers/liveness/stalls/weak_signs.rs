//! Signs of a stall in a unit that is still served. They prevent a pass, but prove nothing.

use analysis::error_codes::has_own_code;
use analysis::holds::is_refused_as_held;
use verdict::words;

use crate::demand::STREAK_MIN;
use crate::detector::Detector;
use crate::params::SECOND;
use crate::requests::{Reply, Request};
use crate::streaks::Streak;
use crate::suspicion::{Suspicion, Symptom};
use crate::units::{Scope, Unit};
use crate::window::Window;

/// The shortest time without a success that is suspicious, and the window for failure rates.
const RECENT: u64 = 3 * SECOND;
/// The same in mean intervals between successes. By chance, one pause in 20,000 is that long.
const INTERVALS: u64 = 10;
/// One failure in this many requests is suspicious, if that is `WORSE` times as many as before the faults.
const FAILURE_SHARE: usize = 25;
const WORSE: usize = 4;

/// The sign that a unit shows, and its latest requests if they all found their lock held.
pub(super) fn find<'h>(
    detector: &Detector<'h>,
    unit: &Unit<'_, 'h>,
) -> Option<(Suspicion, Option<Streak<'h>>)> {
    let suspect = |text| Suspicion::new(Symptom::Degraded, unit.subject(), text);
    let Some(last) = overdue_since(detector, unit) else {
        let (failed, tried) = elevated_failure_rate(detector, unit)?;
        let mut suspicion = suspect(format!(
            "{failed} of the last {tried} requests for {unit} failed, far more than before the faults"
        ));
        suspicion.is_refused = true;
        return Some((suspicion, None));
    };
    let later = unit
        .requests_in(last.end.max(detector.state.healed_ns), u64::MAX)
        .into_iter();
    let lockouts = Streak {
        symptom: Symptom::Failing,
        subject: unit.subject(),
        what: format!("{unit} found its lock held"),
        cause: (last.op.completion?, "the last time that it succeeds"),
        requests: later
            .map(|it| it.op)
            .filter(|op| op.error().is_some() && is_refused_as_held(op))
            .collect(),
    };
    let hint = if unit
        .last_served(u64::MAX)
        .is_some_and(|it| has_own_code(&it.op))
    {
        ", which `steady = false` allows"
    } else {
        ""
    };
    Some((
        suspect(format!(
            "{unit} has not succeeded since {}{hint}",
            words::at(last.end)
        )),
        Some(lockouts),
    ))
}

/// The last success of a unit that should succeed regularly, if the next one is overdue. Work may move
/// to another server or client.
fn overdue_since<'a, 'h>(detector: &Detector<'h>, unit: &Unit<'a, 'h>) -> Option<&'a Request<'h>> {
    if !unit.is_steady || matches!(unit.scope, Scope::Server(_) | Scope::Client(..)) {
        return None;
    }
    // The reads of a departing member do not show that the workload calls a function regularly.
    let is_success = |it: &&Request<'_>| {
        it.op.output().is_some_and(history::is_grant) && !it.op.is_member_read()
    };
    let successes = Vec::from_iter(unit.requests.iter().copied().filter(is_success));
    let (last, count) = (
        *successes.iter().max_by_key(|it| it.end)?,
        successes.len() as u64,
    );
    let is_late = |count_min| {
        count >= count_min
            && detector.now - last.end
                > RECENT
                    .max(((last.end - successes[0].end) / (count - 1)).saturating_mul(INTERVALS))
    };
    // A lock that is never handed over causes no failure, so only a later write shows that it is not stuck.
    let lacks_holder =
        || Window::first(detector.cluster.history).is_some_and(|limit| last.end < limit.until_ns);
    let is_overdue = match unit.scope {
        Scope::Anywhere => {
            is_late(INTERVALS / 2)
                || unit.last_served(u64::MAX)?.end < detector.state.healed_ns
                || !unit.targets_system && lacks_holder()
        }
        // A short burst does not establish the usual interval of one key among many.
        _ => is_late(INTERVALS),
    };
    is_overdue.then_some(last)
}

/// The numbers of failed and of all recent requests, if far more fail than before the faults. This is
/// how an unavailable shard appears if replies do not name it.
fn elevated_failure_rate(detector: &Detector<'_>, unit: &Unit<'_, '_>) -> Option<(usize, usize)> {
    let (state, now) = (&detector.state, detector.now);
    if unit.scope != Scope::Anywhere {
        return None;
    }
    let is_recent =
        |it: &Request<'_>, ns: u64| it.start > state.healed_ns && now.saturating_sub(it.end) <= ns;
    let mut absent = state.down.clone();
    for request in &unit.requests {
        if request.is_served() && is_recent(request, RECENT) {
            absent.retain(|&node| request.op.node() != Some(node));
        }
    }
    // A server that is gone for good explains its own failures, and the timeouts of clients that look for it.
    let is_explained = |it: &Request<'_>| {
        let is_at_absent = it.op.node().is_some_and(|node| absent.contains(&node));
        let may_have_waited = !it.is_served() && it.reply != Reply::Refused;
        is_at_absent || may_have_waited && !absent.is_empty()
    };
    let count = |is_wanted: &dyn Fn(&Request<'_>) -> bool| {
        let wanted = unit
            .requests
            .iter()
            .filter(|it| it.reply != Reply::Redirected && is_wanted(it));
        wanted.fold((0, 0), |(failed, tried), it| {
            (failed + usize::from(!it.is_served()), tried + 1)
        })
    };
    let recent = |ns: u64| count(&|it| is_recent(it, ns) && !is_explained(it));
    let (failed, tried) = recent(RECENT);
    if failed < STREAK_MIN || failed * FAILURE_SHARE < tried || recent(RECENT / 2).0 == 0 {
        return None;
    }
    let (failed_before, tried_before) = count(&|it| it.end < state.first_fault_ns);
    // A fault at the very start leaves nothing that shows these failures to be normal.
    let has_no_baseline = tried_before == 0 && unit.is_steady;
    let is_worse = failed * tried_before > WORSE * failed_before * tried;
    (has_no_baseline || is_worse).then_some((failed, tried))
}
