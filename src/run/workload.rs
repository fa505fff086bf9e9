//! The recorded part of a run: workload and faults, healing, recovery, final reads and logs.

mod recovery_phase;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster::Cluster;
use history::clock::Clock;
use history::{Event, Kind, Process};
use policy::{MissedFault, Observation};
use report::results;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};
use workloads::Setup;

use self::recovery_phase::RecoveryPhase;
use super::deploy::{self, Observers};
use super::drive::{self, Driver};
use super::error::StageError;
use super::exits::Exits;
use super::fail_fast::FailFast;
use super::fault_events::FaultEvents;
use super::host::Watch;
use super::live_system::LiveSystem;
use super::locks::LockInterceptor;
use super::observed::{Application, ObservedLog};
use super::recorder::Recorder;
use super::settle::Recovering;
use super::state::RunState;
use super::{FailedStageError, Run, clients, logs, nemesis, stage};
use crate::events::CellEvent;

/// How long a fault that needs a holder waits for the first grant beyond its own time.
const FIRST_GRANT_WITHIN: u64 = 2_000_000_000;

/// What the workload, the nemesis and the observers share.
struct Shared<'a> {
    cluster: &'a Cluster,
    programs: deploy::Programs,
    clock: Clock,
    state: RunState,
    application: Option<ObservedLog>,
    system: Arc<LiveSystem>,
    sink: mpsc::UnboundedSender<Event>,
}

impl Run {
    pub(super) async fn drive(
        &mut self,
        cluster: &Cluster,
        clients: clients::Clients,
        exits: &Exits,
        lost: oneshot::Receiver<String>,
        observers: &Observers,
    ) -> Result<(), FailedStageError> {
        let mut cancel = self.cancel.clone();
        let mut application = tokio::select! {
            started = Application::start(&self.cell, cluster, exits) => started.map_err(stage("events"))?,
            () = super::cancelled(&mut cancel) => {
                self.interrupted = true;
                return Ok(());
            }
        };
        let clock = Clock::start();
        self.clock_zero = Some(results::wall_clock());
        let placement = self.cell.workload.placement(&self.cell.workload_params);
        let header = self.header(placement);
        let (sink, outside) = mpsc::unbounded_channel::<Event>();
        let mut recorder = Recorder::create(&self.history_path(), &header, clock)
            .map_err(|error| ("drive", format!("history.jsonl: {error}")))?;
        if self.cell.has_vault() {
            recorder.state.track_locks(&header);
        }
        let system = LiveSystem::new(
            &self.cell,
            cluster,
            observers,
            exits,
            clients.launchers,
            clock,
            sink.clone(),
        )
        .await;
        let shared = Shared {
            cluster,
            programs: deploy::running(&self.cell, &self.layout),
            application: application
                .as_ref()
                .map(|application| application.log.clone()),
            clock,
            state: recorder.state.clone(),
            system: Arc::new(system.map_err(stage("drive"))?),
            sink,
        };
        let ok = Arc::new(AtomicU64::new(0));
        if let Some(log) = &shared.application {
            log.begin(clock, shared.state.clone(), ok.clone());
        }
        exits.report_to(shared.sink.clone(), shared.programs.clone());
        let watch = Watch::start(
            cluster,
            &[&self.layout.servers[..], &self.layout.roles].concat(),
            &self.dir,
            clock,
            shared.sink.clone(),
        );
        let mut driver = Driver::new(drive::Setup {
            clock,
            recorder,
            clients: clients.links,
            incoming: clients.incoming,
            outside,
            threads: placement.threads(),
            servers: self.layout.servers.clone(),
            op_timeout: self.cell.op_timeout,
            interceptor: self
                .cell
                .has_vault()
                .then(|| LockInterceptor::boxed(&header, shared.state.holders.clone())),
            ok: ok.clone(),
        });
        self.events.emit(CellEvent::Stage("drive"));
        let progress = self.show_progress(clock, ok);
        let (nemesis, ran) = self.run_workload(&mut driver, &shared, lost).await;
        progress.abort();
        // When it has ended, it can say nothing later than what follows here.
        let _ = progress.await;
        self.finish_stage("drive", &ran);
        let mut faults = self.heal(&mut driver, nemesis).await;
        // A server may refuse to run on damaged data.
        for node in &faults.damaged {
            faults.down.extend(
                shared
                    .system
                    .exited_service(node)
                    .await
                    .map(|_| node.clone()),
            );
        }
        // A cluster that has lost a machine cannot recover.
        if !self.interrupted && ran.is_ok() {
            let cluster = Recovering {
                observers,
                exits,
                leaders: &shared.state.leaders,
                application: application.as_ref(),
                down: &faults.down,
            };
            self.settle_and_read(&cluster, &mut driver).await;
        }
        if let Some(application) = &mut application {
            let stopped = driver
                .idle(application.stop(&self.cell, self.interrupted))
                .await;
            self.finish_stage("events", &stopped);
        }
        shared.system.stop_watching();
        self.events.emit(CellEvent::Stage("logs"));
        let logs = driver
            .idle(logs::look(
                cluster,
                &self.layout,
                &header,
                &shared.system,
                &shared.sink,
            ))
            .await;
        self.finish_stage("logs", &logs);
        let comfort = driver.idle(watch.finish()).await;
        let was_full = comfort.disk_was_full;
        self.comfort = Some(comfort);
        for event in faults.deferred {
            driver.record_outside(event);
        }
        let (recorder, driven) = driver.finish();
        let resource = exits
            .check_resource(faults.killed_resources)
            .map_err(stage("drive"));
        let closed = self.close(recorder, driven, was_full);
        let merged = shared
            .application
            .map_or(Ok(()), |log| self.merge_observed(&log));
        closed.and(merged.map_err(stage("record"))).and(resource)
    }

