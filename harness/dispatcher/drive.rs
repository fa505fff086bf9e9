//! Drives a generator against client processes and records the history.
//!
//! A single task does everything that must be ordered: it polls the generator, records each
//! invocation before it is sent and each completion after it is read, and appends nemesis and
//! observer events in between. Client I/O runs concurrently in [`ClientLink`]s, so a paused client
//! blocks only itself.
//!
//! No reply is dropped. An operation does not time out while its client is paused. One that does
//! time out frees its thread but stays open in the history, so that a late reply completes it.

mod barrier;
mod function_names;
mod interceptor;
mod pause;
mod replies;
mod views;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use history::clock::Clock;
use history::{Event, Kind, Process};
use serde_json::Value;
use systems::protocol::{Invoke, ServedBy};
use tokio::sync::{Notify, mpsc, watch};
use workloads::generator::{BURST, Generator, Invocation, Outcome, Update};
use workloads::{Driver as GeneratorDriver, Step};

use super::link::{ClientLink, FromClient, OpenConnections};
use super::recorded::{FaultPhase, FaultRecord};
use super::recorder::Recorder;
use super::steps::Steps;
use barrier::Release;
pub use barrier::{Barrier, BarrierSteps};
pub use function_names::FunctionNames;
pub use interceptor::{Delivery, Interceptor};
use pause::{Pause, PauseEvent};
use views::LeaderViews;

/// How long the driver waits beyond an operation's timeout before it gives up, in nanoseconds.
const RESPONSE_SLACK: u64 = 500_000_000;
/// The delay before an operation of a dead client fails, so that a generator without pauses does
/// not flood the history.
const DEAD_CLIENT_DELAY: u64 = 100_000_000;
/// The longest that the driver sleeps without checking its clock, in nanoseconds.
const TICK_NS: u64 = 20_000_000;
/// Nothing reads a script's history while it grows, and a sweep has dozens of drivers.
const SCRIPTED_TICK_NS: u64 = 1_000_000_000;
/// How long to wait for late replies once no other operation is open, in nanoseconds.
const LATE_WITHIN: u64 = 2_000_000_000;

/// Counts, protocol errors and the final state of a driver.
#[derive(Debug, Default)]
pub struct DriveStats {
    /// The number of successful operations.
    pub ok: u64,
    /// The number of replies that arrived after their operation had timed out.
    pub late: u64,
    /// The clients' protocol violations. Any of them is a harness failure.
    pub protocol_errors: Vec<String>,
    /// Whether the run was cancelled before the generator finished.
    pub cancelled: bool,
    /// When the last generator finished or was stopped, in nanoseconds.
    pub generated_until_ns: u64,
}

