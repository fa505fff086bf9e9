//! `lease-early`: a lease does not expire before its TTL.

mod outages;
mod quorum_loss;

use std::collections::BTreeSet;

use history::{EventRef, History, Meaning};
use rustc_hash::FxHashMap;
use verdict::params::Param;

use self::outages::{LeaseSurvival, SURVIVES_OUTAGES};
use crate::gravity::{InForce, gravest};
use crate::locks::claims;
use crate::registry::property::{Property, metrics};
use crate::ties::CLOCK_ERROR;
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Law, Subject,
    ViolationKind, actors,
};
use analysis::holds::{self, ClockError, Drift, Hold, Holds, Renewal};

const EARLY_EXPIRY: ViolationKind = ViolationKind::new("lease", "Lease");

pub(crate) static LEASE_EARLY: Property = Property {
    name: "lease-early",
    aliases: &[],
    promise: "Until a lease's TTL has elapsed or its holder releases it, the service neither grants \
     the lock to another client nor refuses a renewal as not held.",
    method: "\
It is a violation if, before the [deadline of a lease](../checkers.md#the-deadline-of-a-lease),
its renewal fails with `not-held` or another client thread is granted the lock. A grant requested
before the lease began may have come first, so it counts only if its own lease would have lasted
until the holder's grant.

A request for a shorter TTL makes the deadline earlier, even if it timed out, because it may have
taken effect. The deadline lapses once the holder invokes `release` or is killed, or the host is
suspended. A client's own `lost` event is no violation, because the client may only be cautious.
Its later renewals are ignored, but no other client may be granted the lock before the deadline.

Sources: etcd issues 15247, 12528, 6700 and 2660, and Kubernetes issue 47671.

### Leases during a loss of quorum

With `survives-outages`, a deadline within an outage is extended by the outage's length. For
example, a lease with 2 s left when the quorum is lost must last until 2 s after the quorum
returns. The holder must not be paused, or go a whole TTL without a `renew` in flight; background
renewals do not count.

An outage is a period of at least 1 s in which verified kills, pauses or partitions leave no
server connected to a majority, no lease is granted or renewed, and no majority names one leader.

The verdict is `unknown` if no lease was renewed after an outage longer than its TTL times
`lease-expiry-factor`, or if a loss was seen only after the extended deadline.

### Example

A invoked its renewal at 2000 ms with a TTL of 4000 ms, so a grant to B that completes at 5999 ms
is 1 ms early.",
    declaration: Declaration::reading(Functions::Locks).optional(),
    params: &[
        Param {
            default: "none; locks without a TTL are not checked",
            ..holds::TTL
        },
        SURVIVES_OUTAGES,
        Drift::PARAM,
        CLOCK_ERROR,
        actors::THREADS,
        actors::CLIENTS,
    ],
    counts: metrics! {
        number "leases": "grants with a time to live",
        number "renewals": "acknowledged renewals",
        number "given_early": "grants to another client before the lease's deadline",
        number "refused_early": "renewals refused as not held before the lease's deadline",
        ms "early_by_max": "longest time by which a lease expired early",
        number "survived_outage":
            "with `survives-outages`: leases renewed after an outage that outlasted them",
        number "lost_in_outage":
            "with `survives-outages`: leases lost before their extended deadline",
    },
    evidence: &[Evidence::of(&["leases"], 1)],
    example: Example {
        history: r#"param drift_ms 0
            0-100 A acquire L {"ttl_ms":4000} -> {"token":1}
            2000-2200 A renew L {"ttl_ms":4000} -> null
            5000-6000 B acquire L {"ttl_ms":4000} -> {"token":2}"#,
        change: ("6000", "5999"),
    },
    laws: &[Law::LongerButAnswersToHolders, Law::ByKey],
    check,
    violations: Some(|history, _| {
        let outages = LeaseSurvival::of(history, &Holds::of(history));
        let lost = outages.and_then(|it| it.merge_into(CheckResult::valid()).counterexample);
        Vec::from_iter(lost.filter(|_| history.header.has_known_violation("lease-early")))
    }),
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    if claims::applies(history) {
        return claims::check_healthy_holders(history);
    }
    let holds = Holds::of(history);
    let drift = Drift::of_header(history);
    let leases = holds.holds.iter().filter(|hold| hold.ttl.is_some()).count();
    if leases == 0 {
        return holds::verdict_without_grants(history, "no lease with a time to live was granted");
    }
    let clocks = ClockError::of_header(history);
    let found = find_early_expiries(&holds, drift, clocks);
    let given = found.iter().filter(|early| early.to.is_some()).count();
    let early_max = found
        .iter()
        .map(|early| early.deadline - early.event.time())
        .max();
    let faults = InForce::of(history);
    let worst = gravest(&found, |early| {
        let since = holds.holds[early.hold].granted.time();
        let by = early.deadline - early.event.time();
        faults.gravity((since, early.event.time()), by)
    });
    let result = match worst {
        None => holds.verdict_without_violation(drift, clocks),
        Some(early) => explain_early_expiry(history, &holds, early),
    };
    let result = match LeaseSurvival::of(history, &holds) {
        Some(outages) => outages.merge_into(result),
        None => result,
    };
    result
        .count("leases", leases as u64)
        .count(
            "renewals",
            holds
                .holds
                .iter()
                .map(|hold| hold.renewals.len() as u64)
                .sum(),
        )
        .count("given_early", given as u64)
        .count("refused_early", (found.len() - given) as u64)
        .with(Count::ms("early_by_max", words::ms(early_max.unwrap_or(0))))
}

