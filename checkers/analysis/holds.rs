//! Reconstructs holds of locks, leases and leaderships from client operations.
//!
//! A hold begins when an `acquire` (or `lead`) is granted, and ends when its holder releases it or
//! learns that it is lost. The service's internal state is unknown, but a lease is certainly valid
//! from the grant until `ttl` after the last acknowledged renewal was *invoked*, because the
//! service cannot have started its timer earlier.
//!
//! A lease may begin long before the lock is granted: a client opens a session and then waits for
//! the lock. If it waited longer than the TTL, however, the lease must have begun after the
//! request: at the grant, and so no earlier than the end of the certain holds that preceded it.
//!
//! ```text
//! acquire.invoke   acquire.ok         renew.invoke  renew.ok
//!      |---------------|------------------|-----------|------------ ... -----|
//!                      |<------------ certain ------------------------------>|
//!                                         |<------- ttl of the renewal - drift
//! ```

mod reader;

use history::{EventRef, History, Lease, Meaning, Op, Outcome, ValueRef, is_grant};
use rustc_hash::FxHashMap;
use verdict::params::{Param, Takes};

use crate::error_codes::error_code;
use crate::faults::ClientFaults;
use crate::intervals::{Interval, LatestIntervals};
use verdict::ties::CLOCK_ERROR;
use verdict::{CheckResult, Reason, words};

/// The parameter with the default TTL of leases.
pub const TTL: Param = Param {
    name: Lease::TTL_MS,
    takes: Takes::Ms,
    default: "no expiry",
    about: "lease TTL if the acquire specifies none",
};

/// The parameter that says whether leases are renewed on request or in the background.
pub const RENEWS: Param = Param {
    name: "renews",
    takes: Takes::Word(&["asked", "background"]),
    default: "asked",
    about: "whether leases are renewed on request, or in the background by the client library, in \
            which case their expiry is not checked",
};

/// Why a hold ended, as its holder saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The holder invoked a release.
    Released,
    /// The holder reported the lock as lost.
    Lost,
    /// A renewal was refused because the lock is not held.
    RenewRefused,
    /// The resource refused the holder's token.
    TokenRefused,
    /// The holder was granted the same lock again.
    Replaced,
    /// The holder was killed.
    Died,
}

#[derive(Clone, Copy)]
pub struct Renewal<'h> {
    pub op: Op<'h>,
    pub ttl: Option<u64>,
}

