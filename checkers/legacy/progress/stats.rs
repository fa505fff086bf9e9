//! Request statistics per progress unit, and detection of failures, silence and high error rates.

use std::collections::VecDeque;

use ::params::SECOND;
use history::{EventRef, Op, Outcome};

use super::units::{Scope, Unit};
use analysis::error_codes::{CLIENT_BLOCKED, error_code};
use liveness::FinalState;
use liveness::streaks::Streak;
use liveness::suspicion::Symptom;

/// The minimum number of failures for a stall; fewer may be due to stale connections.
const FAILURES_MIN: usize = 3;
/// A unit without requests for this long is considered unused.
const IN_USE: u64 = 5 * SECOND;
/// The minimum time without a success for a stall, and the window for failure rates.
const RECENT: u64 = 3 * SECOND;
/// The minimum time without a success for a stall, in mean intervals between successes.
const INTERVALS: u64 = 10;

/// The requests of one unit. Times are in nanoseconds.
#[derive(Default)]
pub(super) struct RequestStats<'h> {
    /// The latest response that was a success or a failed precondition.
    response: Option<EventRef<'h>>,
    /// The times of the first and the latest success, and the number of successes.
    successes: Option<(u64, u64, u64)>,
    /// The failures since `response` that ended after the faults were healed.
    failures: Vec<Op<'h>>,
    /// The redirects since `response` and since the faults were healed.
    redirects: Vec<Op<'h>>,
    /// The latest success.
    success: Option<EventRef<'h>>,
    /// The requests that found their lock held, since `success` and since the faults were healed.
    lockouts: Vec<Op<'h>>,
    /// When the last failure ended.
    failed_ns: u64,
    /// Whether the system refused one of the failed requests while it served others.
    is_refused_selectively: bool,
    /// The numbers of failed requests and of all requests before the faults.
    baseline: (u64, u64),
    /// The end of each recent request after the faults, and whether it failed.
    recent: VecDeque<(u64, bool)>,
}

impl<'h> RequestStats<'h> {
    pub(super) fn record_response(&mut self, reply: EventRef<'h>, is_success: bool) {
        self.response = Some(reply);
        self.failures.clear();
        self.is_refused_selectively = false;
        self.redirects.clear();
        if is_success {
            self.success = Some(reply);
            self.lockouts.clear();
            let (first, _, count) = self.successes.unwrap_or((reply.time(), 0, 0));
            self.successes = Some((first, reply.time(), count + 1));
        }
    }

    pub(super) fn record_failure(&mut self, op: Op<'h>, end: u64, is_refused_selectively: bool) {
        self.failures.push(op);
        self.failed_ns = end;
        self.is_refused_selectively |= is_refused_selectively;
    }

    pub(super) fn record_redirect(&mut self, op: Op<'h>) {
        self.redirects.push(op);
    }

    pub(super) fn record_lockout(&mut self, op: Op<'h>) {
        self.lockouts.push(op);
    }

