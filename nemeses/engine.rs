//! The nemesis: runs a plan against a cluster, writes the ledger, and heals faults.
//!
//! Each fault is a separate task inside [`Nemesis::run`]. Shared state (installed changes, active
//! faults, the ledger) is in [`RunState`]. Tasks stop only while waiting, never during a step, so
//! an interrupted run heals in the same way as a completed one.

mod targeting;

use std::future::Future;
use std::sync::Arc;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;

use crate::access::{ClusterAccess, Targets};
use crate::active_faults::ActiveFaults;
use crate::contact::with_affected_operation_counter;
use crate::deployment::Deployment;
use crate::evidence::Evidence;
use crate::fault::Injection;
use crate::installed::Unhealed;
use crate::ledger::{FaultOutcome, Ledger, Step};
use crate::limits::LinkTolerance;
use crate::plan::{Plan, PlannedFault};
use crate::run::{Clock, FaultRecord, FaultRecords, OnEvent, RunState};
use crate::timing::Timing;
use crate::trigger::{Occurrences, TriggerEvent};

/// The result of running a plan.
#[derive(Debug)]
pub struct NemesisOutcome {
    /// The outcome of each fault.
    pub outcomes: Vec<FaultOutcome>,
    /// The changes to the cluster that could not be undone.
    pub unhealed: Vec<Unhealed>,
    /// The first error in writing the ledger.
    pub ledger: Option<std::io::Error>,
}

/// The former name of [`NemesisOutcome`].
#[deprecated(note = "use `NemesisOutcome`")]
pub type Finished = NemesisOutcome;

/// Injects the faults of a plan and undoes them.
pub struct Nemesis {
    plan: Plan,
    targets: Arc<dyn Targets>,
    deployment: Option<Arc<dyn Deployment>>,
    occurrences: Occurrences,
    run: Arc<RunState>,
    /// How long after a fault the system may still lack a leader or a lock holder.
    recovery_ns: u64,
    stop: watch::Sender<bool>,
}

impl Nemesis {
    /// Prepares a plan; the cluster is not changed before [`Nemesis::run`]. `timing` determines how
    /// much latency and packet loss a majority tolerates.
    pub fn new(
        plan: Plan,
        timing: Timing,
        access: Arc<dyn ClusterAccess>,
        targets: Arc<dyn Targets>,
        clock: Clock,
        ledger: Ledger,
        on_event: OnEvent,
    ) -> Nemesis {
        let (stop, stopped) = watch::channel(false);
        let faults = plan.faults_with_ids().map(|(id, planned)| {
            let (name, effect) = (planned.fault.name(), planned.effect());
            FaultRecord::new(id, name, effect, planned.target())
        });
        let faults = faults.collect();
        let records = FaultRecords { ledger, faults };
        let mut active =
            ActiveFaults::new(&plan.roster, plan.max_harmed, LinkTolerance::new(timing));
        for (id, planned) in plan.faults_with_ids() {
            if planned.fault.stops_agent() {
                active.stop_agents.insert(id);
            } else if planned.fault.is_gradual() || !planned.effect().hits_programs() {
                active.need_agents.insert(id);
            }
        }
        let run = RunState::new(records, active, access, clock, stopped, on_event);
        Nemesis {
            plan,
            targets,
            deployment: None,
            occurrences: Occurrences::default(),
            run: Arc::new(run),
            recovery_ns: timing.longest_ns().saturating_mul(2),
            stop,
        }
    }

    /// Connects the nemesis to a deployed system, and to the events that triggers wait for.
    #[must_use]
    pub fn with_system(
        mut self,
        deployment: Arc<dyn Deployment>,
        occurrences: Occurrences,
    ) -> Nemesis {
        self.run.active_faults().roles = deployment.roles();
        self.deployment = Some(deployment);
        self.occurrences = occurrences;
        self
    }

    /// Returns a predicate on (node, service): whether a fault is responsible for restarting that
    /// service.
    pub fn keeps_down(&self) -> impl Fn(&str, &str) -> bool + Send + Sync + use<> {
        let run = Arc::clone(&self.run);
        move |node, service| {
            run.active_faults()
                .is_restart_owned_by_fault(&(node.to_owned(), service.to_owned()))
        }
    }

