//! Compares the lock and lease checkers with their definitions, over all pairs of operations.

use std::cmp::Reverse;

use checkers::{Reason, Verdict};
use history::{EventRef, History, Kind, Op, Outcome};
use proptest::prelude::*;
use serde_json::json;

use super::{check, completion_index, int_field, is_completion, is_invalid, ops_with_function};
use crate::made::{Answer, cases, header, history, lock_steps};

const GUARDED: [&str; 4] = ["put", "delete", "act", "fence"];

/// A lock grant, with the event that ended it and the reason.
struct Grant<'h> {
    op: Op<'h>,
    event: EventRef<'h>,
    token: Option<i64>,
    end: Option<(EventRef<'h>, &'static str)>,
    /// The earliest possible start of the lease, in ms.
    begun: u64,
}

fn is_grant(op: &Op<'_>) -> bool {
    op.f() == "acquire"
        && op
            .output()
            .is_some_and(|answer| answer.to_json() != json!(false))
}

fn grant_completions<'h>(grants: &[Grant<'h>]) -> Vec<EventRef<'h>> {
    grants.iter().map(|grant| grant.event).collect()
}

fn same_key(a: EventRef<'_>, b: EventRef<'_>) -> bool {
    a.key_id() == b.key_id()
}

fn grants(history: &History) -> Vec<Grant<'_>> {
    let completions: Vec<EventRef<'_>> = history
        .events()
        .filter(|event| {
            is_completion(*event) && is_grant(&event.partner().expect("an invocation").op())
        })
        .collect();

    let mut all: Vec<Grant<'_>> = completions
        .iter()
        .enumerate()
        .map(|(at, &event)| Grant {
            op: event.partner().expect("an invocation").op(),
            event,
            token: int_field(event.value(), "token"),
            end: history
                .events()
                .skip(event.index() + 1)
                .find_map(|later| Some((later, grant_end_reason(&completions, at, later)?))),
            begun: time_ms(event.partner().expect("an invocation")),
        })
        .collect();
    for at in 0..all.len() {
        all[at].begun = lease_start(history, &all, at);
    }
    all
}

