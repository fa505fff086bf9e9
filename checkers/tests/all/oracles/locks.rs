//! The checkers of locks and leases against their definitions, over all pairs.

use std::cmp::Reverse;

use checkers::{Reason, Verdict};
use history::{EventRef, History, Kind, Op, Outcome};
use proptest::prelude::*;
use serde_json::json;

use super::{answered, check, int, is_answer, ops, reports};
use crate::made::{Answer, cases, header, history, lock_steps};

const GUARDED: [&str; 4] = ["put", "delete", "act", "fence"];

/// A grant, with where and why it ended for its holder.
struct Grant<'h> {
    op: Op<'h>,
    event: EventRef<'h>,
    token: Option<i64>,
    end: Option<(EventRef<'h>, &'static str)>,
    /// Since when its lease was counted, at the earliest; ms.
    begun: u64,
}

fn is_grant(op: &Op<'_>) -> bool {
    op.f() == "acquire"
        && op
            .output()
            .is_some_and(|answer| answer.to_json() != json!(false))
}

fn same_key(a: EventRef<'_>, b: EventRef<'_>) -> bool {
    a.key_id() == b.key_id()
}

fn grants(history: &History) -> Vec<Grant<'_>> {
    let mut answers: Vec<EventRef<'_>> = history
        .events()
        .filter(|event| is_answer(*event) && is_grant(&event.partner().expect("asked").op()))
        .collect();
    answers.sort_by_key(|event| event.index());
    let mut all: Vec<Grant<'_>> = answers
        .iter()
        .enumerate()
        .map(|(at, &event)| Grant {
            op: event.partner().expect("asked").op(),
            event,
            token: int(event.value(), "token"),
            end: history
                .events()
                .skip(event.index() + 1)
                .find_map(|later| Some((later, ends(&answers, at, later)?))),
            begun: ms(event.partner().expect("asked")),
        })
        .collect();
    for at in 0..all.len() {
        all[at].begun = begun(history, &all, at);
    }
    all
}

