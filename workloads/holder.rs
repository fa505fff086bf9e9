//! The generator of lease holders for `lock` and `leader`, which `job`, `tablets` and `herd`
//! extend.
//!
//! Each thread is a state machine: it waits, acquires, then writes to the protected resource and
//! renews its lease until it has written enough or learns that the lease is gone. The rules that
//! matter when histories are checked are in [`DETAILS`].

pub(crate) mod settings;

use std::collections::BTreeMap;

use history::{Lease, Meaning};
use params::Params;
use serde_json::{Map, Value, json};

use crate::clients::{Route, usize_param};
use crate::declaration::{Declaration, base_lease_declaration};
use crate::generator::Generator;
use crate::generator::{Context, EachOk, Invocation, Next, Outcome, Update, each_ok, op};
use crate::random::{Random, Seed};
use crate::workload::{Setup, Vault};
pub(crate) use settings::{PARAMS, validate_params};

/// The function name of the unsolicited update that notifies a lock holder of an imminent fault.
/// The holder then keeps its lock for two lease durations, so that it is still held when the fault
/// begins.
pub const TARGETED: &str = "targeted";

/// The function name of the unsolicited update that reports the exit of a thread's client process.
/// The thread then no longer assumes that it holds a lock.
pub const CLIENT_EXITED: &str = "client-exited";

/// The function name of the unsolicited update that reports the end of a fault. Its value is the
/// fault's id.
pub const FAULT_ENDED: &str = "fault-ended";

/// The function name of the unsolicited update with the result of an `acquire` that was granted
/// after it had timed out. The thread then releases that lock.
pub const LATE_GRANT: &str = "late-grant";

/// The time between the end of a fault and the handover after it, in nanoseconds.
pub const HANDOVER_DELAY_NS: u64 = 1_000_000_000;

