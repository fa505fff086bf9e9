//! Finds the time during which clients demanded writes that a healthy majority could have served.
//!
//! Only that time counts against the servers. A write counts while it is pending at a server that
//! should serve it. The idle time between failed writes counts if the servers had no leader, or if
//! one thread failed too often in a row for stale connections and redirects to explain it. A read
//! that times out counts like a write, because it keeps its thread from sending one.

use history::{EventRef, History, Op, Rule};
use rustc_hash::{FxHashMap, FxHashSet};

use super::phases::{Leader, Phase};
use super::writes::{OP_TIMEOUT, Writes, has_timed_out};
use crate::faults::ELECTION_TIMEOUT;
use analysis::error_codes::{has_definite_result, is_client_side_error};
use analysis::spans::{Spans, join};
use verdict::actors::{self, Actors};

/// How many consecutive failures at one server prove that it was unavailable between them.
const STREAK_MIN: usize = 3;
/// How many completed writes, for each server, show that a client which chooses its own server stays
/// with one that works. A client may also take the servers in turn, or at random.
const WRITES_PER_SERVER_MIN: usize = 5;
/// The shortest client timeout that a healthy server must meet, in nanoseconds.
const TIMEOUT_MIN: u64 = 100_000_000;
/// The minimum timeout in median write latencies; applies if it exceeds [`TIMEOUT_MIN`].
const TIMEOUT_LATENCIES_MIN: u64 = 4;

/// Whether a timeout counts while the quorum needs slow or lossy links.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum SlowTimeouts {
    #[default]
    Excused,
    Counted,
}

