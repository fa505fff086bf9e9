//! `lease-stuck`: a lock becomes available again after its holder stops renewing it.
//!
//! Only a refused acquire shows that a lock is stuck. A refusal is not a violation if an
//! indeterminate request may hold the lock, or if no majority of servers was connected.

use std::time::Duration;

use history::{EventRef, History, Kind, Lease, Meaning, NONE, Op, Outcome, is_grant};
use rustc_hash::FxHashMap;
use verdict::params::{Param, Takes};

use crate::actors::{self, Actors};
use crate::gravity::{Gravity, InForce};
use crate::locks::claims;
use crate::recovery::progress;
use crate::registry::property::{Property, metrics};
use crate::ties::{self, CLOCK_ERROR, TIES};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    ViolationKind,
};
use analysis::faults::active_periods;
use analysis::holds::{self, ClockError, RENEWS, is_refused_as_held, ttl_of};
use analysis::host::Host;
use analysis::leaders::Leaders;
use analysis::spans::{Spans, join};
use analysis::unknown::not_applicable;

const SLACK_DEFAULT: u64 = 10_000_000_000;
/// The minimum default slack: services scan for expired leases periodically, whatever the TTL.
const SLACK_MIN: u64 = 1_000_000_000;
/// How long a new leader may serve requests before an observer reports it.
const OBSERVER_LAG: u64 = 1_000_000_000;

pub(crate) const EXPIRY_FACTOR: Param = Param {
    name: "lease_expiry_factor",
    takes: Takes::Any,
    default: "1",
    about: "a number, 1 or more: the service may keep a lease for this multiple of its TTL",
};

const LOCK_DELAY: Param = Param {
    name: "lock_delay_ms",
    takes: Takes::Ms,
    default: "0",
    about: "how long the service withholds a lock after its lease expired",
};

