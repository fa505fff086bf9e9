//! Attaches to the pods of a Kubernetes workload (`docs/deploy/kubernetes.md`). This module finds or
//! deploys them for each run; the `cluster` crate starts the agents.

mod exits;
mod follow;
mod live;
mod members;
mod namespace;
mod permissions;
mod secrets;
mod selection;
mod state;
mod storage;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::bail;
use cluster::kubectl::Kubectl;
use cluster::{AgentPods, Cluster, ClusterSpec, Machine, PodAgents, TargetPod};
use nemeses::Roster;
use systems::System;
use tokio::time::{Instant, sleep};

pub use self::exits::ExitCause;
pub use self::follow::ServiceChange;
pub use self::live::LivePods;
use self::members::{Members, Unusable, name_of};
use self::namespace::{FreshNamespace, with_failed_cleanup};
use self::selection::OPT_IN_LABEL;
pub use self::selection::PodSelection;
pub use self::storage::RestartLoss;
use super::service::server_services;
use crate::output;

/// How long a run waits for pods that were just deployed, or that an earlier run has replaced.
const READY_WITHIN: Duration = Duration::from_secs(180);
const READY_POLL: Duration = Duration::from_millis(700);

/// The source of the pods that a suite tests.
pub struct AttachedPods {
    kubectl: Kubectl,
    selection: PodSelection,
    /// The attach file's directory.
    dir: PathBuf,
    /// Whether faults may delete and evict pods.
    may_remove: bool,
    /// The names of the pods when the suite began; none if each run deploys its own.
    names: Vec<String>,
    /// What the inspection before a suite has found.
    pub traits: OnceLock<PodTraits>,
}

/// The properties of the pods and their network that decide which faults can run.
#[derive(Debug, Clone, Default)]
pub struct PodTraits {
    /// Why the nodes cannot delay packets.
    pub latency_lack: Option<String>,
    /// Why no network fault could be verified, or some traffic would pass it.
    pub link_lack: Option<String>,
    /// Whether network faults are verified only by connections to the system's ports.
    pub blocks_datagrams: bool,
    pub restart_losses: Vec<RestartLoss>,
}

/// Finds the pods of a release. One that the previous command has restarted may serve long before
/// its readiness probe says so, and is waited for.
async fn find_running_members(
    kubectl: &Kubectl,
    selection: &PodSelection,
    services: &[String],
) -> anyhow::Result<Members> {
    let deadline = Instant::now() + READY_WITHIN;
    let mut is_waiting = false;
    loop {
        let why = match Members::find(kubectl, selection, &selection.namespace, services).await {
            Err(Unusable::Unready(why)) => why,
            Err(Unusable::Missing(why)) if is_waiting => why,
            found => return Ok(found?),
        };
        if Instant::now() >= deadline {
            let namespace = &selection.namespace;
            bail!(
                "after {READY_WITHIN:?}: {why}; see `kubectl describe pods --namespace {namespace}`"
            );
        }
        if !std::mem::replace(&mut is_waiting, true) {
            output::eprintln(format_args!("{why}; waiting up to {READY_WITHIN:?}"));
        }
        sleep(READY_POLL).await;
    }
}

impl AttachedPods {
    /// Checks the permissions and, unless runs deploy their own, that the namespace has opted in and
    /// its pods are ready to run these services.
    pub async fn find(
        kubectl: Kubectl,
        selection: PodSelection,
        dir: PathBuf,
        may_remove: bool,
        services: &[String],
    ) -> anyhow::Result<Self> {
        permissions::require(&kubectl, &selection, may_remove).await?;
        let namespace = &selection.namespace;
        let mut names = Vec::new();
        if selection.deploy.is_none() {
            let namespace_args = ["namespace", namespace];
            let (own, members) = tokio::join!(
                kubectl.get(namespace, &namespace_args),
                find_running_members(&kubectl, &selection, services),
            );
            names.extend(members?.all.iter().map(|it| name_of(&it.pod).to_owned()));
            if own.map_err(anyhow::Error::msg)?["metadata"]["labels"][OPT_IN_LABEL] != "true" {
                bail!(
                    "the namespace `{namespace}` does not allow `--attach`; if faults are acceptable \
                     there, run: kubectl label namespace {namespace} {OPT_IN_LABEL}=true"
                );
            }
        }
        Ok(AttachedPods {
            kubectl,
            selection,
            dir,
            may_remove,
            names,
            traits: OnceLock::new(),
        })
    }