/// Since when a lease was counted that was waited for longer than its ttl: it came after all that
/// it was still on to meet, if it came before them.
fn begun(history: &History, all: &[Grant<'_>], at: usize) -> u64 {
    let (grant, error) = (&all[at], clock_error(history));
    let ttl = int(grant.op.input(), "ttl_ms").unwrap_or(100) as u64;
    let (asked, told) = (ms(grant.op.invoke), ms(grant.event));
    if told - asked <= ttl {
        return asked;
    }
    let holds: Vec<(u64, u64)> = all[..at]
        .iter()
        .filter(|other| {
            same_key(other.event, grant.event)
                && other.event.process_id() != grant.event.process_id()
        })
        .map(|other| {
            let end = other.end.map_or(u64::MAX, |(event, _)| ms(event));
            let until = end.min(other.deadline(history, all, usize::MAX));
            (ms(other.event), until)
        })
        .filter(|(from, until)| from < until)
        .collect();
    let mut begun = asked;
    loop {
        let met = holds.iter().filter(|(from, _)| from + error < begun + ttl);
        let over = met.map(|(_, until)| until.saturating_sub(error)).max();
        match over {
            Some(over) if over > begun => begun = over,
            _ => return begun.min(told),
        }
    }
}

/// The grant, by its place, under which an invocation or an unasked event is done.
fn under(answers: &[EventRef<'_>], event: EventRef<'_>) -> Option<usize> {
    under_at(answers, event, event.index())
}

/// Whether an event ends the grant at this place, and why.
fn ends(answers: &[EventRef<'_>], at: usize, event: EventRef<'_>) -> Option<&'static str> {
    let grant = answers[at];
    let replaced = answers[at + 1..].iter().any(|later| {
        later.index() == event.index()
            && later.process_id() == grant.process_id()
            && same_key(*later, grant)
    });
    if replaced {
        return Some("replaced");
    }
    let asked = if is_answer(event) {
        event.partner()?
    } else {
        event
    };
    if under_at(answers, asked, event.index()) != Some(at) {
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

/// As [`under`], checked by what had been granted when the answer came.
fn under_at(answers: &[EventRef<'_>], asked: EventRef<'_>, now: usize) -> Option<usize> {
    let known = answers.partition_point(|event| event.index() < now);
    let places = || (0..known).rev();
    let own = |at: &usize| answers[*at].process_id() == asked.process_id();
    let Some(token) = int(asked.value(), "token") else {
        return places().find(|at| own(at) && same_key(answers[*at], asked));
    };
    let with_token = |at: &usize| int(answers[*at].value(), "token") == Some(token);
    places()
        .find(|at| with_token(at) && same_key(answers[*at], asked))
        .or_else(|| places().find(|at| with_token(at) && own(at)))
}

impl<'h> Grant<'h> {
    fn end_index(&self) -> usize {
        self.end.map_or(usize::MAX, |(event, _)| event.index())
    }

    /// The renewals that were acknowledged to it.
    fn renewals(&self, history: &'h History, all: &[Grant<'h>]) -> Vec<Op<'h>> {
        let answers: Vec<EventRef<'h>> = all.iter().map(|grant| grant.event).collect();
        let this = all
            .iter()
            .position(|grant| grant.event.index() == self.event.index());
        ops(history, &["renew"])
            .into_iter()
            .filter(|op| op.is_ok() && answered(*op) < self.end_index())
            .filter(|op| under_at(&answers, op.invoke, answered(*op)) == this)
            .collect()
    }

    /// The last of them before an event.
    fn renewal(&self, history: &'h History, all: &[Grant<'h>], before: usize) -> Option<Op<'h>> {
        let renewals = self.renewals(history, all).into_iter();
        let earlier = renewals.filter(|op| answered(*op) < before);
        earlier.max_by_key(|op| answered(*op))
    }

    /// Where its owner asked for its release.
    fn given_up(&self, history: &'h History, all: &[Grant<'h>]) -> Vec<EventRef<'h>> {
        let answers: Vec<EventRef<'h>> = all.iter().map(|grant| grant.event).collect();
        let is_own = |event: &EventRef<'h>| {
            event.kind() == Kind::Invoke
                && event.f() == "release"
                && under(&answers, *event)
                    .is_some_and(|at| all[at].event.index() == self.event.index())
        };
        history.events().filter(is_own).collect()
    }

    /// Where its owner gave it up, or was told that it is gone.
    fn over(&self, history: &'h History, all: &[Grant<'h>]) -> Vec<EventRef<'h>> {
        let mut over = self.given_up(history, all);
        over.extend(refusal(history, all, self));
        over
    }

    /// The answer since which its owner had the lock without a break, by what was acknowledged
    /// before an event.
    fn since(&self, history: &'h History, all: &[Grant<'h>], before: usize) -> EventRef<'h> {
        let own = all.iter().filter(|grant| {
            same_key(grant.event, self.event) && grant.event.process_id() == self.event.process_id()
        });
        let mut told: Vec<(EventRef<'h>, &Grant<'h>)> = Vec::new();
        for grant in own {
            told.push((grant.event, grant));
            let renewals = grant.renewals(history, all).into_iter();
            told.extend(renewals.map(|op| (op.completion.expect("answered"), grant)));
        }
        told.retain(|(event, _)| event.index() < before);
        told.sort_by_key(|(event, _)| event.index());
        let mut since = told.last().expect("its own grant").0;
        for (event, grant) in told.into_iter().rev().skip(1) {
            let between =
                |over: &EventRef<'_>| event.index() < over.index() && over.index() < since.index();
            let lasts = grant.deadline(history, all, event.index() + 1) > ms(since);
            if !lasts || grant.over(history, all).iter().any(between) {
                break;
            }
            since = event;
        }
        since
    }

    /// Whether a renewal that was not acknowledged before an event may have ended its lease before.
    fn is_cut_short(&self, history: &'h History, all: &[Grant<'h>], event: EventRef<'h>) -> bool {
        self.renewals(history, all).into_iter().any(|op| {
            let until = self.deadline(history, all, answered(op) + 1);
            answered(op) >= event.index()
                && may_precede(history, op.invoke, event)
                && until <= ms(event) + clock_error(history)
        })
    }

    /// When its lease ends at the earliest, by what was acknowledged before an event; ms.
    fn deadline(&self, history: &'h History, all: &[Grant<'h>], before: usize) -> u64 {
        let renewal = self.renewal(history, all, before);
        let own = int(self.op.input(), "ttl_ms").unwrap_or(100);
        let deadline = match renewal {
            Some(op) => op.start() / 1_000_000 + int(op.input(), "ttl_ms").unwrap_or(own) as u64,
            None => self.begun + own as u64,
        };
        deadline.min(self.shortened(history, all))
    }

    /// When a request of its owner, after the last renewal that was acknowledged to it, may have
    /// ended its lease; ms.
    fn shortened(&self, history: &'h History, all: &[Grant<'h>]) -> u64 {
        let answers: Vec<EventRef<'h>> = all.iter().map(|grant| grant.event).collect();
        let this = all
            .iter()
            .position(|grant| grant.event.index() == self.event.index());
        let last = self.renewal(history, all, usize::MAX);
        let since = last.map_or(self.event.index(), answered);
        let own = int(self.op.input(), "ttl_ms").unwrap_or(100);
        ops(history, &["acquire", "renew"])
            .into_iter()
            .filter(|op| match op.outcome() {
                Outcome::Ok => op.f() == "renew" || is_grant(op),
                Outcome::Fail => false,
                Outcome::Info => true,
            })
            .filter(|op| since < op.invoke.index() && op.invoke.index() < self.end_index())
            .filter(|op| under(&answers, op.invoke) == this)
            .map(|op| {
                let default = if op.f() == "renew" { own } else { 100 };
                ms(op.invoke) + int(op.input(), "ttl_ms").unwrap_or(default) as u64
            })
            .min()
            .unwrap_or(u64::MAX)
    }
}