    /// Whether a fault is being injected or healed.
    pub fn is_changing(&self) -> bool {
        self.run.records().faults.iter().any(|record| {
            record.since_ns.is_some()
                && !record.over
                && (!record.open || record.outcome.end_ns.is_some())
        })
    }

    /// Runs a plan without a workload: like [`Nemesis::run_until`], but it also stops when only
    /// faults without a duration are left.
    pub async fn run(&self, stop: impl Future<Output = ()>) -> NemesisOutcome {
        self.run_until(async {
            tokio::select! {
                () = stop => {}
                () = self.wait_for_timed_faults() => {}
            }
        })
        .await
    }

    /// Runs the plan, then heals all faults. Faults without a duration last until `stop` resolves;
    /// from then on no fault is injected, and active ones are healed at once.
    pub async fn run_until(&self, stop: impl Future<Output = ()>) -> NemesisOutcome {
        let mut tasks = FuturesUnordered::new();
        for (id, planned) in self.plan.faults_with_ids() {
            tasks.push(async move {
                self.run_lifecycle(id, planned).await;
                self.run.records().get_mut(id).over = true;
                self.run.ended.notify_waiters();
            });
        }
        let mut stop = std::pin::pin!(stop);
        let mut stopped = false;
        while !tasks.is_empty() {
            tokio::select! {
                biased;
                () = &mut stop, if !stopped => {
                    stopped = true;
                    self.stop.send_replace(true);
                }
                _ = tasks.next() => {}
            }
        }
        drop(tasks);
        let unhealed = self.heal_all().await;
        let ledger = self.run.records().ledger.take_error();
        NemesisOutcome {
            outcomes: self.outcomes(),
            unhealed,
            ledger,
        }
    }

    /// Undoes all remaining changes, and returns those that could not be undone or were not
    /// verified as healed. It is idempotent and can be called at any time, even after a
    /// [`Nemesis::run`] future was dropped.
    pub async fn heal_all(&self) -> Vec<Unhealed> {
        self.stop.send_replace(true);
        let on_refusal = |id, why| {
            let mut records = self.run.records();
            let record = records.get_mut(id);
            (record.blames_system, record.remains) = (true, Some(why));
        };
        let mut unhealed = self.run.installed.heal_all(on_refusal).await;
        if unhealed.is_empty() {
            for id in self.run.finalize_outcomes() {
                self.run.end_fault(id);
            }
        }
        unhealed.extend(self.run.faults_not_verified_healed());
        let refused = self.refused_heals().into_iter();
        let left: Vec<String> = unhealed
            .iter()
            .map(|left| format!("{}: {}", left.what, left.reason))
            .chain(refused.map(|(id, why)| format!("fault {id} remains: {why}")))
            .collect();
        let proof = match left.is_empty() {
            true => Ok(Evidence::says("no faults remain".to_owned())),
            false => Err(Evidence::says(left.join("; "))),
        };
        self.run.write_ledger(None, Step::HealedAll, &proof);
        unhealed
    }

    /// The faults that remain because the system under test rejected their healing, each with the
    /// reason. [`Nemesis::heal_all`] does not list them.
    pub fn refused_heals(&self) -> Vec<(u64, String)> {
        let records = self.run.records();
        let blamed = records.faults.iter().filter(|record| record.blames_system);
        blamed
            .filter_map(|record| Some((record.outcome.id, record.remains.clone()?)))
            .collect()
    }

    /// The outcome of each fault so far.
    pub fn outcomes(&self) -> Vec<FaultOutcome> {
        let faults = &self.run.records().faults;
        faults.iter().map(|record| record.outcome.clone()).collect()
    }

