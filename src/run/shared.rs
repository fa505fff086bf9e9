//! Many runs at once on the same servers, for a sweep. Each has a lane of client nodes, which it sees
//! as `c1` and `c2`, and goes through the ordinary stages from the clients on.
//!
//! Their faults must affect only their own clients. A lane keeps its client processes after a pass,
//! because starting them costs more than a run.

use std::fs::Permissions;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::bail;
use history::clock::Clock;
use policy::Outcome;
use report::result::RunResult;
use systems::protocol::{Hello, LockUse};
use tokio::sync::OwnedSemaphorePermit;

use super::clients::{CLIENT_SERVICE, Clients};
use super::collect::{self, Collected};
use super::conclude::{self, CheckedHistory};
use super::context::{RunContext, RunSpec};
use super::generators::Generators;
use super::journal::{Abort, Journal, abort_in_stage};
use super::recording::Recording;
use super::steps;
use super::system::{self, RunningSystem};
use super::testbed::Testbed;
use super::{connect, deploy, diagnose, exits, secrets, settle, workload};
use crate::error::error_text;

/// New clients count as started after this many successes, or this long after their handshake.
const STARTED_AFTER: (u64, Duration) = (3, Duration::from_secs(5));

pub struct SharedServers {
    run: RunContext,
    journal: Journal,
    testbed: Testbed,
    system: RunningSystem,
    permissions: Option<Permissions>,
}

/// The client nodes of one run at a time.
pub struct Lane {
    number: usize,
    clients: Option<Clients>,
    /// What the latest client declared.
    pub lock_use: LockUse,
}

impl Lane {
    pub fn new(number: usize) -> Lane {
        Lane {
            number,
            clients: None,
            lock_use: LockUse::default(),
        }
    }

    pub fn is_warm(&self) -> bool {
        self.clients.is_some()
    }
}

/// The name in the cluster of a lane's client.
fn node_of(lane: usize, client: &str) -> String {
    format!("{client}l{lane}")
}