/// Sends the operations of generators to clients, and records the history.
pub struct Driver {
    clock: Clock,
    recorder: Recorder,
    clients: Vec<ClientLink>,
    incoming: mpsc::Receiver<(usize, FromClient)>,
    external: mpsc::UnboundedReceiver<Event>,
    threads: Vec<Thread>,
    servers: Vec<String>,
    op_timeout: u64,
    issued: u64,
    open: usize,
    /// Operations that timed out and may still get a reply, by id, with the error to record if not.
    overdue: BTreeMap<u64, (PendingOp, &'static str)>,
    /// For each client, the fault that has paused it.
    paused_by: Vec<Option<u64>>,
    interceptor: Option<Box<dyn Interceptor>>,
    ok: Arc<AtomicU64>,
    /// How the history names the functions of each client.
    names: Vec<FunctionNames>,
    /// Notified when the generator has a new operation, although no event has occurred.
    wake: Arc<Notify>,
    /// The number of nemesis events so far.
    fault_events: Arc<AtomicU64>,
    /// Whether generators are told to send a burst when a server's view of the leader changes or a
    /// fault ends.
    pub sends_bursts: bool,
    views: LeaderViews,
    pub steps: Steps,
    /// Whether the generator follows a script, whose end ends the run.
    pub is_scripted: bool,
    event: Event,
    stats: DriveStats,
}

/// A client thread: one logical process at a time.
struct Thread {
    client: usize,
    process: u64,
    open: Option<PendingOp>,
}

/// An operation that was invoked and has not completed.
struct PendingOp {
    /// The id of its latest request; `None` if nothing was sent.
    id: Option<u64>,
    process: u64,
    op: Invocation,
    deadline: u64,
    /// The barrier at which the operation must still wait for its client to be paused.
    barrier: Option<Box<Barrier>>,
    /// The server and consensus group that the reply names.
    served_by: ServedBy,
}

pub struct Setup {
    pub clock: Clock,
    pub recorder: Recorder,
    pub clients: Vec<ClientLink>,
    /// The clients' output, with their index in `clients`.
    pub incoming: mpsc::Receiver<(usize, FromClient)>,
    /// Events from the nemesis and the observers. The driver sets their times.
    pub external: mpsc::UnboundedReceiver<Event>,
    /// The total number of threads; thread `t` belongs to client `t % clients`.
    pub threads: usize,
    pub servers: Vec<String>,
    /// The timeout of one operation, in nanoseconds.
    pub op_timeout: u64,
    pub interceptor: Option<Box<dyn Interceptor>>,
    /// A shared counter of successful operations, which the driver updates.
    pub ok: Arc<AtomicU64>,
}

impl Driver {
    pub fn new(setup: Setup) -> Driver {
        let clients = setup.clients.len().max(1);
        let threads: Vec<Thread> = (0..setup.threads)
            .map(|thread| Thread {
                client: thread % clients,
                process: thread as u64,
                open: None,
            })
            .collect();
        Driver {
            clock: setup.clock,
            recorder: setup.recorder,
            clients: setup.clients,
            incoming: setup.incoming,
            external: setup.external,
            threads,
            servers: setup.servers,
            op_timeout: setup.op_timeout,
            issued: 0,
            open: 0,
            overdue: BTreeMap::new(),
            paused_by: vec![None; clients],
            interceptor: setup.interceptor,
            ok: setup.ok,
            names: vec![FunctionNames::default(); clients],
            wake: Arc::default(),
            fault_events: Arc::default(),
            sends_bursts: false,
            views: LeaderViews::default(),
            steps: Steps::default(),
            is_scripted: false,
            event: Event::new(0, Process::Number(0), Kind::Info, "", Value::Null),
            stats: DriveStats::default(),
        }
    }

    /// Sets `Driver::names`, `Driver::wake` and `Driver::fault_events`.
    pub fn connect_workloads(
        &mut self,
        names: Vec<FunctionNames>,
        wake: Arc<Notify>,
        fault_events: Arc<AtomicU64>,
    ) {
        (self.names, self.wake, self.fault_events) = (names, wake, fault_events);
    }

    /// Runs a generator until it finishes or the run is cancelled, and waits for the open
    /// operations.
    pub async fn run(&mut self, generator: Box<dyn Generator>, cancel: &mut watch::Receiver<bool>) {
        self.run_until(generator, cancel, std::future::pending())
            .await;
        self.drain(cancel).await;
    }

    /// Runs a generator until it finishes, `stop` completes or the run is cancelled. Operations
    /// stay open: call [`Driver::drain`] before the next generator.
    pub async fn run_until(
        &mut self,
        generator: Box<dyn Generator>,
        cancel: &mut watch::Receiver<bool>,
        stop: impl Future<Output = ()>,
    ) {
        tokio::pin!(stop);
        let woken = self.wake.clone();
        let mut generator_driver = GeneratorDriver::new(generator, self.threads.len());
        while !self.is_cancelled(cancel) {
            self.expire_operations(Some(&mut generator_driver));
            let wake = self.invoke_due_operations(&mut generator_driver);
            if self.steps.has_news() {
                self.steps.announce().await;
            }
            self.flush_requests();
            self.recorder.flush_if_due();
            let Some(wake) = wake else {
                if self.is_scripted {
                    self.record_external_event(Event::new(
                        0,
                        Process::observer(),
                        Kind::Info,
                        checkers::SCRIPT_ENDED,
                        Value::Null,
                    ));
                }
                break;
            };
            let wake = wake.min(self.next_deadline()).min(
                self.clock.now()
                    + if self.is_scripted {
                        SCRIPTED_TICK_NS
                    } else {
                        TICK_NS
                    },
            );
            let sleep = tokio::time::sleep_until(self.clock.instant(wake).into());
            tokio::select! {
                biased;
                () = &mut stop => break,
                Some((client, message)) = self.incoming.recv() => {
                    self.handle_client_message(client, message, Some(&mut generator_driver));
                }
                Some(event) = self.external.recv() => self.relay_event(event, &mut generator_driver),
                () = woken.notified() => {},
                Ok(()) = cancel.changed() => {},
                () = sleep => {},
            }
            while let Ok((client, message)) = self.incoming.try_recv() {
                self.handle_client_message(client, message, Some(&mut generator_driver));
            }
            while let Ok(event) = self.external.try_recv() {
                self.relay_event(event, &mut generator_driver);
            }
        }
        for index in 0..self.threads.len() {
            self.release_barrier(index, Release::Abandoned);
        }
        self.stats.generated_until_ns = self.clock.now();
        self.recorder.stop_condensing();
    }

