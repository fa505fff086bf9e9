//! Runs one cell, from creating the cluster to writing a result directory with a verdict.
//!
//! ```text
//! cluster -> system -> clients -> drive (generator | nemesis | observers) -> heal -> settle
//!         -> final reads -> logs -> teardown -> check -> result, report
//! ```
//!
//! Each stage has a deadline, and records its duration and any error in the result. Faults are
//! always healed and the cluster is always destroyed. The history is checked even if the harness
//! failed, because a violation takes precedence over a harness failure.

mod attached;
pub mod clients;
mod conclude;
pub mod deploy;
pub use deploy::own_executable;
pub mod drive;
pub mod error;
pub mod exits;
mod fault_events;
mod header;
mod holders;
mod host;
pub use header::ELECTION_TIMEOUT_MS;
pub mod client_session;
mod fail_fast;
mod identify;
mod keep_up;
pub use keep_up::keep_up;
mod live_system;
mod locks;
mod logs;
mod nemesis;
pub mod observe;
mod observed;
mod ports;
pub mod recorder;
mod secrets;
mod settle;
mod state;
pub mod supervisor;
mod workload;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::actions::Action;
use cluster::{Backend, Cluster, ClusterSpec, ServiceSpec};
use history::clock::Clock;
use random::Seed;
use report::result::{FaultOutcome, NodeInfo, Outcome, RunResult, Stage};
use report::results;
use systems::System;
use systems::protocol::{Hello, PROTOCOL, Renews, VaultAddr};
use tokio::sync::{mpsc, watch};

use crate::events::{CellEvent, CellEvents};
use crate::preflight::actions::prepare;
use crate::suite::{Cell, VAULT};
use clients::Clients;
use deploy::Layout;
use error::StageError;
use host::HostHealth;

const CLUSTER_WITHIN: Duration = Duration::from_secs(30);
const MACHINES_WITHIN: Duration = Duration::from_secs(300);
/// For the logs of nodes on other machines.
const FETCH_WITHIN: Duration = Duration::from_secs(120);
const TEARDOWN_WITHIN: Duration = Duration::from_secs(20);

/// What a run is given.
pub struct RunSpec<'a> {
    /// The cell.
    pub cell: &'a Cell,
    /// Where its files go; exists.
    pub dir: PathBuf,
    /// The seed of everything random.
    pub seed: u64,
    /// Whether the systems' data is kept with the logs.
    pub keep_data: bool,
    /// What is known of which mistakes this plan finds.
    pub power: Option<String>,
    /// Becomes true when the run is to end early.
    pub cancel: watch::Receiver<bool>,
    /// Where it says how it goes.
    pub events: CellEvents,
}

/// Runs a cell and writes its directory.
pub async fn run(spec: RunSpec<'_>) -> RunResult {
    let clock = Clock::start();
    let mut run = Run::new(spec);
    match run.written.drawn(run.seed) {
        Ok(cell) => {
            run.cell = cell;
            let permissions = std::fs::metadata(&run.dir).map(|dir| dir.permissions());
            run.live().await;
            run.hide_secrets(permissions.ok());
        }
        Err(error) => run.failed("plan", error.to_string()),
    }
    if let Err(error) = report::inventory::record(&run.dir) {
        run.notes.push(error.to_string());
    }
    let history = run.read_history();
    let result = run.conclude(history, clock).await;
    if let Err(error) = results::write_result(&run.dir, &result) {
        // The directory cannot be written any more; the caller still gets the result.
        let mut result = result;
        result
            .notes
            .push(format!("cannot write the result: {error}"));
        if result.outcome != Outcome::Violation {
            result.outcome = Outcome::HarnessFailed;
        }
        return result;
    }
    result
}

struct Run {
    /// The cell as the suite has it.
    written: Cell,
    /// The cell with its plan drawn.
    cell: Cell,
    dir: PathBuf,
    seed: u64,
    keep_data: bool,
    power: Option<String>,
    cancel: watch::Receiver<bool>,
    events: CellEvents,
    stages: Vec<Stage>,
    stage_clock: Clock,
    layout: Layout,
    nodes: Vec<NodeInfo>,
    faults: Vec<FaultOutcome>,
    notes: Vec<String>,
    interrupted: bool,
    /// The property that was seen to be violated, if that ended the drive.
    ended_by: Option<&'static str>,
    /// How well the machine let it work, once that is known.
    comfort: Option<HostHealth>,
    /// Whether the end of the history is missing.
    torn: bool,
    /// Set by `schism up`, which serves commands instead of running a workload.
    listener: Option<crate::up::Listener>,
    version: String,
    /// The digests of the system's programs, by their names.
    programs: BTreeMap<String, String>,
    /// Facts about the container image, by name.
    image: BTreeMap<String, String>,
    /// Who renews leases, where the clients say so.
    renews: Option<Renews>,
    started: chrono::DateTime<chrono::Utc>,
    /// The wall clock when clients began to be driven.
    clock_zero: Option<chrono::DateTime<chrono::Utc>>,
}

