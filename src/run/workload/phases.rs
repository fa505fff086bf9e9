//! Carries out the `phases` of a cell, one step after another, beside the workload.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use nemeses::{Deployment, TriggerEvent};
use policy::PhaseProgress;
use serde_json::{Map, Value, json};

use crate::definitions::suite::{Action, Cell, Step, WARM_UP_NS};
use crate::run::observations::cluster_event;
use crate::run::recording::SharedState;

/// The pause between two attempts of a command.
const COMMAND_INTERVAL: Duration = Duration::from_millis(200);

/// The steps of a run, and how far they have come.
pub(super) struct Phases {
    steps: Vec<Step>,
    /// The change that restores every workload and its parameters.
    restore: Value,
    progress: Mutex<PhaseProgress>,
}

/// What a step tells the generator; `None` if it does not change the workloads.
fn workload_change(step: &Step) -> Option<Value> {
    match &step.action {
        Action::RunOnly(names) => Some(json!({ "workloads": names })),
        Action::Reconfigure(params) => Some(json!({ "params": params })),
        _ => None,
    }
}

fn announce(shared: &SharedState<'_>, value: Value) {
    let event = cluster_event(workloads::PHASE, value);
    // Ignore failure: the recorder is gone only during teardown.
    let _ = shared.sink.send(event);
}

impl Phases {
    /// `None` for a cell without phases.
    pub fn of(cell: &Cell) -> Option<Phases> {
        let steps = cell.remaining_steps();
        let all = cell.workloads();
        let names = Vec::from_iter(all.iter().map(|one| one.name()));
        let params = all
            .iter()
            .map(|it| (it.name().to_owned(), json!(it.params)));
        (!steps.is_empty()).then(|| Phases {
            progress: Mutex::new(PhaseProgress::new(steps.len())),
            restore: json!({ "workloads": names, "params": Map::from_iter(params) }),
            steps,
        })
    }

    /// The changes that apply before the first operation.
    pub fn initial_changes(&self) -> impl Iterator<Item = Value> {
        self.steps.iter().map_while(workload_change)
    }

    pub fn progress(&self) -> PhaseProgress {
        let progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        progress.clone()
    }

    fn update(&self, change: impl FnOnce(&mut PhaseProgress)) {
        change(&mut self.progress.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Runs the steps, until all are complete or one exceeds its time.
    pub async fn run(&self, shared: &SharedState<'_>) {
        // An event may occur while the fault that causes it is still being verified.
        let mut events_from_ns = 0;
        for (number, step) in (1..).zip(&self.steps) {
            let text = step.describe();
            self.update(|progress| {
                progress.step = text.clone();
                progress.reason = None;
            });
            if matches!(step.action, Action::Start(_)) {
                tokio::time::sleep_until(shared.clock.instant(WARM_UP_NS).into()).await;
            }
            let mut value = workload_change(step).unwrap_or_else(|| json!({}));
            value["number"] = json!(number);
            value["step"] = json!(text);
            announce(shared, value);
            let begin_ns = shared.clock.now();
            let within = Duration::from_nanos(step.within_ns);
            let performed = self.perform(&step.action, events_from_ns, shared);
            if tokio::time::timeout(within, performed).await.is_err() {
                return self.update(|progress| progress.timed_out_ns = Some(step.within_ns));
            }
            events_from_ns = match step.action {
                Action::Start(_) | Action::Heal(_) => begin_ns,
                _ => shared.clock.now(),
            };
            self.update(|progress| progress.completed = number);
        }
    }

    /// Lets all workloads run as the cell defines them, so that each must show that it recovers.
    pub fn restore_workloads(&self, shared: &SharedState<'_>) {
        if self.steps.iter().any(Step::changes_workloads) {
            announce(shared, self.restore.clone());
        }
    }

    async fn perform(&self, action: &Action, events_from_ns: u64, shared: &SharedState<'_>) {
        let occurrences = &shared.state.occurrences;
        let now_ns = shared.clock.now();
        type Named = fn(String) -> TriggerEvent;
        let request = async |names: &[String], asked: Named, done: Named| {
            for name in names {
                occurrences.record(asked(name.clone()), now_ns, Vec::new());
            }
            for name in names {
                occurrences
                    .wait_for_event(&done(name.clone()), now_ns)
                    .await;
            }
        };
        match action {
            Action::Start(names) => {
                request(names, TriggerEvent::PhaseStart, TriggerEvent::Start).await
            }
            Action::Heal(names) => request(names, TriggerEvent::PhaseHeal, TriggerEvent::End).await,
            Action::Sleep(ns) => tokio::time::sleep(Duration::from_nanos(*ns)).await,
            Action::WaitFor(TriggerEvent::Op(op)) => {
                occurrences.wait_for_operation(op, false).await;
            }
            Action::WaitFor(end @ TriggerEvent::End(name)) => {
                // The fault may have ended during an earlier step.
                let started = occurrences.last_time_of(&TriggerEvent::PhaseStart(name.clone()));
                occurrences.wait_for_event(end, started.unwrap_or(0)).await;
            }
            Action::WaitFor(event) => drop(occurrences.wait_for_event(event, events_from_ns).await),
            Action::WaitForWrites(count) => occurrences.wait_for_writes(*count).await,
            Action::WaitForCommand { command, node } => {
                while let Err(why) = shared.system.run_command(node, command).await {
                    self.update(|progress| progress.reason = Some(why));
                    tokio::time::sleep(COMMAND_INTERVAL).await;
                }
            }
            Action::RunOnly(_) | Action::Reconfigure(_) => {}
        }
    }
}