    /// Waits until every open operation has a reply or has timed out. Faults must be healed.
    pub async fn drain(&mut self, cancel: &watch::Receiver<bool>) {
        self.resume_clients(|_| true);
        self.flush_requests();
        if self.is_scripted {
            // A script has waited for as long as it needs.
            return (0..self.threads.len())
                .for_each(|index| self.time_out(index, "still waiting", None));
        }
        while !self.is_cancelled(cancel) {
            self.expire_operations(None);
            let late_until = self
                .overdue
                .values()
                .map(|(open, _)| open.deadline.saturating_add(LATE_WITHIN))
                .max();
            if self.open == 0 && Some(self.clock.now()) > late_until {
                return;
            }
            self.record_events_until(tokio::time::sleep(Duration::from_millis(2)))
                .await;
        }
    }

    /// Whether the run was cancelled; if so, stops waiting for open operations.
    fn is_cancelled(&mut self, cancel: &watch::Receiver<bool>) -> bool {
        if *cancel.borrow() {
            self.stats.cancelled = true;
            for index in 0..self.threads.len() {
                self.time_out(index, "cancelled", None);
            }
        }
        self.stats.cancelled
    }

    /// Records events and replies until `until` completes, and returns its output.
    pub async fn record_events_until<T>(&mut self, until: impl Future<Output = T>) -> T {
        tokio::pin!(until);
        loop {
            tokio::select! {
                biased;
                Some(event) = self.external.recv() => self.record_external_event(event),
                Some((client, message)) = self.incoming.recv() => {
                    self.handle_client_message(client, message, None);
                },
                result = &mut until => {
                    while let Ok(event) = self.external.try_recv() {
                        self.record_external_event(event);
                    }
                    self.recorder.flush_if_due();
                    return result;
                },
                () = tokio::time::sleep(Duration::from_nanos(TICK_NS)) => self.recorder.flush_if_due(),
            }
        }
    }

    /// Raises the timeout of later operations to at least `ns` nanoseconds.
    pub fn raise_op_timeout(&mut self, ns: u64) {
        self.op_timeout = self.op_timeout.max(ns);
    }

    /// Writes all recorded events to the history file.
    pub fn flush_history(&mut self) {
        self.recorder.flush();
    }

    /// Records the remaining events, completes overdue operations as `info`, and returns the
    /// recorder.
    pub fn finish(mut self) -> (Recorder, DriveStats, OpenConnections) {
        while let Ok(event) = self.external.try_recv() {
            self.record_external_event(event);
        }
        for (open, why) in std::mem::take(&mut self.overdue).into_values() {
            self.record_completion(&open, Kind::Info, None, Some(why));
        }
        let connections = OpenConnections {
            links: self.clients,
            incoming: self.incoming,
        };
        (self.recorder, self.stats, connections)
    }

    pub fn stats(&self) -> &DriveStats {
        &self.stats
    }

    /// Invokes all due operations. Returns when to poll the generator again, or `None` if it has
    /// finished.
    fn invoke_due_operations(&mut self, generator_driver: &mut GeneratorDriver) -> Option<u64> {
        loop {
            match generator_driver.step(self.clock.now()) {
                Step::Invoke(op) => self.invoke(op, generator_driver),
                Step::Wait(until) => return Some(until),
                Step::Done => return None,
            }
        }
    }

