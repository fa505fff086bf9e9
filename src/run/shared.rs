//! Many runs at once on the same servers, for a sweep. Each has a lane of client nodes, which it sees
//! as `c1` and `c2`, and goes through the ordinary stages, with its lane in place of a new cluster.
//!
//! Their faults must affect only their own clients. A lane keeps its client processes after a pass,
//! because starting them costs more than a run.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::bail;
use cluster::Cluster;
use policy::Outcome;
use records::result::RunResult;
use systems::protocol::{Hello, LockUse};
use tokio::sync::OwnedSemaphorePermit;

use super::clients::{Clients, Launchers, OpenConnections};
use super::context::{RunContext, RunSpec};
use super::journal::{Abort, Journal};
use super::recording::Recording;
use super::system::{self, RunningSystem};
use super::testbed::Testbed;
use super::{connect, deploy, exits, secrets};
use crate::definitions::services::CLIENT_SERVICE;

/// New clients count as started after this many successes, or this long after their handshake.
const STARTED_AFTER: (u64, Duration) = (3, Duration::from_secs(5));

pub struct SharedServers {
    run: RunContext,
    journal: Journal,
    testbed: Testbed,
    pub(super) system: RunningSystem,
}

/// The client nodes of one run at a time.
pub struct Lane {
    pub(super) servers: Arc<SharedServers>,
    number: usize,
    connections: Option<OpenConnections>,
    launchers: Launchers,
    /// Held until new clients have started.
    starting: Option<OwnedSemaphorePermit>,
    /// What the latest client declared.
    pub lock_use: LockUse,
}

/// The name in the cluster of a lane's client.
fn node_of(lane: usize, client: &str) -> String {
    format!("{client}l{lane}")
}

impl SharedServers {
    /// Starts the cell's system, with `lanes` times its client nodes.
    pub async fn start(spec: RunSpec, lanes: usize) -> anyhow::Result<SharedServers> {
        let mut run = RunContext::new(spec);
        let mut journal = Journal::new(&run);
        let clients = run.layout.clients.clone();
        run.layout.clients = (0..lanes)
            .flat_map(|lane| clients.iter().map(move |it| node_of(lane, it)))
            .collect();
        // The plans of finished runs need this copy, also if the servers' own files are never masked.
        if !run.cell.system.is_built_in() {
            let folder = run.cell.system.folder();
            folder.write_for_results(&run.dir.join(run.cell.system_dir()))?;
        }
        let abort = match Testbed::create(&mut run, &mut journal).await {
            Err(abort) => abort,
            Ok(mut testbed) => match system::start(&mut run, &mut testbed, &mut journal).await {
                Ok(system) => {
                    return Ok(SharedServers {
                        run,
                        journal,
                        testbed,
                        system,
                    });
                }
                Err(abort) => {
                    testbed.destroy(&run, &mut journal).await;
                    abort
                }
            },
        };
        journal.record_abort(abort);
        secrets::redact(&mut run, &mut journal, &mut []);
        let failure = journal.stages.into_iter().find_map(|it| it.error);
        bail!(failure.unwrap_or_else(|| "it was interrupted".to_owned()))
    }

    pub fn version(&self) -> &str {
        &self.testbed.facts.version
    }

    /// Describes a server that has exited, after which no run can pass.
    pub fn failure(&self) -> Option<String> {
        self.testbed.exits.describe_server_exit()
    }

    /// Destroys the cluster.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.testbed.destroy(&self.run, &mut self.journal).await;
        secrets::redact(&mut self.run, &mut self.journal, &mut []);
        let failure = self.journal.stages.into_iter().find_map(|it| it.error);
        let recorded = records::inventory::record(&self.run.dir);
        failure.map_or_else(|| Ok(recorded?), |why| bail!(why))
    }
}

impl Lane {
    pub fn new(servers: &Arc<SharedServers>, number: usize) -> Lane {
        Lane {
            servers: servers.clone(),
            number,
            connections: None,
            launchers: Launchers::default(),
            starting: None,
            lock_use: LockUse::default(),
        }
    }

    pub fn is_warm(&self) -> bool {
        self.connections.is_some()
    }

    pub fn with_new_clients(self, starting: Option<OwnedSemaphorePermit>) -> Lane {
        Lane {
            connections: None,
            starting,
            ..self
        }
    }