    /// Waits until every fault has finished, except active faults that have no duration.
    async fn wait_for_timed_faults(&self) {
        let is_done = |(id, planned): (u64, &PlannedFault)| {
            let mut records = self.run.records();
            let record = records.get_mut(id);
            record.over || (record.open && planned.for_ns.is_none())
        };
        loop {
            let changed = self.run.ended.notified();
            if self.plan.faults_with_ids().all(is_done) {
                return;
            }
            changed.await;
        }
    }

    /// Runs one fault from its trigger to the verification of its healing.
    async fn run_lifecycle(&self, id: u64, planned: &PlannedFault) {
        let run = &self.run;
        let Some(trigger) = self.wait_until_fault_is_due(id, planned).await else {
            return;
        };
        run.write_ledger(Some(id), Step::Asked, &Ok(Evidence::says(String::new())));
        let strike = match self.claim_target(id, planned, &trigger).await {
            Ok(strike) => strike,
            Err(reason) => {
                run.update_outcome(id, |outcome| outcome.evidence.clone_from(&reason));
                run.write_ledger(Some(id), Step::NotLanded, &Err(Evidence::says(reason)));
                run.begin_fault(id);
                run.end_fault(id);
                return;
            }
        };
        let contact = planned.fault.contact(&planned.params);
        let mut injection = with_affected_operation_counter(contact, planned.fault.arm(strike));
        self.inject_for_duration(id, planned, &mut *injection).await;
        let end_ns = run.now();
        run.update_outcome(id, |outcome| outcome.end_ns = Some(end_ns));
        let undone = run
            .run_step(id, Step::Healed, injection.step_timeout(), injection.heal())
            .await;
        let verified = run
            .run_step(
                id,
                Step::VerifiedHealed,
                injection.step_timeout(),
                injection.verify_healed(),
            )
            .await;
        run.update_outcome(id, |outcome| outcome.healed = undone && verified);
        if undone && verified {
            run.end_fault(id);
            self.fire_triggers(id, planned, TriggerEvent::End);
        } else if undone || planned.fault.is_gradual() {
            let mut records = run.records();
            let record = records.get_mut(id);
            record.remains = Some(record.outcome.evidence.clone());
        }
    }

    /// Records the start or end of a named, verified fault, which fires the triggers that wait for
    /// it.
    fn fire_triggers(&self, id: u64, planned: &PlannedFault, event: fn(String) -> TriggerEvent) {
        let outcome = self.run.records().get_mut(id).outcome.clone();
        if let Some(name) = planned.name.clone().filter(|_| outcome.landed) {
            let nodes = outcome.resolved.split(',').map(str::to_owned).collect();
            self.occurrences.record(event(name), self.run.now(), nodes);
        }
    }

    /// Installs and verifies a fault, keeps it in place for its duration, and rechecks it.
    async fn inject_for_duration(
        &self,
        id: u64,
        planned: &PlannedFault,
        injection: &mut dyn Injection,
    ) {
        let run = &self.run;
        run.update_outcome(id, |outcome| outcome.healed = false);
        run.records().get_mut(id).since_ns = Some(run.now());
        let installed = run
            .run_step(
                id,
                Step::Installed,
                injection.step_timeout(),
                injection.install(),
            )
            .await;
        let begin_ns = run.now();
        let verified = installed
            && run
                .run_step(
                    id,
                    Step::Verified,
                    injection.step_timeout(),
                    injection.verify(),
                )
                .await;
        run.update_outcome(id, |outcome| {
            outcome.begin_ns = Some(begin_ns);
            outcome.landed = verified;
        });
        run.begin_fault(id);
        run.ended.notify_waiters();
        self.fire_triggers(id, planned, TriggerEvent::Start);
        if !installed {
            return;
        }
        let held = injection
            .hold(planned.for_ns.map(|for_ns| begin_ns.saturating_add(for_ns)))
            .await;
        if let Err(failure) = &held {
            run.update_outcome(id, |outcome| outcome.evidence.clone_from(&failure.says));
        }
        let still = run
            .run_step(
                id,
                Step::Held,
                injection.step_timeout(),
                injection.recheck(),
            )
            .await;
        run.update_outcome(id, |outcome| outcome.landed &= held.is_ok() && still);
    }
}