/// One hold of one lock by one thread.
pub struct Hold<'h> {
    /// The lock's key id; [`history::NONE`] for a single unnamed lock.
    pub key: u32,
    /// The holder's thread; see [`verdict::actors`].
    pub owner: u32,
    pub acquire: Op<'h>,
    /// The completion that granted the lock.
    pub granted: EventRef<'h>,
    pub token: Option<i128>,
    /// The term, if the grant of a leadership reports one.
    pub term: Option<i128>,
    /// The granted, or else requested, TTL in nanoseconds; `None` if the hold does not expire.
    pub ttl: Option<u64>,
    /// The earliest time at which the service may have started the lease timer.
    pub begun: u64,
    /// The index of the hold that had to end before this one could begin. Set only if the acquire
    /// waited longer than its TTL.
    pub after: Option<usize>,
    /// Acknowledged renewals, in order.
    pub renewals: Vec<Renewal<'h>>,
    /// The invocation time and TTL of an unacknowledged lease request that may have shortened the
    /// lease. If there are several, the one that expires first.
    pub shortened: Option<(u64, u64)>,
    /// When the last renewal that may have taken effect completed; `u64::MAX` if one never
    /// completed.
    pub last_attempt: u64,
    /// The response that refused a renewal as not held before anything else ended the hold. The
    /// client may have reported `lost` concurrently.
    pub refused: Option<EventRef<'h>>,
    /// The holder's release or kill, even if the hold had already ended for another reason.
    pub given_up: Option<EventRef<'h>>,
    /// The event that ended the hold for its holder, and the reason.
    pub end: Option<(EventRef<'h>, End)>,
    /// The last guarded operation that the holder invoked and that did not fail.
    pub last_act: Option<Op<'h>>,
    /// The last guarded operation that the holder certainly carried out: it succeeded, or the
    /// resource refused its token.
    pub last_certain_act: Option<Op<'h>>,
    /// The operation that was open when the hold ended and whose failure reported the loss.
    pub ended_by: Option<(Op<'h>, End)>,
    /// Whether the grant arrived after its thread had released or reacquired the lock. Such a hold
    /// has zero length.
    pub is_superseded: bool,
}

impl<'h> Hold<'h> {
    /// The earliest time at which the lease can expire, given the last acknowledged renewal; `None`
    /// if it does not expire.
    pub fn deadline(&self, drift: Drift) -> Option<u64> {
        self.deadline_after(self.renewals.last(), drift)
    }

    /// The earliest time at which the lease can expire if `renewal` was its last.
    pub fn deadline_after(&self, renewal: Option<&Renewal<'h>>, drift: Drift) -> Option<u64> {
        let lease = match renewal {
            Some(renewal) => renewal.ttl.map(|ttl| (renewal.op.start(), ttl)),
            None => self.ttl.map(|ttl| (self.begun, ttl)),
        };
        let leases = [lease, self.shortened].into_iter().flatten();
        leases
            .map(|(from, ttl)| from.saturating_add(ttl.saturating_sub(drift.max_drift_during(ttl))))
            .min()
    }

    /// The latest time at which the lease can expire: TTL plus drift after the last renewal that
    /// may have taken effect.
    pub fn latest_expiry(&self, drift: Drift) -> Option<u64> {
        // A grant may report only the remaining time, so the requested TTL counts if it is longer.
        let own = self.ttl.max(ttl_of(self.acquire.input()));
        let ttl = self.renewals.last().map_or(own, |renewal| renewal.ttl)?;
        let from = self.last_attempt.max(self.granted.time());
        Some(
            from.saturating_add(ttl)
                .saturating_add(drift.max_drift_during(ttl)),
        )
    }

    /// The TTL granted to a renewal or repeated acquire. If the response has none, a request for
    /// the original TTL is assumed to get the originally granted one.
    pub fn ttl_granted_to(&self, request: Op<'_>) -> Option<u64> {
        if let Some(granted) = request.output().and_then(ttl_of) {
            return Some(granted);
        }
        let requested = ttl_of(request.input())?;
        let granted = self
            .ttl
            .filter(|_| ttl_of(self.acquire.input()) == Some(requested));
        // After a slow acquire, clients report what is left of the lease, in whole milliseconds.
        let elapsed = self.granted.time().saturating_sub(self.acquire.start());
        let remainders = requested.saturating_sub(elapsed).saturating_sub(1_000_000)..requested;
        granted
            .filter(|ttl| !remainders.contains(ttl))
            .or(Some(requested))
    }

    /// Whether the lease was certainly valid at some time, after subtracting drift and clock error.
    fn is_checkable(&self, drift: Drift, clocks: ClockError) -> bool {
        let ttl = self.renewals.last().map_or(self.ttl, |renewal| renewal.ttl);
        let deadline = self.deadline(drift).unwrap_or(u64::MAX);
        ttl.is_none_or(|ttl| drift.max_drift_during(ttl) < ttl)
            && clocks.earliest_local_time(deadline) > self.granted.time()
    }

    /// The TTL minus drift, if the acquire waited so long that a lease started at its invocation
    /// would have expired.
    fn min_lease_after_slow_acquire(&self, drift: Drift) -> Option<u64> {
        let ttl = self.ttl?;
        let waited = self.granted.time().saturating_sub(self.acquire.start());
        let longest = ttl.saturating_add(drift.max_drift_during(ttl));
        (waited > longest).then(|| ttl.saturating_sub(drift.max_drift_during(ttl)))
    }

    /// When the hold ended for its holder; `u64::MAX` if it never did.
    pub fn end_time(&self) -> u64 {
        self.end.map_or(u64::MAX, |(event, _)| event.time())
    }

    /// The end of the period, starting at the grant, in which the holder certainly had the lock.
    pub fn certain_end(&self, drift: Drift) -> u64 {
        self.end_time()
            .min(self.deadline(drift).unwrap_or(u64::MAX))
    }

    /// Like [`Hold::certain_end`], but uses the ending event's `until_ns`, the latest time at which
    /// an observed hold may have ended.
    pub fn latest_end(&self, drift: Drift) -> u64 {
        let until = self
            .end
            .and_then(|(event, _)| event.value().get("until_ns")?.as_u64());
        until
            .unwrap_or(self.end_time())
            .min(self.deadline(drift).unwrap_or(u64::MAX))
    }
}

/// How far the timers of holder and service may drift apart during one lease.
#[derive(Debug, Clone, Copy)]
pub struct Drift(Option<u64>);

impl Drift {
    pub const PARAM: Param = Param {
        name: "drift_ms",
        takes: Takes::Ms,
        default: "5 % of the granted ttl",
        about: "maximum clock drift between holder and service over one lease",
    };

    pub fn of_header(history: &History) -> Drift {
        Drift(history.header.param_ms("drift_ms"))
    }

    /// The drift over a lease of this length.
    pub fn max_drift_during(self, ttl: u64) -> u64 {
        self.0.unwrap_or(ttl / 20)
    }
}

/// The maximum offset between the clocks of different processes. It does not apply to two events of
/// one process.
#[derive(Debug, Clone, Copy)]
pub struct ClockError(u64);

impl ClockError {
    pub fn of_header(history: &History) -> ClockError {
        ClockError(history.header.param_ms(CLOCK_ERROR.name).unwrap_or(0))
    }

    /// The earliest local time that another process's timestamp may correspond to.
    pub fn earliest_local_time(self, time: u64) -> u64 {
        if time == u64::MAX {
            return time;
        }
        time.saturating_sub(self.0)
    }

    /// Whether `one` may have happened before `other`, an event of a different process.
    pub fn may_precede(self, one: EventRef<'_>, other: EventRef<'_>) -> bool {
        one.index() < other.index()
            || self.0 > 0 && one.time() <= self.latest_local_time(other.time())
    }

    /// The latest local time that another process's timestamp may correspond to.
    pub fn latest_local_time(self, time: u64) -> u64 {
        time.saturating_add(self.0)
    }
}

/// All holds of a history in order of their grants, and the lock operations outside of holds.
pub struct Holds<'h> {
    pub holds: Vec<Hold<'h>>,
    /// The successful `act` operations, each with its thread.
    pub acts: Vec<(Op<'h>, u32)>,
    /// Releases that were acknowledged to a thread that held nothing.
    pub releases_not_owned: u64,
    /// The pauses and kills of client threads.
    pub client_faults: ClientFaults,
}

impl<'h> Holds<'h> {
    pub fn of(history: &'h History) -> Holds<'h> {
        let mut holds = reader::read_holds(history);
        holds.infer_lease_starts(Drift::of_header(history), ClockError::of_header(history));
        holds
    }

    /// Infers the lease start of each acquire that waited longer than its TTL. A thread waits for
    /// one lock at a time, so this takes at most O(n) per thread.
    fn infer_lease_starts(&mut self, drift: Drift, clocks: ClockError) {
        for group in self.by_key() {
            let waited = |&index: &usize| {
                self.holds[index]
                    .min_lease_after_slow_acquire(drift)
                    .is_some()
            };
            if !group.iter().any(waited) {
                continue;
            }
            let mut before: Vec<(Interval, LatestIntervals)> = Vec::new();
            let mut furthest = LatestIntervals::default();
            for index in group {
                let hold = &mut self.holds[index];
                if let Some(ttl) = hold.min_lease_after_slow_acquire(drift) {
                    (hold.begun, hold.after) = earliest_lease_start(hold, ttl, &before, clocks);
                }
                let certain = Interval {
                    start: hold.granted.time(),
                    end: hold.certain_end(drift),
                    owner: hold.owner,
                    tag: index,
                };
                if certain.start < certain.end {
                    furthest.record_interval(certain);
                    before.push((certain, furthest));
                }
            }
        }
    }

    /// The verdict without a violation: `valid`, or `unknown` if no lease was ever certainly valid.
    pub fn verdict_without_violation(&self, drift: Drift, clocks: ClockError) -> CheckResult {
        if self
            .holds
            .iter()
            .any(|hold| hold.is_checkable(drift, clocks))
        {
            return CheckResult::valid();
        }
        let ttl = self
            .holds
            .iter()
            .filter_map(|hold| hold.ttl)
            .max()
            .unwrap_or(0);
        CheckResult::unknown(Reason::Coverage(format!(
            "no lease was certainly valid at any time: a drift of {}, clock error and response \
             times use up the TTL of {}; lower `drift` (`drift_ms` in a history) or raise `ttl`",
            words::span(drift.max_drift_during(ttl)),
            words::span(ttl)
        )))
    }

    /// The indices of the holds of each key, keys in order of first grant, holds in order of
    /// their grants.
    pub fn by_key(&self) -> Vec<Vec<usize>> {
        let mut group_by_key: FxHashMap<u32, usize> = FxHashMap::default();
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for (index, hold) in self.holds.iter().enumerate() {
            let next = groups.len();
            let at = *group_by_key.entry(hold.key).or_insert(next);
            if at == next {
                groups.push(Vec::new());
            }
            groups[at].push(index);
        }
        groups
    }
}

/// The earliest start of a lease that lasts at least `ttl`, and the hold that it had to follow.
/// `before` lists the lock's certain holds that were granted earlier, each with the latest-ending
/// holds up to it.
///
/// Another certain hold lies either before or after this lease. If it was granted while this lease
/// would still be active, it cannot lie after it, so this lease began after that hold ended.
fn earliest_lease_start(
    hold: &Hold<'_>,
    ttl: u64,
    before: &[(Interval, LatestIntervals)],
    clocks: ClockError,
) -> (u64, Option<usize>) {
    let (mut begun, mut after) = (hold.acquire.start(), None);
    let since = before.partition_point(|(other, _)| clocks.latest_local_time(other.start) < begun);
    let (earlier, later) = before.split_at(since);
    let earlier = earlier
        .last()
        .and_then(|(_, furthest)| furthest.latest_not_owned_by(hold.owner));
    let later = later.iter().map(|&(other, _)| other);
    let others = later.filter(|other| other.owner != hold.owner);
    for other in earlier.into_iter().chain(others) {
        if clocks.latest_local_time(other.start) >= begun.saturating_add(ttl) {
            break;
        }
        let end = clocks.earliest_local_time(other.end);
        if end > begun {
            begun = end;
            after = (end <= hold.granted.time()).then_some(other.tag).or(after);
        }
    }
    (begun.min(hold.granted.time()), after)
}

/// Whether a response says that another client holds the lock, as opposed to a redirect or another
/// error.
pub fn is_refused_as_held(op: &Op<'_>) -> bool {
    match op.outcome() {
        Outcome::Ok => op.output().is_some_and(|output| !is_grant(output)),
        Outcome::Fail => matches!(error_code(op), None | Some("held" | "busy" | "locked")),
        Outcome::Info => false,
    }
}

/// The `ttl_ms` field of a value, in nanoseconds.
pub fn ttl_of(value: ValueRef<'_>) -> Option<u64> {
    Lease::of(value).map(Lease::ttl_ns)
}

/// The result for a history without the grants that a checker needs. If clients requested a lock
/// and never got it, the property applies but was not tested.
pub fn verdict_without_grants(history: &History, why: &str) -> CheckResult {
    let meanings = history.meanings();
    let is_acquire = |op: &Op<'_>| meanings[op.invoke.f_id() as usize] == Meaning::Acquire;
    let mut acquires = history.ops().filter(is_acquire).peekable();
    let is_untested =
        acquires.peek().is_some() && !acquires.any(|op| op.output().is_some_and(is_grant));
    CheckResult::unknown(if is_untested {
        Reason::Coverage("no lock was granted: every acquire failed or got no response".to_owned())
    } else {
        Reason::NotApplicable(why.to_owned())
    })
}

#[cfg(test)]
mod tests;
