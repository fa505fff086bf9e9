//! Runs the nemesis concurrently with the workload: supplies its cluster, targets and ledger, and
//! converts its reports into history events and fault outcomes.

mod application;

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use async_trait::async_trait;
use checkers::account::failover;
use nemeses::{
    ConsensusGroup, Effect, Ledger, Nemesis, NemesisEvent, NemesisOutcome, OnCluster, Phase, Plan,
    Targets,
};
use params::SECOND;
use policy::{Observation, RefusedHeal};
use records::result::FaultOutcome;
use tokio::sync::oneshot;

use self::application::ApplicationTargets;
use super::context::RunContext;
use super::deploy;
use super::error::error_in;
use super::experiment::analyze_file;
use super::fault_events::FaultEvents;
use super::live_system::LiveHistory;
use super::observations::cluster_event;
use super::recording::SharedState;
use crate::definitions::services::service_names;
use crate::definitions::suite::VAULT;
use crate::run::events::CellEvent;
use dispatcher::holders::HolderTracker;
use dispatcher::leaders::LeaderTracker;

/// The faults whose healing the system refused, each with the reason.
type RefusedHeals = Vec<(u64, String)>;

pub struct NemesisTask {
    built: BuiltNemesis,
    /// The time limit before any fault moved it.
    planned_limit_ns: u64,
    /// Whether the time limit is derived, and so extends while a fault is injected or healed.
    is_elastic: bool,
    /// How long the workload outlasts the last fault, if that replaces the time limit.
    tail_ns: Option<u64>,
    /// The end of that time, once the last fault has ended.
    end_of_tail_ns: OnceLock<u64>,
    stop: oneshot::Sender<()>,
    task: tokio::task::JoinHandle<(NemesisOutcome, RefusedHeals)>,
}

/// The fault outcomes and errors of the nemesis after healing.
#[derive(Default)]
pub struct NemesisReport {
    /// The processes that the faults targeted, and the events that are still to be recorded.
    pub events: FaultEvents,
    pub outcomes: Vec<FaultOutcome>,
    /// The faults that could not be healed, or a ledger error. Either fails the run.
    pub heal_error: Option<String>,
}

/// A nemesis that is connected to a run, and has not started.
pub(super) struct BuiltNemesis {
    pub nemesis: Arc<Nemesis>,
    time_limit: Arc<AtomicU64>,
    fault_events: Arc<Mutex<FaultEvents>>,
}

impl BuiltNemesis {
    pub fn fault_events(&self) -> MutexGuard<'_, FaultEvents> {
        lock_fault_events(&self.fault_events)
    }
}

/// Builds the plan and its nemesis.
pub(super) fn build_nemesis(
    run: &RunContext,
    shared: &SharedState<'_>,
) -> anyhow::Result<BuiltNemesis> {
    let cell = &run.cell;
    let system = &shared.system;
    let state = &shared.state;
    let run_clock = shared.clock;
    let ledger = run.dir.join("faults.jsonl");
    let faults = cell.nemesis.faults.clone();
    let plan = Plan::new(
        cell.roster(),
        run.stream_seed("plan"),
        faults,
        cell.nemesis.max_harmed,
    )?;
    let file = File::create(&ledger).map_err(error_in(ledger.display()))?;
    let clock: nemeses::Clock = Arc::new(move || run_clock.now());
    for fault in plan.faults() {
        system.add_to_plan(fault.clone());
    }
    let history = LiveHistory::new(run.history_path(), state.clone());
    system.recording.get_or_init(|| history);
    let access = OnCluster::new(shared.cluster, system.clone(), &clock).with_routes(
        system
            .pods
            .as_ref()
            .and_then(|pods| pods.routes.get().cloned()),
    );
    let mut processes = shared.programs.clone();
    processes.insert(VAULT.to_owned(), service_names(cell, VAULT));
    let fault_events = Arc::new(Mutex::new(FaultEvents::default()));
    let time_limit = Arc::new(AtomicU64::new(cell.times.time_limit));
    let translator = fault_events.clone();
    let limit = time_limit.clone();
    let planned = cell.clone();
    let targets = LiveTargets {
        history: run.history_path(),
        stuck_clients_ns: cell.stuck_clients_ns(),
        processes,
        servers: cell.roster().servers,
        fault_events: fault_events.clone(),
        leaders: state.leaders.clone(),
        holder: state.holders.clone(),
        application: shared
            .application
            .clone()
            .map(|log| ApplicationTargets::new(log, cell, shared.cluster, &time_limit, run_clock)),
        script: cell.is_scripted().then(|| shared.sink.clone()),
    };
    let supervisor = system.supervisor().clone();
    let sink = shared.sink.clone();
    let events = run.events.clone();
    supervisor.mark_workload_start();
    let nemesis = Nemesis::new(
        plan,
        cell.effective_timing(),
        Arc::new(access),
        Arc::new(targets),
        clock,
        Ledger::new(file),
        Box::new(move |event: &NemesisEvent| {
            tracing::info!(cell = planned.id, phase = ?event.phase, "fault {} {}", event.fault, event.target);
            let begins = event.phase == Phase::Begin;
            if let Some(since_ns) = event.since_ns {
                supervisor.mark_fault_start(run_clock.instant(since_ns).into());
            }
            events.emit(CellEvent::Fault {
                id: event.id,
                what: begins.then(|| format!("{} {}", event.fault, event.target)),
            });
            if let Some(fault) = planned.nemesis.faults.get(event.id as usize - 1)
                && planned.schedule.derives_time_limit
                && event.verified
                && !fault.repeats_endlessly()
            {
                let until_ns = run_clock.now()
                    + match event.phase {
                        Phase::Begin => planned.duration_and_recovery_ns(fault),
                        Phase::End => planned.post_heal_ns() + planned.delay_after_ns(event.id),
                    };
                limit.fetch_max(until_ns - until_ns % SECOND, Ordering::Relaxed);
            }
            let mut translator = lock_fault_events(&translator);
            if let Some(event) = translator.convert_for_history(event) {
                // Ignore failure: the recorder is gone only during teardown.
                let _ = sink.send(event);
            }
        }),
    );
    system.supervisor().set_restart_veto(nemesis.keeps_down());
    let limit = time_limit.clone();
    let planned = cell.clone();
    let nemesis = nemesis.with_time_check(move |fault| {
        let limit_ns = limit.load(Ordering::Relaxed);
        planned.has_time_for(fault, limit_ns.saturating_sub(run_clock.now()))
    });
    let nemesis = Arc::new(nemesis.with_system(system.clone(), state.occurrences.clone()));
    Ok(BuiltNemesis {
        nemesis,
        time_limit,
        fault_events,
    })
}

