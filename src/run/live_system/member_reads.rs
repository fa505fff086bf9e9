//! Reads a server's data before it is removed from the cluster, so that data loss on it is still
//! detected.
//!
//! The workload's clients know only the initial members. So its reads are sent through the client
//! on the server's own node, and recorded like those of any other process.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use history::{Event, History, Kind, MEMBER_READ, Process, WorkloadPart};
use nemeses::Deployment;
use serde_json::json;
use tokio::time::{sleep, sleep_until};
use workloads::generator::{Generator, Invocation};
use workloads::{Driver, Step};

use super::{LiveSystem, SharedObserver};
use crate::run::client_session::{
    CallError, RESPONSE_SLACK, Request, Response, complete_operation,
};
use crate::run::observations::observer_event;
use dispatcher::drive::FunctionNames;
use dispatcher::state::RunState;

/// How long to wait for the recorder to write the history.
const FLUSH_POLL: Duration = Duration::from_millis(25);

/// Access to the history that is being recorded.
pub struct LiveHistory {
    path: PathBuf,
    state: RunState,
    /// The number of the most recent reader process.
    process: AtomicU64,
}

impl LiveHistory {
    /// Accesses the history in this file, whose recorder feeds `state`.
    pub fn new(path: PathBuf, state: RunState) -> LiveHistory {
        LiveHistory {
            path,
            state,
            process: AtomicU64::new(0),
        }
    }

    fn next_reader_process(&self) -> Process {
        let number = self.process.fetch_add(1, Ordering::Relaxed) + 1;
        Process::Name(format!("reader-{number}"))
    }

    /// Reads a workload's history, once it has a member-read marker from `since_ns` or later.
    async fn await_history_with_member_read(
        &self,
        workload: usize,
        since_ns: u64,
    ) -> Option<History> {
        loop {
            sleep(FLUSH_POLL).await;
            let path = self.path.clone();
            let read = tokio::task::spawn_blocking(move || history::read_path(&path));
            let mut history = read.await.ok()?.ok()?.history;
            if let Some(part) = WorkloadPart::all_of(&history.header).get(workload) {
                history = part.history(&history).ok()?.0;
            }
            let is_marked = (history.events().rev())
                .take_while(|event| event.time() >= since_ns)
                .any(|event| event.f() == MEMBER_READ);
            if is_marked {
                return Some(history);
            }
        }
    }
}

impl LiveSystem {
    /// Lets a server catch up, and reads its data before it is removed.
    pub(super) async fn read_data_before_removal(
        &self,
        node: &str,
        is_disturbed: &(dyn Fn() -> bool + Sync),
    ) {
        for (workload, names) in self.cell.client_names().iter().enumerate() {
            self.read_workload(node, is_disturbed, workload, names)
                .await;
        }
    }

    async fn read_workload(
        &self,
        node: &str,
        is_disturbed: &(dyn Fn() -> bool + Sync),
        workload: usize,
        names: &FunctionNames,
    ) {
        let one = self.cell.workloads().swap_remove(workload);
        let observer = self.state().observers.get(node).cloned();
        let reads = one.declaration().member_reads;
        let marker = names.for_history(MEMBER_READ);
        let (Some(observer), Some(reads), Some(recording)) =
            (observer, reads, self.recording.get())
        else {
            return;
        };
        let mark = |value| drop(self.sink.send(observer_event(&marker, node, value)));
        let since_ns = self.clock.now();
        mark(json!({ "phase": "begin" }));
        let mut complete = false;
        let mut disturbed = is_disturbed();
        // A plan may remove a member because it is unreachable. That must not wait.
        if !disturbed || self.spares().iter().any(|spare| spare == node) {
            let settle = Duration::from_nanos(self.cell.times.settle);
            let history = tokio::time::timeout(
                settle,
                recording.await_history_with_member_read(workload, since_ns),
            );
            if let Ok(Some(history)) = history.await {
                let generator = reads(&one.params, &history);
                drop(history);
                let reader = MemberReader {
                    system: self,
                    recording,
                    node,
                    observer,
                    workload,
                    names,
                };
                let watch_faults = || disturbed |= is_disturbed();
                complete = reader.run_generator(generator, watch_faults).await;
            }
        }
        mark(json!({ "phase": "end", "complete": complete, "disturbed": disturbed }));
    }
}

/// Sends operations to one server.
struct MemberReader<'a> {
    system: &'a LiveSystem,
    recording: &'a LiveHistory,
    node: &'a str,
    observer: SharedObserver,
    /// The index of the workload.
    workload: usize,
    names: &'a FunctionNames,
}

impl MemberReader<'_> {
    /// Runs a generator on one thread. Returns whether it finished in time.
    async fn run_generator(
        &self,
        generator: Box<dyn Generator>,
        mut after_each: impl FnMut(),
    ) -> bool {
        let LiveSystem {
            clock, cell, sink, ..
        } = self.system;
        // Replaying a longer run takes longer.
        let deadline_ns = clock.now() + cell.times.settle + clock.now() / 4;
        let mut driver = Driver::new(generator, 1);
        let mut process = self.recording.next_reader_process();
        loop {
            match driver.step(clock.now()) {
                Step::Done => return true,
                _ if clock.now() >= deadline_ns => return false,
                Step::Wait(until_ns) => {
                    sleep_until(clock.instant(until_ns.min(deadline_ns)).into()).await;
                }
                Step::Invoke(op) => {
                    let f = self.names.for_history(op.f);
                    let mut event =
                        Event::new(0, process.clone(), Kind::Invoke, &f, op.value.clone())
                            .with_node(self.node);
                    event.key = (!op.key.is_null()).then(|| op.key.clone());
                    let response = self.perform(&op, event.clone()).await;
                    complete_operation(&op, response, &mut event, &mut driver, clock.now());
                    if event.kind == Kind::Info {
                        process = self.recording.next_reader_process();
                    }
                    // Ignore failure: the recorder is gone only during teardown.
                    let _ = sink.send(event);
                    after_each();
                }
            }
        }
    }

    /// Records an invocation, and performs it.
    async fn perform(&self, op: &Invocation, event: Event) -> Result<Response, CallError> {
        let LiveSystem { cell, sink, .. } = self.system;
        let invoked = self.recording.state.named_invocation.notified();
        if sink.send(event).is_ok() {
            invoked.await;
        }
        let timeout = Duration::from_nanos(cell.times.op_timeout);
        let placement = cell.placement();
        let request = Request {
            // A client may derive an identity from its thread.
            thread: placement.threads() as u64,
            node: Some(self.node),
            f: self.names.for_client(op.f),
            key: self.names.keys.for_client(&op.key).into_owned(),
            value: op.value.clone(),
            timeout,
        };
        let within = timeout + RESPONSE_SLACK;
        let mut observer = self.observer.lock().await;
        observer.call(self.workload, &request, within).await
    }
}