/// The periods in which clients sent writes that should have succeeded. `servers` are the servers
/// known to clients.
pub(super) fn write_demand_periods(
    history: &History,
    writes: &Writes<'_>,
    servers: &[&str],
    phases: &[Phase<'_>],
    slow_timeouts: SlowTimeouts,
) -> Spans {
    let actors = Actors::of(history);
    let timeout = history.header.param_ms(OP_TIMEOUT);
    let ops = writes.attempts.iter().map(|event| event.op());
    let sent = ops.filter(|op| !is_client_side_error(op));
    let mut attempts = sent.map(|op| Attempt::of(op, &actors, timeout)).peekable();
    let mut sweep = DemandSweep {
        servers,
        slow_timeouts,
        served: &writes.served,
        timeout_min: TIMEOUT_MIN.max(
            writes
                .median_latency()
                .saturating_mul(TIMEOUT_LATENCIES_MIN),
        ),
        excuses_degraded_clients: history.header.follows(Rule::DEGRADED_CLIENTS),
        election: history.header.param_ms(ELECTION_TIMEOUT).unwrap_or(0),
        streak_of_connected: if history.header.follows(Rule::ROTATING_CLIENTS) {
            WRITES_PER_SERVER_MIN * servers.len()
        } else {
            1
        },
        ..DemandSweep::default()
    };
    // Each pending write, and whether it has been at a working server since it was sent.
    let mut pending: Vec<(Attempt<'_>, bool)> = Vec::new();
    let mut previous = (None, 0);
    for phase in phases {
        let current = (phase.leader.node(), phase.topology_since);
        if current != previous {
            sweep.failures = Failures::default();
            sweep.connected.clear();
        }
        if phase.leader != Leader::Missing {
            sweep.leaderless_demand = None;
        }
        for (attempt, is_direct) in &mut pending {
            *is_direct &= current.0 == previous.0 && sweep.is_at_healthy_server(attempt, phase);
            sweep.record_pending_demand(attempt, phase, *is_direct);
        }
        pending.retain(|(attempt, _)| attempt.end > phase.to);
        while let Some(attempt) = attempts.next_if(|attempt| attempt.start < phase.to) {
            sweep.advance_to(attempt.start);
            let is_direct = sweep.is_at_healthy_server(&attempt, phase);
            sweep.record_pending_demand(&attempt, phase, is_direct);
            sweep.record_outcome(&attempt, phase);
            if attempt.end > phase.to {
                pending.push((attempt, is_direct));
            }
        }
        previous = current;
    }
    join(sweep.spans)
}

struct Attempt<'h> {
    start: u64,
    /// The time of the response, or else the time at which the client stopped waiting.
    end: u64,
    thread: u32,
    client: Option<&'h str>,
    /// `None` if the client chose the server.
    server: Option<&'h str>,
    outcome: AttemptOutcome,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AttemptOutcome {
    Served,
    TimedOut,
    Failed,
}

impl<'h> Attempt<'h> {
    fn of(op: Op<'h>, actors: &Actors, timeout: Option<u64>) -> Attempt<'h> {
        let (history, start) = (op.invoke.history(), op.start());
        let answered = op
            .completion
            .map_or(history.end(), EventRef::time)
            .max(start);
        let deadline = timeout.map_or(u64::MAX, |timeout| start.saturating_add(timeout));
        let (end, outcome) = if has_definite_result(&op) {
            (answered, AttemptOutcome::Served)
        } else if has_timed_out(&op, timeout) {
            (answered.min(deadline), AttemptOutcome::TimedOut)
        } else {
            (answered, AttemptOutcome::Failed)
        };
        Attempt {
            start,
            end,
            thread: actors.of_process(op.invoke.process_id()),
            client: actors::node(history, op.invoke.process()).map(|(node, _)| node),
            server: op.node(),
            outcome,
        }
    }

    /// Whether the write's client is running and has an unimpaired link to the server.
    fn reaches_server(&self, server: &str, phase: &Phase<'_>) -> bool {
        self.client.is_none_or(|client| {
            phase.topology.is_up(client) && phase.topology.is_link_healthy(client, server)
        })
    }
}

/// Write failures since the last completed write, fault event or leader change.
#[derive(Default)]
struct Failures<'h> {
    /// For each thread, the start of its first failed write and the number of them.
    streaks: FxHashMap<u32, (u64, usize)>,
    servers: FxHashSet<&'h str>,
}

#[derive(Default)]
struct DemandSweep<'h> {
    servers: &'h [&'h str],
    /// The responses to completed writes that the sweep has not reached yet.
    served: &'h [EventRef<'h>],
    timeout_min: u64,
    slow_timeouts: SlowTimeouts,
    election: u64,
    excuses_degraded_clients: bool,
    failures: Failures<'h>,
    /// How many writes each thread has completed since the last fault event or leader change.
    connected: FxHashMap<u32, usize>,
    /// How many of them show that its unanswered write is at a working server.
    streak_of_connected: usize,
    /// The start of the first failed write of the current leaderless period.
    leaderless_demand: Option<u64>,
    spans: Spans,
}

impl<'h> DemandSweep<'h> {
    fn advance_to(&mut self, time: u64) {
        while let Some((_, later)) = self
            .served
            .split_first()
            .filter(|(next, _)| next.time() <= time)
        {
            self.served = later;
            self.failures = Failures::default();
            self.leaderless_demand = None;
        }
    }

    /// Whether the server is part of a connected majority.
    fn is_healthy(&self, server: &str, phase: &Phase<'_>) -> bool {
        let topology = phase.topology;
        topology.is_responsive(server)
            && (self.servers.is_empty() || topology.reaches_quorum(server))
    }

    fn reaches_all_servers(&self, attempt: &Attempt<'_>, phase: &Phase<'_>) -> bool {
        self.servers
            .iter()
            .all(|server| attempt.reaches_server(server, phase))
    }

