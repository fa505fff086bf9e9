//! Groups requests by function, key, server and consensus group, and counts their outcomes.

use std::fmt;

use history::{
    Access, EventRef, History, Keys, Op, Operation, Operations, Outcome, Rule, ValueRef,
};
use rustc_hash::FxHashMap;

use super::stats::RequestStats;
use analysis::error_codes::{
    CLIENT_BLOCKED, NOTHING_TO_DO, REDIRECT, error_code, has_definite_result, is_client_side_error,
    is_unexplained_refusal,
};
use analysis::groups::GroupNames;
use analysis::holds::is_refused_as_held;
use liveness::FinalState;
use verdict::Subject;

/// A pending request counts as failed after this many nanoseconds, or after twice its function's
/// median latency if that is longer: some functions block until notified.
const HANGS_AFTER: u64 = 1_000_000_000;
/// If a server's first responses are this many identical errors, the error is treated as a
/// follower's redirect.
const REDIRECTS_MIN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Key<'h> {
    Number(u64),
    Text(&'h str),
}

/// The part of the system that a unit is about, from the broadest to the narrowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Scope<'h> {
    Anywhere,
    Group(&'h str),
    Server(&'h str),
    Key(Key<'h>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Unit<'h> {
    pub(super) scope: Scope<'h>,
    function: &'h str,
    /// For a transaction, whether it writes.
    writes: Option<bool>,
    pub(super) is_steady: bool,
    /// False if the unit's requests go to the protected resource.
    pub(super) targets_system: bool,
}

impl Unit<'_> {
    pub(super) fn subject(&self) -> Subject {
        match self.scope {
            Scope::Anywhere => Subject::Function(self.function.to_owned()),
            Scope::Group(group) => Subject::Group(group.to_owned()),
            Scope::Server(server) => Subject::Node(server.to_owned()),
            Scope::Key(Key::Number(key)) => Subject::Key(key.to_string()),
            Scope::Key(Key::Text(key)) => Subject::Key(key.to_owned()),
        }
    }
}

impl fmt::Display for Unit<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.writes {
            Some(true) => "writing ",
            Some(false) => "read-only ",
            None => "",
        };
        write!(f, "{kind}{}", self.function)?;
        match self.scope {
            Scope::Anywhere => Ok(()),
            Scope::Group(group) => write!(f, " in group {group}"),
            Scope::Server(server) => write!(f, " at {server}"),
            Scope::Key(Key::Number(key)) => write!(f, " on key {key}"),
            Scope::Key(Key::Text(key)) => write!(f, " on key {key}"),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestOutcome {
    Success,
    /// The system rejected the request by its normal rules, such as a failed precondition.
    Decided,
    /// A follower declined the request, which shows only that this server works.
    Redirected,
    Failed,
}

pub(super) struct ProgressUnits<'a, 'h> {
    stats_by_unit: FxHashMap<Unit<'h>, RequestStats<'h>>,
    keys: Keys,
    state: &'a FinalState<'h>,
    groups: GroupNames<'h>,
    /// For each server unit, its initial refusal and how often it has repeated; `None` after any
    /// other response.
    initial_refusals: FxHashMap<Unit<'h>, Option<(&'h str, usize)>>,
    /// The errors by which followers decline requests.
    redirects: Vec<&'h str>,
    /// When the system first served a request after the faults.
    serving_since: Option<u64>,
}

impl<'a, 'h> ProgressUnits<'a, 'h> {
    pub(super) fn of(
        history: &'h History,
        operations: &Operations,
        state: &'a FinalState<'h>,
        now: u64,
    ) -> ProgressUnits<'a, 'h> {
        let declared = history.functions().map(|f| operations.functions.get(f));
        let declared: Vec<Option<&Operation>> = declared.collect();
        let mut units = ProgressUnits {
            stats_by_unit: FxHashMap::default(),
            keys: operations.keys,
            state,
            groups: GroupNames::of(history),
            initial_refusals: FxHashMap::default(),
            redirects: vec![REDIRECT],
            serving_since: None,
        };
        let follows_experiments = history.header.follows(Rule::EXPERIMENTS);
        let usual = median_latencies(history, if follows_experiments { now } else { u64::MAX });
        let hangs_after =
            |op: Op<'_>| HANGS_AFTER.max(usual[op.invoke.f_id() as usize].saturating_mul(2));
        let mut ends: Vec<(u64, Op<'h>)> = history
            .ops()
            .map(|op| (op.completion.map_or(u64::MAX, EventRef::time), op))
            .filter(|&(end, op)| end <= now || op.start().saturating_add(hangs_after(op)) <= now)
            .collect();
        ends.sort_by_key(|&(end, _)| end);
        for (end, op) in ends {
            if let Some(&operation) = declared[op.invoke.f_id() as usize]
                && (!is_client_side_error(&op)
                    || follows_experiments && error_code(&op) == Some(CLIENT_BLOCKED))
            {
                let reply = op.completion.filter(|_| end <= now);
                units.record_op(op, reply, operation, end.min(now));
            }
        }
        units
    }

    /// All units with their statistics, widest scope first.
    pub(super) fn sorted_by_scope(&self) -> Vec<(&Unit<'h>, &RequestStats<'h>)> {
        let mut all: Vec<_> = self.stats_by_unit.iter().collect();
        all.retain(|(unit, _)| match unit.scope {
            Scope::Group(group) => !self.state.retired_groups.contains(&group),
            _ => true,
        });
        all.sort_unstable_by_key(|(unit, _)| *unit);
        all
    }

    fn record_op(
        &mut self,
        op: Op<'h>,
        reply: Option<EventRef<'h>>,
        operation: Operation,
        end: u64,
    ) {
        let targets_system = operation.access != Access::Resource;
        let has_transient_keys = self.keys == Keys::Transient;
        let unit = |scope| Unit {
            scope,
            function: op.f(),
            writes: (operation.access == Access::Transaction)
                .then(|| operation.writes(op.invoke.value())),
            is_steady: operation.steady && !(has_transient_keys && matches!(scope, Scope::Key(_))),
            targets_system,
        };
        let server = op.invoke.node().filter(|_| targets_system);
        let is_excused = server.is_some_and(|server| self.state.down.contains(&server));
        let at_server = server.filter(|_| !is_excused).map(Scope::Server);
        let ending = self.classify_outcome(op, reply, at_server.map(unit));
        let scopes = [
            Some(Scope::Anywhere),
            self.groups.group_of(op).map(Scope::Group),
            self.accessed_key(op).map(Scope::Key),
        ];
        let has_failed = ending == RequestOutcome::Failed;
        let counts = ending != RequestOutcome::Redirected && !(has_failed && is_excused);
        let scopes = scopes.into_iter().flatten().filter(|_| counts);
        let healed = self.state.healed_ns;
        // The run cannot know of a reply after its window, and so does not wait because of one.
        let is_known = reply.is_some() || !op.invoke.history().header.follows(Rule::EXPERIMENTS);
        let is_refused_selectively = is_known
            && op.outcome() == Outcome::Fail
            && error_code(&op) != Some("unreachable")
            && self.serving_since.is_some_and(|since| since < op.start());
        // The reads of a departing member do not show that the workload calls a function regularly.
        let is_incidental =
            op.is_member_read() && op.invoke.history().header.follows(Rule::INCIDENTAL_READS);
        let is_progress = ending == RequestOutcome::Success && !is_incidental;
        if ending == RequestOutcome::Redirected && op.start() > healed {
            let stats = self.stats_by_unit.entry(unit(Scope::Anywhere)).or_default();
            stats.record_redirect(op);
        }
        let is_locked_out = ending == RequestOutcome::Decided
            && op.start() > healed
            && op.error().is_some()
            && is_refused_as_held(&op);
        for scope in scopes.chain(at_server) {
            let stats = self.stats_by_unit.entry(unit(scope)).or_default();
            if is_locked_out && operation.steady && Some(scope) != at_server {
                stats.record_lockout(op);
            }
            match reply.filter(|_| !has_failed) {
                Some(reply) => stats.record_response(reply, is_progress),
                None if end > healed => stats.record_failure(op, end, is_refused_selectively),
                None => {}
            }
            if scope == Scope::Anywhere && end < self.state.first_fault_ns {
                stats.record_outcome_before_faults(has_failed);
            } else if scope == Scope::Anywhere && op.start() > healed {
                stats.record_outcome_after_faults(end, has_failed);
            }
        }
        if ending == RequestOutcome::Success && targets_system && op.start() > healed {
            self.serving_since.get_or_insert(end);
        }
    }

    fn classify_outcome(
        &mut self,
        op: Op<'h>,
        reply: Option<EventRef<'h>>,
        at_server: Option<Unit<'h>>,
    ) -> RequestOutcome {
        let Some(reply) = reply else {
            return RequestOutcome::Failed;
        };
        let refusal = error_code(&op).filter(|_| op.outcome() == Outcome::Fail);
        let ending = match op.outcome() {
            Outcome::Ok if history::is_grant(reply.value()) => RequestOutcome::Success,
            _ if has_definite_result(&op) => RequestOutcome::Decided,
            _ if refusal.is_some_and(|code| NOTHING_TO_DO.contains(&code)) => {
                RequestOutcome::Decided
            }
            _ if refusal.is_some_and(|code| self.redirects.contains(&code)) => {
                RequestOutcome::Redirected
            }
            _ => RequestOutcome::Failed,
        };
        if let Some(unit) = at_server {
            let refusal = refusal.filter(|_| ending == RequestOutcome::Failed);
            let initial_refusal = self.initial_refusals.entry(unit);
            let initial_refusal = initial_refusal.or_insert(refusal.map(|code| (code, 0)));
            *initial_refusal = initial_refusal
                .filter(|&(code, _)| refusal == Some(code))
                .map(|(code, count)| (code, count + 1));
            if let Some((code, REDIRECTS_MIN)) = *initial_refusal
                && self.is_served_by_any_server(unit)
            {
                self.redirects.push(code);
            }
        }
        ending
    }

    /// Whether the unit's function has completed at any server.
    fn is_served_by_any_server(&self, unit: Unit<'h>) -> bool {
        let anywhere = Unit {
            scope: Scope::Anywhere,
            ..unit
        };
        let stats = self.stats_by_unit.get(&anywhere);
        stats.is_some_and(|stats| stats.last_response().is_some())
    }

    fn accessed_key(&self, op: Op<'h>) -> Option<Key<'h>> {
        let key: ValueRef<'h> = match self.keys {
            Keys::Key => op.invoke.key()?,
            // A program may keep asking for a key that is, for example, sold out.
            Keys::Transient if !is_unexplained_refusal(&op) => op.invoke.key()?,
            Keys::FirstStep => op.invoke.value().as_list()?.next()?.as_list()?.nth(1)?,
            _ => return None,
        };
        key.as_u64()
            .map(Key::Number)
            .or(key.as_str().map(Key::Text))
    }
}

/// The median latency of the operations of each function that have succeeded by `now`, by function
/// id; 0 if it has none.
fn median_latencies(history: &History, now: u64) -> Vec<u64> {
    let mut latencies = vec![Vec::new(); history.functions().count()];
    for op in history.ops().filter(|op| op.is_ok()) {
        let latency = op
            .end()
            .filter(|&end| end <= now)
            .map(|end| end.saturating_sub(op.start()));
        latencies[op.invoke.f_id() as usize].extend(latency);
    }
    let median = |mut all: Vec<u64>| match all.len() {
        0 => 0,
        count => *all.select_nth_unstable(count / 2).1,
    };
    latencies.into_iter().map(median).collect()
}