struct EarlyExpiry<'h> {
    hold: usize,
    /// The index of the conflicting hold; `None` if the holder's renewal was refused.
    to: Option<usize>,
    /// The response that shows the early expiry.
    event: EventRef<'h>,
    deadline: u64,
}

#[derive(Clone, Copy)]
enum LeaseEvent {
    Granted,
    Renewed(usize),
    /// The holder released the lock or was killed.
    GivenUp,
    Refused,
}

/// A lease that the service must honour until `deadline`.
#[derive(Clone, Copy)]
struct Lease<'h> {
    hold: usize,
    deadline: u64,
    /// The response since which the lease has been guaranteed without interruption.
    since: EventRef<'h>,
}

/// The live leases of one lock, indexed by owner thread and by deadline.
#[derive(Default)]
struct LiveLeases<'h> {
    of_owner: FxHashMap<u32, Lease<'h>>,
    by_deadline: BTreeSet<(u64, u32)>,
}

impl<'h> LiveLeases<'h> {
    fn remove_lease(&mut self, owner: u32) -> Option<Lease<'h>> {
        let old = self.of_owner.remove(&owner)?;
        self.by_deadline.remove(&(old.deadline, owner));
        Some(old)
    }

    /// Records a grant or a renewal.
    fn set_lease(&mut self, owner: u32, hold: usize, response: EventRef<'h>, until: Option<u64>) {
        let old = self.remove_lease(owner);
        let since = old.filter(|old| old.deadline > response.time());
        if let Some(deadline) = until {
            let lease = Lease {
                hold,
                deadline,
                since: since.map_or(response, |old| old.since),
            };
            self.of_owner.insert(owner, lease);
            self.by_deadline.insert((deadline, owner));
        }
    }

    /// Removes the owner's lease if it still belongs to this hold.
    fn remove_lease_if_current(&mut self, owner: u32, hold: usize) {
        if self
            .of_owner
            .get(&owner)
            .is_some_and(|live| live.hold == hold)
        {
            self.remove_lease(owner);
        }
    }

    /// The leases of the other threads, latest deadline first. A thread has at most one.
    fn leases_of_others(&self, owner: u32) -> impl Iterator<Item = Lease<'h>> {
        let others = self.by_deadline.iter().rev();
        let others = others.filter(move |&&(_, other)| other != owner);
        others.map(|(_, other)| self.of_owner[other])
    }
}

/// Whether a grant that completed during another client's lease proves an early expiry in either
/// order of the two grants: a response may arrive long after the grant.
fn proves_early_expiry(
    lease: Lease<'_>,
    old_hold: &Hold<'_>,
    new_hold: &Hold<'_>,
    (drift, clocks): (Drift, ClockError),
) -> bool {
    let may_have_ended = |hold: &Hold<'_>, before: EventRef<'_>| {
        let ends = [hold.given_up, hold.refused].into_iter().flatten();
        ends.into_iter().any(|end| clocks.may_precede(end, before))
            || may_expire_by_pending_renewal(hold, before, (drift, clocks))
    };
    if may_have_ended(old_hold, new_hold.granted) {
        return false;
    }
    if !clocks.may_precede(new_hold.acquire.invoke, lease.since) {
        return true;
    }
    let until = new_hold.deadline_after(None, drift).unwrap_or(u64::MAX);
    lease.since.meaning() != Meaning::Renew
        && !new_hold.is_superseded
        && clocks.earliest_local_time(until) > lease.since.time()
        && !may_have_ended(new_hold, lease.since)
}

/// Whether a pending renewal may have shortened the lease so that it expired before this event.
fn may_expire_by_pending_renewal(
    hold: &Hold<'_>,
    before: EventRef<'_>,
    (drift, clocks): (Drift, ClockError),
) -> bool {
    let is_answered = |renewal: &Renewal<'_>| {
        let response = renewal.op.completion;
        response.is_some_and(|response| response.index() < before.index())
    };
    let first = hold.renewals.partition_point(is_answered);
    let pending = hold.renewals[first..].iter();
    pending
        .filter(|renewal| clocks.may_precede(renewal.op.invoke, before))
        .filter_map(|renewal| hold.deadline_after(Some(renewal), drift))
        .any(|deadline| clocks.earliest_local_time(deadline) <= before.time())
}

