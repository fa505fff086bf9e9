//! The lock properties, judged by what a library claims: for a conversation, and for a client that
//! passes on its library's signal of a loss.
//!
//! A library that renews by itself does not say when it did, so no lease can be dated. Instead, a
//! holder is *healthy* while no fault has touched it or the servers, and must then keep its lock. Any
//! other holder may lose it, and must stop claiming it.

mod counts;
mod standstills;
#[cfg(test)]
mod tests;
mod wire;

use analysis::faults::{Fault, ProcessEffect, active_periods};
use analysis::holds::{Drift, End, Hold, Holds, RENEWS, verdict_without_grants};
use analysis::host::downgrade_for_host_problem;
use analysis::host::runnable::RunnableTime;
use history::{EventRef, History, Lease};

pub use self::counts::{BROKEN_CALLS, LEASE_LIMITS, MISSED_GRANTS};
pub use self::standstills::SCRIPT_ENDED;
pub(crate) use self::standstills::check_standstills;
use self::standstills::thread_name;
pub use self::wire::MESSAGE;
use crate::words::{self, Story};
use crate::{CheckResult, Subject, ViolationKind, actors};

const TWO_HOLDERS: ViolationKind = ViolationKind::new("two-holders", "Two holders");
const UNNOTICED_LOSS: ViolationKind = ViolationKind::new("unnoticed-loss", "Unnoticed loss");
const HEALTHY_HOLDER: ViolationKind = ViolationKind::new("healthy-holder", "Healthy holder");
const LATE_SIGNAL: ViolationKind = ViolationKind::new("late-signal", "Late signal");

/// A signal may follow the successor's grant by this share of the lease, because timers differ.
const SIGNAL_TOLERANCE: u64 = 10;
/// A host that takes this share of a lease from a node may cost a healthy holder its lock.
const HOST_TOLERANCE: u64 = 3;

pub(crate) fn applies(history: &History) -> bool {
    history.header.param_str("evidence") == Some("claims")
}

struct Claims<'h> {
    history: &'h History,
    holds: Holds<'h>,
    faults: Vec<Fault<'h>>,
    host: RunnableTime,
    renews_itself: bool,
    ttl: u64,
}

/// `mutual-exclusion`: no two holders that may both rely on the lock, and no claim that persists.
pub(crate) fn check_exclusion(history: &History) -> CheckResult {
    let claims = Claims::of(history);
    let overlaps = claims.overlaps();
    let both = overlaps
        .iter()
        .filter_map(|&(first, second)| claims.two_holders(first, second));
    let unnoticed = claims
        .losses()
        .into_iter()
        .filter_map(|(loser, winner)| claims.unnoticed_loss(loser, winner));
    let mut result = claims.conclude(both.chain(unnoticed), "grants");
    if result.counterexample.is_none() && !overlaps.is_empty() {
        result = result.count(LEASE_LIMITS, overlaps.len() as u64).blind_spot(
            "a holder with a fault still claimed the lock when another got it, which only a fencing token makes safe",
        );
        if overlaps
            .iter()
            .any(|(_, second)| wire::hides_decision(history, second))
        {
            result = result.blind_spot(
                "a wrong grant cannot be told from a late one, because the messages do not show which request acquired the lock",
            );
        }
    }
    result
}

/// `lease-early`: a healthy holder keeps its lock.
pub(crate) fn check_healthy_holders(history: &History) -> CheckResult {
    let claims = Claims::of(history);
    claims.conclude(
        claims
            .holds
            .holds
            .iter()
            .filter_map(|hold| claims.loss_without_fault(hold)),
        "leases",
    )
}

/// `loss-notice`: a holder that runs is told of its loss before the successor's grant.
pub(crate) fn check_signals(history: &History) -> CheckResult {
    let claims = Claims::of(history);
    claims.conclude(
        claims
            .losses()
            .into_iter()
            .filter_map(|(loser, winner)| claims.late_signal(loser, winner)),
        "grants",
    )
}