/// The earliest start of a lease, in ms. If the acquire waited longer than the ttl, the lease
/// starts after the earlier holds that it would otherwise overlap.
fn lease_start(history: &History, all: &[Grant<'_>], at: usize) -> u64 {
    let (grant, error) = (&all[at], clock_error(history));
    let ttl = int_field(grant.op.input(), "ttl_ms").unwrap_or(100) as u64;
    let (invoked, acknowledged) = (time_ms(grant.op.invoke), time_ms(grant.event));
    if acknowledged - invoked <= ttl {
        return invoked;
    }
    let holds: Vec<(u64, u64)> = all[..at]
        .iter()
        .filter(|other| {
            same_key(other.event, grant.event)
                && other.event.process_id() != grant.event.process_id()
        })
        .map(|other| {
            let until = other.end_ms().min(other.deadline(history, all, usize::MAX));
            (time_ms(other.event), until)
        })
        .filter(|(from, until)| from < until)
        .collect();
    let mut begun = invoked;
    loop {
        let met = holds.iter().filter(|(from, _)| from + error < begun + ttl);
        let over = met.map(|(_, until)| until.saturating_sub(error)).max();
        match over {
            Some(over) if over > begun => begun = over,
            _ => return begun.min(acknowledged),
        }
    }
}

/// The index of the grant that an invocation or unsolicited event belongs to.
fn grant_index(completions: &[EventRef<'_>], event: EventRef<'_>) -> Option<usize> {
    grant_index_as_of(completions, event, event.index())
}

/// The reason why an event ends the grant at index `at`, if it does.
fn grant_end_reason(
    completions: &[EventRef<'_>],
    at: usize,
    event: EventRef<'_>,
) -> Option<&'static str> {
    let grant = completions[at];
    let replaced = completions[at + 1..].iter().any(|later| {
        later.index() == event.index()
            && later.process_id() == grant.process_id()
            && same_key(*later, grant)
    });
    if replaced {
        return Some("replaced");
    }
    let invoked = if is_completion(event) {
        event.partner()?
    } else {
        event
    };
    if grant_index_as_of(completions, invoked, event.index()) != Some(at) {
        return None;
    }
    match (event.f(), event.kind(), event.error()) {
        ("lost", Kind::Info, _) => Some("lost"),
        ("release", Kind::Invoke, _) => Some("released"),
        ("renew", Kind::Fail, None | Some("not-held")) => Some("refused"),
        (f, Kind::Fail, Some("stale-token")) if GUARDED.contains(&f) => Some("stale"),
        (f, Kind::Fail, Some("not-held" | "deadline-passed")) if GUARDED.contains(&f) => {
            Some("lost")
        }
        _ => None,
    }
}

/// The index of the grant that `invoked` belongs to, among those completed before the event index
/// `now`.
fn grant_index_as_of(
    completions: &[EventRef<'_>],
    invoked: EventRef<'_>,
    now: usize,
) -> Option<usize> {
    let known = completions.partition_point(|event| event.index() < now);
    let places = || (0..known).rev();
    let own = |at: &usize| completions[*at].process_id() == invoked.process_id();
    let Some(token) = int_field(invoked.value(), "token") else {
        return places().find(|at| own(at) && same_key(completions[*at], invoked));
    };
    let with_token = |at: &usize| int_field(completions[*at].value(), "token") == Some(token);
    places()
        .find(|at| with_token(at) && same_key(completions[*at], invoked))
        .or_else(|| places().find(|at| with_token(at) && own(at)))
}

impl<'h> Grant<'h> {
    fn index_in(&self, all: &[Grant<'h>]) -> Option<usize> {
        all.iter()
            .position(|grant| grant.event.index() == self.event.index())
    }

    fn end_ms(&self) -> u64 {
        self.end.map_or(u64::MAX, |(event, _)| time_ms(event))
    }

    fn end_index(&self) -> usize {
        self.end.map_or(usize::MAX, |(event, _)| event.index())
    }

    /// The acknowledged renewals of this grant.
    fn renewals(&self, history: &'h History, all: &[Grant<'h>]) -> Vec<Op<'h>> {
        let completions = grant_completions(all);
        let this = self.index_in(all);
        ops_with_function(history, &["renew"])
            .into_iter()
            .filter(|op| op.is_ok() && completion_index(*op) < self.end_index())
            .filter(|op| grant_index_as_of(&completions, op.invoke, completion_index(*op)) == this)
            .collect()
    }

    /// The last renewal acknowledged before the event index `before`.
    fn last_renewal(
        &self,
        history: &'h History,
        all: &[Grant<'h>],
        before: usize,
    ) -> Option<Op<'h>> {
        let renewals = self.renewals(history, all).into_iter();
        let earlier = renewals.filter(|op| completion_index(*op) < before);
        earlier.max_by_key(|op| completion_index(*op))
    }

    /// The invocations of this grant's releases.
    fn releases(&self, history: &'h History, all: &[Grant<'h>]) -> Vec<EventRef<'h>> {
        let completions = grant_completions(all);
        let is_own = |event: &EventRef<'h>| {
            event.kind() == Kind::Invoke
                && event.f() == "release"
                && grant_index(&completions, *event)
                    .is_some_and(|at| all[at].event.index() == self.event.index())
        };
        history.events().filter(is_own).collect()
    }

    /// The events at which the owner released this grant or learned that it was lost.
    fn end_events(&self, history: &'h History, all: &[Grant<'h>]) -> Vec<EventRef<'h>> {
        let mut over = self.releases(history, all);
        over.extend(renewal_refusal_event(history, all, self));
        over
    }

    /// The completion since which the owner has held the lock continuously, judging by the grants
    /// and renewals acknowledged before the event index `before`.
    fn first_continuous_grant(
        &self,
        history: &'h History,
        all: &[Grant<'h>],
        before: usize,
    ) -> EventRef<'h> {
        let own = all.iter().filter(|grant| {
            same_key(grant.event, self.event) && grant.event.process_id() == self.event.process_id()
        });
        let mut acknowledged: Vec<(EventRef<'h>, &Grant<'h>)> = Vec::new();
        for grant in own {
            acknowledged.push((grant.event, grant));
            let renewals = grant.renewals(history, all).into_iter();
            acknowledged
                .extend(renewals.map(|op| (op.completion.expect("a completed operation"), grant)));
        }
        acknowledged.retain(|(event, _)| event.index() < before);
        acknowledged.sort_by_key(|(event, _)| event.index());
        let mut since = acknowledged.last().expect("its own grant").0;
        for (event, grant) in acknowledged.into_iter().rev().skip(1) {
            let between =
                |over: &EventRef<'_>| event.index() < over.index() && over.index() < since.index();
            let lasts = grant.deadline(history, all, event.index() + 1) > time_ms(since);
            if !lasts || grant.end_events(history, all).iter().any(between) {
                break;
            }
            since = event;
        }
        since
    }

    /// Whether a renewal that was still pending at `event` may have shortened the lease to end
    /// before it.
    fn may_expire_by_pending_renewal(
        &self,
        history: &'h History,
        all: &[Grant<'h>],
        event: EventRef<'h>,
    ) -> bool {
        self.renewals(history, all).into_iter().any(|op| {
            let until = self.deadline(history, all, completion_index(op) + 1);
            completion_index(op) >= event.index()
                && may_precede(history, op.invoke, event)
                && until <= time_ms(event) + clock_error(history)
        })
    }

    /// The earliest end of the lease in ms, judging by the renewals acknowledged before the event
    /// index `before`.
    fn deadline(&self, history: &'h History, all: &[Grant<'h>], before: usize) -> u64 {
        let renewal = self.last_renewal(history, all, before);
        let own = int_field(self.op.input(), "ttl_ms").unwrap_or(100);
        let deadline = match renewal {
            Some(op) => {
                op.start() / 1_000_000 + int_field(op.input(), "ttl_ms").unwrap_or(own) as u64
            }
            None => self.begun + own as u64,
        };
        deadline.min(self.deadline_from_unacknowledged_requests(history, all))
    }

    /// The earliest time, in ms, at which the lease may end if an unacknowledged acquire or renewal
    /// replaced its ttl.
    fn deadline_from_unacknowledged_requests(
        &self,
        history: &'h History,
        all: &[Grant<'h>],
    ) -> u64 {
        let completions = grant_completions(all);
        let this = self.index_in(all);
        let last = self.last_renewal(history, all, usize::MAX);
        let since = last.map_or(self.event.index(), completion_index);
        let own = int_field(self.op.input(), "ttl_ms").unwrap_or(100);
        ops_with_function(history, &["acquire", "renew"])
            .into_iter()
            .filter(|op| match op.outcome() {
                Outcome::Ok => op.f() == "renew" || is_grant(op),
                Outcome::Fail => false,
                Outcome::Info => true,
            })
            .filter(|op| since < op.invoke.index() && op.invoke.index() < self.end_index())
            .filter(|op| grant_index(&completions, op.invoke) == this)
            .map(|op| {
                let default = if op.f() == "renew" { own } else { 100 };
                time_ms(op.invoke) + int_field(op.input(), "ttl_ms").unwrap_or(default) as u64
            })
            .min()
            .unwrap_or(u64::MAX)
    }
}