    /// What the generators of the workload may know.
    pub(super) fn generator_setup(&self) -> Setup {
        Setup {
            servers: self.layout.servers.clone(),
            threads: self
                .cell
                .workload
                .placement(&self.cell.workload_params)
                .threads(),
            seed: self.stream("workload"),
        }
    }

    /// Runs the workload and the nemesis until the time limit, a violation or the loss of a node,
    /// and records the obligations of the run.
    async fn run_workload(
        &mut self,
        driver: &mut Driver,
        shared: &Shared<'_>,
        lost: oneshot::Receiver<String>,
    ) -> (RecoveryPhase, Result<(), StageError>) {
        let generator = self
            .cell
            .workload
            .generator(&self.cell.workload_params, &self.generator_setup());
        let lookout = FailFast::of(&self.cell, &self.history_path());
        let (mut nemesis, mut ran, mut cancel) =
            (RecoveryPhase::default(), Ok(()), self.cancel.clone());
        let alarm = super::attached::alarm(self.cell.attach.clone(), shared.cluster);
        let enough = async {
            tokio::select! {
                injected = self.inject_faults(shared, &mut nemesis) => ran = injected,
                error = alarm => ran = Err(error),
                property = lookout.sees() => self.ended_by = Some(property),
                Some(()) = async { shared.application.as_ref()?.failed().await; Some(()) } => {}
                Ok(node) = lost => ran = Err(self.lost(&node)),
            }
        };
        driver.run_until(generator, &mut cancel, enough).await;
        let asked = json!({ "until_ns": driver.driven().asked_until.min(self.cell.time_limit) });
        driver.record_outside(Event::new(
            0,
            Process::observer(),
            Kind::Info,
            "asked",
            asked,
        ));
        driver.record_outside(self.cell.obligations().to_event());
        if let Some(window) = nemesis.window {
            driver.record_outside(window.to_event());
        }
        (nemesis, ran)
    }

    /// Starts the nemesis, heals at the time limit, and returns when the workload has recovered.
    async fn inject_faults(
        &mut self,
        shared: &Shared<'_>,
        nemesis: &mut RecoveryPhase,
    ) -> Result<(), StageError> {
        self.fit_plan_to_lease(shared).await;
        let running = nemesis
            .nemesis
            .insert(nemesis::NemesisTask::start(nemesis::Setup {
                cell: &self.cell,
                system: shared.system.clone(),
                cluster: shared.cluster,
                programs: shared.programs.clone(),
                clock: shared.clock,
                seed: self.stream("plan"),
                ledger: &self.dir.join("faults.jsonl"),
                state: shared.state.clone(),
                application: shared.application.clone(),
                sink: shared.sink.clone(),
                events: self.events.clone(),
            })?);
        while shared.clock.now() < running.time_limit(shared.clock.now()) {
            self.cell.time_limit = running.time_limit(shared.clock.now());
            self.events.emit(CellEvent::TimeLimit(self.cell.time_limit));
            tokio::time::sleep_until(shared.clock.instant(self.cell.time_limit).into()).await;
        }
        if !self.cell.declaration().operations.functions.is_empty() {
            let (path, within_ns) = (self.history_path(), self.cell.progress_within_ns());
            nemesis
                .run(&path, within_ns, shared.clock, &shared.sink)
                .await;
        }
        Ok(())
    }

