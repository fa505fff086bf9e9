//! The paths from clients: when in a gap a request was waiting for a server that had to serve it.
//!
//! A request is demand while it is pending on a clear path. The time between two failures is demand
//! once there have been too many in a row for stale connections and redirects to explain.

use std::collections::{BTreeMap, BTreeSet};

use analysis::spans::{Spans, difference, join};
use quorum::{Cause, Conditions, Impairment, Kind, Leader, majority};

use crate::cluster::Period;
use crate::detector::Detector;
use crate::params::{OP_TIMEOUT, SECOND};
use crate::reason::{Excuse, Reason, Strictness};
use crate::requests::{Reply, Request};
use crate::timeline::{Interval, Timeline};
use crate::units::{Scope, Unit};

/// How many failures in a row show that a server was unavailable between them.
pub(crate) const STREAK_MIN: usize = 3;
/// A client that sends its next request this soon after a failure has not been idle.
const RETRY: u64 = SECOND / 2;
/// A later refusal may be a client's own timeout under another name.
const PROMPT: u64 = SECOND / 4;
/// The shortest timeout that a healthy server must meet, or this many of its usual latencies.
const TIMEOUT_MIN: u64 = SECOND / 10;
const TIMEOUT_LATENCIES_MIN: u64 = 4;

#[derive(Default)]
pub(crate) struct Demand {
    /// When a request had a clear path.
    pub(crate) clear: Spans,
    /// The part of that in which a working server was promptly refusing.
    pub(crate) refused: Spans,
    /// The part of that in which a request waited in vain for its reply.
    pub(crate) unanswered: Spans,
    /// When requests had an obstacle.
    pub(crate) hindered: BTreeMap<Excuse, Spans>,
}

impl Demand {
    pub(crate) fn constant() -> Demand {
        Demand {
            clear: vec![(0, u64::MAX)],
            ..Demand::default()
        }
    }
}

/// Failures in a row.
struct Failures {
    /// The start of the time that they have not yet been shown to cover.
    since: u64,
    length: usize,
    timeouts: usize,
}

impl Failures {
    fn since(since: u64) -> Failures {
        Failures {
            since,
            length: 0,
            timeouts: 0,
        }
    }
}

pub(crate) struct Paths<'a, 'h> {
    pub(crate) detector: &'a Detector<'h>,
    pub(crate) timeline: &'a Timeline<'h>,
    pub(crate) unit: &'a Unit<'a, 'h>,
    pub(crate) strictness: Strictness,
}