impl NemesisTask {
    /// Builds the plan and starts the nemesis.
    pub fn start(run: &RunContext, shared: &SharedState<'_>) -> anyhow::Result<NemesisTask> {
        let built = build_nemesis(run, shared)?;
        if let Some(log) = &shared.application {
            let delay_ns = application::delay_of_plan_ns(log, &run.cell);
            built.nemesis.postpone(delay_ns);
        }
        let refusals = shared.sink.clone();
        let nemesis = built.nemesis.clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(async move {
            let outcome = nemesis
                .run_until(async {
                    // Dropping the sender stops the nemesis too.
                    let _ = stopped.await;
                })
                .await;
            let refused = nemesis.refused_heals();
            for (id, reason) in refused.clone() {
                let _ = refusals.send(RefusedHeal::new(id, reason).to_event());
            }
            (outcome, refused)
        });
        Ok(NemesisTask {
            built,
            planned_limit_ns: run.cell.times.time_limit,
            is_elastic: run.cell.schedule.derives_time_limit,
            tail_ns: run.cell.schedule.tail_ns,
            end_of_tail_ns: OnceLock::new(),
            stop,
            task,
        })
    }

    /// The time at which the workload stops. A derived limit moves when a fault begins late, or is
    /// still being injected or healed, or waiting for its `until` condition. Any limit moves by the time
    /// that faults have waited for a failover.
    pub fn time_limit(&self, now_ns: u64) -> u64 {
        if let Some(tail_ns) = self.tail_ns
            && self.built.nemesis.is_over()
        {
            let end_ns = now_ns + tail_ns;
            return *self.end_of_tail_ns.get_or_init(|| end_ns - end_ns % SECOND);
        }
        if let overtime_ns @ 1.. = self.built.nemesis.overtime_ns() {
            self.extend_time_limit(self.planned_limit_ns + overtime_ns);
        }
        if self.is_elastic && self.built.nemesis.is_changing() {
            self.extend_time_limit(now_ns + SECOND);
        }
        self.built.time_limit.load(Ordering::Relaxed)
    }

    /// Makes the workload go on at least until this time.
    pub fn extend_time_limit(&self, until_ns: u64) {
        (self.built.time_limit).fetch_max(until_ns.next_multiple_of(SECOND), Ordering::Relaxed);
    }

    /// Stops the nemesis and waits until all faults are healed.
    pub async fn heal(self) -> NemesisReport {
        drop(self.stop);
        let joined = self.task.await.map_err(|error| error.to_string());
        let events = std::mem::take(&mut *self.built.fault_events());
        match joined {
            Ok((finished, refused)) => build_nemesis_report(finished, &refused, events),
            Err(why) => NemesisReport {
                events,
                outcomes: Vec::new(),
                heal_error: Some(why),
            },
        }
    }
}

fn lock_fault_events(events: &Mutex<FaultEvents>) -> MutexGuard<'_, FaultEvents> {
    events.lock().unwrap_or_else(PoisonError::into_inner)
}