impl<'h> Claims<'h> {
    fn of(history: &'h History) -> Claims<'h> {
        let mut holds = Holds::of(history);
        holds
            .holds
            .retain(|hold| !standstills::is_warm_up(hold.acquire));
        let granted = holds.holds.iter().filter_map(|hold| hold.ttl).max();
        Claims {
            history,
            holds,
            faults: active_periods(history),
            host: RunnableTime::of(history),
            renews_itself: RENEWS.word(&history.header) == "background",
            ttl: granted
                .max(Lease::default_ns(&history.header))
                .unwrap_or(u64::MAX),
        }
    }

    /// The first violation, or else the first doubt.
    fn conclude(&self, found: impl Iterator<Item = CheckResult>, count: &str) -> CheckResult {
        if self.holds.holds.is_empty() {
            return verdict_without_grants(self.history, "no lock was granted");
        }
        let worst = found.min_by_key(|it| it.counterexample.is_none());
        worst
            .unwrap_or_else(CheckResult::valid)
            .count(count, self.holds.holds.len() as u64)
    }

    /// The faults that may have touched a hold by this time. A lease after a fault, the library must
    /// know what has become of its session.
    fn faults_on(&self, hold: &Hold<'h>, until: u64) -> impl Iterator<Item = &Fault<'h>> {
        let (node, from) = (
            actors::node(self.history, hold.granted.process()),
            hold.granted.time(),
        );
        self.faults.iter().filter(move |fault| {
            fault.begin_time() <= until
                && from <= fault.end_time().saturating_add(self.ttl)
                && (fault.affects_servers() || node.is_none_or(|(node, _)| fault.involves(node)))
        })
    }

    fn is_healthy(&self, hold: &Hold<'h>, until: u64) -> bool {
        self.faults_on(hold, until).next().is_none()
    }

    /// Whether a hold was granted after its faults had ended, and they began too recently for a lease
    /// to have expired by this time.
    fn is_fresh(&self, hold: &Hold<'h>, at: u64) -> bool {
        let is_recent = |since: u64| at.saturating_sub(since) < self.ttl / 2;
        is_recent(hold.acquire.start())
            && self.faults_on(hold, at).all(|fault| {
                !fault.affects_servers()
                    && fault.end_time() < hold.granted.time()
                    && is_recent(fault.begin_time())
            })
    }

    /// Each hold with one that another client was granted before the first had ended for its holder.
    fn overlaps(&self) -> Vec<(&Hold<'h>, &Hold<'h>)> {
        let (all, mut pairs) = (&self.holds.holds, Vec::new());
        for group in self.holds.by_key() {
            for (at, first) in group.iter().map(|&it| &all[it]).enumerate() {
                let later = group[at + 1..]
                    .iter()
                    .map(|&it| &all[it])
                    .take_while(|it| it.granted.time() < first.end_time());
                pairs.extend(
                    later
                        .filter(|it| it.owner != first.owner)
                        .map(|second| (first, second)),
                );
            }
        }
        pairs
    }

    /// The overlaps in which the loser is known, as the loser and the winner. A grant may arrive late.
    fn losses(&self) -> Vec<(&Hold<'h>, &Hold<'h>)> {
        let order = |(first, second): (_, _)| {
            let (first, second): (&Hold<'h>, &Hold<'h>) = (first, second);
            match [first, second].map(|it| self.is_healthy(it, second.granted.time())) {
                [true, false] => Some((second, first)),
                [false, true] => Some((first, second)),
                [false, false] if first.granted.time() < second.acquire.start() => {
                    Some((first, second))
                }
                _ => None,
            }
        };
        self.overlaps()
            .into_iter()
            .filter(|_| self.renews_itself)
            .filter_map(order)
            .collect()
    }

    fn two_holders(&self, first: &Hold<'h>, second: &Hold<'h>) -> Option<CheckResult> {
        let at = second.granted.time();
        let may_rely = |hold: &Hold<'h>| {
            if self.renews_itself {
                self.is_healthy(hold, at) || self.is_fresh(hold, at)
            } else {
                at < hold.certain_end(Drift::of_header(self.history))
            }
        };
        let why = if may_rely(first).then(|| may_rely(second))? {
            String::new()
        } else {
            let command = wire::deciding_request_since(self.history, second, first.granted.time())?;
            format!(", although the server answered {command} during that hold")
        };
        let (old, new) = (thread_name(first.granted), thread_name(second.granted));
        let renewals = [first, second].into_iter().filter_map(|hold| {
            hold.renewals
                .iter()
                .find(|it| it.op.start() > at)?
                .op
                .completion
        });
        let found = self.explain(
            TWO_HOLDERS,
            &[first, second],
            renewals,
            format!("{new} got the lock while {old} held it{why}"),
        );
        // A holder whose lease the host had cost it would not go on claiming it for another lease.
        let is_confirmed = first
            .renewals
            .last()
            .is_some_and(|it| it.op.start().saturating_sub(at) > self.ttl);
        Some(self.unless_host(
            found,
            self.renews_itself && !is_confirmed && self.was_delayed(first, at),
        ))
    }

    fn unnoticed_loss(&self, loser: &Hold<'h>, winner: &Hold<'h>) -> Option<CheckResult> {
        let claimed = loser.renewals.last()?.op.start();
        let healed = self.faults_on(loser, claimed).map(Fault::end_time).max()?;
        self.stale_claim(UNNOTICED_LOSS, (loser, winner), healed, self.ttl)
    }

    /// Whether a fault may have delayed a grant until its lock was lost: beyond the successor's grant,
    /// or for a whole lease.
    fn is_granted_late(&self, loser: &Hold<'h>, winner: &Hold<'h>) -> bool {
        let granted = loser.granted.time();
        self.faults_on(loser, granted).any(|fault| {
            let delayed_since = fault.begin_time().max(loser.acquire.start());
            winner.granted.time() <= granted || granted.saturating_sub(delayed_since) >= self.ttl
        })
    }

    /// No library can give a signal while it is paused or parked, or before a grant that arrives late.
    fn late_signal(&self, loser: &Hold<'h>, winner: &Hold<'h>) -> Option<CheckResult> {
        let is_unfair = |fault: &Fault<'_>| {
            fault.process_effect() == ProcessEffect::Frozen
                || fault.parked_function().is_some()
                || fault.affects_servers()
        };
        if self.is_granted_late(loser, winner)
            || self.faults_on(loser, loser.end_time()).any(is_unfair)
        {
            return None;
        }
        self.stale_claim(LATE_SIGNAL, (loser, winner), 0, self.ttl / SIGNAL_TOLERANCE)
    }

