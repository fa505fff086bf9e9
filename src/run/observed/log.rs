//! The operations observed so far, and the lock holder that they imply.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::anyhow;
use history::Kind;
use history::clock::Clock;
use nemeses::TriggerEvent;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::aim::PauseTimer;
use super::aim_by_lines::LineAim;
use super::effects::{Ledger, Load, TrialRecord};
use super::line::{Function, Operation};
use super::matched::{MatchedLine, SLOW_INTERVAL_NS, work_interval_ns};
use super::terms;
use dispatcher::state::RunState;

pub(super) const POLL: Duration = Duration::from_millis(20);
/// How long a fault waits for the holder to show that it is working.
const ACTIVE_WITHIN: Duration = Duration::from_secs(3);
/// An application still works if its latest work is late by no more than this.
const RECENT_SLACK: Duration = Duration::from_millis(250);

/// The observed operations, shared by the sources, the nemesis and the run.
#[derive(Clone)]
pub struct ObservedLog {
    clock: Clock,
    pub(super) sources: usize,
    state: Arc<Mutex<LogState>>,
    /// Wakes the sources to read their files immediately.
    pub(super) refresh: Arc<Notify>,
}

#[derive(Default)]
pub(super) struct LogState {
    /// The nodes that an event's `by` may name.
    pub nodes: Vec<String>,
    /// The operations in order of arrival.
    pub operations: Vec<Operation>,
    /// When the history began, by the log's clock.
    pub zero_ns: i64,
    /// How far the clocks of two sources may differ after conversion.
    pub clock_error_ns: u64,
    /// Whether a followed file has had any content.
    pub has_input: bool,
    /// For each followed file, by node, a time up to which it has been read.
    pub read_until_ns: BTreeMap<String, i64>,
    pub aim: PauseTimer,
    /// The lines that patterns matched. The run's operations are inferred from them at its end.
    pub lines: Vec<MatchedLine>,
    /// The latest line of each node's log, if no pattern matched it.
    pub last_lines: BTreeMap<String, String>,
    pub line_aim: LineAim,
    pub job_aim: JobAim,
    pub ledger: Ledger,
    /// The label of the effects that stand for lines of work.
    pub work_label: Option<String>,
    pub trial: Option<TrialRecord>,
    pub load: Load,
    /// A file that several nodes print.
    pub shared_file: Option<String>,
    /// The longest time between two of those lines before the history began.
    pub work_interval_ns: Option<i64>,
    /// When each node first said that it leads, in a line that no pattern matched.
    pub unmatched_claims: BTreeMap<String, i64>,
    /// Later lines become no operations.
    pub closed_ns: Option<i64>,
    pub work_by_node: BTreeMap<String, NodeWork>,
    pub error: Option<String>,
    /// Notes for the result of the run.
    pub notes: Vec<String>,
    /// Whether grants have tokens; `None` before the first.
    has_tokens: Option<bool>,
    /// The index of the operation that identifies the latest holder.
    claim: Option<usize>,
    is_released: bool,
    holder_work: u64,
    last_protected_work_ns: Option<i64>,
    run: Option<(RunState, Arc<AtomicU64>)>,
}

#[derive(Default)]
pub(super) struct JobAim {
    /// How many faults were aimed within a job.
    pub faults: usize,
    /// Whether several replicas worked before the first fault.
    pub takes_turns: Option<bool>,
}

#[derive(Default)]
pub(super) struct NodeWork {
    pub count: usize,
    pub last_ns: i64,
}

impl ObservedLog {
    pub(super) fn new(nodes: Vec<String>, sources: usize) -> ObservedLog {
        ObservedLog {
            clock: Clock::start(),
            sources,
            refresh: Arc::default(),
            state: Arc::new(Mutex::new(LogState {
                nodes,
                ..LogState::default()
            })),
        }
    }

    /// Marks the start of the history. From now on grants trigger faults, and successes count in `ok`.
    pub fn begin_history(&self, clock: Clock, run: RunState, ok: Arc<AtomicU64>) {
        let mut state = self.state();
        state.zero_ns = (clock.instant(0) - self.clock.instant(0)).as_nanos() as i64;
        state.run = Some((run, ok));
        state.work_interval_ns = state.work_interval_ns.max(work_interval_ns(&state.lines));
    }