pub(crate) static LEASE_STUCK: Property = Property {
    name: "lease-stuck",
    aliases: &[],
    promise: "A lock becomes available within TTL plus slack after its holder releases it, dies or \
     stops renewing.",
    method: "\
A lock is **due** to be free at the TTL times `lease-expiry-factor`, plus `lock-delay`, after its
latest grant or renewal. It is a violation if an `acquire` invoked more than `slack` plus
`clock-error` later is refused because the lock is held.

A request that timed out may have waited at a server, so its lease counts from the end of the
concurrent faults. Many services restart their timers after a disruption, so leases also start
again when:

- A new leader or term is observed.
- The service first answers a lock request after a majority was unavailable.
- A host stall, or a fault that degrades the leader, ends.

After healing, a lock that nobody holds must not stay refused for the whole [bound on
recovery](../verdicts.md#recovery), even with background renewals.

The verdict is `unknown` if a lock looks stuck, but the history ends before the default slack has
passed. A lock looks stuck if it is refused more than 2 s, and more than a quarter of its TTL,
after it was due, and is never granted again. Lengthen the run, or set `slack`.

Sources: etcd issues 12291, 13019 and 12381.

### Example

A's lease ends at 1100 ms at the latest, and the slack is 500 ms, so an `acquire` that is invoked
at 1601 ms must not be refused.",
    declaration: Declaration::reading(Functions::Locks).optional(),
    params: &[
        Param {
            default: "no expiry; the lock is checked only after its release",
            ..holds::TTL
        },
        Param {
            name: "slack_ms",
            takes: Takes::Ms,
            default: "the lease's TTL, at least 1 s (10 s without a TTL)",
            about: "how long a lease may outlast its TTL",
        },
        EXPIRY_FACTOR,
        LOCK_DELAY,
        RENEWS,
        actors::THREADS,
        TIES,
        CLOCK_ERROR,
    ],
    counts: metrics! {
        number "grants": "locks granted",
        number claims::BROKEN_CALLS:
            "calls of a conversation that raised an exception, or waited in vain, without a fault",
        number claims::MISSED_GRANTS:
            "faults of a conversation that hit a refusal instead of a handover",
        number "refused": "acquires refused because the lock was held",
        number "refused_too_late": "acquires refused after the lock should have been free",
        ms "refused_after_max":
            "longest time from the last grant or renewal of a lock to a refusal",
    },
    evidence: &[Evidence::of(&["grants"], 1)],
    example: Example {
        history: r#"param slack_ms 500
            0-100 A acquire L {"ttl_ms":1000} -> {"token":1}
            1600-1700 B acquire L {"ttl_ms":1000} -> fail held"#,
        change: ("1600", "1601"),
    },
    laws: &[Law::Longer, Law::ByKey],
    check,
    violations: Some(|history, _| {
        if history.header.has_known_violation(LEASE_STUCK.name) {
            progress::violations_for(LEASE_STUCK.name, history)
        } else {
            Vec::new()
        }
    }),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    if let Some(found) = claims::check_standstills(history) {
        return found;
    }
    let checked = analysis::host::check_time_bounds(history, |host| {
        ties::check(history, budget, |history| check_refusals(history, host))
    });
    let orphans = || progress::violations_for(LEASE_STUCK.name, history).pop();
    match checked.counterexample.is_none().then(orphans).flatten() {
        Some(orphan) => CheckResult {
            counts: checked.counts,
            ..CheckResult::invalid(orphan)
        },
        None => checked,
    }
}

/// Checks every refusal, taking the order of events as real-time order.
fn check_refusals(history: &History, host: &Host) -> CheckResult {
    if RENEWS.word(&history.header) == "background" {
        let why = "clients renew their leases in the background, so expiry times are unknown";
        return not_applicable(why);
    }
    let configured = history.header.params.get(EXPIRY_FACTOR.name);
    let configured = configured.cloned().unwrap_or_else(|| 1.into());
    let Some(factor) = configured.as_f64().filter(|&factor| factor >= 1.0) else {
        let name = EXPIRY_FACTOR.name;
        let why = format!("`{name}`: expected a number, 1 or more, found {configured}");
        return CheckResult::unknown(Reason::Parameter(why));
    };
    let mut sweep = LockSweep::new(history, host, factor);
    for event in history.events() {
        sweep.process_event(event);
    }
    if sweep.grants == 0 {
        return holds::verdict_without_grants(history, "no lock was granted");
    }
    let overdue = sweep
        .locks
        .iter()
        .filter_map(|(&key, lock)| Some((lock.overdue?, key)));
    let result = match (&sweep.worst, overdue.max()) {
        (Some((_, stuck)), _) => explain_stuck_lock(history, stuck).note(
            "if the system keeps expired locks by design, declare that with the params \
             `lease-expiry-factor` and `lock-delay` in its system.toml",
        ),
        (None, Some((by, key))) => CheckResult::unknown(Reason::Coverage(format!(
            "the lock{} was still refused {} after its lease expired, but the history ends within \
             the default slack; lengthen the fault and `time-limit`, or set `slack`",
            words::on_key(history, key),
            words::span(by)
        ))),
        (None, None) => CheckResult::valid(),
    };
    result
        .count("grants", sweep.grants)
        .count("refused", sweep.refusals)
        .count("refused_too_late", sweep.refused_late)
        .with(Count::ms(
            "refused_after_max",
            words::ms(sweep.refused_after_max),
        ))
}

#[derive(Default)]
struct Lock<'h> {
    /// The last request that may have granted or renewed the lock, its latest possible effect time,
    /// and the resulting lease expiry.
    last: Option<Op<'h>>,
    last_time: u64,
    expires_at: u64,
    /// The longest TTL that was requested or granted.
    ttl: u64,
    /// The longest TTL that was granted for each requested one.
    granted_ttls: FxHashMap<Option<u64>, Option<u64>>,
    /// Threads that hold the lock without a time to live, and when each was granted it.
    without_ttl: FxHashMap<u32, u64>,
    /// How overdue the lock was at the last refusal within the default slack; reset by a grant.
    overdue: Option<u64>,
    granted: bool,
}