fn time_ms(event: EventRef<'_>) -> u64 {
    event.time() / 1_000_000
}

/// Builds a lock history that declares a clock error of `error` milliseconds.
fn lock_history(steps: &[crate::made::Step], error: u64) -> History {
    let params = json!({
        "drift_ms": 0, "ttl_ms": 100, "slack_ms": 2, "loss_bound_ms": 2, "clock_error_ms": error,
        "fencing": true,
    });
    history(header("lock", params), steps)
}

fn clock_error(history: &History) -> u64 {
    history.header.params["clock_error_ms"]
        .as_u64()
        .expect("the parameter is set")
}

/// The interval in which a grant was definitely held, in ms.
fn definite_hold_interval<'h>(
    history: &'h History,
    all: &[Grant<'h>],
    grant: &Grant<'h>,
) -> (u64, u64) {
    let deadline = grant.deadline(history, all, usize::MAX);
    let end = grant.end_ms().min(deadline);
    let next = grant
        .end
        .filter(|(_, why)| *why == "replaced")
        .map(|(event, _)| event);
    match next.and_then(|event| all.iter().find(|next| next.event.index() == event.index())) {
        // The hold continues in the next grant, if it lasted until then.
        Some(next) if end == time_ms(next.event) => (
            time_ms(grant.event),
            definite_hold_interval(history, all, next).1.max(end),
        ),
        _ => (time_ms(grant.event), end),
    }
}