fn ms(event: EventRef<'_>) -> u64 {
    event.time() / 1_000_000
}

fn made(steps: &[crate::made::Step]) -> History {
    made_by_clocks(steps, 0)
}

/// The same, stamped by clocks that may be so many milliseconds apart.
fn made_by_clocks(steps: &[crate::made::Step], error: u64) -> History {
    let params = json!({
        "drift_ms": 0, "ttl_ms": 100, "slack_ms": 2, "loss_bound_ms": 2, "clock_error_ms": error,
        "fencing": true,
    });
    history(header("lock", params), steps)
}

fn clock_error(history: &History) -> u64 {
    history.header.params["clock_error_ms"]
        .as_u64()
        .expect("it is given")
}

/// The certain hold of a grant, in ms: from, to.
fn certain<'h>(history: &'h History, all: &[Grant<'h>], grant: &Grant<'h>) -> (u64, u64) {
    let deadline = grant.deadline(history, all, usize::MAX);
    let end = grant
        .end
        .map_or(u64::MAX, |(event, _)| ms(event))
        .min(deadline);
    let next = grant
        .end
        .filter(|(_, why)| *why == "replaced")
        .map(|(event, _)| event);
    match next.and_then(|event| all.iter().find(|next| next.event.index() == event.index())) {
        // It goes on in the next one, if it lasted so long.
        Some(next) if end == ms(next.event) => {
            (ms(grant.event), certain(history, all, next).1.max(end))
        }
        _ => (ms(grant.event), end),
    }
}