/// An acquire that was refused after the lock should have been free.
struct StuckLock<'h> {
    key: u32,
    last: Option<Op<'h>>,
    since: u64,
    refused: Op<'h>,
    ttl: u64,
    slack: u64,
}

struct LockSweep<'h> {
    host: &'h Host,
    /// The meaning of each function, by function id.
    meanings: Vec<Meaning>,
    ttl_default: Option<u64>,
    slack: Option<u64>,
    expiry_factor: f64,
    lock_delay: u64,
    actors: Actors,
    clocks: ClockError,
    /// The times of leader changes and new terms, and the periods without a majority.
    leaders: Vec<u64>,
    outages: Spans,
    /// The periods with an active fault or host problem.
    fault_spans: Spans,
    locks: FxHashMap<u32, Lock<'h>>,
    grants: u64,
    refusals: u64,
    refused_late: u64,
    refused_after_max: u64,
    /// The active faults over time, and the most severe violation so far.
    faults: InForce,
    worst: Option<(Gravity, StuckLock<'h>)>,
}

impl<'h> LockSweep<'h> {
    fn new(history: &'h History, host: &'h Host, expiry_factor: f64) -> LockSweep<'h> {
        let groups = Leaders::per_group(history);
        let mut leaders: Vec<u64> = Vec::new();
        for group in &groups {
            leaders.extend(group.changes().map(|change| change.from));
            leaders.extend(group.terms.iter().skip(1).map(|rise| rise.at));
        }
        leaders.sort_unstable();
        let faults = active_periods(history);
        let spans = faults
            .iter()
            .filter(|fault| !fault.is_non_disruptive())
            .map(|fault| (fault.begin_time(), fault.end_time()));
        let mut outages =
            extend_outages_to_next_response(history, liveness::possible_quorum_losses(history));
        // A degraded leader may be unable to commit an expiry.
        let degrading = faults
            .iter()
            .filter(|fault| fault.degrades_processes() && fault.affects_servers());
        for fault in degrading {
            outages.extend(
                groups
                    .iter()
                    .flat_map(|group| group.periods_led_by_target(fault)),
            );
        }
        // A host problem may restart a server's lease timers like an outage, and delay requests
        // like a fault.
        let breaks = host.unchecked_periods();
        let and_breaks = |mut spans: Spans| {
            spans.extend(&breaks);
            join(spans)
        };
        LockSweep {
            host,
            meanings: history.meanings(),
            ttl_default: Lease::default_ns(&history.header),
            slack: history.header.param_ms("slack_ms"),
            clocks: ClockError::of_header(history),
            expiry_factor,
            lock_delay: history.header.param_ms(LOCK_DELAY.name).unwrap_or(0),
            actors: Actors::of(history),
            leaders,
            outages: and_breaks(outages),
            fault_spans: and_breaks(spans.collect()),
            locks: FxHashMap::default(),
            grants: 0,
            refusals: 0,
            refused_late: 0,
            refused_after_max: 0,
            faults: InForce::of(history),
            worst: None,
        }
    }

    fn process_event(&mut self, event: EventRef<'h>) {
        let is_invoke = event.kind() == Kind::Invoke;
        let Some(invoke) = is_invoke.then_some(event).or_else(|| event.partner()) else {
            return;
        };
        let op = invoke.op();
        match self.meanings[event.f_id() as usize] {
            Meaning::Acquire => {
                let granted = op.output().is_some_and(is_grant);
                if is_invoke && (granted || op.outcome() == Outcome::Info) {
                    self.record_possible_grant(op, granted);
                } else if !is_invoke && is_refused_as_held(&op) {
                    self.check_refusal(op, event.time());
                }
            }
            Meaning::Renew if is_invoke && op.outcome() != Outcome::Fail => {
                self.record_possible_grant(op, false)
            }
            Meaning::Release if is_invoke && op.is_ok() => {
                // Until the release completes, other acquires may still be refused.
                let expires_at = self.latest_effect_time(&op);
                let lock = self.locks.entry(op.key_id().unwrap_or(NONE)).or_default();
                let thread = self.actors.of_process(op.process_id());
                if lock
                    .without_ttl
                    .get(&thread)
                    .is_some_and(|&since| since <= op.start())
                {
                    lock.without_ttl.remove(&thread);
                    lock.expires_at = lock.expires_at.max(expires_at);
                }
            }
            _ => {}
        }
    }

    /// Records a request that may have granted or renewed the lock. It counts from its invocation,
    /// because it may cause other acquires to be refused before it completes.
    fn record_possible_grant(&mut self, op: Op<'h>, granted: bool) {
        let answered = self.latest_effect_time(&op);
        let lock = self.locks.entry(op.key_id().unwrap_or(NONE)).or_default();
        // A response may report the remaining time of the lease instead of its TTL.
        let reported = op.output().and_then(ttl_of);
        let requested = ttl_of(op.input());
        let longest = lock.granted_ttls.entry(requested).or_default();
        *longest = reported.max(*longest);
        let ttl = reported.or(*longest).max(requested).or(self.ttl_default);
        let expiry = |ttl| answered.saturating_add(scale_ttl(ttl, self.expiry_factor));
        let renews = self.meanings[op.invoke.f_id() as usize] == Meaning::Renew;
        match ttl {
            Some(ttl) => {
                lock.ttl = lock.ttl.max(ttl);
                lock.expires_at = lock.expires_at.max(expiry(ttl));
            }
            None if renews => lock.expires_at = lock.expires_at.max(expiry(lock.ttl)),
            None if granted => {
                lock.without_ttl
                    .insert(self.actors.of_process(op.process_id()), answered);
            }
            None => lock.expires_at = u64::MAX,
        }
        if granted {
            self.grants += 1;
            lock.granted = true;
            lock.overdue = None;
        }
        lock.last = Some(op);
        lock.last_time = lock.last_time.max(answered);
    }

    /// The latest time at which a request can take effect: its completion. A request that timed out
    /// may have waited at a paused or partitioned server, so it can take effect until the faults
    /// active at that time are over.
    fn latest_effect_time(&self, op: &Op<'h>) -> u64 {
        let Some(end) = op.completion.map(EventRef::time) else {
            return u64::MAX;
        };
        if op.outcome() != Outcome::Info {
            return end;
        }
        let begun = self.fault_spans.partition_point(|span| span.0 <= end);
        let last = begun.checked_sub(1).map(|at| self.fault_spans[at]);
        last.filter(|span| span.1 >= op.start())
            .map_or(end, |span| span.1.max(end))
    }

    /// Records a refusal, and checks whether the lock should have been free by then.
    fn check_refusal(&mut self, op: Op<'h>, now: u64) {
        self.refusals += 1;
        let key = op.key_id().unwrap_or(NONE);
        let lock = self.locks.entry(key).or_default();
        if !lock.granted || !lock.without_ttl.is_empty() {
            return;
        }
        let after = now.saturating_sub(lock.last_time);
        self.refused_after_max = self.refused_after_max.max(after);
        let leader = self
            .leaders
            .partition_point(|&time| time <= now.saturating_add(OBSERVER_LAG));
        let outage = self.outages.partition_point(|span| span.0 <= now);
        let restart = [
            leader.checked_sub(1).map(|at| self.leaders[at]),
            outage.checked_sub(1).map(|at| self.outages[at].1),
        ];
        let restart = restart.into_iter().flatten().max();
        let counted = restart.map_or(0, |time| {
            time.saturating_add(scale_ttl(lock.ttl, self.expiry_factor))
        });
        let default = if lock.ttl == 0 {
            SLACK_DEFAULT
        } else {
            lock.ttl.max(SLACK_MIN)
        };
        let slack = self.slack.unwrap_or(default);
        let due = lock.expires_at.max(counted).saturating_add(self.lock_delay);
        let stalled_ns = self.host.excluded_time(lock.last_time, op.start());
        let overdue = op.start().saturating_sub(
            self.clocks
                .latest_local_time(due.saturating_add(stalled_ns)),
        );
        if self.slack.is_none() && overdue > (lock.ttl / 4).max(2 * SLACK_MIN) {
            lock.overdue = Some(overdue);
        }
        if overdue > slack {
            self.refused_late += 1;
            let gravity = self
                .faults
                .gravity((lock.last_time, op.start()), overdue - slack);
            if self
                .worst
                .as_ref()
                .is_none_or(|(worst, _)| gravity > *worst)
            {
                let stuck = StuckLock {
                    key,
                    last: lock.last,
                    since: lock.last_time,
                    refused: op,
                    ttl: lock.ttl,
                    slack,
                };
                self.worst = Some((gravity, stuck));
            }
        }
    }
}