fn has_two_holders(history: &History) -> bool {
    let error = clock_error(history);
    let all = grants(history);
    let other = |a: &Grant<'_>, b: &Grant<'_>| {
        same_key(a.event, b.event) && a.event.process_id() != b.event.process_id()
    };
    let clash = all.iter().any(|a| {
        all.iter().any(|b| {
            let (of_a, of_b) = (
                definite_hold_interval(history, &all, a),
                definite_hold_interval(history, &all, b),
            );
            other(a, b) && (of_a.0.max(of_b.0)).saturating_add(error) < of_a.1.min(of_b.1)
        })
    });
    let acts = ops_with_function(history, &["act"])
        .into_iter()
        .filter(|op| op.is_ok());
    clash
        || acts.into_iter().any(|act| {
            let (from, to) = (
                time_ms(act.invoke),
                time_ms(act.completion.expect("a completed operation")),
            );
            all.iter().any(|grant| {
                let (since, until) = definite_hold_interval(history, &all, grant);
                same_key(grant.event, act.invoke)
                    && grant.event.process_id() != act.process_id()
                    && since + error <= from
                    && (to + error <= until || until == u64::MAX)
                    && since + error < until
            })
        })
}

/// Whether an event may have preceded an event of another process.
fn may_precede(history: &History, one: EventRef<'_>, other: EventRef<'_>) -> bool {
    let error = clock_error(history);
    one.index() < other.index() || error > 0 && time_ms(one) <= time_ms(other) + error
}

/// Given that grant `b` completed during lease `a`, whether either was granted while the other was
/// still valid.
fn is_granted_too_early<'h>(
    history: &'h History,
    all: &[Grant<'h>],
    a: &Grant<'h>,
    b: &Grant<'h>,
) -> bool {
    let since = a.first_continuous_grant(history, all, b.event.index());
    let mut over = b.end_events(history, all).into_iter();
    let both_on = since.f() != "renew"
        && b.deadline(history, all, b.event.index()) > time_ms(since) + clock_error(history)
        && !over.any(|end| may_precede(history, end, since))
        && !b.may_expire_by_pending_renewal(history, all, since);
    !may_precede(history, b.op.invoke, since) || both_on
}

fn count_grants_before_expiry(history: &History) -> u64 {
    let all = grants(history);
    let entitled = |a: &Grant<'_>, b: &Grant<'_>| {
        let mut over = a.end_events(history, &all).into_iter();
        let is_over = over.any(|end| may_precede(history, end, b.event));
        let replaced = all.iter().any(|c| {
            same_key(c.event, a.event)
                && c.event.process_id() == a.event.process_id()
                && a.event.index() < c.event.index()
                && c.event.index() < b.event.index()
        });
        !is_over && !replaced && !a.may_expire_by_pending_renewal(history, &all, b.event)
    };
    all.iter()
        .filter(|b| {
            all.iter().any(|a| {
                same_key(a.event, b.event)
                    && a.event.process_id() != b.event.process_id()
                    && a.event.index() < b.event.index()
                    && entitled(a, b)
                    && a.deadline(history, &all, b.event.index())
                        > time_ms(b.event) + clock_error(history)
                    && is_granted_too_early(history, &all, a, b)
            })
        })
        .count() as u64
}

/// The completion of a renewal of `grant` that was refused as `not-held`, if nothing but a `lost`
/// event had ended the grant before.
fn renewal_refusal_event<'h>(
    history: &'h History,
    all: &[Grant<'h>],
    grant: &Grant<'h>,
) -> Option<EventRef<'h>> {
    let completions = grant_completions(all);
    let mut found = None;
    for op in ops_with_function(history, &["renew"]) {
        let under = grant_index_as_of(&completions, op.invoke, completion_index(op));
        let this = under.is_some_and(|at| all[at].event.index() == grant.event.index());
        if !this || op.outcome() != Outcome::Fail || op.error() != Some("not-held") {
            continue;
        }
        let counts = match grant.end {
            None => true,
            Some((event, why)) => {
                event.index() >= completion_index(op)
                    || (why == "lost" && event.index() > op.invoke.index())
            }
        };
        let releases = grant.releases(history, all);
        if counts
            && releases
                .iter()
                .all(|release| release.index() > completion_index(op))
        {
            found = op.completion;
        }
    }
    found
}

fn count_renewals_refused_before_expiry(history: &History) -> u64 {
    let all = grants(history);
    all.iter()
        .filter(|grant| {
            renewal_refusal_event(history, &all, grant)
                .is_some_and(|event| grant.deadline(history, &all, usize::MAX) > time_ms(event))
        })
        .count() as u64
}