    fn invoke(&mut self, op: Invocation, generator_driver: &mut GeneratorDriver) {
        let index = op.thread;
        let thread = &self.threads[index];
        let (client, process) = (thread.client, thread.process);
        let node = op
            .server
            .and_then(|server| self.servers.get(server))
            .map(String::as_str);
        self.event.process = Process::Number(process);
        self.event.kind = Kind::Invoke;
        self.event.f.clear();
        self.event.f.push_str(op.f);
        self.event.key = (!op.key.is_null()).then(|| op.key.clone());
        self.event.value.clone_from(&op.value);
        self.event.node = node.map(str::to_owned);
        self.event.error = None;
        let now = self.recorder.record(&mut self.event);

        self.steps.on_invoke(client, &op);
        let link = &self.clients[client];
        let delivery = match &mut self.interceptor {
            Some(interceptor) if !link.is_dead => interceptor.on_invoke(link, &self.event),
            _ => Delivery::Normal,
        };
        if !matches!(delivery, Delivery::Normal) {
            generator_driver.report(&Update {
                f: workloads::TARGETED,
                ..outcome_update_for_generator(&op, now, Outcome::Unasked)
            });
        }
        let f = op.f;
        self.threads[index].open = Some(PendingOp {
            id: None,
            process,
            op,
            deadline: now + DEAD_CLIENT_DELAY,
            barrier: None,
            served_by: ServedBy::default(),
        });
        self.open += 1;
        match delivery {
            _ if link.is_dead => {}
            Delivery::AtBarrier(barrier) => self.run_to_barrier(index, barrier),
            Delivery::Normal | Delivery::Targeted => self.queue_request(index, f, now),
        }
    }

    /// Queues a request for a thread's open operation, and starts its timeout.
    fn queue_request(&mut self, index: usize, f: &str, now: u64) {
        let client = self.threads[index].client;
        let deadline = self.op_deadline(client, now);
        let id = self.issued * self.threads.len() as u64 + index as u64;
        let Some(open) = &mut self.threads[index].open else {
            return;
        };
        self.issued += 1;
        (open.id, open.deadline) = (Some(id), deadline);
        let node = open.op.server.and_then(|server| self.servers.get(server));
        let invoke = Invoke {
            id,
            process: open.process,
            thread: index as u64,
            node: node.map(Cow::from),
            f: Cow::Borrowed(self.names[client].for_client(f)),
            key: self.names[client].keys.for_client(&open.op.key),
            value: Cow::Borrowed(&open.op.value),
            timeout_ms: self.op_timeout / 1_000_000,
        };
        self.clients[client].transport.invoke(&invoke, id);
    }

    /// The deadline of an operation that is sent to a client now.
    fn op_deadline(&self, client: usize, now: u64) -> u64 {
        let interceptor = self.interceptor.as_deref();
        let extra_ns = interceptor.map_or(0, Interceptor::extra_time_ns);
        match self.paused_by[client] {
            Some(_) => u64::MAX,
            None => now + self.op_timeout + extra_ns + RESPONSE_SLACK,
        }
    }

    fn flush_requests(&mut self) {
        self.clients.iter_mut().for_each(ClientLink::send);
    }

    fn next_deadline(&self) -> u64 {
        if self.open == 0 {
            return u64::MAX;
        }
        let open = self
            .threads
            .iter()
            .filter_map(|thread| thread.open.as_ref());
        open.map(|open| open.deadline).min().unwrap_or(u64::MAX)
    }

    /// Times out the operations whose deadline has passed.
    fn expire_operations(&mut self, mut generator_driver: Option<&mut GeneratorDriver>) {
        if self.open == 0 {
            return;
        }
        let now = self.clock.now();
        for index in 0..self.threads.len() {
            if let Some(open) = &self.threads[index].open
                && open.deadline <= now
            {
                if self.clients[self.threads[index].client].is_dead {
                    self.fail_unsent_op(index, generator_driver.as_deref_mut());
                } else if self.release_barrier(index, Release::Abandoned).is_none() {
                    self.time_out(index, "no answer", generator_driver.as_deref_mut());
                }
            }
        }
    }

    /// Frees a thread for its next process, and keeps its operation for a late reply.
    fn time_out(
        &mut self,
        index: usize,
        why: &'static str,
        generator_driver: Option<&mut GeneratorDriver>,
    ) {
        let Some(open) = self.threads[index].open.take() else {
            return;
        };
        self.open -= 1;
        self.threads[index].process += self.threads.len() as u64;
        if let Some(generator_driver) = generator_driver {
            generator_driver.report(&Update {
                error: Some(why),
                ..outcome_update_for_generator(&open.op, self.clock.now(), Outcome::Info)
            });
        }
        match open.id {
            Some(id) => drop(self.overdue.insert(id, (open, why))),
            None => self.record_completion(&open, Kind::Info, None, Some(why)),
        }
    }