impl SharedServers {
    /// Starts the cell's system, with `lanes` times its client nodes.
    pub async fn start(spec: RunSpec, lanes: usize) -> anyhow::Result<SharedServers> {
        let permissions = std::fs::metadata(&spec.dir)
            .map(|dir| dir.permissions())
            .ok();
        let mut run = RunContext::new(spec);
        let (mut journal, clients) = (Journal::new(&run), run.layout.clients.clone());
        run.layout.clients = (0..lanes)
            .flat_map(|lane| clients.iter().map(move |it| node_of(lane, it)))
            .collect();
        let abort = match Testbed::create(&run, &mut journal).await {
            Err(abort) => abort,
            Ok(mut testbed) => match system::start(&mut run, &mut testbed, &mut journal).await {
                Ok(system) => {
                    return Ok(SharedServers {
                        run,
                        journal,
                        testbed,
                        system,
                        permissions,
                    });
                }
                Err(abort) => {
                    testbed.destroy(&run, &mut journal).await;
                    abort
                }
            },
        };
        journal.record_abort(abort);
        secrets::redact(&run, &mut journal, &mut [], permissions);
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

    /// Destroys the cluster, and returns any error.
    pub async fn stop(mut self) -> Option<String> {
        self.testbed.destroy(&self.run, &mut self.journal).await;
        secrets::redact(&self.run, &mut self.journal, &mut [], self.permissions);
        self.journal.stages.into_iter().find_map(|it| it.error)
    }

    /// Runs a cell in a lane. With a permit, the lane gets new clients, and keeps the permit while they
    /// start.
    pub async fn run(
        &self,
        lane: &mut Lane,
        spec: RunSpec,
        starting: Option<OwnedSemaphorePermit>,
    ) -> RunResult {
        let (clock, mut run) = (Clock::start(), RunContext::new(spec));
        (run.cell.system, run.shares_servers) = (self.run.cell.system.clone(), true);
        let mut journal = Journal::new(&run);
        let names = run.layout.node_names().into_iter().map(|name| {
            match run.layout.clients.contains(&name) {
                true => (node_of(lane.number, &name), name),
                false => (name.clone(), name),
            }
        });
        let cluster = self.testbed.cluster.part(names.collect());
        if starting.is_some() {
            stop_clients(lane, &cluster, &run).await;
        }
        let mut facts = self.testbed.facts.clone();
        facts.nodes = run.layout.describe_nodes(&run.cell, &cluster);
        let testbed = Testbed {
            exits: exits::watch_exits(&cluster),
            cluster,
            pods: None,
            facts,
        };
        let recorded = self
            .record(lane, &mut run, &testbed, &mut journal, starting)
            .await;
        let mut collected = recorded
            .map_err(|abort| journal.record_abort(abort))
            .unwrap_or_default();
        if let Err(error) = secrets::redact_history(&run) {
            journal.record_failure("secrets", error.to_string());
        }
        let checked = CheckedHistory::read_and_check(&run, &collected, &mut journal).await;
        let has_passed = checked.judge(&run, &journal).outcome == Outcome::Passed;
        if !has_passed && !run.is_cancelled() {
            for node in run.layout.server_nodes(&testbed.cluster) {
                diagnose::store_hook_output(&run, &testbed.cluster, node).await;
            }
            stop_clients(lane, &testbed.cluster, &run).await;
        }
        if let Err(error) = self.keep_files(&run, &testbed, has_passed) {
            let error = error.context("cannot keep the system's files and the clients' logs");
            journal.notes.push(error_text(error));
        }
        secrets::redact(&run, &mut journal, &mut collected.faults, None);
        let mut result = conclude::conclude(
            &run,
            journal,
            testbed.facts,
            collected,
            checked,
            None,
            clock,
        )
        .await;
        let copy = run.cell.system_dir();
        if has_passed && !run.cell.system.is_built_in() {
            let shared =
                std::path::Path::new("../..").join(self.run.dir.file_name().unwrap_or_default());
            let linked = std::os::unix::fs::symlink(shared.join(&copy), run.dir.join(copy));
            if let Err(error) = linked {
                let note = format!("cannot link the system's files, which the plan needs: {error}");
                result.notes.push(note);
            }
        }
        conclude::store_result(&run.dir, result)
    }

    async fn record(
        &self,
        lane: &mut Lane,
        run: &mut RunContext,
        testbed: &Testbed,
        journal: &mut Journal,
        starting: Option<OwnedSemaphorePermit>,
    ) -> Result<Collected, Abort> {
        let cluster = &testbed.cluster;
        let system = RunningSystem {
            // Polling every server from every lane would starve them.
            observers: Vec::new(),
            hello: Hello {
                params: run.layout.client_hello(&run.cell, cluster).params,
                ..self.system.hello.clone()
            },
            lost_node: exits::watch_agent_loss(cluster),
            client_script: self.system.client_script.clone(),
        };
        let generators = Generators::start(run)
            .await
            .map_err(abort_in_stage("clients"))?;
        let steps = steps::start(&run.cell, cluster)
            .await
            .map_err(abort_in_stage("clients"))?;
        let clients = match lane.clients.take() {
            Some(clients) => clients,
            None => connect::connect_clients(run, cluster, &system, journal).await?,
        };
        lane.lock_use = clients.links[0].transport.lock_use().clone();
        let launchers = clients.launchers.clone();
        let mut recording = Recording::start(
            run,
            testbed,
            &system.observers,
            clients,
            generators,
            journal,
        )
        .await?;
        recording.driver.steps = steps;
        let ok = recording.shared.ok.clone();
        tokio::spawn(tokio::time::timeout(STARTED_AFTER.1, async move {
            while starting.is_some() && ok.load(Ordering::Relaxed) < STARTED_AFTER.0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }));
        let (nemesis, driven) =
            workload::drive(run, &mut recording, system.lost_node, journal).await;
        let healed = workload::heal(run, &mut recording, nemesis, journal).await;
        if !journal.interrupted && driven.is_ok() {
            settle::settle_and_read(
                run,
                &mut recording,
                &self.system.observers,
                &healed,
                None,
                journal,
            )
            .await;
        }
        let (mut collected, closed) = collect::collect(run, recording, healed, journal).await;
        closed.unwrap_or_else(|abort| journal.record_abort(abort));
        lane.clients = collected.clients.take().map(|open| Clients {
            links: open.links,
            incoming: open.incoming,
            launchers,
        });
        Ok(collected)
    }

    /// Makes the directory of a run that did not pass complete in itself.
    fn keep_files(
        &self,
        run: &RunContext,
        testbed: &Testbed,
        has_passed: bool,
    ) -> anyhow::Result<()> {
        for node in run
            .layout
            .clients
            .iter()
            .filter_map(|name| testbed.cluster.node(name))
        {
            let (log, dir) = (
                deploy::log_file(CLIENT_SERVICE),
                run.dir.join("nodes").join(node.name()),
            );
            if !has_passed {
                std::fs::create_dir_all(&dir)?;
                std::fs::copy(node.dir().join(&log), dir.join(&log))?;
            }
            std::fs::File::create(node.dir().join(log))?;
        }
        if !has_passed && !run.cell.system.is_built_in() {
            deploy::copy_system(&self.run.cell.system, &run.dir.join(run.cell.system_dir()))?;
        }
        Ok(())
    }
}

async fn stop_clients(lane: &mut Lane, cluster: &cluster::Cluster, run: &RunContext) {
    for node in run
        .layout
        .clients
        .iter()
        .filter_map(|name| cluster.node(name))
    {
        // The client need not be running. If it survives, starting the next one fails.
        let _ = node.kill(CLIENT_SERVICE, nix::libc::SIGKILL).await;
    }
    lane.clients = None;
}
