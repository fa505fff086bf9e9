//! Performs the script of a conversation, and ends it if the lock stands still.

use history::Lease;
use params::Params;
use params::SECOND;
use serde_json::{Value, json};

use super::script::{self, BYSTANDER, Cue, Line, Mark, SUBJECT, THREADS};
use crate::generator::{Context, Generator, Invocation, Next, Outcome, Update};
use crate::holder::{CLIENT_EXITED, FAULT_ENDED, is_grant, is_lock_busy_response, is_loss};

/// The function of the unsolicited update that tells a script of the start of a fault.
pub const FAULT_BEGAN: &str = "fault-began";

/// A client may have to start a JVM.
const WARM_UP_WITHIN: u64 = 40 * SECOND;
/// How long a standstill outlasts its bound, to make up for delays of the host. The bystander then
/// gets as long again.
const MARGIN: u64 = 2 * SECOND;
/// The share of its lease after which a lock that cannot be renewed is released.
const TURN: f64 = 0.6;

/// How long a lock that nobody claims may stay out of reach: its expiry, and a library's backoff.
pub(super) fn free_within_ns(params: &Params) -> u64 {
    let ttl = params.duration_ns("ttl");
    params.duration_ns("expiry").max(ttl) + ttl.max(4 * SECOND)
}

fn warm_up_key(client: usize, key: &str) -> Value {
    format!("W{client}{}", key.to_lowercase()).into()
}

#[derive(Debug, Clone)]
pub(super) struct Player {
    clients: [Client; 4],
    key: Value,
    ttl: u64,
    is_renewable: bool,
    free_within: u64,
    active_faults: usize,
    /// When the last fault ended, once one has begun.
    healed: Option<u64>,
    /// When a client last used the lock or began to ask for it, or a fault last ended.
    moved: u64,
    /// When the conversation ends, once the bystander has been called.
    deadline: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct Client {
    lines: Vec<Line>,
    at: usize,
    /// When the current line began.
    since: u64,
    /// When the next renewal or repetition is due.
    due: u64,
    key: Value,
    /// The token of a grant that has not been released; null if the lock has none.
    grant: Option<Value>,
    granted_at: u64,
    is_lost: bool,
    has_exited: bool,
}

impl Client {
    fn advance(&mut self, lines: usize, now: u64) {
        (self.at, self.since) = (self.at + lines, now);
        if !matches!(self.lines.get(self.at), Some(Line::Hold(_) | Line::Wait(_))) {
            self.due = now;
        }
    }
}

/// What a client does next.
enum Move {
    Call(&'static str, Value),
    Skip(usize),
    Sleep(u64),
}

impl Player {
    pub fn new(params: &Params) -> Player {
        let (key, mut lines) = (params.text("key"), script::lines(params));
        Player {
            clients: std::array::from_fn(|at| Client {
                lines: std::mem::take(&mut lines[at]),
                key: warm_up_key(at, key),
                ..Client::default()
            }),
            key: key.into(),
            ttl: params.duration_ns("ttl"),
            is_renewable: params.bool("renewable"),
            free_within: free_within_ns(params),
            active_faults: 0,
            healed: None,
            moved: WARM_UP_WITHIN,
            deadline: None,
        }
    }

    fn leases(&self, count: f64) -> u64 {
        (self.ttl as f64 * count) as u64
    }

    fn time_of(&self, cue: Cue, client: &Client) -> u64 {
        let have_reached = |mark| {
            let mut places = self.clients.iter().map(|it| {
                (
                    it.lines.iter().position(|line| *line == Line::Reach(mark)),
                    it.at,
                )
            });
            places.all(|(place, at)| place.is_none_or(|place| place < at))
        };
        match cue {
            Cue::Exit(_) if client.has_exited => 0,
            Cue::For(leases) | Cue::Exit(leases) => client.since + self.leases(leases),
            Cue::Healed(leases) if self.active_faults == 0 => {
                self.healed.map_or(0, |at| at + self.leases(leases))
            }
            Cue::All(mark) if have_reached(mark) => 0,
            Cue::Fault if self.healed.is_some() || have_reached(Mark::SubjectDone) => 0,
            _ => u64::MAX,
        }
    }

    fn next_move(&self, at: usize, now: u64) -> Move {
        let client = &self.clients[at];
        // A rival that cannot renew polls, because the lease of a grant that ends a wait has no known start.
        let takes_turns = at != SUBJECT && !self.is_renewable;
        let (ttl_ms, holds) = (
            self.ttl / 1_000_000,
            client.grant.is_some() && !client.is_lost,
        );
        let when_due = |f, value, until: u64| {
            if client.due <= now {
                Move::Call(f, value)
            } else {
                Move::Sleep(client.due.min(until))
            }
        };
        let with_token = |mut value: Value| {
            if let Some(token) = client.grant.as_ref().filter(|token| !token.is_null()) {
                value["token"] = token.clone();
            }
            value
        };
        let acquire = |wait: f64, until| {
            let wait_ms = if takes_turns {
                0
            } else {
                self.leases(wait) / 1_000_000
            };
            when_due(
                "acquire",
                json!({ Lease::TTL_MS: ttl_ms, "wait_ms": wait_ms }),
                until,
            )
        };
        match client.lines.get(client.at).copied() {
            None => Move::Sleep(u64::MAX),
            Some(Line::Ask(wait) | Line::Insist(wait) | Line::Poll(wait)) => {
                acquire(wait, u64::MAX)
            }
            Some(Line::Hold(_)) if !holds && !takes_turns => Move::Skip(1),
            Some(Line::Hold(cue)) if !self.is_renewable => {
                let turn_ends = client.granted_at + self.leases(TURN);
                match self.time_of(cue, client) {
                    until if until <= now => Move::Skip(1),
                    until if client.grant.is_none() => acquire(0.0, until),
                    until if now < turn_ends => Move::Sleep(until.min(turn_ends)),
                    until => when_due("release", with_token(json!({})), until),
                }
            }
            Some(Line::Hold(cue) | Line::Wait(cue)) => match self.time_of(cue, client) {
                until if until <= now => Move::Skip(1),
                until if holds && self.is_renewable => {
                    when_due("renew", with_token(json!({ Lease::TTL_MS: ttl_ms })), until)
                }
                until => Move::Sleep(until),
            },
            Some(Line::Release) if client.grant.is_some() => {
                when_due("release", with_token(json!({})), u64::MAX)
            }
            Some(Line::IfFaulted(lines)) if self.healed.is_none() => Move::Skip(1 + lines),
            Some(Line::IfRestarted(lines)) if !client.has_exited => Move::Skip(1 + lines),
            Some(_) => Move::Skip(1),
        }
    }