    /// Waits for the first grant, unless a fault is due earlier, and fits derived times to its lease.
    async fn fit_plan_to_lease(&mut self, shared: &Shared<'_>) {
        let roster = self.cell.roster();
        let due = self.cell.faults.iter().map(|fault| {
            fault.at_ns
                + FIRST_GRANT_WITHIN
                    * u64::from(fault.needs_holder(&roster) || fault.trigger.is_some())
        });
        let Some(due) = due.min().filter(|_| self.cell.has_holders()) else {
            return;
        };
        let until = shared.clock.instant(due.min(self.cell.time_limit));
        let granted = match &shared.application {
            Some(application) => application.ttl_ns(),
            None => tokio::time::timeout_at(until.into(), shared.state.holders.granted_ttl_ns())
                .await
                .ok(),
        };
        let Some(ttl_ns) = granted else { return };
        match self.written.with_granted_ttl(ttl_ns).drawn(self.seed) {
            Ok(fitted) => {
                self.cell.faults = fitted.faults;
                self.cell.time_limit = fitted.time_limit;
                self.cell.schedule = fitted.schedule;
            }
            Err(error) => self.notes.push(format!(
                "the random faults are too short for the granted lease: {error}"
            )),
        }
    }

    fn finish_stage(&mut self, name: &str, result: &Result<(), StageError>) {
        match result {
            Ok(()) => self.done(name),
            Err(error) => self.failed(name, error.to_string()),
        }
    }

    /// Why a node is lost, as far as anybody knows.
    fn lost(&self, node: &str) -> StageError {
        let log = self.dir.join("nodes").join(format!("{node}.agent.log"));
        let log = std::fs::read_to_string(log).unwrap_or_default();
        let last = log.lines().rfind(|line| !line.trim().is_empty());
        StageError::Lost {
            node: node.to_owned(),
            why: last.unwrap_or("its agent exited").to_owned(),
        }
    }

    /// Heals all faults, and then waits for open operations: a paused client can reply only now.
    async fn heal(&mut self, driver: &mut Driver, nemesis: RecoveryPhase) -> FaultEvents {
        self.events.emit(CellEvent::Stage("heal"));
        let healed = driver.idle(nemesis.healed()).await;
        self.faults = healed.outcomes;
        for fault in self.faults.iter().filter(|fault| !fault.landed) {
            let (id, reason) = (fault.id, fault.evidence.clone());
            driver.record_outside(MissedFault { id, reason }.to_event());
        }
        driver.drain(&self.cancel).await;
        self.interrupted |= driver.driven().cancelled;
        match healed.trouble {
            None => self.done("heal"),
            Some(why) => self.failed("heal", why),
        }
        healed.events
    }

    fn close(
        &mut self,
        recorder: Recorder,
        driven: drive::DriveStats,
        disk_was_full: bool,
    ) -> Result<(), FailedStageError> {
        if driven.late > 0 {
            self.notes.push(format!(
                "{} responses arrived after `op-timeout`; they are recorded in the history",
                driven.late
            ));
        }
        let trouble = recorder.trouble().map(ToString::to_string);
        if let Err(error) = recorder.finish() {
            self.torn = true;
            return Err((
                "record",
                format!("history.jsonl: {error}; the history so far is kept"),
            ));
        }
        // The history is whole, but the servers wrote to the same disk.
        let full = disk_was_full.then(|| "the disk was full".to_owned());
        if let Some(trouble) = trouble.or(full) {
            let dir = self.dir.display();
            return Err((
                "record",
                format!("writes to {dir} failed temporarily: {trouble}"),
            ));
        }
        match driven.protocol_errors.first() {
            Some(first) => {
                let more = if driven.protocol_errors.len() > 1 {
                    " (and others)"
                } else {
                    ""
                };
                Err(("drive", format!("client protocol error: {first}{more}")))
            }
            None => Ok(()),
        }
    }

    fn show_progress(&self, clock: Clock, ok: Arc<AtomicU64>) -> tokio::task::JoinHandle<()> {
        let events = self.events.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_millis(200)).await;
                events.emit(CellEvent::Driving {
                    elapsed: clock.now(),
                    ok: ok.load(Ordering::Relaxed),
                });
            }
        })
    }
}