    /// A claim that outlasts both grants, and the time `from`, by more than the bound.
    fn stale_claim(
        &self,
        kind: ViolationKind,
        (loser, winner): (&Hold<'h>, &Hold<'h>),
        from: u64,
        bound: u64,
    ) -> Option<CheckResult> {
        let (claim, from) = (
            loser.renewals.last()?.op,
            from.max(loser.granted.time()).max(winner.granted.time()),
        );
        if claim.start().saturating_sub(from) <= bound {
            return None;
        }
        let (old, new) = (thread_name(loser.granted), thread_name(winner.granted));
        let late = words::span(claim.start() - winner.granted.time());
        let found = self.explain(
            kind,
            &[loser, winner],
            claim.completion,
            format!("{old} still claimed the lock {late} after {new} had got it"),
        );
        Some(self.unless_host(found, self.host.between(from, claim.start()) <= bound))
    }

    fn loss_without_fault(&self, hold: &Hold<'h>) -> Option<CheckResult> {
        let (end, _) = hold
            .end
            .filter(|(_, why)| matches!(why, End::Lost | End::RenewRefused))?;
        // After a wait, the lease is younger than the request, unless a fault on another client blocked the server.
        let was_blocked = self.faults.iter().any(|it| {
            it.begin_time() <= hold.granted.time() && hold.acquire.start() <= it.end_time()
        });
        let young = hold
            .granted
            .time()
            .saturating_add(hold.ttl.unwrap_or(0) / 2);
        let deadline = hold
            .deadline(Drift::of_header(self.history))
            .filter(|_| !self.renews_itself);
        if !self.is_healthy(hold, end.time())
            || deadline.is_some_and(|it| it <= end.time() && (was_blocked || young <= end.time()))
        {
            return None;
        }
        let after = words::span(end.time().saturating_sub(hold.granted.time()));
        let what = format!(
            "{} lost the lock {after} after its grant, without a fault of its own",
            thread_name(end)
        );
        Some(self.unless_host(
            self.explain(HEALTHY_HOLDER, &[hold], None, what),
            self.was_delayed(hold, end.time()),
        ))
    }

    /// Whether the host delayed renewals much in any lease of a hold before this time. A library may
    /// notice a loss late, and a renewal waits first for its client and then for a server.
    fn was_delayed(&self, hold: &Hold<'h>, at: u64) -> bool {
        let step = usize::try_from(self.ttl / 4).unwrap_or(usize::MAX).max(1);
        let ends = (hold.granted.time().min(at)..=at).rev().step_by(step);
        ends.map(|to| (to.saturating_sub(self.ttl), to))
            .any(|(from, to)| {
                let mut waits = Vec::from_iter(self.host.waits_in(&vec![(from, to)]).into_values());
                waits.sort_unstable();
                let second_wait = waits.iter().nth_back(1).copied().unwrap_or(0);
                (to - from).saturating_sub(self.host.between(from, to)) + second_wait
                    > self.ttl / HOST_TOLERANCE
            })
    }

    fn unless_host(&self, found: CheckResult, is_doubtful: bool) -> CheckResult {
        if is_doubtful {
            downgrade_for_host_problem(found, &self.host.description)
        } else {
            found
        }
    }

    fn explain(
        &self,
        kind: ViolationKind,
        holds: &[&Hold<'h>],
        renewals: impl IntoIterator<Item = EventRef<'h>>,
        what: String,
    ) -> CheckResult {
        let mut story = Story::default();
        for hold in holds {
            let who = thread_name(hold.granted);
            story.add(hold.acquire.invoke, format!("{who} asks for the lock"));
            story.add(hold.granted, format!("{who} gets it"));
            if let Some((end, End::Lost | End::RenewRefused)) = hold.end {
                story.add(end, format!("{who} learns that it is lost"));
            }
        }
        for renewal in renewals {
            story.add(
                renewal,
                format!(
                    "{} is told that it still has the lock",
                    thread_name(renewal)
                ),
            );
        }
        story.add_faults_within(self.history);
        let summary = format!("{kind}: {what}");
        CheckResult::invalid(story.violation(
            kind,
            Subject::key(self.history, holds[0].key),
            summary,
        ))
    }
}