fn two_hold(history: &History) -> bool {
    let error = clock_error(history);
    let all = grants(history);
    let other = |a: &Grant<'_>, b: &Grant<'_>| {
        same_key(a.event, b.event) && a.event.process_id() != b.event.process_id()
    };
    let clash = all.iter().any(|a| {
        all.iter().any(|b| {
            let (of_a, of_b) = (certain(history, &all, a), certain(history, &all, b));
            other(a, b) && (of_a.0.max(of_b.0)).saturating_add(error) < of_a.1.min(of_b.1)
        })
    });
    let acts = ops(history, &["act"]).into_iter().filter(|op| op.is_ok());
    clash
        || acts.into_iter().any(|act| {
            let (from, to) = (ms(act.invoke), ms(act.completion.expect("answered")));
            all.iter().any(|grant| {
                let (since, until) = certain(history, &all, grant);
                same_key(grant.event, act.invoke)
                    && grant.event.process_id() != act.process_id()
                    && since + error <= from
                    && (to + error <= until || until == u64::MAX)
                    && since + error < until
            })
        })
}

/// Whether one event may have been before another of another process.
fn may_precede(history: &History, one: EventRef<'_>, other: EventRef<'_>) -> bool {
    let error = clock_error(history);
    one.index() < other.index() || error > 0 && ms(one) <= ms(other) + error
}

/// Whether one of two leases was given too early, whichever was given first: the second was told of
/// during the first.
fn is_taken<'h>(history: &'h History, all: &[Grant<'h>], a: &Grant<'h>, b: &Grant<'h>) -> bool {
    let since = a.since(history, all, b.event.index());
    let mut over = b.over(history, all).into_iter();
    let both_on = since.f() != "renew"
        && b.deadline(history, all, b.event.index()) > ms(since) + clock_error(history)
        && !over.any(|end| may_precede(history, end, since))
        && !b.is_cut_short(history, all, since);
    !may_precede(history, b.op.invoke, since) || both_on
}

fn given_early(history: &History) -> u64 {
    let all = grants(history);
    let entitled = |a: &Grant<'_>, b: &Grant<'_>| {
        let mut over = a.over(history, &all).into_iter();
        let is_over = over.any(|end| may_precede(history, end, b.event));
        let replaced = all.iter().any(|c| {
            same_key(c.event, a.event)
                && c.event.process_id() == a.event.process_id()
                && a.event.index() < c.event.index()
                && c.event.index() < b.event.index()
        });
        !is_over && !replaced && !a.is_cut_short(history, &all, b.event)
    };
    all.iter()
        .filter(|b| {
            all.iter().any(|a| {
                same_key(a.event, b.event)
                    && a.event.process_id() != b.event.process_id()
                    && a.event.index() < b.event.index()
                    && entitled(a, b)
                    && a.deadline(history, &all, b.event.index())
                        > ms(b.event) + clock_error(history)
                    && is_taken(history, &all, a, b)
            })
        })
        .count() as u64
}

/// Where a renewal of a hold was refused as not held while nothing else had ended it but `lost`.
fn refusal<'h>(history: &'h History, all: &[Grant<'h>], grant: &Grant<'h>) -> Option<EventRef<'h>> {
    let answers: Vec<EventRef<'h>> = all.iter().map(|grant| grant.event).collect();
    let mut found = None;
    for op in ops(history, &["renew"]) {
        let under = under_at(&answers, op.invoke, answered(op));
        let this = under.is_some_and(|at| all[at].event.index() == grant.event.index());
        if !this || op.outcome() != Outcome::Fail || op.error() != Some("not-held") {
            continue;
        }
        let counts = match grant.end {
            None => true,
            Some((event, why)) => {
                event.index() == answered(op)
                    || event.index() > answered(op)
                    || (why == "lost" && event.index() > op.invoke.index())
            }
        };
        let releases = grant.given_up(history, all);
        if counts
            && releases
                .iter()
                .all(|release| release.index() > answered(op))
        {
            found = op.completion;
        }
    }
    found
}

fn refused_early(history: &History) -> u64 {
    let all = grants(history);
    all.iter()
        .filter(|grant| {
            refusal(history, &all, grant)
                .is_some_and(|event| grant.deadline(history, &all, usize::MAX) > ms(event))
        })
        .count() as u64
}