/// Counts the acquires that were refused after every possible lease had expired.
fn count_refusals_after_expiry(history: &History) -> u64 {
    let asks = ops_with_function(history, &["acquire", "renew"]);
    let says_held = |op: &Op<'_>| match op.outcome() {
        Outcome::Ok => !is_grant(op),
        Outcome::Fail => matches!(op.error(), None | Some("held")),
        Outcome::Info => false,
    };
    let gives = |op: &Op<'_>| match op.f() {
        "renew" => op.outcome() != Outcome::Fail,
        _ => is_grant(op) || op.outcome() == Outcome::Info,
    };
    asks.iter()
        .filter(|attempt| attempt.f() == "acquire" && says_held(attempt))
        .filter(|attempt| {
            let before: Vec<&Op<'_>> = asks
                .iter()
                .filter(|op| {
                    let refused = attempt.completion.expect("a completed operation");
                    let error = clock_error(history);
                    same_key(op.invoke, attempt.invoke)
                        && (op.invoke.index() < refused.index()
                            || time_ms(op.invoke) < time_ms(refused) + error)
                        && gives(op)
                })
                .collect();
            let over = before.iter().map(|op| match op.completion {
                None => u64::MAX,
                Some(event) => {
                    time_ms(event) + int_field(op.input(), "ttl_ms").unwrap_or(100) as u64 + 2
                }
            });
            before.iter().any(|op| is_grant(op))
                && over.max().is_some_and(|over| {
                    time_ms(attempt.invoke) > over.saturating_add(clock_error(history))
                })
        })
        .count() as u64
}

/// Counts the holders that kept acting for more than 2 ms after they lost their lock.
fn count_holders_active_after_loss(history: &History) -> u64 {
    let all = grants(history);
    let completions = grant_completions(&all);
    let late = |at: &usize| {
        let grant = &all[*at];
        let failure = history
            .events()
            .filter(|event| event.kind() == Kind::Fail)
            .filter_map(|event| {
                Some((
                    event.partner()?.index(),
                    grant_end_reason(&completions, *at, event)?,
                ))
            })
            .find(|&(invoked, _)| invoked < grant.end_index());
        let noticed = match (failure, grant.end) {
            (Some((invoked, "refused" | "stale")), _) => Some(invoked),
            (None, Some((event, "lost"))) => Some(event.index()),
            _ => None,
        };
        let acted = ops_with_function(history, &GUARDED)
            .into_iter()
            .filter(|op| op.outcome() != Outcome::Fail || op.error() == Some("stale-token"))
            .filter(|op| grant_index(&completions, op.invoke) == Some(*at))
            .map(|op| op.invoke.index())
            .max();
        let Some(evidence) = noticed.max(acted) else {
            return false;
        };
        let successor = all
            .iter()
            .filter(|other| {
                same_key(other.event, grant.event)
                    && other.event.process_id() != grant.event.process_id()
                    && !may_precede(history, other.op.invoke, grant.event)
            })
            .map(|other| time_ms(other.event) + clock_error(history))
            .min();
        let attempts = ops_with_function(history, &["renew"])
            .into_iter()
            .filter(|op| {
                op.completion.is_some()
                    && op.outcome() != Outcome::Fail
                    && grant_index_as_of(&completions, op.invoke, completion_index(*op))
                        == Some(*at)
            });
        let last = attempts
            .map(|op| time_ms(op.completion.expect("a completed operation")))
            .max();
        let renewal = grant.last_renewal(history, &all, usize::MAX);
        let ttl = renewal.and_then(|op| int_field(op.input(), "ttl_ms"));
        let ttl = ttl.or(int_field(grant.op.input(), "ttl_ms")).unwrap_or(100) as u64;
        let expired = last.unwrap_or(0).max(time_ms(grant.event)) + ttl;
        let lost = successor.unwrap_or(u64::MAX).min(expired);
        time_ms(history.event(evidence)) > lost.saturating_add(2)
    };
    (0..all.len()).filter(late).count() as u64
}

