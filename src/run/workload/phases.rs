//! Carries out the `phases` of a cell, one step after another, beside the workload.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use nemeses::{Deployment, PlannedFault, TriggerEvent};
use policy::PhaseProgress;
use serde_json::{Map, Value, json};

use crate::definitions::suite::{Action, Cell, Step, WARM_UP_NS};
use crate::run::observations::cluster_event;
use crate::run::recording::SharedState;

/// The pause between two attempts of a command.
const COMMAND_INTERVAL: Duration = Duration::from_millis(200);
/// How long a fault may still take if its trigger has fired when a step gives up on it.
const CANCEL_WITHIN: Duration = Duration::from_secs(60);

/// The steps of a run, and how far they have come.
pub(super) struct Phases {
    steps: Vec<Step>,
    faults: Vec<PlannedFault>,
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

fn record(event: TriggerEvent, shared: &SharedState<'_>) {
    shared
        .state
        .occurrences
        .record(event, shared.clock.now(), Vec::new());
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
            faults: cell.nemesis.faults.clone(),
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
            if tokio::time::timeout(within, performed).await.is_err()
                && !self.cancel_awaited_trigger(&step.action, shared).await
            {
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

    /// The fault with this name, if a step starts it.
    fn fault(&self, name: &String) -> Option<&PlannedFault> {
        self.faults
            .iter()
            .find(|it| it.started_by_phase() == Some(name))
    }

    /// Cancels the optional fault whose trigger a step has waited for in vain. Returns whether the phases go on.
    async fn cancel_awaited_trigger(&self, action: &Action, shared: &SharedState<'_>) -> bool {
        let Action::WaitFor(event @ (TriggerEvent::Start(name) | TriggerEvent::End(name))) = action
        else {
            return false;
        };
        if !self
            .fault(name)
            .is_some_and(|it| it.optional && it.is_armed_by_phase)
        {
            return false;
        }
        record(TriggerEvent::PhaseCancel(name.clone()), shared);
        // The trigger may just have fired.
        tokio::time::timeout(CANCEL_WITHIN, self.wait_for_fault(name, event, shared))
            .await
            .is_ok()
    }

    /// Waits for the start or the end of a fault, which may have come during an earlier step, or
    /// until an optional fault has failed.
    async fn wait_for_fault(&self, name: &String, event: &TriggerEvent, shared: &SharedState<'_>) {
        let occurrences = &shared.state.occurrences;
        let from_ns = occurrences
            .last_time_of(&TriggerEvent::PhaseStart(name.clone()))
            .unwrap_or(0);
        let over = TriggerEvent::Over(name.clone());
        let is_optional = self.fault(name).is_some_and(|it| it.optional);
        tokio::select! {
            _ = occurrences.wait_for_event(event, from_ns) => {}
            _ = occurrences.wait_for_event(&over, from_ns), if is_optional => {}
        }
    }

    async fn perform(&self, action: &Action, events_from_ns: u64, shared: &SharedState<'_>) {
        let occurrences = &shared.state.occurrences;
        let has_trigger = |name: &&String| self.fault(name).is_some_and(|it| it.is_armed_by_phase);
        match action {
            Action::Start(names) => {
                for name in names {
                    record(TriggerEvent::PhaseStart(name.clone()), shared);
                }
                for name in names.iter().filter(|it| !has_trigger(it)) {
                    self.wait_for_fault(name, &TriggerEvent::Start(name.clone()), shared)
                        .await;
                }
            }
            Action::Heal(names) => {
                // A fault whose trigger has just fired must begin before it can be healed.
                for name in names.iter().filter(has_trigger) {
                    if self.fault(name).is_some_and(|it| it.optional) {
                        record(TriggerEvent::PhaseCancel(name.clone()), shared);
                    }
                    self.wait_for_fault(name, &TriggerEvent::Start(name.clone()), shared)
                        .await;
                }
                let now_ns = shared.clock.now();
                for name in names {
                    record(TriggerEvent::PhaseHeal(name.clone()), shared);
                }
                for name in names {
                    let end = TriggerEvent::End(name.clone());
                    if self.fault(name).is_some_and(|it| it.every.is_some()) {
                        // Each earlier occurrence has had an end.
                        occurrences.wait_for_event(&end, now_ns).await;
                    } else {
                        self.wait_for_fault(name, &end, shared).await;
                    }
                }
            }
            Action::Sleep(ns) => tokio::time::sleep(Duration::from_nanos(*ns)).await,
            Action::WaitFor(TriggerEvent::Op(op)) => {
                occurrences.wait_for_operation(op, false).await;
            }
            Action::WaitFor(event @ (TriggerEvent::Start(name) | TriggerEvent::End(name))) => {
                self.wait_for_fault(name, event, shared).await;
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
