//! The stage that creates the history and starts everything that records events in it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use cluster::{Backend, Cluster};
use history::clock::Clock;
use history::{Event, Header};
use records::results;
use systems::protocol::REPLICA_STATE;
use tokio::sync::mpsc;

use super::clients::{Clients, Launchers};
use super::context::RunContext;
use super::deploy::{self, Observers};
use super::exits::Exits;
use super::generators::Generators;
use super::header::{history_header, omit_replica_checkers};
use super::host::HostMonitor;
use super::journal::{Abort, Journal, abort_in_stage};
use super::live_system::LiveSystem;
use super::locks::LockInterceptor;
use super::logs::lengths_before_workload;
use super::observed::{ObservedApplication, ObservedLog};
use super::testbed::Testbed;
use crate::run::guest::checkpoint;
use dispatcher::drive::{self, Driver};
use dispatcher::recorder::Recorder;
use dispatcher::state::RunState;
use dispatcher::successes::Successes;

/// An open history, with the sources of its events.
pub(super) struct Recording<'a> {
    pub driver: Driver,
    pub generators: Generators,
    pub host_monitor: HostMonitor,
    pub shared: SharedState<'a>,
    pub header: Header,
    pub application: Option<ObservedApplication>,
}

/// The state that the workload, the nemesis and the observers share.
pub(super) struct SharedState<'a> {
    pub cluster: &'a Cluster,
    pub exits: &'a Exits,
    pub programs: deploy::Programs,
    pub clock: Clock,
    pub state: RunState,
    pub application: Option<ObservedLog>,
    pub system: Arc<LiveSystem>,
    pub sink: mpsc::UnboundedSender<Event>,
    /// The number of successful operations, for the progress display.
    pub ok: Arc<AtomicU64>,
}

impl<'a> SharedState<'a> {
    /// Takes over a system that is ready. Its observers send their events to `sink`.
    pub async fn new(
        run: &RunContext,
        testbed: &'a Testbed,
        observers: &Observers,
        clients: Launchers,
        clock: Clock,
        state: RunState,
        sink: mpsc::UnboundedSender<Event>,
    ) -> Result<SharedState<'a>, Abort> {
        let cell = &run.cell;
        let cluster = &testbed.cluster;
        let exits = &testbed.exits;
        let started = LiveSystem::new(
            cell,
            cluster,
            observers,
            exits,
            clients,
            clock,
            sink.clone(),
        );
        let mut system = started.await.map_err(abort_in_stage("drive"))?;
        if let Some(pods) = &testbed.pods {
            system.follow_pods(pods);
        }
        Ok(SharedState {
            cluster,
            exits,
            programs: deploy::programs_by_node(cell, &run.layout),
            application: None,
            clock,
            state,
            system: Arc::new(system),
            sink,
            ok: Arc::default(),
        })
    }

    pub fn monitor_host(&self, run: &RunContext) -> HostMonitor {
        let nodes = [&run.layout.servers[..], &run.layout.roles].concat();
        let sink = self.sink.clone();
        HostMonitor::start(self.cluster, &nodes, &run.dir, self.clock, sink)
    }
}

impl<'a> Recording<'a> {
    /// Starts the `[events]` sources, the history's clock, the observers and the host monitor.
    pub async fn start(
        run: &RunContext,
        testbed: &'a Testbed,
        observers: &Observers,
        clients: Clients,
        generators: Generators,
        journal: &mut Journal,
    ) -> Result<Recording<'a>, Abort> {
        let cluster = &testbed.cluster;
        let exits = &testbed.exits;
        let application = tokio::select! {
            started = ObservedApplication::start(run, cluster, exits, testbed.pods.clone()) => started.map_err(abort_in_stage("events"))?,
            () = run.until_cancelled() => return Err(Abort::Interrupted),
        };
        let log_lengths = lengths_before_workload(cluster, &run.cell, &run.layout).await;
        let clock = Clock::start();
        journal.clock_zero = Some(results::wall_clock());
        let placement = run.cell.placement();
        let client = clients.links.first();
        let mut header = history_header(run, placement, &testbed.facts.version, client);
        if let Some(observer) = observers.first()
            && !observer.lock().await.supports(REPLICA_STATE)
        {
            omit_replica_checkers(&mut header, &run.cell);
        }
        let (sink, external) = mpsc::unbounded_channel::<Event>();
        let mut recorder = Recorder::create(&run.history_path(), &header, clock)
            .map_err(|error| Abort::Failed("drive", format!("history.jsonl: {error}")))?;
        checkpoint::start(clock);
        recorder.checkpoint = |time_ns, flush| checkpoint::pass(time_ns, flush);
        if let Some(period_ns) = run.cell.sampling_period_ns() {
            // Secrets are masked in the finished files, which must be text for that.
            let compresses = run.cell.compresses_history && run.cell.system.secrets().is_empty();
            let full = run.dir.join(records::result::FULL_HISTORY);
            let started = recorder.condense(&full, compresses, &header, period_ns);
            started
                .map_err(|error| Abort::Failed("drive", format!("{}: {error}", full.display())))?;
        }
        recorder.state.operations = run.cell.workload_declaration().operations.into();
        let counts_successes =
            run.cell.cluster.attach.is_some() || run.cell.schedule.dense.is_some();
        recorder.state.successes = counts_successes.then(Successes::default);
        if run.cell.has_resource() {
            recorder.state.track_locks(&header);
        }
        let launchers = clients.launchers;
        let state = recorder.state.clone();
        let mut shared =
            SharedState::new(run, testbed, observers, launchers, clock, state, sink).await?;
        shared.application = application.as_ref().map(|it| it.log.clone());
        if let Some(log) = &shared.application {
            log.begin_history(clock, shared.state.clone(), shared.ok.clone());
        }
        exits.start_recording(shared.sink.clone(), shared.programs.clone());
        for event in log_lengths {
            // The receiver is still here.
            let _ = shared.sink.send(event);
        }
        let mut host_monitor = shared.monitor_host(run);
        // An exact guest keeps its files in memory.
        if matches!(
            run.cell.cluster.backend,
            Backend::Local | Backend::Containers(_)
        ) && !checkpoint::is_in_guest()
            && !run.shares_servers
        {
            host_monitor.watch_disk(&run.dir);
        }
        let mut driver = Driver::new(drive::Setup {
            clock,
            recorder,
            clients: clients.links,
            incoming: clients.incoming,
            external,
            threads: placement.threads(),
            servers: run.layout.servers.clone(),
            op_timeout: run.cell.times.op_timeout,
            interceptor: run
                .cell
                .has_resource()
                .then(|| LockInterceptor::boxed(&header, shared.state.holders.clone())),
            ok: shared.ok.clone(),
        });
        let all = run.cell.client_names();
        let moved = all.iter().zip(run.cell.workload_names());
        journal
            .notes
            .extend(moved.filter_map(|(it, name)| it.keys.describe(name)));
        let names = run
            .cell
            .workload_by_client()
            .into_iter()
            .map(|index| all[index].clone());
        driver.is_scripted = run.cell.is_scripted();
        driver.sends_bursts = run.cell.sends_bursts;
        driver.connect_workloads(
            names.collect(),
            generators.wake.clone(),
            generators.fault_events.clone(),
        );
        Ok(Recording {
            driver,
            generators,
            host_monitor,
            shared,
            header,
            application,
        })
    }
}
