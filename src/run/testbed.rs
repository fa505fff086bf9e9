//! The first and the last stage that need nodes: creates the cluster of a run, and destroys it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Backend, Cluster, LinkPolicy};
use systems::System;

use super::context::RunContext;
use super::error::error_in;
use super::exits::{Exits, watch_exits};
use super::identify::SystemFacts;
use super::journal::{Abort, Journal, abort_in_stage};
use super::logs::files;
use super::{attached, deploy, secrets};
use crate::definitions::suite::Cell;
use support::attached::kubernetes::LivePods;
use support::cleanup;
use support::error::error_text;

const CLUSTER_WITHIN: Duration = Duration::from_secs(30);
const MACHINES_WITHIN: Duration = Duration::from_secs(300);
/// The time limit for copying logs from remote hosts.
const FETCH_WITHIN: Duration = Duration::from_secs(120);
const TEARDOWN_WITHIN: Duration = Duration::from_secs(20);

/// The nodes of a run, with or without a system running on them.
pub(super) struct Testbed {
    pub exits: Exits,
    pub cluster: Cluster,
    /// The tested pods, on Kubernetes.
    pub pods: Option<Arc<LivePods>>,
    pub facts: SystemFacts,
}

impl Testbed {
    /// Fetches the secrets, copies the system's files and creates the cluster.
    pub async fn create(run: &mut RunContext, journal: &mut Journal) -> Result<Testbed, Abort> {
        secrets::stage(run)?;
        let run = &*run;
        secrets::fetch_secrets(run)
            .await
            .map_err(abort_in_stage("system"))?;
        attached::check_health(&run.cell)
            .await
            .map_err(abort_in_stage("system"))?;
        let shared = copy_systems(run).map_err(abort_in_stage("system"))?;
        journal.announce_stage("cluster");
        let cell = &run.cell;
        let dir = run.dir.join("nodes");
        let mut spec = deploy::cluster_spec(run.layout.node_names(), dir, &cell.cluster.backend);
        spec.seed = run.stream_seed("switch");
        spec.shared = shared;
        let within = match run.cell.cluster.backend {
            // Hosts first receive a copy of this executable, and VMs must boot.
            Backend::Machines(_) | Backend::Guests(_) => MACHINES_WITHIN,
            _ => CLUSTER_WITHIN,
        };
        let mut needs = crate::run::backend::node_needs(&run.suite_cell);
        needs.actions = run.needed_actions();
        let created = async {
            match &run.cell.cluster.attach {
                Some(attach) => {
                    attach
                        .create_cluster(&spec, &needs.isolated, &cell.system, cell.cluster.nodes)
                        .await
                }
                None => Ok((cluster::create(&spec, &needs).await?, None)),
            }
        };
        let created = tokio::time::timeout(within, created).await;
        let timed_out = |_| Abort::Failed("cluster", format!("startup timed out after {within:?}"));
        let (cluster, pods) = created
            .map_err(timed_out)?
            .map_err(abort_in_stage("cluster"))?;
        apply_zone_latency(&run.cell, &cluster)
            .await
            .map_err(abort_in_stage("cluster"))?;
        journal.record_success("cluster");
        let facts = SystemFacts::of_cluster(run, &cluster);
        deploy::bind_systems_to_cluster(&run.cell, &run.dir, &cluster);
        Ok(Testbed {
            exits: watch_exits(&cluster),
            cluster,
            pods,
            facts,
        })
    }

    /// Stops all restarts and hooks. A second call has no effect.
    pub fn stop_supervisor(&self, journal: &mut Journal) {
        let supervisor = self.exits.supervisor();
        journal.notes.extend(supervisor.restart_loop_notes());
        supervisor.shut_down();
    }

    /// Stops the supervisor, restores attached services, fetches the logs and destroys the cluster.
    pub async fn destroy(self, run: &RunContext, journal: &mut Journal) -> SystemFacts {
        self.stop_supervisor(journal);
        let cluster = self.cluster;
        attached::detach(run, &cluster, self.pods.as_deref(), journal).await;
        match tokio::time::timeout(FETCH_WITHIN, download_files(run, &cluster)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => journal.record_failure("logs", error.to_string()),
            Err(_) => {
                journal.record_failure("logs", format!("copying timed out after {FETCH_WITHIN:?}"))
            }
        }
        journal.restart_clock();
        journal.announce_stage("teardown");
        match tokio::time::timeout(TEARDOWN_WITHIN, cluster.destroy()).await {
            Ok(Ok(())) => journal.record_success("teardown"),
            Ok(Err(error)) => journal.record_failure("teardown", error.to_string()),
            Err(_) => {
                journal.record_failure("teardown", format!("timed out after {TEARDOWN_WITHIN:?}"))
            }
        }
        if let Some(pods) = self.pods
            && let Err(why) = pods.destroy().await
        {
            journal.record_failure("destroy", error_text(why));
        }
        if !run.keep_data {
            for name in run.layout.node_names() {
                let system = run.cell.system_on_node(&name);
                files::delete_data(&run.dir.join("nodes").join(name), system);
            }
        }
        // A replay finds built-in systems by name, and needs no copy of them.
        for (_, dir) in systems_with_copy_dirs(&run.cell).filter(|(system, _)| system.is_built_in())
        {
            let top = dir.split_once('/').map_or(dir.as_str(), |(top, _)| top);
            if let Err(error) = cleanup::remove_dir(&run.dir.join(top)) {
                journal.note(error);
            }
        }
        self.facts
    }
}

/// Copies the logs of remote nodes, or all their files if the run keeps data.
async fn download_files(run: &RunContext, cluster: &Cluster) -> Result<(), cluster::Error> {
    if run.keep_data {
        return cluster.fetch("").await;
    }
    let nodes = cluster.nodes().iter();
    let copies = nodes.map(|node| files::download(node, run.cell.system_on_node(node.name())));
    futures_util::future::join_all(copies)
        .await
        .into_iter()
        .collect()
}

async fn apply_zone_latency(cell: &Cell, cluster: &Cluster) -> Result<(), cluster::Error> {
    let network = cluster.network();
    let mut links = cell.cluster.zones.delayed_links().peekable();
    if links.peek().is_none() {
        return Ok(());
    }
    let mut baseline = network.clear_matrix();
    for (from, to, delay) in links {
        let policy = LinkPolicy {
            delay,
            ..LinkPolicy::CLEAR
        };
        baseline.set(from, to, policy)?;
    }
    network.set_baseline(baseline).await.map(drop)
}

/// The system and the resource, if there is one, each with the directory of its copy.
pub fn systems_with_copy_dirs(cell: &Cell) -> impl Iterator<Item = (&System, String)> {
    let resource = cell
        .has_resource()
        .then(|| (&*cell.resource, cell.resource_dir()));
    [(&*cell.system, cell.system_dir())]
        .into_iter()
        .chain(resource)
}

/// Copies the directories of the system and the resource into the run directory, for the nodes.
fn copy_systems(run: &RunContext) -> anyhow::Result<Vec<PathBuf>> {
    if let Some(source) = run.cell.system.directory() {
        let path = run.dir.join(report::published::SYSTEM_SOURCE);
        std::fs::write(&path, source.as_os_str().as_encoded_bytes())
            .map_err(error_in(path.display()))?;
    }
    systems_with_copy_dirs(&run.cell)
        .map(|(system, dir)| deploy::copy_system(system, &run.dir.join(dir)))
        .collect()
}