/// The number of accepted stale writes, and whether fencing tokens were granted out of order.
/// `is_before` decides whether a completion precedes an invocation.
fn count_stale_writes_and_check_token_order(
    history: &History,
    is_before: &dyn Fn(EventRef<'_>, EventRef<'_>) -> bool,
) -> (u64, bool) {
    let before = |answered: &Op<'_>, invoked: &Op<'_>| {
        let answer = answered.completion;
        answer.is_some_and(|answer| is_before(answer, invoked.invoke))
    };
    let guarded: Vec<Op<'_>> = ops_with_function(history, &GUARDED);
    let mut gets = ops_with_function(history, &["get"]);
    gets.retain(|op| op.is_ok());
    let content = |op: &Op<'_>| {
        let value = op
            .output()
            .filter(|_| op.f() == "get")
            .unwrap_or(op.input());
        (
            op.key_id(),
            int_field(value, "v"),
            int_field(value, "token"),
        )
    };
    let token = |op: &Op<'_>| content(op).2;
    let source = |get: &Op<'_>| {
        let mut puts = guarded
            .iter()
            .filter(|put| content(put) == content(get) && !before(get, put));
        puts.next().filter(|_| puts.next().is_none())
    };
    let reads = |op: &Op<'_>| -> Vec<_> {
        let is_of_it =
            |get: &&Op<'_>| source(get).is_some_and(|put| put.invoke.index() == op.invoke.index());
        gets.iter().filter(is_of_it).collect()
    };
    let applied_before = |op: &Op<'_>, other: &Op<'_>| {
        op.is_ok() && before(op, other) || reads(op).iter().any(|get| before(get, other))
    };
    let newer = |op: &Op<'_>| -> Vec<_> {
        let is_newer = |other: &&Op<'_>| {
            other.is_ok() && same_key(other.invoke, op.invoke) && token(other) > token(op)
        };
        guarded.iter().chain(&gets).filter(is_newer).collect()
    };
    let seq = |op: &Op<'_>| op.output().and_then(|answer| int_field(answer, "seq"));
    let order_holds = |key: Option<u32>| {
        let with_seq = || {
            guarded
                .iter()
                .filter(|op| op.key_id() == key && seq(op).is_some())
        };
        with_seq().all(|a| {
            with_seq().all(|b| {
                let same = a.invoke.index() == b.invoke.index();
                same || (seq(a) != seq(b) && (!applied_before(a, b) || seq(a) < seq(b)))
            })
        })
    };
    let by_time = |op: &Op<'_>| newer(op).iter().any(|other| before(other, op));
    let by_seq = |op: &Op<'_>| {
        order_holds(op.key_id())
            && newer(op)
                .iter()
                .any(|other| seq(other).is_some() && seq(other) < seq(op))
    };
    let by_read = |op: &Op<'_>| {
        reads(op).iter().any(|get| {
            let visible = newer(op)
                .into_iter()
                .filter(|other| other.f() != "fence" && before(other, get));
            let newest =
                visible.max_by_key(|other| (token(other), Reverse(completion_index(**other))));
            newest.is_some_and(|newest| {
                let write = source(newest).filter(|_| newest.f() == "get");
                !applied_before(op, write.unwrap_or(newest))
            })
        })
    };
    let count = guarded
        .iter()
        .filter(|op| token(op).is_some() && (op.is_ok() || !reads(op).is_empty()))
        .filter(|op| by_time(op) || by_seq(op) || by_read(op))
        .count();
    let all = grants(history);
    let disorder = all.iter().any(|a| {
        all.iter().any(|b| {
            let twice = a.token.is_some()
                && a.token == b.token
                && a.event.process_id() != b.event.process_id();
            let back = before(&a.op, &b.op) && a.token > b.token && b.token.is_some();
            same_key(a.event, b.event) && (twice || back)
        })
    });
    (count as u64, disorder)
}