pub(crate) fn scale_ttl(ttl: u64, factor: f64) -> u64 {
    let scaled = Duration::try_from_secs_f64(Duration::from_nanos(ttl).as_secs_f64() * factor);
    let ns = scaled.map_or(u128::MAX, |scaled| scaled.as_nanos());
    u64::try_from(ns).unwrap_or(u64::MAX)
}

/// Extends each outage to the first response to a later lock request: restarted servers take time
/// to recover, and count leases from then.
fn extend_outages_to_next_response(history: &History, mut outages: Spans) -> Spans {
    let meanings = history.meanings();
    let is_served = |op: &Op<'_>| match meanings[op.invoke.f_id() as usize] {
        Meaning::Acquire => op.is_ok() || is_refused_as_held(op),
        Meaning::Renew | Meaning::Release => op.is_ok(),
        _ => false,
    };
    let responses = history
        .events()
        .filter(|event| event.kind() != Kind::Invoke);
    let mut served = responses
        .filter_map(|event| Some((event.partner()?.op(), event.time())))
        .filter(|(op, _)| is_served(op))
        .peekable();
    for (_, end) in &mut outages {
        while served.next_if(|(op, _)| op.start() < *end).is_some() {}
        *end = served.peek().map_or(u64::MAX, |&(_, time)| time);
    }
    outages
}

