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

use history::{EventRef, History, Meaning, Op, Outcome, ValueRef, is_grant};
use rustc_hash::FxHashMap;
use verdict::params::{Param, Takes};

use crate::shared::error_codes::error_code;
use crate::shared::faults::ClientFaults;
use crate::shared::intervals::{Furthest, Interval};
use crate::ties::CLOCK_ERROR;
use crate::{Checked, Reason, words};

/// The time to live of a lease that names none.
pub(crate) const TTL: Param = Param {
    name: "ttl_ms",
    takes: Takes::Ms,
    default: "no expiry",
    about: "lease TTL if the acquire specifies none",
};

/// Who renews leases.
pub(crate) const RENEWS: Param = Param {
    name: "renews",
    takes: Takes::Word(&["asked", "background"]),
    default: "asked",
    about: "whether leases are renewed on request, or in the background by the client library, in \
            which case their expiry is not checked",
};

/// Why a hold ended, as its holder saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// It asked for the release.
    Released,
    /// It said that the lock is lost.
    Lost,
    /// A renewal was refused because the lock is not held.
    RenewRefused,
    /// The resource refused its token.
    TokenRefused,
    /// It was granted the same lock once more.
    Replaced,
    /// It was killed.
    Died,
}

/// A renewal that was acknowledged.
#[derive(Clone, Copy)]
pub(crate) struct Renewal<'h> {
    pub(crate) op: Op<'h>,
    pub(crate) ttl: Option<u64>,
}