/// The milliseconds in which two processes believed that they held the same lock.
fn overlapping_holder_ms(history: &History) -> u64 {
    let all = grants(history);
    let end = history.end() / 1_000_000;
    let keys: Vec<Option<u32>> = (0..history.key_count() as u32).map(Some).collect();
    let mut total = 0;
    for key in keys {
        for instant in 0..end {
            let mut who: Vec<u32> = all
                .iter()
                .filter(|grant| {
                    let held = time_ms(grant.event)..grant.end_ms();
                    grant.event.key_id() == key && held.contains(&instant)
                })
                .map(|grant| grant.event.process_id())
                .collect();
            who.sort_unstable();
            who.dedup();
            total += u64::from(who.len() > 1);
        }
    }
    total
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn mutual_exclusion_matches_the_oracle(steps in lock_steps(), error in 0u64..4) {
        let sample = lock_history(&steps, error);
        prop_assert_eq!(is_invalid("mutual-exclusion", &sample), has_two_holders(&sample));
    }

    #[test]
    fn lease_early_matches_the_oracle(steps in lock_steps(), error in 0u64..4) {
        let sample = lock_history(&steps, error);
        let found = check("lease-early", &sample);
        prop_assert_eq!(found.counted("given_early").unwrap_or(0), count_grants_before_expiry(&sample));
        prop_assert_eq!(found.counted("refused_early").unwrap_or(0), count_renewals_refused_before_expiry(&sample));
        prop_assert_eq!(
            found.verdict == Verdict::Invalid,
            count_grants_before_expiry(&sample) + count_renewals_refused_before_expiry(&sample) > 0
        );
    }

    #[test]
    fn lease_stuck_matches_the_oracle(steps in lock_steps(), error in 0u64..4) {
        let sample = lock_history(&steps, error);
        let found = check("lease-stuck", &sample);
        prop_assert_eq!(found.counted("refused_too_late").unwrap_or(0), count_refusals_after_expiry(&sample));
    }

    #[test]
    fn loss_notice_matches_the_oracle(steps in lock_steps(), error in 0u64..4) {
        let sample = lock_history(&steps, error);
        let found = check("loss-notice", &sample);
        prop_assert_eq!(found.counted("noticed_late").unwrap_or(0), count_holders_active_after_loss(&sample));
    }

    #[test]
    fn stale_writes_matches_the_oracle(mut steps in lock_steps()) {
        // Sequence gaps this wide prove nothing. Informative ones are tested in `resources.rs`.
        for step in &mut steps {
            if let Answer::Ok(answer) = &mut step.answer
                && let Some(seq) = answer["seq"].as_u64()
            {
                answer["seq"] = json!(seq * 100);
            }
        }
        let sample = lock_history(&steps, 0);
        let found = check("stale-writes", &sample);
        let (count, disorder) = count_stale_writes_and_check_token_order(&sample, &|answer, invoked| answer.index() < invoked.index());
        prop_assert_eq!(found.counted("stale_accepted").unwrap_or(0), count);
        prop_assert_eq!(found.counted("tokens_out_of_order").unwrap_or(0) > 0, disorder);
        prop_assert_eq!(found.verdict == Verdict::Invalid, count > 0 || disorder);
    }

    /// With imprecise clocks, only definite violations are reported.
    #[test]
    fn stale_writes_matches_the_oracle_with_clock_error(mut steps in lock_steps(), error in 0u64..4) {
        for step in &mut steps {
            // Remove sequence numbers, because their order does not depend on clocks.
            if let Answer::Ok(answer) = &mut step.answer
                && let Some(answer) = answer.as_object_mut()
            {
                answer.remove("seq");
            }
        }
        let params = json!({"ties": "concurrent", "clock_error_ms": error, "fencing": true});
        let sample = history(header("lock", params), &steps);
        let (count, disorder) = count_stale_writes_and_check_token_order(&sample, &|answer, invoked| {
            let is_own = answer.process_id() == invoked.process_id();
            is_own && answer.index() < invoked.index() || time_ms(answer) + error < time_ms(invoked)
        });
        let as_recorded = count_stale_writes_and_check_token_order(&sample, &|answer, invoked| answer.index() < invoked.index());
        match check("stale-writes", &sample).verdict {
            Verdict::Invalid => prop_assert!(count > 0 || disorder),
            // The timestamps also allow the recorded order, which may be valid: the put that a get
            // returned may then have been invoked after the get, which proves nothing about it.
            Verdict::Valid => prop_assert!(count == 0 && !disorder || as_recorded == (0, false)),
            Verdict::Unknown(Reason::NotApplicable(_) | Reason::Coverage(_)) => {}
            other => prop_assert!(false, "{other:?}"),
        }
    }

    #[test]
    fn overlapping_holder_time_matches_the_oracle(steps in lock_steps()) {
        let sample = lock_history(&steps, 0);
        let found = check("split-brain", &sample);
        prop_assert_eq!(found.counted("overlapping_holders").unwrap_or(0), overlapping_holder_ms(&sample));
    }
}
