//! The one classification of replies.

use std::collections::VecDeque;

use analysis::error_codes::{
    CLIENT_BLOCKED, NOTHING_TO_DO, REDIRECT, error_code, has_own_code, is_answered,
    is_client_side_error,
};
use analysis::fields::param_names;
use analysis::holds::{Holds, is_refused_as_held};
use analysis::spans::{Spans, join, within};
use history::{EventRef, History, Meaning, NONE, Op, Operation, Operations, Outcome};
use quorum::Leader;
use rustc_hash::{FxHashMap, FxHashSet};
use verdict::actors::{self, Actors};

use crate::params::{OP_TIMEOUT, REDIRECTS, SECOND};
use crate::timeline::Timeline;
use crate::writes::WriteClassifier;

/// A request that is unanswered for this long hangs.
pub(crate) const HANG: u64 = 2 * SECOND;
/// How many identical replies before the first fault show a server's habit.
const HABIT_MIN: usize = 3;
/// How many served writes, for each server, show that a client which chooses its own server stays with
/// one that works. A client may also take the servers in turn, or at random.
const WRITES_PER_SERVER_MIN: usize = 5;
/// A read that takes this many times its usual latency was held up, not just large.
const SLOW_READ_FACTOR: u64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    /// It succeeded, or the system decided against it by its normal rules: held, empty, mismatch.
    Served,
    /// A follower declined it, which shows only that this server works.
    Redirected,
    Refused,
    /// No reply came: the time ran out, or the connection failed.
    TimedOut,
    /// It failed in the client, or did nothing but wait for another client's lock.
    NotSent,
}

pub(crate) struct Request<'h> {
    pub(crate) op: Op<'h>,
    /// From when to when the client waited for the system.
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) thread: u32,
    pub(crate) reply: Reply,
    pub(crate) is_write: bool,
    /// Whether it is a read that kept its thread from sending a write.
    pub(crate) blocks_write: bool,
    /// Whether the client stopped waiting, as opposed to losing its connection.
    pub(crate) gave_up: bool,
    /// Whether the thread's previous request was served.
    pub(crate) follows_service: bool,
    /// The start of the latest evidence that its path works: a write that its server served or, if the
    /// client chooses the server, a series of them.
    pub(crate) proven_at: u64,
    /// The start of its thread's latest served write, if the client chooses the server.
    pub(crate) served_at: u64,
}

impl Request<'_> {
    pub(crate) fn is_served(&self) -> bool {
        self.reply == Reply::Served
    }

    /// Whether the client's library was still busy with an earlier call.
    pub(crate) fn is_blocked(&self) -> bool {
        self.reply == Reply::NotSent && error_code(&self.op) == Some(CLIENT_BLOCKED)
    }
}

pub(crate) struct Requests<'h> {
    /// In order of invocation.
    pub(crate) all: Vec<Request<'h>>,
    /// The client node of each thread.
    pub(crate) clients: Vec<Option<&'h str>>,
    /// The declaration and the median latency of each function, by its id.
    pub(crate) declared: Vec<Option<Operation>>,
    pub(crate) latencies: Vec<u64>,
}