/// The name of a failed stage, and its error message.
type FailedStageError = (&'static str, String);

/// The same error as the failure of a stage.
fn stage(name: &'static str) -> impl Fn(StageError) -> FailedStageError {
    move |error| (name, error.to_string())
}

impl Run {
    fn new(spec: RunSpec<'_>) -> Run {
        let cell = spec.cell.instance();
        Run {
            layout: Layout::new(spec.cell),
            written: cell.clone(),
            cell,
            dir: spec.dir,
            seed: spec.seed,
            keep_data: spec.keep_data,
            power: spec.power,
            cancel: spec.cancel,
            events: spec.events,
            stages: Vec::new(),
            stage_clock: Clock::start(),
            nodes: Vec::new(),
            faults: Vec::new(),
            notes: Vec::new(),
            interrupted: false,
            ended_by: None,
            comfort: None,
            torn: false,
            listener: None,
            version: "unknown".to_owned(),
            programs: BTreeMap::new(),
            image: BTreeMap::new(),
            renews: None,
            started: results::wall_clock(),
            clock_zero: None,
        }
    }

    /// The stages that need a cluster. A failure is in `stages` afterwards.
    async fn live(&mut self) {
        if let Err(why) = self.fetch_secrets().await {
            return self.failed("system", why);
        }
        if let Err(why) = self.check_health().await {
            return self.failed("system", why);
        }
        let shared = match self.copy_systems() {
            Ok(shared) => shared,
            Err(error) => return self.failed("system", error.to_string()),
        };
        self.events.emit(CellEvent::Stage("cluster"));
        let spec = ClusterSpec {
            nodes: self.layout.names(),
            seed: self.stream("switch"),
            dir: self.dir.join("nodes"),
            exe: None,
            backend: self.cell.backend.clone(),
            shared,
        };
        let within = match self.cell.backend {
            // This program is copied to each first, or they are booted.
            Backend::Machines(_) | Backend::Guests(_) => MACHINES_WITHIN,
            _ => CLUSTER_WITHIN,
        };
        let needs = crate::backend::needs(&self.written);
        let made = async {
            match self.cell.attach {
                Some(_) => {
                    cluster::create_attached(&spec, &needs.isolated, &self.cell.attached_nodes())
                        .await
                }
                None => cluster::create_with(&spec, &needs).await,
            }
        };
        let made = tokio::time::timeout(within, made).await;
        let cluster = match made {
            Ok(Ok(cluster)) => cluster,
            Ok(Err(error)) => return self.failed("cluster", error.to_string()),
            Err(_) => return self.failed("cluster", format!("startup timed out after {within:?}")),
        };
        self.done("cluster");
        self.identify_image(&cluster);
        self.nodes = self.layout.describe(&self.cell, &cluster);
        deploy::locate(&self.cell, &self.dir, &cluster);
        let exits = exits::watch_exits(&cluster);
        let up = self.with_cluster(&cluster, exits.clone()).await;
        self.notes.extend(exits.supervisor().restart_loops());
        exits.supervisor().shut_down();
        if let Err((stage, why)) = up {
            self.failed(stage, why);
        }
        self.detach(&cluster).await;
        let kept = if self.keep_data { "" } else { ".log" };
        match tokio::time::timeout(FETCH_WITHIN, cluster.fetch(kept)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.failed("logs", error.to_string()),
            Err(_) => self.failed("logs", format!("copying timed out after {FETCH_WITHIN:?}")),
        }
        self.stage_clock = Clock::start();
        self.events.emit(CellEvent::Stage("teardown"));
        match tokio::time::timeout(TEARDOWN_WITHIN, cluster.destroy()).await {
            Ok(Ok(())) => self.done("teardown"),
            Ok(Err(error)) => self.failed("teardown", error.to_string()),
            Err(_) => self.failed("teardown", format!("timed out after {TEARDOWN_WITHIN:?}")),
        }
        if !self.keep_data {
            self.layout.drop_data(&self.dir.join("nodes"));
        }
        // What can be had by its name needs no copy to be run again.
        for (_, dir) in self.systems().filter(|(system, _)| system.is_built_in()) {
            let top = dir.split_once('/').map_or(dir.as_str(), |(top, _)| top);
            let _ = std::fs::remove_dir_all(self.dir.join(top));
        }
    }

    /// The system and the resource, if there is one, each with the directory of its copy.
    fn systems(&self) -> impl Iterator<Item = (&System, String)> {
        let cell = &self.cell;
        let resource = cell
            .has_vault()
            .then(|| (&*cell.resource, cell.resource_dir()));
        [(&*cell.system, cell.system_dir())]
            .into_iter()
            .chain(resource)
    }

    /// Copies the folders of what is tested to where the nodes will see them.
    fn copy_systems(&self) -> Result<Vec<PathBuf>, StageError> {
        if let Some(source) = self.cell.system.directory() {
            let path = self.dir.join(report::published::SYSTEM_SOURCE);
            std::fs::write(&path, source.as_os_str().as_encoded_bytes()).map_err(|error| {
                StageError::File {
                    path: path.display().to_string(),
                    error,
                }
            })?;
        }
        self.systems()
            .map(|(system, dir)| deploy::copy(system, &self.dir.join(dir)))
            .collect()
    }

    /// Everything between the cluster's coming up and its going down.
    async fn with_cluster(
        &mut self,
        cluster: &Cluster,
        exits: exits::Exits,
    ) -> Result<(), FailedStageError> {
        self.events.emit(CellEvent::Stage("system"));
        let free = ports::ensure_free(&self.cell, &self.layout, cluster).await;
        free.map_err(|error| ("system", error))?;
        // Random faults may be drawn again for the granted lease.
        let actions = self.written.actions().into_iter();
        let actions: Vec<Action> = actions.map(|(_, action)| action).collect();
        let prepared = self.prepare_nodes(cluster, &actions).await;
        prepared.map_err(stage("system"))?;
        let (system, params) = (&self.cell.system, &self.cell.system_params);
        let dir = self.dir.join(self.cell.system_dir());
        let client = deploy::client(system, params, &dir, cluster).map_err(stage("system"))?;
        let client = client.as_str();
        let lost = exits::watch_losses(cluster);
        let hello = self.hello(cluster);
        let hello = self
            .attach(cluster, client, hello)
            .await
            .map_err(stage("system"))?;
        let within = Duration::from_nanos(self.cell.start_within);
        let up = deploy::start(
            &self.cell,
            &self.layout,
            cluster,
            &exits,
            client,
            &hello,
            within,
        );
        let mut cancel = self.cancel.clone();
        let observers = tokio::select! {
            up = up => up.map_err(stage("system"))?,
            () = cancelled(&mut cancel) => {
                self.interrupted = true;
                return Ok(());
            }
        };
        let actions: Vec<Action> = actions.iter().filter_map(Action::at_readiness).collect();
        let prepared = self.prepare_nodes(cluster, &actions).await;
        prepared.map_err(stage("system"))?;
        match self.cell.attach.clone() {
            Some(attach) => self.identify_attached(&attach, cluster).await,
            None => self.identify(cluster).await,
        }
        if self.cell.is_fixed_in(&self.version) {
            self.cell.expect = None;
            self.notes.push(format!(
                "no violation is expected: version {} has the fix",
                self.version
            ));
        }
        self.done("system");
        if let Some(listener) = &self.listener {
            return self.serve_commands(cluster, listener).await;
        }
        self.events.emit(CellEvent::Stage("clients"));
        let clients = self
            .start_clients(cluster, client, &hello)
            .await
            .map_err(stage("clients"))?;
        self.done("clients");
        self.drive(cluster, clients, &exits, lost, &observers).await
    }

    /// Sets the servers and the resource up for the actions of the plan.
    async fn prepare_nodes(&self, cluster: &Cluster, actions: &[Action]) -> Result<(), StageError> {
        let targets_resource = self
            .cell
            .faults
            .iter()
            .any(|fault| fault.target().contains(VAULT));
        let servers = self.layout.system_nodes().map(String::as_str);
        for node in servers
            .chain(targets_resource.then_some(VAULT))
            .filter_map(|name| cluster.node(name))
        {
            let data_dir = self.cell.definition(node.name()).data_dir();
            for action in actions {
                prepare(node, action, data_dir)
                    .await
                    .map_err(StageError::node(node))?;
            }
        }
        Ok(())
    }

    /// What client programs are told of the test.
    fn hello(&self, cluster: &Cluster) -> Hello {
        let vault = self.layout.vault_addr(&self.cell, cluster);
        Hello {
            protocol: PROTOCOL,
            system: self.cell.system.name().to_owned(),
            nodes: self.layout.client_view(&self.cell, cluster),
            workload: self.cell.workload.name().to_owned(),
            seed: 0,
            params: self.cell.workload.header_params(&self.cell.workload_params),
            vault: vault.map(|addr| VaultAddr { addr }),
        }
    }

    async fn start_clients(
        &mut self,
        cluster: &Cluster,
        client: &str,
        hello: &Hello,
    ) -> Result<Clients, StageError> {
        let (to_driver, incoming) = mpsc::channel(256);
        let functions = self.cell.workload.functions(&self.cell.workload_params);
        let functions: Vec<&str> = functions.into_iter().map(|(name, _)| name).collect();
        let spec = self.client_spec(cluster, client)?;
        let (mut links, mut launchers) = (Vec::new(), BTreeMap::new());
        for (index, name) in self.layout.clients.iter().enumerate() {
            let node = cluster.node(name);
            let node = node.ok_or_else(|| StageError::NoNode(name.clone()))?;
            let hello = Hello {
                seed: self.stream(name),
                ..hello.clone()
            };
            let mut launcher = clients::ClientLauncher::new(
                spec.clone(),
                hello,
                functions.clone(),
                index,
                to_driver.clone(),
            );
            match launcher.start(node).await {
                Ok(link) => {
                    self.renews = link.hello.renews;
                    links.push(link);
                    launchers.insert(name.clone(), launcher.into());
                }
                Err(error) => {
                    return Err(deploy::client_failed(node, clients::CLIENT_SERVICE, error).await);
                }
            }
        }
        Ok(Clients {
            links,
            incoming,
            launchers,
        })
    }

    /// What runs on a client node: the system's client program, and where there is something to
    /// protect, a holder above it.
    fn client_spec(&self, cluster: &Cluster, client: &str) -> Result<ServiceSpec, StageError> {
        let secrets = self.cell.system.secrets();
        let mut spec = deploy::shell(clients::CLIENT_SERVICE, client, secrets);
        if !self.layout.vault {
            return Ok(spec);
        }
        let (resource, params) = (&self.cell.resource, &self.cell.resource_params);
        spec.env.extend_from_slice(resource.secrets().env());
        let dir = self.dir.join(self.cell.resource_dir());
        let resource = deploy::client(resource, params, &dir, cluster)?;
        let exe = deploy::executable_on(cluster)?;
        let argv = [&exe, "holder", "--client", client, "--resource", &resource];
        Ok(ServiceSpec {
            argv: argv.map(str::to_owned).to_vec(),
            ..spec
        })
    }

    fn history_path(&self) -> PathBuf {
        self.dir.join("history.jsonl")
    }

    /// A seed for one named stream of chance.
    fn stream(&self, name: &str) -> u64 {
        Seed::new(self.seed).part(name).number()
    }

    fn done(&mut self, name: &str) {
        let took_ms = self.stage_clock.now() / 1_000_000;
        tracing::info!(cell = self.cell.id, stage = name, took_ms, "stage finished");
        self.stages.push(Stage {
            name: name.to_owned(),
            took_ms,
            error: None,
        });
        self.stage_clock = Clock::start();
    }

    fn failed(&mut self, name: &str, why: String) {
        let took_ms = self.stage_clock.now() / 1_000_000;
        tracing::warn!(cell = self.cell.id, stage = name, took_ms, "stage failed");
        self.stages.push(Stage {
            name: name.to_owned(),
            took_ms,
            error: Some(why),
        });
        self.stage_clock = Clock::start();
    }
}

/// Waits until the run is to end early; for ever if nobody can say so any more.
async fn cancelled(cancel: &mut watch::Receiver<bool>) {
    if cancel.wait_for(|&cancelled| cancelled).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Makes the folder of a run.
///
/// # Errors
/// The folder and what the system said.
pub fn make_dir(dir: &Path) -> Result<(), StageError> {
    std::fs::create_dir_all(dir).map_err(|error| StageError::File {
        path: dir.display().to_string(),
        error,
    })
}