    /// The latest requests, if every server redirects them or they all find their lock held.
    pub(super) fn declined_streak(
        &self,
        unit: &Unit<'_>,
        state: &FinalState<'_>,
        now: u64,
    ) -> Option<Streak<'h>> {
        let success = self.success?;
        // A server that no client asked may be the leader.
        let has_declined = |server: &String| {
            let mut asked = self.redirects.iter().map(|op| op.invoke.node());
            state.down.contains(&server.as_str())
                || asked.any(|node| node.is_none_or(|it| it == server))
        };
        let (requests, how) = if success.history().header.nodes.iter().all(has_declined) {
            (&self.redirects, "was redirected by every server")
        } else {
            self.overdue_since(unit, state.healed_ns, now)?;
            (&self.lockouts, "found its lock held")
        };
        Some(Streak {
            symptom: Symptom::Failing,
            subject: unit.subject(),
            what: format!("{unit} {how}"),
            cause: (success, "the last time that it succeeds"),
            requests: requests.clone(),
        })
    }

    pub(super) fn record_outcome_before_faults(&mut self, has_failed: bool) {
        self.baseline.0 += u64::from(has_failed);
        self.baseline.1 += 1;
    }

    pub(super) fn record_outcome_after_faults(&mut self, end: u64, has_failed: bool) {
        self.recent.push_back((end, has_failed));
        while self.recent.front().is_some_and(|old| old.0 + RECENT < end) {
            self.recent.pop_front();
        }
    }

    pub(super) fn last_response(&self) -> Option<EventRef<'h>> {
        self.response
    }

    pub(super) fn failures(&self) -> &[Op<'h>] {
        &self.failures
    }

    pub(super) fn last_failure(&self) -> Option<Op<'h>> {
        let mut failures = self.failures.iter().copied();
        failures.rfind(|op| op.error().is_some())
    }

    /// Whether most failures were explicit rejections, while other requests succeeded.
    pub(super) fn has_mostly_rejections(&self) -> bool {
        self.is_refused_selectively && self.has_mostly_refusals()
    }

    /// Whether most failures were explicit, which a slow host does not explain.
    pub(super) fn has_mostly_refusals(&self) -> bool {
        let refusals = self.failures.iter().filter(|op| is_refusal(op));
        refusals.count() * 2 > self.failures.len()
    }

    pub(super) fn has_blocked_client(&self) -> bool {
        (self.failures.iter()).any(|op| error_code(op) == Some(CLIENT_BLOCKED))
    }

    pub(super) fn has_sustained_failures(&self) -> bool {
        self.failures.len() >= FAILURES_MIN
    }

    /// The time since which every request has failed, if one succeeded before.
    pub(super) fn failing_since(&self, unit: &Unit<'_>, healed: u64, now: u64) -> Option<u64> {
        let answered = self.response?.time();
        let first = self.failures.iter().map(|op| op.start()).min()?;
        let since = first.max(answered).max(healed);
        let is_in_use = now - self.failed_ns <= IN_USE;
        let is_stalled = match unit.scope {
            Scope::Anywhere if self.is_refused_selectively && !unit.is_steady => true,
            Scope::Server(_) | Scope::Group(_) if unit.is_steady && answered < healed => true,
            _ => self.has_sustained_failures() && is_in_use && now.saturating_sub(since) >= SECOND,
        };
        is_stalled.then_some(since.min(now))
    }

    /// When this function, key or server last succeeded, if it is called regularly and overdue.
    pub(super) fn overdue_since(&self, unit: &Unit<'_>, healed: u64, now: u64) -> Option<u64> {
        let (first, last, count) = self.successes.filter(|_| unit.is_steady)?;
        let interval = (last - first).checked_div(count - 1);
        let is_overdue = |least: u64| {
            let usual = interval.filter(|_| count >= least);
            usual.is_some_and(|usual| now - last > RECENT.max(usual.saturating_mul(INTERVALS)))
        };
        let is_stalled = match unit.scope {
            Scope::Anywhere => is_overdue(5) || self.response?.time() < healed,
            // A short burst of requests does not establish the usual interval of one key among
            // many.
            Scope::Key(_) | Scope::Group(_) => is_overdue(INTERVALS),
            // Work may move to another server.
            Scope::Server(_) => false,
        };
        is_stalled.then_some(last)
    }

    /// When a holder last wrote to the protected resource, if none has since `due`. A lock that is
    /// never handed over causes no failed request, so only a later write shows that it is not stuck.
    pub(super) fn without_holder_since(&self, unit: &Unit<'_>, due: u64) -> Option<u64> {
        let (_, last, _) = self.successes?;
        let needs_holder = unit.is_steady && !unit.targets_system && unit.scope == Scope::Anywhere;
        (needs_holder && last < due).then_some(last)
    }

    /// The numbers of failed and of all recent requests, if the failure rate is far higher than
    /// before the faults. This is how an unavailable shard appears if replies do not name it.
    pub(super) fn elevated_failure_rate(&self, now: u64) -> Option<(u64, u64)> {
        let recent = self.recent.iter().filter(|one| one.0 + RECENT >= now);
        let (failed, tried) = recent.fold((0, 0), |(failed, tried), one| {
            (failed + u64::from(one.1), tried + 1)
        });
        let (failed_before, tried_before) = self.baseline;
        let is_ongoing = self
            .recent
            .iter()
            .any(|one| one.1 && one.0 + RECENT / 2 >= now);
        let is_worse = is_ongoing
            && failed >= FAILURES_MIN as u64
            && failed * 25 >= tried
            && failed * tried_before > 4 * failed_before * tried;
        is_worse.then_some((failed, tried))
    }
}

/// Whether a server declined the request, rather than being slow or out of reach.
fn is_refusal(op: &Op<'_>) -> bool {
    op.outcome() == Outcome::Fail
        && !matches!(
            error_code(op),
            Some("timeout" | "unreachable" | "connection-lost" | CLIENT_BLOCKED)
        )
}