    /// Whether the write could reach a server able to accept it, and did not time out prematurely.
    fn is_expected_to_succeed(&self, attempt: &Attempt<'_>, phase: &Phase<'_>) -> bool {
        let gave_up_early = attempt.outcome == AttemptOutcome::TimedOut
            && (phase.is_degraded && self.slow_timeouts == SlowTimeouts::Excused
                || attempt.end - attempt.start < self.timeout_min);
        // A fault may reset the client's connections, or drop its replies.
        let is_degraded = |client| phase.topology.is_degraded(client);
        if self.excuses_degraded_clients
            && attempt.outcome != AttemptOutcome::Served
            && attempt.client.is_some_and(is_degraded)
        {
            return false;
        }
        let is_usable =
            |server: &str| phase.topology.is_up(server) && attempt.reaches_server(server, phase);
        match (phase.leader, attempt.server) {
            (Leader::Missing, Some(server)) => is_usable(server),
            (Leader::Missing, None) => self.servers.iter().any(|server| is_usable(server)),
            _ if gave_up_early => false,
            (Leader::Node(leader), server) => {
                // A follower may redirect or forward. A completed write was not redirected.
                let is_forwarded = |server| {
                    attempt.outcome == AttemptOutcome::Served
                        && is_usable(server)
                        && phase.topology.is_responsive(server)
                        && phase.topology.is_link_healthy(server, leader)
                };
                match server.filter(|&server| server != leader) {
                    Some(follower) => is_forwarded(follower),
                    // Clients do not know the address of a spare.
                    None => is_usable(leader) && self.servers.contains(&leader),
                }
            }
            (Leader::Unknown, Some(server)) => is_usable(server) && self.is_healthy(server, phase),
            (Leader::Unknown, None) => self.reaches_all_servers(attempt, phase),
        }
    }

    /// Whether the write is known to be pending at a server that should accept it.
    fn is_at_healthy_server(&self, attempt: &Attempt<'_>, phase: &Phase<'_>) -> bool {
        // Systems drop requests during a failover, which may be invisible without a status.
        let may_be_dropped = phase.leader.node().is_none()
            && self.election > 0
            && phase.topology_since > 0
            && attempt.start < phase.topology_since.saturating_add(self.election);
        let may_hang = self
            .servers
            .iter()
            .any(|server| phase.topology.is_unreliable(server));
        !may_be_dropped
            && self.is_expected_to_succeed(attempt, phase)
            && (attempt.server.is_some()
                || !may_hang && self.is_connected(attempt)
                || !may_hang
                    && !phase.has_hanging_server
                    && self.reaches_all_servers(attempt, phase))
    }

    /// Whether the write's thread is known to stay with a server that works.
    fn is_connected(&self, attempt: &Attempt<'_>) -> bool {
        self.connected.get(&attempt.thread).is_some_and(|&writes| {
            attempt.outcome == AttemptOutcome::Served || writes >= self.streak_of_connected
        })
    }

    fn record_pending_demand(&mut self, attempt: &Attempt<'_>, phase: &Phase<'_>, is_direct: bool) {
        let (mut from, to) = (attempt.start.max(phase.from), attempt.end.min(phase.to));
        if phase.leader == Leader::Missing && self.is_expected_to_succeed(attempt, phase) {
            if attempt.outcome != AttemptOutcome::Served {
                from = *self.leaderless_demand.get_or_insert(from);
            }
        } else if !is_direct {
            return;
        }
        self.spans.push((from, to));
    }

    fn record_outcome(&mut self, attempt: &Attempt<'h>, phase: &Phase<'_>) {
        if attempt.outcome == AttemptOutcome::Served {
            if attempt.end <= phase.to {
                *self.connected.entry(attempt.thread).or_default() += 1;
            }
            return;
        }
        if !self.is_expected_to_succeed(attempt, phase) {
            return;
        }
        self.failures.servers.extend(attempt.server);
        let streak = self.failures.streaks.entry(attempt.thread);
        let (since, length) = *streak
            .and_modify(|streak| streak.1 += 1)
            .or_insert((attempt.start, 1));
        let is_ruled_out = |server: &&str| {
            self.failures.servers.contains(server) || !self.is_healthy(server, phase)
        };
        let is_conclusive = match (attempt.server, phase.leader) {
            // The client may have to try every server to find the leader.
            (None, _) => length >= STREAK_MIN + self.servers.len(),
            (Some(_), Leader::Node(_)) => length >= STREAK_MIN,
            // A server that no client tried may be the leader.
            (Some(_), _) => length >= STREAK_MIN && self.servers.iter().all(is_ruled_out),
        };
        if is_conclusive {
            self.spans.push((since, attempt.end.min(phase.to)));
        }
    }
}