/// Attempts that were refused though whatever may have held the lock was over.
fn refused_late(history: &History) -> u64 {
    let asks = ops(history, &["acquire", "renew"]);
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
                    let refused = attempt.completion.expect("answered");
                    let error = clock_error(history);
                    same_key(op.invoke, attempt.invoke)
                        && (op.invoke.index() < refused.index()
                            || ms(op.invoke) < ms(refused) + error)
                        && gives(op)
                })
                .collect();
            let over = before.iter().map(|op| match op.completion {
                None => u64::MAX,
                Some(event) => ms(event) + int(op.input(), "ttl_ms").unwrap_or(100) as u64 + 2,
            });
            before.iter().any(|op| is_grant(op))
                && over.max().is_some_and(|over| {
                    ms(attempt.invoke) > over.saturating_add(clock_error(history))
                })
        })
        .count() as u64
}

/// Holders that went on for more than 2 ms after their lock was lost.
fn noticed_late(history: &History) -> u64 {
    let all = grants(history);
    let answers: Vec<EventRef<'_>> = all.iter().map(|grant| grant.event).collect();
    let late = |at: &usize| {
        let grant = &all[*at];
        let failure = history
            .events()
            .filter(|event| event.kind() == Kind::Fail)
            .filter_map(|event| Some((event.partner()?.index(), ends(&answers, *at, event)?)))
            .find(|&(invoked, _)| invoked < grant.end_index());
        let noticed = match (failure, grant.end) {
            (Some((invoked, "refused" | "stale")), _) => Some(invoked),
            (None, Some((event, "lost"))) => Some(event.index()),
            _ => None,
        };
        let acted = ops(history, &GUARDED)
            .into_iter()
            .filter(|op| op.outcome() != Outcome::Fail || op.error() == Some("stale-token"))
            .filter(|op| under(&answers, op.invoke) == Some(*at))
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
            .map(|other| ms(other.event) + clock_error(history))
            .min();
        let attempts = ops(history, &["renew"]).into_iter().filter(|op| {
            op.completion.is_some()
                && op.outcome() != Outcome::Fail
                && under_at(&answers, op.invoke, answered(*op)) == Some(*at)
        });
        let last = attempts
            .map(|op| ms(op.completion.expect("answered")))
            .max();
        let ttl = match grant.renewal(history, &all, usize::MAX) {
            Some(op) => int(op.input(), "ttl_ms"),
            None => None,
        };
        let ttl = ttl.or(int(grant.op.input(), "ttl_ms")).unwrap_or(100) as u64;
        let expired = last.unwrap_or(0).max(ms(grant.event)) + ttl;
        let lost = successor.unwrap_or(u64::MAX).min(expired);
        ms(history.event(evidence)) > lost.saturating_add(2)
    };
    (0..all.len()).filter(late).count() as u64
}