    /// When the lock will have stood still for so long that the checker can decide.
    fn standstill_time(&self) -> u64 {
        match self.active_faults {
            0 => self.moved + self.free_within + MARGIN,
            _ => u64::MAX,
        }
    }

    fn complete(&mut self, at: usize, update: &Update<'_>) {
        let (now, pause) = (update.time, self.ttl / 8);
        let client = &self.clients[at];
        let repeats_until = self
            .time_of(Cue::Healed(1.5), client)
            .max(client.since + self.leases(1.5));
        let client = &mut self.clients[at];
        let is_granted =
            update.f == "acquire" && update.outcome == Outcome::Ok && is_grant(update.value);
        client.due = now + pause;
        match update.f {
            "acquire" if is_granted => {
                (client.grant, client.is_lost) = (Some(update.value["token"].clone()), false);
                client.granted_at = now;
                if !matches!(client.lines.get(client.at), Some(Line::Hold(_))) {
                    client.advance(1, now);
                }
            }
            "acquire" => match client.lines.get(client.at) {
                Some(Line::Poll(_)) if self.healed.is_none() && is_lock_busy_response(update) => {}
                Some(Line::Ask(_) | Line::Poll(_)) => client.advance(1, now),
                _ => {}
            },
            "renew" => {
                client.is_lost |=
                    update.outcome == Outcome::Fail && update.error.is_some_and(is_loss)
            }
            "release" => {
                let is_answered = update.outcome == Outcome::Ok
                    || update.outcome == Outcome::Fail && update.error.is_some_and(is_loss);
                client.grant.take_if(|_| is_answered || now > repeats_until);
            }
            _ => {}
        }
        if *update.key == self.key && (is_granted || update.f != "acquire") {
            self.moved = now;
        }
    }
}

impl Generator for Player {
    fn next(&mut self, context: &Context) -> Next {
        let now = context.time;
        if now >= self.standstill_time() {
            self.deadline.get_or_insert(now + MARGIN);
        }
        let (mut at, mut until) = (0, u64::MAX);
        while at < BYSTANDER + usize::from(self.deadline.is_some()) {
            let (client, thread) = (&self.clients[at], THREADS[at]);
            match context
                .free
                .contains(thread)
                .then(|| self.next_move(at, now))
            {
                None => at += 1,
                Some(Move::Sleep(time)) => (at, until) = (at + 1, until.min(time)),
                Some(Move::Call(f, value)) => {
                    return Next::Op {
                        at: now,
                        op: Invocation {
                            thread,
                            f,
                            key: client.key.clone(),
                            value,
                            server: None,
                        },
                    };
                }
                Some(Move::Skip(lines)) => {
                    let client = &mut self.clients[at];
                    match client.lines[client.at] {
                        Line::UseSharedKey => client.key = self.key.clone(),
                        Line::ForgetFaults => self.healed = None,
                        Line::UseOwnKey => {
                            client.key = warm_up_key(at, self.key.as_str().unwrap_or_default());
                        }
                        _ => {}
                    }
                    client.advance(lines, now);
                    if matches!(
                        client.lines.get(client.at),
                        Some(Line::Ask(_) | Line::Insist(_) | Line::Poll(_))
                    ) {
                        self.moved = now
                            + if client.key == self.key {
                                0
                            } else {
                                WARM_UP_WITHIN
                            };
                    }
                    // An earlier client may have been waiting for this line.
                    at = 0;
                }
            }
        }
        let is_over = self.clients[..BYSTANDER]
            .iter()
            .all(|it| it.at >= it.lines.len())
            && self.active_faults == 0;
        match self.deadline.unwrap_or(self.standstill_time()) {
            end if is_over || end <= now => Next::Done,
            end => Next::Pending {
                until: until.min(end),
            },
        }
    }

    fn accept(&mut self) {}

    fn update(&mut self, update: &Update<'_>) {
        let Some(at) = THREADS.iter().position(|&thread| thread == update.thread) else {
            return;
        };
        match (update.outcome, update.f) {
            (Outcome::Unasked, FAULT_BEGAN | FAULT_ENDED) if at == SUBJECT => {
                let change = if update.f == FAULT_BEGAN { 1 } else { -1 };
                self.active_faults = self.active_faults.saturating_add_signed(change);
                (self.healed, self.moved) = (Some(update.time), self.moved.max(update.time));
            }
            (Outcome::Unasked, CLIENT_EXITED) => {
                (self.clients[at].grant, self.clients[at].has_exited) = (None, true);
            }
            (Outcome::Unasked, "lost") => {
                let client = &mut self.clients[at];
                client.is_lost |= update.key.is_null() || *update.key == client.key;
            }
            (Outcome::Unasked | Outcome::Invoked, _) => {}
            _ => self.complete(at, update),
        }
    }
}
