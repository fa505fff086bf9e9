//! The nemesis: runs a plan against a cluster, writes the ledger, and heals faults.
//!
//! Each fault is a separate task inside [`Nemesis::run`]. Shared state (installed changes, active
//! faults, the ledger) is in [`RunState`]. Tasks stop only while waiting, never during a step, so
//! an interrupted run heals in the same way as a completed one.

mod error;
mod held_call;
mod holding;
mod on_demand;
mod overtime;
mod periodic;
mod targeting;

use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;

use self::error::ClaimError;
use self::held_call::HeldCall;
use self::targeting::Claim;
use crate::access::{ClusterAccess, Targets};
use crate::active_faults::ActiveFaults;
use crate::contact::with_affected_operation_counter;
use crate::deployment::Deployment;
use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::installed::Unhealed;
use crate::ledger::{FaultOutcome, Ledger, Step};
use crate::plan::{Plan, PlannedFault};
use crate::run::{Clock, FaultRecord, FaultRecords, OnEvent, RunState, Takeover};
use crate::strike::Strike;
use crate::timing::Timing;
use crate::trigger::{Occurrences, TriggerEvent};

/// How long background maintenance may go on after the workload has stopped.
const BACKGROUND_GRACE: Duration = Duration::from_secs(2);
/// The pause before background maintenance is healed again after a failure.
const HEAL_RETRY_NS: u64 = 1_000_000_000;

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

/// Injects the faults of a plan and undoes them.
pub struct Nemesis {
    plan: Plan,
    targets: Arc<dyn Targets>,
    deployment: Option<Arc<dyn Deployment>>,
    occurrences: Occurrences,
    run: Arc<RunState>,
    /// How long after a fault the system may still lack a leader or a lock holder.
    recovery_ns: u64,
    has_time_for: Box<dyn Fn(&PlannedFault) -> bool + Send + Sync>,
    overtime: Mutex<Overtime>,
    stop: watch::Sender<bool>,
}

/// The time in which some fault outlasted its planned duration.
#[derive(Default)]
struct Overtime {
    total_ns: u64,
    /// The time up to which `total_ns` has been counted.
    until_ns: u64,
}