fn build_nemesis_report(
    finished: NemesisOutcome,
    refused: &RefusedHeals,
    events: FaultEvents,
) -> NemesisReport {
    let unhealed = finished.unhealed.iter();
    let unhealed = unhealed.map(|left| format!("{}: {}", left.what, left.reason));
    let ledger = finished.ledger.map(|why| format!("faults.jsonl: {why}"));
    let mut heal_error: Vec<String> = unhealed.chain(ledger).collect();
    let outcomes: Vec<FaultOutcome> = finished
        .outcomes
        .into_iter()
        .map(to_report_outcome)
        .collect();
    let is_ours = |fault: &FaultOutcome| refused.iter().all(|(id, _)| *id != fault.id);
    for fault in outcomes.iter().filter(|one| !one.healed && is_ours(one)) {
        heal_error.push(format!(
            "fault {} was not healed: {}",
            fault.id, fault.evidence
        ));
    }
    NemesisReport {
        events,
        outcomes,
        heal_error: (!heal_error.is_empty()).then(|| heal_error.join("; ")),
    }
}

pub(super) fn to_report_outcome(outcome: nemeses::FaultOutcome) -> FaultOutcome {
    FaultOutcome {
        id: outcome.id,
        fault: outcome.fault,
        target: outcome.target,
        resolved: outcome.resolved,
        begin_ms: outcome.begin_ns.map(|ns| ns / 1_000_000),
        end_ms: outcome.end_ns.map(|ns| ns / 1_000_000),
        landed: outcome.landed,
        healed: outcome.healed,
        evidence: outcome.evidence,
    }
}

struct LiveTargets {
    history: std::path::PathBuf,
    stuck_clients_ns: Option<u64>,
    fault_events: Arc<Mutex<FaultEvents>>,
    processes: deploy::Programs,
    servers: Vec<String>,
    leaders: LeaderTracker,
    holder: HolderTracker,
    application: Option<ApplicationTargets>,
    /// Tells a script of a fault at once. It might end before the fault has been verified.
    script: Option<tokio::sync::mpsc::UnboundedSender<history::Event>>,
}

#[async_trait]
impl Targets for LiveTargets {
    async fn leader(&self) -> Option<String> {
        match &self.application {
            Some(application) if !self.leaders.has_ever_had_leader() => application.log.holder(),
            _ => self.leaders.leader(),
        }
    }

    fn groups(&self) -> BTreeMap<String, ConsensusGroup> {
        self.leaders.groups()
    }

    fn needed_followers(&self) -> Vec<String> {
        self.leaders.needed_followers()
    }

    async fn holder(&self) -> Option<String> {
        match &self.application {
            Some(application) => application.log.holder(),
            None => self.holder.holder(),
        }
    }

    fn waiters(&self) -> Vec<String> {
        let Some(application) = &self.application else {
            return self.holder.waiters();
        };
        let holder = application.log.holder();
        let others = self.servers.iter();
        let others = others.filter(|&node| holder.as_ref().is_some_and(|holder| holder != node));
        others.cloned().collect()
    }

    async fn holder_at_write(&self, effect: Effect) -> Option<String> {
        match &self.application {
            Some(application) => application.holder_at_write(effect).await,
            None => self.holder.holder_at_next_write(effect).await,
        }
    }

    async fn advance_pause(&self, node: &str) -> Option<std::time::Duration> {
        self.application.as_ref()?.advance_pause(node).await
    }

    async fn is_failover_undecided(&self, fault: u64) -> bool {
        let application = self.application.as_ref();
        if let Some(trial) = application.and_then(|application| application.trial.as_ref()) {
            return trial.is_undecided().await;
        }
        if application.is_some_and(|application| application.is_failover_undecided(fault)) {
            return true;
        }
        let service_ns = self.stuck_clients_ns.unwrap_or(u64::MAX);
        let is_undecided =
            move |own: &history::History| failover::is_undecided_within(own, fault, service_ns);
        let analysis = move |whole: &history::History| {
            history::each_workload(whole, |_, own| vec![is_undecided(own)])
        };
        let found = analyze_file(self.history.clone(), analysis).await;
        found.is_some_and(|workloads| workloads.contains(&true))
    }

    fn chosen(&self, fault: u64, processes: &[(String, String)]) {
        if let Some(application) = &self.application {
            application.note_choice();
            if let Some(aim) = application.take_aim() {
                self.annotate(fault, "aimed", aim.into());
            }
        }
        let mut events = lock_fault_events(&self.fault_events);
        events.victims.insert(fault, processes.to_vec());
        if let Some(sink) = &self.script {
            // The recorder is gone only during teardown.
            let _ = sink.send(cluster_event(workloads::FAULT_BEGAN, fault.into()));
        }
    }

    fn annotate(&self, fault: u64, field: &str, value: serde_json::Value) {
        let mut events = lock_fault_events(&self.fault_events);
        events
            .fields
            .entry(fault)
            .or_default()
            .insert(field.to_owned(), value);
    }

    fn processes(&self, node: &str) -> Vec<String> {
        self.processes.get(node).cloned().unwrap_or_default()
    }
}