    /// The node with the latest grant. Without grants, the one with the highest token or the latest work.
    pub fn holder(&self) -> Option<String> {
        let state = self.state();
        state
            .latest_holder_operation()
            .filter(|_| !state.is_released)
            .map(|claim| claim.by.clone())
    }

    /// The usual time between two lines of work; zero unless patterns match them.
    pub fn work_interval(&self) -> Duration {
        Duration::from_nanos(self.state().work_interval_ns.unwrap_or(0).unsigned_abs())
    }

    /// Whether its units of work are so far apart that each wait for one counts.
    pub(super) fn is_slow(&self) -> bool {
        self.state().work_interval_ns >= Some(SLOW_INTERVAL_NS)
    }

    /// How long the application took to print its first line of work.
    pub(super) fn start_time(&self) -> Duration {
        let state = self.state();
        let first = state.lines.iter().find(|line| line.is_work());
        Duration::from_nanos(first.map_or(0, |line| line.latest_ns.unsigned_abs()))
    }

    pub(super) fn last_work_of(&self, node: &str) -> Option<i64> {
        Some(self.state().work_by_node.get(node)?.last_ns)
    }

    /// The time of the first line of work after `ns`. Both are times of the history's clock.
    pub(super) fn first_work_after(&self, ns: i64) -> Option<i64> {
        let state = self.state();
        let work = state.lines.iter().filter(|line| line.is_work());
        let times = work.map(|line| line.latest_ns - state.zero_ns);
        times.filter(|&at_ns| at_ns > ns).min()
    }

    /// Keeps all further work out of the history.
    pub(super) fn close_operations(&self) {
        let now_ns = self.now_ns();
        self.state().closed_ns.get_or_insert(now_ns);
    }

    /// Whether a node other than `victim` has worked within the usual time, and after `fault_ns` of the
    /// history's clock.
    pub fn is_working_without(&self, victim: Option<&str>, fault_ns: u64) -> bool {
        let recent = self.work_interval() + RECENT_SLACK;
        let state = self.state();
        let since_ns =
            (self.now_ns() - recent.as_nanos() as i64).max(state.zero_ns + fault_ns.cast_signed());
        let mut nodes = state.work_by_node.iter();
        nodes.any(|(node, work)| Some(node.as_str()) != victim && work.last_ns >= since_ns)
    }

    /// Waits briefly for the lock holder to report work, so that a fault does not target a former
    /// holder.
    pub async fn next_active_holder(&self) -> Option<String> {
        self.last_protected_work_ns()?;
        let before = self.state().holder_work;
        let deadline = Instant::now() + ACTIVE_WITHIN;
        while self.state().holder_work == before && Instant::now() < deadline {
            sleep(POLL / 4).await;
        }
        self.holder()
    }

    /// Waits until the followed files have been read, and then for `delay`, so that commands can
    /// convert the lines.
    pub(super) async fn wait_for_sources_to_catch_up(&self, delay: Duration) {
        let since_ns = self.now_ns();
        let deadline = Instant::now() + 10 * POLL;
        let is_behind = || self.state().read_until_ns.values().any(|&ns| ns < since_ns);
        while is_behind() && Instant::now() < deadline {
            self.refresh.notify_waiters();
            sleep(Duration::from_millis(1)).await;
        }
        sleep(delay).await;
    }

    /// The first lease TTL that the application reported, in nanoseconds.
    pub fn ttl_ns(&self) -> Option<u64> {
        self.state()
            .operations
            .iter()
            .find_map(|op| op.ttl_ms)
            .map(|ms| ms.saturating_mul(1_000_000))
    }

    pub async fn wait_for_failure(&self) {
        while self.ensure_no_error().is_ok() {
            sleep(5 * POLL).await;
        }
    }

    pub(super) fn ensure_no_error(&self) -> anyhow::Result<()> {
        self.state()
            .error
            .clone()
            .map_or(Ok(()), |error| Err(anyhow!(error)))
    }

    pub(super) fn record_error(&self, error: String) {
        self.state().error.get_or_insert(error);
    }

    pub(super) fn last_protected_work_ns(&self) -> Option<i64> {
        self.state().last_protected_work_ns
    }