impl<'h> Requests<'h> {
    /// The requests as they were known at `now`.
    pub(crate) fn of(
        history: &'h History,
        timeline: &Timeline<'_>,
        first_fault: u64,
        now: u64,
    ) -> Requests<'h> {
        let (actors, functions) = (Actors::of(history), WriteClassifier::of(history));
        let timeout = history.header.param_ms(OP_TIMEOUT).unwrap_or(u64::MAX);
        let operations = Operations::of(&history.header).unwrap_or_default();
        let declared = Vec::from_iter(
            history
                .functions()
                .map(|f| operations.functions.get(f).copied()),
        );
        let mut all = Vec::with_capacity(history.len() / 2);
        let (mut clients, mut latencies) = (Vec::new(), vec![Vec::new(); declared.len()]);
        for mut op in history.ops().filter(|op| op.start() <= now) {
            op.completion = op.completion.filter(|reply| reply.time() <= now);
            let (start, function) = (op.start(), op.invoke.f_id() as usize);
            let took = op
                .completion
                .map_or(now, EventRef::time)
                .saturating_sub(start);
            let reply = classify(&op, took, timeout, declared[function]);
            let thread = actors.of_process(op.process_id());
            clients.resize(clients.len().max(thread as usize + 1), None);
            clients[thread as usize]
                .get_or_insert_with(|| Some(actors::node(history, op.invoke.process())?.0));
            latencies[function].extend(op.is_ok().then_some(took));
            all.push(Request {
                op,
                start,
                // A request without a reply stays open, but its client has moved on.
                end: start
                    + if reply == Reply::Served {
                        took
                    } else {
                        took.min(timeout)
                    },
                thread,
                reply,
                is_write: functions.is_write(&op),
                blocks_write: functions.is_steady_read(&op),
                gave_up: reply == Reply::TimedOut
                    && (took >= timeout || error_code(&op) == Some("timeout")),
                follows_service: true,
                proven_at: 0,
                served_at: 0,
            });
        }
        let median = |mut all: Vec<u64>| match all.len() {
            0 => 0,
            count => *all.select_nth_unstable((count - 1) / 2).1,
        };
        let latencies = latencies.into_iter().map(median).collect();
        let clients = clients.into_iter().map(Option::flatten).collect();
        let mut requests = Requests {
            all,
            clients,
            declared,
            latencies,
        };
        requests.find_redirects(history, timeline, first_fault);
        requests.discount_waits_by_design(history);
        requests.follow_threads(history.header.nodes.len());
        requests
    }

    /// Learns from the time before the first fault how followers decline each function, if they do.
    fn find_redirects(&mut self, history: &'h History, timeline: &Timeline<'_>, first_fault: u64) {
        let is_declined = |it: &Request<'_>| matches!(it.reply, Reply::Refused | Reply::Redirected);
        if !self.all.iter().any(is_declined) {
            return;
        }
        // `None` unless one known leader was in office for the whole request.
        let is_at_leader = |it: &Request<'_>| match timeline.at(it.end) {
            interval if interval.epoch > it.start => None,
            interval => match interval.leader {
                Leader::Node(leader) => Some(it.op.node()? == leader),
                _ => None,
            },
        };
        let (mut declines, mut serves, mut forwards) = (
            FxHashMap::default(),
            FxHashSet::default(),
            FxHashMap::default(),
        );
        for it in &self.all {
            let (function, Some(server)) = (it.op.invoke.f_id(), it.op.node()) else {
                continue;
            };
            let is_early = it.end < first_fault;
            if it.is_served() {
                serves.extend(is_early.then_some((function, server)));
                // A new leader serves before its status shows it.
                let is_steady = || timeline.at(it.end.saturating_add(SECOND)).epoch <= it.start;
                if is_at_leader(it) == Some(false) && is_steady() {
                    *forwards.entry((function, server)).or_insert(0) += 1;
                }
            } else if is_early && is_declined(it) {
                *declines
                    .entry((function, server, error_code(&it.op)))
                    .or_insert(0) += 1;
            }
        }
        forwards.retain(|_, count| *count >= HABIT_MIN);
        let redirects_early = declines.keys().any(|it| it.2 == Some(REDIRECT));
        declines.retain(|&(function, server, _), count| {
            *count >= HABIT_MIN
                && !serves.contains(&(function, server))
                && !forwards.contains_key(&(function, server))
                && serves.iter().any(|it| it.0 == function)
        });
        let declared = param_names(&history.header, REDIRECTS);
        for it in self.all.iter_mut().filter(|it| is_declined(it)) {
            let (code, path) = (
                error_code(&it.op),
                it.op.node().map(|node| (it.op.invoke.f_id(), node)),
            );
            let has_forwarded =
                path.is_some_and(|it| forwards.contains_key(&it) && serves.contains(&it));
            let is_redirect = match it.reply {
                _ if code.is_some_and(|code| declared.contains(&code)) => true,
                Reply::Redirected => redirects_early || !has_forwarded,
                // Leaders change, so what one follower did holds for any other.
                _ => {
                    !has_forwarded
                        && is_at_leader(it) != Some(true)
                        && declines.keys().any(|it| it.2 == code)
                }
            };
            it.reply = if is_redirect {
                Reply::Redirected
            } else {
                Reply::Refused
            };
        }
    }

    /// A consumer may wait for a message, and a lock that never says `held` lets its callers wait for the
    /// holder. Neither is waiting for the system.
    fn discount_waits_by_design(&mut self, history: &History) {
        let meanings = history.meanings();
        let is_acquire =
            |it: &Request<'_>| meanings[it.op.invoke.f_id() as usize] == Meaning::Acquire;
        let (mut is_long_poll, mut says_held) = (vec![None; meanings.len()], false);
        for it in self.all.iter().filter(|it| it.is_served()) {
            let is_slow = it.end - it.start >= SECOND / 4;
            if error_code(&it.op).is_some_and(|code| NOTHING_TO_DO.contains(&code)) {
                *is_long_poll[it.op.invoke.f_id() as usize].get_or_insert(true) &= is_slow;
            }
            says_held = says_held || is_acquire(it) && is_refused_as_held(&it.op);
        }
        let mut held: FxHashMap<u32, Spans> = FxHashMap::default();
        if !says_held && meanings.contains(&Meaning::Acquire) {
            for hold in Holds::of(history).holds {
                let is_released = hold
                    .given_up
                    .is_some_and(|it| !it.is_nemesis() && it.op().is_ok());
                let lease = hold
                    .renewals
                    .last()
                    .map_or(hold.ttl, |it| it.ttl)
                    .filter(|_| !is_released);
                let until = hold.end_time().saturating_add(lease.unwrap_or(0));
                held.entry(hold.key)
                    .or_default()
                    .push((hold.granted.time(), until));
            }
            held.values_mut()
                .for_each(|spans| *spans = join(std::mem::take(spans)));
        }
        for it in &mut self.all {
            let is_waiting = it.is_served() || it.op.completion.is_none();
            let until = if is_waiting && is_long_poll[it.op.invoke.f_id() as usize] == Some(true) {
                Some(it.end)
            } else if is_acquire(it) && (is_waiting || it.gave_up || it.is_blocked()) {
                let holds = held.get(&it.op.key_id().unwrap_or(NONE));
                holds.and_then(|all| Some(within(all, it.start, it.end).last()?.1))
            } else {
                None
            };
            it.start = until.unwrap_or(it.start);
            if until == Some(it.end) && !it.is_served() {
                (it.reply, it.op.completion) = (Reply::NotSent, None);
            }
        }
    }

    /// Relates each request to the earlier ones of its thread and server.
    fn follow_threads(&mut self, servers: usize) {
        let series = WRITES_PER_SERVER_MIN * servers.max(1);
        let mut writes = vec![false; self.clients.len()];
        for it in self
            .all
            .iter()
            .filter(|it| it.is_write && it.reply != Reply::NotSent)
        {
            writes[it.thread as usize] = true;
        }
        let mut threads = vec![(None::<usize>, VecDeque::new()); self.clients.len()];
        let mut by_server: FxHashMap<&str, u64> = FxHashMap::default();
        for at in 0..self.all.len() {
            let (earlier, later) = self.all.split_at_mut(at);
            let it = &mut later[0];
            let (previous, served) = &mut threads[it.thread as usize];
            let before = previous.map(|at| &mut earlier[at]);
            it.follows_service = before.as_ref().is_none_or(|it| it.is_served());
            if let Some(call) = before.filter(|call| call.gave_up && it.is_blocked()) {
                call.end = call.end.max(it.end);
            }
            if it.reply != Reply::NotSent {
                *previous = Some(at);
            }
            let usual = self.latencies[it.op.invoke.f_id() as usize];
            it.blocks_write &= writes[it.thread as usize]
                && match it.reply {
                    Reply::Served => {
                        it.end - it.start > usual.saturating_mul(SLOW_READ_FACTOR).max(SECOND)
                    }
                    _ => !has_own_code(&it.op),
                };
            it.served_at = served.front().copied().unwrap_or(0);
            let proves = it.is_write && it.is_served();
            match it.op.node() {
                Some(server) if proves => drop(by_server.insert(server, it.start)),
                Some(server) => it.proven_at = by_server.get(server).copied().unwrap_or(0),
                None if proves => {
                    it.proven_at = served.front().copied().unwrap_or(0);
                    served.truncate(series - 1);
                    served.push_front(it.start);
                }
                None => it.proven_at = served.get(series - 1).copied().unwrap_or(0),
            }
        }
    }
}

fn classify(op: &Op<'_>, took: u64, timeout: u64, declared: Option<Operation>) -> Reply {
    // A database reports the timeout of a deadlock like this.
    let is_lock_timeout = || {
        took >= HANG
            && op.error().is_some()
            && is_refused_as_held(op)
            && declared.is_some_and(|it| it.steady)
            && op.invoke.meaning() != Meaning::Acquire
    };
    match (op.outcome(), error_code(op)) {
        (Outcome::Ok, _) => Reply::Served,
        _ if is_lock_timeout() => Reply::TimedOut,
        _ if is_answered(op) => Reply::Served,
        _ if is_client_side_error(op) => Reply::NotSent,
        (Outcome::Info, _) | (_, Some("timeout" | "unreachable" | "connection-lost")) => {
            Reply::TimedOut
        }
        _ if took >= timeout => Reply::TimedOut,
        (_, Some(REDIRECT)) => Reply::Redirected,
        _ => Reply::Refused,
    }
}