/// One hold of one lock by one thread.
pub(crate) struct Hold<'h> {
    /// The number of the lock's key, [`history::NONE`] for a single lock without a name.
    pub(crate) key: u32,
    /// The thread that was granted it, see [`crate::actors`].
    pub(crate) owner: u32,
    /// The request.
    pub(crate) acquire: Op<'h>,
    /// The grant.
    pub(crate) granted: EventRef<'h>,
    /// The fencing token.
    pub(crate) token: Option<i128>,
    /// The term, where a grant of a leadership tells one.
    pub(crate) term: Option<i128>,
    /// Time to live as granted or asked, nanoseconds; `None` if it does not expire.
    pub(crate) ttl: Option<u64>,
    /// When the service began to count it, at the earliest.
    pub(crate) begun: u64,
    /// The hold, by its place among all, that had to end before this one could begin; only where
    /// the lock was waited for longer than its ttl.
    pub(crate) after: Option<usize>,
    /// Acknowledged renewals, in order.
    pub(crate) renewals: Vec<Renewal<'h>>,
    /// A later request of its owner for a lease that is not acknowledged as a renewal, but may have
    /// taken effect at any time since: when it was asked for, and its ttl. Of several, the one that
    /// would be over first.
    pub(crate) shortened: Option<(u64, u64)>,
    /// When the last attempt to renew that may have worked was over; `u64::MAX` if one never was.
    pub(crate) last_attempt: u64,
    /// A renewal that the service refused as not held, before anything else ended the hold; the
    /// client may have said `lost` in the same moment.
    pub(crate) refused: Option<EventRef<'h>>,
    /// Where its holder gave it up, even if that was after it ended for the holder: it asked for
    /// the release, or was killed.
    pub(crate) given_up: Option<EventRef<'h>>,
    /// Where and why it ended for its holder.
    pub(crate) end: Option<(EventRef<'h>, End)>,
    /// The last thing that the holder began to do as a holder, and that did not fail.
    pub(crate) last_act: Option<Op<'h>>,
    /// The last guarded operation that the holder certainly carried out: it succeeded, or the
    /// resource refused its token.
    pub(crate) last_certain_act: Option<Op<'h>>,
    /// The operation that was open when the hold ended and whose failure reported the loss.
    pub(crate) ended_by: Option<(Op<'h>, End)>,
    /// Whether the grant arrived after its thread had released the lock or acquired it anew. Such a
    /// hold ends where it begins.
    pub(crate) is_superseded: bool,
}

impl<'h> Hold<'h> {
    /// When the lease ends at the earliest, given the last acknowledged renewal; `None` if it
    /// does not expire.
    pub(crate) fn deadline(&self, drift: Drift) -> Option<u64> {
        self.deadline_after(self.renewals.last(), drift)
    }

    /// When the lease ends at the earliest if this was its last renewal.
    pub(crate) fn deadline_after(
        &self,
        renewal: Option<&Renewal<'h>>,
        drift: Drift,
    ) -> Option<u64> {
        let lease = match renewal {
            Some(renewal) => renewal.ttl.map(|ttl| (renewal.op.start(), ttl)),
            None => self.ttl.map(|ttl| (self.begun, ttl)),
        };
        let leases = [lease, self.shortened].into_iter().flatten();
        leases
            .map(|(from, ttl)| from.saturating_add(ttl.saturating_sub(drift.of(ttl))))
            .min()
    }

    /// When the lease has ended at the latest, if nobody renewed it: ttl and drift after the last
    /// attempt that may have worked.
    pub(crate) fn expired(&self, drift: Drift) -> Option<u64> {
        // What was left of a lease when it was granted says less of its end than what was asked
        // for.
        let own = self.ttl.max(ttl_of(self.acquire.input()));
        let ttl = self.renewals.last().map_or(own, |renewal| renewal.ttl)?;
        let from = self.last_attempt.max(self.granted.time());
        Some(from.saturating_add(ttl).saturating_add(drift.of(ttl)))
    }

    /// The TTL that a later request of the holder obtains. Unless the response says otherwise,
    /// asking for the same TTL again obtains what was granted the first time.
    pub(crate) fn ttl_after(&self, request: Op<'_>) -> Option<u64> {
        if let Some(granted) = request.output().and_then(ttl_of) {
            return Some(granted);
        }
        let asked = ttl_of(request.input())?;
        let granted = self
            .ttl
            .filter(|_| ttl_of(self.acquire.input()) == Some(asked));
        // After a slow acquire, clients report what is left of the lease, in whole milliseconds.
        let elapsed = self.granted.time().saturating_sub(self.acquire.start());
        let remainders = asked.saturating_sub(elapsed).saturating_sub(1_000_000)..asked;
        granted
            .filter(|ttl| !remainders.contains(ttl))
            .or(Some(asked))
    }

    /// Whether the allowances for clocks leave any time in which the lease was certainly valid.
    fn is_checkable(&self, drift: Drift, clocks: ClockError) -> bool {
        let ttl = self.renewals.last().map_or(self.ttl, |renewal| renewal.ttl);
        let deadline = self.deadline(drift).unwrap_or(u64::MAX);
        ttl.is_none_or(|ttl| drift.of(ttl) < ttl) && clocks.sooner(deadline) > self.granted.time()
    }

    /// Its ttl without the drift, if the lock was waited for so long that a lease which began with
    /// the request was over.
    fn waited(&self, drift: Drift) -> Option<u64> {
        let ttl = self.ttl?;
        let waited = self.granted.time().saturating_sub(self.acquire.start());
        let longest = ttl.saturating_add(drift.of(ttl));
        (waited > longest).then(|| ttl.saturating_sub(drift.of(ttl)))
    }

    /// When it ended for its holder; the end of time if it never did.
    pub(crate) fn end_time(&self) -> u64 {
        self.end.map_or(u64::MAX, |(event, _)| event.time())
    }

    /// The end of the time in which the holder certainly had the lock; it begins at the grant.
    pub(crate) fn certain_end(&self, drift: Drift) -> u64 {
        self.end_time()
            .min(self.deadline(drift).unwrap_or(u64::MAX))
    }

    /// Like [`Hold::certain_end`], but if the event that ends an observed hold may have happened as
    /// late as its `until_ns`, by that time.
    pub(crate) fn latest_end(&self, drift: Drift) -> u64 {
        let until = self
            .end
            .and_then(|(event, _)| event.value().get("until_ns")?.as_u64());
        until
            .unwrap_or(self.end_time())
            .min(self.deadline(drift).unwrap_or(u64::MAX))
    }
}

/// How far clocks and timers of holder and service may disagree over the time of one lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Drift(Option<u64>);

impl Drift {
    /// The header parameter.
    pub(crate) const PARAM: Param = Param {
        name: "drift_ms",
        takes: Takes::Ms,
        default: "5 % of the granted ttl",
        about: "maximum clock drift between holder and service over one lease",
    };

    /// The header's `drift_ms`.
    pub(crate) fn of_header(history: &History) -> Drift {
        Drift(history.header.param_ms("drift_ms"))
    }

    /// The drift over a lease of this length.
    pub(crate) fn of(self, ttl: u64) -> u64 {
        self.0.unwrap_or(ttl / 20)
    }
}

/// How far the clocks that stamped the times of different processes may have been apart. What one
/// process did is never compared with itself by it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockError(u64);

impl ClockError {
    /// The header's `clock_error_ms`.
    pub(crate) fn of_header(history: &History) -> ClockError {
        ClockError(history.header.param_ms(CLOCK_ERROR.name).unwrap_or(0))
    }

    /// The earliest that a time of another process may have been by one's own clock.
    pub(crate) fn sooner(self, time: u64) -> u64 {
        if time == u64::MAX {
            return time;
        }
        time.saturating_sub(self.0)
    }

    /// Whether one event may have been before another, which is of another process.
    pub(crate) fn may_precede(self, one: EventRef<'_>, other: EventRef<'_>) -> bool {
        one.index() < other.index() || self.0 > 0 && one.time() <= self.later(other.time())
    }

    /// The latest that it may have been.
    pub(crate) fn later(self, time: u64) -> u64 {
        time.saturating_add(self.0)
    }
}

/// All holds of a history, in the order of their grants, and what belongs to none.
pub(crate) struct Holds<'h> {
    pub(crate) holds: Vec<Hold<'h>>,
    /// Acts that happened, each with the thread that did it.
    pub(crate) acts: Vec<(Op<'h>, u32)>,
    /// Releases that were acknowledged to a thread that held nothing.
    pub(crate) releases_not_owned: u64,
    /// What was done to the threads.
    pub(crate) fates: ClientFaults,
}

impl<'h> Holds<'h> {
    /// Reads the holds off a history: one pass.
    pub(crate) fn of(history: &'h History) -> Holds<'h> {
        let mut holds = reader::read(history);
        holds.begin(Drift::of_header(history), ClockError::of_header(history));
        holds
    }

    /// Finds out when the leases began of the locks that were waited for. A thread waits for one at
    /// a time: O(n) for each thread at most.
    fn begin(&mut self, drift: Drift, clocks: ClockError) {
        for group in self.by_key() {
            let waited = |&index: &usize| self.holds[index].waited(drift).is_some();
            if !group.iter().any(waited) {
                continue;
            }
            let mut before: Vec<(Interval, Furthest)> = Vec::new();
            let mut furthest = Furthest::default();
            for index in group {
                let hold = &mut self.holds[index];
                if let Some(ttl) = hold.waited(drift) {
                    (hold.begun, hold.after) = begun(hold, ttl, &before, clocks);
                }
                let certain = Interval {
                    start: hold.granted.time(),
                    end: hold.certain_end(drift),
                    owner: hold.owner,
                    tag: index,
                };
                if certain.start < certain.end {
                    furthest.add(certain);
                    before.push((certain, furthest));
                }
            }
        }
    }

    /// The result when no certain hold was violated: `unknown` if there was none to violate.
    pub(crate) fn valid_if_checkable(&self, drift: Drift, clocks: ClockError) -> Checked {
        if self
            .holds
            .iter()
            .any(|hold| hold.is_checkable(drift, clocks))
        {
            return Checked::valid();
        }
        let ttl = self
            .holds
            .iter()
            .filter_map(|hold| hold.ttl)
            .max()
            .unwrap_or(0);
        Checked::unknown(Reason::Coverage(format!(
            "no lease was certainly valid at any time: a drift of {}, clock error and response \
             times use up the TTL of {}; lower `drift` (`drift_ms` in a history) or raise `ttl`",
            words::span(drift.of(ttl)),
            words::span(ttl)
        )))
    }

    /// The indices of the holds of each key, keys in order of first grant, holds in order of
    /// their grants.
    pub(crate) fn by_key(&self) -> Vec<Vec<usize>> {
        let mut place: FxHashMap<u32, usize> = FxHashMap::default();
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for (index, hold) in self.holds.iter().enumerate() {
            let next = groups.len();
            let at = *place.entry(hold.key).or_insert(next);
            if at == next {
                groups.push(Vec::new());
            }
            groups[at].push(index);
        }
        groups
    }
}

/// When a lease began at the earliest, and after which hold, given the certain holds of the lock
/// that were told of before, each with the furthest up to it. It lasts for `ttl` at least.
///
/// Whoever certainly had the lock had it before this lease or after it. It was not after it where
/// the lease was still on when that one was told of its own; so this lease began when that hold was
/// over.
fn begun(
    hold: &Hold<'_>,
    ttl: u64,
    before: &[(Interval, Furthest)],
    clocks: ClockError,
) -> (u64, Option<usize>) {
    let (mut begun, mut after) = (hold.acquire.start(), None);
    let since = before.partition_point(|(other, _)| clocks.later(other.start) < begun);
    let (earlier, later) = before.split_at(since);
    let earlier = earlier
        .last()
        .and_then(|(_, furthest)| furthest.other_than(hold.owner));
    let later = later.iter().map(|&(other, _)| other);
    let others = later.filter(|other| other.owner != hold.owner);
    for other in earlier.into_iter().chain(others) {
        if clocks.later(other.start) >= begun.saturating_add(ttl) {
            break;
        }
        let end = clocks.sooner(other.end);
        if end > begun {
            begun = end;
            after = Some(other.tag)
                .filter(|_| end <= hold.granted.time())
                .or(after);
        }
    }
    (begun.min(hold.granted.time()), after)
}

/// Whether this answer says that the lock is somebody else's, as opposed to "ask another".
pub(crate) fn says_held(op: &Op<'_>) -> bool {
    match op.outcome() {
        Outcome::Ok => op.output().is_some_and(|answer| !is_grant(answer)),
        Outcome::Fail => matches!(error_code(op), None | Some("held" | "busy" | "locked")),
        Outcome::Info => false,
    }
}

/// The time to live that a value names, nanoseconds.
pub(crate) fn ttl_of(value: ValueRef<'_>) -> Option<u64> {
    let ms = value.get("ttl_ms").and_then(ValueRef::as_u64)?;
    Some(ms.saturating_mul(1_000_000))
}

/// The result for a history without the grants that a checker needs. If clients asked for a lock
/// and never got it, the property applies but was not tested.
pub(crate) fn nothing_to_check(history: &History, why: &str) -> Checked {
    let meanings = history.meanings();
    let is_acquire = |op: &Op<'_>| meanings[op.invoke.f_id() as usize] == Meaning::Acquire;
    let mut acquires = history.ops().filter(is_acquire).peekable();
    let is_untested =
        acquires.peek().is_some() && !acquires.any(|op| op.output().is_some_and(is_grant));
    Checked::unknown(if is_untested {
        Reason::Coverage("no lock was granted: every acquire failed or got no response".to_owned())
    } else {
        Reason::NotApplicable(why.to_owned())
    })
}

#[cfg(test)]
mod tests;