    pub(super) fn now_ns(&self) -> i64 {
        self.clock.now().cast_signed()
    }

    /// Sleeps until `ns` on the history's clock.
    pub(super) async fn sleep_until(&self, ns: u64) {
        let at = self
            .clock
            .instant(ns.saturating_add_signed(self.state().zero_ns));
        tokio::time::sleep_until(at.into()).await;
    }

    pub(super) fn add_operation(&self, op: Operation) -> anyhow::Result<()> {
        let mut state = self.state();
        state.validate_operation(&op)?;
        if op.kind == Kind::Ok {
            state.observe(&op, self.now_ns());
        }
        state.operations.push(op);
        Ok(())
    }

    /// Keeps a line. Until the run ends, the holder is whoever worked last.
    pub(super) fn add_line(&self, line: MatchedLine) {
        let mut state = self.state();
        if line.is_work() {
            let op = terms::operation(
                Function::Put,
                &line,
                line.earliest_ns,
                None,
                serde_json::Value::Null,
            );
            state.observe(&op, self.now_ns());
            state.operations.push(op);
        }
        state.lines.push(line);
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LogState {
    pub fn has_begun(&self) -> bool {
        self.run.is_some()
    }

    /// Forgets the lines of work so far, and all that they have shown.
    pub fn forget_work(&mut self) {
        self.lines.retain(|line| !line.is_work());
        self.operations.clear();
        self.work_by_node.clear();
        (self.claim, self.last_protected_work_ns) = (None, None);
    }

    fn latest_holder_operation(&self) -> Option<&Operation> {
        self.operations.get(self.claim?)
    }

    fn validate_operation(&self, op: &Operation) -> anyhow::Result<()> {
        let is_grant = op.f == Function::Acquire && op.kind == Kind::Ok;
        if !self.nodes.contains(&op.by) {
            Err(anyhow!("`by` must be one of {}", self.nodes.join(", ")))
        } else if self
            .operations
            .first()
            .is_some_and(|first| first.is_timed != op.is_timed)
        {
            Err(anyhow!("either all events have times, or none"))
        } else if is_grant && self.has_tokens == Some(op.token.is_none()) {
            Err(anyhow!("either all grants have a `token`, or none"))
        } else {
            Ok(())
        }
    }

    /// Updates the holder and the triggers from a successful operation, before it is appended.
    fn observe(&mut self, op: &Operation, now_ns: i64) {
        let is_holder = self
            .latest_holder_operation()
            .is_some_and(|claim| claim.by == op.by);
        let is_newest = self
            .latest_holder_operation()
            .is_none_or(|claim| match op.f {
                Function::Acquire => claim.f != Function::Acquire || claim.end_ns <= op.end_ns,
                _ => (claim.token, claim.end_ns) <= (op.token, op.end_ns),
            });
        if op.f == Function::Acquire {
            self.has_tokens = Some(op.token.is_some());
        }
        let claims = is_newest
            && (op.f == Function::Acquire
                || (op.f.is_protected_work() && self.has_tokens.is_none()));
        if claims {
            self.claim = Some(self.operations.len());
            self.is_released = false;
        }
        if claims && (op.f == Function::Acquire || !is_holder) {
            self.aim.reset_for_new_holder(op);
        } else if is_holder {
            self.aim.observe(op);
        }
        self.is_released |= is_holder && matches!(op.f, Function::Release | Function::Lost);
        if op.f.is_protected_work() {
            let work = self.work_by_node.entry(op.by.clone()).or_default();
            work.count += 1;
            work.last_ns = work.last_ns.max(op.end_ns);
            self.holder_work += u64::from(is_holder || claims);
            self.last_protected_work_ns = self.last_protected_work_ns.max(Some(op.end_ns));
        }
        let Some((run, ok)) = &self.run else { return };
        ok.fetch_add(1, Ordering::Relaxed);
        let trigger = |event| {
            run.occurrences.record(
                event,
                (now_ns - self.zero_ns).unsigned_abs(),
                vec![op.by.clone()],
            )
        };
        if claims && (op.f == Function::Acquire || !is_holder) {
            trigger(TriggerEvent::Grant);
        }
        if claims && !is_holder && !run.leaders.has_ever_had_leader() {
            trigger(TriggerEvent::LeaderChange);
        }
    }
}