    /// The servers and the lane's own nodes, in place of a new cluster.
    pub(super) async fn enter(&mut self, run: &mut RunContext) -> Result<Testbed, Abort> {
        run.cell.system = self.servers.run.cell.system.clone();
        secrets::stage(run)?;
        run.shares_servers = true;
        let names = run.layout.node_names().into_iter().map(|name| {
            if run.layout.clients.contains(&name) {
                (node_of(self.number, &name), name)
            } else {
                (name.clone(), name)
            }
        });
        let cluster = self.servers.testbed.cluster.part(names.collect());
        if !self.is_warm() {
            stop_clients(run, &cluster).await;
        }
        let mut facts = self.servers.testbed.facts.clone();
        facts.nodes = run.layout.describe_nodes(&run.cell, &cluster);
        Ok(Testbed {
            exits: exits::watch_exits(&cluster),
            cluster,
            pods: None,
            facts,
        })
    }

    pub(super) fn system(&self, run: &RunContext, cluster: &Cluster) -> RunningSystem {
        RunningSystem {
            // Polling every server from every lane would starve them.
            observers: Vec::new(),
            hello: Hello {
                params: run.layout.client_hello(&run.cell, cluster).params,
                ..self.servers.system.hello.clone()
            },
            lost_node: exits::watch_agent_loss(cluster),
            client_script: self.servers.system.client_script.clone(),
        }
    }

    pub(super) async fn clients(
        &mut self,
        run: &RunContext,
        cluster: &Cluster,
        system: &RunningSystem,
        journal: &mut Journal,
    ) -> Result<Clients, Abort> {
        let clients = match self.connections.take() {
            Some(open) => Clients {
                links: open.links,
                incoming: open.incoming,
                launchers: self.launchers.clone(),
            },
            None => connect::connect_clients(run, cluster, system, journal).await?,
        };
        self.lock_use = clients.links[0].transport.lock_use().clone();
        self.launchers = clients.launchers.clone();
        Ok(clients)
    }

    /// Lets other lanes start their clients once these have started.
    pub(super) fn watch_start(&mut self, recording: &Recording<'_>) {
        let starting = self.starting.take();
        let ok = recording.shared.ok.clone();
        tokio::spawn(tokio::time::timeout(STARTED_AFTER.1, async move {
            while starting.is_some() && ok.load(Ordering::Relaxed) < STARTED_AFTER.0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }));
    }

    /// Keeps the connections of a run that passed. Without them, it stops the clients, and makes the
    /// run's directory complete in itself.
    pub(super) async fn leave(
        &mut self,
        run: &RunContext,
        cluster: &Cluster,
        passed: Option<OpenConnections>,
    ) -> anyhow::Result<()> {
        self.connections = passed;
        self.starting = None;
        if !self.is_warm() {
            stop_clients(run, cluster).await;
        }
        let log = deploy::log_file(CLIENT_SERVICE);
        for node in run.layout.clients.iter().filter_map(|it| cluster.node(it)) {
            if !self.is_warm() {
                let dir = run.dir.join("nodes").join(node.name());
                fs::create_dir_all(&dir)?;
                fs::copy(node.dir().join(&log), dir.join(&log))?;
            }
            fs::File::create(node.dir().join(&log))?;
        }
        if !self.is_warm() && !run.cell.system.is_built_in() {
            deploy::copy_system(&run.cell.system, &run.dir.join(run.cell.system_dir()))?;
        }
        Ok(())
    }

    /// Links a run that passed to the servers' copy of the system, which its plan names.
    pub(super) fn link_system(&self, run: &RunContext, result: &mut RunResult) {
        let copy = run.cell.system_dir();
        let shared = Path::new("../..").join(
            self.servers
                .run
                .result_dir()
                .file_name()
                .unwrap_or_default(),
        );
        if result.outcome == Outcome::Passed
            && !run.cell.system.is_built_in()
            && let Err(error) = std::os::unix::fs::symlink(shared.join(&copy), run.dir.join(copy))
                .and_then(|()| records::inventory::record(&run.dir).map_err(std::io::Error::other))
        {
            let note = format!("cannot link the system's files, which the plan needs: {error}");
            result.notes.push(note);
        }
    }
}

async fn stop_clients(run: &RunContext, cluster: &Cluster) {
    for node in run.layout.clients.iter().filter_map(|it| cluster.node(it)) {
        // The client need not be running. If it survives, starting the next one fails.
        let _ = node.kill(CLIENT_SERVICE, nix::libc::SIGKILL).await;
    }
}