fn explain_stuck_lock(history: &History, stuck: &StuckLock<'_>) -> CheckResult {
    let mut story = Story::default();
    let on = words::on_key(history, stuck.key);
    let mut from = stuck.refused.invoke.index();
    if let Some(last) = stuck.last {
        from = last.invoke.index();
        let event = last.completion.unwrap_or(last.invoke);
        story.add(
            event,
            format!(
                "the last {} of the lock{on}, by {}",
                last.f(),
                words::who(event)
            ),
        );
    }
    let who = words::who(stuck.refused.invoke);
    let late = words::span(stuck.refused.start().saturating_sub(stuck.since));
    story.add(
        stuck.refused.invoke,
        format!("{who} requests the lock, {late} later"),
    );
    if let Some(refusal) = stuck.refused.completion {
        story.add(
            refusal,
            "the request is refused: the lock is reported as held",
        );
    }
    for event in history
        .events()
        .take(stuck.refused.invoke.index())
        .skip(from)
    {
        if event.kind() == Kind::Invoke
            && event.meaning() == Meaning::Release
            && event.key_id().unwrap_or(NONE) == stuck.key
        {
            story.add(event, format!("{} invokes a release", words::who(event)));
        }
    }
    story.add_faults(history, from..stuck.refused.invoke.index());
    let ttl = match stuck.ttl {
        0 => String::new(),
        ttl => format!("TTL {}, ", words::span(ttl)),
    };
    let kind = ViolationKind::new(
        if stuck.key == NONE {
            "lock-stuck"
        } else {
            "lock"
        },
        "Lock",
    );
    CheckResult::invalid(story.violation(kind.clone(), Subject::key(history, stuck.key), format!("{kind}{on} stuck: refused to {who} {late} after its last grant or renewal ({ttl}slack {})",
        words::span(stuck.slack)
    )))
}

#[cfg(test)]
mod tests;