impl ActiveFaults {
    /// Records how a planned fault may overlap with others.
    fn describe(&mut self, id: u64, planned: &PlannedFault) {
        if planned.fault.stops_agent() {
            self.stop_agents.insert(id);
        } else if planned.fault.is_gradual() || !planned.effect().hits_programs() {
            self.need_agents.insert(id);
        }
        self.sharing
            .extend(planned.shares_processes().then_some(id));
        self.background
            .extend(planned.is_background().then_some(id));
        self.nested
            .extend(planned.runs_inside_others().then_some(id));
        self.enclosing.extend(planned.admits_others().then_some(id));
        self.interruptible
            .extend(planned.is_interruptible().then_some(id));
        self.triggered_kills
            .extend(planned.kills_on_trigger().then_some(id));
    }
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
        let mut active = ActiveFaults::new(&plan.roster, plan.max_harmed, timing.link_timeouts());
        for (id, planned) in plan.faults_with_ids() {
            active.describe(id, planned);
        }
        let run = RunState::new(records, active, access, clock, stopped, on_event);
        Nemesis {
            plan,
            targets,
            deployment: None,
            occurrences: Occurrences::default(),
            run: Arc::new(run),
            recovery_ns: timing.longest_ns().saturating_mul(2),
            has_time_for: Box::new(|_| true),
            overtime: Mutex::default(),
            stop,
        }
    }

    /// Connects the nemesis to the events that triggers wait for, without a deployed system.
    #[must_use]
    pub fn with_occurrences(mut self, occurrences: Occurrences) -> Nemesis {
        self.occurrences = occurrences;
        self
    }

    /// Connects the nemesis to a deployed system, and to the events that triggers wait for.
    #[must_use]
    pub fn with_system(
        mut self,
        deployment: Arc<dyn Deployment>,
        occurrences: Occurrences,
    ) -> Nemesis {
        let roles = deployment.roles().into_iter();
        self.run.active_faults().roles = roles
            .map(|(nodes, quorum)| quorum::Role { nodes, quorum })
            .collect();
        self.deployment = Some(deployment);
        self.with_occurrences(occurrences)
    }

    /// Sets the predicate that decides whether enough of the run is left for a further occurrence
    /// of a periodic fault, or for an optional fault whose trigger has fired.
    #[must_use]
    pub fn with_time_check(
        mut self,
        has_time_for: impl Fn(&PlannedFault) -> bool + Send + Sync + 'static,
    ) -> Nemesis {
        self.has_time_for = Box::new(has_time_for);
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

    /// Whether a fault is being injected or healed, or waits for its `until` condition. Background
    /// maintenance and faults that repeat until the workload stops do not count.
    pub fn is_changing(&self) -> bool {
        let records = self.run.records();
        let mut faults = records.faults.iter().zip(self.plan.faults());
        faults.any(|(record, planned)| {
            record.since_ns.is_some()
                && !record.over
                && !planned.repeats_endlessly()
                && !planned.is_background()
                && (!record.open || record.outcome.end_ns.is_some() || record.awaits_condition)
        })
    }

    /// Whether every fault of the plan has ended, or was skipped.
    pub fn is_over(&self) -> bool {
        self.run.records().faults.iter().all(|record| record.over)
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
                if let Some(name) = planned.started_by_phase() {
                    self.occurrences.record(
                        TriggerEvent::Over(name.clone()),
                        self.run.now(),
                        Vec::new(),
                    );
                }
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
        let proof = if left.is_empty() {
            Ok(Evidence::says("no faults remain".to_owned()))
        } else {
            Err(Evidence::says(left.join("; ")))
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
            record.over
                || (record.open && planned.is_endless())
                || (record.outcome.end_ns.is_some() && planned.repeats_endlessly())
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
        if let Some(every) = planned.every {
            return self.run_periodically(id, planned, every).await;
        }
        let mut from_ns = planned.at_ns;
        let (claimed, held) = loop {
            let Some((trigger, held)) = self.wait_until_fault_is_due(id, planned, from_ns).await
            else {
                return;
            };
            run.write_ledger(Some(id), Step::Asked, &Ok(Evidence::says(String::new())));
            let claim = match held {
                // The step after the one that armed it may still be restarting its target.
                Some(_) if !planned.is_armed_by_phase => Claim::immediate(&trigger),
                _ => Claim::patient(&trigger),
            };
            let is_late =
                planned.optional && planned.trigger.is_some() && !(self.has_time_for)(planned);
            let claimed = if is_late {
                Err(ClaimError::TooLate)
            } else {
                self.claim_target(id, planned, claim).await
            };
            let Err(skipped @ ClaimError::EventSkipped(_)) = claimed else {
                break (claimed, held);
            };
            run.write_ledger(
                Some(id),
                Step::Postponed,
                &Ok(Evidence::says(skipped.to_string())),
            );
            from_ns = run.now();
        };
        match claimed {
            Ok(strike) => self.inject_and_heal(planned, strike, held).await,
            Err(error) => {
                let reason = error.to_string();
                run.update_outcome(id, |outcome| outcome.evidence.clone_from(&reason));
                run.write_ledger(Some(id), Step::NotLanded, &Err(Evidence::says(reason)));
                if !planned.optional {
                    run.begin_fault(id);
                    run.end_fault(id);
                }
            }
        }
    }

    /// Runs one injection from its installation to the verification of its healing.
    async fn inject_and_heal(
        &self,
        planned: &PlannedFault,
        strike: Strike,
        held: Option<HeldCall>,
    ) {
        let (run, id) = (&self.run, strike.id());
        let contact = planned.fault.contact(&planned.params);
        let mut injection = with_affected_operation_counter(contact, planned.fault.arm(strike));
        self.inject_for_duration(id, planned, &mut *injection, held)
            .await;
        self.wait_for_takeover(id).await;
        let end_ns = run.now();
        run.update_outcome(id, |outcome| outcome.end_ns = Some(end_ns));
        self.targets.annotate(id, "healing_ns", end_ns.into());
        let mut undone = false;
        while !undone {
            let limit = injection.step_timeout();
            undone = run
                .run_step(id, Step::Healed, limit, injection.heal())
                .await;
            // Another fault may keep the target of background maintenance down for a while.
            let retry_ns = run.now() + HEAL_RETRY_NS;
            if !undone && (!planned.is_background() || run.wait_until(Some(retry_ns)).await) {
                break;
            }
        }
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
        run.records().get_mut(id).takeover = Takeover::None;
        run.ended.notify_waiters();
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
        held: Option<HeldCall>,
    ) {
        let (run, limit) = (&self.run, injection.step_timeout());
        let outer = self.take_over_processes(id).await;
        run.update_outcome(id, |outcome| outcome.healed = false);
        // A target feels the fault from the moment at which its call is held.
        let targets = injection.strike().nodes();
        let on_target = held.as_ref().filter(|held| targets.contains(held.node()));
        let since_ns = on_target.map_or_else(|| run.now(), |held| held.occurrence.at_ns);
        run.records().get_mut(id).since_ns = Some(since_ns);
        let install = self.unless_abandoned(planned, injection.install());
        let installed = run.run_step(id, Step::Installed, limit, install).await;
        let begin_ns = run.now();
        let held = held.filter(|_| installed);
        let verified = installed && {
            let verify = self.release_and_verify(planned, injection, held);
            run.run_step(id, Step::Verified, limit, verify).await
        };
        run.update_outcome(id, |outcome| {
            outcome.begin_ns = Some(begin_ns);
            outcome.landed = verified;
        });
        run.begin_fault(id);
        run.ended.notify_waiters();
        self.fire_triggers(id, planned, TriggerEvent::Start);
        self.finish_takeover(&outer).await;
        if !installed {
            return;
        }
        let held = self.hold(planned, begin_ns, injection).await;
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
        if let Some(why) = injection.strike().interruption(since_ns, still) {
            let evidence = format!("cut short: {why}");
            run.write_ledger(Some(id), Step::Held, &Err(evidence.clone().into()));
            run.update_outcome(id, |outcome| {
                (outcome.landed, outcome.evidence) = (false, evidence)
            });
        }
    }

    /// Verifies an installed fault, and that the call that triggered it was held until now.
    async fn release_and_verify(
        &self,
        planned: &PlannedFault,
        injection: &mut dyn Injection,
        held: Option<HeldCall>,
    ) -> Proof {
        let id = injection.strike().id();
        let released = match held {
            Some(held) => Some(self.release_call(id, held, planned.effect()).await),
            None => None,
        };
        // Verification also completes some faults, so it runs in any case.
        let mut evidence = self.unless_abandoned(planned, injection.verify()).await?;
        if let Some(released) = released.transpose()? {
            evidence.says += &format!("; {}", released.says);
        }
        Ok(evidence)
    }

    /// Runs a step. That of background maintenance fails if it delays the end of the run.
    async fn unless_abandoned(
        &self,
        planned: &PlannedFault,
        step: impl Future<Output = Proof>,
    ) -> Proof {
        let abandoned = async {
            self.run.wait_until(None).await;
            tokio::time::sleep(BACKGROUND_GRACE).await;
        };
        tokio::select! {
            biased;
            proof = step => proof,
            () = abandoned, if planned.is_background() => {
                Err(Evidence::says("it was still running when the workload stopped".to_owned()))
            }
        }
    }
}