impl<'a, 'h> Paths<'a, 'h> {
    /// The demand of the requests that overlap one gap. Failures up to `patience` apart are retries.
    pub(crate) fn demand(&self, requests: &[&Request<'h>], patience: u64) -> Demand {
        let mut demand = Demand::default();
        let (mut streaks, mut asked, mut hung) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        let (mut epoch, mut failed) = (0, None::<&Request<'h>>);
        for &request in requests {
            self.add_pending(&mut demand, request);
            let first = self.timeline.at(request.start);
            let patience = if request.is_served() {
                RETRY
            } else {
                patience.max(RETRY)
            };
            if let Some(last) =
                failed.filter(|it| it.end < request.start && request.start - it.end <= patience)
            {
                let excuse = self
                    .obstacle(last, first)
                    .unwrap_or(Reason::Retrying.by(None));
                self.add(&mut demand, last, (last.end, request.start), Some(excuse));
            }
            if request.is_served() {
                continue;
            }
            failed = failed.filter(|it| it.end > request.end).or(Some(request));
            if self.obstacle(request, first).is_some() {
                continue;
            }
            if std::mem::replace(&mut epoch, first.epoch) != first.epoch {
                (streaks, asked, hung) = Default::default();
            }
            asked.extend(request.op.node());
            // Each thread may have a stale connection, or have to search for the leader.
            let is_per_thread = self.unit.needs_leader
                && !first.is_leaderless()
                && (request.reply == Reply::TimedOut
                    || request.op.node().is_none()
                    || !request.is_write);
            let key = (
                is_per_thread.then_some(request.thread),
                self.unit.needs_leader && request.is_write,
            );
            let streak = streaks.entry(key).or_insert(Failures::since(request.start));
            if is_per_thread
                && self.unit.scope == Scope::Anywhere
                && !request.is_write
                && request.follows_service
            {
                *streak = Failures::since(request.start);
            }
            streak.length += 1;
            streak.timeouts += usize::from(request.gave_up);
            let client = self.hung_client(request, first, streak);
            hung.extend(client);
            if client.is_some() && hung.len() > 1
                || self.is_conclusive(request, first, streak, &asked)
            {
                for it in self
                    .timeline
                    .between(streak.since, request.end)
                    .iter()
                    .filter(|it| it.epoch == epoch)
                {
                    let span = (it.from.max(streak.since), it.to.min(request.end));
                    self.add(&mut demand, request, span, self.obstacle(request, it));
                }
                streak.since = request.start;
            }
        }
        for spans in [
            &mut demand.clear,
            &mut demand.refused,
            &mut demand.unanswered,
        ]
        .into_iter()
        .chain(demand.hindered.values_mut())
        {
            *spans = join(std::mem::take(spans));
        }
        demand
    }

    fn add(
        &self,
        demand: &mut Demand,
        request: &Request<'h>,
        span: (u64, u64),
        excuse: Option<Excuse>,
    ) {
        if span.0 >= span.1 {
            return;
        }
        if let Some(excuse) = excuse.filter(|it| it.reason.is_accepted_by(self.strictness)) {
            return demand.hindered.entry(excuse).or_default().push(span);
        }
        let mut clear = vec![span];
        if !self.unit.needs_leader {
            clear = difference(&clear, self.detector.unready(request.op.invoke.node()));
            demand
                .hindered
                .entry(Reason::Starting.by(None))
                .or_default()
                .push(span);
        }
        let interval = self.timeline.at(span.0);
        let is_working = !self.unit.needs_leader || matches!(interval.leader, Leader::Node(_));
        if is_working && self.is_prompt_refusal(request) {
            demand.refused.extend(&clear);
        } else if request.reply == Reply::TimedOut {
            demand.unanswered.extend(&clear);
        }
        demand.clear.extend(clear);
    }

    /// Adds the time in which a request was pending. One that met an obstacle may have been lost there.
    fn add_pending(&self, demand: &mut Demand, request: &Request<'h>) {
        let (intervals, mut lost) = (self.timeline.between(request.start, request.end), None);
        for it in intervals {
            let obstacle = self.obstacle(request, it);
            let is_astray = it.leader != intervals[0].leader && it.leader != Leader::Unknown
                || self.detector.election > 0
                    && it
                        .excuse
                        .is_some_and(|it| it.reason <= Reason::UnstableLinks)
                || self.may_be_astray(request, it);
            let held_up = lost
                .or(obstacle)
                .or(is_astray.then(|| Reason::OtherServer.by(None)));
            if held_up != lost && !self.is_only_delayed(request, it) {
                lost = held_up;
            }
            // Without a leader, no server could have served it.
            let excuse = obstacle.or(held_up.filter(|_| !it.is_leaderless()));
            self.add(
                demand,
                request,
                (it.from.max(request.start), it.to.min(request.end)),
                excuse,
            );
        }
    }

    /// Whether an interval is a brief fault, far from any election, that cannot have lost the request. A
    /// paused process finds it in its socket afterwards, and no fault explains one that was already overdue.
    fn is_only_delayed(&self, request: &Request<'h>, interval: &Interval<'h>) -> bool {
        let (cluster, election) = (&self.detector.cluster, self.detector.election);
        let both_ends = cluster.periods[interval.period..].iter().take(2);
        let mut changes =
            both_ends.flat_map(|it| it.changes.iter().map(|&at| &cluster.episodes[at]));
        let since = request.start.saturating_sub(election);
        let terms = &self.timeline.terms;
        let usual = self.detector.requests.latencies[request.op.invoke.f_id() as usize];
        let is_overdue = interval.from.saturating_sub(request.start)
            > PROMPT.max(usual.saturating_mul(TIMEOUT_LATENCIES_MIN));
        matches!(interval.leader, Leader::Node(_))
            && (changes.clone())
                .all(|it| it.is_brief(election) && (is_overdue || it.effect.kind == Kind::Paused))
            && changes.any(|it| it.from <= interval.from && interval.to <= it.to)
            && self.timeline.at(since).leader == interval.leader
            && (terms.get(terms.partition_point(|&at| at < since)))
                .is_none_or(|&at| at > request.end)
    }

    /// Whether a request may be waiting at a server that need not answer.
    fn may_be_astray(&self, request: &Request<'h>, interval: &Interval<'h>) -> bool {
        let (election, period) = (self.detector.election, self.period(interval));
        // Systems drop requests during a failover, which is invisible without a status.
        let disruption = self
            .timeline
            .last_disruption(interval.from)
            .filter(|_| election > 0);
        if interval.leader == Leader::Unknown
            && disruption.is_some_and(|it| request.start < it.at.saturating_add(election))
        {
            return true;
        }
        let is_flaky = |server| {
            period
                .conditions
                .node(server)
                .is_some_and(|it| it.cause != Cause::Down)
        };
        let is_proven =
            request.proven_at > period.from.max(interval.epoch) && !self.servers().any(is_flaky);
        self.server(request, interval).is_none()
            && !is_proven
            && (interval.stragglers > 0
                || self.servers().any(|server| {
                    self.of_client(request, server, &period.conditions)
                        .is_some()
                }))
    }

    /// Why a request could not be expected to succeed in an interval.
    fn obstacle(&self, request: &Request<'h>, interval: &Interval<'h>) -> Option<Excuse> {
        let period = self.period(interval);
        let via = |server: &str| {
            let of_client = self.of_client(request, server, &period.conditions);
            of_client
                .map(|it| Reason::ClientFault.by(it.fault))
                .or_else(|| self.of_server(request, server, interval))
        };
        let of_path = match (self.server(request, interval), interval.leader) {
            (Some(server), _) => via(server),
            (None, Leader::Missing | Leader::Stale) => self.servers().map(via).min().flatten(),
            // A key, a group or a client may be bound to the server that has a fault.
            (None, _)
                if self.unit.scope != Scope::Anywhere
                    && period.system_fault.is_some()
                    && interval.from < self.detector.state.healed_ns =>
            {
                Some(
                    Reason::OtherServer.by(period
                        .system_fault
                        .and_then(|at| self.detector.cluster.episodes[at].fault)),
                )
            }
            // A client may also be bound to a server that has been removed.
            (None, _)
                if matches!(self.unit.scope, Scope::Client(..))
                    && self.lacks_original_member(period)
                    && interval.from < self.detector.state.healed_ns =>
            {
                Some(Reason::OtherServer.by(None))
            }
            // Clients do not know the address of a spare.
            (None, Leader::Node(leader)) if self.servers().all(|it| it != leader) => {
                Some(Reason::OtherServer.by(None))
            }
            (None, Leader::Node(leader)) if self.unit.scope == Scope::Anywhere => via(leader),
            (None, _) => {
                let all = self
                    .servers()
                    .map(|server| self.of_client(request, server, &period.conditions));
                all.max()
                    .flatten()
                    .map(|it| Reason::ClientFault.by(it.fault))
            }
        };
        of_path.or_else(|| self.of_timeout(request, interval))
    }

    fn lacks_original_member(&self, period: &Period<'h>) -> bool {
        let original = &self.detector.cluster.periods[0].members;
        original.iter().any(|node| !period.members.contains(node))
    }

    /// What impairs a request's client, or its link to a server. A prompt refusal came through anyway.
    fn of_client(
        &self,
        request: &Request<'h>,
        server: &str,
        conditions: &Conditions,
    ) -> Option<Impairment> {
        let client = self.detector.requests.clients[request.thread as usize]?;
        let own = conditions
            .node(client)
            .filter(|it| it.cause != Cause::Clock);
        let worst = own.max(conditions.client_link(client, server))?;
        // A client that chooses its own server may refuse by itself when it cannot reach the right one.
        let is_reply = match request.op.node() {
            Some(_) => worst.cause != Cause::Down,
            None => matches!(worst.cause, Cause::SlowLinks | Cause::Degraded),
        };
        (!is_reply || !self.is_prompt_refusal(request)).then_some(worst)
    }

    fn is_prompt_refusal(&self, request: &Request<'h>) -> bool {
        let conditions = &self.period(self.timeline.at(request.start)).conditions;
        let path = self.detector.requests.clients[request.thread as usize].zip(request.op.node());
        let delay = path.map_or(0, |(client, server)| conditions.delay_ns(client, server));
        matches!(request.reply, Reply::Refused | Reply::Redirected)
            && request.end - request.start < PROMPT.saturating_add(delay.saturating_mul(2))
    }

    /// Why a server did not have to serve a request.
    fn of_server(
        &self,
        request: &Request<'h>,
        server: &str,
        interval: &Interval<'h>,
    ) -> Option<Excuse> {
        let period = self.period(interval);
        let conditions = &period.conditions;
        let own = conditions
            .node(server)
            .filter(|it| it.cause != Cause::Clock);
        let (impairment, is_responsible) = match interval.leader {
            Leader::Node(leader) if leader != server => {
                let forwards = match request.reply {
                    Reply::Redirected => false,
                    _ if !self.unit.needs_leader => true,
                    Reply::Served => !self.detector.was_hit(
                        server,
                        request.start.saturating_sub(self.detector.election),
                        interval.from,
                    ),
                    _ => {
                        request.proven_at > interval.epoch
                            && !self
                                .detector
                                .was_hit(server, request.proven_at, interval.from)
                    }
                };
                (own.max(conditions.link(server, leader)), forwards)
            }
            Leader::Unknown => (
                own.or_else(|| self.detector.isolation(period, server)),
                true,
            ),
            _ => (own.filter(|it| it.cause == Cause::Down), true),
        };
        let is_member = period.members.is_empty() || period.members.contains(&server);
        (impairment.is_some() || !is_responsible || !is_member)
            .then(|| Reason::OtherServer.by(impairment.and_then(|it| it.fault)))
    }

    /// Why a wait proves nothing, although the path was clear.
    fn of_timeout(&self, request: &Request<'h>, interval: &Interval<'h>) -> Option<Excuse> {
        let usual = self.detector.requests.latencies[request.op.invoke.f_id() as usize];
        let is_slow = self.strictness == Strictness::Explicit
            && interval
                .excuse
                .is_some_and(|it| it.reason == Reason::SlowLinks);
        // A timeout that is reported before `op-timeout` has passed is a failure like any other.
        let patience = self
            .detector
            .cluster
            .history
            .header
            .param_ms(OP_TIMEOUT)
            .unwrap_or(0);
        let is_early = patience.max(request.end - request.start)
            < TIMEOUT_MIN.max(usual.saturating_mul(TIMEOUT_LATENCIES_MIN));
        if request.gave_up
            && self.unit.needs_leader
            && !interval.is_leaderless()
            && (is_slow || is_early)
        {
            return Some(Reason::ShortTimeout.by(None));
        }
        if self.unit.needs_leader
            || interval.from >= self.detector.state.healed_ns
            || self.is_prompt_refusal(request)
        {
            return None;
        }
        // Another client may be holding a lock on this part.
        let conditions = &self.period(interval).conditions;
        let clients = self.detector.cluster.clients.iter();
        let paths = clients.flat_map(|client| {
            self.servers().map(|server| {
                conditions
                    .node(client)
                    .max(conditions.client_link(client, server))
            })
        });
        paths.max()?.map(|it| Reason::ClientFault.by(it.fault))
    }

    /// The client of a request, if it has had more timeouts than the stragglers explain. It must have been
    /// served beside them, or it may just be slow to leave one. A single client may be unlucky.
    fn hung_client(
        &self,
        request: &Request<'h>,
        interval: &Interval<'h>,
        streak: &Failures,
    ) -> Option<&'h str> {
        let period = self.period(interval);
        let since = self.detector.cluster.episodes[period.system_fault?].from;
        let is_hung = request.op.node().is_none()
            && matches!(interval.leader, Leader::Node(_))
            && (1..streak.timeouts).contains(&interval.stragglers)
            && request.served_at > since
            && (self.servers()).all(|it| self.of_client(request, it, &period.conditions).is_none());
        self.detector.requests.clients[request.thread as usize].filter(|_| is_hung)
    }

    /// Whether this many failures in a row, at the servers in `asked`, show that service was unavailable.
    fn is_conclusive(
        &self,
        request: &Request<'h>,
        interval: &Interval<'h>,
        &Failures {
            length, timeouts, ..
        }: &Failures,
        asked: &BTreeSet<&str>,
    ) -> bool {
        let is_ruled_out =
            |server| asked.contains(server) || self.of_server(request, server, interval).is_some();
        match (request.op.node(), interval.leader) {
            _ if interval.is_leaderless() => true,
            _ if !self.unit.needs_leader && request.reply != Reply::Redirected => {
                length >= STREAK_MIN
            }
            // The client may have to try every server to find the leader, but only a minority may hang.
            (None, _) => {
                let (servers, conditions) =
                    (self.servers().count(), &self.period(interval).conditions);
                let reaches_all = || {
                    self.servers()
                        .all(|it| self.of_client(request, it, conditions).is_none())
                };
                length >= STREAK_MIN + servers
                    || timeouts >= STREAK_MIN.max(majority(servers)) && reaches_all()
            }
            // A server that no client tried may be the leader.
            (Some(_), Leader::Unknown) => length >= STREAK_MIN && self.servers().all(is_ruled_out),
            (Some(_), _) => length >= STREAK_MIN,
        }
    }

    /// The server that a request was bound to. A client that chose one itself must find another if a part
    /// stays down, and had no better choice if there was no leader.
    fn server(&self, request: &Request<'h>, interval: &Interval<'h>) -> Option<&'h str> {
        if self.unit.needs_leader && !interval.is_leaderless() {
            request.op.node()
        } else {
            request.op.invoke.node()
        }
    }

    /// The servers that clients know.
    fn servers(&self) -> impl Iterator<Item = &'h str> + use<'h> {
        self.detector
            .cluster
            .history
            .header
            .nodes
            .iter()
            .map(String::as_str)
    }

    fn period(&self, interval: &Interval<'h>) -> &'a Period<'h> {
        &self.detector.cluster.periods[interval.period]
    }
}