    /// Records an external event, and tells the generator if it begins a phase, ends a fault or calls
    /// for a burst.
    fn relay_event(&mut self, event: Event, generator_driver: &mut GeneratorDriver) {
        let (now, is_observed) = (self.clock.now(), event.process == Process::observer());
        if is_observed && event.f == workloads::PHASE {
            generator_driver.report(&Update::unasked(now, &event.f, &event.value));
        }
        // Combinators pass an update only to the generator that has its thread.
        let mut tell_all_threads = |update: Update<'_>| {
            for thread in 0..self.threads.len() {
                generator_driver.report(&Update { thread, ..update });
            }
        };
        if is_observed && event.f == workloads::FAULT_BEGAN {
            tell_all_threads(Update::unasked(now, workloads::FAULT_BEGAN, &Value::Null));
        }
        let ended = FaultRecord::of(&event).filter(|it| it.phase == Some(FaultPhase::End));
        if let Some(fault) = &ended {
            tell_all_threads(Update::unasked(
                now,
                workloads::FAULT_ENDED,
                &fault.id.into(),
            ));
        }
        if self.sends_bursts && (self.views.is_news(&event) || ended.is_some()) {
            tell_all_threads(Update::unasked(now, BURST, &Value::Null));
        }
        self.record_external_event(event);
    }

    /// Records an event of the nemesis or an observer.
    pub fn record_external_event(&mut self, mut event: Event) {
        match PauseEvent::of(&event) {
            Some(PauseEvent::Begin(pause)) => {
                if let Some(is_at_barrier) = self.handle_pause_begin(&pause) {
                    pause::mark_pause_at_barrier(&mut event.value, is_at_barrier);
                }
            }
            Some(PauseEvent::End { fault }) => self.resume_clients(|other| other == fault),
            None => {}
        }
        self.recorder.record(&mut event);
        if event.process == Process::nemesis() {
            self.fault_events.fetch_add(1, Ordering::Relaxed);
        }
        if event.kind == Kind::Ok && matches!(event.process, Process::Number(_)) {
            self.count_success();
        }
    }

    fn count_success(&mut self) {
        self.stats.ok += 1;
        self.ok.store(self.stats.ok, Ordering::Relaxed);
    }

    /// Suspends the timeouts of the paused clients, and releases their operations from barriers. If
    /// a paused client requires a barrier, returns whether its operation was waiting at one.
    fn handle_pause_begin(&mut self, pause: &Pause) -> Option<bool> {
        let mut met_barrier = None;
        for node in &pause.nodes {
            let Some(client) = self.clients.iter().position(|link| link.name == *node) else {
                continue;
            };
            let why = if pause.is_verified {
                self.set_client_paused_by(client, Some(pause.fault));
                Release::Paused
            } else {
                Release::Abandoned
            };
            let mut is_at_barrier = met_barrier.unwrap_or(pause.is_at_barrier);
            for index in self.threads_of(client) {
                is_at_barrier |= self.release_barrier(index, why) == Some(Release::Paused);
            }
            if let Some(interceptor) = &self.interceptor
                && why == Release::Paused
                && interceptor.needs_barrier(&self.clients[client])
            {
                met_barrier = Some(is_at_barrier);
            }
        }
        met_barrier
    }

    fn threads_of(&self, client: usize) -> impl Iterator<Item = usize> + use<> {
        (client..self.threads.len()).step_by(self.clients.len())
    }

    /// Restarts the operation timeouts of the clients whose pausing fault satisfies `is_over`.
    fn resume_clients(&mut self, is_over: impl Fn(u64) -> bool) {
        for client in 0..self.clients.len() {
            if self.paused_by[client].is_some_and(&is_over) {
                self.set_client_paused_by(client, None);
            }
        }
    }

    fn set_client_paused_by(&mut self, client: usize, fault: Option<u64>) {
        self.paused_by[client] = fault;
        let deadline = self.op_deadline(client, self.clock.now());
        let threads = self
            .threads
            .iter_mut()
            .filter(|thread| thread.client == client);
        for open in threads.filter_map(|thread| thread.open.as_mut()) {
            open.deadline = deadline;
        }
    }
}

/// Builds the update that tells the generator an operation's outcome.
fn outcome_update_for_generator(op: &Invocation, time: u64, outcome: Outcome) -> Update<'_> {
    Update {
        time,
        thread: op.thread,
        f: op.f,
        key: &op.key,
        value: &op.value,
        error: None,
        outcome,
    }
}

#[cfg(test)]
mod tests;