/// The operations and rules of a holder, for the reference page.
pub(crate) const DETAILS: &str = r#"Thread i competes for lock i mod `keys`, which guards a key of the same name in the
[protected resource](systems.md#what-a-lock-protects). A holder releases after about
`writes-per-hold` writes, and pauses so that another thread can get the lock. One hold in five is
much shorter.

| function | value of the invocation | value when ok |
|---|---|---|
| `acquire` | `{"ttl_ms"}` | `{"token"}`, or null from a lock without fencing tokens; fails with the error `held` if another client holds it |
| `renew` | `{"ttl_ms","token"}` | |
| `put` | `{"v","token"}`, v is unique | |
| `get` | null | `{"v","token"}`, the latest write |
| `release` | `{"token"}` | |

**The parameter `holder` selects the safeguard against a stale write**, which is a former holder's
write that the resource accepts after a write of its successor:

| `holder` | safeguard |
|---|---|
| `naive` | none: the holder trusts that it still has the lock |
| `deadline` | before each write, the holder checks its lease on a monotonic clock |
| `fenced` | the resource rejects a token that is older than one that it has seen |
| `advisory` | none, and `stale-writes` is not run; for a lock without fencing tokens |

**A hold is identified by its key and fencing token**, because a thread gets a new process number
after an unknown outcome (`info`), but keeps its lease. A hold ends only when:

- The thread calls `release`, whatever the outcome, or its client is killed.
- A `renew` or `put` fails with `not-held`, `stale-token` or `deadline-passed`.
- The client sends a [`lost` event](client-protocol.md#unsolicited-events) for the lock, with this
  hold's token or none.

**A holder that has lost its lock still calls `release`**, which must not free its successor's lock.

**A holder skips a renewal that it missed** during a long operation, as many real clients do, so it
can write before a failed renewal warns it. After a write that outlasted the lease, holders rotate
through four behaviours, which expose different bugs: keep writing and renew before releasing;
release at once; renew at once; release at once.

**A holder that a fault is about to target** keeps its lock for two leases. `freeze` pauses the
built-in holder
[between its lease check and its write](client-protocol.md#pausing-a-holder-at-its-write).

**After an unknown outcome** of `acquire`, the thread tries again, and releases a grant that is
reported late. After that of a `put`, the next holder first reads whether the write was accepted,
unless `get-ratio = 0`.
"#;

pub(crate) const FUNCTIONS: &[(&str, Meaning)] = &[
    ("acquire", Meaning::Acquire),
    ("renew", Meaning::Renew),
    ("release", Meaning::Release),
    ("put", Meaning::Guarded),
    ("get", Meaning::Read),
];

fn is_advisory(params: &Params) -> bool {
    params.text("holder") == settings::ADVISORY
}

/// The declaration that the workloads with the parameter `holder` extend.
pub(crate) fn declaration(params: &Params) -> Declaration {
    let mut declaration = base_lease_declaration().not_checking(is_advisory(params).then_some(
        "stale writes are not checked: an advisory holder may write after its lease has ended",
    ));
    declaration.without_tokens = Some(("holder", settings::ADVISORY.into()));
    declaration
}

/// The parameters for the history header and the clients.
pub(crate) fn header_params(params: &Params) -> Map<String, Value> {
    let header = json!({
        Lease::TTL_MS: params.duration_ms("ttl"),
        // Clients treat an advisory holder like a naive one.
        "holder": if is_advisory(params) { "naive" } else { params.text("holder") },
        "check-to-write-pause": params.text("check-to-write-pause"),
        "drift_ms": params.duration_ms("drift"),
        "loss_bound_ms": params.duration_ms("notice-bound"),
        "required": ["acquire", "put"],
    });
    let Value::Object(header) = header else {
        unreachable!("the literal is an object");
    };
    header
}

/// The applicable checkers. `loss-notice` applies only to a `deadline` holder: a naive one does not
/// detect a lost lease, and a fenced one leaves that to the resource.
pub(crate) fn checkers(params: &Params) -> Vec<&'static str> {
    let mut checkers = vec![
        "stale-writes",
        "mutual-exclusion",
        "lease-early",
        "lease-stuck",
        "split-brain",
        "coverage",
    ];
    if params.text("holder") == "deadline" {
        checkers.push("loss-notice");
    }
    checkers.retain(|&name| name != "stale-writes" || !is_advisory(params));
    checkers
}

/// The configuration of the protected resource.
pub(crate) fn protected_resource_config(params: &Params) -> Vault {
    Vault {
        fencing: params.text("holder") == "fenced",
    }
}

/// Reads every key of the protected resource at the end of the run.
pub(crate) fn final_reads(params: &Params, prefix: &str) -> EachOk {
    let gets = (0..usize_param(params, "keys")).map(|key| op("get").key(format!("{prefix}{key}")));
    each_ok(gets, 10, 500_000_000)
}

/// Acquires a lock that the workload has not used, to test whether the system has recovered.
pub(crate) fn recovery_probe(params: &Params, prefix: &str) -> EachOk {
    let acquire = op("acquire").key(format!("{prefix}{}", usize_param(params, "keys")));
    each_ok(
        [acquire.value(json!({ Lease::TTL_MS: params.duration_ms("ttl") }))],
        4,
        100_000_000,
    )
}

/// A generator that runs one lock holder state machine per thread.
#[derive(Debug, Clone)]
pub(crate) struct Holders {
    config: HolderSettings,
    holders: Vec<Holder>,
    /// When each key was last released.
    released: Vec<u64>,
    /// When the handover after each fault is due, by fault id. A further occurrence postpones it.
    handovers_after_faults: BTreeMap<u64, u64>,
    /// Whether the latest write of each key is indeterminate and unread.
    has_unread_write: Vec<bool>,
    /// The number of writes that took longer than the lease duration.
    stalled_writes: u64,
    /// The value of the next write.
    next_value: u64,
    proposed: usize,
}

/// The settings shared by all holders; times are in nanoseconds.
#[derive(Debug, Clone)]
struct HolderSettings {
    route: Route,
    ttl_ms: u64,
    writes_per_hold: u64,
    write_every: u64,
    renew_every: u64,
    get_ratio: f64,
    backoff: u64,
    handovers: settings::Handovers,
}

#[derive(Debug, Clone)]
struct Holder {
    key: Value,
    random: Random,
    state: State,
    /// The open operation and its invocation time.
    open: Option<(HolderOp, u64)>,
    /// The token of a [`LATE_GRANT`], until no operation is open.
    late_token: Option<Value>,
}

#[derive(Debug, Clone)]
enum State {
    /// The thread tries to acquire the lock at time `at`, after a `get` if `reads_next`.
    Idle { at: u64, reads_next: bool },
    /// The thread believes that it holds the lock.
    Holding(Hold),
    /// The thread stopped writing at time `at`, and has yet to release the lock with this token.
    Unlocking {
        at: u64,
        token: Value,
        renews_first: bool,
    },
}

#[derive(Debug, Clone)]
struct Hold {
    token: Value,
    writes_left: u64,
    write_at: u64,
    /// Whether the next request to the resource is a `get` instead of a `put`.
    reads_next: bool,
    renew_at: u64,
    /// How long before `renew_at` the renewal may be sent.
    renew_slack: u64,
    /// The granted lease duration.
    ttl: u64,
    /// The earliest time of a voluntary release.
    keep_until: u64,
    /// Whether the lease may have expired since the last renewal.
    is_overdue: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HolderOp {
    Acquire,
    Renew,
    Put,
    Get,
    Release,
}

impl HolderOp {
    fn function_name(self) -> &'static str {
        match self {
            HolderOp::Acquire => "acquire",
            HolderOp::Renew => "renew",
            HolderOp::Put => "put",
            HolderOp::Get => "get",
            HolderOp::Release => "release",
        }
    }
}

/// Whether the error of a failed operation means that the holder has lost its lock.
pub fn is_loss(error: &str) -> bool {
    matches!(
        error.split(':').next(),
        Some("not-held" | "stale-token" | "deadline-passed")
    )
}

/// Whether the result of a successful `acquire` is a grant, with or without a fencing token, as in
/// [`history::is_grant`].
pub fn is_grant(result: &Value) -> bool {
    *result != Value::Bool(false)
}

/// Whether an `acquire` was refused because another client has the lock.
pub(crate) fn is_lock_busy_response(update: &Update<'_>) -> bool {
    let code = update.error.and_then(|error| error.split(':').next());
    code == Some("held") || !is_grant(update.value)
}

impl Holders {
    /// Creates a holder for each thread. Keys are named `prefix` followed by a number.
    pub(crate) fn new(params: &Params, setup: &Setup, prefix: &str) -> Holders {
        let renew_every = match params.duration_ns("renew-every") {
            0 => params.duration_ns("ttl") / 3,
            every => every,
        };
        let config = HolderSettings {
            route: Route::new(params, setup),
            ttl_ms: params.duration_ms("ttl"),
            writes_per_hold: params.int("writes-per-hold"),
            write_every: params.duration_ns("write-every"),
            renew_every,
            get_ratio: params.ratio("get-ratio"),
            backoff: params.duration_ns("backoff"),
            handovers: settings::parse_handovers(params).unwrap_or_default(),
        };
        let seed = Seed::new(setup.seed).named("holder");
        let keys = usize_param(params, "keys");
        let holders = (0..setup.threads).map(|thread| {
            let mut random = seed.at(thread).stream();
            Holder {
                key: Value::from(format!("{prefix}{}", thread % keys)),
                state: State::Idle {
                    at: random.below(config.backoff),
                    reads_next: false,
                },
                random,
                open: None,
                late_token: None,
            }
        });
        Holders {
            holders: holders.collect(),
            released: vec![0; keys],
            handovers_after_faults: BTreeMap::new(),
            has_unread_write: vec![false; keys],
            stalled_writes: 0,
            config,
            next_value: 1,
            proposed: 0,
        }
    }

    /// Moves a thread's next write or `acquire` to this time. Renewals and releases are not
    /// rescheduled.
    pub(crate) fn reschedule_write_or_acquire(&mut self, thread: usize, time: u64) {
        match &mut self.holders[thread].state {
            State::Idle { at, .. } => *at = time,
            State::Holding(hold) if hold.writes_left > 0 => hold.write_at = time,
            State::Holding(_) | State::Unlocking { .. } => {}
        }
    }

    /// Decides after an operation whether the lock is released early (after a stalled write, or for
    /// a handover) or kept longer (for an imminent fault).
    fn adjust_release_time(&mut self, action: HolderOp, since: u64, update: &Update<'_>) {
        let key = update.thread % self.released.len();
        let released = &mut self.released[key];
        let holder = &mut self.holders[update.thread];
        match (action, &mut holder.state) {
            (HolderOp::Release, _) if update.outcome == Outcome::Ok => *released = update.time,
            (HolderOp::Renew, State::Holding(hold)) => hold.is_overdue = false,
            (HolderOp::Renew, State::Unlocking { renews_first, .. }) => *renews_first = false,
            // The resource refused a stalled write. Its holder takes turns too.
            (HolderOp::Put, State::Unlocking { renews_first, .. })
                if (update.time - since) / 1_000_000 > self.config.ttl_ms =>
            {
                self.stalled_writes += 1;
                *renews_first = self.stalled_writes % 4 == 3;
            }
            (HolderOp::Put, State::Holding(hold)) => {
                let planned = self.config.handovers.times.iter();
                let mut handovers = planned.chain(self.handovers_after_faults.values());
                // Resumed holders take turns, so that two pauses test a late renewal and a late
                // release. The stalled write was sent either way.
                let has_stalled = update.time - since > hold.ttl;
                self.stalled_writes += u64::from(has_stalled);
                hold.is_overdue |= has_stalled;
                if has_stalled && self.stalled_writes.is_multiple_of(2) {
                    holder.schedule_release(update.time);
                } else if has_stalled && self.stalled_writes % 4 == 3 {
                    (hold.renew_at, hold.write_at) = (update.time, update.time);
                } else if update.time < hold.keep_until {
                    hold.writes_left = hold.writes_left.max(1);
                } else if handovers.any(|at| (*released..update.time).contains(at)) {
                    hold.writes_left = 0;
                }
            }
            _ => {}
        }
    }

    /// Makes a new holder read before it overwrites an indeterminate write. Otherwise, the gap that
    /// an accepted one leaves in `seq` could also be an older indeterminate write that was stale.
    fn read_indeterminate_write(&mut self, action: HolderOp, update: &Update<'_>) {
        let key = update.thread % self.has_unread_write.len();
        let is_unread = &mut self.has_unread_write[key];
        match (
            action,
            update.outcome,
            &mut self.holders[update.thread].state,
        ) {
            (HolderOp::Put, Outcome::Info, _) => *is_unread = true,
            (HolderOp::Put, Outcome::Ok, _) | (HolderOp::Get, Outcome::Ok, State::Holding(_)) => {
                *is_unread = false
            }
            (HolderOp::Acquire, _, State::Holding(hold)) => {
                hold.reads_next = *is_unread && self.config.get_ratio > 0.0
            }
            _ => {}
        }
    }

    fn invocation(&self, thread: usize, action: HolderOp) -> Invocation {
        let holder = &self.holders[thread];
        let token = match &holder.state {
            State::Holding(hold) => hold.token.clone(),
            State::Unlocking { token, .. } => token.clone(),
            State::Idle { .. } => Value::Null,
        };
        let lease = Lease {
            ttl_ms: self.config.ttl_ms,
        };
        let (value, server) = match action {
            HolderOp::Acquire => (lease.acquire(), true),
            HolderOp::Renew => (lease.renew(&token), true),
            HolderOp::Release => (json!({"token": token}), true),
            HolderOp::Put => (json!({"v": self.next_value, "token": token}), false),
            HolderOp::Get => (Value::Null, false),
        };
        Invocation {
            thread,
            f: action.function_name(),
            key: holder.key.clone(),
            value,
            server: self
                .config
                .route
                .server_for_thread(thread)
                .filter(|_| server),
        }
    }
}

impl Generator for Holders {
    fn next(&mut self, context: &Context) -> Next {
        let due = context.free.ones().filter_map(|thread| {
            let holder = self.holders.get(thread)?;
            let (at, action) = holder.next_op_and_time();
            Some((at.max(context.time), thread, action))
        });
        let Some((at, thread, action)) = due.min_by_key(|&(at, thread, _)| (at, thread)) else {
            return Next::PENDING;
        };
        self.proposed = thread;
        Next::Op {
            at,
            op: self.invocation(thread, action),
        }
    }

    fn accept(&mut self) {
        let holder = &mut self.holders[self.proposed];
        let (_, action) = holder.next_op_and_time();
        holder.open = Some((action, 0));
        if action == HolderOp::Put {
            self.next_value += 1;
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        match update.outcome {
            Outcome::Invoked => {
                let holder = self.holders.get_mut(update.thread);
                if let Some((_, since)) = holder.and_then(|holder| holder.open.as_mut()) {
                    *since = update.time;
                }
            }
            Outcome::Unasked if update.f == "lost" => {
                for (thread, holder) in self.holders.iter_mut().enumerate() {
                    if holder.matches_lost_event(thread, update) {
                        holder.schedule_release(update.time);
                    }
                }
            }
            Outcome::Unasked if update.f == TARGETED => {
                let holder = self.holders.get_mut(update.thread);
                if let Some(State::Holding(hold)) = holder.map(|holder| &mut holder.state) {
                    hold.keep_until = update.time.saturating_add(hold.ttl.saturating_mul(2));
                }
            }
            Outcome::Unasked if update.f == LATE_GRANT => {
                let holder = self.holders.get_mut(update.thread);
                if let Some(holder) = holder.filter(|holder| holder.key == *update.key) {
                    holder.late_token = Some(update.value["token"].clone());
                    holder.release_late_grant(update.time);
                }
            }
            Outcome::Unasked if update.f == CLIENT_EXITED => {
                if let Some(holder) = self.holders.get_mut(update.thread) {
                    holder.delay_next_acquire(update.time, &self.config);
                }
            }
            Outcome::Unasked if update.f == FAULT_ENDED && self.config.handovers.after_faults => {
                let (fault, at) = (update.value.as_u64(), update.time + HANDOVER_DELAY_NS);
                self.handovers_after_faults.insert(fault.unwrap_or(0), at);
            }
            Outcome::Unasked if update.is_burst() => {
                let holder = self.holders.get_mut(update.thread);
                // A client that has just released its lock leaves it to the others.
                if let Some(State::Idle { at, .. }) = holder.map(|holder| &mut holder.state)
                    && *at < update.time + self.config.backoff
                {
                    *at = update.time;
                }
            }
            Outcome::Unasked => {}
            Outcome::Ok | Outcome::Fail | Outcome::Info => {
                if let Some(holder) = self.holders.get_mut(update.thread)
                    && let Some((action, since)) = holder.open.take()
                {
                    holder.on_completion(action, since, update, &self.config);
                    holder.release_late_grant(update.time);
                    self.adjust_release_time(action, since, update);
                    self.read_indeterminate_write(action, update);
                }
            }
        }
    }
}

impl Holder {
    /// The time and kind of the holder's next operation.
    fn next_op_and_time(&self) -> (u64, HolderOp) {
        match &self.state {
            State::Idle { at, reads_next } if *reads_next => (*at, HolderOp::Get),
            State::Idle { at, .. } => (*at, HolderOp::Acquire),
            State::Unlocking {
                at,
                renews_first: true,
                ..
            } => (*at, HolderOp::Renew),
            State::Holding(hold) if hold.writes_left == 0 && hold.is_overdue => {
                (hold.write_at, HolderOp::Renew)
            }
            State::Unlocking { at, .. } => (*at, HolderOp::Release),
            State::Holding(hold) if hold.writes_left == 0 => (hold.write_at, HolderOp::Release),
            // Renew slightly early. With frequent writes the renewal then follows a write
            // immediately, so a fault that begins between operations is followed by a write.
            State::Holding(hold) if hold.renew_at <= hold.write_at => (
                hold.renew_at.saturating_sub(hold.renew_slack),
                HolderOp::Renew,
            ),
            State::Holding(hold) if hold.reads_next => (hold.write_at, HolderOp::Get),
            State::Holding(hold) => (hold.write_at, HolderOp::Put),
        }
    }

    /// Whether an unsolicited `lost` event refers to this holder's lease. One client program can
    /// have several holders; an event without a token refers to the thread on which it arrived.
    fn matches_lost_event(&self, thread: usize, update: &Update<'_>) -> bool {
        let State::Holding(hold) = &self.state else {
            return false;
        };
        let token = update.value.get("token").filter(|token| !token.is_null());
        let about = match token {
            Some(token) => *token == hold.token,
            None => thread == update.thread,
        };
        about && *update.key == self.key
    }

    fn on_completion(
        &mut self,
        action: HolderOp,
        since: u64,
        update: &Update<'_>,
        config: &HolderSettings,
    ) {
        let now = update.time;
        match (action, update.outcome) {
            (HolderOp::Acquire, Outcome::Ok) if is_grant(update.value) => {
                self.start_holding(update, config)
            }
            (HolderOp::Acquire, _) => self.retry_acquire_after_backoff(now, config),
            // Any outcome of a release ends the hold.
            (HolderOp::Release, _) => self.delay_next_acquire(now, config),
            _ => self.on_completion_while_holding(action, since, update, config),
        }
    }

    fn start_holding(&mut self, update: &Update<'_>, config: &HolderSettings) {
        let token = update.value.get("token").cloned().unwrap_or(Value::Null);
        let granted_ms = Lease::of_json(update.value).map(|lease| lease.ttl_ms);
        let mean = config.writes_per_hold;
        // Most holds are long, so that a fault is likely to interrupt one.
        let writes_left = if self.random.chance(0.2) {
            1 + self.random.below(mean.div_ceil(10))
        } else {
            1 + mean / 2 + self.random.below(mean)
        };
        self.state = State::Holding(Hold {
            token,
            writes_left,
            write_at: update.time,
            reads_next: false,
            renew_at: update.time + config.renew_every,
            renew_slack: config.renew_every / 10,
            ttl: granted_ms
                .unwrap_or(config.ttl_ms)
                .saturating_mul(1_000_000),
            keep_until: 0,
            is_overdue: false,
        });
    }

    /// Handles the completion of a `renew`, `put` or `get`.
    fn on_completion_while_holding(
        &mut self,
        action: HolderOp,
        since: u64,
        update: &Update<'_>,
        config: &HolderSettings,
    ) {
        let now = update.time;
        let lost = update.outcome == Outcome::Fail
            && action != HolderOp::Get
            && update.error.is_some_and(is_loss);
        let State::Holding(hold) = &mut self.state else {
            // The lease was lost while this operation was open, or it was a `get` by a waiting
            // client.
            if let State::Idle { reads_next, .. } = &mut self.state {
                *reads_next = false;
            }
            return;
        };
        if lost {
            self.schedule_release(now);
            return;
        }
        match action {
            HolderOp::Renew if update.outcome == Outcome::Fail => {
                hold.renew_at = now + config.backoff
            }
            HolderOp::Renew => hold.renew_at = now + config.renew_every,
            _ => {
                if action == HolderOp::Put && update.outcome == Outcome::Ok {
                    hold.writes_left -= 1;
                }
                hold.write_at = now.max(hold.write_at + config.write_every);
                hold.reads_next = self.random.chance(config.get_ratio);
                let has_stalled = now - since > config.renew_every;
                if has_stalled && now >= hold.renew_at {
                    hold.renew_at = now + config.renew_every;
                }
            }
        }
        // After an indeterminate operation, write next instead of reading.
        hold.reads_next &= update.outcome != Outcome::Info;
    }

    /// Schedules the release of a late grant, unless a newer grant has replaced it.
    fn release_late_grant(&mut self, now: u64) {
        if self.open.is_none()
            && let Some(token) = self.late_token.take()
            && matches!(self.state, State::Idle { .. })
        {
            self.state = State::Unlocking {
                at: now,
                token,
                renews_first: false,
            };
        }
    }

    /// Stops writing, and schedules the release.
    fn schedule_release(&mut self, now: u64) {
        if let State::Holding(hold) = &mut self.state {
            let token = hold.token.take();
            self.state = State::Unlocking {
                at: now,
                token,
                renews_first: false,
            };
        }
    }

    /// Schedules another `acquire` after the backoff, possibly preceded by a `get`.
    fn retry_acquire_after_backoff(&mut self, now: u64, config: &HolderSettings) {
        self.state = State::Idle {
            at: now + config.backoff / 2 + self.random.below(config.backoff),
            reads_next: self.random.chance(config.get_ratio),
        };
    }

    /// Schedules the next `acquire` late enough for other clients to get the lock.
    fn delay_next_acquire(&mut self, now: u64, config: &HolderSettings) {
        self.state = State::Idle {
            at: now + 2 * config.backoff + self.random.below(config.backoff),
            reads_next: false,
        };
    }
}

#[cfg(test)]
mod tests;