    /// Whether each run deploys pods of its own.
    pub fn are_deployed(&self) -> bool {
        self.selection.deploy.is_some()
    }

    /// The names of the pods when the suite began; none if each run deploys its own.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// A stand-in host for each node of a cell, so that it is treated as remote.
    pub fn hosts_for(&self, roster: &Roster) -> Vec<Machine> {
        let host = |node: &str| Machine {
            host: format!("pod {node}"),
            name: None,
            port: None,
            user: None,
            key: None,
            jump: Vec::new(),
            address: None,
            roles: Vec::new(),
        };
        roster.names().map(host).collect()
    }

    /// Whether the clients get variables from Secrets.
    pub fn has_secrets(&self) -> bool {
        !self.selection.secrets.is_empty()
    }

    /// Creates nodes whose servers attach to these pods.
    pub async fn start_agents(
        &self,
        spec: &ClusterSpec,
        targets: BTreeMap<String, TargetPod>,
    ) -> Result<(Cluster, PodAgents), cluster::Error> {
        let pods = AgentPods {
            kubectl: self.kubectl.clone(),
            namespace: self.selection.agent_namespace.clone(),
            image: self.selection.agent_image.clone(),
            targets,
        };
        cluster::create_in_pods(spec, &pods, &self.selection.agents).await
    }

    /// Deploys or finds this many servers, adds their Secrets to the system, and creates the nodes of
    /// a run.
    pub async fn create_cluster(
        &self,
        spec: &ClusterSpec,
        servers: usize,
        system: &System,
    ) -> anyhow::Result<(Cluster, Arc<LivePods>)> {
        let kubectl = &self.kubectl;
        let selection = &self.selection;
        let fresh = if self.are_deployed() {
            Some(FreshNamespace::deploy(kubectl, selection, &self.dir, servers).await?)
        } else {
            None
        };
        let namespace = fresh
            .as_ref()
            .map_or(&selection.namespace, |it| &it.name)
            .clone();
        let members = async {
            let services = server_services(system);
            let members = self.await_members(&namespace, servers, &services).await?;
            let secrets = secrets::read(kubectl, selection, &namespace).await?;
            system.add_secrets(&secrets)?;
            anyhow::Ok(members)
        };
        let members = match members.await {
            Ok(members) => members,
            Err(why) => {
                return Err(match fresh {
                    Some(fresh) => with_failed_cleanup(why, fresh.destroy().await),
                    None => why,
                });
            }
        };
        let pods = LivePods::watch(
            kubectl.clone(),
            namespace,
            members,
            selection.lease.clone(),
            fresh,
        );
        match self.start_agents(spec, pods.targets()).await {
            Ok((cluster, agents)) => {
                pods.agents.get_or_init(|| agents);
                Ok((cluster, pods))
            }
            Err(why) => Err(with_failed_cleanup(why.into(), pods.destroy().await)),
        }
    }

    async fn await_members(
        &self,
        namespace: &str,
        servers: usize,
        services: &[String],
    ) -> anyhow::Result<Members> {
        let deadline = Instant::now() + READY_WITHIN;
        loop {
            let why = match Members::find(&self.kubectl, &self.selection, namespace, services).await
            {
                Ok(members) if members.all.len() == servers => return Ok(members),
                Ok(members) => {
                    let found = members.all.len();
                    let why = format!(
                        "`{namespace}` has {found} pods, but the cell has {servers} nodes: set `nodes`, or use $NODES in `deploy`"
                    );
                    // Only a selector does not say how many pods are still to come.
                    if found > servers || self.selection.selector.is_none() {
                        bail!(why);
                    }
                    why
                }
                Err(refusal @ Unusable::Refused(_)) => return Err(refusal.into()),
                Err(Unusable::Missing(why) | Unusable::Unready(why)) => why,
            };
            if Instant::now() >= deadline {
                bail!("after {READY_WITHIN:?}: {why}");
            }
            sleep(READY_POLL).await;
        }
    }

    /// The objects that an administrator must create before a run.
    pub fn required_manifest(&self) -> String {
        permissions::manifest(&self.selection, self.may_remove)
    }
}