/// Accepted guarded operations that were stale, and whether tokens were granted out of order, given
/// whether an answer came before something was asked for.
fn stale(history: &History, is_before: &dyn Fn(EventRef<'_>, EventRef<'_>) -> bool) -> (u64, bool) {
    let before = |answered: &Op<'_>, asked: &Op<'_>| {
        let answer = answered.completion;
        answer.is_some_and(|answer| is_before(answer, asked.invoke))
    };
    let guarded: Vec<Op<'_>> = ops(history, &GUARDED);
    let mut gets = ops(history, &["get"]);
    gets.retain(|op| op.is_ok());
    let content = |op: &Op<'_>| {
        let value = op
            .output()
            .filter(|_| op.f() == "get")
            .unwrap_or(op.input());
        (op.key_id(), int(value, "v"), int(value, "token"))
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
    let seq = |op: &Op<'_>| op.output().and_then(|answer| int(answer, "seq"));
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
            let newest = visible.max_by_key(|other| (token(other), Reverse(answered(**other))));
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

/// Milliseconds in which two believed that they hold one lock.
fn two_believed(history: &History) -> u64 {
    let all = grants(history);
    let end = history.end() / 1_000_000;
    let keys: Vec<Option<u32>> = (0..history.key_count() as u32).map(Some).collect();
    let mut total = 0;
    for key in keys {
        for instant in 0..end {
            let mut who: Vec<u32> = all
                .iter()
                .filter(|grant| {
                    let until = grant.end.map_or(u64::MAX, |(event, _)| ms(event));
                    grant.event.key_id() == key && ms(grant.event) <= instant && instant < until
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
    fn mutual_exclusion(steps in lock_steps(), error in 0u64..4) {
        let made = made_by_clocks(&steps, error);
        prop_assert_eq!(reports("mutual-exclusion", &made), two_hold(&made));
    }

    #[test]
    fn lease_early(steps in lock_steps(), error in 0u64..4) {
        let made = made_by_clocks(&steps, error);
        let found = check("lease-early", &made);
        prop_assert_eq!(found.counted("given_early").unwrap_or(0), given_early(&made));
        prop_assert_eq!(found.counted("refused_early").unwrap_or(0), refused_early(&made));
        prop_assert_eq!(
            found.verdict == Verdict::Invalid,
            given_early(&made) + refused_early(&made) > 0
        );
    }

    #[test]
    fn lease_stuck(steps in lock_steps(), error in 0u64..4) {
        let made = made_by_clocks(&steps, error);
        let found = check("lease-stuck", &made);
        prop_assert_eq!(found.counted("refused_too_late").unwrap_or(0), refused_late(&made));
    }

    #[test]
    fn loss_notice(steps in lock_steps(), error in 0u64..4) {
        let made = made_by_clocks(&steps, error);
        let found = check("loss-notice", &made);
        prop_assert_eq!(found.counted("noticed_late").unwrap_or(0), noticed_late(&made));
    }

    #[test]
    fn stale_writes(mut steps in lock_steps()) {
        // Gaps this wide prove nothing. Those that do are tested in `resources.rs`.
        for step in &mut steps {
            if let Answer::Ok(answer) = &mut step.answer
                && let Some(seq) = answer["seq"].as_u64()
            {
                answer["seq"] = json!(seq * 100);
            }
        }
        let made = made(&steps);
        let found = check("stale-writes", &made);
        let (count, disorder) = stale(&made, &|answer, asked| answer.index() < asked.index());
        prop_assert_eq!(found.counted("stale_accepted").unwrap_or(0), count);
        prop_assert_eq!(found.counted("tokens_out_of_order").unwrap_or(0) > 0, disorder);
        prop_assert_eq!(found.verdict == Verdict::Invalid, count > 0 || disorder);
    }

    /// Where times say less, what is certain reports, and nothing else.
    #[test]
    fn stale_writes_by_clocks(mut steps in lock_steps(), error in 0u64..4) {
        for step in &mut steps {
            // An order that the resource tells does not depend on clocks.
            if let Answer::Ok(answer) = &mut step.answer
                && let Some(answer) = answer.as_object_mut()
            {
                answer.remove("seq");
            }
        }
        let params = json!({"ties": "concurrent", "clock_error_ms": error, "fencing": true});
        let made = history(header("lock", params), &steps);
        let (count, disorder) = stale(&made, &|answer, asked| {
            let is_own = answer.process_id() == asked.process_id();
            is_own && answer.index() < asked.index() || ms(answer) + error < ms(asked)
        });
        let as_recorded = stale(&made, &|answer, asked| answer.index() < asked.index());
        match check("stale-writes", &made).verdict {
            Verdict::Invalid => prop_assert!(count > 0 || disorder),
            // Times leave the order as recorded open, in which nothing need be wrong: what a get
            // returned may then have been asked for only afterwards, and proves nothing of that.
            Verdict::Valid => prop_assert!(count == 0 && !disorder || as_recorded == (0, false)),
            Verdict::Unknown(Reason::NotApplicable(_) | Reason::Coverage(_)) => {}
            other => prop_assert!(false, "{other:?}"),
        }
    }

    #[test]
    fn belief_is_counted(steps in lock_steps()) {
        let made = made(&steps);
        let found = check("split-brain", &made);
        prop_assert_eq!(found.counted("overlapping_holders").unwrap_or(0), two_believed(&made));
    }
}