fn lease_events(holds: &[Hold<'_>]) -> Vec<(usize, usize, LeaseEvent)> {
    let mut lease_events = Vec::with_capacity(holds.len() * 2);
    for (index, hold) in holds.iter().enumerate() {
        lease_events.push((hold.granted.index(), index, LeaseEvent::Granted));
        for (at, renewal) in hold.renewals.iter().enumerate() {
            if let Some(response) = renewal.op.completion {
                lease_events.push((response.index(), index, LeaseEvent::Renewed(at)));
            }
        }
        // A `lost` report or a rejected token does not end the lease guarantee.
        if let Some(event) = hold.refused {
            lease_events.push((event.index(), index, LeaseEvent::Refused));
        }
        if let Some(event) = hold.given_up {
            lease_events.push((event.index(), index, LeaseEvent::GivenUp));
        }
    }
    lease_events.sort_by_key(|&(event, hold, _)| (event, hold));
    lease_events
}

fn find_early_expiries<'h>(
    holds: &Holds<'h>,
    drift: Drift,
    clocks: ClockError,
) -> Vec<EarlyExpiry<'h>> {
    let holds = &holds.holds;
    let mut live: FxHashMap<u32, LiveLeases<'h>> = FxHashMap::default();
    let mut found = Vec::new();
    for (_, index, lease_event) in lease_events(holds) {
        let hold = &holds[index];
        let live = live.entry(hold.key).or_default();
        match lease_event {
            LeaseEvent::Granted => {
                let now = hold.granted.time();
                let taken = live
                    .leases_of_others(hold.owner)
                    .take_while(|lease| clocks.earliest_local_time(lease.deadline) > now)
                    .find(|&lease| {
                        proves_early_expiry(lease, &holds[lease.hold], hold, (drift, clocks))
                    });
                if let Some(lease) = taken {
                    found.push(EarlyExpiry {
                        hold: lease.hold,
                        to: Some(index),
                        event: hold.granted,
                        deadline: clocks.earliest_local_time(lease.deadline),
                    });
                }
                if !hold.is_superseded {
                    let deadline = hold.deadline_after(None, drift);
                    live.set_lease(hold.owner, index, hold.granted, deadline);
                }
            }
            LeaseEvent::Renewed(at) => {
                let renewal = &hold.renewals[at];
                let deadline = hold.deadline_after(Some(renewal), drift);
                let response = renewal.op.completion.unwrap_or(renewal.op.invoke);
                live.set_lease(hold.owner, index, response, deadline);
            }
            LeaseEvent::GivenUp => live.remove_lease_if_current(hold.owner, index),
            LeaseEvent::Refused => {
                live.remove_lease_if_current(hold.owner, index);
                if let (Some(deadline), Some(event)) = (hold.deadline(drift), hold.refused)
                    && deadline > event.time()
                {
                    found.push(EarlyExpiry {
                        hold: index,
                        to: None,
                        event,
                        deadline,
                    });
                }
            }
        }
    }
    found
}

fn explain_early_expiry(
    history: &History,
    holds: &Holds<'_>,
    early: &EarlyExpiry<'_>,
) -> CheckResult {
    let hold = &holds.holds[early.hold];
    let holder = words::who(hold.granted);
    let on = words::on_key(history, hold.key);
    let mut story = Story::default();
    let ttl = |ttl: Option<u64>| words::span(ttl.unwrap_or(0));
    story.add(
        hold.granted,
        format!("{holder} gets the lease{on} for {}", ttl(hold.ttl)),
    );
    let renewed = hold.renewals.iter().rfind(|renewal| {
        renewal
            .op
            .completion
            .is_some_and(|response| response.index() < early.event.index())
    });
    if let Some(renewal) = renewed {
        story.add(
            renewal.op.invoke,
            format!("{holder} requests a renewal for {}", ttl(renewal.ttl)),
        );
        if let Some(response) = renewal.op.completion {
            story.add(
                response,
                format!(
                    "the renewal is acknowledged: the lease is valid until at least {}",
                    words::span(early.deadline)
                ),
            );
        }
    }
    let by = words::span(early.deadline - early.event.time());
    let summary = match early.to {
        Some(to) => {
            let other = &holds.holds[to];
            let taker = words::who(other.granted);
            story.add(
                other.acquire.invoke,
                format!("{taker} requests the lease{on}"),
            );
            story.add(other.granted, format!("{taker} gets it, {by} too early"));
            format!(
                "{EARLY_EXPIRY}{on} expired at least {by} early: {taker} got it while {holder} still held it"
            )
        }
        None => {
            story.add(
                early.event,
                format!("a renewal is refused as not held, {by} before the lease's deadline"),
            );
            format!("{EARLY_EXPIRY}{on} expired at least {by} early: {holder} could not renew it")
        }
    };
    story.add_faults(history, hold.granted.index()..early.event.index());
    CheckResult::invalid(story.violation(EARLY_EXPIRY, Subject::key(history, hold.key), summary))
}

#[cfg(test)]
mod tests;
